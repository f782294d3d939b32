//! Tests of the core without threads: all members run on one thread with one fake clock.

#[path = "core/batches.rs"]
mod batches;
#[path = "core/bounds.rs"]
mod bounds;
#[path = "core/clock_reads.rs"]
mod clock_reads;
#[path = "core/cluster.rs"]
mod cluster;
#[path = "core/follower_reads.rs"]
mod follower_reads;
#[path = "core/forks.rs"]
mod forks;
#[path = "core/forwarding.rs"]
mod forwarding;
#[path = "core/hostile.rs"]
mod hostile;
#[path = "core/membership.rs"]
mod membership;
#[path = "core/notices.rs"]
mod notices;
#[path = "core/peer_message.rs"]
mod peer_message;
#[path = "../../../tests/common/sampling.rs"]
mod sampling;
#[path = "core/scripts.rs"]
mod scripts;
#[path = "core/snapshots.rs"]
mod snapshots;
#[path = "core/urgent.rs"]
mod urgent;

use bytes::Bytes;
use cluster::{Cluster, LONG};
use quorate_raft_node::core::{CoreError, ProposeError, Role};

#[test]
fn commands_from_any_member_are_applied_everywhere_and_complete_at_their_origin() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    for member in 0..3 {
        cluster.propose(member, &format!("from {member}"));
    }
    cluster.settle();
    for member in 0..3 {
        assert_eq!(cluster.responses(member), [Ok(format!("from {member}"))]);
        assert_eq!(cluster.applied(member), cluster.applied(leader));
        assert_eq!(cluster.applied(member).len(), 3);
    }
}

#[test]
fn a_follower_acknowledges_nothing_before_its_disk_has_it() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let slow = (leader + 1) % 3;
    let away = (leader + 2) % 3;
    cluster.cut(away);
    cluster.hold_disk(slow);
    cluster.propose(leader, "held");
    cluster.settle();
    assert!(cluster.responses(leader).is_empty(), "committed with one durable copy");
    cluster.release_disk(slow);
    cluster.settle();
    assert_eq!(cluster.responses(leader), [Ok("held".to_owned())]);
}

#[test]
fn a_single_member_acknowledges_nothing_before_its_disk_has_it() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    cluster.hold_disk(0);
    cluster.propose(0, "held");
    cluster.settle();
    assert!(cluster.responses(0).is_empty(), "committed without a durable copy");
    cluster.release_disk(0);
    cluster.settle();
    assert_eq!(cluster.responses(0), [Ok("held".to_owned())]);
}

/// The read queue of `raft` 0.7.0 confirms newer reads with old heartbeat responses when a
/// forwarded request reaches the leader twice. Here requests never reach that queue.
#[test]
fn a_repeated_read_request_does_not_confirm_newer_reads_of_a_deposed_leader() {
    let mut cluster = Cluster::new(3);
    let old = cluster.elect();
    let follower = (old + 1) % 3;
    let other = (old + 2) % 3;
    // A follower sends a read request. The leader sends heartbeats, and the responses stay in
    // flight.
    cluster.read(follower, "older");
    let request = cluster.take_messages(follower, old);
    assert_eq!(request.len(), 1);
    request.iter().for_each(|message| cluster.deliver(follower, old, message));
    let heartbeats = [follower, other].map(|to| (to, cluster.take_messages(old, to)));
    let mut responses = Vec::new();
    for (to, messages) in heartbeats {
        messages.iter().for_each(|message| cluster.deliver(old, to, message));
        responses.extend(cluster.take_messages(to, old).into_iter().map(|message| (to, message)));
    }
    // The leader is cut off before it receives them, and its clock stands still, so it does not
    // notice. Another leader accepts a write.
    cluster.cut(old);
    cluster.freeze(old);
    let new = cluster.elect_among(&[follower, other]);
    cluster.propose(new, "newer");
    cluster.settle();
    assert_eq!(cluster.responses(new), [Ok("newer".to_owned())]);
    assert_eq!(cluster.role(old), Role::Leader, "the old leader does not know");
    // A newer read on the old leader, then the old request again, then the old responses.
    cluster.read(old, "must wait");
    request.iter().for_each(|message| cluster.deliver(follower, old, message));
    responses.iter().for_each(|(from, message)| cluster.deliver(*from, old, message));
    assert!(cluster.readable(old).is_empty(), "a stale read was permitted");
}

#[test]
fn a_read_is_permitted_once_everything_committed_before_is_applied() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let follower = (leader + 1) % 3;
    cluster.propose(leader, "before");
    cluster.settle();
    cluster.read(follower, "read");
    cluster.read(leader, "read");
    cluster.settle();
    for member in [leader, follower] {
        assert_eq!(cluster.readable(member), ["read"]);
        assert_eq!(cluster.applied(member), ["before"]);
    }
}

#[test]
fn reads_that_arrive_during_a_round_do_not_wait_for_a_heartbeat() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let follower = (leader + 1) % 3;
    let away = (leader + 2) % 3;
    // With one member away, nothing happens after the response that ends a round.
    cluster.cut(away);
    cluster.read(leader, "first");
    cluster.read(leader, "second");
    cluster.read(follower, "third");
    cluster.settle();
    assert_eq!(cluster.readable(leader), ["first", "second"]);
    assert_eq!(cluster.readable(follower), ["third"]);
}

#[test]
fn a_lost_forwarded_command_is_sent_again_and_applied_once() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let follower = (leader + 1) % 3;
    cluster.propose(follower, "twice");
    let lost = cluster.take_messages(follower, leader);
    assert_eq!(lost.len(), 1);
    cluster.run_for(LONG);
    assert_eq!(cluster.responses(follower), [Ok("twice".to_owned())]);
    // The first copy arrives after all.
    lost.iter().for_each(|message| cluster.deliver(follower, leader, message));
    cluster.settle();
    assert_eq!(cluster.applied(leader), ["twice"]);
    assert_eq!(cluster.applied(follower), ["twice"]);
}

#[test]
fn without_a_leader_a_command_times_out_and_has_no_effect() {
    let mut cluster = Cluster::new(3);
    cluster.cut(0);
    cluster.propose(0, "nobody");
    cluster.run_for(LONG * 4);
    assert_eq!(cluster.responses(0), [Err(ProposeError::TimedOut)]);
}

#[test]
fn a_new_leader_proposes_no_expired_commands() {
    let mut cluster = Cluster::new(3);
    for member in 0..3 {
        cluster.cut(member);
        cluster.propose(member, "too early");
    }
    cluster.run_for(LONG * 4);
    cluster.heal();
    let leader = cluster.elect();
    assert_eq!(cluster.responses(leader), [Err(ProposeError::TimedOut)]);
    assert!(cluster.applied(leader).is_empty());
}

#[test]
fn a_follower_behind_the_purged_log_gets_a_snapshot() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let slow = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    cluster.cut(slow);
    for i in 0..60 {
        cluster.propose(leader, &format!("{i}"));
        cluster.settle();
    }
    assert!(cluster.probe(leader).log_start.index.get() > 20, "the log was purged");
    cluster.heal();
    cluster.run_for(LONG * 2);
    assert_eq!(cluster.applied(slow), cluster.applied(other));
    assert_eq!(cluster.probe(slow).counters.snapshots_installed, 1);
}

#[test]
fn a_snapshot_is_accepted_only_if_needed_and_from_the_leader() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let slow = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    cluster.cut(slow);
    for i in 0..60 {
        cluster.propose(leader, &format!("{i}"));
        cluster.settle();
    }
    cluster.heal();
    cluster.run_for(LONG * 2);
    assert_eq!(cluster.probe(slow).counters.snapshots_installed, 1);
    // The leader may have missed that this member has everything; it must not send snapshots
    // forever.
    assert!(cluster.take_messages(slow, leader).is_empty());
    assert!(!cluster.offer_again(leader, slow));
    assert_eq!(cluster.take_messages(slow, leader).len(), 1, "the leader is told");
    let refused = cluster.probe(slow).counters.messages_refused;
    assert!(!cluster.offer_again(other, slow), "the head names another sender");
    assert!(!cluster.offer_again(leader, other), "the head names another receiver");
    assert_eq!(cluster.probe(slow).counters.messages_refused, refused + 1);
    // A member that lost its disk needs the whole snapshot, and accepts it from its leader.
    cluster.replace_disk(slow);
    assert!(cluster.offer_again(leader, slow));
}

#[test]
fn a_member_with_a_slow_disk_installs_a_snapshot_and_continues() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let slow = (leader + 1) % 3;
    cluster.cut(slow);
    for i in 0..60 {
        cluster.propose(leader, &format!("{i}"));
        cluster.settle();
    }
    cluster.hold_disk(slow);
    cluster.heal();
    cluster.run_for(LONG / 4);
    assert_eq!(cluster.probe(slow).counters.snapshots_installed, 1);
    cluster.cut(slow);
    cluster.run_for(LONG);
    cluster.heal();
    cluster.release_disk(slow);
    cluster.run_for(LONG);
    assert_eq!(cluster.applied(slow), cluster.applied(leader));
}

#[test]
fn a_follower_behind_the_cached_log_is_served_from_the_disk() {
    let mut cluster = Cluster::with_cache_size(3, 8);
    let leader = cluster.elect();
    let slow = (leader + 1) % 3;
    cluster.cut(slow);
    for i in 0..10 {
        cluster.propose(leader, &format!("{i}"));
        cluster.settle();
    }
    cluster.heal();
    cluster.run_for(LONG * 2);
    assert_eq!(cluster.applied(slow).len(), 10);
    assert_eq!(cluster.probe(slow).counters.snapshots_installed, 0);
    assert!(cluster.fetches(leader) > 0, "nothing was fetched");
}

#[test]
fn a_member_that_lost_acknowledged_entries_stops() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let victim = (leader + 1) % 3;
    cluster.propose(leader, "acknowledged");
    cluster.settle();
    cluster.replace_disk(victim);
    let stopped = (0..200).find_map(|_| cluster.step_time().err());
    let (member, error) = stopped.expect("the member notices");
    assert_eq!(member, victim);
    assert!(matches!(error, CoreError::LogLost { .. }), "{error}");
}

/// The copy is as long as the log that was lost, but ends with entries that were never committed.
#[test]
fn a_member_with_an_older_copy_of_its_log_commits_nothing_else() {
    let mut cluster = Cluster::new(3);
    let victim = cluster.elect();
    cluster.cut(victim);
    (0..5).for_each(|_| cluster.propose(victim, "never committed"));
    cluster.settle();
    let copy = cluster.copy_log(victim);
    let leader = cluster.elect_among(&[(victim + 1) % 3, (victim + 2) % 3]);
    cluster.propose(leader, "committed");
    cluster.heal();
    cluster.run_for(LONG);
    assert_eq!(cluster.applied(victim), cluster.applied(leader));
    cluster.restart_with(victim, copy);
    let (member, error) =
        (0..200).find_map(|_| cluster.step_time().err()).expect("the member notices");
    assert_eq!(member, victim);
    assert!(matches!(error, CoreError::LogLost { .. }), "{error}");
    assert!(cluster.applied(victim).iter().all(|command| command != "never committed"));
}

/// The terms of both histories are equal, so only their lengths differ.
#[test]
fn a_member_that_has_committed_more_than_its_leader_stops_and_serves_no_reads() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let kept = (leader + 1) % 3;
    let others = [leader, (leader + 2) % 3];
    propose_all(&mut cluster, leader, 10, "lost");
    cluster.cut(kept);
    others.iter().for_each(|member| cluster.replace_disk(*member));
    cluster.elect_among(&others);
    cluster.restart(kept);
    cluster.heal();
    cluster.read(kept, "read");
    let (member, error) =
        (0..100).find_map(|_| cluster.step_time().err()).expect("it stops within a second");
    assert_eq!(member, kept);
    assert!(matches!(error, CoreError::HistoryLost { .. }), "{error}");
    assert!(cluster.readable(kept).is_empty());
}

/// Two members that lost their disks are a quorum that knows nothing. When they meet the third
/// member, with its committed entries, one side must stop, as it is unknown which data are right.
#[test]
fn members_with_contradicting_histories_do_not_continue_together() {
    let mut stopped = 0;
    for (before, afterwards) in [(1, 1), (1, 10), (1, 200), (5, 5), (100, 90), (100, 200)] {
        let mut cluster = Cluster::new(3);
        let first = cluster.elect();
        let leader = 1;
        let third = 2;
        // Entries of different leaders differ by their term only, so it must not be that of a first
        // election.
        for next in [(first + 1) % 3, (first + 2) % 3, first, leader] {
            let present = (0..3).find(|member| cluster.role(*member) == Role::Leader);
            cluster.transfer(present.expect("there is a leader"), next);
            cluster.settle();
        }
        propose_all(&mut cluster, leader, before, "lost");
        cluster.cut(third);
        let others = [0, 1];
        others.iter().for_each(|member| cluster.replace_disk(*member));
        let leader = cluster.elect_among(&others);
        propose_all(&mut cluster, leader, afterwards, "new");
        cluster.heal();
        match (0..1_000).find_map(|_| cluster.step_time().err()) {
            Some((_, CoreError::HistoryContradicted { .. } | CoreError::HistoryLost { .. })) => {
                stopped += 1;
            }
            Some((member, error)) => panic!("{member}: {error}"),
            // A member that was far behind got a snapshot, which does not show what it replaces.
            None => {
                let state = cluster.applied(third);
                others.iter().for_each(|member| assert_eq!(cluster.applied(*member), state));
            }
        }
    }
    assert!(stopped >= 4, "only {stopped} noticed");
}

/// Proposes one command after the other, so that the log is purged from time to time.
fn propose_all(cluster: &mut Cluster, leader: usize, count: usize, command: &str) {
    for _ in 0..count {
        cluster.propose(leader, command);
        cluster.settle();
    }
}

#[test]
fn leadership_is_transferred_on_request() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let next = (leader + 1) % 3;
    cluster.transfer(leader, next);
    cluster.settle();
    assert_eq!(cluster.role(next), Role::Leader);
    // Any member can request a transfer.
    cluster.transfer((next + 1) % 3, leader);
    cluster.settle();
    assert_eq!(cluster.role(leader), Role::Leader);
}

#[test]
fn invalid_messages_are_rejected_and_counted() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let peer = (leader + 1) % 3;
    // The last one is a command with an invalid origin.
    for bytes in [&b""[..], b"\xff\xff\xff", b"\x0a\x02\x08\x00", b"\x12\x02\x0a\x00"] {
        cluster.deliver(peer, leader, &Bytes::copy_from_slice(bytes));
    }
    assert_eq!(cluster.probe(leader).counters.messages_refused, 4);
    cluster.propose(leader, "goes on");
    cluster.settle();
    assert_eq!(cluster.responses(leader), [Ok("goes on".to_owned())]);
}
