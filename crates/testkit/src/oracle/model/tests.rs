//! Tests of the model by itself, and against the production store.

mod follow_ups;

use std::sync::Arc;

use quorate_kv_api::{
    COMMANDS_VERSION, Command, CommandResponse, Compare, CompareResult, LeaseExpireRequest,
    LeaseTimeToLiveRequest, Limits, Member, MembersFoundRequest, TargetUnion,
};
use quorate_mvcc::{RequestError, Store, V2History};
use quorate_types::{
    CommittedEntry, Instant, LogIndex, LogPosition, LoggedCommand, MemberId, Term,
};

use super::*;
use crate::member::machine::new_engine;
use crate::oracle::history::{Call, CallEnd, Record, reads};
use crate::oracle::state_hash::{changes, logical_hash};
use crate::plan::draw::Mix;
use crate::plan::v2;
use crate::response::{ClientView, LogReply, ReadData};
use crate::rng::{Purpose, Stream};

fn id(incarnation: u64, sequence: u64) -> CommandId {
    CommandId { origin: MemberId::new(1), incarnation, sequence }
}

fn bytes(command: impl Into<Command>) -> Bytes {
    command.into().to_payload()
}

fn put(model: &mut Model, sequence: u64, key: &'static str) -> Option<CommandEffect> {
    model.apply(1, id(1, sequence), 1, &bytes(PutRequest::new(key, "v")))
}

fn put_at(revision: i64) -> Option<CommandEffect> {
    let header = ResponseHeader::at(revision);
    let result = Ok(CommandResponse::Put(PutResponse { header, prev_kv: None }));
    Some(CommandEffect { result, changed: true })
}

#[test]
fn each_change_makes_one_revision_and_no_change_makes_none() {
    let mut model = Model::new();
    assert_eq!(put(&mut model, 1, "a"), put_at(2));
    assert_eq!(put(&mut model, 2, "a"), put_at(3));
    let outcome = model.apply(1, id(1, 3), 1, &bytes(DeleteRangeRequest::key("b")));
    let header = ResponseHeader::at(3);
    let nothing = DeleteRangeResponse { header, deleted: 0, prev_kvs: vec![] };
    let expected =
        CommandEffect { result: Ok(CommandResponse::DeleteRange(nothing)), changed: false };
    assert_eq!(outcome, Some(expected));
    let kv = model.keys().next().expect("one key");
    assert_eq!((kv.create_revision, kv.mod_revision, kv.version), (2, 3, 2));
}

#[test]
fn a_command_is_applied_once_and_not_below_the_floor() {
    let mut model = Model::new();
    assert!(put(&mut model, 1, "a").is_some());
    assert!(put(&mut model, 1, "a").is_none());
    let late = bytes(PutRequest::new("a", "v"));
    assert!(model.apply(1, id(1, 9), 5, &late).is_some());
    assert!(model.apply(1, id(1, 4), 1, &late).is_none());
    assert!(model.apply(1, id(2, 1), 1, &late).is_some());
    assert!(model.apply(1, id(1, 10), 5, &late).is_none());
}

#[test]
fn a_transaction_sees_the_state_before_and_then_its_own_writes() {
    let mut model = Model::new();
    put(&mut model, 1, "a");
    let txn = TxnRequest {
        compare: vec![Compare::key("a", CompareResult::Equal, TargetUnion::Version(1))],
        success: vec![PutRequest::new("a", "w").into(), RangeRequest::key("a").into()],
        failure: vec![RangeRequest::key("a").into()],
    };
    let mut taken = |sequence| match model.apply(1, id(1, sequence), 1, &bytes(txn.clone())) {
        Some(CommandEffect { result: Ok(CommandResponse::Txn(txn)), .. }) => txn,
        other => panic!("{other:?}"),
    };
    let first = taken(2);
    assert_eq!((first.header, first.succeeded), (header(3), true));
    let Some(OpResponse::Range(range)) = &first.responses[1].response else { panic!("no range") };
    assert_eq!((&range.kvs[0].value[..], range.header), (&b"w"[..], header(3)));
    let second = taken(3);
    assert_eq!((second.header, second.succeeded, second.responses.len()), (header(3), false, 1));
}

/// The production store without a cluster, and the model.
struct Pair {
    store: Store,
    model: Model,
    seen: ClientView,
    index: u64,
    /// Numbers of requests that were rejected as invalid, refused by the state machine, and
    /// applied.
    refused: [u64; 3],
}

impl Pair {
    fn new() -> Self {
        let store = Store::open(Arc::new(new_engine())).expect("a fresh engine is a store");
        Self { store, model: Model::new(), seen: ClientView::default(), index: 0, refused: [0; 3] }
    }

    /// Runs one request on both, and checks that the results are equal.
    fn check(&mut self, call: &Call, limits: &Limits) {
        match call {
            Call::Write(payload) => {
                let command = Command::decode(payload).expect("requests are commands");
                let reported = command.validate(limits);
                assert_eq!(reported, check_command(&command, limits), "{command:?}");
                self.refused[0] += u64::from(reported.is_err());
                // Rejected requests are applied all the same, because members may have other
                // limits; but no limits permit an empty key or a path that is not normalized.
                if !matches!(reported, Err(KvError::EmptyKey | KvError::V2(_))) {
                    self.write(payload);
                }
            }
            Call::Range(read) => {
                let range = &read.range;
                let reported = range.validate(limits);
                assert_eq!(reported, check_range(range), "{range:?}");
                self.refused[0] += u64::from(reported.is_err());
                if reported.is_ok() {
                    let reader = self.store.reader();
                    let found = match read.is_part {
                        true => reader.range_part(range),
                        false => reader.range(range),
                    };
                    let found = found.map(ReadData::Range);
                    let expected = self.model.range(
                        range,
                        self.model.revision(),
                        self.model.compact_revision(),
                    );
                    let part = |mut found: RangeResponse| {
                        if read.is_part {
                            found.count = found.kvs.len() as i64;
                        }
                        ReadData::Range(found)
                    };
                    self.read(call, found, expected.map(part));
                }
            }
            Call::ReadTxn(txn) => {
                let reported = txn.validate(limits);
                assert_eq!(reported, check_txn(txn, limits), "{txn:?}");
                self.refused[0] += u64::from(reported.is_err());
                if reported.is_ok() {
                    let found = self.store.reader().txn(txn).map(ReadData::Txn);
                    let expected = self.model.read_txn(
                        txn,
                        self.model.revision(),
                        self.model.compact_revision(),
                    );
                    self.read(call, found, expected.map(ReadData::Txn));
                }
            }
            Call::LeaseTimeToLive(request) => self.check_time_to_live(request),
            Call::Leases => self.check_leases(),
            Call::Alarms => assert_eq!(self.store.reader().alarms(), self.model.alarms()),
            Call::V2(_) | Call::V2Wait(_) => self.check_v2(call),
            Call::Members | Call::Watch(_) | Call::WatchNow(_) | Call::Collected(_) => {}
            Call::Hash(revision) => {
                let found = self.store.reader().hash(*revision).map(ReadData::Hash);
                let expected = self.model.hash(
                    *revision,
                    self.model.revision(),
                    self.model.compact_revision(),
                );
                self.read(call, found, expected.map(ReadData::Hash));
            }
        }
    }

    fn check_v2(&mut self, call: &Call) {
        let reader = self.store.reader();
        match call {
            Call::V2(read) if check_path(&read.path).is_ok() => {
                let found = reader.v2(read, Instant::ZERO);
                self.check_found(call, found.map(ReadData::V2));
            }
            Call::V2Wait(wait) if check_path(&wait.path).is_ok() => {
                let found = reader.v2_update(wait, 1_000);
                self.check_found(call, found.map(ReadData::V2Update));
            }
            _ => self.refused[0] += 1,
        }
    }

    /// Checks that the result of a read is right for the present state.
    fn check_found(&mut self, call: &Call, found: Result<ReadData, RequestError>) {
        let ending = CallEnd::Read(found.map_err(refusal));
        let record = Record {
            member: 0,
            incarnation: 0,
            limits: Limits::default(),
            call: call.clone(),
            called: Instant::ZERO,
            ended: Some((Instant::ZERO, ending.clone())),
        };
        let last = self.model.moments().last;
        let now = Moments { first: last, last };
        assert_eq!(reads::find(&record, now, &self.model), Some(last), "{call:?}: {ending:?}");
        let CallEnd::Read(found) = ending else { return };
        self.refused[1] += u64::from(found.is_err());
        self.refused[2] += u64::from(found.is_ok());
        if let Ok(found) = &found {
            self.seen.learn_found(found);
        }
    }

    fn present_leases(&self) -> &[(i64, i64)] {
        let known = self.model.leases_during(self.model.moments());
        known.last().expect("one state is the present one").1
    }

    fn check_leases(&self) {
        let found = self.store.reader().leases(Instant::ZERO);
        let mut ids: Vec<i64> = found.leases.iter().map(|lease| lease.id).collect();
        ids.sort_unstable();
        assert!(self.present_leases().iter().map(|(id, _)| *id).eq(ids));
    }

    fn check_time_to_live(&self, request: &LeaseTimeToLiveRequest) {
        let found = self.store.reader().time_to_live(request, Instant::ZERO);
        let found = found.expect("the engine works");
        let known = self.present_leases().iter().find(|(id, _)| *id == request.id);
        let expected = known.map_or((-1, 0), |(_, granted)| (*granted, *granted));
        assert_eq!((found.ttl, found.granted_ttl), expected);
        let keys = match request.keys {
            true => self.model.attached(request.id, self.model.revision()),
            false => Vec::new(),
        };
        assert_eq!(found.keys, keys);
    }

    /// Checks that a complete garbage collection keeps what it must, and that no hash depends on
    /// it.
    fn check_gc(&self) {
        let hashes = |pair: &Self| {
            let engine = &**pair.store.engine();
            let revisions = -1..=pair.model.revision();
            let reported: Vec<_> =
                revisions.map(|revision| pair.store.reader().hash(revision).ok()).collect();
            (reported, logical_hash(engine).expect("the engine works"))
        };
        let before = hashes(self);
        let collector = self.store.garbage_collector();
        while collector.step(2).expect("the engine works") {}
        assert_eq!(hashes(self), before);
        let left = changes(&**self.store.engine()).expect("the engine works");
        assert_eq!(left, self.model.left_by_gc());
    }

    fn write(&mut self, payload: &Bytes) {
        self.index += 1;
        let id = id(1, self.index);
        let commands = vec![LoggedCommand { id, floor: 1, payload: payload.clone() }];
        let index = LogIndex::new(self.index);
        let position = LogPosition::new(Term::new(1), index);
        let entry = CommittedEntry { position, commands, membership: None };
        let mut outcomes = Vec::new();
        self.store.apply_entries(&[entry], &mut outcomes).expect("the engine works");
        let expected = self.model.apply(self.index, id, 1, payload).expect("it is new");
        let result = outcomes.pop().expect("it is new").result;
        assert_eq!(result, expected.result, "{:?}", Command::decode(payload));
        assert_eq!(self.store.reader().revision(), self.model.revision());
        self.refused[1] += u64::from(result.is_err());
        self.refused[2] += u64::from(result.is_ok());
        self.seen.learn_reply(&LogReply { id, index, result, is_early: false });
    }

    fn read(
        &mut self,
        call: &Call,
        found: Result<ReadData, RequestError>,
        expected: Result<ReadData, KvError>,
    ) {
        let found = found.map_err(refusal);
        assert_eq!(found, expected, "{call:?}");
        self.refused[1] += u64::from(found.is_err());
        self.refused[2] += u64::from(found.is_ok());
        if let Ok(found) = &found {
            self.seen.learn_found(found);
        }
    }
}

fn refusal(error: RequestError) -> KvError {
    match error {
        RequestError::Refused(cause) => cause,
        other => panic!("the engine works: {other}"),
    }
}

#[test]
fn v2_store_and_model_agree_on_thousands_of_sequences() {
    let limits = Limits { request_bytes_max: 8_192, value_bytes_max: 8_192, ..Limits::default() };
    let mut refused = [0; 3];
    for seed in 0..1_500 {
        let mut pair = Pair::new();
        let history = V2History { events_max: V2_EVENTS_MAX, ..V2History::default() };
        pair.store = pair.store.with_v2_history(history);
        let version = COMMANDS_VERSION;
        let member = Member { id: 1, name: "a".into(), version, ..Member::default() };
        let found = MembersFoundRequest { members: vec![member], version };
        pair.check(&Call::write(found), &limits);
        for number in 0..100 {
            let mut stream = Stream::new(seed, Purpose::V2, 1, number);
            let call = v2::v2(&mut stream).call(&pair.seen, number as usize);
            pair.check(&call, &limits);
            let end = stream.between(1, 100) as i64;
            if let Some((renewed_at, _)) = pair.model.v2.times.last_renewal(end, u64::MAX) {
                let expire = LeaseExpireRequest { id: end, renewed_at, of_node: true };
                pair.check(&Call::write(expire), &limits);
            }
        }
        for (sum, count) in refused.iter_mut().zip(pair.refused) {
            *sum += count;
        }
    }
    assert!(refused.iter().all(|count| *count > 1_000), "{refused:?}");
}

#[test]
fn store_and_model_agree_on_thousands_of_sequences() {
    let limits = Limits { txn_ops_max: 40, request_bytes_max: 8_192, ..Limits::default() };
    let mut refused = [0; 3];
    for seed in 0..3_000 {
        let mix = Mix::draw(&mut Stream::new(seed, Purpose::Operations, 0, 0));
        let mut pair = Pair::new();
        for number in 0..60 {
            let mut stream = Stream::new(seed, Purpose::Operations, 1, number);
            let call = mix.request(&mut stream).call(&pair.seen, number as usize);
            pair.check(&call, &limits);
        }
        let every = RangeRequest { range_end: "\0".into(), ..RangeRequest::key("\0") };
        let found = pair.store.reader().range(&every).expect("the engine works");
        assert!(found.kvs.iter().eq(pair.model.keys()), "seed {seed}");
        pair.check_gc();
        for (sum, count) in refused.iter_mut().zip(pair.refused) {
            *sum += count;
        }
    }
    assert!(refused.iter().all(|count| *count > 1_000), "{refused:?}");
}
