//! The calls of the store and the changes of its keys. Only a traced run records them.

use quorate::Error;
use quorate_kv_api::protocol::Response;
use quorate_kv_api::{KeySpan, WatchQuery};

use super::executor::now;
use super::journal::JOURNAL;
use super::machines::{self, MachineKind};
use crate::rng::nanos;
use crate::timeline::calls::{describe_keys, describe_response};
use crate::timeline::{LogLine, words};

#[derive(Default)]
pub(super) struct StoreEvents {
    pub(super) all: Vec<StoreEvent>,
    /// The last revision whose changes are recorded.
    revision: i64,
}

pub(super) struct StoreEvent {
    pub(super) line: LogLine,
    /// The key of a change; `None` for a call.
    pub(super) key: Option<String>,
    /// That of a change, or of the response to a write.
    pub(super) revision: Option<i64>,
}

/// Returns the position of the event.
pub(super) fn begin_call(machine: usize, text: &str) -> Option<usize> {
    with_events(|events| {
        let line = line(machine, format!("store: {text}"));
        events.all.push(StoreEvent { line, key: None, revision: None });
        events.all.len() - 1
    })
}

pub(super) fn end_call(
    position: Option<usize>,
    result: &Result<Response, Error>,
    is_write: bool,
    is_lost: bool,
) {
    let Some(position) = position else { return };
    let text = match result {
        Ok(Response::Command(response)) => describe_response(response),
        Ok(Response::Range(found)) => describe_keys(&found.kvs, found.count),
        Ok(_) => "done".to_owned(),
        Err(error) => error.to_string(),
    };
    with_events(|events| {
        let event = &mut events.all[position];
        event.line.text += &format!(" -> {}{text}", if is_lost { "LOST: " } else { "" });
        let header = result.as_ref().ok().and_then(Response::header);
        event.revision = header.filter(|_| is_write).map(|header| header.revision);
    });
}

/// Records the new changes before a compaction takes them. It has no effect on the run.
pub(super) fn follow_changes() {
    let Some(mut last) = with_events(|events| events.revision) else { return };
    for machine in machines::of_kind(MachineKind::Replica) {
        let Some(reader) = machines::replica(machine).and_then(|it| it.reader()) else { continue };
        let mut query = WatchQuery::new(
            KeySpan::From(Default::default()),
            reader.compact_revision().max(last + 1),
        );
        while query.from.revision <= reader.revision()
            && let Ok(batch) = reader.watch_now(&query)
        {
            query.from = batch.next;
            last = batch.next.revision - 1;
            let changes = batch.events.into_iter().map(|event| {
                let key = words::long_bytes(&event.kv.key);
                let revision = event.kv.mod_revision;
                let text = match event.kv.version {
                    0 => format!("revision {revision}: {key} is deleted"),
                    _ => format!(
                        "revision {revision}: {key} = {}",
                        words::long_bytes(&event.kv.value)
                    ),
                };
                StoreEvent { line: line(machine, text), key: Some(key), revision: Some(revision) }
            });
            with_events(|events| events.all.extend(changes));
        }
    }
    with_events(|events| events.revision = last);
}

fn line(machine: usize, text: String) -> LogLine {
    LogLine { member: machine as u64 + 1, at: nanos(now()), text }
}

fn with_events<T>(work: impl FnOnce(&mut StoreEvents) -> T) -> Option<T> {
    JOURNAL.with_borrow_mut(|journal| journal.trace.is_some().then(|| work(&mut journal.store)))
}
