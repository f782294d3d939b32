//! The calls about keys: the tree, and reading and changing one key.
//!
//! Reads use the member's own state after it has caught up. So they also work without a quorum, and
//! then report that they may be stale.

use quorate::api::TxnOp;
use quorate::{Client, Range, mod_revision};
use quorate_kv_api::key_after;
use serde::Deserialize;
use serde_json::{Value, json};

use super::failure::Failure;
use super::spans::{end_of, readable_spans};
use super::visitor::Visitor;
use super::wire::{self, Binary};

#[derive(Deserialize)]
pub(super) struct Listing {
    prefix: Binary,
    /// Empty for a flat list.
    #[serde(default)]
    separator: Binary,
    /// The `next` of the previous page.
    #[serde(default)]
    from: Binary,
}

/// Returns a page of the keys and folders directly below a prefix. It seeks past each folder, so
/// its time does not depend on the number of keys in them.
pub(super) async fn children(visitor: &Visitor, listing: Listing) -> Result<Value, Failure> {
    let Listing { prefix: Binary(prefix), separator: Binary(separator), from } = listing;
    let is_current = visitor.client.catch_up().await?.is_current;
    let mut entries = Vec::new();
    // Everything before it is listed; `None` after the last possible key.
    let mut position = Some(from.0);
    for span in readable_spans(visitor, &prefix) {
        while let Some(rest) = position.as_ref().and_then(|position| span.from(position)) {
            let batch = rest.range().limit(BATCH_MAX).keys_only().without_count();
            let batch = visitor.client.range(batch).await?;
            for kv in &batch.kvs {
                if position.as_ref().is_none_or(|position| kv.key < position) {
                    continue;
                }
                if entries.len() == ENTRIES_MAX {
                    let next = wire::binary(&kv.key);
                    return Ok(
                        json!({ "entries": entries, "next": next, "isCurrent": is_current }),
                    );
                }
                let folder = folder_of(&kv.key, prefix.len(), &separator);
                position = folder.map_or_else(|| Some(key_after(&kv.key)), end_of);
                entries.push(json!({
                    "key": wire::binary(folder.unwrap_or(&kv.key)),
                    "isFolder": folder.is_some(),
                    "hasLease": folder.is_none() && kv.lease != 0,
                }));
            }
            if !batch.more {
                break;
            }
        }
    }
    Ok(json!({ "entries": entries, "next": null, "isCurrent": is_current }))
}

/// Counts the keys with a prefix that the visitor may read.
pub(super) async fn count(visitor: &Visitor, listing: Listing) -> Result<Value, Failure> {
    visitor.client.catch_up().await?;
    let mut count = 0;
    for span in readable_spans(visitor, &listing.prefix.0) {
        count += visitor.client.range(span.range().count_only()).await?.count;
    }
    Ok(json!(count))
}

#[derive(Deserialize)]
pub(super) struct Lookup {
    key: Binary,
    /// The mod revision whose value the page already has.
    #[serde(default)]
    known: i64,
}

/// Returns a key with its value; `null` if it does not exist.
pub(super) async fn get(client: &Client, lookup: Lookup) -> Result<Value, Failure> {
    let is_current = client.catch_up().await?.is_current;
    let Some(kv) = client.get(Range::key(lookup.key.0).local()).await? else {
        return Ok(Value::Null);
    };
    let is_known = kv.mod_revision == lookup.known;
    Ok(json!({
        "value": wire::excerpt(&kv.value, if is_known { 0 } else { VALUE_SIZE_MAX }),
        "created": kv.create_revision,
        "modified": kv.mod_revision,
        "version": kv.version,
        "lease": wire::lease(kv.lease),
        "isCurrent": is_current,
    }))
}

#[derive(Deserialize)]
pub(super) struct Edit {
    key: Binary,
    #[serde(default)]
    value: Binary,
    /// The mod revision that the user has seen; 0 if the key did not exist.
    seen: i64,
}

/// Sets the value of a key that is unchanged. The key keeps its lease and its time to live.
pub(super) async fn put(client: &Client, edit: Edit) -> Result<Value, Failure> {
    let key = edit.key.0.clone();
    let put = quorate::put_keeping_expiry(key.clone(), edit.value.0.clone());
    let mut done = if_unchanged(client, edit, put).await?;
    // The value is stored, whatever becomes of this read.
    done["keptExpiry"] = json!(client.describe_expiry(key).await.unwrap_or(None));
    Ok(done)
}

/// Deletes a key that is unchanged.
pub(super) async fn delete(client: &Client, edit: Edit) -> Result<Value, Failure> {
    let delete = quorate::delete(edit.key.0.clone());
    if_unchanged(client, edit, delete.into()).await
}

async fn if_unchanged(client: &Client, edit: Edit, change: TxnOp) -> Result<Value, Failure> {
    let is_unchanged = mod_revision(edit.key.0).equals(edit.seen);
    let done = client.txn().when(is_unchanged).then(change).commit().await?;
    match done.succeeded {
        true => Ok(json!({ "revision": done.header.revision })),
        false => Err(Failure::conflict()),
    }
}

/// Returns a key up to the end of the first separator after its prefix.
fn folder_of<'a>(key: &'a [u8], prefix_size: usize, separator: &[u8]) -> Option<&'a [u8]> {
    if separator.is_empty() {
        return None;
    }
    let offset = key[prefix_size..].windows(separator.len()).position(|it| it == separator)?;
    Some(&key[..prefix_size + offset + separator.len()])
}

/// The entries of one page.
const ENTRIES_MAX: usize = 100;

/// The keys of one read. All but the first are wasted if they are in one folder.
const BATCH_MAX: i64 = 16;

/// The part of a value that the console shows. This is more than members accept by default.
const VALUE_SIZE_MAX: usize = 2 << 20;
