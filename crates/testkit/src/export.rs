//! Exports what actors did as a history for files.
//!
//! Calls on single keys get the format that `simulate check --model kv` reads: `put`, `get` and
//! `delete` with a key. The others are written with their complete requests and responses.

use std::collections::BTreeMap;

use quorate::KeyValue;
use quorate::api::{DeleteRangeRequest, RangeRequest};
use quorate_kv_api::{Command, CommandResponse};
use serde_json::{Value, json};

use crate::actors::record::{CallRecord, RunHistory};
use crate::calls::{Query, Request, Response};
use crate::record::{History, HistoryEvent, Kind};

/// Returns the calls of a run, in the order in which they began and ended.
///
/// ```
/// use quorate_testkit::{RunHistory, export};
/// assert_eq!(export::history(&RunHistory::default()).to_json_lines(), "");
/// ```
pub fn history(run: &RunHistory) -> History {
    let processes = processes(run);
    let mut events: Vec<(u64, bool, usize)> = Vec::new();
    for (position, call) in run.calls.iter().enumerate() {
        events.push((call.called.as_nanos(), false, position));
        if let Some((at, _)) = &call.ended {
            events.push((at.as_nanos(), true, position));
        }
    }
    // Calls at the same time as responses come first: they overlap.
    events.sort_unstable();
    let mut history = History::new();
    for (time, ends, position) in events {
        let call = &run.calls[position];
        let process = processes[position];
        let mut event = if ends { end_of(call, process) } else { begin_of(call, process) };
        event.time = time;
        history.push(event);
    }
    history
}

/// Returns the process of each call. A process makes one call at a time, and none after one with an
/// unknown outcome: then the actor continues as another process.
fn processes(run: &RunHistory) -> Vec<u64> {
    let mut slots: Vec<(usize, Option<u64>)> = Vec::new();
    let mut processes = Vec::new();
    for call in &run.calls {
        let called = call.called.as_nanos();
        let free = slots.iter().position(|(actor, until)| {
            *actor == call.actor && until.is_some_and(|until| until < called)
        });
        let until = match &call.ended {
            Some((at, result)) if kind_of(result) != Kind::Info => Some(at.as_nanos()),
            _ => None,
        };
        let slot = free.unwrap_or_else(|| {
            slots.push((call.actor, None));
            slots.len() - 1
        });
        slots[slot].1 = until;
        processes.push(slot as u64);
    }
    processes
}

fn kind_of(result: &Result<Response, quorate::Error>) -> Kind {
    match result {
        Ok(_) => Kind::Ok,
        Err(error) if error.is_outcome_unknown() => Kind::Info,
        Err(_) => Kind::Fail,
    }
}

fn begin_of(call: &CallRecord, process: u64) -> HistoryEvent {
    let (function, key, value) = asked(&call.request);
    HistoryEvent { key, ..HistoryEvent::new(process, Kind::Invoke, function, value) }
}

fn end_of(call: &CallRecord, process: u64) -> HistoryEvent {
    let (function, key, asked) = asked(&call.request);
    let Some((_, result)) = &call.ended else {
        return HistoryEvent::new(process, Kind::Info, function, asked);
    };
    let (value, error) = match result {
        Ok(response) => (completion(function, asked, response), None),
        Err(error) => (asked, Some(error.to_string())),
    };
    let event = HistoryEvent::new(process, kind_of(result), function, value);
    HistoryEvent { key, error, ..event }
}

/// Returns the function, the key if there is only one, and the arguments.
fn asked(request: &Request) -> (&'static str, Option<String>, Value) {
    match request {
        Request::Write(Command::Put(put)) => ("put", Some(text(&put.key)), json!(text(&put.value))),
        Request::Write(Command::DeleteRange(delete)) => {
            let DeleteRangeRequest { key, range_end, .. } = delete;
            match range_end.is_empty() {
                true => ("delete", Some(text(key)), Value::Null),
                false => ("delete-range", None, json!([text(key), text(range_end)])),
            }
        }
        Request::Write(command @ Command::Txn(_)) => ("txn", None, json!(format!("{command:?}"))),
        Request::Write(command) => ("write", None, json!(format!("{command:?}"))),
        Request::Read(Query::Range(read)) => match is_plain_get(&read.range) {
            true => ("get", Some(text(&read.range.key)), Value::Null),
            false => ("range", None, json!(format!("{read:?}"))),
        },
        Request::Read(Query::ReadTxn(txn)) => ("read-txn", None, json!(format!("{txn:?}"))),
        Request::Read(Query::Hash(revision)) => ("hash", None, json!(revision)),
        Request::Read(Query::Leases) => ("leases", None, Value::Null),
        Request::Read(Query::Alarms) => ("alarms", None, Value::Null),
        Request::Read(Query::Members) => ("members", None, Value::Null),
        Request::Read(Query::GarbageCollection(revision)) => ("swept", None, json!(revision)),
        Request::Read(Query::LeaseTimeToLive(request)) => {
            ("lease-time-to-live", None, json!(request.id))
        }
        Request::Read(Query::V2(read)) => ("tree", None, json!(format!("{read:?}"))),
        Request::Read(Query::V2Wait(wait)) => ("tree-wait", None, json!(format!("{wait:?}"))),
        Request::Read(Query::Watch(query) | Query::WatchNow(query)) => {
            ("watch", None, json!(format!("{query:?}")))
        }
        Request::Read(query) => ("read", None, json!(format!("{query:?}"))),
    }
}

fn is_plain_get(range: &RangeRequest) -> bool {
    *range == RangeRequest::key(range.key.clone())
}

fn completion(function: &str, asked: Value, response: &Response) -> Value {
    match response {
        Response::Command(CommandResponse::Put(_)) => asked,
        Response::Command(CommandResponse::DeleteRange(_)) if function == "delete" => asked,
        Response::Command(CommandResponse::DeleteRange(deleted)) => json!(deleted.deleted),
        Response::Range(range) if function == "get" => {
            range.kvs.first().map_or(Value::Null, |kv| json!(text(&kv.value)))
        }
        Response::Range(range) => range.kvs.iter().map(pair).collect(),
        Response::Hash(hash) => json!(format!("{hash:?}")),
        other => json!(format!("{other:?}")),
    }
}

fn pair(kv: &KeyValue) -> Value {
    let of: BTreeMap<&str, Value> = BTreeMap::from([
        ("key", json!(text(&kv.key))),
        ("value", json!(text(&kv.value))),
        ("mod_revision", json!(kv.mod_revision)),
    ]);
    json!(of)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use quorate::Error;
    use quorate::api::{PutRequest, PutResponse, RangeResponse};
    use quorate_types::Instant;

    use super::*;

    fn call(
        actor: usize,
        times: (u64, u64),
        request: Request,
        result: Result<Response, Error>,
    ) -> CallRecord {
        let ended = Some((Instant::from_nanos(times.1), result));
        CallRecord { actor, node: 0, request, called: Instant::from_nanos(times.0), ended }
    }

    #[test]
    fn calls_become_events_that_can_be_written_read_and_checked() {
        let put = |value| Request::Write(PutRequest::new("k", value).into());
        let done = || Ok(PutResponse::default().into());
        let found = |value: &'static str| {
            let kv = KeyValue { key: "k".into(), value: value.into(), ..KeyValue::default() };
            let range = RangeResponse { kvs: vec![kv], count: 1, ..RangeResponse::default() };
            Ok(Response::Range(range))
        };
        let get = || Request::Read(Query::Range(RangeRequest::key("k").into()));
        let run = RunHistory {
            calls: vec![
                call(0, (0, 10), put("a"), done()),
                call(1, (5, 9), get(), found("a")),
                call(0, (11, 20), put("b"), Err(Error::OutcomeUnknown)),
                call(0, (21, 30), get(), found("b")),
                call(1, (31, 32), put("c"), Err(Error::TimedOut)),
            ],
            ..RunHistory::default()
        };
        let history = history(&run);
        let kinds: Vec<_> =
            history.events().iter().map(|e| (e.process, e.kind, e.function.as_str())).collect();
        let expected = [
            (0, Kind::Invoke, "put"),
            (1, Kind::Invoke, "get"),
            (1, Kind::Ok, "get"),
            (0, Kind::Ok, "put"),
            (0, Kind::Invoke, "put"),
            (0, Kind::Info, "put"),
            (2, Kind::Invoke, "get"),
            (2, Kind::Ok, "get"),
            (1, Kind::Invoke, "put"),
            (1, Kind::Fail, "put"),
        ];
        assert_eq!(kinds, expected);
        for text in [history.to_json_lines(), history.to_edn()] {
            let read = History::read(&text).expect("it was written so");
            assert_eq!(read.events(), history.events());
        }
    }
}
