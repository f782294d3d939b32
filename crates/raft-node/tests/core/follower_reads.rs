//! When a leader takes the read request of a follower as the confirmation of a quorum.

use super::cluster::Cluster;

/// Returns whether one exchange of messages between a follower and its leader serves a read.
fn is_served_by_pair(cluster: &mut Cluster, follower: usize, leader: usize) -> bool {
    cluster.read(follower, "read");
    for (from, to) in [(follower, leader), (leader, follower)] {
        cluster.take_messages(from, to).iter().for_each(|it| cluster.deliver(from, to, it));
    }
    cluster.readable(follower) == ["read"]
}

#[test]
fn a_read_needs_no_round_only_if_leader_and_follower_are_a_quorum() {
    for (count, expected) in [(2, true), (3, true), (4, false), (5, false)] {
        let mut cluster = Cluster::new(count);
        let leader = cluster.elect();
        let follower = (leader + 1) % count as usize;
        assert_eq!(is_served_by_pair(&mut cluster, follower, leader), expected, "{count}");
        cluster.settle();
        assert_eq!(cluster.readable(follower), ["read"]);
    }
}
