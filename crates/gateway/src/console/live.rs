//! The calls about what changes by itself: events, leases, and the queues of locks and elections.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt as _, stream};
use quorate::api::{EventType, LeaseTimeToLiveResponse, SortOrder, SortTarget};
use quorate::{Client, Event, KeyValue, Range, Watch};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::failure::Failure;
use super::wire::{self, Binary, Id};
use crate::services::queue::below;

#[derive(Deserialize)]
pub(super) struct WatchParams {
    prefix: Binary,
    /// The `next` of the previous response; 0 to get the next revision at once.
    from: i64,
}

/// Waits for events, and returns the newest of them and the number of the others.
pub(super) async fn watch(client: &Client, watching: WatchParams) -> Result<Value, Failure> {
    let watch = Watch::prefix(watching.prefix.0);
    if watching.from <= 0 {
        let next = client.watch(watch).await?.next_revision();
        return Ok(json!({ "events": [], "skipped": 0, "next": next }));
    }
    // Progress notifications move `next` along, so that it is not compacted while nothing happens.
    let watch = watch.from_revision(watching.from).progress_notify(WAIT_MAX / 2);
    let mut responses = client.watch(watch).await?.stream();
    let mut deadline = Instant::now() + WAIT_MAX;
    let mut next = watching.from;
    let mut events = VecDeque::new();
    let mut skipped = 0_u64;
    while Instant::now() < deadline
        && let Ok(Some(response)) = timeout_at(deadline, responses.next()).await
    {
        let response = response?;
        let last = response.events.last().map_or(response.header.revision, Event::revision);
        next = next.max(last + 1);
        deadline = deadline.min(Instant::now() + GATHERING);
        for event in &response.events {
            if events.len() == EVENTS_MAX {
                events.pop_front();
                skipped += 1;
            }
            events.push_back(event.clone());
        }
    }
    let events: Value = events.iter().map(describe_event).collect();
    Ok(json!({ "events": events, "skipped": skipped, "next": next }))
}

fn describe_event(event: &Event) -> Value {
    let kind = match event.kv.version {
        _ if event.r#type == i32::from(EventType::Delete) => "deleted",
        1 => "created",
        _ => "updated",
    };
    json!({
        "kind": kind,
        "key": wire::binary(&event.kv.key),
        "revision": event.kv.mod_revision,
        "value": wire::excerpt(&event.kv.value, EXCERPT_SIZE_MAX),
    })
}

#[derive(Deserialize)]
pub(super) struct LeasePage {
    /// The first lease of the page.
    from: Option<Id>,
}

/// Returns a page of the leases, in the order of their ids.
pub(super) async fn leases(client: &Client, page: LeasePage) -> Result<Value, Failure> {
    let all = lease_ids(client).await?;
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
    let leases = read_leases(client, &rest[..rest.len().min(LEASES_MAX)], describe).await?;
    let next = rest.get(LEASES_MAX).map(|id| wire::id(*id));
    Ok(json!({ "leases": leases, "count": all.len(), "next": next }))
}

#[derive(Deserialize)]
pub(super) struct QueueSearch {
    /// The name of one lock or election; empty to search for all.
    name: Binary,
}

/// Returns locks and elections with their queues. The store has no list of them, so they are found
/// by their keys: `NAME/LEASE`, attached to that lease.
pub(super) async fn queues(client: &Client, search: QueueSearch) -> Result<Value, Failure> {
    let mut names = BTreeSet::new();
    let mut is_complete = true;
    if search.name.0.is_empty() {
        let mut ids = lease_ids(client).await?;
        is_complete = ids.len() <= SEARCHED_LEASES_MAX;
        ids.truncate(SEARCHED_LEASES_MAX);
        let names_in = |lease: LeaseTimeToLiveResponse| -> Vec<Bytes> {
            let names = lease.keys.iter().filter_map(|key| queue_name(key, lease.id));
            names.take(QUEUES_MAX + 1).collect()
        };
        names.extend(read_leases(client, &ids, names_in).await?.into_iter().flatten());
    } else {
        names.insert(search.name.0);
    }
    let mut queues = Vec::new();
    for name in names.iter().take(QUEUES_MAX) {
        let oldest = Range::prefix(below(name)).sort(SortTarget::Create, SortOrder::Ascend);
        let found = client.range(oldest.limit(ENTRIES_MAX)).await?;
        if !found.kvs.is_empty() {
            let entries: Value = found.kvs.iter().map(describe_entry).collect();
            let name = wire::binary(name);
            queues.push(json!({ "name": name, "count": found.count, "places": entries }));
        }
    }
    Ok(json!({ "queues": queues, "isComplete": is_complete && names.len() <= QUEUES_MAX }))
}

fn describe_entry(kv: &KeyValue) -> Value {
    json!({
        "key": wire::binary(&kv.key),
        "value": wire::excerpt(&kv.value, EXCERPT_SIZE_MAX),
        "lease": wire::lease(kv.lease),
        "created": kv.create_revision,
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

/// Reads leases with their keys, and keeps what `pick` returns for those that still exist.
async fn read_leases<T>(
    client: &Client,
    ids: &[u64],
    pick: impl Fn(LeaseTimeToLiveResponse) -> T,
) -> Result<Vec<T>, Failure> {
    let reads = stream::iter(ids.iter().copied());
    let reads = reads.map(|id| client.lease_time_to_live(id.cast_signed(), true));
    let mut reads = reads.buffered(READS_MAX).boxed();
    let mut picked = Vec::new();
    while let Some(lease) = reads.try_next().await? {
        if lease.ttl >= 0 {
            picked.push(pick(lease));
        }
    }
    Ok(picked)
}

/// The longest wait for an event. It is shorter than the timeouts of the pages and of proxies.
const WAIT_MAX: Duration = Duration::from_secs(15);

/// The wait for further events after the first. It limits the calls of a page to five a second.
const GATHERING: Duration = Duration::from_millis(200);

/// The events in one response. A person cannot read more.
const EVENTS_MAX: usize = 100;

/// Enough of a value for one line, and for the type and name of a Kubernetes object.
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
