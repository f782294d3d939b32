//! The uncommitted changes of a run of entries, readable as an overlay over the engine.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::vec::Drain;

use bytes::{Bytes, BytesMut};
use quorate_kv_api::Command;
use quorate_storage::{Counted, Direction, KeyRange, Scan, StorageError, Table, View, WriteBatch};
use quorate_types::LoggedCommand;

use crate::apply::large_run::LATER_PART_SIZE;
use crate::keys::counts::KeyCounts;
use crate::keys::fronts::RangeFronts;
use crate::keys::metadata_cache::{MetadataCache, PRELOADED_MAX};
use crate::keys::record::{
    HISTORY_HEAD_LEN_MAX, HistoryRecord, KeyChange, LiveHeader, LiveRecord, REVISION_LEN, Revision,
    decode_history, decode_live, put_version_key,
};
use crate::keys::rows::{KEPT_ROWS_MAX, LeaseKeyRow, RowChanges, RowContent, VersionRow};
use crate::keys::source::{OpenedScan, Source, history_range};
use crate::lease::{LeaseSet, attached_key};
use crate::read::shared::SharedState;
use crate::{HISTORY, LEASE_KEYS, LIVE, StoreError, VERSIONS};

/// What a [`Changeset`] keeps from one run to the next. Another state needs new ones.
#[derive(Default)]
pub(crate) struct ChangeBuffers {
    live: RowChanges<LiveRecord>,
    fronts: RangeFronts,
    history: Vec<(Revision, HistoryRecord)>,
    versions: RowChanges<VersionRow>,
    block: BytesMut,
    lease_keys: RowChanges<LeaseKeyRow>,
}

/// Changes to the tables `live`, `history`, `versions` and `lease_keys`, and to the leases. The
/// engine must not change while they are collected.
pub(crate) struct Changeset<'a> {
    pub(crate) shared: &'a SharedState,
    /// The cached headers of the engine's records, without the changes.
    headers: RefCell<&'a mut MetadataCache>,
    /// Created by the first scan.
    view: OnceCell<Arc<dyn View>>,
    live: &'a mut RowChanges<LiveRecord>,
    fronts: RefCell<&'a mut RangeFronts>,
    /// The changes with their values. In ascending order, because revisions only increase.
    history: &'a mut Vec<(Revision, HistoryRecord)>,
    /// Written first puts that were superseded or have become current again, with their values.
    rewritten: BTreeMap<Revision, HistoryRecord>,
    /// Records of `history` that are already written and must be deleted.
    erased: Vec<Revision>,
    versions: &'a mut RowChanges<VersionRow>,
    /// Whether the records of `history` will stay in memory as events.
    pub(crate) is_watched: bool,
    /// Room for bytes that are dropped at the end of the run.
    block: &'a mut BytesMut,
    lease_keys: &'a mut RowChanges<LeaseKeyRow>,
    /// All leases, with the changes.
    pub(crate) leases: &'a mut LeaseSet,
    /// The approximate number of changed rows, and their size in bytes.
    rows: usize,
    bytes: usize,
    /// The part of `bytes` that was read from the engine, and is not limited by the size of a run.
    copied_bytes: usize,
    size_max: u64,
    /// The last main revision of which a part has already been written.
    parted: Option<i64>,
}

impl<'a> Changeset<'a> {
    pub(crate) fn new(
        shared: &'a SharedState,
        headers: &'a mut MetadataCache,
        leases: &'a mut LeaseSet,
        buffers: &'a mut ChangeBuffers,
        size_max: u64,
    ) -> Self {
        let ChangeBuffers { live, fronts, history, versions, block, lease_keys } = buffers;
        let _is_reused = block.try_reclaim(block.capacity() + 1);
        Self {
            is_watched: shared.announcer().is_watched(),
            shared,
            headers: RefCell::new(headers),
            view: OnceCell::new(),
            live,
            fronts: RefCell::new(fronts),
            history,
            rewritten: BTreeMap::new(),
            erased: Vec::new(),
            versions,
            block,
            lease_keys,
            leases,
            rows: 0,
            bytes: 0,
            copied_bytes: 0,
            size_max,
            parted: None,
        }
    }

    /// Sets or deletes the current version of a key.
    pub(crate) fn set_live(&mut self, key: &Bytes, record: Option<LiveRecord>) {
        self.count(key.len() + record.as_ref().map_or(0, LiveRecord::len));
        self.fronts.get_mut().note(key, record.is_some());
        self.live.set(key.clone(), record);
    }

    /// Returns the first record of a range of `live` that further commands will ask for.
    pub(crate) fn first_live(
        &self,
        range: &KeyRange,
    ) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        let Some(key) = self.fronts.borrow_mut().first(self, range)? else { return Ok(None) };
        let record =
            self.live(&key)?.ok_or_else(|| StoreError::corrupt(LIVE, &key, "record is missing"))?;
        Ok(Some((key, record)))
    }

    /// Adds the change made at `revision`.
    ///
    /// # Panics
    ///
    /// If `revision` is not greater than all previous ones.
    pub(crate) fn add_history(&mut self, revision: Revision, record: HistoryRecord) {
        if let Some((last, _)) = self.history.last() {
            assert!(revision > *last, "revisions grow: {revision:?} comes after {last:?}");
        }
        if let Some((last, _)) = self.history.last().filter(|(last, _)| last.main == revision.main)
        {
            assert_eq!(revision.sub, last.sub + 1, "the changes of a revision are consecutive");
        }
        assert!(revision.main >= 2, "changes follow the first revision: {revision:?}");
        self.count(record.encoded().len());
        if record.change == KeyChange::Delete {
            self.shared.absences.note(record.key(), revision.main);
        }
        self.shared.index_states.note(record.key(), revision.main);
        self.history.push((revision, record));
    }

    /// Removes and returns the newest record if its main revision is greater than `last`.
    pub(crate) fn pop_history(&mut self, last: i64) -> Option<(Revision, HistoryRecord)> {
        self.history.pop_if(|(at, _)| at.main > last)
    }

    /// Deletes a record that is already written.
    pub(crate) fn erase_history(&mut self, revision: Revision) {
        self.count(0);
        self.rewritten.remove(&revision);
        self.erased.push(revision);
    }

    /// Returns the changes in order.
    pub(crate) fn history(&self) -> &[(Revision, HistoryRecord)] {
        self.history
    }

    /// Returns whether the newest revision, `main`, changes one of some keys.
    pub(crate) fn changes_any(
        &self,
        main: i64,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<bool, StoreError> {
        let mut is_changed = false;
        self.visit_changes(main, |_, change| {
            is_changed = is_changed || is_wanted(change.key());
            Ok(())
        })?;
        Ok(is_changed)
    }

    /// Calls `visit` with each change of the newest revision, `main`, in any order.
    pub(crate) fn visit_changes(
        &self,
        main: i64,
        mut visit: impl FnMut(Revision, &HistoryRecord) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        if self.parted < Some(main) {
            let mut changes = self.history.iter().rev().take_while(|(at, _)| at.main == main);
            return changes.try_for_each(|(at, change)| visit(*at, change));
        }
        for row in self.history_scan(Revision::new(main, 0)..Revision::new(main + 1, 0))? {
            let (key, record) = row?;
            let at =
                Revision::from_key(&key).map_err(|it| StoreError::corrupt(HISTORY, &key, it))?;
            visit(at, &decode_history(at, record)?)?;
        }
        Ok(())
    }

    /// Adds a version that was superseded or deleted.
    pub(crate) fn add_version(&mut self, key: &[u8], revision: Revision, end: VersionRow) {
        let ended = end.0;
        assert!(revision.main <= ended, "{revision:?} begins before it ends at {ended}");
        self.make_room(2 * (key.len() + REVISION_LEN));
        put_version_key(self.block, key, revision);
        let row = self.block.split().freeze();
        self.count(row.len());
        self.versions.set(row, Some(end));
    }

    /// Returns memory for a short record of `history`. An event needs its own, because a watcher
    /// that keeps it would keep the whole block.
    pub(crate) fn block_for_record(&mut self, size: usize) -> Option<&mut BytesMut> {
        if self.is_watched || size > BLOCK_SIZE_MIN {
            return None;
        }
        self.make_room(HISTORY_HEAD_LEN_MAX + size);
        Some(self.block)
    }

    /// Returns whether the key exists that consists of these parts.
    pub(crate) fn has_joined(&mut self, parts: &[&[u8]]) -> Result<bool, StoreError> {
        self.make_room(parts.iter().map(|it| it.len()).sum());
        parts.iter().for_each(|part| self.block.extend_from_slice(part));
        let found = self.live_header(self.block);
        self.block.clear();
        Ok(found?.is_some())
    }

    fn make_room(&mut self, size: usize) {
        if self.block.capacity() < size {
            let usual = self.bytes.clamp(BLOCK_SIZE_MIN, BLOCK_SIZE_MAX);
            *self.block = BytesMut::with_capacity(usual + size);
        }
    }

    /// Makes sure that `history` has the value of the version `old`, which is being superseded.
    /// `record` is its record in `live`, which is only needed for a single copy.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M216))]
    pub(crate) fn keep_value(&mut self, key: &[u8], old: &LiveHeader, record: &Bytes) {
        if old.is_single_copy {
            let put = HistoryRecord::first_put(key, old.attributes, &old.value(record));
            self.rewrite(old.revision, put);
        }
    }

    /// Writes the record of a first put again, because it gains or loses its value.
    pub(crate) fn rewrite(&mut self, at: Revision, put: HistoryRecord) {
        self.count(put.encoded().len());
        self.copied_bytes += put.encoded().len();
        self.rewritten.insert(at, put);
    }

    /// Returns whether a change is a first put that is current, so that `live` has its value.
    fn is_single_copy(&self, at: Revision, change: &HistoryRecord) -> bool {
        let is_it = |current: &LiveRecord| current.header.revision == at;
        change.is_first_put()
            && self.live.get(change.key()).and_then(Option::as_ref).is_some_and(is_it)
    }

    /// Removes a row of `versions` because that version is current again.
    pub(crate) fn remove_version(&mut self, row: Bytes) {
        self.count(row.len());
        self.versions.set(row, None);
    }

    /// Moves a key from one lease to another; 0 means no lease.
    pub(crate) fn attach(&mut self, key: &[u8], from: i64, to: i64) {
        if from == to {
            return;
        }
        self.count(2 * key.len());
        if from != 0 {
            self.lease_keys.set(attached_key(from, key), None);
        }
        if to != 0 {
            self.lease_keys.set(attached_key(to, key), Some(LeaseKeyRow));
        }
    }

    /// Returns the records of a range of `lease_keys` in key order.
    pub(crate) fn lease_keys_scan(&self, range: &KeyRange) -> Result<Scan<'_>, StorageError> {
        self.merged(LEASE_KEYS, self.lease_keys, range, Direction::Forward)
    }

    /// Returns whether the changes have reached their memory limit.
    pub(crate) fn is_full(&self) -> bool {
        let bytes = self.bytes + LATER_COPIES * self.copied_bytes;
        self.rows as u64 * ROW_SIZE + bytes as u64 >= self.size_max
    }

    /// Returns the memory at which the changes are written as a part.
    pub(crate) fn size_max(&self) -> u64 {
        self.size_max
    }

    fn count(&mut self, bytes: usize) {
        self.rows += 1;
        self.bytes += bytes;
    }

    /// Returns the last main revision of which a part has already been written.
    pub(crate) fn parted(&self) -> Option<i64> {
        self.parted
    }

    pub(crate) fn set_parted(&mut self, revision: i64) {
        self.parted = Some(revision);
        self.size_max = self.size_max.min(LATER_PART_SIZE.bytes());
    }

    /// Moves all changes except those of leases to `batch`, and updates the cached headers to the
    /// state after the batch. If the batch cannot be written, the cache must not be used any more.
    /// [`Self::history`] stays until it is taken.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M79))]
    pub(crate) fn drain(&mut self, batch: &mut WriteBatch) {
        batch.reserve(self.rows + OTHER_ROWS, self.bytes + (self.rows + OTHER_ROWS) * REVISION_LEN);
        let headers = self.headers.get_mut();
        for (key, record) in self.live.iter() {
            let header = record.as_ref().map(|record| record.header);
            headers.set(key, header);
        }
        for revision in self.erased.drain(..) {
            batch.delete(HISTORY, revision.to_key());
        }
        let rewritten = std::mem::take(&mut self.rewritten);
        let mut with_digest = Vec::new();
        for (revision, record) in
            rewritten.iter().chain(self.history.iter().map(|(at, it)| (at, it)))
        {
            if self.is_single_copy(*revision, record) {
                record.encode_with_digest(&mut with_digest);
                batch.put(HISTORY, revision.to_key(), &with_digest);
            } else {
                batch.put(HISTORY, revision.to_key(), record.encoded());
            }
        }
        let size: usize = self.history.iter().map(|(_, record)| record.encoded().len()).sum();
        self.shared.changes_size.fetch_add(size as u64, Ordering::Relaxed);
        self.shared.changes_count.fetch_add(self.history.len() as u64, Ordering::Relaxed);
        self.versions.drain(VERSIONS, batch);
        self.lease_keys.drain(LEASE_KEYS, batch);
        self.live.drain(LIVE, batch);
        (self.rows, self.bytes, self.copied_bytes) = (0, 0, 0);
        // The view is outdated once the batch is written.
        self.view = OnceCell::new();
    }

    /// Removes the changes in order, after [`Self::drain`].
    pub(crate) fn take_history<T>(
        &mut self,
        take: impl FnOnce(Drain<'_, (Revision, HistoryRecord)>) -> T,
    ) -> T {
        let taken = take(self.history.drain(..));
        self.history.shrink_to(KEPT_ROWS_MAX);
        taken
    }

    /// Prepares the lookups of the keys that the first commands will put.
    pub(crate) fn expect(&mut self, commands: &[LoggedCommand]) {
        let keys =
            commands.iter().take(PRELOADED_MAX).filter_map(|it| Command::put_key(&it.payload));
        self.headers.get_mut().preload(keys);
    }

    fn view(&self) -> Result<&dyn View, StorageError> {
        if let Some(view) = self.view.get() {
            return Ok(&**view);
        }
        let view = self.shared.engine().view()?;
        Ok(&**self.view.get_or_init(|| view))
    }

    fn merged<'s, R: RowContent>(
        &'s self,
        table: Table,
        changes: &'s RowChanges<R>,
        range: &KeyRange,
        direction: Direction,
    ) -> OpenedScan<'s> {
        Ok(changes.above(self.view()?.scan(table, range, direction), range, direction))
    }
}

impl Source for Changeset<'_> {
    fn live(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        match self.live.get(key) {
            Some(record) => Ok(record.as_ref().map(RowContent::encode)),
            None => self.shared.engine().get(LIVE, key),
        }
    }

    fn live_header(&self, key: &[u8]) -> Result<Option<LiveHeader>, StoreError> {
        if let Some(record) = self.live.get(key) {
            return Ok(record.as_ref().map(|record| record.header));
        }
        if let Some(header) = self.headers.borrow().get(key) {
            return Ok(header);
        }
        let record = self.shared.engine().get(LIVE, key)?;
        let header = record.map(|record| decode_live(key, &record)).transpose()?;
        self.headers.borrow_mut().set(key, header);
        Ok(header)
    }

    fn live_scan_in(&self, range: &KeyRange, direction: Direction) -> OpenedScan<'_> {
        self.merged(LIVE, self.live, range, direction)
    }

    fn live_count(&self, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        if self.live.is_empty() {
            return self.view()?.count(LIVE, range, max);
        }
        Counted::of(self.live_scan(range)?, max)
    }

    fn key_counts(&self) -> &KeyCounts {
        &self.shared.key_counts
    }

    fn history(&self, revision: Revision) -> Result<Option<Bytes>, StorageError> {
        if let Some(record) = self.rewritten.get(&revision) {
            return Ok(Some(record.encoded().clone()));
        }
        match self.history.binary_search_by_key(&revision, |(at, _)| *at) {
            Ok(found) => Ok(Some(self.history[found].1.encoded().clone())),
            Err(_) => self.shared.engine().get(HISTORY, &revision.to_key()),
        }
    }

    fn history_scan(&self, range: Range<Revision>) -> Result<Scan<'_>, StorageError> {
        assert!(self.erased.is_empty(), "a rollback writes its changes before the next read");
        let written = self.view()?.scan(HISTORY, &history_range(&range), Direction::Forward);
        let first = self.history.partition_point(|(at, _)| *at < range.start);
        let unwritten = self.history[first..].iter().take_while(move |(at, _)| *at < range.end);
        let row = |(at, record): &(Revision, HistoryRecord)| {
            Ok((Bytes::copy_from_slice(&at.to_key()), record.encoded().clone()))
        };
        Ok(Box::new(written.chain(unwritten.map(row))))
    }

    fn versions_scan(&self, range: &KeyRange, direction: Direction) -> OpenedScan<'_> {
        self.merged(VERSIONS, self.versions, range, direction)
    }

    fn has_lease(&self, id: i64) -> Result<bool, StorageError> {
        Ok(self.leases.contains(id))
    }
}

/// The approximate memory of a changed row in addition to its bytes.
const ROW_SIZE: u64 = 256;

/// A moved value is copied to the batch, and both layers of a write buffer may grow by a batch.
const LATER_COPIES: usize = 3;

/// A run writes a few short rows besides its changes: the head and the session of each member.
const OTHER_ROWS: usize = 6;
/// The largest block has room for the rows of some hundred short puts.
const BLOCK_SIZE_MIN: usize = 1 << 10;
const BLOCK_SIZE_MAX: usize = 256 << 10;
