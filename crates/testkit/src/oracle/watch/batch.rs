//! Checks of one watch response: events between two positions.

use prost::Message;
use quorate_kv_api::{Event, EventType, KeyValue, WatchBatch, WatchPosition, WatchQuery};

use super::LogFacts;
use crate::oracle::model::ModelChange;
use crate::timeline::difference;
use crate::violation::Violation;

/// Checks a response against the changes of the model.
pub(super) fn check(
    query: &WatchQuery,
    batch: &WatchBatch,
    truth: &LogFacts<'_>,
) -> Result<(), Violation> {
    check_bounds(query, batch, truth)?;
    let end = WatchPosition::at(batch.revision + 1);
    if batch.events.is_empty() {
        // The response says that no events are left up to its revision. If the store is further,
        // the watch may have advanced to any position within the next revision.
        let passed = truth.between(query.from, end.max(batch.next)).iter();
        let mut left = passed.filter(|change| wants(query, change));
        // The response does not contain the revision of the store.
        let left = left.find(|change| !truth.may_be_gone(change, truth.revision));
        let expected = query.from.max(end);
        let fits = batch.next >= expected && batch.next.revision == expected.revision;
        if let Some(left) = left {
            return Err(progress(format!("{left:?} is still to be sent")));
        }
        return Violation::unless(fits, "watch-progress", || {
            format!("without events it must continue at {expected:?}")
        });
    }
    check_events(query, batch, truth)?;
    check_fragment(query, batch, truth)
}

/// Checks that a response neither goes back nor goes beyond the revision of the store.
fn check_bounds(
    query: &WatchQuery,
    batch: &WatchBatch,
    truth: &LogFacts<'_>,
) -> Result<(), Violation> {
    let WatchBatch { next, revision, .. } = batch;
    let end = query.from.max(WatchPosition::at(revision + 1));
    let is_ahead = match batch.events.is_empty() {
        true => next.revision > end.revision,
        false => *next > end,
    };
    if *revision < 1 || *revision > truth.revision {
        return Err(progress(format!("the newest revision is {}", truth.revision)));
    }
    if *next < query.from {
        return Err(progress("a watch must not go back".to_owned()));
    }
    if is_ahead {
        return Err(progress("it continues after the revision of the store".to_owned()));
    }
    Ok(())
}

/// Checks that the events are exactly the requested changes in between, in order and with the right
/// content.
fn check_events(
    query: &WatchQuery,
    batch: &WatchBatch,
    truth: &LogFacts<'_>,
) -> Result<(), Violation> {
    let due = truth.between(query.from, batch.next);
    let mut expected = due.iter().filter(|change| wants(query, change)).peekable();
    for (position, event) in batch.events.iter().enumerate() {
        while expected.peek().is_some_and(|change| {
            !is_of(event, change) && truth.may_be_gone(change, batch.revision)
        }) {
            expected.next();
        }
        match expected.next() {
            Some(change) if is_of(event, change) => {
                check_content(query, event, change, batch, truth)?;
            }
            other => return Err(explain(query, batch, (position, other), truth)),
        }
    }
    match expected.find(|change| !truth.may_be_gone(change, batch.revision)) {
        None => Ok(()),
        Some(missing) => Err(Violation::new("watch-reliable", format!("{missing:?} is missing"))),
    }
}

/// Describes what is wrong with the event at a position where another one, or none, was expected.
fn explain(
    query: &WatchQuery,
    batch: &WatchBatch,
    (index, expected): (usize, Option<&ModelChange>),
    truth: &LogFacts<'_>,
) -> Violation {
    let event = &batch.events[index];
    let Some(change) = truth.changes.iter().find(|change| is_of(event, change)) else {
        return Violation::new("watch-event", format!("{event:?} never happened"));
    };
    let position = WatchPosition { revision: change.at.0, event: change.at.1 };
    if !wants(query, change) {
        return Violation::new("watch-filter", format!("{event:?} was not requested"));
    }
    // One transaction may change a key several times.
    let alike = |event: &&Event| is_of(event, change);
    let delivered = batch.events[..=index].iter().filter(alike).count();
    let happened = truth.changes.iter().filter(|change| is_of(event, change)).count();
    if position < query.from || delivered > happened {
        return Violation::new("watch-unique", format!("{event:?} was sent before"));
    }
    if position >= batch.next {
        return Violation::new("watch-unique", format!("{event:?} will be sent again"));
    }
    let comes_later =
        |due: &ModelChange| batch.events[index..].iter().any(|event| is_of(event, due));
    if expected.is_some_and(comes_later) {
        return Violation::new("watch-order", format!("{event:?} comes before {expected:?}"));
    }
    Violation::new("watch-reliable", format!("{expected:?} is missing before {event:?}"))
}

fn check_content(
    query: &WatchQuery,
    event: &Event,
    change: &ModelChange,
    batch: &WatchBatch,
    truth: &LogFacts<'_>,
) -> Result<(), Violation> {
    let deletion =
        || KeyValue { key: change.key.clone(), mod_revision: change.at.0, ..KeyValue::default() };
    let expected = change.now.clone().unwrap_or_else(deletion);
    let same = event.kv == expected && event.is_create() == change.is_create();
    Violation::unless(same, "watch-event", || {
        difference(&Some(event.kv.clone()), &Some(expected))
    })?;
    let before = change.before.as_ref().filter(|_| query.prev_kv && !change.is_create());
    let compacted = truth.was_compacted_at(change.at.0, batch.revision);
    let fits = event.prev_kv.as_ref() == before || (event.prev_kv.is_none() && compacted);
    Violation::unless(fits, "watch-prev-kv", || {
        let expected = before.cloned();
        format!("{}: the key before {event:?}", difference(&event.prev_kv, &expected))
    })
}

/// Checks that events of one revision are not split, unless the query permits fragments and the
/// response is marked as one.
fn check_fragment(
    query: &WatchQuery,
    batch: &WatchBatch,
    truth: &LogFacts<'_>,
) -> Result<(), Violation> {
    let Some(last) = batch.events.last() else { return Ok(()) };
    let rest = truth.between(batch.next, WatchPosition::at(last.revision() + 1));
    let is_cut = rest.iter().any(|change| wants(query, change));
    let fail = |detail: String| Err(Violation::new("watch-atomic", detail));
    match query.fragment_bytes {
        _ if batch.fragment != is_cut => {
            fail(format!("revision {} continues: {is_cut}", last.revision()))
        }
        None if is_cut => fail(format!("revision {} is split", last.revision())),
        Some(limit) => {
            let size: u64 = batch.events.iter().map(|event| event.encoded_len() as u64).sum();
            let fits = size <= limit || batch.events.len() == 1;
            if fits { Ok(()) } else { fail(format!("{size} bytes of {limit} allowed")) }
        }
        None => Ok(()),
    }
}

/// Returns whether the event belongs to this change, whatever its content.
fn is_of(event: &Event, change: &ModelChange) -> bool {
    let kind = if change.now.is_some() { EventType::Put } else { EventType::Delete };
    event.r#type == i32::from(kind) && event.revision() == change.at.0 && event.kv.key == change.key
}

fn wants(query: &WatchQuery, change: &ModelChange) -> bool {
    let wanted = if change.now.is_some() { query.puts } else { query.deletes };
    wanted && query.span.contains(&change.key)
}

fn progress(detail: String) -> Violation {
    Violation::new("watch-progress", detail)
}
