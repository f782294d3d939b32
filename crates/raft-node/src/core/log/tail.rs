//! The newest log entries, kept in memory for the `raft` crate, which reads them synchronously.
//!
//! Entries after the applied position are always in memory. Older ones are dropped when they take
//! too much memory. If needed, they are then read from the log store, outside the consensus thread.
//!
//! Sizes are payload sizes plus a small overhead for each entry.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

use quorate_types::{LogIndex, LogPosition, MemberId, Term};
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError as RaftStorageError};

use crate::core::log::sizes::LogSizes;

/// A request for entries that a slow follower needs and that are not in memory.
#[derive(Debug)]
pub(crate) struct TailMiss {
    pub(crate) first: LogIndex,
    pub(crate) end: LogIndex,
    pub(crate) bytes_max: u64,
    pub(crate) context: GetEntriesContext,
}

/// The log as the `raft` crate sees it: its start, the first index of each term, and the newest
/// entries.
pub(crate) struct Tail {
    initial: RaftState,
    /// The position before the first entry in the log store.
    start: LogPosition,
    /// The newest entries without gaps, from `first` to the end of the log.
    entries: VecDeque<Entry>,
    /// The index of the first entry in memory, or the last index plus one.
    first: u64,
    /// The size of `entries`.
    size: u64,
    /// The entries that the state machine has not applied.
    unapplied: TailSuffix,
    /// The entries that are not known to be committed.
    uncommitted: TailSuffix,
    /// The sizes of all entries after `start`.
    kept: LogSizes,
    /// The first index of each term after `start`.
    terms: BTreeMap<u64, u64>,
    demand: RefCell<TailDemand>,
    /// Entries read from the log store, by first index.
    fetched: BTreeMap<u64, Vec<Entry>>,
    /// The headers of snapshots opened for slow peers, by member id.
    snapshots: BTreeMap<u64, Snapshot>,
}

/// The entries after `index`, all of which are in memory.
struct TailSuffix {
    index: u64,
    size: u64,
}

impl TailSuffix {
    fn after(index: u64) -> Self {
        Self { index, size: 0 }
    }

    fn add(&mut self, entry: &Entry) {
        if entry.index > self.index {
            self.size += size(entry);
        }
    }

    fn remove(&mut self, entry: &Entry) {
        if entry.index > self.index {
            self.size -= size(entry);
        }
    }
}

/// Requests of the `raft` crate that could not be served at once. The crate calls through a shared
/// reference, hence the `RefCell`.
#[derive(Default)]
struct TailDemand {
    misses: Vec<TailMiss>,
    snapshots: Vec<MemberId>,
}

impl Tail {
    /// Creates an empty log after `start` for a state machine that has applied everything up to
    /// `applied`.
    pub(crate) fn new(start: LogPosition, applied: LogIndex) -> Self {
        Self {
            initial: RaftState::default(),
            start,
            entries: VecDeque::new(),
            first: start.index.get() + 1,
            size: 0,
            unapplied: TailSuffix::after(applied.get()),
            uncommitted: TailSuffix::after(applied.get()),
            kept: LogSizes::new(start.index.get()),
            terms: BTreeMap::new(),
            demand: RefCell::default(),
            fetched: BTreeMap::new(),
            snapshots: BTreeMap::new(),
        }
    }

    /// Sets the initial state that the `raft` crate reads.
    pub(crate) fn start_from(&mut self, hard_state: HardState, conf_state: ConfState) {
        self.initial = RaftState::new(hard_state, conf_state);
    }

    /// Appends entries and replaces existing ones from the first new index on.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M76))]
    pub(crate) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first().map(|entry| entry.index) else { return };
        assert!(first <= self.last() + 1, "entry {first} leaves a gap after {}", self.last());
        assert!(first > self.start.index.get(), "entry {first} lies before {}", self.start);
        while self.entries.back().is_some_and(|entry| entry.index >= first) {
            let removed = self.entries.pop_back().expect("just seen");
            self.size -= size(&removed);
            self.kept.remove_last(removed.index, size(&removed));
            self.unapplied.remove(&removed);
            self.uncommitted.remove(&removed);
        }
        assert!(first >= self.first, "entry {first} replaces entries out of memory");
        drop(self.terms.split_off(&first));
        for entry in entries {
            let known = self.term_at(entry.index - 1).unwrap_or(0);
            assert!(entry.term >= known, "term {} after {known}", entry.term);
            if entry.term != known {
                self.terms.insert(entry.index, entry.term);
            }
            self.size += size(entry);
            self.kept.add(entry.index, size(entry));
            self.unapplied.add(entry);
            self.uncommitted.add(entry);
            self.entries.push_back(entry.clone());
        }
    }

    /// Updates the applied and the commit index.
    pub(crate) fn advance(&mut self, applied: LogIndex, committed: LogIndex) {
        for (rest, index) in [(&mut self.unapplied, applied), (&mut self.uncommitted, committed)] {
            let first = rest.index + 1;
            let last = index.get();
            if last < first {
                continue;
            }
            let skip = usize::try_from(first - self.first).expect("the tail fits in memory");
            let passed = self.entries.iter().skip(skip).take_while(|entry| entry.index <= last);
            rest.size -= passed.map(size).sum::<u64>();
            rest.index = last;
        }
    }

    /// Returns the size of the entries that the state machine has not applied yet, committed or
    /// not.
    pub(crate) fn unapplied_size(&self) -> u64 {
        self.unapplied.size
    }

    /// Returns the size of the entries in memory.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Returns the size of the committed entries that are not applied.
    pub(crate) fn applicable_size(&self) -> u64 {
        self.unapplied.size.saturating_sub(self.uncommitted.size)
    }

    /// Returns the index before the first entry in memory.
    pub(crate) fn last_evicted(&self) -> LogIndex {
        LogIndex::new(self.first - 1)
    }

    /// Returns the sizes of all log entries.
    pub(crate) fn kept(&self) -> &LogSizes {
        &self.kept
    }

    /// Removes all entries and lets the log start after `start`.
    pub(crate) fn reset(&mut self, start: LogPosition) {
        self.entries.clear();
        self.size = 0;
        self.unapplied = TailSuffix::after(start.index.get());
        self.uncommitted = TailSuffix::after(start.index.get());
        self.kept = LogSizes::new(start.index.get());
        self.terms.clear();
        self.fetched.clear();
        self.start = start;
        self.first = start.index.get() + 1;
    }

    /// Moves the start of the log forward to `through`; the log store no longer has earlier
    /// entries.
    pub(crate) fn purge(&mut self, through: LogPosition) {
        assert!(through.index >= self.start.index, "purge moves backward to {through}");
        assert!(
            through.index.get() <= self.unapplied.index,
            "{through} is purged before it is applied"
        );
        self.drop_before(through.index.get() + 1);
        self.terms = self.terms.split_off(&(through.index.get() + 1));
        self.kept.purge(through.index.get());
        self.start = through;
    }

    /// Drops entries from memory, oldest first, until they take at most `size_max` bytes. Entries
    /// that are not applied stay.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M75))]
    pub(crate) fn shrink(&mut self, size_max: u64) {
        let last = self.unapplied.index;
        while self.size > size_max && self.first <= last && !self.entries.is_empty() {
            self.drop_before(self.first + 1);
        }
    }

    fn drop_before(&mut self, index: u64) {
        while self.first < index {
            let removed =
                self.entries.pop_front().expect("nothing is dropped after the last entry");
            self.size -= size(&removed);
            self.first += 1;
        }
    }

    /// Whether the log contains only the empty entries with which leaders begin their terms.
    /// Entries that are not in memory are recognized by their terms; purged ones are unknown,
    /// except the first.
    pub(crate) fn is_empty_but_for_terms(&self) -> bool {
        let begins_term = |index: u64| self.term_at(index) != self.term_at(index - 1);
        self.start.index.get() <= 1
            && (2..self.first).all(begins_term)
            && self.entries.iter().all(|entry| entry.data.is_empty())
    }

    /// Returns the position before the first entry of the log.
    pub(crate) fn start(&self) -> LogPosition {
        self.start
    }

    /// Returns the index of the last entry.
    pub(crate) fn last(&self) -> u64 {
        self.entries.back().map_or(self.first - 1, |entry| entry.index)
    }

    /// Returns the position of the entry at `index`, which may be the start of the log.
    pub(crate) fn position(&self, index: LogIndex) -> Option<LogPosition> {
        self.term_at(index.get()).map(|term| LogPosition::new(Term::new(term), index))
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        if index < self.start.index.get() || index > self.last() {
            return None;
        }
        let boundary = self.terms.range(..=index).next_back();
        Some(boundary.map_or(self.start.term.get(), |(_, term)| *term))
    }

    /// Returns and clears the requests that could not be served since the last call.
    pub(crate) fn take_demand(&mut self) -> (Vec<TailMiss>, Vec<MemberId>) {
        let demand = std::mem::take(self.demand.get_mut());
        (demand.misses, demand.snapshots)
    }

    /// Keeps entries read from the log store until the `raft` crate asks for them again.
    pub(crate) fn supply(&mut self, entries: Vec<Entry>) {
        if let Some(first) = entries.first() {
            self.fetched.insert(first.index, entries);
        }
    }

    /// Drops the entries read from the log store.
    pub(crate) fn forget_fetched(&mut self) {
        self.fetched.clear();
    }

    /// Keeps the header of a snapshot that was opened for `peer`.
    pub(crate) fn supply_snapshot(&mut self, peer: MemberId, snapshot: Snapshot) {
        self.snapshots.insert(peer.get(), snapshot);
    }

    /// Drops the header of the snapshot for `peer`.
    pub(crate) fn forget_snapshot(&mut self, peer: MemberId) {
        self.snapshots.remove(&peer.get());
    }

    /// Returns an entry that is in memory.
    pub(crate) fn entry(&self, index: u64) -> Option<&Entry> {
        self.entries.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    /// Returns the entries after `index` that are in memory.
    pub(crate) fn after(&self, index: LogIndex) -> impl Iterator<Item = &Entry> {
        self.entries.iter().skip_while(move |entry| entry.index <= index.get())
    }

    fn read_memory(&self, low: u64, high: u64, bytes_max: u64) -> Vec<Entry> {
        let skip = usize::try_from(low - self.first).expect("the tail fits in memory");
        let count = usize::try_from(high - low).expect("the tail fits in memory");
        take_until(self.entries.iter().skip(skip).take(count), bytes_max)
    }
}

impl Storage for Tail {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(self.initial.clone())
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let bytes_max = max_size.into().unwrap_or(u64::MAX);
        if low <= self.start.index.get() {
            return Err(RaftStorageError::Compacted.into());
        }
        assert!(
            high <= self.last() + 1,
            "entries up to {high} of a log that ends at {}",
            self.last()
        );
        if low >= self.first {
            return Ok(self.read_memory(low, high, bytes_max));
        }
        if let Some(entries) = self.fetched.get(&low) {
            let wanted = entries.iter().take_while(|entry| entry.index < high);
            return Ok(take_until(wanted, bytes_max));
        }
        assert!(
            context.can_async(),
            "entry {low} is needed at once, the tail begins at {}",
            self.first
        );
        let mut demand = self.demand.borrow_mut();
        demand.misses.push(TailMiss {
            first: LogIndex::new(low),
            end: LogIndex::new(high.min(self.first)),
            bytes_max,
            context,
        });
        Err(RaftStorageError::LogTemporarilyUnavailable.into())
    }

    fn term(&self, idx: u64) -> raft::Result<u64> {
        self.term_at(idx).ok_or_else(|| {
            if idx < self.start.index.get() {
                RaftStorageError::Compacted.into()
            } else {
                RaftStorageError::Unavailable.into()
            }
        })
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start.index.get() + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let opened = self.snapshots.get(&to);
        if let Some(snapshot) = opened.filter(|s| s.get_metadata().index >= request_index) {
            return Ok(snapshot.clone());
        }
        if let Some(peer) = MemberId::from_u64(to) {
            self.demand.borrow_mut().snapshots.push(peer);
        }
        Err(RaftStorageError::SnapshotTemporarilyUnavailable.into())
    }
}

/// Returns the size of an entry including its overhead.
fn size(entry: &Entry) -> u64 {
    entry.data.len() as u64 + ENTRY_OVERHEAD
}

/// Clones entries until their size exceeds `bytes_max`, but at least one.
fn take_until<'a>(entries: impl Iterator<Item = &'a Entry>, bytes_max: u64) -> Vec<Entry> {
    let mut taken = Vec::new();
    let mut bytes = 0;
    for entry in entries {
        bytes += size(entry);
        if !taken.is_empty() && bytes > bytes_max {
            break;
        }
        taken.push(entry.clone());
    }
    taken
}

/// The approximate size of an entry without its payload, on the wire and in memory.
const ENTRY_OVERHEAD: u64 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u64 = 10 + ENTRY_OVERHEAD;

    fn entry(index: u64, term: u64) -> Entry {
        let mut entry = Entry::default();
        (entry.index, entry.term) = (index, term);
        entry.data = bytes::Bytes::from_static(b"0123456789");
        entry
    }

    fn tail() -> Tail {
        let mut tail = Tail::new(LogPosition::default(), LogIndex::default());
        tail.append(&[entry(1, 1), entry(2, 1), entry(3, 2), entry(4, 2)]);
        tail
    }

    fn indexes(entries: &[Entry]) -> Vec<u64> {
        entries.iter().map(|entry| entry.index).collect()
    }

    fn sync() -> GetEntriesContext {
        GetEntriesContext::empty(false)
    }

    #[test]
    fn reads_ranges_within_the_byte_limit() {
        let tail = tail();
        assert_eq!(indexes(&tail.entries(1, 5, None, sync()).expect("in memory")), [1, 2, 3, 4]);
        assert_eq!(indexes(&tail.entries(2, 5, 2 * SIZE, sync()).expect("in memory")), [2, 3]);
        assert_eq!(indexes(&tail.entries(2, 5, 0, sync()).expect("in memory")), [2]);
    }

    #[test]
    fn a_conflicting_suffix_is_replaced_with_its_terms() {
        let mut tail = tail();
        tail.append(&[entry(3, 3)]);
        assert_eq!(tail.last(), 3);
        assert_eq!(tail.term(3).expect("in the log"), 3);
        assert_eq!(tail.term(2).expect("in the log"), 1);
        assert!(tail.term(4).is_err());
        assert_eq!((tail.size, tail.unapplied_size()), (3 * SIZE, 3 * SIZE));
    }

    #[test]
    fn purged_entries_differ_from_those_dropped_from_memory() {
        let mut tail = tail();
        tail.advance(LogIndex::new(4), LogIndex::new(4));
        assert_eq!(tail.unapplied_size(), 0);
        tail.purge(LogPosition::new(Term::new(1), LogIndex::new(1)));
        tail.shrink(SIZE);
        assert_eq!(tail.first, 4);
        assert_eq!(tail.term(2).expect("still in the log"), 1);
        assert_eq!(tail.term(1).expect("the start"), 1);
        assert!(tail.term(0).is_err());
        assert_eq!(tail.entries(1, 3, None, sync()), Err(RaftStorageError::Compacted.into()));
        let missed = tail.entries(2, 5, None, GetEntriesContext::empty(true));
        assert_eq!(missed, Err(RaftStorageError::LogTemporarilyUnavailable.into()));
        let (misses, _) = tail.take_demand();
        assert_eq!((misses[0].first.get(), misses[0].end.get()), (2, 4));
        tail.supply(vec![entry(2, 1), entry(3, 2)]);
        let found = tail.entries(2, 5, None, sync()).expect("supplied");
        assert_eq!(indexes(&found), [2, 3]);
    }

    #[test]
    fn purging_everything_leaves_the_start() {
        let mut tail = tail();
        tail.advance(LogIndex::new(4), LogIndex::new(4));
        tail.purge(LogPosition::new(Term::new(2), LogIndex::new(4)));
        assert_eq!((tail.last(), tail.first), (4, 5));
        assert_eq!(tail.term(4).expect("the start"), 2);
        tail.append(&[entry(5, 2)]);
        assert_eq!(tail.term(5).expect("appended"), 2);
    }

    #[test]
    fn shrinking_keeps_unapplied_entries() {
        let mut tail = tail();
        tail.advance(LogIndex::new(2), LogIndex::new(3));
        assert_eq!((tail.unapplied_size(), tail.applicable_size()), (2 * SIZE, SIZE));
        tail.shrink(0);
        assert_eq!(tail.first, 3);
    }
}
