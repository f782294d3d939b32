//! Search for the versions that were current at an older revision.

use std::iter::Peekable;

use bytes::Bytes;
use quorate_kv_api::{KeySpan, KeyValue, key_after};
use quorate_storage::{Direction, KeyRange, Scan};

use crate::budget::Budget;
use crate::keys::record::{OldVersion, REVISION_LEN, Revision, encode_version_key, user_key};
use crate::keys::response::beyond;
use crate::keys::source::Source;
use crate::tables::codec::put_escaped;
use crate::{StoreError, VERSIONS};

/// Iterates over the keys of a range that have rows in `versions`.
pub(crate) struct OldVersions<'a> {
    source: &'a dyn Source,
    /// The main revision to read at.
    at: i64,
    span: KeySpan,
    direction: Direction,
    scan: Peekable<Scan<'a>>,
}

/// A key that was superseded or deleted at some time.
pub(crate) struct OldKey {
    pub(crate) key: Bytes,
    /// The put in `history` that was current at the revision of the read, and is not any more.
    pub(crate) version: Option<Revision>,
}

/// Returns the row of a version; `None` if it is still the current one.
pub(crate) fn superseded(
    source: &dyn Source,
    kv: &KeyValue,
) -> Result<Option<OldVersion>, StoreError> {
    let row = |sub| encode_version_key(&kv.key, Revision::new(kv.mod_revision, sub));
    let range = KeyRange::new(row(i64::MAX), key_after(&row(0)));
    let mut scan = source.versions_scan(&range, Direction::Forward)?;
    let Some((key, value)) = scan.next().transpose()? else { return Ok(None) };
    let version = OldVersion::decode(&key, &value);
    version.map(Some).map_err(|detail| StoreError::corrupt(VERSIONS, &key, detail))
}

/// The number of rows of one key after which the iteration seeks instead of stepping. A seek costs
/// as much as a few dozen steps.
const STEPS_MAX: u32 = 32;

impl<'a> OldVersions<'a> {
    /// Begins the iteration. The span must not be a single key.
    pub(crate) fn new(
        source: &'a dyn Source,
        (span, direction): (&KeySpan, Direction),
        at: i64,
    ) -> Result<Self, StoreError> {
        let scan = source.versions_scan(&all_versions(span), direction)?.peekable();
        Ok(Self { source, at, span: span.clone(), direction, scan })
    }

    /// Returns the next key, after reading its rows. These count for the budget.
    pub(crate) fn next(&mut self, budget: &mut Budget) -> Result<Option<OldKey>, StoreError> {
        let Some((row, value)) = self.scan.next().transpose()? else { return Ok(None) };
        let key = user_key(&row).map_err(|detail| StoreError::corrupt(VERSIONS, &row, detail))?;
        let mut version = if_current(&row, &value, self.at)?;
        budget.spend(0);
        // No escaped key is the start of another one.
        let escaped = &row[..row.len() - REVISION_LEN];
        for _ in 1..STEPS_MAX {
            let is_other = |next: &Result<(Bytes, Bytes), _>| {
                next.as_ref().is_ok_and(|(row, _)| !row.starts_with(escaped))
            };
            let Some((row, value)) = self.scan.next_if(|next| !is_other(next)).transpose()? else {
                return Ok(Some(OldKey { key, version }));
            };
            version = version.or(if_current(&row, &value, self.at)?);
            budget.spend(0);
        }
        if version.is_none() {
            version = old_version(self.source, &key, self.at)?;
        }
        let rest = beyond(&self.span, &key, self.direction);
        *self = Self::new(self.source, (&rest, self.direction), self.at)?;
        Ok(Some(OldKey { key, version }))
    }
}

/// Returns the put of one key that was current at `at` and is not any more, if there is one.
pub(crate) fn old_version(
    source: &dyn Source,
    key: &Bytes,
    at: i64,
) -> Result<Option<Revision>, StoreError> {
    // The first row is the newest version that is not newer than the revision. No key existed
    // before revision 0, and a negative revision cannot be encoded.
    let range = rows(&KeySpan::Key(key.clone()), at.max(0));
    let mut scan = source.versions_scan(&range, Direction::Forward)?;
    let Some((row, value)) = scan.next().transpose()? else { return Ok(None) };
    if_current(&row, &value, at)
}

/// Returns the put that a row of `versions` describes, if that was current at `at`.
fn if_current(row: &Bytes, value: &Bytes, at: i64) -> Result<Option<Revision>, StoreError> {
    let version = OldVersion::decode(row, value);
    let version = version.map_err(|detail| StoreError::corrupt(VERSIONS, row, detail))?;
    Ok(version.was_current_at(at).then_some(version.revision))
}

/// Returns the rows of `versions` that can contain a version of a key of `span` at `at`.
fn rows(span: &KeySpan, at: i64) -> KeyRange {
    match span {
        KeySpan::Key(key) => {
            let end = encode_version_key(key, Revision::new(0, 0));
            KeyRange::new(encode_version_key(key, Revision::new(at, i64::MAX)), end)
        }
        KeySpan::From(start) => KeyRange { start: escaped(start), end: None },
        KeySpan::Range { start, end } => KeyRange::new(escaped(start), escaped(end)),
    }
}

/// Returns the rows of `versions` of all keys of `span`.
pub(crate) fn all_versions(span: &KeySpan) -> KeyRange {
    rows(span, i64::MAX)
}

fn escaped(key: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(key.len() + 8);
    put_escaped(&mut out, key);
    out.into()
}
