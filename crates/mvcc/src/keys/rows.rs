//! The uncommitted rows of a table, readable as an overlay over the written ones.

use std::collections::{BTreeMap, btree_map};
use std::iter::Peekable;
use std::ops::Bound;
use std::sync::OnceLock;

use bytes::Bytes;
use quorate_storage::{Direction, KeyIndex, KeyRange, Scan, StorageError, Table, WriteBatch};

use crate::keys::record::{KeyTtl, put_version_value};
use crate::keys::response::precedes;
use crate::lease::attachment;

/// The content of a row, which is encoded when it is written.
pub(crate) trait RowContent: Sync {
    /// Appends the encoded row.
    fn append_to(&self, out: &mut Vec<u8>);

    /// Returns the encoded row.
    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        self.append_to(&mut out);
        out.into()
    }
}

/// A row of `versions`: the first main revision at which the version was no longer current,
/// and its time to live.
pub(crate) struct VersionRow(pub(crate) i64, pub(crate) Option<KeyTtl>);

impl RowContent for VersionRow {
    fn append_to(&self, out: &mut Vec<u8>) {
        put_version_value(out, self.0, self.1);
    }
}

/// A row of `lease_keys`.
pub(crate) struct LeaseKeyRow;

impl RowContent for LeaseKeyRow {
    fn append_to(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&attachment());
    }
}

impl RowContent for Bytes {
    fn append_to(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }
}

/// The changed rows of a table by key; `None` for deleted ones.
#[derive(Debug)]
pub(crate) struct RowChanges<R> {
    /// In the order of their first change.
    rows: Vec<(Bytes, Option<R>)>,
    index: KeyIndex,
    /// The positions in `rows`, from the first scan on. Most runs have none.
    order: OnceLock<BTreeMap<Bytes, usize>>,
}

impl<R> Default for RowChanges<R> {
    fn default() -> Self {
        Self { rows: Vec::new(), index: KeyIndex::default(), order: OnceLock::new() }
    }
}

impl<R: RowContent> RowChanges<R> {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the row of a key if it has changed.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Option<R>> {
        if self.is_empty() {
            return None;
        }
        self.position(self.index.hash(key), key).map(|position| &self.rows[position].1)
    }

    pub(crate) fn set(&mut self, key: Bytes, row: Option<R>) {
        let hash = self.index.hash(&key);
        if let Some(position) = self.position(hash, &key) {
            self.rows[position].1 = row;
            return;
        }
        let position = self.rows.len();
        self.index.insert(hash, u32::try_from(position).expect("the rows fit into memory"));
        if let Some(order) = self.order.get_mut() {
            order.insert(key.clone(), position);
        }
        self.rows.push((key, row));
    }

    fn position(&self, hash: u32, key: &[u8]) -> Option<usize> {
        self.index.find(hash, |it| self.rows[it as usize].0 == key).map(|it| it as usize)
    }

    /// Returns all changed rows in the order of their first change.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &(Bytes, Option<R>)> {
        self.rows.iter()
    }

    /// Moves all rows to `batch`.
    pub(crate) fn drain(&mut self, table: Table, batch: &mut WriteBatch) {
        self.order.take();
        self.index.clear(KEPT_ROWS_MAX);
        for (key, row) in self.rows.drain(..) {
            match row {
                Some(row) => batch.put_with(table, &key, |out| row.append_to(out)),
                None => batch.delete(table, key),
            }
        }
        self.rows.shrink_to(KEPT_ROWS_MAX);
    }

    /// Returns the rows of a range in the order of `below`: the changed rows merged with its
    /// unchanged ones.
    pub(crate) fn above<'a>(
        &'a self,
        below: Scan<'a>,
        range: &KeyRange,
        direction: Direction,
    ) -> Scan<'a> {
        let end = match &range.end {
            // `BTreeMap::range` panics on a range that ends before it starts.
            Some(end) if *end <= range.start => return Box::new(std::iter::empty()),
            Some(end) => Bound::Excluded(end.clone()),
            None => Bound::Unbounded,
        };
        let order =
            self.order.get_or_init(|| self.iter().map(|it| it.0.clone()).zip(0..).collect());
        let above = order.range((Bound::Included(range.start.clone()), end));
        if above.clone().next().is_none() {
            return below;
        }
        Box::new(MergedRows { below: below.peekable(), above, direction, rows: &self.rows })
    }
}

/// Merges two sorted streams; a key in `above` replaces the same key in `below`.
struct MergedRows<'a, R> {
    below: Peekable<Scan<'a>>,
    above: btree_map::Range<'a, Bytes, usize>,
    direction: Direction,
    rows: &'a [(Bytes, Option<R>)],
}

impl<R: RowContent> Iterator for MergedRows<'_, R> {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let mut rest = self.above.clone();
            let changed = match self.direction {
                Direction::Forward => rest.next(),
                Direction::Backward => rest.next_back(),
            };
            let Some((key, position)) = changed else { return self.below.next() };
            match self.below.peek() {
                Some(Ok((below, _))) if precedes(below, key, self.direction) => {
                    return self.below.next();
                }
                Some(Ok((below, _))) if below == key => drop(self.below.next()),
                Some(Ok(_)) | None => {}
                Some(Err(_)) => return self.below.next(),
            }
            self.above = rest;
            if let (key, Some(row)) = &self.rows[*position] {
                return Some(Ok((key.clone(), row.encode())));
            }
        }
    }
}

/// The memory for so many rows is kept for the next run.
pub(crate) const KEPT_ROWS_MAX: usize = 1_024;
