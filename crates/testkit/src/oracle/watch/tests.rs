//! Valid and invalid watch responses, made by hand: one for each rule.

use bytes::Bytes;
use quorate_kv_api::{
    Command, CommandResponse, Event, EventType, KeySpan, KeyValue, PutRequest, PutResponse,
    RangeRequest, RangeResponse, ResponseHeader,
};
use quorate_mvcc::WatchBatch;
use quorate_types::{
    CommandId, CommittedEntry, Instant, LogIndex, LogPosition, LoggedCommand, MemberId, Term,
};

use super::*;
use crate::oracle::model::Model;
use crate::response::LogReply;

/// Returns a model in which revision 2 puts `a`, 3 puts `b`, 4 deletes `a` and puts `b` and `c`,
/// and 5 puts `a` again.
fn model() -> Model {
    use quorate_kv_api::{DeleteRangeRequest, TxnRequest};
    let mut model = Model::new();
    let put = |key: &'static str, value: &'static str| PutRequest::new(key, value);
    let txn = TxnRequest {
        success: vec![
            DeleteRangeRequest::key("a").into(),
            put("b", "4").into(),
            put("c", "4").into(),
        ],
        ..TxnRequest::default()
    };
    let commands: [Command; 4] =
        [put("a", "2").into(), put("b", "3").into(), txn.into(), put("a", "5").into()];
    for (sequence, command) in (1..).zip(commands) {
        let payload = command.to_payload();
        let outcome = model.apply(sequence, id(sequence), 1, &payload);
        assert!(outcome.is_some_and(|outcome| outcome.changed));
    }
    model
}

fn truth<'a>(model: &'a Model, compactions: &[(i64, i64)]) -> LogFacts<'a> {
    let compacted = |&(revision, head): &(i64, i64)| Compaction { revision, head };
    LogFacts {
        changes: model.history(),
        revision: model.revision(),
        compactions: compactions.iter().map(compacted).collect(),
    }
}

fn kv(key: &'static str, numbers: [i64; 3], value: &'static str) -> KeyValue {
    let [create_revision, mod_revision, version] = numbers;
    let key = key.into();
    let value = value.into();
    KeyValue { key, create_revision, mod_revision, version, value, lease: 0 }
}

fn put(key: &'static str, numbers: [i64; 3], value: &'static str) -> Event {
    let kv = kv(key, numbers, value);
    Event { r#type: EventType::Put.into(), kv, prev_kv: None }
}

fn deleted(key: &'static str, revision: i64) -> Event {
    let kv = kv(key, [0, revision, 0], "");
    Event { r#type: EventType::Delete.into(), kv, prev_kv: None }
}

/// Returns all events of the model.
fn events() -> Vec<Event> {
    vec![
        put("a", [2, 2, 1], "2"),
        put("b", [3, 3, 1], "3"),
        deleted("a", 4),
        put("b", [3, 4, 2], "4"),
        put("c", [4, 4, 1], "4"),
        put("a", [5, 5, 1], "5"),
    ]
}

fn all(revision: i64) -> WatchQuery {
    WatchQuery::new(KeySpan::From(Bytes::from_static(b"\0")), revision)
}

fn batch(events: &[Event], next: (i64, i64)) -> WatchBatch {
    let next = WatchPosition { revision: next.0, event: next.1 };
    WatchBatch { events: events.to_vec(), next, revision: 5, fragment: false }
}

fn check_batch(query: &WatchQuery, batch: &WatchBatch, expected: Option<&str>) {
    check_compacted(query, batch, &[], expected);
}

fn check_compacted(
    query: &WatchQuery,
    batch: &WatchBatch,
    compactions: &[(i64, i64)],
    expected: Option<&str>,
) {
    let model = model();
    let result = super::batch::check(query, batch, &truth(&model, compactions));
    let found = result.as_ref().err().map(|violation| violation.checker);
    assert_eq!(found, expected, "{result:?}");
}

#[test]
fn all_events_at_once_or_in_parts_are_accepted() {
    let events = events();
    check_batch(&all(1), &batch(&events, (6, 0)), None);
    check_batch(&all(3), &batch(&events[1..5], (5, 0)), None);
    check_batch(&all(6), &batch(&[], (6, 0)), None);
    check_batch(&all(9), &batch(&[], (9, 0)), None);
    let only = WatchQuery { puts: false, ..all(1) };
    check_batch(&only, &batch(&events[2..3], (6, 0)), None);
    let key = WatchQuery { span: KeySpan::Key("b".into()), ..all(4) };
    check_batch(&key, &batch(&events[3..4], (6, 0)), None);
    // The same response, continued at the next matching event.
    check_batch(&key, &batch(&events[3..4], (4, 2)), None);
}

#[test]
fn a_partial_scan_returns_its_position() {
    // The changes of revision 4 are those of `a`, `b` and `c`.
    let key = WatchQuery { span: KeySpan::Key("b".into()), ..all(4) };
    let part = |next| WatchBatch { revision: 3, ..batch(&[], next) };
    check_batch(&key, &part((4, 0)), None);
    check_batch(&key, &part((4, 1)), None);
    check_batch(&key, &part((4, 2)), Some("watch-progress"));
    check_batch(&key, &part((5, 0)), Some("watch-progress"));
}

#[test]
fn events_that_were_not_requested_are_found() {
    let events = events();
    let only = WatchQuery { deletes: false, ..all(4) };
    check_batch(&only, &batch(&events[2..], (6, 0)), Some("watch-filter"));
    let key = WatchQuery { span: KeySpan::Key("b".into()), ..all(4) };
    check_batch(&key, &batch(&events[3..5], (6, 0)), Some("watch-filter"));
}

#[test]
fn events_in_the_wrong_order_are_found() {
    let mut events = events();
    events.swap(0, 1);
    check_batch(&all(1), &batch(&events, (6, 0)), Some("watch-order"));
    let late = [events[0].clone(), events[2].clone(), events[1].clone()];
    check_batch(&all(2), &batch(&late, (5, 0)), Some("watch-order"));
    let query = WatchQuery { span: KeySpan::Key("b".into()), ..all(1) };
    let turned = [put("b", [3, 4, 2], "4"), put("b", [3, 3, 1], "3")];
    check_batch(&query, &batch(&turned, (6, 0)), Some("watch-order"));
}

#[test]
fn duplicate_events_are_found() {
    let events = events();
    let twice = [&events[..2], &events[1..]].concat();
    check_batch(&all(1), &batch(&twice, (6, 0)), Some("watch-unique"));
    // It is before the position, or repeated from the next one on.
    check_batch(&all(3), &batch(&events, (6, 0)), Some("watch-unique"));
    check_batch(&all(1), &batch(&events, (5, 0)), Some("watch-unique"));
    // The repeated event has other content.
    let other = [&events[..2], &[put("b", [3, 3, 1], "other")], &events[2..]].concat();
    check_batch(&all(1), &batch(&other, (6, 0)), Some("watch-unique"));
}

#[test]
fn missing_events_are_found() {
    let events = events();
    for missing in 0..events.len() {
        let mut events = events.clone();
        events.remove(missing);
        check_batch(&all(1), &batch(&events, (6, 0)), Some("watch-reliable"));
    }
    // A compaction excuses no missing events except those that it removed at its own revision.
    check_compacted(&all(1), &batch(&events[1..], (6, 0)), &[(4, 5)], Some("watch-reliable"));
}

/// Revision 2 puts `a`, `k` and `b`, and deletes `k` again; it is compacted.
#[test]
fn a_put_deleted_again_in_the_compact_revision_may_be_missing() {
    use quorate_kv_api::{DeleteRangeRequest, TxnRequest};
    let put = |key: &'static str| PutRequest::new(key, "v").into();
    let delete = DeleteRangeRequest { range_end: "\0".into(), ..DeleteRangeRequest::key("k") };
    let success = vec![put("a"), put("k"), put("b"), delete.into()];
    let txn = Command::from(TxnRequest { success, ..TxnRequest::default() });
    let mut model = Model::new();
    model.apply(1, id(1), 1, &txn.to_payload()).expect("it is new");
    let event = |key| self::put(key, [2, 2, 1], "v");
    let check = |query: &WatchQuery, events: &[Event], next, fragment, compacted| {
        let batch = WatchBatch { revision: 2, fragment, ..batch(events, next) };
        let truth = truth(&model, compacted);
        super::batch::check(query, &batch, &truth).err().map(|violation| violation.checker)
    };
    let pieces = WatchQuery { fragment_bytes: Some(100), ..all(2) };
    let begun = |events: &[Event], compacted| check(&pieces, events, (2, 3), true, compacted);
    assert_eq!(begun(&[event("a"), event("k"), event("b")], &[]), None);
    assert_eq!(begun(&[event("a"), event("b")], &[(2, 2)]), None);
    assert_eq!(begun(&[event("a"), event("b")], &[]), Some("watch-reliable"));
    assert_eq!(begun(&[event("a"), event("k")], &[(2, 2)]), Some("watch-reliable"));
    // The deletion must be there in any case.
    let whole = |events: &[Event]| check(&pieces, events, (3, 0), false, &[(2, 2)]);
    assert_eq!(whole(&[event("a"), event("b"), deleted("k", 2)]), None);
    assert_eq!(whole(&[event("a"), event("b")]), Some("watch-reliable"));
    // A watch for puts only continues at that of `k`, and finds nothing more.
    let from = WatchPosition { revision: 2, event: 1 };
    let key = KeySpan::Key("k".into());
    let puts = WatchQuery { from, deletes: false, span: key, ..all(2) };
    assert_eq!(check(&puts, &[], (3, 0), false, &[(2, 2)]), None);
    assert_eq!(check(&puts, &[], (3, 0), false, &[]), Some("watch-progress"));
}

#[test]
fn events_that_never_happened_are_found() {
    let mut events = events();
    events[3] = put("b", [3, 4, 2], "other");
    check_batch(&all(1), &batch(&events, (6, 0)), Some("watch-event"));
    events[3] = put("z", [4, 4, 1], "4");
    check_batch(&all(1), &batch(&events, (6, 0)), Some("watch-event"));
    // An event that marks an existing key as new.
    events[3] = put("b", [4, 4, 1], "4");
    check_batch(&all(1), &batch(&events, (6, 0)), Some("watch-event"));
}

#[test]
fn wrong_progress_is_found() {
    let events = events();
    check_batch(&all(5), &batch(&[], (6, 0)), Some("watch-progress"));
    // The next position does not excuse events that were left out.
    check_batch(&all(5), &batch(&[], (5, 0)), Some("watch-progress"));
    // A watch of a future revision must not continue at a present one.
    check_batch(&all(9), &batch(&[], (6, 0)), Some("watch-progress"));
    check_batch(&all(1), &batch(&events, (7, 0)), Some("watch-progress"));
    let unknown = WatchBatch { revision: 6, ..batch(&[], (7, 0)) };
    check_batch(&all(6), &unknown, Some("watch-progress"));
    let key = WatchQuery { span: KeySpan::Key("c".into()), ..all(5) };
    check_batch(&key, &batch(&[], (5, 0)), Some("watch-progress"));
}

#[test]
fn a_split_revision_is_found_unless_permitted_and_marked() {
    let events = events();
    check_batch(&all(1), &batch(&events[..3], (4, 1)), Some("watch-atomic"));
    let delivered = WatchBatch { fragment: true, ..batch(&events[..3], (4, 1)) };
    check_batch(&all(1), &delivered, Some("watch-atomic"));
    let pieces = WatchQuery { fragment_bytes: Some(100), ..all(1) };
    check_batch(&pieces, &delivered, None);
    let from = WatchPosition { revision: 4, event: 1 };
    let rest = WatchQuery { from, ..pieces.clone() };
    check_batch(&rest, &batch(&events[3..5], (5, 0)), None);
    check_batch(&rest, &batch(&events[3..4], (4, 2)), Some("watch-atomic"));
    let whole = WatchBatch { fragment: true, ..batch(&events[3..5], (5, 0)) };
    check_batch(&rest, &whole, Some("watch-atomic"));
    let tiny = WatchQuery { fragment_bytes: Some(20), ..all(1) };
    check_batch(&tiny, &delivered, Some("watch-atomic"));
}

#[test]
fn previous_values_are_returned_exactly_if_requested() {
    let plain = events();
    let mut full = plain.clone();
    full[2].prev_kv = Some(kv("a", [2, 2, 1], "2"));
    full[3].prev_kv = Some(kv("b", [3, 3, 1], "3"));
    let query = WatchQuery { prev_kv: true, ..all(1) };
    check_batch(&query, &batch(&full, (6, 0)), None);
    check_batch(&query, &batch(&plain, (6, 0)), Some("watch-prev-kv"));
    check_batch(&all(1), &batch(&full, (6, 0)), Some("watch-prev-kv"));
    // Compacted previous values may be absent, but not wrong.
    let late = WatchQuery { prev_kv: true, ..all(4) };
    check_compacted(&late, &batch(&plain[2..], (6, 0)), &[(4, 5)], None);
    check_compacted(&late, &batch(&plain[2..], (6, 0)), &[(3, 5)], Some("watch-prev-kv"));
    check_compacted(&late, &batch(&plain[2..], (6, 0)), &[(4, 6)], Some("watch-prev-kv"));
    full[2].prev_kv = Some(kv("a", [2, 2, 1], "other"));
    check_compacted(&late, &batch(&full[2..], (6, 0)), &[(4, 5)], Some("watch-prev-kv"));
}

// Histories.

fn log() -> AppliedLog {
    let mut log = AppliedLog::new();
    for sequence in 1..=3 {
        let commands = vec![LoggedCommand { id: id(sequence), floor: 1, payload: payload() }];
        let position = LogPosition::new(Term::new(1), LogIndex::new(sequence));
        let entry = CommittedEntry { position, commands, membership: None };
        log.applied(1, &[(entry, 0)], &[reply(sequence)]).expect("the model agrees");
    }
    log
}

fn payload() -> Bytes {
    Command::from(PutRequest::new("k", "v")).to_payload()
}

/// Returns the response to the command that makes the revision after `sequence`.
fn reply(sequence: u64) -> LogReply {
    let header = ResponseHeader::at(sequence as i64 + 1);
    let result = Ok(CommandResponse::Put(PutResponse { header, prev_kv: None }));
    LogReply { id: id(sequence), index: LogIndex::new(sequence), result, is_early: false }
}

fn id(sequence: u64) -> CommandId {
    CommandId { origin: MemberId::new(1), incarnation: 1, sequence }
}

fn record(call: Call, times: (u64, u64), ending: CallEnd) -> Record {
    let at = Instant::from_nanos;
    let limits = quorate_kv_api::Limits::default();
    let ended = Some((at(times.1), ending));
    Record { member: 0, incarnation: 0, limits, call, called: at(times.0), ended }
}

/// Returns a watch of `k` from one revision up to another.
fn delivered(from: i64, next: i64) -> Record {
    let delivered = (from..next).map(|revision| put("k", [2, revision, revision - 1], "v"));
    let batch = WatchBatch { events: delivered.collect(), ..batch(&[], (next, 0)) };
    let batch = WatchBatch { revision: next - 1, ..batch };
    record(Call::Watch(all(from)), (50, 60), CallEnd::Read(Ok(ReadData::Watch(batch))))
}

fn refused(from: i64, requested: i64, compact_revision: i64) -> Record {
    let cause = KvError::Compacted { requested, compact_revision };
    record(Call::Watch(all(from)), (50, 60), CallEnd::Read(Err(cause)))
}

fn now(revision: i64) -> Record {
    let header = ResponseHeader::at(revision);
    let found = ReadData::Range(RangeResponse { header, ..RangeResponse::default() });
    let call = Call::Range(RangeRequest::key("k").into());
    record(call, (10, 20), CallEnd::Read(Ok(found)))
}

/// Checks the history of one watcher that begins with the current revision, or with revision 2 if
/// the history does not request it.
fn check_history(history: &[Record], expected: Option<&str>) {
    let asks = |record: &Record| matches!(record.call, Call::Range(_));
    let from = (!history.iter().any(asks)).then_some(2);
    check_watcher(from, history, expected);
}

fn check_watcher(from: Option<i64>, history: &[Record], expected: Option<&str>) {
    let calls =
        (0..history.len()).filter(|position| !matches!(history[*position].call, Call::Write(_)));
    let result = check(history, &[Chain { from, calls: calls.collect() }], &log());
    let found = result.as_ref().err().map(|violation| violation.checker);
    assert_eq!(found, expected, "{result:?}");
}

#[test]
fn a_watcher_continues_where_it_stopped() {
    let failed = record(Call::Watch(all(4)), (70, 80), CallEnd::Failed);
    check_history(&[now(1), delivered(2, 4), failed.clone(), delivered(4, 5)], None);
    check_history(&[delivered(2, 4), failed.clone(), delivered(3, 5)], Some("watch-resume"));
    check_history(&[delivered(2, 3), failed], Some("watch-resume"));
    check_history(&[now(2), delivered(2, 4)], Some("watch-resume"));
}

#[test]
fn a_watcher_begins_at_the_requested_revision() {
    check_watcher(Some(2), &[delivered(2, 4), delivered(4, 5)], None);
    check_watcher(Some(2), &[delivered(3, 4)], Some("watch-resume"));
    check_watcher(Some(3), &[delivered(2, 4)], Some("watch-resume"));
    // It never got the current revision.
    check_watcher(None, &[delivered(2, 4)], Some("watch-resume"));
    let failed = Record { ended: now(1).ended.map(|(at, _)| (at, CallEnd::Failed)), ..now(1) };
    check_watcher(None, &[failed.clone(), delivered(2, 4)], Some("watch-resume"));
    check_watcher(None, &[failed, now(1), delivered(2, 4)], None);
}

#[test]
fn a_watch_from_the_current_revision_misses_no_later_write() {
    let write = |called| record(Call::Write(payload()), (called, 90), CallEnd::Reply(reply(2)));
    check_history(&[now(2), write(21)], None);
    check_history(&[now(3), write(19)], None);
    check_history(&[now(3), write(21)], Some("watch-from-now"));
}

#[test]
fn a_compaction_that_never_happened_is_found() {
    check_history(&[refused(2, 2, 3)], Some("watch-compacted"));
    check_history(&[refused(2, 2, -1)], Some("watch-compacted"));
    check_watcher(Some(-1), &[refused(-1, -1, -1)], None);
    let model = model();
    let truth = truth(&model, &[(3, 5)]);
    let check = |record: &Record| match &record.call {
        Call::Watch(query) => check_response(record, query, &truth).map_err(|v| v.checker),
        _ => Ok(()),
    };
    assert_eq!(check(&refused(2, 2, 3)), Ok(()));
    assert_eq!(check(&refused(3, 3, 3)), Err("watch-compacted"));
    assert_eq!(check(&refused(2, 2, 4)), Err("watch-compacted"));
}

#[test]
fn watch_errors_have_a_matching_cause() {
    let empty = KeySpan::Range { start: "b".into(), end: "a".into() };
    let query = WatchQuery { span: empty, ..all(2) };
    let none = || CallEnd::Read(Err(KvError::EmptyWatchRange));
    check_history(&[record(Call::Watch(query), (1, 2), none())], None);
    check_history(&[record(Call::Watch(all(2)), (1, 2), none())], Some("watch-end"));
    check_history(&[record(Call::Watch(all(2)), (1, 2), CallEnd::Unknown)], Some("watch-end"));
    let other = CallEnd::Read(Err(KvError::KeyNotFound));
    check_history(&[record(Call::WatchNow(all(2)), (1, 2), other)], Some("watch-end"));
}
