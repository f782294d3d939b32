//! The calls that plan an undo and carry it out.

use std::time::Duration;

use bytes::Bytes;
use quorate::history::{At, Keys, Restored, Revisions, Undo, UndoPlan};
use quorate::{Client, Error};
use quorate_kv_api::key_after;
use serde::Deserialize;
use serde_json::{Value, json};

use super::failure::Failure;
use super::selection::{ChangeReader, Point, Selection, Tally};
use super::visitor::Visitor;
use super::wire::{self, Binary};

#[derive(Deserialize)]
pub(super) struct PlanRequest {
    #[serde(flatten)]
    selection: Selection,
    /// The first and the last revision of each chosen range. They replace `after` and `until`.
    ranges: Option<Vec<[i64; 2]>>,
}

/// The keys and the revisions that a plan has found.
#[derive(Deserialize)]
struct Target {
    start: Binary,
    end: Binary,
    ranges: Vec<[i64; 2]>,
}

/// Returns what an undo of the selected revisions would do, and the `target` for that call.
pub(super) async fn plan(visitor: &Visitor, request: PlanRequest) -> Result<Value, Failure> {
    let PlanRequest { selection, ranges } = request;
    let client = &visitor.client;
    let chosen = match (ranges, selection.after) {
        (Some(ranges), _) => ranges,
        (None, Some(after)) => {
            let first = after.revision(client).await?.saturating_add(1);
            vec![[first, client.revision_at(selection.until.map_or(At::Now, Into::into)).await?]]
        }
        (None, None) => return Err(Failure::invalid("no revisions are chosen")),
    };
    let (target, count) = find_target(visitor, &selection, chosen).await?;
    let plan = match &target {
        Some(target) => target.undo(client).plan().await.map_err(explained)?,
        None => UndoPlan::default(),
    };
    let all = || target.iter().flat_map(|target| target.ranges.as_flattened()).copied();
    let range = all().min().zip(all().max());
    let target = target.map(|Target { start, end, ranges }| {
        json!({ "start": wire::binary(&start.0), "end": wire::binary(&end.0), "ranges": ranges })
    });
    Ok(json!({
        "target": target,
        "revisions": count,
        "put": plan.put,
        "deleted": plan.deleted,
        "range": range,
        "skipped": plan.skipped.len(),
        "skippedKeys": named(&plan.skipped, NAMED_SKIPPED_MAX),
        "conflictCount": plan.conflicts.len(),
        "conflicts": named(&plan.conflicts, NAMED_CONFLICTS_MAX),
    }))
}

/// Returns the first keys.
fn named(keys: &[Bytes], count_max: usize) -> Value {
    let mut size = 0;
    let first = keys.iter().take(count_max).take_while(|key| {
        size += key.len();
        size <= NAMED_SIZE_MAX
    });
    first.map(|key| wire::binary(key)).collect()
}

fn explained(error: Error) -> Failure {
    let advice = "an undo needs the rights to all keys from its first to its last one, so take one \
                  prefix at a time";
    if error.is_permission_denied() {
        Failure::from(error).with_advice(advice)
    } else {
        error.into()
    }
}

/// Finds the selected revisions and counts them. The target spans only the keys that they have
/// changed, so the undo needs no permission for the others, and does not read them.
async fn find_target(
    visitor: &Visitor,
    selection: &Selection,
    mut chosen: Vec<[i64; 2]>,
) -> Result<(Option<Target>, u64), Failure> {
    let mut ranges: Vec<[i64; 2]> = Vec::new();
    let mut tally = Tally::default();
    let mut count = 0;
    // No revision is read twice.
    let mut read = 0;
    chosen.sort_unstable();
    for [first, last] in chosen {
        let after = Some(Point::Revision(first.saturating_sub(1).max(read)));
        let until = Some(Point::Revision(last));
        let mut reader = ChangeReader::open(visitor, &selection.subject, after, until).await?;
        read = read.max(last);
        // A range may span the revisions of other keys.
        let mut is_open = false;
        while let Some(summary) = reader.next_revision().await? {
            let was_open = std::mem::replace(&mut is_open, selection.includes(&summary));
            match ranges.last_mut() {
                _ if !is_open => continue,
                Some(range) if was_open => range[0] = summary.change.revision,
                _ => ranges.push([summary.change.revision; 2]),
            }
            count += 1;
            tally.add(summary.tally);
        }
        if ranges.len() > RANGES_MAX {
            ranges.sort_unstable();
            let split = ranges[ranges.len() - RANGES_MAX - 1][1];
            let advice = format!("first undo those after revision {split}");
            let cause = format!("the revisions have more than {RANGES_MAX} gaps; {advice}");
            return Err(Failure::invalid(cause));
        }
    }
    let target = tally.keys.map(|(lowest, highest)| Target {
        start: Binary(lowest),
        end: Binary(key_after(&highest)),
        ranges,
    });
    Ok((target, count))
}

impl Target {
    fn undo(&self, client: &Client) -> Undo {
        let revisions: Revisions = self.ranges.iter().map(|&[first, last]| first..=last).collect();
        client.undo(Keys::between(self.start.0.clone(), self.end.0.clone()), revisions)
    }
}

#[derive(Deserialize)]
pub(super) struct UndoRequest {
    target: Target,
    /// `None` refuses the undo if there is a conflict.
    conflicts: Option<ConflictChoice>,
    /// The keys that are overwritten in any case.
    #[serde(default)]
    overwritten: Vec<Binary>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum ConflictChoice {
    Skip,
    Overwrite,
}

pub(super) async fn undo(client: &Client, request: UndoRequest) -> Result<Value, Failure> {
    let undo = request.target.undo(&with_undo_timeout(client).await?);
    let undo = undo.overwrite(request.overwritten.into_iter().map(|key| key.0));
    let undo = match request.conflicts {
        Some(ConflictChoice::Skip) => undo.skip_conflicts(),
        Some(ConflictChoice::Overwrite) => undo.overwrite_conflicts(),
        None => undo,
    };
    Ok(describe(undo.commit().await.map_err(explained)?))
}

/// Returns a handle with time for millions of keys. Without a quorum it fails as soon as any read.
async fn with_undo_timeout(client: &Client) -> Result<Client, Failure> {
    client.revision_at(At::Now).await?;
    Ok(client.with_timeout(UNDO_TIMEOUT))
}

fn describe(restored: Restored) -> Value {
    json!({
        "revision": restored.revision,
        "changed": restored.put + restored.deleted,
        "put": restored.put,
        "deleted": restored.deleted,
        "skipped": restored.skipped,
    })
}

/// The keys that a plan names, and their bytes. They fit into a request of the default size.
const NAMED_CONFLICTS_MAX: usize = 1000;
const NAMED_SKIPPED_MAX: usize = 100;
const NAMED_SIZE_MAX: usize = 256 << 10;

/// So many ranges fit into a request of the default size.
const RANGES_MAX: usize = 50_000;

const UNDO_TIMEOUT: Duration = Duration::from_mins(2);
