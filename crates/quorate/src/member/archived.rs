//! What the member of a replica knows of its archive, and what it lends to a shipment.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_mvcc::Reader;
use quorate_storage::LogReader;
use quorate_supervisor::internal::Renewal;
use quorate_types::LogIndex;

use crate::member::Member;
use crate::member::open_store::{OpenRead, OpenStore};

/// The link between a member and the archive of its replica.
pub(crate) struct ArchiveLink {
    /// The log, until the member closes.
    pub(crate) log: OpenRead<Arc<dyn LogReader>>,
    /// The last renewal of the lease, on the member's clock.
    renewal: Mutex<Option<Renewal>>,
    /// The last entry in the archive, as consensus knows it.
    archived: Mutex<Option<LogIndex>>,
}

impl ArchiveLink {
    pub(crate) fn new(store: &OpenStore, log: Arc<dyn LogReader>) -> Self {
        Self { log: store.lend(log), renewal: Mutex::default(), archived: Mutex::default() }
    }

    pub(crate) fn note_renewal(&self, renewal: Renewal) {
        *self.renewal.lock() = Some(renewal);
    }
}

impl Member {
    /// Keeps the log after the last entry that the archive has.
    pub(crate) fn note_archived(&self, last: Option<LogIndex>) {
        let Some(link) = &self.archive else { return };
        if std::mem::replace(&mut *link.archived.lock(), last) != last {
            self.driver.note_archived(last);
        }
    }

    /// Returns whether the cluster has a lease on its archive, and this member knows of no renewal
    /// that still holds. A successor may then have continued, so it must acknowledge nothing.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M504))]
    pub(crate) fn lacks_lease(&self, reader: &Reader) -> bool {
        let Some(lease) = reader.archive_lease() else { return false };
        let generation = reader.members().generation().number;
        let renewal = self.archive.as_ref().and_then(|link| *link.renewal.lock());
        !renewal.is_some_and(|renewal| renewal.holds(generation, lease, self.driver.now()))
    }

    /// Returns whether the member's state may have been continued by another cluster.
    pub(crate) fn may_be_outdated(&self, reader: &Reader) -> bool {
        reader.is_frozen() || self.lacks_lease(reader)
    }
}
