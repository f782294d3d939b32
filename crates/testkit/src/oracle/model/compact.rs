//! Compactions in the model: it forgets nothing, but refuses reads of compacted revisions.

use quorate_kv_api::{CompactionRequest, CompactionResponse, KvError};

use super::{Model, Moment, Moments, header};

impl Model {
    pub(super) fn compact(
        &mut self,
        request: &CompactionRequest,
    ) -> Result<CompactionResponse, KvError> {
        let requested = request.revision;
        let compact_revision = self.compact_revision();
        if requested <= compact_revision {
            return Err(KvError::Compacted { requested, compact_revision });
        }
        if requested > self.revision {
            return Err(KvError::FutureRevision { requested, current: self.revision });
        }
        self.pass_holds(requested)?;
        self.repay_history(requested);
        self.compacted.set(self.next_moment(), requested);
        Ok(CompactionResponse { header: header(self.revision) })
    }

    /// Returns the compact revision; -1 if there was no compaction.
    pub(crate) fn compact_revision(&self) -> i64 {
        *self.compacted.last()
    }

    /// Returns the compact revisions that were in force at these moments.
    pub(crate) fn compacted_during(&self, moments: Moments) -> impl Iterator<Item = (Moment, i64)> {
        self.compacted.during(moments).map(|(since, revision)| (since, *revision))
    }

    /// Returns the changes, by main and sub revision, that are left after garbage collection of all
    /// compactions.
    pub(crate) fn left_by_gc(&self) -> Vec<(i64, i64)> {
        self.hashes.left(self.compact_revision())
    }
}

/// Rejects a revision other than 0 that does not exist in a store at `head` with this compact
/// revision.
pub(super) fn check_revision(
    requested: i64,
    head: i64,
    compact_revision: i64,
) -> Result<(), KvError> {
    match requested {
        0 => Ok(()),
        _ if requested > head => Err(KvError::FutureRevision { requested, current: head }),
        _ if requested < compact_revision => {
            Err(KvError::Compacted { requested, compact_revision })
        }
        _ => Ok(()),
    }
}
