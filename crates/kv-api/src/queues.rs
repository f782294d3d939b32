//! The keys of the items of `Queue` and `PriorityQueue`.
//!
//! After the prefix of its queue, a key has a *rank*, which may be empty, a [`stamp`] of a revision
//! before its creation, and a unique name. The first item is the one with the lowest create
//! revision among those of the lowest rank. No item is older than its stamp, so that one is among
//! the first keys. If the state machine has set all stamps, it is the first key.
//!
//! For the crates of this workspace; applications must not use this module.

use bytes::Bytes;

use crate::{KeySpan, OpRequest, PutRequest, TxnRequest};

/// The most keys that the state machine compares for that. A restore makes all items younger than
/// all stamps. The command is then refused as too many operations, and the taker compares them.
pub const COMPARED_ITEMS_MAX: u32 = 1_024;

/// The length of a stamp.
pub const STAMP_SIZE: usize = 16;

/// Returns a revision as it stands in a key.
pub fn stamp(revision: i64) -> String {
    format!("{revision:0STAMP_SIZE$x}")
}

/// Returns the keys of the queue from which a transaction takes; `None` if it cannot take any.
pub fn taken_span(txn: &TxnRequest) -> Option<KeySpan> {
    match &txn.success.first()?.request {
        Some(OpRequest::DeleteRange(delete)) if !delete.range_end.is_empty() => Some(delete.span()),
        _ => None,
    }
}

/// Returns the put of the item that a transaction adds, with the stamp of `revision` before the
/// last `name_size` bytes of its key; `None` if the transaction does not begin with such a put.
pub fn stamped_item(txn: &TxnRequest, name_size: u32, revision: i64) -> Option<PutRequest> {
    let Some(OpRequest::Put(put)) = &txn.success.first()?.request else { return None };
    let end = put.key.len().checked_sub(name_size as usize)?;
    let start = end.checked_sub(STAMP_SIZE)?;
    let key = [&put.key[..start], stamp(revision).as_bytes(), &put.key[end..]].concat();
    Some(PutRequest { key: Bytes::from(key), ..put.clone() })
}
