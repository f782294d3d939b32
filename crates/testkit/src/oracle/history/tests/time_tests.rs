//! Valid and invalid histories of changes without a revision, and of responses that precede their
//! calls.

use quorate_kv_api::{
    AlarmRequest, DeleteRangeRequest, DeleteRangeResponse, KeySpan, LeaseRevokeRequest,
    LeaseRevokeResponse, WatchBatch, WatchPosition,
};

use super::*;

/// Returns commands that make no revision, with their responses: after command 1 there is lease 7,
/// after 2 it is gone, after 3 an alarm is raised.
fn commands() -> [(Command, CommandResponse); 3] {
    let header = ResponseHeader::at(1);
    let granted = LeaseGrantResponse { header, id: 7, ttl: 2, error: String::new() };
    let raise = AlarmRequest { action: 1, member_id: ALARM.member_id, alarm: ALARM.alarm };
    let raised = AlarmResponse { header, alarms: vec![ALARM] };
    [
        (LeaseGrantRequest { id: 7, ttl: 2 }.into(), CommandResponse::LeaseGrant(granted)),
        (
            LeaseRevokeRequest { id: 7 }.into(),
            CommandResponse::LeaseRevoke(LeaseRevokeResponse { header }),
        ),
        (raise.into(), CommandResponse::Alarm(raised)),
    ]
}

const ALARM: AlarmMember = AlarmMember { member_id: 1, alarm: 1 };

/// Checks a history with calls of these commands, the first from 10 to 20, the second from 30 to 40
/// and so on, and one read at member 1.
fn check_read(call: Call, found: ReadData, times: (u64, u64), expected: Option<&str>) {
    let (commands, responses): (Vec<Command>, Vec<CommandResponse>) =
        commands().into_iter().unzip();
    let replies: Vec<(u64, CommandResponse)> = (1..).zip(responses).collect();
    let mut history: Vec<Record> = commands
        .iter()
        .zip(&replies)
        .map(|(command, (sequence, response))| {
            let reply = LogReply { result: Ok(response.clone()), ..reply(*sequence) };
            let call = Call::Write(command.to_payload());
            record(call, (sequence * 20 - 10, sequence * 20), CallEnd::Reply(reply))
        })
        .collect();
    history.push(Record { member: 1, ..record(call, times, CallEnd::Read(Ok(found))) });
    check_log(&history, &log_of(&commands, &replies), expected);
}

#[test]
fn leases_exist_from_their_grant_to_their_end() {
    let header = ResponseHeader::at(1);
    let asked = LeaseTimeToLiveRequest { id: 7, keys: false };
    for (is_there, times, expected) in [
        (false, (0, 9), None),
        (true, (0, 9), Some("effect-after-call")),
        (true, (0, 10), None),
        (false, (15, 25), None),
        (false, (21, 29), Some("real-time-order")),
        (true, (21, 99), None),
        (true, (40, 99), None),
        (true, (41, 99), Some("real-time-order")),
        (false, (41, 99), None),
    ] {
        let leases = if is_there { vec![LeaseStatus { id: 7 }] } else { vec![] };
        let listed = ReadData::Leases(LeaseLeasesResponse { header, leases });
        check_read(Call::Leases, listed, times, expected);
        let (ttl, granted_ttl) = if is_there { (1, 2) } else { (-1, 0) };
        let reported = LeaseTimeToLiveResponse { header, id: 7, ttl, granted_ttl, keys: vec![] };
        check_read(
            Call::LeaseTimeToLive(asked),
            ReadData::LeaseTimeToLive(reported),
            times,
            expected,
        );
    }
}

#[test]
fn an_alarm_exists_once_it_was_raised() {
    for (alarms, times, expected) in [
        (vec![ALARM], (41, 49), Some("effect-after-call")),
        (vec![ALARM], (41, 50), None),
        (vec![], (60, 70), None),
        (vec![], (61, 70), Some("real-time-order")),
        (vec![ALARM], (61, 70), None),
    ] {
        let header = ResponseHeader::at(1);
        let found = ReadData::Alarms(AlarmResponse { header, alarms });
        check_read(Call::Alarms, found, times, expected);
    }
}

#[test]
fn state_without_a_revision_does_not_go_back_between_reads() {
    let (grant, granted) = commands()[0].clone();
    let log = log_of(std::slice::from_ref(&grant), &[(1, granted)]);
    let write = record(Call::Write(grant.to_payload()), (0, 10), CallEnd::Unknown);
    let list = |leases: &[i64], times| {
        let header = ResponseHeader::at(1);
        let leases = leases.iter().map(|id| LeaseStatus { id: *id }).collect();
        let found = ReadData::Leases(LeaseLeasesResponse { header, leases });
        record(Call::Leases, times, CallEnd::Read(Ok(found)))
    };
    check_log(&[write.clone(), list(&[], (11, 20)), list(&[7], (21, 30))], &log, None);
    let back = [write, list(&[7], (11, 20)), list(&[], (21, 30))];
    check_log(&back, &log, Some("real-time-order"));
}

#[test]
fn compacted_revisions_can_be_read_until_the_compaction() {
    let compact = Command::from(CompactionRequest { revision: 3, physical: false });
    let response = CompactionResponse { header: ResponseHeader::at(3) };
    let response = CommandResponse::Compaction(response);
    let log = log_of(&[put("k", "a"), put("k", "b"), compact.clone()], &[(3, response.clone())]);
    let check = |serializable, is_found, times, expected| {
        let compacted = LogReply { result: Ok(response.clone()), ..reply(3) };
        let call = Call::Write(compact.to_payload());
        let range = RangeRequest { revision: 2, serializable, ..RangeRequest::key("k") };
        let header = ResponseHeader::at(3);
        let kvs = vec![kv("k", [2, 2, 1], "a")];
        let result = match is_found {
            true => Ok(ReadData::Range(RangeResponse { header, kvs, more: false, count: 1 })),
            false => Err(KvError::Compacted { requested: 2, compact_revision: 3 }),
        };
        let read = record(Call::Range(range.into()), times, CallEnd::Read(result));
        let history = [
            write("a", (0, 1), CallEnd::Reply(reply(1))),
            write("b", (2, 3), CallEnd::Reply(reply(2))),
            record(call, (10, 20), CallEnd::Reply(compacted)),
            Record { member: 1, ..read },
        ];
        check_log(&history, &log, expected);
    };
    check(false, true, (20, 30), None);
    check(false, true, (21, 30), Some("real-time-order"));
    check(true, true, (21, 30), None);
    check(false, false, (4, 9), Some("effect-after-call"));
    check(true, false, (4, 9), Some("effect-after-call"));
    check(false, false, (4, 10), None);
}

#[test]
fn writes_without_a_revision_have_a_position_in_time() {
    let delete = |key| Command::from(DeleteRangeRequest::key(key));
    let nothing = || {
        let header = ResponseHeader::at(1);
        CommandResponse::DeleteRange(DeleteRangeResponse {
            header,
            ..DeleteRangeResponse::default()
        })
    };
    let log = log_of(&[delete("a"), delete("b")], &[(1, nothing()), (2, nothing())]);
    let call = |key, sequence, times| {
        let reply = LogReply { result: Ok(nothing()), ..reply(sequence) };
        record(Call::Write(delete(key).to_payload()), times, CallEnd::Reply(reply))
    };
    check_log(&[call("b", 2, (0, 10)), call("a", 1, (10, 20))], &log, None);
    check_log(&[call("b", 2, (0, 10)), call("a", 1, (11, 20))], &log, Some("real-time-order"));
}

#[test]
fn no_response_depends_on_a_later_call() {
    let watch = |times, revision| {
        let next = WatchPosition::at(revision + 1);
        let batch = WatchBatch { events: vec![], next, revision, fragment: false };
        let query = WatchQuery::new(KeySpan::Key("other".into()), 1);
        record(Call::Watch(query), times, CallEnd::Read(Ok(ReadData::Watch(batch))))
    };
    for open in [None, Some((Instant::from_nanos(90), CallEnd::Unknown))] {
        let open = |value, called| Record {
            ended: open.clone(),
            ..write(value, (called, 0), CallEnd::Unknown)
        };
        let check = |seen: Record, expected| {
            check_history(&[open("a", 30), seen], &["a"], expected);
        };
        check(read(false, (10, 29), 2, Some("a")), Some("effect-after-call"));
        check(read(true, (10, 29), 2, Some("a")), Some("effect-after-call"));
        check(read(false, (10, 30), 2, Some("a")), None);
        check(watch((10, 29), 2), Some("effect-after-call"));
        check(watch((10, 30), 2), None);
        check(watch((10, 29), 1), None);
        // Another write cannot follow it in the log and get its response earlier.
        let behind = |ended| write("b", (0, ended), CallEnd::Reply(reply(2)));
        check_history(&[open("a", 30), behind(29)], &["a", "b"], Some("real-time-order"));
        check_history(&[open("a", 30), behind(31)], &["a", "b"], None);
        // One of the two calls with the same bytes was made in time.
        let both = [open("a", 30), open("a", 5)];
        let seen = |revision| read(false, (10, 20), revision, Some("a"));
        check_history(&[&both[..], &[seen(2)]].concat(), &["a", "a"], None);
        let wrong = [&both[..], &[seen(3)]].concat();
        check_history(&wrong, &["a", "a"], Some("effect-after-call"));
    }
}
