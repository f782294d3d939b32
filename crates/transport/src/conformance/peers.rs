//! Checks of changes to the set of peers while members run.

use std::sync::Arc;
use std::{assert_matches, thread};

use bytes::Bytes;
use quorate_types::MemberId;

use super::bulk::{assert_finished, open};
use super::{Network, TestMember, members};
use crate::{PeerAddress, TransportError};

/// Checks that a member connects with a new peer after `set_peers`, and that other members still
/// refuse that peer.
pub fn are_served_once_named(network: &dyn Network) {
    let members = members(network, 2);
    let id = MemberId::new(9);
    let new = TestMember::run(id, network.join_unknown(id));
    assert_unreachable(&new, members[0].id);
    members[0].transport.set_peers(&named(network, &[2, 9]));
    new.send_until_arrived(&members[0], &Bytes::from_static(b"here I am"));
    members[0].send_until_arrived(&new, &Bytes::from_static(b"welcome"));
    assert_finished(open(&new, members[0].id, "from the new one"));
    assert_finished(open(&members[0], id, "to the new one"));
    assert_unreachable(&new, members[1].id);
}

/// Checks that a removed peer is disconnected in both directions, and can be added again.
pub fn are_hung_up_on_once_left_out(network: &dyn Network) {
    let members = members(network, 2);
    let first = &members[0];
    let second = &members[1];
    let incoming = open(second, first.id, "in");
    let outgoing = open(first, second.id, "out");
    first.recorder.wait("the stream in", |seen| seen.bulk_begun == 1);
    second.recorder.wait("the stream out", |seen| seen.bulk_begun == 1);
    first.transport.set_peers(&[]);
    first.recorder.wait("the stream in to break", |seen| seen.bulk.len() == 1);
    second.recorder.wait("the stream out to break", |seen| seen.bulk.len() == 1);
    assert!(incoming.finish().is_err() && outgoing.finish().is_err(), "both ends hear of it");

    second.transport.send(first.id, Bytes::from_static(b"late"));
    first.transport.send(second.id, Bytes::from_static(b"late"));
    // Opening a bulk stream shows reliably that the other member refused.
    assert_unreachable(second, first.id);
    assert_unreachable(first, second.id);
    for member in &members {
        assert!(member.recorder.seen().messages.is_empty(), "member {} hears nothing", member.id);
    }

    first.transport.set_peers(&named(network, &[2]));
    second.send_until_arrived(first, &Bytes::from_static(b"back"));
    first.send_until_arrived(second, &Bytes::from_static(b"back"));
}

/// Checks that changes to other peers do not disturb an unchanged peer.
pub fn notice_nothing_of_others(network: &dyn Network) {
    let members = members(network, 3);
    let first = &members[0];
    let second = &members[1];
    first.send_until_arrived(second, &Bytes::from_static(b"connected"));
    second.send_until_arrived(first, &Bytes::from_static(b"connected"));
    let incoming = open(second, first.id, "in");
    let outgoing = open(first, second.id, "out");
    // The member's own id and duplicates must be ignored.
    for ids in [&[2, 3][..], &[2], &[3, 2, 1], &[2, 2]] {
        first.transport.set_peers(&named(network, ids));
    }
    assert_finished(incoming);
    assert_finished(outgoing);
    for member in [first, second] {
        let seen = member.recorder.seen();
        assert!(seen.unreachable.is_empty(), "no connection to a lasting peer was touched");
    }
}

/// Checks that peers can be set before the start, by several threads at once, within an inbox call,
/// and after the stop.
pub fn are_named_at_any_time(network: &dyn Network) {
    let first = TestMember::start(network, network.cluster(), 1);
    let id = MemberId::new(2);
    let transport = network.join(network.cluster(), id);
    transport.set_peers(&[]);
    let second = TestMember::run(id, Arc::clone(&transport));
    assert_unreachable(&second, first.id);

    let named = named(network, &[1]);
    let stream = {
        transport.set_peers(&named);
        open(&first, id, "lasting")
    };
    thread::scope(|scope| {
        for other in 10..13 {
            let named = &named;
            let transport = &transport;
            scope.spawn(move || {
                let other = PeerAddress { member: MemberId::new(other), ..named[0].clone() };
                for _ in 0..50 {
                    transport.set_peers(&[named[0].clone(), other.clone()]);
                    transport.send(other.member, Bytes::from_static(b"to any peer"));
                }
            });
        }
    });
    assert_finished(stream);

    let within = Arc::clone(&transport);
    second.recorder.seen().act = Some(Box::new(move || within.set_peers(&[])));
    first.send_until_arrived(&second, &Bytes::from_static(b"forget me"));
    assert_unreachable(&second, first.id);
    transport.stop();
    transport.set_peers(&named);
    let opened = transport.open_bulk(first.id, Bytes::new(), 0);
    assert!(matches!(opened.err(), Some(TransportError::Stopped)));
}

/// Returns the members with these ids, and their addresses.
pub(super) fn named(network: &dyn Network, ids: &[u64]) -> Vec<PeerAddress> {
    let ids = ids.iter().map(|id| MemberId::new(*id));
    ids.map(|member| PeerAddress { member, address: network.address(member) }).collect()
}

pub(super) fn assert_unreachable(from: &TestMember, to: MemberId) {
    let error = from.transport.open_bulk(to, Bytes::new(), 0).err().expect("there is no way");
    assert_matches!(error, TransportError::Unreachable { .. });
}
