use std::time::{Duration, SystemTime};

use quorate_types::codec::{check_positional_samples, check_samples};
use quorate_types::positional::{decode, encode};

use super::*;
use crate::{
    AuthError, KvError, LimitKind, PutRequest, V2Error, V2ErrorKind, V2Event, V2Node, V2Read,
    V2Response, V2Update, V2Wait,
};

fn span() -> KeySpan {
    KeySpan::Range { start: "a".into(), end: "b".into() }
}

fn kv() -> KeyValue {
    KeyValue { key: "k".into(), value: "v".into(), mod_revision: 2, ..KeyValue::default() }
}

fn history(from: HistoryCursor) -> Query {
    let query = HistoryQuery {
        span: span(),
        after: Some(1),
        last: 9,
        newest_first: true,
        from: Some(from),
    };
    Query::View(ViewQuery::History(query))
}

const CURSOR: HistoryCursor =
    HistoryCursor { revision: 4, event: 1, has_many_versions: true, is_dense: false };

fn queries() -> Vec<Query> {
    let ranges = vec![RangeRequest::key("k").into(); 2];
    vec![
        Query::Range(Read { at_least: Some(3), ..RangeRequest::key("k").into() }),
        Query::ReadTxn(TxnRequest { success: ranges, ..TxnRequest::default() }),
        Query::Hash(-1),
        Query::LeaseTimeToLive(LeaseTimeToLiveRequest { id: 7, keys: true }),
        Query::Leases,
        Query::Alarms,
        Query::Watch(WatchQuery { fragment_bytes: Some(5), ..WatchQuery::new(span(), 2) }),
        Query::WatchNow(WatchQuery::new(KeySpan::From("a".into()), 2)),
        Query::GarbageCollection(3),
        Query::V2(V2Read { path: "/a".into(), recursive: true, serializable: false }),
        Query::V2Wait(V2Wait { path: "/a".into(), recursive: false, index: 6 }),
        Query::Auth(AuthQuery::MayManage(Api::V2)),
        history(CURSOR),
        Query::View(ViewQuery::Diff(DiffQuery { span: span(), from: 1, to: 2 })),
        Query::View(ViewQuery::Usage { prefix: "p".into(), with_nested: true }),
        Query::HealthReport,
        Query::TimeOfDay,
        Query::Known(Box::new(Query::Members)),
    ]
}

fn responses() -> Vec<Response> {
    let header = ResponseHeader::at(2);
    let events = vec![Event { kv: kv(), ..Event::default() }];
    let batch = WatchBatch { events, next: WatchPosition::at(3), revision: 2, fragment: true };
    let time = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(1));
    let change = Change { time, user: Some("u".into()), after: Some(kv()), ..Change::default() };
    let difference = Difference { before: Some(kv()), is_bookkeeping: true, ..Default::default() };
    let permissions = vec![Permission::key("k", Access::Write)];
    let position = Some(Position::at(1));
    let state = DeliveryState {
        position,
        last_change: None,
        stored_at: 2,
        consumer: 3,
        is_displaced: true,
        prefix: None,
    };
    vec![
        PutResponse { header, prev_kv: None }.into(),
        RestoreResponse::from(Restored { revision: 2, put: 3, deleted: 4, skipped: 5 }).into(),
        Response::Range(RangeResponse { header, kvs: vec![kv()], more: false, count: 1 }),
        Response::Hash(StoreHash { hash: 1, revision: 2, compact_revision: 3 }),
        Response::Watch(WatchUpdate { header, batch }),
        Response::V2Update(V2Update { index: 1, event: Some(nested(1)), next: 2 }.into()),
        Response::Auth(AuthInfo { permissions, revision: 2, ..AuthInfo::default() }),
        Response::History(HistoryPage { changes: vec![change], next: Some(CURSOR) }),
        Response::Diff(DiffPage { differences: vec![difference], next: Some("n".into()) }),
        Response::Usage(vec![Usage { keys: 1, bytes: 2, old_bytes: 3, ..Usage::default() }]),
        Response::Delivery(Some(state)),
        Response::Ttl(5_000),
        Response::Unconfirmed(Box::new(Response::Done)),
    ]
}

fn command_responses() -> Vec<CommandResponse> {
    responses().into_iter().filter_map(Response::into_command).collect()
}

fn refusals() -> Vec<KvError> {
    let missing = Box::new(Permission::key("k", Access::Read));
    vec![
        KvError::EmptyKey,
        KvError::Compacted { requested: 1, compact_revision: 2 },
        KvError::LimitExceeded { prefix: b"p".into(), kind: LimitKind::Watches, limit: 3 },
        V2Error { kind: V2ErrorKind::NotFile, cause: "/a".into(), index: 4 }.into(),
        AuthError::KeysDenied { missing }.into(),
        AuthError::LimitReached { what: "users", limit: 5 }.into(),
    ]
}

fn nested(depth: usize) -> V2Event {
    let parent = |node, _| V2Node { is_dir: true, nodes: vec![node], ..V2Node::default() };
    V2Event { node: (0..depth).fold(V2Node::default(), parent), ..V2Event::default() }
}

#[test]
fn values_survive_and_mutated_bytes_do_no_harm() {
    check_samples(&queries());
    check_samples(&responses());
    check_samples(&refusals());
    check_positional_samples(&command_responses());
    check_positional_samples(&refusals());
    check_samples(&[Limits::default()]);
    let constraints = [
        Constraint::Keys(Permission::prefix("p", Access::ReadWrite)),
        Constraint::User("u".into()),
        Constraint::Client(Credentials::password(Api::V3, "u", 2)),
    ];
    check_samples(&constraints);
    check_samples(&constraints.map(|it| Caller::application().narrowed(it)));
}

fn stored(value: &impl Record) -> Bytes {
    let mut bytes = Vec::new();
    value.write_fields(&mut Output::stored(&mut bytes));
    bytes.into()
}

#[test]
fn bytes_are_stable() {
    fn lines<T>(values: &[T], encode: fn(&T) -> Bytes) -> String {
        values.iter().map(|value| format!("{:x}\n", encode(value))).collect()
    }
    let positional = [lines(&command_responses(), encode), lines(&refusals(), encode)];
    assert_eq!(positional.join("\n"), include_str!("positional.txt"));
    let found =
        [lines(&queries(), stored), lines(&responses(), stored), lines(&refusals(), stored)];
    let found = found.join("\n");
    assert!(found == include_str!("fields.txt"), "the protocol has changed:\n{found}");
}

#[test]
fn the_kept_result_of_a_group_is_stable() {
    let executed =
        ExtendedResponse { header: ResponseHeader::at(2), ..ExtendedResponse::default() };
    let refused = GroupedResult::Refused(KvError::LeaseNotFound { lease: 7 });
    let results = vec![GroupedResult::Executed(executed.into()), refused, GroupedResult::Skipped];
    let group = GroupResponse { results, ..GroupResponse::default() };
    let expected = "0a00120c0a0a0a080a02180212020a00120c120a0a08080a12001a02080712021a00";
    assert_eq!(format!("{:x}", stored(&group)), expected);
    assert_eq!(GroupResponse::read_fields(stored(&group)), Some(group));
}

#[test]
fn deepest_directory_travels_and_deeper_one_is_refused() {
    let response = |depth| V2Response { event: nested(depth), ..V2Response::default() };
    let deepest = response(Limits::V2_DEPTH_MAX);
    assert_eq!(V2Response::read_fields(stored(&deepest)).as_ref(), Some(&deepest));
    assert_eq!(V2Response::read_fields(stored(&response(Limits::V2_DEPTH_MAX + 1))), None);
    assert_eq!(decode(encode(&deepest)), Some(deepest));
    assert_eq!(decode::<V2Response>(encode(&response(Limits::V2_DEPTH_MAX + 1))), None);
}

#[test]
fn short_input_takes_little_stack_and_memory() {
    let known = (0..100).fold(Query::Members, |query, _| Query::Known(Box::new(query)));
    assert_eq!(Query::read_fields(stored(&known)), None);
    let empty_parts = Bytes::from([0x12, 0].repeat(1000));
    assert_eq!(TxnRequest::read_fields(empty_parts), None);
    let padded_part = Bytes::from_static(b"\x12\x06\xba\x01\x03abc");
    assert_eq!(TxnRequest::read_fields(padded_part), None);
    let outer =
        |inner: TxnRequest, _| TxnRequest { success: vec![inner.into()], ..Default::default() };
    let deep = (0..Limits::TXN_DEPTH_MAX).fold(TxnRequest::default(), outer);
    assert_eq!(TxnRequest::read_fields(stored(&deep)), None);
}

#[test]
fn caller_with_unknown_constraint_is_refused() {
    assert_eq!(Caller::read_fields(Bytes::from_static(b"\x0a\x02\x22\x00")), None);
}

#[test]
fn queries_that_no_handle_sends_are_refused() {
    let check = |query: Query, error| assert_eq!(query.validate(&Limits::default()), Err(error));
    for query in queries() {
        assert_eq!(query.validate(&Limits::default()), Ok(()), "{query:?}");
    }
    let known = |query| Query::Known(Box::new(query));
    check(known(Query::Range(RangeRequest::default().into())), KvError::EmptyKey);
    check(known(known(Query::Members)), KvError::MalformedCommand);
    check(known(Query::Watch(WatchQuery::new(span(), 1))), KvError::MalformedCommand);
    let success = vec![PutRequest::new("k", "v").into()];
    check(Query::ReadTxn(TxnRequest { success, ..Default::default() }), KvError::NotReadOnly);
    let empty = KeySpan::Range { start: "b".into(), end: "a".into() };
    check(Query::Watch(WatchQuery::new(empty, 1)), KvError::EmptyWatchRange);
    let negative = KvError::Compacted { requested: -1, compact_revision: 0 };
    check(Query::WatchNow(WatchQuery::new(span(), -1)), negative);
    check(history(HistoryCursor { event: -1, ..CURSOR }), KvError::MalformedCommand);
    let wait = Query::V2Wait(V2Wait { path: "a".into(), recursive: false, index: 1 });
    assert!(matches!(wait.validate(&Limits::default()), Err(KvError::V2(_))));
}
