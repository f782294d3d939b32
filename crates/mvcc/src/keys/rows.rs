//! The uncommitted rows of a table, readable as an overlay over the written ones.

use std::collections::{BTreeMap, btree_map};
use std::iter::Peekable;
use std::ops::Bound;

use bytes::Bytes;
use quorate_storage::{KeyRange, Scan, StorageError, Table, WriteBatch};

use crate::keys::record::{KeyTtl, put_version_value};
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
#[derive(Debug, Default)]
pub(crate) struct RowChanges<R>(BTreeMap<Bytes, Option<R>>);

impl<R: RowContent> RowChanges<R> {
    pub(crate) fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the row of a key if it has changed.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Option<R>> {
        self.0.get(key)
    }

    pub(crate) fn set(&mut self, key: Bytes, row: Option<R>) {
        self.0.insert(key, row);
    }

    /// Returns all changed rows in key order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Bytes, &Option<R>)> {
        self.0.iter()
    }

    /// Moves all rows to `batch`.
    pub(crate) fn drain(&mut self, table: Table, batch: &mut WriteBatch) {
        let mut record = Vec::new();
        for (key, row) in std::mem::take(&mut self.0) {
            match row {
                Some(row) => {
                    record.clear();
                    row.append_to(&mut record);
                    batch.put(table, key, &record);
                }
                None => batch.delete(table, key),
            }
        }
    }

    /// Returns the rows of a range in key order: the changed rows merged with the unchanged ones of
    /// `below`.
    pub(crate) fn above<'a>(&'a self, below: Scan<'a>, range: &KeyRange) -> Scan<'a> {
        let end = match &range.end {
            // `BTreeMap::range` panics on a range that ends before it starts.
            Some(end) if *end <= range.start => return Box::new(std::iter::empty()),
            Some(end) => Bound::Excluded(end.clone()),
            None => Bound::Unbounded,
        };
        let mut above = self.0.range((Bound::Included(range.start.clone()), end)).peekable();
        if above.peek().is_none() {
            return below;
        }
        Box::new(MergedRows { below: below.peekable(), above })
    }
}

/// Merges two sorted streams; a key in `above` replaces the same key in `below`.
struct MergedRows<'a, R> {
    below: Peekable<Scan<'a>>,
    above: Peekable<btree_map::Range<'a, Bytes, Option<R>>>,
}

impl<R: RowContent> Iterator for MergedRows<'_, R> {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let Some((key, _)) = self.above.peek() else { return self.below.next() };
            if let Some(below) = self.below.peek() {
                match below {
                    Ok((below, _)) if below < *key => return self.below.next(),
                    Ok((below, _)) if below == *key => {
                        self.below.next();
                    }
                    Ok(_) => {}
                    Err(_) => return self.below.next(),
                }
            }
            if let Some((key, Some(row))) = self.above.next() {
                return Some(Ok((key.clone(), row.encode())));
            }
        }
    }
}
