//! Tests of the messages that one command takes.

use std::time::Duration;

use quorate_raft_node::core::Role;

use crate::cluster::Cluster;

#[test]
fn a_command_takes_six_messages_and_one_more_from_a_follower() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.settle();
    for (origin, count) in [(leader, 6), ((leader + 1) % 3, 7)] {
        let before = cluster.sent().len();
        cluster.propose(origin, "counted");
        cluster.settle();
        assert_eq!(cluster.sent().len() - before, count);
        assert_eq!(cluster.responses(origin).len(), 1);
    }
    assert!((0..3).all(|member| cluster.applied(member).len() == 2));
}

#[test]
fn a_lost_acknowledgement_is_repeated_although_the_notice_gets_no_response() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let next = (leader + 1) % 3;
    cluster.settle();
    cluster.hold_disk(next);
    cluster.propose(leader, "committed by the others");
    cluster.settle();
    cluster.release_disk(next);
    assert_eq!(cluster.take_messages(next, leader).len(), 1);
    // A leader hands over only to a member that has acknowledged its whole log.
    cluster.transfer(leader, next);
    cluster.run_for(Duration::from_millis(300));
    assert_eq!(cluster.role(next), Role::Leader);
}
