//! Followers do not acknowledge an append that only commits entries.

use super::cluster::{Cluster, LONG};

/// Delivers the waiting messages of one member to another, and returns their number.
fn pass(cluster: &mut Cluster, from: usize, to: usize) -> usize {
    let messages = cluster.take_messages(from, to);
    messages.iter().for_each(|message| cluster.deliver(from, to, message));
    messages.len()
}

#[test]
fn an_entry_takes_three_messages_for_each_follower() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let follower = (leader + 1) % 3;
    cluster.propose(leader, "one");
    let links = [(leader, follower), (follower, leader)].repeat(2).into_iter();
    let counts: Vec<_> = links.map(|(from, to)| pass(&mut cluster, from, to)).collect();
    assert_eq!(counts, [1, 1, 1, 0]);
    assert_eq!(cluster.applied(follower), ["one"]);
}

#[test]
fn a_lost_acknowledgement_is_repeated_after_a_notice() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let [needed, leaving] = [1, 2].map(|offset| (leader + offset) % 3);
    cluster.propose(leader, "first");
    pass(&mut cluster, leader, leaving);
    cluster.propose(leader, "second");
    pass(&mut cluster, leader, needed);
    assert_eq!(cluster.take_messages(needed, leader).len(), 2);
    pass(&mut cluster, leaving, leader);
    cluster.cut(leaving);
    cluster.settle();
    assert_eq!(cluster.applied(needed), ["first"]);
    cluster.run_for(LONG / 4);
    assert_eq!(cluster.applied(needed), ["first", "second"]);
}
