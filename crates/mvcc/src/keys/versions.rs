//! Search for the versions that were current at an older revision.

use bytes::Bytes;
use quorate_kv_api::{KeySpan, KeyValue, key_after};
use quorate_storage::{KeyRange, Scan};

use crate::budget::Budget;
use crate::keys::record::{OldVersion, REVISION_LEN, Revision, encode_version_key, user_key};
use crate::keys::source::Source;
use crate::tables::codec::{Malformed, put_escaped};
use crate::{StoreError, VERSIONS};

/// Iterates over the rows of `versions` that were current at one revision, in key order. There is
/// at most one for each key.
pub(crate) struct OldVersions<'a> {
    source: &'a dyn Source,
    /// The main revision to read at.
    at: i64,
    end: Option<Bytes>,
    scan: Scan<'a>,
    /// The number of rows of one key skipped since the last match or jump.
    missed: u32,
    missed_key: Bytes,
    /// The last key found; its other rows can be skipped.
    found: Option<Bytes>,
}

/// The next item of the iteration.
pub(crate) enum OldItem {
    /// A key, and the revision of its version in `history`.
    Found(Bytes, Revision),
    /// The keys before this one have been checked. A merge with other keys can catch up here.
    Reached(Bytes),
    /// The budget is spent; this key and those after it have not been checked.
    Paused(Bytes),
    /// There are no more keys.
    End,
}

/// Returns the row of a version; `None` if it is still the current one.
pub(crate) fn superseded(
    source: &dyn Source,
    kv: &KeyValue,
) -> Result<Option<OldVersion>, StoreError> {
    let row = |sub| encode_version_key(&kv.key, Revision::new(kv.mod_revision, sub));
    let range = KeyRange::new(row(i64::MAX), key_after(&row(0)));
    let Some((key, value)) = source.versions_scan(&range)?.next().transpose()? else {
        return Ok(None);
    };
    let version = OldVersion::decode(&key, &value);
    version.map(Some).map_err(|detail| StoreError::corrupt(VERSIONS, &key, detail))
}

/// The number of skipped rows of one key after which the iteration seeks instead of stepping. A
/// seek costs as much as a few dozen steps.
const MISSES_MAX: u32 = 32;

impl<'a> OldVersions<'a> {
    pub(crate) fn new(source: &'a dyn Source, span: &KeySpan, at: i64) -> Result<Self, StoreError> {
        // No key existed before revision 0, and a negative revision cannot be encoded.
        let at = at.max(0);
        let KeyRange { start, end } = rows(span, at);
        let scan = source.versions_scan(&KeyRange { start, end: end.clone() })?;
        Ok(Self { source, at, end, scan, missed: 0, missed_key: Bytes::new(), found: None })
    }

    /// Returns the next key with a version that was current at the revision, or one that was
    /// reached on the way.
    pub(crate) fn next(&mut self, budget: &mut Budget) -> Result<OldItem, StoreError> {
        while let Some(row) = self.scan.next() {
            let (key, value) = row?;
            let corrupt = |detail| StoreError::corrupt(VERSIONS, &key, detail);
            if budget.is_spent() {
                let key = user_key(&key).map_err(corrupt)?;
                let was_found = self.found.as_ref() == Some(&key);
                return Ok(OldItem::Paused(if was_found { key_after(&key) } else { key }));
            }
            budget.spend(0);
            let version = OldVersion::decode(&key, &value).map_err(corrupt)?;
            if version.was_current_at(self.at) {
                self.missed = 0;
                let key = user_key(&key).map_err(corrupt)?;
                self.found = Some(key.clone());
                return Ok(OldItem::Found(key, version.revision));
            }
            if self.is_stuck(&key) {
                let start = self.jump(&key, &version).map_err(corrupt)?;
                let range = KeyRange { start, end: self.end.clone() };
                self.scan = self.source.versions_scan(&range)?;
            } else if self.missed == 1 {
                return Ok(OldItem::Reached(user_key(&key).map_err(corrupt)?));
            }
        }
        Ok(OldItem::End)
    }

    /// Counts a skipped row; returns whether the limit is reached.
    fn is_stuck(&mut self, key: &Bytes) -> bool {
        // The row was decoded, so it is at least as long as a revision.
        let key = key.slice(..key.len() - REVISION_LEN);
        if key != self.missed_key {
            self.missed = 0;
            self.missed_key = key;
        }
        self.missed += 1;
        if self.missed < MISSES_MAX {
            return false;
        }
        self.missed = 0;
        true
    }

    /// Returns the key to seek to after a skipped row.
    fn jump(&self, key: &Bytes, version: &OldVersion) -> Result<Bytes, Malformed> {
        if version.revision.main > self.at {
            return Ok(encode_version_key(&user_key(key)?, Revision::new(self.at, i64::MAX)));
        }
        // This version ended before the revision, and so did all older ones: seek to the next key.
        // Its escaped form is greater than this one's with the last byte of the terminator
        // incremented.
        let mut next = key[..key.len() - REVISION_LEN].to_vec();
        if let Some(last) = next.last_mut() {
            *last += 1;
        }
        Ok(next.into())
    }
}

/// Returns the put of one key that was current at `at` and is not any more, if there is one.
pub(crate) fn old_version(
    source: &dyn Source,
    key: &Bytes,
    at: i64,
) -> Result<Option<Revision>, StoreError> {
    // The first row is the newest version that is not newer than the revision.
    let mut scan = source.versions_scan(&rows(&KeySpan::Key(key.clone()), at.max(0)))?;
    let Some((key, value)) = scan.next().transpose()? else { return Ok(None) };
    let version = OldVersion::decode(&key, &value);
    let version = version.map_err(|detail| StoreError::corrupt(VERSIONS, &key, detail))?;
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
