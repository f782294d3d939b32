//! The keys of the items of `Queue` and `PriorityQueue`.
//!
//! After the prefix of its queue, a key has a *rank*, which may be empty, a [`stamp`] of a revision
//! before its creation, and a unique name. The first item is the one with the lowest create
//! revision among those of the lowest rank. No item is older than its stamp, so that one is among
//! the first keys.
//!
//! For the crates of this workspace; applications must not use this module.

use crate::{KeySpan, OpRequest, TxnRequest};

/// The cluster version from which the state machine finds the first item.
pub const TAKE_VERSION: u32 = 8;

/// The most keys that the state machine compares for that. A restore makes all items younger than
/// all stamps. The command is then refused as too many operations, and the taker compares them.
pub const COMPARED_ITEMS_MAX: u32 = 1_024;

/// Returns a revision as it stands in a key.
pub fn stamp(revision: i64) -> String {
    format!("{revision:016x}")
}

/// Returns the keys of the queue from which a transaction takes; `None` if it cannot take any.
pub fn taken_span(txn: &TxnRequest) -> Option<KeySpan> {
    match &txn.success.first()?.request {
        Some(OpRequest::DeleteRange(delete)) if !delete.range_end.is_empty() => Some(delete.span()),
        _ => None,
    }
}
