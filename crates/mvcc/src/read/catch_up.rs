//! Reads the events of a watch that is behind from `history`.
//!
//! That table has the changes of all keys. If few of the first ones are wanted, the watch lists the
//! revisions of its own keys instead, as a page of the history does.

use std::ops::Range;
use std::sync::Arc;

use quorate_kv_api::{WatchPosition, WatchQuery};

use crate::budget::Budget;
use crate::history::changes::revisions_of;
use crate::keys::record::{Revision, decode_history};
use crate::keys::source::Source as _;
use crate::watch::collect::{BatchBuilder, WatchView};
use crate::{HISTORY, StoreError};

/// Offers the changes of `rest` to `collector`, until that is full or about `records_max` are read.
/// Returns the position up to which all were offered.
pub(super) fn catch_up(
    view: &Arc<WatchView>,
    query: &WatchQuery,
    mut rest: Range<WatchPosition>,
    records_max: usize,
    collector: &mut BatchBuilder<'_>,
) -> Result<WatchPosition, StoreError> {
    let sampled = SAMPLED_RECORDS.min(records_max / 4);
    rest.start = offer(view, rest.clone(), &mut Budget::exactly(sampled), collector)?;
    if rest.is_empty() || collector.has_refused() {
        return Ok(rest.start);
    }
    let mut budget = Budget::exactly(records_max - sampled);
    let revisions_left = usize::try_from(rest.end.revision - rest.start.revision).unwrap_or(0);
    let mut listed = None;
    if collector.event_count() * SPARSE_PART <= sampled {
        // A list that turns out too long costs a quarter of the scan that follows it.
        listed = revisions_of(&view.0, &query.span, revisions_left.min(records_max) / 4)?;
    }
    let Some(mut revisions) = listed else { return offer(view, rest, &mut budget, collector) };
    // `versions` may have lost a deletion at the compact revision, which can only be the first one.
    revisions.insert(rest.start.revision);
    for revision in revisions.range(rest.start.revision..rest.end.revision) {
        let own = WatchPosition::at(*revision).max(rest.start)..WatchPosition::at(revision + 1);
        let reached = offer(view, own.clone(), &mut budget, collector)?;
        if reached < own.end {
            return Ok(reached);
        }
    }
    Ok(rest.end)
}

/// Offers changes until the budget is spent, but splits no revision that has events for that.
/// Returns the position of the first change that was not taken.
fn offer(
    view: &Arc<WatchView>,
    Range { start, end }: Range<WatchPosition>,
    budget: &mut Budget,
    collector: &mut BatchBuilder<'_>,
) -> Result<WatchPosition, StoreError> {
    let records = Revision::new(start.revision, start.event)..Revision::new(end.revision, 0);
    for row in view.0.history_scan(records)? {
        let (key, record) = row?;
        let corrupt = |detail| StoreError::corrupt(HISTORY, &key, detail);
        let at = Revision::from_key(&key).map_err(corrupt)?;
        let here = WatchPosition { revision: at.main, event: at.sub };
        if budget.is_spent() && !collector.has_begun(at.main) {
            return Ok(here);
        }
        budget.spend(record.len());
        if !collector.offer(at, &decode_history(at, record)?, || Ok(view.clone()))? {
            return Ok(here);
        }
    }
    Ok(end)
}

/// So many records show whether the keys of a watch are among the busy ones.
const SAMPLED_RECORDS: usize = 64;

/// They are not if at most one of so many records is an event.
const SPARSE_PART: usize = 16;
