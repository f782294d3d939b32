//! A member meets the first append of a leader of old copies, whose tip shows no fork yet.

use std::assert_matches;

use bytes::Bytes;
use prost::Message as _;
use quorate_raft_node::core::{CoreError, Tuning};

use crate::cluster::Cluster;
use crate::peer_message::{PeerBody, PeerMessage};
use crate::propose_all;

/// Returns a cluster whose third member is cut off, and has got only that append.
fn contradicted() -> Cluster {
    let mut cluster = Cluster::with(3, Tuning::default());
    (0..3).for_each(|member| cluster.keep_eras(member));
    let leader = cluster.elect();
    propose_all(&mut cluster, leader, 3, "shared");
    let copies = [0, 1].map(|member| (member, cluster.copy_log(member)));

    propose_all(&mut cluster, leader, 5, "lost");
    cluster.restart(2);
    cluster.cut(2);
    copies.into_iter().for_each(|(member, log)| cluster.restart_with(member, log));
    let sent_before = cluster.sent().len();
    let leader = cluster.elect_among(&[0, 1]);
    propose_all(&mut cluster, leader, 20, "new");
    let is_append = |message: &Bytes| {
        let message = PeerMessage::decode(message.clone()).expect("it is valid");
        matches!(message.kind, Some(PeerBody::Raft(it)) if !it.entries.is_empty())
    };
    let sent = cluster.sent()[sent_before..].iter().filter(|it| (it.from, it.to) == (leader, 2));
    let first = sent.map(|it| it.message.clone()).find(is_append).expect("it has probed");
    cluster.deliver(leader, 2, &first);
    cluster
}

#[test]
fn the_member_stops_with_the_length_of_both_sides() {
    let mut cluster = contradicted();
    cluster.heal();
    let end = (0..1_000).find_map(|_| cluster.step_time().err());
    assert_matches!(end, Some((2, CoreError::HistoryForked { .. })));
}

#[test]
fn the_member_stops_although_the_leader_stays_silent() {
    let mut cluster = contradicted();
    let end = (0..1_000).find_map(|_| cluster.step_time().err());
    assert_matches!(end, Some((2, CoreError::HistoryContradicted { .. })));
}
