//! The indexes that this process has seen complete, so that an insert needs no read.
//!
//! What is remembered here may be stale. It only selects the conditions that a command checks.

use std::any::TypeId;
use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_kv_api::Compare;
use quorate_kv_api::indexes::{LOST, MARKED, joined};

use super::OpenIndex;
use super::state::SHARED;
use crate::client::base::error::Error;
use crate::client::base::local::ScopedKey;
use crate::client::keys::request::{mod_revision, version};
use crate::client::transactions::transact::AsyncTransaction;

/// An index as one function of one caller sees it.
pub(super) type IndexId = (ScopedKey, TypeId);

/// The mod revisions of their records.
#[derive(Default)]
struct CompleteIndexes(Mutex<BTreeMap<IndexId, i64>>);

impl OpenIndex {
    /// Remembers whether the index is complete in the state that a transaction reads.
    pub(in crate::client::typed) async fn note_completeness(
        &self,
        tx: &AsyncTransaction,
    ) -> Result<(), Error> {
        let (_, state) = self.state_in(tx).await?;
        let is_complete = state.is_built() && !state.has_work() && !self.is_known_to_differ();
        let mut records = self.client.local.part::<CompleteIndexes>().0.lock();
        if is_complete {
            if records.len() >= REMEMBERED_MAX {
                records.clear();
            }
            records.insert(self.id(), state.changed);
        } else {
            records.remove(&self.id());
        }
        Ok(())
    }

    /// Returns comparisons that hold while the index is the one that was seen complete, and while
    /// a unique term without an entry is free. Returns `None` if it was not seen complete.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M515))]
    pub(in crate::client::typed) fn still_complete(&self) -> Option<Vec<Compare>> {
        let records = self.client.local.part::<CompleteIndexes>();
        let changed = *records.0.lock().get(&self.id())?;
        let lacks = |flag| version(self.keys.flag(flag)).equals(0);
        let mut conditions = vec![mod_revision(self.keys.record.clone()).equals(changed)];
        // Marks do no harm unless the index is unique, but the call must then start the keeper.
        let flags: &[&str] = if self.keys.is_unique { &[MARKED, SHARED, LOST] } else { &[MARKED] };
        conditions.extend(flags.iter().copied().map(lacks));
        Some(conditions)
    }

    pub(super) fn forget_completeness(&self) {
        self.client.local.part::<CompleteIndexes>().0.lock().remove(&self.id());
    }

    /// The prefix of the values belongs to it, because a handle with another one must be refused.
    pub(super) fn id(&self) -> IndexId {
        let key = joined(&self.keys.record, &self.keys.layout.values);
        (ScopedKey::new(&self.client, key), self.function)
    }
}

/// About 2 MiB. Each tenant may have indexes of its own.
pub(super) const REMEMBERED_MAX: usize = 10_000;
