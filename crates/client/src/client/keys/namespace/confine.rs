//! Requests into a namespace: the prefix is added to their keys.

use bytes::Bytes;
use quorate_kv_api::{
    Command, CommandRequest as _, KeySpan, KvError, Query, ViewQuery, prefix_end,
};

/// Adds the prefix to every key of a command.
pub(super) fn command(prefix: &Bytes, command: &mut Command) -> Result<(), KvError> {
    command.visit_keys(&mut |key, range_end| visited(prefix, key, range_end));
    if matches!(command, Command::V2(_)) { Err(KvError::NoV2InNamespace) } else { Ok(()) }
}

/// Adds the prefix to every key of a query.
pub(super) fn query(prefix: &Bytes, query: &mut Query) -> Result<(), KvError> {
    match query {
        Query::Range(read) => span(prefix, &mut read.range.key, &mut read.range.range_end),
        Query::ReadTxn(txn) => txn.visit_keys(&mut |key, end| visited(prefix, key, end)),
        Query::Watch(query) | Query::WatchNow(query) => watched(prefix, &mut query.span),
        Query::View(ViewQuery::History(query)) => watched(prefix, &mut query.span),
        Query::View(ViewQuery::Diff(query)) => watched(prefix, &mut query.span),
        Query::View(
            ViewQuery::Usage { prefix: inner, .. }
            | ViewQuery::Delivery(inner)
            | ViewQuery::Ttl(inner),
        ) => *inner = key(prefix, inner),
        Query::Known(inner) => self::query(prefix, inner)?,
        Query::V2(_) | Query::V2Wait(_) => return Err(KvError::NoV2InNamespace),
        // These have no keys, or are about the whole store.
        Query::Hash(_)
        | Query::LeaseTimeToLive(_)
        | Query::Leases
        | Query::Alarms
        | Query::Members
        | Query::GarbageCollection(_)
        | Query::Auth(_)
        | Query::HealthReport
        | Query::TimeOfDay
        | Query::Gateway(_)
        | Query::View(ViewQuery::RevisionAt(_)) => {}
    }
    Ok(())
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
