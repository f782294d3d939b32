//! Tests of the order of the commands that a follower forwards.

use quorate_raft_node::core::Role;

use crate::cluster::{Cluster, LONG};

#[test]
fn a_command_does_not_overtake_one_that_was_lost_with_an_earlier_term_of_its_leader() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let [follower, other] = [1, 2].map(|offset| (leader + offset) % 3);
    cluster.settle();
    cluster.propose(follower, "first");
    assert_eq!(cluster.take_messages(follower, leader).len(), 1);
    cluster.propose(follower, "second");
    let late = cluster.take_messages(follower, leader);

    cluster.cut(follower);
    for (from, to) in [(leader, other), (other, leader)] {
        cluster.transfer(from, to);
        cluster.settle();
        assert_eq!(cluster.role(to), Role::Leader);
    }
    for message in &late {
        cluster.deliver(follower, leader, message);
    }
    cluster.settle();
    cluster.heal();
    cluster.run_for(LONG);
    assert_eq!(cluster.applied(leader), ["first", "second"]);
}
