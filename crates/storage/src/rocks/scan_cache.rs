//! The rows that forward scans of one view have read repeatedly. RocksDB would merge its files for
//! each scan again, and step over their overwritten rows.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::RwLock;
use quorate_types::SplitMix64;

use super::memory::{CacheRoom, CacheVerdict};
use crate::ranges::{Ranges, following, is_empty};
use crate::{KeyRange, StorageError, Table};

type Row = (Bytes, Bytes);

pub(super) struct ScanCache {
    content: RwLock<CachedPages>,
    /// The number of gaps that scans have entered.
    gap_count: AtomicU64,
    sample_count: AtomicU64,
}

struct CachedPages {
    tables: BTreeMap<Table, TablePages>,
    room: CacheRoom,
}

#[derive(Default)]
struct TablePages {
    /// By their start. They do not overlap.
    pages: BTreeMap<Bytes, Arc<RowPage>>,
    /// What long scans have read. A single pass, such as a large deletion, so keeps no rows.
    scanned: Ranges,
}

/// All rows of a range.
struct RowPage {
    range: KeyRange,
    rows: Vec<Row>,
}

impl ScanCache {
    pub(super) fn new(room: CacheRoom) -> Self {
        Self {
            content: RwLock::new(CachedPages { tables: BTreeMap::new(), room }),
            gap_count: AtomicU64::new(0),
            sample_count: AtomicU64::new(0),
        }
    }

    /// Scans `range`, and reads with `open` what no page has.
    pub(super) fn scan<Open: Fn(&KeyRange) -> Rows, Rows>(
        &self,
        table: Table,
        range: &KeyRange,
        open: Open,
    ) -> CachedScan<'_, Open, Rows> {
        let rest = Some(range.clone());
        CachedScan { cache: self, table, open, rest, page: None, gap: None, count: 0 }
    }

    /// Picks some gaps, without a period that a caller could share. A range that is read all the
    /// time is soon among them.
    fn samples_gap(&self) -> bool {
        SplitMix64::new(self.gap_count.fetch_add(1, Ordering::Relaxed)).below(GAPS_PER_SAMPLE) == 0
    }

    /// Takes a range that a scan has read, with its rows if it has kept them.
    fn offer(&self, table: Table, range: &KeyRange, rows: Option<Vec<Row>>) {
        // Copied, so that the keys do not keep the buffer of their request in memory.
        let end = range.end.as_deref().map(Bytes::copy_from_slice);
        let range = KeyRange { start: Bytes::copy_from_slice(&range.start), end };
        let mut content = self.content.write();
        let CachedPages { tables, room } = &mut *content;
        let known = tables.entry(table).or_default();
        let Some(mut rows) = rows else { return known.scanned.remember(&range) };
        if known.around(&range.start).is_some() || known.next_start(&range).is_some() {
            return;
        }
        let bounds = range.start.len() + range.end.as_ref().map_or(0, Bytes::len);
        match room.offer(PAGE_OVERHEAD + bounds + rows.iter().map(row_size).sum::<usize>()) {
            CacheVerdict::Keep => {
                rows.shrink_to_fit();
                known.pages.insert(range.start.clone(), Arc::new(RowPage { range, rows }));
            }
            CacheVerdict::Skip => {}
            CacheVerdict::Restart => tables.clear(),
        }
    }
}

impl TablePages {
    fn around(&self, key: &[u8]) -> Option<&Arc<RowPage>> {
        let (_, page) = self.pages.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        page.range.contains(key).then_some(page)
    }

    /// Returns the start of the first page that begins inside a range.
    fn next_start(&self, range: &KeyRange) -> Option<Bytes> {
        let (start, _) =
            self.pages.range::<Bytes, _>((Excluded(&range.start), Unbounded)).next()?;
        range.contains(start).then(|| start.clone())
    }
}

/// A scan. It is in a page or in a gap, and reads a row of a gap only when it is asked for it.
pub(super) struct CachedScan<'a, Open, Rows> {
    cache: &'a ScanCache,
    table: Table,
    open: Open,
    /// The keys after the page or gap; `None` at the end of the table or after an error.
    rest: Option<KeyRange>,
    /// With the indexes of its remaining rows.
    page: Option<(Arc<RowPage>, Range<usize>)>,
    gap: Option<PageGap<Rows>>,
    /// The rows so far.
    count: usize,
}

/// Keys that no page has.
struct PageGap<Rows> {
    rows: Rows,
    /// The part that was not offered yet.
    range: KeyRange,
    /// The last key that was read in it, once the scan is long.
    last: Option<Bytes>,
    /// The rows that were read in it and their memory, unless this is its first scan.
    kept: Option<(Vec<Row>, usize)>,
    /// All rows of a sampled gap, while they are few and short.
    sample: Option<Vec<Row>>,
}

impl<Open, Rows> CachedScan<'_, Open, Rows> {
    /// Offers what was read in the gap, which is all of it if `is_complete` is set.
    fn offer(&mut self, is_complete: bool) {
        if let Some(gap) = &mut self.gap
            && let Some(rows) = gap.sample.take().filter(|_| is_complete)
            && self.cache.sample_count.fetch_add(1, Ordering::Relaxed) < SAMPLES_MAX
        {
            return self.cache.offer(self.table, &gap.range, Some(rows));
        }
        let Some(gap) = self.gap.as_mut().filter(|_| self.count >= LONG_SCAN_ROWS) else { return };
        let mut range = gap.range.clone();
        if !is_complete {
            let Some(last) = gap.last.take() else { return };
            gap.range.start = following(&last);
            // A pass in several scans may begin the next one at a row that it has peeked at.
            range.end = Some(if gap.kept.is_some() { gap.range.start.clone() } else { last });
        }
        if !is_empty(&range) {
            self.cache.offer(self.table, &range, gap.kept.as_mut().map(|it| std::mem::take(it).0));
        }
    }

    fn note(&mut self, row: &Row) {
        self.count += 1;
        let Some(gap) = &mut self.gap else { return };
        gap.sample
            .take_if(|_| self.count >= LONG_SCAN_ROWS || row_size(row) > SAMPLED_ROW_SIZE_MAX);
        gap.sample.iter_mut().for_each(|rows| rows.push(row.clone()));
        if self.count >= LONG_SCAN_ROWS {
            gap.last = Some(row.0.clone());
        }
        let Some((rows, size)) = &mut gap.kept else { return };
        rows.push(row.clone());
        *size += row_size(row);
        if *size >= PAGE_SIZE {
            // Few large rows make a scan long, too.
            self.count = self.count.max(LONG_SCAN_ROWS);
            gap.last = Some(row.0.clone());
            self.offer(false);
        }
    }
}

impl<Open: Fn(&KeyRange) -> Rows, Rows> CachedScan<'_, Open, Rows> {
    /// Enters the page or the gap in which `rest` begins.
    fn enter(&mut self, rest: KeyRange) {
        let content = self.cache.content.read();
        let known = content.tables.get(&self.table);
        let next = if let Some(page) = known.and_then(|it| it.around(&rest.start)) {
            let before = |key: &Bytes| page.rows.partition_point(|row| row.0 < key);
            let indexes = before(&rest.start)..rest.end.as_ref().map_or(page.rows.len(), before);
            self.page = Some((Arc::clone(page), indexes));
            page.range.end.clone()
        } else {
            let next = known.and_then(|it| it.next_start(&rest));
            let kept = known.filter(|it| it.scanned.contains(&rest.start)).map(|_| (Vec::new(), 0));
            drop(content);
            let range = KeyRange { start: rest.start, end: next.clone().or(rest.end.clone()) };
            let sample = self.cache.samples_gap().then(Vec::new);
            self.gap = Some(PageGap { rows: (self.open)(&range), range, last: None, kept, sample });
            next
        };
        self.rest = next.map(|start| KeyRange { start, end: rest.end });
    }
}

impl<Open, Rows> Iterator for CachedScan<'_, Open, Rows>
where
    Open: Fn(&KeyRange) -> Rows,
    Rows: Iterator<Item = Result<Row, StorageError>>,
{
    type Item = Result<Row, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((page, indexes)) = &mut self.page
                && let Some(index) = indexes.next()
            {
                self.count += 1;
                return Some(Ok(page.rows[index].clone()));
            }
            if let Some(row) = self.gap.as_mut().and_then(|gap| gap.rows.next()) {
                match &row {
                    Ok(row) => self.note(row),
                    Err(_) => (self.gap, self.rest) = (None, None),
                }
                return Some(row);
            }
            self.offer(true);
            (self.page, self.gap) = (None, None);
            let rest = self.rest.take().filter(|rest| !is_empty(rest))?;
            self.enter(rest);
        }
    }
}

impl<Open, Rows> Drop for CachedScan<'_, Open, Rows> {
    fn drop(&mut self) {
        self.offer(false);
    }
}

fn row_size(row: &Row) -> usize {
    size_of::<Row>() + row.0.len() + row.1.len()
}

/// Shorter scans would leave many small pages, and each gap between them costs a seek.
const LONG_SCAN_ROWS: usize = 16;

/// So only one of so many short scans leaves a page.
const GAPS_PER_SAMPLE: u64 = 64;
/// Scans that are never repeated must not fill the cache.
const SAMPLES_MAX: u64 = 64;
const SAMPLED_ROW_SIZE_MAX: usize = 1 << 10;

const PAGE_SIZE: usize = 64 << 10;

/// The first and last rows of a page keep blocks that they share with other rows.
const PAGE_OVERHEAD: usize = 4 << 10;

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const TABLES: [Table; 2] = [Table("a"), Table("b")];

    /// The keys of 1,000 and more stand for the end. Half of the keys directly follow another.
    fn range(first: u16, end: u16) -> KeyRange {
        KeyRange { start: key(first), end: (end < 1_000).then(|| key(end)) }
    }

    fn key(number: u16) -> Bytes {
        let even = (number / 2).to_be_bytes();
        if number.is_multiple_of(2) { even.to_vec().into() } else { following(&even) }
    }

    fn stored(table: Table, range: &KeyRange) -> impl Iterator<Item = Row> + use<> {
        let range = range.clone();
        let value = Bytes::from(table.0.repeat(if table == TABLES[0] { 950 } else { 10_000 }));
        let keys = (0..1_000).filter(|it| it % 100 < 80).map(key);
        keys.filter(move |key| range.contains(key)).map(move |key| (key, value.clone()))
    }

    /// Returns how many rows a scan has read from the table.
    fn reads(cache: &ScanCache, range: &KeyRange, limit: usize) -> usize {
        let reads = Cell::new(0);
        let count = |_: &Row| reads.set(reads.get() + 1);
        let open = |gap: &KeyRange| stored(TABLES[0], gap).inspect(count).map(Ok);
        cache.scan(TABLES[0], range, open).take(limit).for_each(drop);
        reads.get()
    }

    #[test]
    fn rows_are_kept_by_their_second_long_scan() {
        let cache = ScanCache::new(CacheRoom::new(1 << 20, Default::default()));
        let limits = [10, 10, 10, 100, 100, 100, 200, 200, 200];
        let found = limits.map(|limit| reads(&cache, &KeyRange::all(), limit));
        assert_eq!(found, [10, 10, 10, 100, 100, 0, 100, 100, 0]);
    }

    #[test]
    fn short_and_empty_ranges_that_are_read_all_the_time_are_kept() {
        let cache = ScanCache::new(CacheRoom::new(1 << 20, Default::default()));
        let seeks = Cell::new(0);
        let short = |range: &KeyRange| stored(TABLES[0], range).map(|(key, _)| (key, Bytes::new()));
        let open = |gap: &KeyRange| {
            seeks.set(seeks.get() + 1);
            short(gap).map(Ok)
        };
        for range in [range(0, 3), range(85, 90), range(2, 5)].iter().cycle().take(3_000) {
            assert!(cache.scan(TABLES[0], range, open).map(Result::unwrap).eq(short(range)));
        }
        assert!(seeks.get() < 600, "{seeks:?}");
    }

    #[test]
    fn a_full_cache_follows_the_ranges_in_use() {
        let cache = ScanCache::new(CacheRoom::new(200_000, Default::default()));
        let found = [0; 3].map(|_| reads(&cache, &range(0, 500), usize::MAX));
        assert!((200..400).contains(&found[2]), "{found:?}");
        assert!((0..20).any(|_| reads(&cache, &range(700, 800), usize::MAX) == 0));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

        #[test]
        fn interleaved_and_failed_scans_return_the_stored_rows(
            size in 0..4_000_000_usize,
            scans in vec((0..2_usize, 0..1_000_u16, 0..1_500_u16, 0..4_000_u16), 30),
            turns in vec((0..4_usize, 0..200_usize, any::<bool>()), 80),
        ) {
            let cache = ScanCache::new(CacheRoom::new(size, Default::default()));
            let begin = |(table, first, end, damaged): (usize, u16, u16, u16)| {
                let table = TABLES[table];
                let range = range(first, end);
                let error = || StorageError::Locked { path: "table".into() };
                let read = move |row: Row| (row.0 != key(damaged)).then_some(row).ok_or_else(error);
                let scan = cache.scan(table, &range, move |gap| stored(table, gap).map(read));
                (scan, stored(table, &range))
            };
            let mut new = scans.into_iter().cycle().map(begin);
            let mut open: Vec<_> = new.by_ref().take(4).collect();
            for (index, count, ends) in turns {
                let (scan, expected) = &mut open[index];
                let found: Result<Vec<Row>, _> = scan.by_ref().take(count).collect();
                match &found {
                    Ok(rows) => prop_assert!(expected.take(count).eq(rows.iter().cloned())),
                    Err(_) => prop_assert!(scan.next().is_none()),
                }
                if ends || found.is_err() {
                    open[index] = new.next().unwrap();
                }
            }
        }
    }
}
