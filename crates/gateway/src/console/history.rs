//! The calls that read the history: revisions, single changes, and differences.

use futures_util::TryStreamExt as _;
use quorate::KeyValue;
use quorate::history::{At, Change, ChangeKind, Difference};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::failure::Failure;
use super::selection::{ChangeReader, Point, RevisionSummary, Selection, Subject, Tally};
use super::vantage::Vantage;
use super::visitor::Visitor;
use super::wire::{self, Binary};

/// Returns a page of revisions with their counts, the newest first, and the `until` of the next
/// page. A page may be empty although more follow.
pub(super) async fn revisions(
    vantage: &Vantage,
    visitor: &Visitor,
    selection: Selection,
) -> Result<Value, Failure> {
    let mut reader = selection.read(visitor).await?;
    let mut rows = Vec::new();
    let mut examined = 0;
    while rows.len() < CHANGES_MAX
        && examined < EXAMINED_MAX
        && let Some(revision) = reader.next_revision().await?
    {
        examined += revision.tally.count();
        if selection.includes(&revision) {
            let RevisionSummary { change, tally } = revision;
            rows.push(json!({ "change": describe_change(&change), "tally": tally.describe() }));
        }
    }
    Ok(json!({ "rows": rows, "next": reader.revision(), "compacted": vantage.compacted().await }))
}

/// Counts all selected revisions and their changes.
pub(super) async fn totals(visitor: &Visitor, selection: Selection) -> Result<Value, Failure> {
    let mut reader = selection.read(visitor).await?;
    let mut tally = Tally::default();
    let mut count = 0_u64;
    let mut range = None;
    while let Some(summary) = reader.next_revision().await? {
        if selection.includes(&summary) {
            let revision = summary.change.revision;
            range.get_or_insert([revision; 2])[0] = revision;
            count += 1;
            tally.add(summary.tally);
        }
    }
    Ok(json!({ "count": count, "range": range, "tally": tally.describe() }))
}

#[derive(Deserialize)]
pub(super) struct HistoryPage {
    #[serde(flatten)]
    subject: Subject,
    after: Option<Point>,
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
    vantage: &Vantage,
    visitor: &Visitor,
    page: HistoryPage,
) -> Result<Value, Failure> {
    let until = page.from.map(|from| Point::Revision(from.revision));
    let mut reader = ChangeReader::open(visitor, &page.subject, page.after, until).await?;
    let mut changes = Vec::new();
    let mut next = None;
    let mut cursor = PageCursor::default();
    while let Some(change) = reader.next_change().await? {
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
    Ok(json!({ "changes": changes, "next": next, "compacted": vantage.compacted().await }))
}

fn describe_change(change: &Change) -> Value {
    let excerpt = |kv: &KeyValue| wire::excerpt(&kv.value, EXCERPT_SIZE_MAX);
    json!({
        "kind": name_of(change.kind()),
        "key": wire::binary(&change.key),
        "revision": change.revision,
        "time": change.time.map(wire::time),
        "user": change.user,
        "before": change.before.as_ref().map(excerpt),
        "after": change.after.as_ref().map(excerpt),
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Comparison {
    #[serde(flatten)]
    subject: Subject,
    from: Point,
    /// `None` for the present.
    to: Option<Point>,
    /// The `next` of the previous page. Without it, all keys that differ are counted.
    start: Option<Binary>,
    /// Whether a program reads the page, which then is longer and has whole values.
    #[serde(default)]
    is_whole: bool,
}

/// Returns a page of the keys that differ between two points, and their revisions.
pub(super) async fn diff(visitor: &Visitor, comparison: Comparison) -> Result<Value, Failure> {
    let Comparison { subject, from, to, start, is_whole } = comparison;
    let client = &visitor.client;
    let from = from.revision(client).await?;
    let to = client.revision_at(to.map_or(At::Now, Into::into)).await?;
    let count_max = if is_whole { WHOLE_DIFFERENCES_MAX } else { DIFFERENCES_MAX };
    let value_size_max = if is_whole { usize::MAX } else { EXCERPT_SIZE_MAX };
    let mut tally = start.is_none().then(Tally::default);
    let start = start.unwrap_or_default().0;
    let mut differences = Vec::new();
    let mut size = 0;
    let mut next = None;
    for span in subject.spans(visitor) {
        let Some(span) = span.from(&start) else { continue };
        // In the direction of an undo, a difference says whether the undo would skip its key.
        let mut backwards = client.diff(span.keys(), to, from).stream();
        while (next.is_none() || tally.is_some())
            && let Some(mut difference) = backwards.try_next().await?
        {
            std::mem::swap(&mut difference.before, &mut difference.after);
            let Difference { key, before, after, .. } = &difference;
            if let Some(tally) = &mut tally {
                let size = after.as_ref().map(|kv| kv.value.len());
                tally.add(Tally::one(difference.kind(), key, size));
            }
            if differences.len() < count_max && size < PAGE_SIZE_MAX {
                let sizes = before.iter().chain(after).map(|kv| kv.value.len().min(value_size_max));
                size += key.len() + sizes.sum::<usize>();
                differences.push(describe_difference(&difference, value_size_max));
            } else {
                next.get_or_insert_with(|| wire::binary(key));
            }
        }
    }
    Ok(json!({
        "differences": differences,
        "from": from,
        "to": to,
        "next": next,
        "isComplete": next.is_none(),
        "tally": tally.as_ref().map(Tally::describe),
    }))
}

fn describe_difference(difference: &Difference, size_max: usize) -> Value {
    let excerpt = |kv: &KeyValue| wire::excerpt(&kv.value, size_max);
    json!({
        "kind": name_of(difference.kind()),
        "key": wire::binary(&difference.key),
        "before": difference.before.as_ref().map(excerpt),
        "after": difference.after.as_ref().map(excerpt),
        "isSkipped": difference.is_skipped(),
        "isBookkeeping": difference.is_bookkeeping,
        "hasLeaseEnded": difference.has_lease_ended,
    })
}

fn name_of(kind: ChangeKind) -> &'static str {
    match kind {
        ChangeKind::Created => "created",
        ChangeKind::Updated => "updated",
        ChangeKind::Deleted => "deleted",
    }
}

/// The changes or revisions of one page.
const CHANGES_MAX: usize = 50;

/// A page ends with the revision in which it has read so many changes. They take about a second.
const EXAMINED_MAX: u64 = 100_000;

/// The keys of one page of a comparison, for a person and for a program, and their bytes.
const DIFFERENCES_MAX: usize = 100;
const WHOLE_DIFFERENCES_MAX: usize = 10_000;
const PAGE_SIZE_MAX: usize = 4 << 20;

/// The part of each value that is shown. It bounds a response to a few megabytes.
const EXCERPT_SIZE_MAX: usize = 16 << 10;
