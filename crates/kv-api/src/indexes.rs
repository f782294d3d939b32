//! The messages and the keys of secondary indexes; see "Indexes" in `docs/state_machine.md`.
//!
//! For the crates of this workspace; applications must not use this module.

use bytes::Bytes;

use crate::validate::{check_key, check_name};
use crate::{KeyVisitor, KvError};

/// The most tracked indexes. Every member keeps their layouts in memory.
pub const TRACKED_MAX: usize = 50_000;

/// Follows the prefix of the indexes of a collection in the keys of their records and flags.
pub const STATES: &str = "%index/state/";
/// Follows it in the keys of the marks.
pub const MARKS: &str = "%index/marks/";
/// Follows it in the keys of further values with the term of a unique entry.
pub const SHARED_ENTRIES: &str = "%index/shared/";

/// A flag, whose key follows that of a record: some values may have marks.
pub const MARKED: &str = "marked";
/// A value has lost an entry. Each such loss puts the flag again, so that writers can compare it.
pub const STRIPPED: &str = "stripped";
/// Some entries may be outdated.
pub const UNTIDY: &str = "untidy";
/// Changes were not marked, so the index must be built again.
pub const LOST: &str = "lost";

/// Says that some operations of a transaction keep an index complete.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeptIndex {
    /// The key of its record.
    #[prost(bytes = "bytes", tag = "1")]
    pub record: Bytes,
    /// The positions of the operations in the branch for success; all if there are none.
    #[prost(uint32, repeated, tag = "2")]
    pub ops: Vec<u32>,
    /// What is tracked after a put of the record. Any other change of that ends the tracking.
    #[prost(message, optional, tag = "3")]
    pub layout: Option<IndexLayout>,
}

/// The prefixes of an index.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct IndexLayout {
    /// That of the values, before their names.
    #[prost(bytes = "bytes", tag = "1")]
    pub values: Bytes,
    /// That of the entries, whose values are such names.
    #[prost(bytes = "bytes", tag = "2")]
    pub entries: Bytes,
    /// That of the marks, before the names of values whose entries may be missing.
    #[prost(bytes = "bytes", tag = "3")]
    pub marks: Bytes,
}

impl KeptIndex {
    pub(crate) fn check(&self) -> Result<(), KvError> {
        let Some(layout) = &self.layout else { return Ok(()) };
        for key in [&self.record, &layout.values, &layout.entries, &layout.marks] {
            check_key(key)?;
            check_name(key)?;
        }
        Ok(())
    }

    pub(crate) fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        if let Some(layout) = &mut self.layout {
            for prefix in [&mut layout.values, &mut layout.entries, &mut layout.marks] {
                visit(prefix, None);
            }
        }
        visit(&mut self.record, None);
    }
}

/// Returns a prefix with the rest of a key.
pub fn joined(prefix: &[u8], rest: impl AsRef<[u8]>) -> Bytes {
    [prefix, rest.as_ref()].concat().into()
}

/// Returns whether a key has the form of a record, a flag, a mark or a shared entry.
pub fn is_bookkeeping(key: &[u8]) -> bool {
    [STATES, MARKS, SHARED_ENTRIES].iter().any(|part| position_of(part, key).is_some())
}

/// Returns the prefix of the entries of the index to which a record or a flag belongs.
pub fn entries_of_state(key: &[u8]) -> Option<Bytes> {
    let (prefix, rest) = key.split_at(position_of(STATES, key)?);
    let mut parts = str::from_utf8(&rest[STATES.len()..]).ok()?.split('/');
    let folder = parts.next()?;
    let (_kind, shape) = parts.next()?.split_once('-')?;
    let separator = if shape.is_empty() { "" } else { "%%" };
    Some(joined(prefix, format!("{folder}{separator}{shape}/")))
}

fn position_of(part: &str, key: &[u8]) -> Option<usize> {
    key.windows(part.len()).position(|window| window == part.as_bytes())
}
