//! The compactions by which a member gives up old history before it refuses writes.

use std::time::Duration;

use quorate_kv_api::CompactionRequest;
use quorate_kv_api::room::FullStore;
use quorate_mvcc::{Reader, StoreError};
use quorate_types::Instant;

use super::{QuotaSource, SpaceFacts, SpaceUse};
use crate::member::maintenance::compaction_up_to;

/// Each of its compactions drops the older half of the revisions, up to the holds.
#[derive(Default)]
pub(super) struct EarlyCompactor {
    /// The time of the last compaction, and the size of all changes then.
    last: (Instant, u64),
    /// A revision that has aged for long enough, and the next one with the time when it has.
    aged: i64,
    aging: (i64, Instant),
}

impl EarlyCompactor {
    /// Returns the compaction that is due, in a state with `history_size` bytes of history.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M366))]
    pub(super) fn step(
        &mut self,
        facts: &SpaceFacts<'_>,
        reader: &Reader,
        space: SpaceUse,
        history_size: u64,
        now: Instant,
    ) -> Result<Option<CompactionRequest>, StoreError> {
        if now >= self.aging.1 {
            self.aged = self.aging.0;
            self.aging = (reader.revision(), now + AGE_MIN);
        }
        // The leader knows the disks of all, but neither their memory nor their quotas.
        if !facts.leads && facts.source == QuotaSource::Setting && !space.is_full {
            return Ok(None);
        }
        let SpaceUse { size, limit, is_full } = space;
        let changes = reader.changes_size();
        let waited = now.saturating_since(self.last.0);
        let middle = (reader.compact_revision().max(0) + reader.revision() + 1) / 2;

        let is_nearly_full = size >= limit / 4 * 3 && history_size >= size / 16;
        let has_changed_much = changes - self.last.1 >= limit / 32;
        let is_worth_it = history_size >= size / 256 || needs_repayment(reader);
        let has_collected = reader.collected() >= reader.compact_revision();
        let target = if is_nearly_full && (has_changed_much || waited >= INTERVAL) {
            middle
        } else if is_full && is_worth_it {
            // Readers and watches that are a moment behind go on.
            if !has_collected || waited < FULL_INTERVAL {
                return Ok(None);
            }
            middle.min(self.aged)
        } else {
            return Ok(None);
        };
        let compaction = compaction_up_to(reader, Some(target))?;
        if compaction.is_some() {
            self.last = (now, changes);
        }
        Ok(compaction)
    }
}

/// Returns whether commands may soon find the reserve for history used up.
fn needs_repayment(reader: &Reader) -> bool {
    reader.reserve_history_size() >= FullStore::RESERVE_SIZE_MIN / 2
}

/// The pause between two compactions of a store that is nearly full, unless much is written.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same for a full store.
const FULL_INTERVAL: Duration = Duration::from_millis(100);
/// For the last bytes, a full store gives up no revision that is younger.
const AGE_MIN: Duration = Duration::from_secs(1);
