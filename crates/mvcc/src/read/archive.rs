//! What a replica with an archive reads of its state. Applications must not use it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_kv_api::generation::LogPoint;
use quorate_types::LogIndex;

use crate::members::membership::{MEMBERS_KEY, Members};
use crate::{META, Reader, RequestError, StoreError};

impl Reader {
    /// Returns an entry after which the applied log has only upkeep, such as renewals and changes
    /// of members. Nothing is known of the entries before the opening, so they count as writes.
    pub fn last_write(&self) -> LogIndex {
        LogIndex::new(self.shared.last_write.load(Ordering::Acquire))
    }

    /// Returns the last entry with a time mark since the opening, or 0.
    pub fn last_mark(&self) -> LogIndex {
        LogIndex::new(self.shared.last_mark.load(Ordering::Acquire))
    }

    /// Returns the length of the cluster's lease on its archive, if it has one.
    pub fn archive_lease(&self) -> Option<Duration> {
        let seconds = self.shared.lease_seconds.load(Ordering::Acquire);
        (seconds > 0).then(|| Duration::from_secs(seconds))
    }

    /// Returns the position, the revision and the generation of one state.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn log_point(&self) -> Result<LogPoint, StoreError> {
        let (source, head) = self.consistent_view()?;
        let members = Members::load(source.view.get(META, MEMBERS_KEY)?)?;
        let mut lineage = members.lineage.clone();
        lineage.extend(head.applied);
        Ok(LogPoint { lineage, revision: head.revision, generation: members.generation() })
    }

    /// Returns the revision that is `count` writes before `newest`, past any that were skipped.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn count_back(&self, newest: i64, count: u64) -> Result<i64, StoreError> {
        Ok(self.consistent_view()?.1.gaps.count_back(newest, count))
    }

    /// Returns a function that counts the revisions up to one, without those that were skipped.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn revision_counter(&self) -> Result<impl Fn(i64) -> u64 + use<>, StoreError> {
        let gaps = self.consistent_view()?.1.gaps;
        Ok(move |revision: i64| revision.unsigned_abs() - gaps.skipped_up_to(revision))
    }

    /// Refuses a revision that a lost write may have had.
    ///
    /// # Errors
    ///
    /// [`KvError::Compacted`](quorate_kv_api::KvError::Compacted), or the state cannot be read.
    pub fn check_not_lost(&self, revision: i64) -> Result<(), RequestError> {
        if revision < self.shared.gaps_end() {
            self.consistent_view()?.1.gaps.check(revision)?;
        }
        Ok(())
    }
}
