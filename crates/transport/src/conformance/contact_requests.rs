//! Checks of requests from unknown peers.

use std::time::Duration;
use std::{assert_matches, thread};

use bytes::Bytes;
use quorate_types::MemberId;

use super::{Network, TestMember, members, pattern};
use crate::{CONTACT_COUNT_MAX, CONTACT_SIZE_MAX, TransportError};

/// Checks that a request of any allowed length arrives, and its response, too.
pub fn get_responses(network: &dyn Network) {
    let member = TestMember::start(network, network.cluster(), 1);
    for size in [0, 1, 1_000, longest()] {
        let request = Bytes::from(pattern(size, 1));
        assert!(ask(network, &member, &request).as_ref() == Ok(&request), "{size} B are answered");
        assert!(member.recorder.seen().contact_requests.last() == Some(&request));
    }
    let response = Bytes::from(pattern(longest(), 2));
    member.recorder.seen().contact_response = Some(Ok(response.clone()));
    assert!(ask(network, &member, &Bytes::new()) == Ok(response), "the longest answer arrives");
}

/// Checks that a member can refuse with a reason, and that a request or response that is too long
/// is refused.
pub fn are_refused(network: &dyn Network) {
    let member = TestMember::start(network, network.cluster(), 1);
    let request = Bytes::from_static(b"let me in");
    member.recorder.seen().contact_response = Some(Err("the cluster is full".to_owned()));
    let refused = ask(network, &member, &request).expect_err("the member refuses");
    assert!(refused.contains("refused: the cluster is full"), "{refused}");
    member.recorder.seen().contact_response = Some(Ok(Bytes::from(pattern(longest() + 1, 1))));
    let refused = ask(network, &member, &request).expect_err("the answer is too long");
    assert!(refused.contains("refused: "), "{refused}");
    assert_eq!(member.recorder.seen().contact_requests.len(), 2);

    let address = network.address(member.id);
    let request = pattern(longest() + 1, 1);
    let refused = network.contact(&address, request.into(), TIMEOUT);
    assert!(matches!(refused, Err(TransportError::InvalidConfig { field: "request", .. })));
    assert_eq!(member.recorder.seen().contact_requests.len(), 2, "no request was sent");
}

/// Checks that a request that timed out does not block later ones.
pub fn are_given_up_in_time(network: &dyn Network) {
    let member = TestMember::start(network, network.cluster(), 1);
    member.recorder.seen().contacts_stalled = true;
    let address = network.address(member.id);
    member.recorder.wait_while_doing(
        "a request that times out after it was sent",
        || {
            let given_up = network.contact(&address, Bytes::new(), Duration::from_millis(50));
            let error = given_up.expect_err("the member does not answer");
            let expected = matches!(error, TransportError::TimedOut { .. });
            assert!(expected || matches!(error, TransportError::Busy { .. }), "{error:?}");
        },
        |seen| !seen.contact_requests.is_empty(),
    );
    let late = network.contact(&address, Bytes::new(), Duration::ZERO);
    assert!(late.is_err(), "there was no time for an answer");
    member.recorder.open_gate();
    let request = Bytes::from_static(b"and me?");
    member.recorder.wait_while_doing(
        "the next stranger",
        || drop(network.contact(&address, request.clone(), TIMEOUT)),
        |seen| seen.contact_requests.contains(&request),
    );
}

/// Checks that a member handles several requests at the same time, refuses further ones as busy,
/// and serves its peers meanwhile.
pub fn keep_no_peer_out(network: &dyn Network) {
    let members = members(network, 2);
    members[0].recorder.seen().contacts_stalled = true;
    let asked = &members[0];
    let request = |number| Bytes::from(pattern(1_000, number));
    thread::scope(|scope| {
        let stranger = |number| scope.spawn(move || ask(network, asked, &request(number)));
        let strangers: Vec<_> = (0..8).map(stranger).collect();
        assert_eq!(strangers.len(), CONTACT_COUNT_MAX);
        members[0].recorder.wait("all of them", |seen| seen.contact_requests.len() == 8);
        let address = network.address(members[0].id);
        let refused = network.contact(&address, Bytes::new(), TIMEOUT);
        let error = refused.expect_err("there are too many");
        assert_matches!(error, TransportError::Busy { .. } if error.is_retryable());
        members[0].send_until_arrived(&members[1], &Bytes::from_static(b"all is well"));
        members[1].send_until_arrived(&members[0], &Bytes::from_static(b"all is well"));
        members[0].recorder.open_gate();
        for (stranger, number) in strangers.into_iter().zip(0..) {
            let response = stranger.join().expect("no panic");
            assert!(response == Ok(request(number)), "each request gets its own answer");
        }
    });
}

/// Checks that a member can stop while it handles a request, and that the requester is notified at
/// once.
pub fn end_when_the_member_stops(network: &dyn Network) {
    let member = TestMember::start(network, network.cluster(), 1);
    member.recorder.seen().contacts_stalled = true;
    let address = network.address(member.id);
    thread::scope(|scope| {
        let stranger = scope.spawn(|| network.contact(&address, Bytes::new(), TIMEOUT));
        member.recorder.wait("the stranger", |seen| seen.contact_requests.len() == 1);
        member.transport.stop();
        let error = stranger.join().expect("no panic").expect_err("there is no answer");
        assert_matches!(error, TransportError::AnswerLost { .. });
        assert!(error.is_outcome_unknown(), "the member may have done what was asked");
    });
}

/// Checks that an unknown member can send a request, by id and address or by address alone, and can
/// stop while it waits.
pub fn of_members_who_are_unknown(network: &dyn Network) {
    let known = TestMember::start(network, network.cluster(), 1);
    let id = MemberId::new(2);
    let unknown = TestMember::run(id, network.join_unknown(id));
    let address = network.address(known.id);
    for to in [Some(known.id), None] {
        let request = Bytes::from(format!("to {to:?}"));
        unknown.recorder.wait_while_doing(
            "an answer",
            || unknown.transport.introduce(to, &address, request.clone()),
            |seen| seen.contact_responses.contains(&(to, request.clone())),
        );
    }
    known.recorder.seen().contacts_stalled = true;
    let request = Bytes::from_static(b"too late");
    known.recorder.wait_while_doing(
        "one more request",
        || unknown.transport.introduce(None, &address, request.clone()),
        |seen| seen.contact_requests.contains(&request),
    );
    unknown.transport.stop();
}

/// Sends `request` to `member`; errors are returned as text, so that responds can be compared.
fn ask(network: &dyn Network, member: &TestMember, request: &Bytes) -> Result<Bytes, String> {
    let response = network.contact(&network.address(member.id), request.clone(), TIMEOUT);
    response.map_err(|error| error.to_string())
}

fn longest() -> usize {
    usize::try_from(CONTACT_SIZE_MAX.bytes()).expect("the limit is small")
}

/// A timeout that no response in these checks reaches.
const TIMEOUT: Duration = Duration::from_secs(60);
