//! Requests into a namespace: the prefix is added to their keys.

use bytes::Bytes;
use quorate_kv_api::{CommandRequest as _, KeySpan, NativeCommand, prefix_end};
use quorate_mvcc::NativeQuery;

use crate::client::seam::Request;

/// Adds the prefix to every key of a request.
pub(super) fn request(prefix: &Bytes, request: &mut Request) {
    match request {
        Request::Write(command) => {
            command.visit_keys(&mut |key, range_end| visited(prefix, key, range_end));
        }
        Request::Range(read) => span(prefix, &mut read.range.key, &mut read.range.range_end),
        Request::ReadTxn(txn) => {
            txn.visit_keys(&mut |key, range_end| visited(prefix, key, range_end));
        }
        Request::Watch(query) | Request::WatchNow(query) => watched(prefix, &mut query.span),
        // These have no keys, or are about the whole store.
        Request::Hash(_)
        | Request::LeaseTimeToLive(_)
        | Request::Leases
        | Request::Alarms
        | Request::Members
        | Request::Swept(_)
        | Request::Tree(_)
        | Request::TreeWait(_) => {}
    }
}

pub(super) fn native_command(prefix: &Bytes, command: &mut NativeCommand) {
    command.visit_keys(&mut |key, range_end| visited(prefix, key, range_end));
}

/// Returns `None` for a query that this function does not know, which must not pass unconfined.
pub(super) fn native_query(prefix: &Bytes, mut query: NativeQuery) -> Option<NativeQuery> {
    match &mut query {
        NativeQuery::History(query) => watched(prefix, &mut query.span),
        NativeQuery::Diff(query) => watched(prefix, &mut query.span),
        NativeQuery::Usage { prefix: inner, .. } => *inner = key(prefix, inner),
        NativeQuery::Delivery(inner) => *inner = key(prefix, inner),
        NativeQuery::RevisionAt(_) => {}
        _ => return None,
    }
    Some(query)
}

/// Confines a single key or a range.
fn visited(prefix: &Bytes, first: &mut Bytes, range_end: Option<&mut Bytes>) {
    match range_end {
        Some(range_end) => span(prefix, first, range_end),
        None => *first = key(prefix, first),
    }
}

pub(super) fn watched(prefix: &Bytes, keys: &mut KeySpan) {
    *keys = match keys {
        KeySpan::Key(only) => KeySpan::Key(key(prefix, only)),
        KeySpan::From(start) => KeySpan::new(&key(prefix, start), &prefix_end(prefix)),
        KeySpan::Range { start, end } => {
            KeySpan::Range { start: key(prefix, start), end: key(prefix, end) }
        }
    };
}

/// Confines the keys selected by `first` and `range_end`. A range to the end of all keys becomes
/// one to the end of the prefix.
pub(super) fn span(prefix: &Bytes, first: &mut Bytes, range_end: &mut Bytes) {
    *first = key(prefix, first);
    *range_end = match &range_end[..] {
        [] => Bytes::new(),
        [0] => prefix_end(prefix),
        _ => key(prefix, range_end),
    };
}

fn key(prefix: &Bytes, key: &Bytes) -> Bytes {
    [&prefix[..], &key[..]].concat().into()
}
