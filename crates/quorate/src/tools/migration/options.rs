//! Options of an import.

use bytes::Bytes;
use quorate_types::ClusterId;

use crate::tools::backup::{Restore, RestoreOptions};
use crate::tools::successor::Succession;

/// Options of an [`import`](super::import). They must be equal for all members of the new cluster.
///
/// ```
/// let options = quorate::migration::ImportOptions::new().prefix("/service/").latest_only();
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ImportOptions {
    pub(super) prefix: Bytes,
    pub(super) is_latest_only: bool,
    /// With these, alarms are dropped and leases start again, as in a restore.
    pub(super) restore: Option<RestoreOptions>,
    pub(super) followed: Option<ClusterId>,
}

impl ImportOptions {
    /// Creates options that import everything.
    pub fn new() -> Self {
        Self::default()
    }

    /// Imports only the keys that start with `prefix`. They keep their revisions. Leases, users and
    /// roles are imported completely.
    #[must_use]
    pub fn prefix(self, prefix: impl Into<Bytes>) -> Self {
        Self { prefix: prefix.into(), ..self }
    }

    /// Keeps only the current version of each key, by a compaction at the newest revision.
    #[must_use]
    pub fn latest_only(self) -> Self {
        Self { is_latest_only: true, ..self }
    }

    /// Marks the import as one that continues with the events of the cluster `source`.
    #[doc(hidden)]
    #[must_use]
    pub fn following(self, source: ClusterId) -> Self {
        Self { followed: Some(source), ..self }
    }

    /// An import is a move, which loses no write.
    pub(super) fn succession(&self) -> Succession {
        let of_move = RestoreOptions::default().keeping_revisions();
        let mut succession = self.restore.unwrap_or(of_move).succession();
        succession.ignores_downtime &= self.followed.is_none();
        succession
    }
}

/// Creates options with the effect of a [restore](crate::backup::restore): alarms are dropped,
/// leases start with their full time to live, and the revision jumps.
impl From<Restore> for ImportOptions {
    fn from(restore: Restore) -> Self {
        RestoreOptions::from(restore).into()
    }
}

impl From<RestoreOptions> for ImportOptions {
    fn from(restore: RestoreOptions) -> Self {
        Self { restore: Some(restore), ..Self::default() }
    }
}
