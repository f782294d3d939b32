//! The call that waits for events.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::SelectAll;
use quorate::Event;
use quorate::api::EventType;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::failure::Failure;
use super::spans::requested_spans;
use super::visitor::Visitor;
use super::wire::{self, Binary};

#[derive(Deserialize)]
pub(super) struct WatchParams {
    prefix: Binary,
    /// The `next` of the previous response; 0 to get the next revision at once.
    from: i64,
    /// Its `positions`: the next revision for each part of the prefix that the visitor may read.
    #[serde(default)]
    positions: Vec<i64>,
}

/// Waits for events, and returns the newest of them and the number of the others.
pub(super) async fn watch(visitor: &Visitor, watching: WatchParams) -> Result<Value, Failure> {
    let WatchParams { prefix, from, mut positions } = watching;
    let spans = requested_spans(visitor, &prefix.0);
    if from <= 0 {
        let next = visitor.client.watch(spans[0].watch()).await?.next_revision();
        return Ok(json!({ "events": [], "skipped": 0, "next": next, "positions": [] }));
    }
    positions.resize(spans.len(), from);
    let mut responses = SelectAll::new();
    for (index, span) in spans.iter().enumerate() {
        // Progress notifications move a position along, so that it is not compacted while idle.
        let watch = span.watch().from_revision(positions[index]).progress_notify(WAIT_MAX / 2);
        responses.push(visitor.client.watch(watch).await?.stream().map(move |it| (index, it)));
    }
    let mut deadline = Instant::now() + WAIT_MAX;
    let mut events = VecDeque::new();
    let mut skipped = 0_u64;
    while Instant::now() < deadline
        && let Ok(Some((index, response))) = timeout_at(deadline, responses.next()).await
    {
        let response = response?;
        let last = response.events.last().map_or(response.header.revision, Event::revision);
        positions[index] = positions[index].max(last + 1);
        deadline = deadline.min(Instant::now() + GATHERING);
        for event in &response.events {
            if events.len() == EVENTS_MAX {
                events.pop_front();
                skipped += 1;
            }
            events.push_back(event.clone());
        }
    }
    // An idle part beside a busy one gets no notification.
    let newest = positions.iter().copied().max().unwrap_or(from);
    for (span, position) in spans.iter().zip(&mut positions) {
        if *position < newest {
            let history = visitor.client.history(span.keys()).after(position.saturating_sub(1));
            let first = history.until(newest - 1).stream().next().await.transpose()?;
            *position = first.map_or(newest, |change| change.revision);
        }
    }
    events.make_contiguous().sort_by_key(Event::revision);
    let events: Value = events.iter().map(describe_event).collect();
    let next = positions.iter().min();
    Ok(json!({ "events": events, "skipped": skipped, "next": next, "positions": positions }))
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

/// The longest wait for an event. It is shorter than the timeouts of the pages and of proxies.
const WAIT_MAX: Duration = Duration::from_secs(15);

/// The wait for further events after the first. It limits the calls of a page to five a second.
const GATHERING: Duration = Duration::from_millis(200);

/// The events in one response. A person cannot read more.
const EVENTS_MAX: usize = 100;

/// Enough of a value for one line, and for the type and name of a Kubernetes object.
const EXCERPT_SIZE_MAX: usize = 512;
