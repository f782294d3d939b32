//! The memory log.

#[cfg(feature = "mutants")]
mod mutations;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use parking_lot::RwLock;
use quorate_types::{LogIndex, LogPosition};

use super::fault::{FaultPoint, FaultSwitch};
use crate::latch::FailureLatch;
use crate::log::{check_batch, check_range, limit_bytes};
use crate::{HardState, LogBatch, LogEntry, LogReader, LogState, LogStore, StorageError};

/// A [`LogStore`] in memory. It is a handle: clones share one content.
///
/// [`MemoryLog::crash`] discards what was written without a later sync.
#[derive(Clone, Debug, Default)]
pub struct MemoryLog {
    shared: Arc<LogDisk>,
}

#[derive(Debug, Default)]
struct LogDisk {
    content: RwLock<LogContent>,
    latch: FailureLatch,
    faults: FaultSwitch,
}

#[derive(Clone, Debug, Default)]
struct LogContent {
    hard_state: HardState,
    start: LogPosition,
    /// The entries after `start`, without a gap.
    entries: VecDeque<LogEntry>,
    incarnation: u64,
    /// How to roll back each change that is not durable yet, oldest first. Each append and each
    /// purge counts as one.
    unsynced: VecDeque<UndoRecord>,
    /// Mutant M33: whether a sync failed and the failure was ignored.
    #[cfg(feature = "mutants")]
    forgotten: bool,
}

/// The state that a change replaced.
#[derive(Clone, Debug)]
struct UndoRecord {
    hard_state: HardState,
    start: LogPosition,
    entries: UndoEntries,
}

#[derive(Clone, Debug)]
enum UndoEntries {
    /// The first `kept` entries stayed, and these followed them.
    Suffix { kept: usize, replaced: Vec<LogEntry> },
    /// These preceded the entries that stayed.
    Prefix(Vec<LogEntry>),
    /// A reset replaced all of these.
    All(VecDeque<LogEntry>),
}

impl MemoryLog {
    /// Creates an empty log.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns an independent log with the same content. Applications must not use it.
    pub fn fork(&self) -> Self {
        let copy = Self::new();
        *copy.shared.content.write() = self.shared.content.read().clone();
        copy
    }

    /// Returns how many appends and purges a crash could discard: those since the last sync.
    pub fn unsynced_batches(&self) -> usize {
        self.shared.content.read().unsynced.len()
    }

    /// Discards everything that was not synced, as a power failure would, and restarts the log. It
    /// works again afterwards, even if it had stopped.
    pub fn crash(&self) {
        self.crash_keeping(0);
    }

    /// Does the same as [`MemoryLog::crash`], but keeps the first `batches` of the unsynced appends
    /// and purges (all of them if there are fewer), as if they had reached the disk. They are
    /// durable from then on.
    pub fn crash_keeping(&self, batches: usize) {
        self.crash_tearing(batches, 0);
    }

    /// Does the same as [`MemoryLog::crash_keeping`], but keeps up to `entries` entries of the
    /// first lost append, without its hard state. Returns how many it keeps.
    ///
    /// This is worse than the contract of a [`LogStore`] allows. An append with a reset is never
    /// torn, since it replaces everything at once.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M33))]
    pub fn crash_tearing(&self, batches: usize, entries: usize) -> usize {
        let mut content = self.shared.content.write();
        let mut torn = None;
        while content.unsynced.len() > batches {
            let first_lost = content.unsynced.len() == batches + 1;
            torn = first_lost.then(|| content.written_last(entries)).flatten();
            content.take_back_last();
        }
        let stayed = torn.as_ref().map_or(0, Vec::len);
        if let Some(entries) = torn {
            content.append(&LogBatch { entries, ..LogBatch::default() });
        }
        content.unsynced.clear();
        self.shared.latch.clear();
        stayed
    }

    /// Closes the log properly and reopens it: everything is durable then.
    ///
    /// A log that stopped after a failure works again, but loses what was not synced, as after
    /// [`MemoryLog::crash`]; call [`MemoryLog::crash_keeping`] instead to keep some of it.
    pub fn reopen(&self) {
        if self.shared.latch.is_stopped() {
            self.crash();
        } else {
            self.crash_keeping(usize::MAX);
        }
    }

    /// Makes the next append or purge fail with `kind`, without an effect.
    pub fn fail_next_write(&self, kind: io::ErrorKind) {
        self.shared.faults.fail_next_write(kind);
    }

    /// Makes the next sync fail with `kind`. A crash may still keep the batches.
    pub fn fail_next_sync(&self, kind: io::ErrorKind) {
        self.shared.faults.fail_next_sync(kind);
    }

    /// Makes the next read of entries fail with [`StorageError::Corrupt`].
    pub fn corrupt_next_read(&self) {
        self.shared.faults.corrupt_next_read();
    }

    /// Cancels a requested failure of the next read. Applications must not use it.
    pub fn forget_damage(&self) {
        self.shared.faults.forget_read();
    }

    /// Makes the next read of entries fail with `kind`.
    pub fn fail_next_read(&self, kind: io::ErrorKind) {
        self.shared.faults.fail_next_read(kind);
    }

    /// Cancels all requested failures that have not taken effect yet.
    pub fn forget_failures(&self) {
        self.shared.faults.forget();
    }

    fn check(&self, operation: FaultPoint) -> Result<(), StorageError> {
        let result = self.shared.faults.check(operation, LOG_PATH);
        result.map_err(|cause| self.shared.latch.stop(cause))
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M33))]
    fn sync(&self, content: &mut LogContent) -> Result<(), StorageError> {
        self.check(FaultPoint::Sync)?;
        content.unsynced.clear();
        Ok(())
    }
}

impl LogStore for MemoryLog {
    fn state(&self) -> LogState {
        self.shared.content.read().state()
    }

    fn begin(&mut self) -> Result<u64, StorageError> {
        self.begin_at(0)
    }

    fn begin_at(&mut self, least: u64) -> Result<u64, StorageError> {
        self.shared.latch.check()?;
        self.check(FaultPoint::Write)?;
        let mut content = self.shared.content.write();
        self.sync(&mut content)?;
        content.incarnation = least.max(content.incarnation + 1);
        Ok(content.incarnation)
    }

    fn append(&mut self, batch: &LogBatch, sync: bool) -> Result<(), StorageError> {
        self.shared.latch.check()?;
        self.check(FaultPoint::Write)?;
        let mut content = self.shared.content.write();
        check_batch(&content.state(), batch);
        if !batch.is_empty() {
            content.append(batch);
        }
        if sync {
            self.sync(&mut content)?;
        }
        Ok(())
    }

    fn purge(&mut self, through: LogPosition) -> Result<(), StorageError> {
        self.shared.latch.check()?;
        self.check(FaultPoint::Write)?;
        let mut content = self.shared.content.write();
        content.purge(through);
        Ok(())
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        Arc::new(MemoryLogReader(self.clone()))
    }
}

impl LogContent {
    fn state(&self) -> LogState {
        LogState {
            hard_state: self.hard_state,
            start: self.start,
            last: LogIndex::new(self.start.index.get() + self.entries.len() as u64),
            incarnation: self.incarnation,
        }
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M30))]
    fn append(&mut self, batch: &LogBatch) {
        let hard_state = self.hard_state;
        let start = self.start;
        let entries = if let Some(position) = batch.reset {
            self.start = position;
            UndoEntries::All(std::mem::take(&mut self.entries))
        } else {
            let first = batch.entries.first().map(|entry| self.position(entry.position.index));
            let kept = first.unwrap_or(self.entries.len());
            UndoEntries::Suffix { kept, replaced: self.entries.drain(kept..).collect() }
        };
        self.hard_state = batch.hard_state.unwrap_or(hard_state);
        self.entries.extend(batch.entries.iter().cloned());
        self.note(UndoRecord { hard_state, start, entries });
    }

    fn purge(&mut self, through: LogPosition) {
        if through == self.start {
            return;
        }
        let position = through.index.get().checked_sub(self.start.index.get() + 1);
        let found = position.and_then(|position| self.entries.get(usize::try_from(position).ok()?));
        assert!(
            found.is_some_and(|entry| entry.position == through),
            "cannot purge through {through}: no such entry in {:?}",
            self.state()
        );
        let count = self.position(through.index) + 1;
        let hard_state = self.hard_state;
        let start = self.start;
        let purged = self.entries.drain(..count).collect();
        self.start = through;
        self.note(UndoRecord { hard_state, start, entries: UndoEntries::Prefix(purged) });
    }

    /// Returns the position in `entries` of an index after `start`.
    fn position(&self, index: LogIndex) -> usize {
        usize::try_from(index.get() - self.start.index.get() - 1).expect("the log fits into memory")
    }

    fn note(&mut self, undo: UndoRecord) {
        self.unsynced.push_back(undo);
        if self.unsynced.len() > UNSYNCED_BATCHES_MAX {
            self.unsynced.pop_front();
        }
    }

    /// Returns the first `count` entries, or fewer, that the newest change wrote; `None` if it was
    /// another kind of change.
    fn written_last(&self, count: usize) -> Option<Vec<LogEntry>> {
        let UndoEntries::Suffix { kept, .. } = &self.unsynced.back()?.entries else { return None };
        let written = self.entries.iter().skip(*kept).take(count).cloned().collect::<Vec<_>>();
        (!written.is_empty()).then_some(written)
    }

    fn take_back_last(&mut self) {
        let Some(undo) = self.unsynced.pop_back() else { return };
        match undo.entries {
            UndoEntries::Suffix { kept, replaced } => {
                self.entries.truncate(kept);
                self.entries.extend(replaced);
            }
            UndoEntries::Prefix(purged) => {
                for entry in purged.into_iter().rev() {
                    self.entries.push_front(entry);
                }
            }
            UndoEntries::All(entries) => self.entries = entries,
        }
        self.hard_state = undo.hard_state;
        self.start = undo.start;
    }
}

#[derive(Debug)]
struct MemoryLogReader(MemoryLog);

impl LogReader for MemoryLogReader {
    fn entries(
        &self,
        first: LogIndex,
        end: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<LogEntry>, StorageError> {
        let shared = &self.0.shared;
        shared.latch.check()?;
        shared.faults.check(FaultPoint::Read, LOG_PATH)?;
        let content = shared.content.read();
        if !check_range(&content.state(), first, end)? {
            return Ok(Vec::new());
        }
        let range = content.position(first)..content.position(end);
        let sizes = content.entries.range(range.clone()).map(|entry| entry.data.len() as u64);
        let count = limit_bytes(sizes, bytes_max);
        Ok(content.entries.range(range).take(count).cloned().collect())
    }
}

/// Stands for a path in errors.
const LOG_PATH: &str = "memory-log";

/// How many changes a crash can roll back. Without a limit, a log that is never synced would keep
/// all its old content; an operating system writes old data to disk eventually, too.
const UNSYNCED_BATCHES_MAX: usize = 65_536;

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_types::Term;

    use super::*;
    use crate::EntryKind;

    fn batch(indexes: std::ops::RangeInclusive<u64>, term: u64) -> LogBatch {
        let entry = |index| LogEntry {
            position: LogPosition::new(Term::new(term), LogIndex::new(index)),
            kind: EntryKind::Normal,
            data: Bytes::from_static(b"data"),
        };
        LogBatch { entries: indexes.map(entry).collect(), ..LogBatch::default() }
    }

    fn terms(log: &MemoryLog) -> Vec<u64> {
        let state = log.state();
        let entries = log.reader().entries(state.start.index.next(), state.last.next(), u64::MAX);
        entries.unwrap().iter().map(|entry| entry.position.term.get()).collect()
    }

    #[test]
    fn a_crash_rolls_back_complete_changes_from_the_end() {
        let mut log = MemoryLog::new();
        log.append(&batch(1..=3, 1), true).unwrap();
        log.append(&batch(2..=4, 2), false).unwrap();
        log.purge(LogPosition::new(Term::new(2), LogIndex::new(2))).unwrap();
        let reset = Some(LogPosition::new(Term::new(7), LogIndex::new(9)));
        log.append(&LogBatch { reset, ..batch(10..=10, 8) }, false).unwrap();
        assert_eq!(log.unsynced_batches(), 3);
        assert_eq!(terms(&log), [8]);
        log.crash_keeping(2);
        assert_eq!(terms(&log), [2, 2]);
        log.append(&batch(5..=5, 3), false).unwrap();
        log.crash();
        assert_eq!(terms(&log), [2, 2]);
        assert_eq!(log.state().start.index.get(), 2);
    }

    #[test]
    fn a_torn_append_keeps_its_first_entries_without_its_hard_state() {
        let hard_state = |term| Some(HardState { term: Term::new(term), ..HardState::default() });
        let mut log = MemoryLog::new();
        log.append(&LogBatch { hard_state: hard_state(1), ..batch(1..=3, 1) }, true).unwrap();
        log.append(&batch(4..=4, 1), false).unwrap();
        log.append(&LogBatch { hard_state: hard_state(2), ..batch(2..=5, 2) }, false).unwrap();
        log.append(&batch(6..=6, 2), false).unwrap();
        assert_eq!(log.crash_tearing(1, 2), 2);
        assert_eq!(terms(&log), [1, 2, 2]);
        assert_eq!(log.state().hard_state.term, Term::new(1));
        assert_eq!(log.unsynced_batches(), 0);
        // Nothing was lost, so nothing is torn.
        assert_eq!(log.crash_tearing(0, 2), 0);
        let reset = Some(LogPosition::new(Term::new(7), LogIndex::new(9)));
        log.append(&LogBatch { reset, ..batch(10..=10, 8) }, false).unwrap();
        assert_eq!(log.crash_tearing(0, 1), 0);
        assert_eq!(terms(&log), [1, 2, 2]);
    }

    #[test]
    fn a_requested_read_failure_occurs_once() {
        let mut log = MemoryLog::new();
        log.append(&batch(1..=1, 1), true).unwrap();
        let read = || log.reader().entries(LogIndex::new(1), LogIndex::new(2), u64::MAX);
        log.fail_next_read(io::ErrorKind::Other);
        assert!(matches!(read(), Err(StorageError::Io { action: "read", .. })));
        log.corrupt_next_read();
        assert!(matches!(read(), Err(StorageError::Corrupt { .. })));
        log.corrupt_next_read();
        log.forget_failures();
        assert_eq!(read().unwrap().len(), 1);
    }

    #[test]
    fn a_requested_failure_stops_the_log_until_it_is_reopened() {
        let mut log = MemoryLog::new();
        log.append(&batch(1..=1, 1), true).unwrap();
        log.fail_next_sync(io::ErrorKind::Other);
        assert!(matches!(log.append(&batch(2..=2, 1), true), Err(StorageError::Io { .. })));
        assert!(matches!(log.append(&batch(2..=2, 1), true), Err(StorageError::Stopped { .. })));
        assert!(matches!(log.begin(), Err(StorageError::Stopped { .. })));
        log.reopen();
        assert_eq!(log.state().last.get(), 1);
        log.fail_next_write(io::ErrorKind::StorageFull);
        assert!(matches!(log.append(&batch(2..=2, 1), true), Err(StorageError::Io { .. })));
    }

    #[test]
    #[should_panic(expected = "entry 3 leaves a gap after the last entry 1")]
    fn a_gap_between_entries_panics() {
        let mut log = MemoryLog::new();
        log.append(&batch(1..=1, 1), true).unwrap();
        let _ = log.append(&batch(3..=3, 1), true);
    }
}
