//! Checks that use a transport as a member does: from [`Network::create`], with peers only from
//! `set_peers`.

use std::sync::Arc;
use std::time::Duration;
use std::{assert_matches, thread};

use bytes::Bytes;
use quorate_types::MemberId;

use super::bulk::{assert_finished, open};
use super::peers::{assert_unreachable, named};
use super::{Network, TestMember};
use crate::{MESSAGE_SIZE_MAX, PeerAddress, TransportError};

/// Checks that peers that are set before the start suffice, and that there are no others.
pub fn starts_with_set_peers_alone(network: &dyn Network) {
    let [first, second] = pair(network);
    assert_finished(open(&first, second.id, "snapshot"));
    exchange(&first, &second);
    first.transport.set_peers(&[]);
    assert_unreachable(&first, second.id);
}

/// Checks that the newest address of a peer is used.
pub fn follows_a_changed_address(network: &dyn Network) {
    let [first, second] = pair(network);
    let _other = start(network, 3);
    let former = PeerAddress { member: second.id, address: network.address(MemberId::new(3)) };
    first.transport.set_peers(&[]);
    first.transport.set_peers(&[former]);
    first.transport.send(second.id, Bytes::from_static(b"to the former address"));
    first.transport.set_peers(&named(network, &[2]));
    exchange(&first, &second);
    assert_finished(open(&first, second.id, "snapshot"));
}

/// Checks that a message of [`MESSAGE_SIZE_MAX`] arrives. With a lower limit, one large command
/// stops replication for good.
pub fn carries_the_largest_command(network: &dyn Network) {
    let [first, second] = pair(network);
    exchange(&first, &second);
    let size = usize::try_from(MESSAGE_SIZE_MAX.bytes()).expect("the limit fits into memory");
    let message = Bytes::from(vec![7; size]);
    let mut round = 0_u32;
    second.recorder.wait_while_doing(
        "a message of MESSAGE_SIZE_MAX: `Network::create` must not lower the limit",
        || {
            // Frequent repeats would only fill the memory.
            if round.is_multiple_of(100) {
                first.transport.send(second.id, message.clone());
            }
            round += 1;
        },
        |seen| seen.messages.iter().any(|(_, arrived)| *arrived == message),
    );
}

/// Checks that `send` returns while the receiver is stalled, and that other peers are still served.
pub fn never_blocks_a_sender(network: &dyn Network) {
    let [first, second] = pair(network);
    let third = start(network, 3);
    third.transport.set_peers(&named(network, &[1]));
    first.transport.set_peers(&named(network, &[2, 3]));
    exchange(&first, &second);
    second.recorder.seen().stalled = true;
    let transport = Arc::clone(&first.transport);
    let to = second.id;
    // On a thread of its own, so that the check fails instead of hanging.
    let sender = thread::spawn(move || {
        let filler = Bytes::from(vec![3; 32 * 1024]);
        // Twice as much as a queue holds.
        for _ in 0..4_096 {
            transport.send(to, filler.clone());
        }
    });
    first.recorder.wait("sends to a stalled peer to return", |_| sender.is_finished());
    assert!(sender.join().is_ok(), "a send to a stalled peer does not panic");
    exchange(&first, &third);
    first.transport.set_peers(&[]);
    second.recorder.open_gate();
}

/// Checks the steps of a join: `contact` before the start, and then a new peer on both sides.
pub fn lets_a_member_join(network: &dyn Network) {
    let first = start(network, 1);
    let address = network.address(first.id);
    let asking = network.create(MemberId::new(u64::MAX));
    let request = Bytes::from_static(b"join");
    let response = asking.contact(&address, request.clone(), TIMEOUT);
    assert!(response.as_ref().ok() == Some(&request), "contact before the start: {response:?}");
    first.recorder.seen().contact_response = Some(Err("full".to_owned()));
    let refused = asking.contact(&address, request, TIMEOUT);
    assert_matches!(refused, Err(TransportError::Refused { .. }));
    asking.stop();
    let second = start(network, 2);
    second.transport.set_peers(&named(network, &[1]));
    first.transport.set_peers(&named(network, &[2]));
    exchange(&first, &second);
}

/// Checks that `contact` gets no response from a stopped member, nor from an empty address.
pub fn finds_no_member_that_has_stopped(network: &dyn Network) {
    let first = start(network, 1);
    let address = network.address(first.id);
    let asking = network.create(MemberId::new(2));
    let error = asking.contact("", Bytes::new(), Duration::ZERO).expect_err("an empty address");
    assert!(!matches!(error, TransportError::ContactUnsupported), "{error}");
    first.transport.stop();
    // Another network may listen on that address by now, so any result is possible.
    let _response = asking.contact(&address, Bytes::new(), Duration::from_secs(1));
    assert!(first.recorder.seen().contact_requests.is_empty(), "a stopped member gets no request");
    asking.stop();
}

/// Starts a member without peers.
fn start(network: &dyn Network, id: u64) -> TestMember {
    let id = MemberId::new(id);
    let transport = network.create(id);
    transport.set_peers(&[]);
    TestMember::run(id, transport)
}

/// Starts the members 1 and 2, which get their peers before the start.
fn pair(network: &dyn Network) -> [TestMember; 2] {
    let created = [1, 2].map(MemberId::new).map(|id| (id, network.create(id)));
    created.map(|(id, transport)| {
        transport.set_peers(&named(network, &[3 - id.get()]));
        TestMember::run(id, transport)
    })
}

fn exchange(one: &TestMember, other: &TestMember) {
    one.send_until_arrived(other, &Bytes::from_static(b"request"));
    other.send_until_arrived(one, &Bytes::from_static(b"response"));
}

/// A timeout that no response in these checks reaches.
const TIMEOUT: Duration = Duration::from_secs(60);
