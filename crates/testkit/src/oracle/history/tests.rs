//! Valid and invalid histories, made by hand.

use quorate_kv_api::{
    AlarmMember, AlarmResponse, Command, CommandResponse, CompactionRequest, CompactionResponse,
    Compare, CompareResult, Event, KeySpan, KeyValue, LeaseGrantRequest, LeaseGrantResponse,
    LeaseLeasesResponse, LeaseStatus, LeaseTimeToLiveResponse, OpResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget, StoreHash, TargetUnion,
    TxnResponse, WatchBatch, WatchPosition,
};
use quorate_types::{
    CommandId, CommittedEntry, LogIndex, LogPosition, LoggedCommand, MemberId, Term,
};

use super::*;

mod time_tests;

fn id(sequence: u64) -> CommandId {
    CommandId { origin: MemberId::new(1), incarnation: 1, sequence }
}

fn payload(value: &str) -> Bytes {
    put("k", value).to_payload()
}

fn put(key: &'static str, value: &str) -> Command {
    PutRequest::new(key, value.to_owned()).into()
}

fn put_response(revision: i64) -> CommandResponse {
    CommandResponse::Put(PutResponse { header: ResponseHeader::at(revision), prev_kv: None })
}

fn reply(sequence: u64) -> LogReply {
    let result = Ok(put_response(sequence as i64 + 1));
    LogReply { id: id(sequence), index: LogIndex::new(sequence), result, is_early: false }
}

/// Returns a log of commands: command 1 is applied at index 1, and so on. `others` has the
/// responses of the commands that are not plain puts.
fn log_of(commands: &[Command], others: &[(u64, CommandResponse)]) -> AppliedLog {
    let mut log = AppliedLog::new();
    for (sequence, command) in (1..).zip(commands) {
        let payload = command.to_payload();
        let commands = vec![LoggedCommand { id: id(sequence), floor: 1, payload }];
        let position = LogPosition::new(Term::new(1), LogIndex::new(sequence));
        let entry = CommittedEntry { position, commands, membership: None };
        let other = others.iter().find(|(other, _)| *other == sequence);
        let reply = match other {
            Some((_, response)) => LogReply { result: Ok(response.clone()), ..reply(sequence) },
            None => reply(sequence),
        };
        log.applied(1, &[(entry, 0)], &[reply]).expect("the model agrees");
    }
    log
}

/// Returns a log with puts of `k`: command 1 makes revision 2, and so on.
fn log(values: &[&str]) -> AppliedLog {
    let puts: Vec<Command> = values.iter().map(|value| put("k", value)).collect();
    log_of(&puts, &[])
}

fn record(call: Call, times: (u64, u64), ending: CallEnd) -> Record {
    let called = Instant::from_nanos(times.0);
    let ended = Some((Instant::from_nanos(times.1), ending));
    Record { member: 0, incarnation: 0, limits: Limits::default(), call, called, ended }
}

fn write(value: &str, times: (u64, u64), ending: CallEnd) -> Record {
    record(Call::Write(payload(value)), times, ending)
}

fn kv(key: &'static str, numbers: [i64; 3], value: &'static str) -> KeyValue {
    let [create_revision, mod_revision, version] = numbers;
    let key = key.into();
    let value = value.into();
    KeyValue { key, create_revision, mod_revision, version, value, lease: 0 }
}

/// Returns a read of `k`, which was last put at the revision that it returns.
fn read(local: bool, times: (u64, u64), revision: i64, value: Option<&'static str>) -> Record {
    let kvs: Vec<KeyValue> =
        value.map(|value| kv("k", [2, revision, revision - 1], value)).into_iter().collect();
    let range = RangeRequest { serializable: local, ..RangeRequest::key("k") };
    let count = kvs.len() as i64;
    let header = ResponseHeader::at(revision);
    let found = ReadData::Range(RangeResponse { header, kvs, more: false, count });
    record(Call::Range(range.into()), times, CallEnd::Read(Ok(found)))
}

fn check_log(history: &[Record], log: &AppliedLog, expected: Option<&str>) {
    let result = check(history, log);
    let found = result.as_ref().err().map(|violation| violation.checker);
    assert_eq!(found, expected, "{result:?}");
}

fn check_history(history: &[Record], values: &[&str], expected: Option<&str>) {
    check_log(history, &log(values), expected);
}

// Order of calls.

#[test]
fn overlapping_calls_may_come_in_any_order() {
    let history = [
        write("a", (0, 100), CallEnd::Reply(reply(2))),
        write("b", (0, 50), CallEnd::Reply(reply(1))),
        read(false, (0, 40), 1, None),
        read(false, (10, 60), 3, Some("a")),
        write("c", (0, 10), CallEnd::Failed),
        write("d", (0, 10), CallEnd::Unknown),
    ];
    check_history(&history, &["b", "a"], None);
    check_history(&history, &["b", "a", "d"], None);
}

#[test]
fn a_write_older_than_an_earlier_response_is_found() {
    let history = [
        write("a", (0, 10), CallEnd::Reply(reply(2))),
        write("b", (11, 20), CallEnd::Reply(reply(1))),
    ];
    check_history(&history, &["b", "a"], Some("real-time-order"));
}

#[test]
fn a_stale_read_is_found_unless_it_was_local() {
    let history = |local, member| {
        let read = Record { member, ..read(local, (11, 20), 1, None) };
        [write("a", (0, 10), CallEnd::Reply(reply(1))), read]
    };
    check_history(&history(true, 1), &["a"], None);
    check_history(&history(false, 1), &["a"], Some("real-time-order"));
    // A member serves its own earlier writes.
    check_history(&history(true, 0), &["a"], Some("member-order"));
}

#[test]
fn a_read_after_a_newer_read_must_not_go_back() {
    let history = [
        write("a", (0, 90), CallEnd::Reply(reply(1))),
        read(false, (1, 10), 2, Some("a")),
        Record { member: 1, ..read(false, (11, 20), 1, None) },
    ];
    check_history(&history, &["a"], Some("real-time-order"));
    let local = [
        write("a", (0, 90), CallEnd::Reply(reply(1))),
        read(true, (1, 10), 2, Some("a")),
        read(true, (11, 20), 1, None),
    ];
    check_history(&local, &["a"], Some("member-order"));
}

#[test]
fn a_watch_without_events_may_be_behind_its_member() {
    let history = |events| {
        let batch = WatchBatch { events, next: WatchPosition::at(2), revision: 1, fragment: false };
        let query = WatchQuery::new(KeySpan::Key("other".into()), 1);
        let watch = record(Call::Watch(query), (11, 20), CallEnd::Read(Ok(ReadData::Watch(batch))));
        [write("a", (0, 9), CallEnd::Reply(reply(1))), read(true, (1, 10), 2, Some("a")), watch]
    };
    check_history(&history(vec![]), &["a"], None);
    check_history(&history(vec![Event::default()]), &["a"], Some("member-order"));
}

#[test]
fn a_refused_revision_and_a_hash_have_a_position_in_time() {
    let write_a = write("a", (0, 10), CallEnd::Reply(reply(1)));
    let future = |current| {
        let range = RangeRequest { revision: 9, ..RangeRequest::key("k") };
        let cause = KvError::FutureRevision { requested: 9, current };
        record(Call::Range(range.into()), (11, 20), CallEnd::Read(Err(cause)))
    };
    check_history(&[write_a.clone(), future(2)], &["a"], None);
    check_history(&[write_a.clone(), future(1)], &["a"], Some("real-time-order"));
    let stale = StoreHash { hash: crc("key"), revision: 1, compact_revision: -1 };
    let hash = |call| record(call, (11, 20), CallEnd::Read(Ok(ReadData::Hash(stale))));
    check_history(&[write_a.clone(), hash(Call::Hash(1))], &["a"], None);
    check_history(&[write_a, hash(Call::Hash(0))], &["a"], Some("real-time-order"));
}

// Requested and applied commands.

#[test]
fn a_lost_write_or_a_response_to_another_command_is_found() {
    let wrong = [
        write("a", (0, 10), CallEnd::Reply(reply(2))),
        write("b", (0, 10), CallEnd::Reply(reply(1))),
    ];
    check_history(&wrong, &["a", "b"], Some("answer-true"));
    let lost = [write("a", (0, 10), CallEnd::Reply(reply(1)))];
    check_history(&lost, &[], Some("answer-true"));
    let other = LogReply { result: Ok(put_response(9)), ..reply(1) };
    let other = [write("a", (0, 10), CallEnd::Reply(other))];
    check_history(&other, &["a"], Some("answer-true"));
    let refused = LogReply { result: Err(KvError::KeyNotFound), ..reply(1) };
    check_history(&[write("a", (0, 10), CallEnd::Reply(refused))], &["a"], Some("answer-true"));
}

#[test]
fn a_failed_call_that_took_effect_is_found() {
    let history = [write("a", (0, 10), CallEnd::Failed)];
    check_history(&history, &[], None);
    check_history(&history, &["a"], Some("failed-without-effect"));
}

#[test]
fn commands_applied_twice_or_never_requested_are_found() {
    let history = [write("a", (0, 10), CallEnd::Unknown)];
    check_history(&history, &["a"], None);
    check_history(&history, &["a", "a"], Some("nothing-invented"));
    check_history(&history, &["a", "b"], Some("nothing-invented"));
}

#[test]
fn calls_may_carry_the_same_bytes() {
    let calls = |second: CallEnd, third: CallEnd| {
        [
            write("a", (0, 10), CallEnd::Reply(reply(1))),
            write("a", (0, 10), second),
            write("a", (0, 10), third),
        ]
    };
    let history = calls(CallEnd::Unknown, CallEnd::Failed);
    check_history(&history, &["a"], None);
    check_history(&history, &["a", "a"], None);
    check_history(&history, &["a", "a", "a"], Some("failed-without-effect"));
    let history = calls(CallEnd::Unknown, CallEnd::Unknown);
    check_history(&history, &["a", "a", "a", "a"], Some("nothing-invented"));
    let history = calls(CallEnd::Reply(reply(1)), CallEnd::Unknown);
    check_history(&history, &["a", "a"], Some("answer-true"));
}

#[test]
fn a_wrong_prev_kv_is_found() {
    let with_prev = PutRequest { prev_kv: true, ..PutRequest::new("k", "b") };
    let with_prev = Command::from(with_prev);
    let header = ResponseHeader::at(3);
    let response = |value| {
        let prev_kv = Some(kv("k", [2, 2, 1], value));
        CommandResponse::Put(PutResponse { header, prev_kv })
    };
    let log = log_of(&[put("k", "a"), with_prev.clone()], &[(2, response("a"))]);
    let history = |value| {
        let reply = LogReply { result: Ok(response(value)), ..reply(2) };
        let call = Call::Write(with_prev.to_payload());
        let first = write("a", (0, 10), CallEnd::Unknown);
        [first, record(call, (0, 10), CallEnd::Reply(reply))]
    };
    check_log(&history("a"), &log, None);
    check_log(&history("b"), &log, Some("answer-true"));
}

#[test]
fn only_invalid_requests_may_be_rejected() {
    let empty = Call::Write(put("", "v").to_payload());
    let refused = |call: &Call, cause| record(call.clone(), (0, 9), CallEnd::Refused(cause));
    check_history(&[refused(&empty, KvError::EmptyKey)], &[], None);
    check_history(&[refused(&empty, KvError::DuplicateKey)], &[], Some("refusal"));
    check_history(&[record(empty, (0, 9), CallEnd::Failed)], &[], Some("refusal"));
    let fine = Call::Range(RangeRequest::key("k").into());
    check_history(&[refused(&fine, KvError::EmptyKey)], &[], Some("refusal"));
}

// Content of reads.

#[test]
fn a_read_of_a_value_that_never_existed_is_found() {
    let write_a = write("a", (0, 90), CallEnd::Reply(reply(1)));
    let wrong_value = [write_a.clone(), read(false, (0, 9), 2, Some("b"))];
    check_history(&wrong_value, &["a"], Some("read-replay"));
    let too_early = [write_a.clone(), read(false, (0, 9), 1, Some("a"))];
    check_history(&too_early, &["a"], Some("read-replay"));
    let missing = [write_a.clone(), read(false, (0, 9), 2, None)];
    check_history(&missing, &["a"], Some("read-replay"));
    let future = [write_a, read(false, (0, 9), 3, Some("a"))];
    check_history(&future, &["a"], Some("read-revision"));
}

/// Returns commands that put `a`, `b` and `c` at revisions 2 to 4, and `a` again at 5.
fn puts() -> [Command; 4] {
    [put("a", "x"), put("b", "z"), put("c", "y"), put("a", "w")]
}

const A_FIRST: ([i64; 3], &str) = ([2, 2, 1], "x");
const A_SECOND: ([i64; 3], &str) = ([2, 5, 2], "w");

fn a(version: ([i64; 3], &'static str)) -> KeyValue {
    kv("a", version.0, version.1)
}

fn b() -> KeyValue {
    kv("b", [3, 3, 1], "z")
}

fn c() -> KeyValue {
    kv("c", [4, 4, 1], "y")
}

fn every() -> RangeRequest {
    RangeRequest { range_end: "d".into(), ..RangeRequest::key("a") }
}

fn found(kvs: Vec<KeyValue>, more: bool, count: i64) -> RangeResponse {
    RangeResponse { header: ResponseHeader::at(5), kvs, more, count }
}

/// Checks one read after the puts, which have no responses yet.
fn check_one(call: Call, result: Result<ReadData, KvError>, expected: Option<&str>) {
    let mut history: Vec<Record> = puts()
        .iter()
        .map(|put| record(Call::Write(put.to_payload()), (0, 9), CallEnd::Unknown))
        .collect();
    history.push(record(call, (1, 5), CallEnd::Read(result)));
    check_log(&history, &log_of(&puts(), &[]), expected);
}

/// Returns a log that compacts up to 3 after the puts, and then up to 5; compactions make no
/// revision.
fn compacted() -> AppliedLog {
    let compact = |revision| CompactionRequest { revision, physical: false }.into();
    let commands: Vec<Command> = puts().into_iter().chain([3, 5].map(compact)).collect();
    let response = CompactionResponse { header: ResponseHeader::at(5) };
    log_of(&commands, &[5, 6].map(|sequence| (sequence, CommandResponse::Compaction(response))))
}

/// Checks one read of `a` at a revision, for all possible times of the compactions.
fn check_compacted(revision: i64, result: Result<RangeResponse, KvError>, expected: Option<&str>) {
    let log = compacted();
    let unknown = |command: &crate::oracle::applied::AppliedCommand| {
        record(Call::Write(command.payload.clone()), (0, 9), CallEnd::Unknown)
    };
    let mut history: Vec<Record> = log.commands().iter().map(unknown).collect();
    let range = RangeRequest { revision, ..RangeRequest::key("a") };
    history.push(record(
        Call::Range(range.into()),
        (1, 5),
        CallEnd::Read(result.map(ReadData::Range)),
    ));
    check_log(&history, &log, expected);
}

#[test]
fn reads_may_be_refused_by_any_compaction_they_overlap() {
    let refused =
        |requested, compact_revision| Err(KvError::Compacted { requested, compact_revision });
    for (revision, compact_revision) in [(2, 3), (2, 5), (4, 5)] {
        check_compacted(revision, refused(revision, compact_revision), None);
    }
    for (revision, compact_revision) in [(2, 4), (4, 3), (4, 4), (5, 5)] {
        check_compacted(revision, refused(revision, compact_revision), Some("read-replay"));
    }
    // Before the compactions everything was readable, at the same revision.
    check_compacted(2, Ok(found(vec![a(A_FIRST)], false, 1)), None);
    check_compacted(2, Ok(found(vec![a(A_SECOND)], false, 1)), Some("read-replay"));
}

#[test]
fn wrong_lists_of_leases_and_alarms_are_found() {
    let commands = [LeaseGrantRequest { id: 7, ttl: 2 }.into()];
    let granted =
        LeaseGrantResponse { header: ResponseHeader::at(1), id: 7, ttl: 2, error: String::new() };
    let log = log_of(&commands, &[(1, CommandResponse::LeaseGrant(granted))]);
    let check = |call: Call, found: ReadData, expected: Option<&str>| {
        let write = Call::Write(commands[0].to_payload());
        let write = record(write, (0, 9), CallEnd::Unknown);
        check_log(&[write, record(call, (1, 5), CallEnd::Read(Ok(found)))], &log, expected);
    };
    let header = ResponseHeader::at(1);
    let listed = |ids: &[i64]| {
        let leases = ids.iter().map(|id| LeaseStatus { id: *id }).collect();
        ReadData::Leases(LeaseLeasesResponse { header, leases })
    };
    check(Call::Leases, listed(&[]), None);
    check(Call::Leases, listed(&[7]), None);
    check(Call::Leases, listed(&[8]), Some("read-replay"));
    let asked = LeaseTimeToLiveRequest { id: 7, keys: true };
    let reported = |ttl, granted_ttl, keys| {
        let found = LeaseTimeToLiveResponse { header, id: 7, ttl, granted_ttl, keys };
        (Call::LeaseTimeToLive(asked), ReadData::LeaseTimeToLive(found))
    };
    for ((ttl, granted_ttl), expected) in [
        ((1, 2), None),
        ((-1, 0), None),
        ((1, 3), Some("read-replay")),
        ((-1, 2), Some("read-replay")),
        ((100, 2), Some("read-replay")),
    ] {
        let (call, found) = reported(ttl, granted_ttl, vec![]);
        check(call, found, expected);
    }
    let (call, found) = reported(1, 2, vec!["a".into()]);
    check(call, found, Some("read-replay"));
    let alarm = AlarmMember { member_id: 1, alarm: 1 };
    let alarms = |alarms| ReadData::Alarms(AlarmResponse { header, alarms });
    check(Call::Alarms, alarms(vec![]), None);
    check(Call::Alarms, alarms(vec![alarm]), Some("read-replay"));
}

fn check_range_read(range: &RangeRequest, response: RangeResponse, expected: Option<&str>) {
    check_one(Call::Range(range.clone().into()), Ok(ReadData::Range(response)), expected);
}

#[test]
fn a_wrong_count_or_more_flag_is_found() {
    let limited = RangeRequest { limit: 2, ..every() };
    let kvs = vec![a(A_SECOND), b()];
    check_range_read(&limited, found(kvs.clone(), true, 3), None);
    check_range_read(&limited, found(kvs.clone(), true, 2), Some("read-replay"));
    check_range_read(&limited, found(kvs, false, 3), Some("read-replay"));
    let exact = RangeRequest { limit: 3, ..every() };
    let kvs = vec![a(A_SECOND), b(), c()];
    check_range_read(&exact, found(kvs.clone(), false, 3), None);
    check_range_read(&exact, found(kvs, true, 3), Some("read-replay"));
    let count = RangeRequest { count_only: true, ..every() };
    check_range_read(&count, found(vec![], false, 3), None);
    check_range_read(&count, found(vec![], false, 4), Some("read-replay"));
}

#[test]
fn a_wrong_sort_before_the_limit_is_found() {
    let mut sorted = RangeRequest { limit: 2, ..every() };
    sorted.set_sort_order(SortOrder::Descend);
    sorted.set_sort_target(SortTarget::Value);
    check_range_read(&sorted, found(vec![b(), c()], true, 3), None);
    // The limit is applied first, then the result is sorted.
    let wrong = found(vec![b(), a(A_SECOND)], true, 3);
    check_range_read(&sorted, wrong, Some("read-replay"));
}

#[test]
fn wrong_filters_and_unwanted_values_are_found() {
    let filtered = RangeRequest { max_mod_revision: 4, ..every() };
    check_range_read(&filtered, found(vec![b(), c()], false, 3), None);
    check_range_read(&filtered, found(vec![b()], false, 3), Some("read-replay"));
    let keys = RangeRequest { keys_only: true, ..RangeRequest::key("b") };
    let bare = KeyValue { value: Bytes::new(), ..b() };
    check_range_read(&keys, found(vec![bare], false, 1), None);
    check_range_read(&keys, found(vec![b()], false, 1), Some("read-replay"));
}

#[test]
fn an_old_read_that_shows_later_data_is_found() {
    let old = RangeRequest { revision: 3, ..every() };
    check_range_read(&old, found(vec![a(A_FIRST), b()], false, 2), None);
    check_range_read(&old, found(vec![a(A_SECOND), b()], false, 2), Some("read-replay"));
    check_range_read(&old, found(vec![a(A_FIRST), b(), c()], false, 3), Some("read-replay"));
    let refused = Err(KvError::FutureRevision { requested: 3, current: 5 });
    check_one(Call::Range(old.into()), refused, Some("read-replay"));
}

#[test]
fn a_wrong_branch_of_a_transaction_is_found() {
    let newer = Compare::key("a", CompareResult::Greater, TargetUnion::ModRevision(4));
    let txn = TxnRequest {
        compare: vec![newer],
        success: vec![RangeRequest::key("b").into()],
        failure: vec![RangeRequest { revision: -2, ..RangeRequest::key("c") }.into()],
    };
    let response = |succeeded, kvs| {
        let range = found(kvs, false, 1);
        let header = range.header;
        let responses = vec![quorate_kv_api::OpResponse::Range(range).into()];
        Ok(ReadData::Txn(TxnResponse { header, succeeded, responses }))
    };
    let call = || Call::ReadTxn(txn.clone());
    check_one(call(), response(true, vec![b()]), None);
    check_one(call(), response(true, vec![c()]), Some("read-replay"));
    check_one(call(), response(false, vec![b()]), Some("read-replay"));
    let compacted = |requested| Err(KvError::Compacted { requested, compact_revision: -1 });
    check_one(call(), compacted(-2), None);
    check_one(call(), compacted(-3), Some("read-replay"));
}

/// No part of the request permits stale data.
#[test]
fn a_stale_response_to_a_transaction_that_only_compares_is_found() {
    let is_old = Compare::key("k", CompareResult::Equal, TargetUnion::ModRevision(2));
    let check = |success: Vec<RequestOp>, expected| {
        let header = ResponseHeader::at(2);
        let found =
            RangeResponse { header, kvs: vec![kv("k", [2, 2, 1], "x")], more: false, count: 1 };
        let responses = success.iter().map(|_| OpResponse::Range(found.clone()).into()).collect();
        let reported = TxnResponse { header, succeeded: true, responses };
        let txn = TxnRequest { compare: vec![is_old.clone()], success, failure: Vec::new() };
        let stale =
            record(Call::ReadTxn(txn), (21, 30), CallEnd::Read(Ok(ReadData::Txn(reported))));
        let history = [
            write("x", (0, 10), CallEnd::Reply(reply(1))),
            write("y", (11, 20), CallEnd::Reply(reply(2))),
            Record { member: 1, ..stale },
        ];
        check_history(&history, &["x", "y"], expected);
    };
    check(Vec::new(), Some("real-time-order"));
    let local = RangeRequest { serializable: true, ..RangeRequest::key("k") };
    check(vec![local.into()], None);
}

#[test]
fn a_wrong_hash_is_found() {
    let hash =
        |hash, revision| Ok(ReadData::Hash(StoreHash { hash, revision, compact_revision: -1 }));
    check_one(Call::Hash(1), hash(crc("key"), 1), None);
    check_one(Call::Hash(1), hash(crc("key") ^ 1, 1), Some("read-hash"));
    check_one(Call::Hash(2), hash(crc("key"), 1), Some("read-hash"));
    check_one(Call::Hash(0), hash(crc("key"), 5), Some("read-hash"));
    check_one(Call::Hash(9), hash(crc("key"), 9), Some("read-hash"));
}

/// Returns the hash of an empty store, as the CRC of this name.
fn crc(name: &str) -> u32 {
    assert_eq!(name, "key");
    let empty =
        quorate_mvcc::Store::open(std::sync::Arc::new(crate::member::machine::new_engine()));
    let empty = empty.expect("a fresh engine is a store");
    empty.reader().hash(0).expect("the present is there").hash
}

#[test]
fn a_long_history_is_accepted() {
    let count = 100_000;
    let command = |number: u64| put("k", if number.is_multiple_of(3) { "same" } else { "other" });
    let commands: Vec<Command> = (1..=count).map(command).collect();
    let log = log_of(&commands, &[]);
    let mut history = Vec::new();
    for (number, command) in (1..).zip(&commands) {
        let times = (number * 4, number * 4 + 6);
        let call = Call::Write(command.to_payload());
        history.push(record(call, times, CallEnd::Reply(reply(number))));
        let value = if number.is_multiple_of(3) { "same" } else { "other" };
        let read_times = (times.1 - 2, times.1 - 1);
        history.push(read(number.is_multiple_of(5), read_times, number as i64 + 1, Some(value)));
    }
    check_log(&history, &log, None);
    let older = read(false, (count * 4 + 9, count * 4 + 10), 7, Some("same"));
    history.push(older);
    check_log(&history, &log, Some("real-time-order"));
}
