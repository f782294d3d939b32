//! The calls of the store and the changes of its keys. Only a traced run records them.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate::Error;
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::kept::OWNED_PREFIX;
use quorate_kv_api::{
    Command, CommandResponse, KeySpan, KeyValue, Query, Response, WatchPosition, WatchQuery, jobs,
    prefix_end,
};

use super::executor::{ProcessId, now};
use super::journal::JOURNAL;
use super::machines::{self, MachineKind};
use super::store_texts;
use crate::rng::nanos;
use crate::timeline::{LogLine, words};

#[derive(Default)]
pub(super) struct StoreEvents {
    pub(super) all: Vec<StoreEvent>,
    /// The last revision whose changes are recorded.
    revision: i64,
    /// The idempotency keys of all requests.
    results: BTreeSet<Bytes>,
    /// Where each watch goes on. A query from another position begins a new one.
    watches: Vec<(CallOrigin, KeySpan, WatchPosition)>,
}

pub(super) struct StoreEvent {
    pub(super) line: LogLine,
    pub(super) kind: StoreEventKind,
    /// When a call has ended.
    pub(super) end: Option<u64>,
}

pub(super) enum StoreEventKind {
    Change {
        key: Bytes,
        revision: i64,
        /// That of the new value; zero after a deletion.
        lease: i64,
    },
    Write {
        /// The keys that it names.
        spans: Vec<KeySpan>,
        /// Those that it may have written. There are none if it was refused or repeated, or if its
        /// outcome is unknown.
        revisions: Vec<i64>,
        /// Its comparisons as text, if its response can name the one that has failed.
        conditions: Vec<String>,
    },
    Read(Vec<KeySpan>),
    /// The start or the end of a watch.
    Watch(KeySpan),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct CallOrigin {
    /// The process of the client.
    pub(super) process: ProcessId,
    /// The machine for which it calls. A gateway calls for others.
    pub(super) caller: usize,
}

/// Returns the position of the event.
pub(super) fn begin_write(origin: CallOrigin, command: &Command) -> Option<usize> {
    with_events(|events| {
        let receipts = match command {
            Command::Extended(request) => Vec::from_iter(&request.receipt),
            Command::Group(group) => group.requests().flat_map(|own| &own.receipt).collect(),
            _ => Vec::new(),
        };
        let mut spans = spans_of(command);
        for receipt in receipts {
            events.results.insert(receipt.key.clone());
            spans.push(KeySpan::Key(receipt.key.clone()));
        }
        let conditions = match command {
            Command::Extended(own) => own.txn.compare.iter().map(store_texts::condition).collect(),
            _ => Vec::new(),
        };
        let kind = StoreEventKind::Write { spans, revisions: Vec::new(), conditions };
        events.add_call(origin, store_texts::command(command), kind)
    })
}

fn spans_of(command: &Command) -> Vec<KeySpan> {
    let is_of_queue = matches!(command, Command::Job(_));
    let mut spans = Vec::new();
    command.clone().visit_keys(&mut |key, end| {
        // The store completes the keys of jobs, and those that end with a sequence.
        let key = match key.split_last_chunk::<SEQUENCE_SIZE>() {
            Some((start, sequence)) if jobs::revision_of(sequence) == Some(0) => {
                Bytes::copy_from_slice(start)
            }
            _ => key.clone(),
        };
        let is_prefix = is_of_queue || key.ends_with(b"/");
        let end = end.filter(|end| !end.is_empty()).map(|end| end.clone());
        let end = end.or(is_prefix.then(|| prefix_end(&key))).unwrap_or_default();
        spans.push(KeySpan::new(&key, &end));
    });
    spans
}

/// Returns the position of the event.
pub(super) fn begin_read(origin: CallOrigin, query: &Query) -> Option<usize> {
    let found = with_events(|events| {
        let (text, spans) = match query {
            Query::Range(read) => {
                let local = if read.range.serializable { " at one member" } else { "" };
                let span = read.range.span();
                (format!("read {}{local}", store_texts::span(&span)), vec![span])
            }
            Query::ReadTxn(txn) => (store_texts::txn(txn), spans_of(&Command::Txn(txn.clone()))),
            _ => return None,
        };
        Some(events.add_call(origin, text, StoreEventKind::Read(spans)))
    });
    found.flatten()
}

/// Returns the text of a call that has not ended.
pub(super) fn request_of(position: Option<usize>) -> Option<String> {
    with_events(|events| Some(events.all[position?].line.text.clone())).flatten()
}

pub(super) fn end_call(position: Option<usize>, result: &Result<Response, Error>, is_lost: bool) {
    let Some(position) = position else { return };
    with_events(|events| {
        let event = &mut events.all[position];
        let text = match (result, &mut event.kind) {
            (Ok(Response::Command(own)), StoreEventKind::Write { revisions, conditions, .. }) => {
                *revisions = written_revisions(own);
                store_texts::response(own, conditions)
            }
            (Ok(Response::Command(own)), _) => store_texts::response(own, &[]),
            (Ok(Response::Range(found)), _) => {
                let pairs = store_texts::pairs(&found.kvs, found.count);
                format!("{pairs} (revision {})", found.header.revision)
            }
            (Ok(_), _) => "done".to_owned(),
            (Err(Error::Refused(cause)), _) => store_texts::refusal(cause),
            (Err(error), _) => error.to_string(),
        };
        event.end = Some(nanos(now()));
        event.line.text += &format!(" -> {}{text}", if is_lost { "LOST: " } else { "" });
    });
}

/// Notes that the caller has dropped a call, perhaps at a timeout of its own.
pub(super) fn abandon_call(position: Option<usize>) {
    let Some(position) = position else { return };
    with_events(|events| {
        let event = &mut events.all[position];
        let waited = words::duration(nanos(now()) - event.line.at);
        event.line.text += if event.end.is_some() { ", but" } else { " ->" };
        event.line.text += &format!(" the caller has STOPPED WAITING after {waited}");
    });
}

fn written_revisions(response: &CommandResponse) -> Vec<i64> {
    let has_effect = match response {
        CommandResponse::Group(group) => {
            return group.results.iter().filter_map(|result| result.revision()).collect();
        }
        CommandResponse::Extended(own) => !own.is_repeated && own.txn.succeeded,
        CommandResponse::Txn(txn) => txn.succeeded,
        CommandResponse::DeleteRange(own) => own.deleted > 0,
        _ => true,
    };
    Vec::from_iter(has_effect.then(|| response.header().revision))
}

/// Notes that a watch asks for events. That is an event only if the watch is new.
pub(super) fn continue_watch(origin: CallOrigin, query: &WatchQuery) {
    with_events(|events| {
        let watch = (origin, query.span.clone(), query.from);
        if !events.watches.contains(&watch) {
            let span = store_texts::span(&query.span);
            let text = format!("watch {span} from revision {}", query.from.revision);
            events.add_call(origin, text, StoreEventKind::Watch(query.span.clone()));
            events.watches.push(watch);
        }
    });
}

/// Notes where a watch goes on after a response, or why it has ended.
pub(super) fn advance_watch(
    origin: CallOrigin,
    query: &WatchQuery,
    result: &Result<Response, Error>,
) {
    with_events(|events| {
        let watch = (origin, query.span.clone(), query.from);
        let known = events.watches.iter().position(|own| *own == watch);
        match (result, known) {
            (Ok(Response::Watch(update)), Some(known)) => {
                events.watches[known].2 = update.batch.next
            }
            (Ok(_) | Err(Error::TimedOut), _) => {}
            (Err(error), _) => {
                let span = store_texts::span(&query.span);
                let revision = query.from.revision;
                let text = format!("the watch of {span} ends before revision {revision}: {error}");
                events.add_call(origin, text, StoreEventKind::Watch(query.span.clone()));
            }
        }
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
            for event in batch.events {
                with_events(|events| events.add_change(machine, event.kv));
            }
        }
    }
    with_events(|events| events.revision = last);
}

impl StoreEvents {
    fn add_call(&mut self, origin: CallOrigin, text: String, kind: StoreEventKind) -> usize {
        let gateway = match origin.caller == origin.process.machine {
            true => String::new(),
            false => format!(" at {}", machines::name(origin.process.machine)),
        };
        let line = line(origin.caller, format!("store{gateway}: {text}"));
        self.all.push(StoreEvent { line, kind, end: None });
        self.all.len() - 1
    }

    fn add_change(&mut self, machine: usize, kv: KeyValue) {
        if store_texts::is_implied(&kv) {
            return;
        }
        let is_result =
            self.results.contains(&kv.key) || kv.key.starts_with(OWNED_PREFIX.as_bytes());
        let revision = kv.mod_revision;
        let line =
            line(machine, format!("revision {revision}: {}", store_texts::change(&kv, is_result)));
        let kind = StoreEventKind::Change { key: kv.key, revision, lease: kv.lease };
        self.all.push(StoreEvent { line, kind, end: None });
    }
}

fn line(machine: usize, text: String) -> LogLine {
    LogLine { member: machine as u64 + 1, at: nanos(now()), text }
}

fn with_events<T>(work: impl FnOnce(&mut StoreEvents) -> T) -> Option<T> {
    JOURNAL.with_borrow_mut(|journal| journal.trace.is_some().then(|| work(&mut journal.store)))
}
