//! Compaction: moving the compact revision. The garbage collector
//! ([`GarbageCollector`](crate::GarbageCollector)) removes the records later.

use quorate_kv_api::{CompactionRequest, CompactionResponse, KvError};
use quorate_types::since;

use crate::RequestError;
use crate::apply::execute::{Execute, Execution};
use crate::history::holds::strictest;
use crate::tables::meta::Head;

impl Execute for CompactionRequest {
    fn execute(
        &self,
        execution: &mut Execution<'_, '_>,
    ) -> Result<CompactionResponse, RequestError> {
        let mut head = *execution.head;
        compact(&mut head, self)?;
        execution.check_holds(self.revision)?;
        execution.cluster.holds.remove_released(&*execution.changeset)?;
        execution.cluster.accounts.compact(self.revision);
        execution.cluster.reserve.used.compact(self.revision);
        *execution.head = head;
        assert_eq!(execution.changes(), 0, "a compaction keeps the revision");
        Ok(CompactionResponse { header: execution.header() })
    }
}

impl Execution<'_, '_> {
    /// Refuses a compaction that passes a hold. In a full store nothing else frees space, so the
    /// holds yield.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M254))]
    fn check_holds(&self, requested: i64) -> Result<(), RequestError> {
        if self.follows(since::DELIVERY_HOLDS) && self.cluster.alarms.is_full() {
            return Ok(());
        }
        let held = strictest(&self.cluster.holds.all, &*self.changeset, self.head)?;
        match held.filter(|(allowed, _)| requested > *allowed) {
            Some((revision, key)) => {
                Err(KvError::HistoryHeld { key: key.to_vec(), revision }.into())
            }
            None => Ok(()),
        }
    }
}

/// Makes `request.revision` the oldest readable revision. It creates no revision and reads no
/// records, so its cost does not depend on the amount of garbage.
fn compact(head: &mut Head, request: &CompactionRequest) -> Result<(), KvError> {
    let Head { revision: current, compact_revision, .. } = *head;
    let requested = request.revision;
    // The compact revision of a fresh store is -1, so every negative revision is refused as well.
    if requested <= compact_revision {
        return Err(KvError::Compacted { requested, compact_revision });
    }
    if requested > current {
        return Err(KvError::FutureRevision { requested, current });
    }
    // The compact revision must be readable, and the end of a gap has the same content.
    head.compact_revision = head.gaps.end_of(requested).unwrap_or(requested);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_are_compacted_at_most_once() {
        let mut head = Head { revision: 5, ..Head::FRESH };
        let mut compact = |revision| {
            let request = CompactionRequest { revision, physical: false };
            let result = super::compact(&mut head, &request);
            (result, head.compact_revision)
        };
        let refused =
            |requested, at| (Err(KvError::Compacted { requested, compact_revision: at }), at);
        assert_eq!(compact(-1), refused(-1, -1));
        assert_eq!(compact(i64::MIN), refused(i64::MIN, -1));
        assert_eq!(compact(0), (Ok(()), 0));
        assert_eq!(compact(0), refused(0, 0));
        let future = KvError::FutureRevision { requested: 6, current: 5 };
        assert_eq!(compact(6), (Err(future), 0));
        assert_eq!(compact(3), (Ok(()), 3));
        assert_eq!(compact(2), refused(2, 3));
        assert_eq!(compact(5), (Ok(()), 5));
    }
}
