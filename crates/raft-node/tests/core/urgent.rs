//! Tests of urgent commands: they pass all others, and wait for little of the log.

use quorate_raft_node::core::Tuning;
use quorate_types::ByteSize;

use crate::cluster::Cluster;

/// Returns the position of the urgent command among all commands that a member has applied.
fn rank(cluster: &Cluster, member: usize) -> usize {
    let applied = cluster.applied(member);
    applied.iter().position(|command| command == "urgent").expect("it is applied")
}

// This test finds the seeded bug M192, which no simulated run can reach.

/// Runs a cluster with a leader that applies nothing for now, while a member proposes 240 commands
/// of 50,000 bytes and then an urgent one. Returns the position of the urgent one in the log.
fn overtake(at_leader: bool) -> usize {
    let tuning = Tuning { entry_size_max: ByteSize::kib(256), ..Tuning::default() };
    let mut cluster = Cluster::with(3, tuning);
    let leader = cluster.elect();
    let origin = if at_leader { leader } else { (leader + 1) % 3 };
    cluster.hold_apply(leader);
    for i in 0..240 {
        cluster.propose(origin, &format!("{i:050000}"));
    }
    cluster.settle();
    cluster.propose(origin, "urgent");
    cluster.settle();
    cluster.release_apply(leader);
    cluster.settle();
    assert_eq!(cluster.responses(origin).len(), 241, "all are answered in the end");
    rank(&cluster, leader)
}

#[test]
fn an_urgent_command_passes_others_at_the_leader() {
    let rank = overtake(true);
    assert!(rank < 25, "{rank} commands are in front of it");
}

#[test]
fn an_urgent_command_passes_others_at_a_follower() {
    let rank = overtake(false);
    assert!(rank < 25, "{rank} commands are in front of it");
}

/// The faster a cluster has applied entries recently, the more is proposed at once.
#[test]
fn a_fast_leader_proposes_far_ahead() {
    let tuning = Tuning { entry_size_max: ByteSize::kib(1), ..Tuning::default() };
    let mut cluster = Cluster::with(3, tuning);
    let leader = cluster.elect();
    let propose = |cluster: &mut Cluster, count: usize| {
        for i in 0..count {
            cluster.propose(leader, &format!("{i:01000}"));
        }
    };
    propose(&mut cluster, 100);
    cluster.settle();
    cluster.hold_apply(leader);
    let before = cluster.probe(leader).log_last.get();
    propose(&mut cluster, 100);
    cluster.settle();
    let ahead = cluster.probe(leader).log_last.get() - before;
    assert!(ahead >= 100, "{ahead} entries");
}
