//! The keys in which recipes keep their own state. A restore leaves them alone.
//!
//! For the crates of this workspace; applications must not use this module.

use bytes::Bytes;

/// The end of a value that is bookkeeping. Its first byte occurs in no UTF-8 text.
const MARK: &[u8] = b"\xffquorate-bookkeeping";

/// Returns a value that is marked as bookkeeping.
pub fn marked(value: impl AsRef<[u8]>) -> Bytes {
    [value.as_ref(), MARK].concat().into()
}

/// Returns whether a value is marked as bookkeeping.
pub fn is_marked(value: &[u8]) -> bool {
    value.ends_with(MARK)
}

/// Returns a value without its mark, if it has one.
pub fn unmarked(value: &[u8]) -> &[u8] {
    value.strip_suffix(MARK).unwrap_or(value)
}
