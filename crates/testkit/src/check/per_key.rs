//! Linearizability of each key by search: a second check that does not use the log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate::api::{
    DeleteRangeRequest, OpResponse, PutRequest, RangeRequest, RangeResponse, TxnRequest,
    TxnResponse,
};
use quorate_kv_api::indexes::{LOST, MARKED, STRIPPED, UNTIDY};
use quorate_kv_api::{Command, CommandResponse, KeySpan, OpRequest};
use quorate_types::Instant;

use super::Checker;
use crate::actors::record::{CallRecord, RunHistory};
use crate::calls::{Query, Request, Response};
use crate::linear::{self, Limits, Model, Operation, Step, Verdict};

/// Returns a check that every single key is linearizable: there is an order of all calls on it in
/// which each call observes the result of the previous one. Calls on several keys count for each of
/// them.
///
/// Other clients must not write these keys. A key that has a lease, a time to live or a computed
/// value may also change without a call, but never goes back to an earlier revision.
pub fn linearizable() -> impl Checker {
    PerKeyCheck
}

struct PerKeyCheck;

impl Checker for PerKeyCheck {
    fn name(&self) -> &'static str {
        "linearizable"
    }

    fn applies_to(&self, history: &RunHistory) -> bool {
        let calls = KeyCalls::of(history);
        !(calls.operations.is_empty() && calls.sightings.is_empty())
    }

    fn check(&self, history: &RunHistory) -> Result<(), String> {
        let KeyCalls { operations, sightings, .. } = KeyCalls::of(history);
        sightings.iter().try_for_each(|(key, sightings)| check_order(key, sightings))?;
        let limits = Limits::default().with_steps(STEPS_MAX);
        match linear::check(&KeyModel, &operations, &limits) {
            Verdict::Linearizable(_) => Ok(()),
            Verdict::NotLinearizable(found) => Err(found.explain(&KeyModel, &operations)),
            Verdict::Unknown(exhausted) => Err(format!("gave up: {exhausted:?}")),
        }
    }
}

/// A key with the revision of its last change.
struct KeyModel;

/// The value of a key, and the revision of its last change: exact, or only a lower bound if no
/// response contained it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct KeyState {
    value: Option<Bytes>,
    revision: i64,
    exact: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Input {
    Read,
    /// Sets another value, or deletes the key.
    Write(Option<Bytes>),
}

/// The revision of the write, or of the last change of the returned value.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Output {
    Written(i64),
    Found(Bytes, i64),
    Absent,
}

impl Model for KeyModel {
    type Input = Input;
    type Output = Output;
    type State = KeyState;

    fn init(&self) -> KeyState {
        KeyState { value: None, revision: 0, exact: true }
    }

    fn step(&self, state: &KeyState, input: &Input, output: Option<&Output>) -> Step<KeyState> {
        match (input, output) {
            (Input::Read, None) => Step::Same,
            (Input::Read, Some(Output::Absent)) => Step::same_if(state.value.is_none()),
            (Input::Read, Some(Output::Found(value, revision))) => {
                let same = state.value.as_ref() == Some(value);
                let exactly = state.exact && state.revision == *revision;
                let possibly = !state.exact && state.revision <= *revision;
                match (same && possibly, same && exactly) {
                    (true, _) => {
                        Step::To(KeyState { revision: *revision, exact: true, ..state.clone() })
                    }
                    (_, exactly) => Step::same_if(exactly),
                }
            }
            (Input::Write(value), Some(Output::Written(revision))) => {
                if *revision <= state.revision {
                    return Step::Refused;
                }
                Step::To(KeyState { value: value.clone(), revision: *revision, exact: true })
            }
            (Input::Write(value), None) => {
                let revision = state.revision + 1;
                Step::To(KeyState { value: value.clone(), revision, exact: false })
            }
            (Input::Read, Some(Output::Written(_)))
            | (Input::Write(_), Some(Output::Found(..) | Output::Absent)) => Step::Refused,
        }
    }

    fn state_size(&self, state: &KeyState) -> usize {
        size_of::<KeyState>() + state.value.as_ref().map_or(0, Bytes::len)
    }
}

/// The start and the end of a call, and what it has learned about a key.
type Sighting = (Instant, Instant, Output);

/// Checks that no call finds a revision that an earlier call has seen replaced or deleted.
fn check_order(key: &Bytes, sightings: &[Sighting]) -> Result<(), String> {
    let moments = sightings
        .iter()
        .zip(0..)
        .flat_map(|(it, number)| [(it.0, false, number), (it.1, true, number)]);
    // The newest revision, and whether it is gone: now, and at the start of each call.
    let mut newest = (0, false);
    let mut known = vec![newest; sightings.len()];
    for (at, is_end, number) in BTreeSet::<(Instant, bool, usize)>::from_iter(moments) {
        if !is_end {
            known[number] = newest;
            continue;
        }
        let output = &sightings[number].2;
        let seen = match output {
            Output::Written(revision) | Output::Found(_, revision) => (*revision, false),
            Output::Absent => (known[number].0, true),
        };
        if seen < known[number] {
            let (revision, is_gone) = known[number];
            let end = if is_gone { "the end of " } else { "" };
            return Err(format!(
                "{key:?}: {output:?} at {at:?} cannot follow {end}revision {revision}"
            ));
        }
        newest = newest.max(seen);
    }
    Ok(())
}

/// Returns all keys to which actors only wrote values.
fn written_keys(history: &RunHistory) -> BTreeSet<Bytes> {
    let mut puts = Vec::new();
    for call in &history.calls {
        let Request::Write(command) = &call.request else { continue };
        match command {
            Command::Put(put) => puts.push(put),
            Command::Txn(txn) => collect_puts(txn, &mut puts),
            _ => {}
        }
    }
    let mut keys: BTreeSet<Bytes> = puts.iter().map(|put| put.key.clone()).collect();
    // No request contains the value that such a put keeps, or the deletion at the end of a lease.
    let others = puts.iter().filter(|put| put.ignore_value || put.lease != 0);
    let others = BTreeSet::from_iter(others.map(|put| &put.key[..]));
    let is_numbered = |key: &[u8]| {
        let parts = key.split_last_chunk::<NUMBER_LENGTH>();
        // The request has zeros instead of the revision.
        parts.is_some_and(|(prefix, number)| {
            others.contains(&[prefix, &[b'0'; 19], &number[19..]].concat()[..])
        })
    };
    // The state machine also puts and deletes the marks and flags of indexes.
    let is_of_index = |key: &[u8]| {
        let key = String::from_utf8_lossy(key);
        let is_flag = [MARKED, STRIPPED, UNTIDY, LOST].iter().any(|flag| key.ends_with(flag));
        key.contains("%index/marks/") || (key.contains("%index/state/") && is_flag)
    };
    keys.retain(|key| !others.contains(&key[..]) && !is_numbered(key) && !is_of_index(key));
    keys
}

fn collect_puts<'a>(txn: &'a TxnRequest, puts: &mut Vec<&'a PutRequest>) {
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(OpRequest::Put(put)) => puts.push(put),
            Some(OpRequest::Txn(nested)) => collect_puts(nested, puts),
            _ => {}
        }
    }
}

/// The effect of each call on each of its keys.
struct KeyCalls {
    keys: BTreeSet<Bytes>,
    operations: Vec<Operation<Input, Output>>,
    /// Those on all other keys.
    sightings: BTreeMap<Bytes, Vec<Sighting>>,
}

impl KeyCalls {
    fn of(history: &RunHistory) -> Self {
        let keys = written_keys(history);
        let mut calls = Self { keys, operations: Vec::new(), sightings: BTreeMap::new() };
        history.calls.iter().for_each(|call| calls.add(call));
        calls
    }

    fn add(&mut self, call: &CallRecord) {
        let reply = match &call.ended {
            Some((_, Ok(response))) => Some(response),
            Some((_, Err(error))) if !error.is_outcome_unknown() => return,
            _ => None,
        };
        match (&call.request, reply) {
            (Request::Write(command), reply) => self.add_write(call, command, reply),
            (Request::Read(Query::Range(read)), Some(Response::Range(found))) => {
                self.add_range(call, &read.range, found);
            }
            (
                Request::Read(Query::ReadTxn(txn)),
                Some(Response::Command(CommandResponse::Txn(found))),
            ) => {
                self.add_txn(call, txn, Some(found), None);
            }
            _ => {}
        }
    }

    fn add_write(&mut self, call: &CallRecord, command: &Command, reply: Option<&Response>) {
        let revision = reply.and_then(Response::header).map(|header| header.revision);
        match command {
            Command::Put(put) => {
                let end = revision.map(Output::Written);
                self.push(call, &put.key, Input::Write(Some(put.value.clone())), end);
            }
            Command::DeleteRange(delete) => {
                let deleted = match reply {
                    Some(Response::Command(CommandResponse::DeleteRange(deleted))) => {
                        Some(deleted.deleted)
                    }
                    _ => None,
                };
                self.add_delete(call, delete, deleted, revision);
            }
            Command::Txn(txn) => {
                let found = match reply {
                    Some(Response::Command(CommandResponse::Txn(found))) => Some(found),
                    _ => None,
                };
                self.add_txn(call, txn, found, revision);
            }
            _ => {}
        }
    }

    fn add_delete(
        &mut self,
        call: &CallRecord,
        delete: &DeleteRangeRequest,
        deleted: Option<i64>,
        revision: Option<i64>,
    ) {
        match (deleted, delete.range_end.is_empty()) {
            (Some(0), _) => {
                self.keys_in(&delete.span()).into_iter().for_each(|key| {
                    self.push(call, &key, Input::Read, Some(Output::Absent));
                });
            }
            (Some(_), true) => {
                let end = revision.map(Output::Written);
                self.push(call, &delete.key, Input::Write(None), end);
            }
            // The response does not contain the deleted keys.
            _ => self.keys_in(&delete.span()).into_iter().for_each(|key| {
                self.push(call, &key, Input::Write(None), None);
            }),
        }
    }

    fn add_range(&mut self, call: &CallRecord, range: &RangeRequest, found: &RangeResponse) {
        let plain = range.revision <= 0 && !range.serializable && !range.count_only;
        if !plain || range.keys_only {
            return;
        }
        for kv in &found.kvs {
            let end = Output::Found(kv.value.clone(), kv.mod_revision);
            self.push(call, &kv.key, Input::Read, Some(end));
        }
        let filtered = range.min_mod_revision != 0
            || range.max_mod_revision != 0
            || range.min_create_revision != 0
            || range.max_create_revision != 0;
        if filtered || found.more || range.limit > 0 {
            return;
        }
        let present: BTreeSet<&Bytes> = found.kvs.iter().map(|kv| &kv.key).collect();
        for key in self.keys_in(&range.span()) {
            if !present.contains(&key) {
                self.push(call, &key, Input::Read, Some(Output::Absent));
            }
        }
    }

    fn add_txn(
        &mut self,
        call: &CallRecord,
        txn: &TxnRequest,
        found: Option<&TxnResponse>,
        revision: Option<i64>,
    ) {
        let Some(found) = found else {
            // Either branch may have been taken, or none.
            txn.success.iter().chain(&txn.failure).for_each(|op| self.add_unknown(call, op));
            return;
        };
        let branch = if found.succeeded { &txn.success } else { &txn.failure };
        for (op, response) in branch.iter().zip(&found.responses) {
            match (&op.request, &response.response) {
                // A computed put returns its key.
                (Some(OpRequest::Put(_)), Some(OpResponse::Range(written))) => {
                    for kv in &written.kvs {
                        self.push(
                            call,
                            &kv.key,
                            Input::Write(Some(kv.value.clone())),
                            revision.map(Output::Written),
                        );
                    }
                }
                // A put that the state machine has skipped as unchanged returns nothing.
                (Some(OpRequest::Put(put)), Some(_)) => {
                    let end = revision.map(Output::Written);
                    self.push(call, &put.key, Input::Write(Some(put.value.clone())), end);
                }
                (Some(OpRequest::DeleteRange(delete)), Some(OpResponse::DeleteRange(deleted))) => {
                    self.add_delete(call, delete, Some(deleted.deleted), revision);
                }
                (Some(OpRequest::Range(range)), Some(OpResponse::Range(found))) => {
                    self.add_range(call, range, found);
                }
                (Some(OpRequest::Txn(nested)), Some(OpResponse::Txn(found))) => {
                    self.add_txn(call, nested, Some(found), revision);
                }
                _ => {}
            }
        }
    }

    fn add_unknown(&mut self, call: &CallRecord, op: &quorate::api::RequestOp) {
        match &op.request {
            Some(OpRequest::Put(put)) => {
                self.push(call, &put.key, Input::Write(Some(put.value.clone())), None);
            }
            Some(OpRequest::DeleteRange(delete)) => self.add_delete(call, delete, None, None),
            Some(OpRequest::Txn(nested)) => self.add_txn(call, nested, None, None),
            _ => {}
        }
    }

    fn keys_in(&self, span: &KeySpan) -> Vec<Bytes> {
        let may_exist = |seen: &[Sighting]| seen.last().is_some_and(|it| it.2 != Output::Absent);
        let others = self.sightings.iter().filter(|it| may_exist(it.1)).map(|it| it.0);
        self.keys.iter().chain(others).filter(|key| span.contains(key)).cloned().collect()
    }

    fn push(&mut self, call: &CallRecord, key: &Bytes, input: Input, output: Option<Output>) {
        if !self.keys.contains(key) {
            if let Some((output, (at, _))) = output.zip(call.ended.as_ref()) {
                self.sightings.entry(key.clone()).or_default().push((call.called, *at, output));
            }
            return;
        }
        let name = String::from_utf8_lossy(key).into_owned();
        let process = call.actor as u64;
        let operation = Operation::called(process, call.called.as_nanos(), input).of(name);
        let operation = match (output, &call.ended) {
            (Some(output), Some((at, _))) => operation.returned(at.as_nanos(), output),
            _ => operation,
        };
        self.operations.push(operation);
    }
}

/// Histories with revisions need only a short search.
const STEPS_MAX: u64 = 20_000_000;
/// The bytes that `put_next` appends to its prefix.
const NUMBER_LENGTH: usize = 27;
