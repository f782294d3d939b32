//! The calls about leases, and the queues of locks and elections.
//!
//! Only root may list all leases. Other visitors get those with a key that they may read.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt as _, stream};
use quorate::api::{LeaseTimeToLiveResponse, SortOrder, SortTarget};
use quorate::gateway::GatewayHost;
use quorate::history::Keys;
use quorate::{Client, KeyValue, Range};
use serde::Deserialize;
use serde_json::{Value, json};

use super::failure::Failure;
use super::recipes::is_participant;
use super::spans::{confirm_rights, may_read_prefix, readable_spans};
use super::visitor::Visitor;
use super::wire::{self, Binary, Id};
use crate::services::queue::below;

#[derive(Deserialize)]
pub(super) struct LeasePage {
    /// The first lease of the page.
    from: Option<Id>,
}

/// Returns a page of the leases, in the order of their ids.
pub(super) async fn leases(
    host: &GatewayHost,
    visitor: &Visitor,
    page: LeasePage,
) -> Result<Value, Failure> {
    let all = lease_ids(host).await?;
    let rest = &all[all.partition_point(|id| page.from.is_some_and(|from| *id < from.0))..];
    let describe = |lease: LeaseTimeToLiveResponse| {
        let keys = lease.keys.iter().take(LEASE_KEYS_MAX).map(|key| wire::binary(key));
        json!({
            "id": wire::lease(lease.id),
            "remaining": lease.ttl,
            "granted": lease.granted_ttl,
            "keyCount": lease.keys.len(),
            "keys": keys.collect::<Value>(),
        })
    };
    let is_root = visitor.readable.is_none();
    let examined = rest.len().min(if is_root { LEASES_MAX } else { SEARCHED_LEASES_MAX });
    let mut leases = read_leases(host, visitor, &rest[..examined], describe).await?;
    let next = match leases.get(LEASES_MAX) {
        Some(lease) => lease["id"].clone(),
        None => rest.get(examined).map(|id| wire::id(*id)).into(),
    };
    leases.truncate(LEASES_MAX);
    Ok(json!({ "leases": leases, "count": is_root.then_some(all.len()), "next": next }))
}

#[derive(Deserialize)]
pub(super) struct QueueSearch {
    /// The name of one lock or election; empty to search for all.
    name: Binary,
}

/// Returns locks and elections with their queues. The store has no list of them, so they are found
/// by their keys: `NAME/LEASE`, attached to that lease.
pub(super) async fn queues(
    host: &GatewayHost,
    visitor: &Visitor,
    search: QueueSearch,
) -> Result<Value, Failure> {
    let mut names = BTreeSet::new();
    let mut is_complete = true;
    if search.name.0.is_empty() {
        let mut ids = lease_ids(host).await?;
        is_complete = ids.len() <= SEARCHED_LEASES_MAX;
        ids.truncate(SEARCHED_LEASES_MAX);
        let names_in = |lease: LeaseTimeToLiveResponse| -> Vec<Bytes> {
            let names = lease.keys.iter().filter_map(|key| queue_name(key, lease.id));
            names.take(QUEUES_MAX + 1).collect()
        };
        names.extend(read_leases(host, visitor, &ids, names_in).await?.into_iter().flatten());
        names.retain(|name| may_read_prefix(visitor, &below(name)));
    } else {
        names.insert(search.name.0);
    }
    let mut queues = Vec::new();
    for name in names.iter().take(QUEUES_MAX) {
        let oldest = Range::prefix(below(name)).sort(SortTarget::Create, SortOrder::Ascend);
        let found = visitor.client.range(oldest.limit(ENTRIES_MAX)).await?;
        if found.kvs.first().is_some_and(|first| !is_participant(first)) {
            let entries = found.kvs.iter().map(|kv| describe_entry(&visitor.client, kv));
            let entries = join_all(entries).await;
            let name = wire::binary(name);
            queues.push(json!({ "name": name, "count": found.count, "places": entries }));
        }
    }
    Ok(json!({ "queues": queues, "isComplete": is_complete && names.len() <= QUEUES_MAX }))
}

async fn describe_entry(client: &Client, kv: &KeyValue) -> Value {
    let history = client.history(Keys::key(kv.key.clone())).after(kv.create_revision - 1);
    // The time is unknown once its revision is compacted.
    let creation = history.until(kv.create_revision).stream().next().await.and_then(Result::ok);
    json!({
        "key": wire::binary(&kv.key),
        "value": wire::excerpt(&kv.value, EXCERPT_SIZE_MAX),
        "lease": wire::lease(kv.lease),
        "created": kv.create_revision,
        "since": creation.and_then(|change| change.time).map(wire::time),
    })
}

/// Returns the name of the queue in which a key of a lease is an entry. A session that takes an
/// entry again appends `-NUMBER` to the key.
fn queue_name(key: &Bytes, lease: i64) -> Option<Bytes> {
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    let sign = if lease < 0 { "-" } else { "" };
    let own = format!("{sign}{:x}", lease.unsigned_abs());
    let rest = key[slash + 1..].strip_prefix(own.as_bytes())?;
    (rest.is_empty() || rest.starts_with(b"-")).then(|| key.slice(..slash))
}

async fn lease_ids(client: &Client) -> Result<Vec<u64>, Failure> {
    let leases = client.leases().await?.leases;
    let mut ids: Vec<u64> = leases.iter().map(|lease| lease.id.cast_unsigned()).collect();
    ids.sort_unstable();
    Ok(ids)
}

/// Reads leases with their readable keys, and keeps what `pick` returns for the visible ones.
async fn read_leases<T>(
    host: &GatewayHost,
    visitor: &Visitor,
    ids: &[u64],
    pick: impl Fn(LeaseTimeToLiveResponse) -> T,
) -> Result<Vec<T>, Failure> {
    let reads = stream::iter(ids.iter().copied());
    let reads = reads.map(|id| host.lease_time_to_live(id.cast_signed(), true));
    let mut reads = reads.buffered(READS_MAX).boxed();
    let mut picked = Vec::new();
    let spans = readable_spans(visitor, &Bytes::new());
    while let Some(mut lease) = reads.try_next().await? {
        lease.keys.retain(|key| spans.iter().any(|span| span.contains(key)));
        if lease.ttl >= 0 && (visitor.readable.is_none() || !lease.keys.is_empty()) {
            picked.push(pick(lease));
        }
    }
    confirm_rights(visitor).await?;
    Ok(picked)
}

/// Enough of a value for one line.
const EXCERPT_SIZE_MAX: usize = 512;

/// The leases of one page, and the keys that are shown of each.
const LEASES_MAX: usize = 50;
const LEASE_KEYS_MAX: usize = 5;

/// Each lease costs a read, and the page repeats the search every few seconds.
const SEARCHED_LEASES_MAX: usize = 2000;

/// The queues of one page, and the entries that are shown of each.
const QUEUES_MAX: usize = 50;
const ENTRIES_MAX: i64 = 10;

/// The concurrent reads of leases, which share a round trip to the quorum.
const READS_MAX: usize = 64;
