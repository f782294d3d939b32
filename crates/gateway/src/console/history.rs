//! The calls about the history of keys: their history, differences, and undoing changes.

use std::time::{Duration, UNIX_EPOCH};

use futures_util::{StreamExt, TryStreamExt as _};
use quorate::history::{At, Change, ChangeKind, Difference, Keys};
use quorate::{Client, KeyValue, Operator};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::failure::Failure;
use super::wire::{self, Binary};

/// One key, or all keys with a prefix.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Subject {
    key: Binary,
    is_prefix: bool,
}

impl Subject {
    fn keys(self) -> Keys {
        match self.key.0 {
            key if !self.is_prefix => Keys::key(key),
            prefix if prefix.is_empty() => Keys::all(),
            prefix => Keys::prefix(prefix),
        }
    }
}

#[derive(Deserialize)]
pub(super) struct HistoryPage {
    #[serde(flatten)]
    subject: Subject,
    /// The `next` of the previous page.
    from: Option<PageCursor>,
}

/// A position in the history: a revision, without its first `skip` changes.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct PageCursor {
    revision: i64,
    skip: u32,
}

/// Returns a page of changes, the newest first.
pub(super) async fn history(
    operator: &Operator,
    client: &Client,
    page: HistoryPage,
) -> Result<Value, Failure> {
    let until = page.from.map_or(At::Now, |from| At::Revision(from.revision));
    let mut stream = client.history(page.subject.keys()).until(until).newest_first().stream();
    let mut changes = Vec::new();
    let mut next = None;
    let mut cursor = PageCursor::default();
    while let Some(change) = stream.try_next().await? {
        cursor = match change.revision {
            revision if revision == cursor.revision => {
                PageCursor { skip: cursor.skip + 1, ..cursor }
            }
            revision => PageCursor { revision, skip: 0 },
        };
        if page.from.is_some_and(|from| cursor.revision == from.revision && cursor.skip < from.skip)
        {
            continue;
        }
        if changes.len() == CHANGES_MAX {
            next = Some(cursor);
            break;
        }
        changes.push(describe_change(&change));
    }
    let compacted = operator.metrics().store.map_or(0, |store| store.compact_revision.max(0));
    Ok(json!({ "changes": changes, "next": next, "compacted": compacted }))
}

fn describe_change(change: &Change) -> Value {
    let kind = match change.kind() {
        ChangeKind::Created => "created",
        ChangeKind::Updated => "updated",
        ChangeKind::Deleted => "deleted",
    };
    let time = change.time.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    json!({
        "kind": kind,
        "key": wire::binary(&change.key),
        "revision": change.revision,
        "time": time.map(|time| time.as_secs_f64() * 1000.0),
        "user": change.user,
        "before": change.before.as_ref().map(excerpt),
        "after": change.after.as_ref().map(excerpt),
    })
}

#[derive(Deserialize)]
pub(super) struct Comparison {
    #[serde(flatten)]
    subject: Subject,
    from: i64,
    /// `None` for the present.
    to: Option<i64>,
}

/// Returns the first keys that differ between two revisions, and the second revision.
pub(super) async fn diff(client: &Client, comparison: Comparison) -> Result<Value, Failure> {
    let to = client.revision_at(comparison.to.map_or(At::Now, At::Revision)).await?;
    // In the direction of an undo, a difference says whether the undo would skip its key.
    let backwards = client.diff(comparison.subject.keys(), to, comparison.from).stream();
    let describe = |difference: Difference| {
        json!({
            "key": wire::binary(&difference.key),
            "before": difference.after.as_ref().map(excerpt),
            "after": difference.before.as_ref().map(excerpt),
            "isSkipped": difference.is_skipped(),
            "isBookkeeping": difference.is_bookkeeping,
            "hasLeaseEnded": difference.has_lease_ended,
        })
    };
    let mut differences: Vec<Value> =
        backwards.take(DIFFERENCES_MAX + 1).map_ok(describe).try_collect().await?;
    let is_complete = differences.len() <= DIFFERENCES_MAX;
    differences.truncate(DIFFERENCES_MAX);
    Ok(json!({ "differences": differences, "to": to, "isComplete": is_complete }))
}

#[derive(Deserialize)]
pub(super) struct Undo {
    #[serde(flatten)]
    subject: Subject,
    at: i64,
    /// The revision up to which the user has seen the changes.
    seen: i64,
}

/// Returns keys to an earlier revision, unless they have changed unseen.
pub(super) async fn restore(client: &Client, undo: Undo) -> Result<Value, Failure> {
    let client = client.with_timeout(RESTORE_TIMEOUT);
    let restored = client.restore_if_unchanged(undo.subject.keys(), undo.at, undo.seen).await?;
    let changed = restored.put + restored.deleted;
    Ok(json!({ "revision": restored.revision, "changed": changed, "skipped": restored.skipped }))
}

fn excerpt(kv: &KeyValue) -> Value {
    wire::excerpt(&kv.value, EXCERPT_SIZE_MAX)
}

/// The changes of one page, and the keys of one comparison.
const CHANGES_MAX: usize = 50;
const DIFFERENCES_MAX: usize = 100;

/// The part of each value that is compared. It bounds a response to a few megabytes.
const EXCERPT_SIZE_MAX: usize = 16 << 10;

/// Enough for many keys, and shorter than the timeout of every call.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(20);
