//! The calls about jobs, schedules, shards and deliveries.

mod search;

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::try_join_all;
use quorate::gateway::GatewayHost;
use quorate::recipes::{Delivery, Jobs, Lag};
use quorate::{Client, Error, KeyValue, Range};
use quorate_kv_api::{KvError, Query, Response, ViewQuery, bookkeeping, delivery, jobs};
use serde::Deserialize;
use serde_json::{Value, json};

pub(super) use self::search::search;
use super::failure::Failure;
use super::spans::may_read_prefix;
use super::visitor::Visitor;
use super::wire::{self, Binary};

#[derive(Deserialize)]
pub(super) struct Names {
    names: Vec<String>,
}

/// Describes each named recipe that the visitor may read.
pub(super) async fn describe<'a, Row: Future<Output = Result<Value, Error>>>(
    visitor: &'a Visitor,
    Names { names }: Names,
    row: fn(&'a Client, String) -> Row,
) -> Result<Value, Failure> {
    let mut rows = Vec::new();
    for name in names.into_iter().take(NAMES_MAX) {
        if may_read_prefix(visitor, &format!("{name}/").into()) {
            rows.push(row(&visitor.client, name));
        }
    }
    Ok(try_join_all(rows).await?.into())
}

pub(super) async fn queue(client: &Client, name: String) -> Result<Value, Error> {
    let queue = Jobs::new(client, &name);
    let counts = queue.counts().await?;
    let dead = if counts.dead > 0 { queue.dead("", DEAD_SHOWN_MAX).await? } else { Vec::new() };
    let dead = dead.iter().map(|job| {
        json!({
            "id": job.id,
            "attempts": job.attempts,
            "reason": job.reason[..job.reason.floor_char_boundary(EXCERPT_SIZE_MAX)],
            "payload": wire::excerpt(&job.payload, EXCERPT_SIZE_MAX),
        })
    });
    Ok(json!({
        "name": name,
        "ready": counts.ready,
        "claimed": counts.claimed,
        "delayed": counts.delayed,
        "blocked": counts.blocked,
        "dead": counts.dead,
        "deadJobs": dead.collect::<Value>(),
        "steps": stored_steps(client, &name).await?,
    }))
}

/// Returns the oldest jobs that have stored steps, with the names of those in their order.
async fn stored_steps(client: &Client, queue: &str) -> Result<Value, Error> {
    let (start, end) = jobs::range(format!("{queue}/").as_bytes(), jobs::steps::STEP);
    let first = quorate::Range::between(start, end).keys_only().without_count();
    let mut keys = client.range(first.limit(STEPS_SHOWN_MAX)).await?.kvs;
    keys.sort_by_key(|kv| kv.create_revision);
    let mut names_by_id = std::collections::BTreeMap::<_, Vec<_>>::new();
    for (_, id, name) in keys.iter().filter_map(|kv| jobs::steps::split_step(&kv.key)) {
        let names = names_by_id.entry(String::from_utf8_lossy(id)).or_default();
        names.push(String::from_utf8_lossy(name));
    }
    let shown = names_by_id.into_iter().take(DEAD_SHOWN_MAX as usize);
    Ok(shown.map(|(id, names)| json!({ "id": id, "names": names })).collect())
}

#[derive(Deserialize)]
pub(super) struct Retry {
    name: String,
    /// One job; `None` for a page of all.
    id: Option<String>,
    /// The `next` of the previous page. So a job that dies again is not retried twice.
    #[serde(default)]
    after: String,
}

/// Makes dead jobs ready.
pub(super) async fn retry(client: &Client, retry: Retry) -> Result<Value, Failure> {
    let mut ids = Vec::from_iter(retry.id);
    let mut next = None;
    if ids.is_empty() {
        let folder = format!("{}/", retry.name);
        let (start, end) = jobs::range(folder.as_bytes(), jobs::DEAD);
        let start = start.max(format!("{folder}{}{}\0", jobs::DEAD, retry.after).into());
        let page = Range::between(start, end).limit(RETRIED_MAX).keys_only().without_count();
        let page = client.range(page).await?;
        let id_start = folder.len() + jobs::DEAD.len();
        ids.extend(page.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key[id_start..]).into()));
        next = ids.last().filter(|_| page.more).cloned();
    }
    let queue = Jobs::new(client, retry.name);
    let revived = try_join_all(ids.iter().map(|id| queue.revive(id))).await?;
    Ok(json!({ "count": revived.into_iter().filter(|it| *it).count(), "next": next }))
}

pub(super) async fn schedule(client: &Client, name: String) -> Result<Value, Error> {
    let key = |kind| Range::key(format!("{name}/{kind}"));
    let found = client.txn().then(key(LAST)).then(key(CLAIM)).commit().await?;
    let last = found.kv(0);
    Ok(json!({
        "name": name,
        "last": last.and_then(|kv| parsed(&kv.value)),
        // The first put notes the first use of the name.
        "completed": last.map_or(0, |kv| kv.version - 1),
        "isClaimed": found.kv(1).is_some(),
    }))
}

pub(super) async fn assignment(client: &Client, name: String) -> Result<Value, Error> {
    let below = |kind| Range::prefix(format!("{name}/{kind}")).limit(SHARDS_MAX).without_count();
    let found = client.txn().then(below(REPLICAS)).then(below(OWNERS)).commit().await?;
    let replicas = || found.kvs(0).iter().filter(|kv| kv.lease != 0);
    let count = replicas().min_by_key(|kv| kv.create_revision).and_then(|kv| parsed(&kv.value));
    // A replica stores its name only in the shards that it owns.
    let mut owners: BTreeMap<i64, (&[u8], Vec<u64>)> =
        replicas().map(|kv| (kv.lease, Default::default())).collect();
    for kv in found.kvs(1) {
        let owner = owners.entry(kv.lease).or_default();
        owner.0 = &kv.value;
        owner.1.extend(parsed(&kv.key[name.len() + 1 + OWNERS.len()..]));
    }
    let owners = owners.into_iter().map(|(lease, (name, mut shards))| {
        shards.sort_unstable();
        let name = wire::binary(&name[..name.len().min(EXCERPT_SIZE_MAX)]);
        json!({ "name": name, "lease": wire::lease(lease), "shards": shards })
    });
    Ok(json!({ "name": name, "count": count.unwrap_or(0), "owners": owners.collect::<Value>() }))
}

/// Returns whether a key stands for a replica of an assignment. It looks like that of an election.
pub(super) fn is_participant(kv: &KeyValue) -> bool {
    search::RecipeKind::Shards.name_in(kv).is_some() && parsed(&kv.value).is_some()
}

#[derive(Deserialize)]
pub(super) struct DeliveryFilter {
    /// The start of the names.
    prefix: Binary,
}

/// Describes the deliveries whose own keys and whose prefix the visitor may read.
pub(super) async fn deliveries(
    host: &GatewayHost,
    visitor: &Visitor,
    filter: DeliveryFilter,
) -> Result<Value, Failure> {
    let mut rows = Vec::new();
    let mut is_complete = true;
    for (key, prefix) in host.held_prefixes().await? {
        let folder = str::from_utf8(&key).ok().and_then(|it| it.strip_suffix(delivery::POSITION));
        let Some(name) = folder.and_then(|folder| folder.strip_suffix('/')) else { continue };
        let is_readable = may_read_prefix(visitor, &key.slice(..=name.len()))
            && prefix.as_ref().is_none_or(|prefix| may_read_prefix(visitor, prefix));
        if is_readable && key.starts_with(&filter.prefix.0) {
            is_complete = rows.len() < NAMES_MAX;
            if is_complete {
                rows.push(describe_delivery(&visitor.client, name.to_owned(), prefix));
            }
        }
    }
    let rows: Value = try_join_all(rows).await?.into_iter().flatten().collect();
    Ok(json!({ "rows": rows, "isComplete": is_complete }))
}

/// Returns `None` for a delivery that was removed.
async fn describe_delivery(
    client: &Client,
    name: String,
    prefix: Option<Bytes>,
) -> Result<Option<Value>, Error> {
    let key = |kind| Bytes::from(format!("{name}/{kind}"));
    let failed = client.range(Range::prefix(key(delivery::FAILED)).count_only()).await?.count;
    let state = Query::View(ViewQuery::Delivery(key(delivery::POSITION)));
    let Response::Delivery(Some(state)) = client.backend().query(state, client.timeout()).await?
    else {
        return Ok(None);
    };
    let mut row = json!({
        "name": name,
        "prefix": prefix.as_deref().map(wire::binary),
        "consumer": wire::lease(state.consumer),
        "failed": failed,
    });
    let Some(prefix) = prefix else { return Ok(Some(row)) };
    match Delivery::new(client, &name, prefix).lag().await {
        Ok(lag) => {
            row["lag"] = json!({
                "changes": lag.changes,
                "isExact": lag.changes < Lag::CHANGES_MAX,
                "oldest": lag.oldest.map(wire::time),
                "revisions": lag.revisions,
            });
        }
        Err(error @ (Error::Refused(KvError::Compacted { .. }) | Error::Recipe(_))) => {
            row["fault"] = error.to_string().into();
        }
        Err(error) => return Err(error),
    }
    Ok(Some(row))
}

fn parsed(number: &[u8]) -> Option<u64> {
    str::from_utf8(bookkeeping::unmarked(number)).ok()?.parse().ok()
}

/// The keys of a `Schedule` and of an `Assignment`, below their names.
const LAST: &str = "last";
const CLAIM: &str = "claim";
const REPLICAS: &str = "replicas/";
const OWNERS: &str = "owners/";

/// The most shards of an assignment.
const SHARDS_MAX: i64 = 4096;

/// The recipes of one page. A prefix finds the others.
const NAMES_MAX: usize = 50;

/// The dead jobs that are shown of a queue, and those that one call retries.
const DEAD_SHOWN_MAX: u32 = 10;
const RETRIED_MAX: i64 = 256;

/// Enough of a value for one line.
const EXCERPT_SIZE_MAX: usize = 512;

/// The last job that is shown may have further ones.
const STEPS_SHOWN_MAX: i64 = 200;
