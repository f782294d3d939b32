//! Finds the names of job queues, schedules and assignments. The store has no list of them, so they
//! are found by the form of their keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate::{Client, KeyValue, Range};
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::{bookkeeping, jobs, key_after};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{LAST, NAMES_MAX, REPLICAS, parsed};
use crate::console::failure::Failure;
use crate::console::spans::readable_spans;
use crate::console::visitor::Visitor;
use crate::console::wire::{self, Binary};

#[derive(Deserialize)]
pub(in crate::console) struct Search {
    kind: RecipeKind,
    prefix: Binary,
    /// The `next` of the previous response.
    from: Binary,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum RecipeKind {
    Jobs,
    Schedules,
    Shards,
}

/// Examines the next keys, and returns the names among them.
pub(in crate::console) async fn search(
    visitor: &Visitor,
    search: Search,
) -> Result<Value, Failure> {
    let client = &visitor.client;
    let mut names = BTreeSet::new();
    let mut position = search.from.0;
    let mut batches = 0;
    for span in readable_spans(visitor, &search.prefix.0) {
        while let Some(rest) = span.from(&position) {
            if batches == BATCHES_MAX || names.len() > NAMES_MAX {
                return Ok(json!({ "names": names, "next": wire::binary(&position) }));
            }
            batches += 1;
            let batch = client.range(rest.range().limit(BATCH_MAX).keys_only().without_count());
            let batch = batch.await?;
            for kv in &batch.kvs {
                let Some(name) = search.kind.name_in(kv) else { continue };
                if !names.contains(name) && search.kind.fits(client, kv).await? {
                    names.insert(name.to_owned());
                }
            }
            let Some(last) = batch.kvs.last().filter(|_| batch.more) else { break };
            position = after(&last.key);
            tokio::task::yield_now().await;
        }
    }
    Ok(json!({ "names": names, "next": null }))
}

impl RecipeKind {
    /// Returns the name of the recipe to which a key may belong.
    pub(super) fn name_in(self, kv: &KeyValue) -> Option<&str> {
        let folder = match self {
            Self::Jobs => before_sequence(&kv.key)?.strip_suffix(jobs::PAYLOAD.as_bytes())?,
            Self::Schedules => kv.key.strip_suffix(LAST.as_bytes())?,
            Self::Shards if kv.lease == 0 => return None,
            Self::Shards => {
                let slash = kv.key.iter().rposition(|byte| *byte == b'/')?;
                kv.key[..=slash].strip_suffix(REPLICAS.as_bytes())?
            }
        };
        str::from_utf8(folder).ok()?.strip_suffix('/')
    }

    /// Returns whether the value of such a key is that of the recipe.
    async fn fits(self, client: &Client, kv: &KeyValue) -> Result<bool, Failure> {
        let value = client.get(Range::key(kv.key.clone()).local()).await?.unwrap_or_default().value;
        Ok(match self {
            Self::Jobs => true,
            Self::Schedules => bookkeeping::is_marked(&value) && parsed(&value).is_some(),
            Self::Shards => parsed(&value).is_some(),
        })
    }
}

/// Returns the next key to examine. A backlog of jobs is passed at once.
fn after(key: &[u8]) -> Bytes {
    let kinds =
        [jobs::PAYLOAD, jobs::READY, jobs::TAKEN, jobs::LATER, jobs::DEAD, jobs::labels::LABEL];
    match before_sequence(key).filter(|it| kinds.iter().any(|kind| it.ends_with(kind.as_bytes()))) {
        Some(start) => jobs::range(start, "").1,
        None => key_after(key),
    }
}

/// Returns the start of a key that ends like the id of a job.
fn before_sequence(key: &[u8]) -> Option<&[u8]> {
    let (start, id) = key.split_last_chunk::<SEQUENCE_SIZE>()?;
    let is_id = id[0].is_ascii_digit() && id.iter().all(|it| it.is_ascii_digit() || *it == b'-');
    is_id.then_some(start)
}

/// The keys of one read, and the reads of one call. They take a fraction of a second.
const BATCH_MAX: i64 = 1000;
const BATCHES_MAX: usize = 50;
