//! Garbage collection: removal of the records that compactions have made unreachable.
//!
//! Each record of `history` names the version that it superseded. A scan of the records from the
//! previous compaction up to the current one therefore finds all new garbage, whatever the number
//! of keys: the versions superseded by the scanned records, and the scanned deletions. A deletion
//! at the compact revision itself is kept until the next compaction, because a watch from that
//! revision must receive it. Each pass first removes the times and users of compacted revisions.

use std::sync::Arc;

use bytes::Bytes;
use quorate_storage::{KeyRange, View, WriteBatch};

use crate::budget::Budget;
use crate::keys::garbage_index::GarbageIndex;
use crate::keys::record::{HistoryRecord, KeyChange, Revision, encode_version_key};
use crate::read::shared::{GcPosition, SharedState};
use crate::tables::meta::{COLLECTED_KEY, encode_collected};
use crate::{HISTORY, META, StoreError, VERSIONS};

/// Removes the garbage of compactions in small steps, concurrently with other work.
///
/// The steps are not part of the log: each member runs them independently, and no response of the
/// store depends on them. Members that have applied the same log and removed all garbage have the
/// same records. Clones share their state. After the store is dropped, a collector does nothing.
///
/// ```
/// use std::sync::Arc;
/// use quorate_mvcc::{Store, TABLES};
/// use quorate_storage::memory::MemoryEngine;
///
/// let store = Store::open(Arc::new(MemoryEngine::new(TABLES)))?;
/// let collector = store.garbage_collector();
/// while collector.step(1000)? { /* let others work */ }
/// assert_eq!(collector.collected(), -1); // nothing was compacted yet
/// # Ok::<(), quorate_mvcc::StoreError>(())
/// ```
#[derive(Clone)]
pub struct GarbageCollector {
    shared: Arc<SharedState>,
}

impl GarbageCollector {
    pub(crate) fn new(shared: Arc<SharedState>) -> Self {
        Self { shared }
    }

    /// Returns the revision up to which the garbage of compactions is removed; -1 if the store was
    /// never compacted. It decreases if a snapshot with less progress is installed.
    pub fn collected(&self) -> i64 {
        self.shared.collected()
    }

    /// Reads `records_max` records (at least one) and removes the garbage found in one batch.
    /// Writes are blocked meanwhile, so a step should not process more than 200 records with
    /// garbage. Returns whether there is more to do.
    ///
    /// A crash at any time is safe: the progress is recorded together with the removals, so at most
    /// the records of one revision are processed again.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`]. It is then unknown whether anything was
    /// removed, and the next call repeats the step.
    pub fn step(&self, records_max: usize) -> Result<bool, StoreError> {
        let mut gc = self.shared.gc().lock();
        let collected = self.shared.collected();
        let target = self.shared.compact_revision();
        if gc.is_over || self.shared.damage.awaits_repair() || collected >= target {
            return Ok(false);
        }
        let position = gc.position.filter(|position| position.target == target);
        // Deletions at the last processed revision may have been kept; they can be removed now.
        let start = position.map_or(Revision::new(collected.max(0), 0), |position| position.next);
        let mut step = GcStep { collected, target, batch: WriteBatch::new() };
        if position.is_none() {
            gc.index = GarbageIndex::default();
        }
        let records_max = records_max.max(1);
        let view = self.shared.engine().view()?;
        if position.is_none() {
            let trimmed = gc.timeline.step(&*view, target, &mut step.batch)?;
            if !step.batch.is_empty() {
                drop(view);
                self.shared.engine().write(&step.batch)?;
                gc.timeline = trimmed;
                return Ok(true);
            }
        }
        let next = step.walk(&*view, &gc.index, start, records_max)?;
        if next.is_none() {
            gc.index = GarbageIndex::default();
        } else if step.batch.ops().len() < CHANGES_MAX.min(3 + 2 * records_max / SEEK_COST) {
            // Garbage is so sparse that seeks could save reads. Both tables are read at the same
            // pace, so the shorter one decides the cost.
            gc.index.extend(&*view, target, records_max)?;
        }
        // An engine may have to copy what a view still shows.
        drop(view);
        let now_collected = next.map_or(target, |next| collected.max(next.main - 1));
        assert!(now_collected <= target, "swept to {now_collected}, compacted at {target}");
        if now_collected > collected {
            step.batch.put(META, COLLECTED_KEY, encode_collected(now_collected));
        }
        if !step.batch.is_empty() {
            self.shared.engine().write(&step.batch)?;
        }
        gc.position = next.map(|next| GcPosition { target, next });
        self.shared.announce_collected(now_collected);
        Ok(next.is_some())
    }
}

/// The state of one step.
struct GcStep {
    collected: i64,
    target: i64,
    batch: WriteBatch,
}

impl GcStep {
    /// Collects the garbage among `records_max` records from `start` on. Returns the next record to
    /// read; `None` if the target is reached.
    fn walk(
        &mut self,
        view: &dyn View,
        index: &GarbageIndex,
        start: Revision,
        records_max: usize,
    ) -> Result<Option<Revision>, StoreError> {
        let end = Revision::new(self.target + 1, 0);
        let key = |revision: Revision| Bytes::copy_from_slice(&revision.to_key());
        let scan = |start| view.bulk_scan(HISTORY, &KeyRange::new(key(start), key(end)));
        let mut rows = scan(start);
        let mut budget = Budget::exactly(records_max);
        let mut in_vain = 0;
        while let Some(row) = rows.next() {
            let (key, record) = row?;
            let corrupt = |detail| StoreError::corrupt(HISTORY, &key, detail);
            let revision = Revision::from_key(&key).map_err(corrupt)?;
            if budget.is_spent() || self.batch.ops().len() >= CHANGES_MAX {
                return Ok(Some(revision));
            }
            budget.spend(record.len());
            self.collect(revision, &HistoryRecord::decode(record).map_err(corrupt)?);
            // Where an earlier pass stopped, deletions may remain that `versions` no longer shows.
            let useful = index.next(revision.main);
            let is_in_vain = revision.main > self.collected + 1 && useful > revision.main;
            in_vain = if is_in_vain { in_vain + 1 } else { 0 };
            if in_vain >= SEEK_COST.min(records_max.div_ceil(2)) {
                rows = scan(Revision::new(useful, 0).min(end));
                budget.spend_keys(std::mem::take(&mut in_vain));
            }
        }
        Ok(None)
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M09, M10))]
    fn collect(&mut self, revision: Revision, record: &HistoryRecord) {
        let superseded = record.superseded;
        let existed = superseded != Revision::default();
        if existed && revision.main > self.collected {
            self.batch.delete(HISTORY, superseded.to_key());
            self.batch.delete(VERSIONS, encode_version_key(record.key(), superseded));
        }
        let Revision { main, .. } = revision;
        let last = self.target - 1;
        let is_garbage = main <= last;
        if matches!(record.change, KeyChange::Delete) && is_garbage {
            self.batch.delete(HISTORY, revision.to_key());
        }
    }
}

/// The number of rows to remove after which a step ends: 200 versions have two each.
const CHANGES_MAX: usize = 400;

/// A seek takes about as long as reading this many records.
const SEEK_COST: usize = 16;
