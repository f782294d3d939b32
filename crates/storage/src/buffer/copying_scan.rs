//! A scan that reads the [copies](super::copies) of a view, and makes further ones.

use bytes::Bytes;

use super::copies::{Row, ScannedRange, is_short, row_size};
use super::view::Layers;
use crate::copier::RowCopier;
use crate::ranges::{beyond, following, is_empty, through};
use crate::skipped::skipped_rows;
use crate::{Direction, KeyRange, Scan, StorageError, Table, View as _};

/// Reads a range in parts, each from a copy or from the layers.
pub(super) struct CopyingScan<'a> {
    view: &'a Layers,
    table: Table,
    direction: Direction,
    part: ScanPart<'a>,
    /// The keys beyond the present part.
    rest: Option<KeyRange>,
    /// The most rows of the next part, if that is copied.
    group_count: usize,
    copier: RowCopier,
    /// `None` after the end or an error.
    stretch: Option<Stretch>,
}

enum ScanPart<'a> {
    Copied(std::vec::IntoIter<Row>),
    Stored(Scan<'a>),
}

/// The latest rows of a scan, which are copied if it has stepped over about as many deleted ones.
struct Stretch {
    /// The range of the whole scan.
    whole: KeyRange,
    /// The last key before the stretch; `None` if it is the first one.
    after: Option<Bytes>,
    rows: Vec<Row>,
    size: u64,
    /// The work besides its rows, in deleted rows.
    waste: u64,
}

impl<'a> CopyingScan<'a> {
    pub(super) fn new(
        view: &'a Layers,
        table: Table,
        range: &KeyRange,
        direction: Direction,
    ) -> Self {
        let stretch =
            Stretch { whole: range.clone(), after: None, rows: Vec::new(), size: 0, waste: 0 };
        Self {
            view,
            table,
            direction,
            part: ScanPart::none(),
            rest: Some(range.clone()).filter(|range| !is_empty(range)),
            group_count: GROUP_COUNT_MIN,
            copier: RowCopier::default(),
            stretch: Some(stretch),
        }
    }

    /// Returns the next row of any part.
    fn read(&mut self) -> Option<Result<Row, StorageError>> {
        loop {
            let row = match &mut self.part {
                ScanPart::Copied(rows) => rows.next().map(|row| self.with_value(row)),
                ScanPart::Stored(rows) => rows.next(),
            };
            if row.is_some() {
                return row;
            }
            let rest = self.rest.take()?;
            self.enter(&rest);
        }
    }

    /// Looks the value of a copied row up, unless the copy has it.
    fn with_value(&self, (key, value): Row) -> Result<Row, StorageError> {
        if !value.is_empty() {
            return Ok((key, value));
        }
        let value = self.view.get(self.table, &key)?;
        Ok((key, value.expect("a copy has only keys that exist")))
    }

    /// Opens the first part of the remaining keys.
    fn enter(&mut self, rest: &KeyRange) {
        let Self { table, direction, .. } = *self;
        let copies = self.view.copies.get();
        let (mut part, is_copied) = copies.first_part(table, rest, direction);
        if is_copied {
            let rows = copies.rows(table, (&part, direction), self.group_count, &mut self.copier);
            if let Some((last, _)) = rows.get(self.group_count - 1) {
                part = through(&part, last, direction);
            }
            self.group_count = (2 * self.group_count).min(GROUP_COUNT_MAX);
            self.part = ScanPart::Copied(rows.into_iter());
        } else {
            // Many small gaps between copies cost more than their rows, so they get copied, too.
            if let Some(stretch) = &mut self.stretch {
                stretch.waste += SEEK_WASTE;
            }
            self.part = ScanPart::Stored(self.view.scan_stored(table, &part, direction));
        }
        self.rest = beyond(rest, &part, direction);
    }

    /// Adds a row to the stretch, or begins the next stretch after it.
    fn note(&mut self, row: &Row) {
        let Some(stretch) = &mut self.stretch else { return };
        let is_dense = stretch.rows.len() as u64 >= stretch.waste + DENSE_ROWS;
        if stretch.waste == 0 && stretch.after.is_some() {
            stretch.after = Some(row.0.clone());
        } else {
            // The key of a long row may share its memory with the value.
            let copy = match is_short(&row.1) {
                true => row.clone(),
                false => (Bytes::copy_from_slice(&row.0), Bytes::new()),
            };
            stretch.size += row_size(&copy.0, &copy.1);
            stretch.rows.push(copy);
            if is_dense || stretch.size >= STRETCH_SIZE_MAX {
                self.end_stretch(StretchEnd::Through(&row.0));
            }
        }
    }

    /// Offers the stretch as a copy if that saves work, and begins the next one.
    fn end_stretch(&mut self, end: StretchEnd<'_>) {
        let Some(stretch) = &mut self.stretch else { return };
        if stretch.waste >= WASTE_MIN {
            let range = stretch.range(end, self.direction);
            let rows = std::mem::take(&mut stretch.rows);
            let (layer, batch) = self.view.position();
            self.view.copies.offer(ScannedRange { table: self.table, range, rows, layer, batch });
        }
        if let StretchEnd::Through(key) = end {
            stretch.after = Some(key.clone());
        }
        stretch.rows.clear();
        stretch.size = 0;
        stretch.waste = 0;
    }
}

/// How far a stretch reaches, in the direction of its scan.
#[derive(Clone, Copy)]
enum StretchEnd<'a> {
    Through(&'a Bytes),
    /// To the end of the scanned range.
    Whole,
}

impl Stretch {
    /// Returns its keys. They are copied, so that they keep no request or block in memory.
    fn range(&self, end: StretchEnd<'_>, direction: Direction) -> KeyRange {
        let copy = |key: &Bytes| Bytes::copy_from_slice(key);
        let mut range =
            KeyRange { start: copy(&self.whole.start), end: self.whole.end.as_ref().map(copy) };
        match (direction, &self.after) {
            (_, None) => {}
            (Direction::Forward, Some(key)) => range.start = following(key),
            (Direction::Backward, Some(key)) => range.end = Some(copy(key)),
        }
        match (direction, end) {
            (_, StretchEnd::Whole) => {}
            (Direction::Forward, StretchEnd::Through(key)) => range.end = Some(following(key)),
            (Direction::Backward, StretchEnd::Through(key)) => range.start = copy(key),
        }
        range
    }
}

impl ScanPart<'_> {
    fn none() -> Self {
        Self::Copied(Vec::new().into_iter())
    }
}

impl Iterator for CopyingScan<'_> {
    type Item = Result<Row, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.stretch.as_ref()?;
        let before = skipped_rows();
        let row = self.read();
        self.stretch.as_mut()?.waste += skipped_rows() - before;
        match &row {
            Some(Ok(row)) => self.note(row),
            Some(Err(_)) => self.stretch = None,
            None => {
                self.end_stretch(StretchEnd::Whole);
                self.stretch = None;
            }
        }
        row
    }
}

/// A reader that needs no further rows has still seen all up to the last one.
impl Drop for CopyingScan<'_> {
    fn drop(&mut self) {
        let Some(stretch) = self.stretch.as_ref().filter(|stretch| stretch.waste >= WASTE_MIN)
        else {
            return;
        };
        if let Some((last, _)) = stretch.rows.last().cloned() {
            self.end_stretch(StretchEnd::Through(&last));
        }
    }
}

/// Many scans end after a few rows, so the groups that are taken from a copy begin small.
const GROUP_COUNT_MIN: usize = 2;
const GROUP_COUNT_MAX: usize = 128;

/// A stretch with less waste is not worth a copy.
const WASTE_MIN: u64 = 40;
/// Opening a scan of the layers takes about as long as stepping over so many rows.
const SEEK_WASTE: u64 = 8;
/// A stretch ends when it has so many more rows than waste.
const DENSE_ROWS: u64 = 16;

/// A scan holds the rows of its stretch in memory.
const STRETCH_SIZE_MAX: u64 = 256 << 10;
