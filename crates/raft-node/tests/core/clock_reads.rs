//! Tests of lease reads: when a leader serves them, and what followers guarantee for them.

use std::time::Duration;

use quorate_raft_node::core::Role;

use super::cluster::{Cluster, LONG};

/// The default election timeout.
const ELECTION: Duration = Duration::from_secs(1);

/// Half of it, less half a tick.
const LEASE: Duration = Duration::from_millis(490);

const STEP: Duration = Duration::from_millis(10);

/// Returns a cluster with a leader that was confirmed at this moment.
fn confirmed() -> (Cluster, usize) {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.read_by_clock(leader, "asks");
    assert!(cluster.readable(leader).is_empty(), "the read was served without a confirmation");
    cluster.settle();
    assert_eq!(cluster.readable(leader), ["asks"]);
    assert_eq!(cluster.probe(leader).counters.reads_by_clock, 0);
    (cluster, leader)
}

#[test]
fn a_recently_confirmed_leader_serves_reads_without_a_message() {
    let (mut cluster, leader) = confirmed();
    cluster.propose(leader, "before");
    cluster.settle();
    cluster.cut(leader);
    cluster.read_by_clock(leader, "by clock");
    assert_eq!(cluster.readable(leader), ["asks", "by clock"]);
    assert_eq!(cluster.applied(leader), ["before"]);
    assert_eq!(cluster.probe(leader).counters.reads_by_clock, 1);
    cluster.read(leader, "asks again");
    assert_eq!(
        cluster.readable(leader).len(),
        2,
        "a read that is not by the clock was not asked for"
    );
}

#[test]
fn every_confirmed_read_renews_the_lease_for_half_an_election_timeout() {
    let (mut cluster, leader) = confirmed();
    cluster.run_for(LEASE - STEP);
    cluster.read(leader, "renews");
    cluster.settle();
    cluster.cut(leader);
    cluster.run_for(LEASE - STEP);
    cluster.read_by_clock(leader, "just in time");
    assert_eq!(cluster.readable(leader), ["asks", "renews", "just in time"]);
    cluster.run_for(STEP);
    cluster.read_by_clock(leader, "too late");
    assert_eq!(cluster.readable(leader).len(), 3, "the time was over");
    assert_eq!(cluster.role(leader), Role::Leader);
}

#[test]
fn the_lease_starts_when_heartbeats_are_sent_not_when_they_are_acknowledged() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let follower = (leader + 1) % 3;
    cluster.read(leader, "asks");
    let heartbeats = cluster.take_messages(leader, follower);
    heartbeats.iter().for_each(|message| cluster.deliver(leader, follower, message));
    let responses = cluster.take_messages(follower, leader);
    cluster.cut(leader);
    cluster.run_for(LEASE);
    responses.iter().for_each(|message| cluster.deliver(follower, leader, message));
    assert_eq!(cluster.readable(leader), ["asks"]);
    cluster.read_by_clock(leader, "too late");
    assert_eq!(cluster.readable(leader), ["asks"]);
}

#[test]
fn a_leader_that_began_a_transfer_serves_no_lease_reads_in_its_term() {
    let (mut cluster, leader) = confirmed();
    let next = (leader + 1) % 3;
    cluster.transfer(leader, next);
    let order = cluster.take_messages(leader, next);
    assert!(!order.is_empty());
    // The message is in flight for longer than the leader waits for the transfer.
    cluster.run_for(ELECTION * 2);
    assert_eq!(cluster.role(leader), Role::Leader);
    cluster.read(leader, "renews");
    cluster.settle();
    cluster.cut(leader);
    cluster.read_by_clock(leader, "by clock");
    assert_eq!(cluster.readable(leader), ["asks", "renews"]);
    order.iter().for_each(|message| cluster.deliver(leader, next, message));
    cluster.settle();
    assert_eq!(cluster.role(next), Role::Leader, "votes for a transfer are no broken promise");
    cluster.read(next, "renews");
    cluster.settle();
    cluster.read_by_clock(next, "by clock");
    assert_eq!(
        cluster.readable(next),
        ["renews", "by clock"],
        "the next term has a lease of its own"
    );
}

#[test]
fn a_leader_needs_a_confirmation_in_every_term() {
    let (mut cluster, leader) = confirmed();
    let next = (leader + 1) % 3;
    for (from, to) in [(leader, next), (next, leader)] {
        cluster.transfer(from, to);
        cluster.settle();
        assert_eq!(cluster.role(to), Role::Leader);
        cluster.read_by_clock(to, "must ask");
        assert!(!cluster.readable(to).contains(&"must ask".to_owned()));
    }
}

#[test]
fn a_follower_always_asks_the_leader() {
    let (mut cluster, leader) = confirmed();
    let follower = (leader + 1) % 3;
    cluster.read_by_clock(follower, "asks too");
    assert!(cluster.readable(follower).is_empty());
    cluster.settle();
    assert_eq!(cluster.readable(follower), ["asks too"]);
}

#[test]
fn a_single_member_serves_reads_at_once() {
    let mut cluster = Cluster::new(1);
    let leader = cluster.elect();
    cluster.read_by_clock(leader, "by clock");
    assert_eq!(cluster.readable(leader), ["by clock"]);
}

/// A member that lost contact long ago may request votes at any moment. A follower that knows its
/// leader rejects the request, but a follower that has just restarted knows none.
#[test]
fn a_restarted_member_keeps_the_guarantee_of_its_earlier_incarnation() {
    for phase in 0..20 {
        let mut cluster = Cluster::new(3);
        let leader = cluster.elect();
        let follower = (leader + 1) % 3;
        let away = (leader + 2) % 3;
        cluster.cut(away);
        cluster.run_for(LONG + STEP * 10 * phase);
        assert_eq!(cluster.role(away), Role::Candidate);
        cluster.read(leader, "renews");
        cluster.settle();
        assert_eq!(cluster.readable(leader), ["renews"]);
        cluster.heal();
        cluster.cut(leader);
        cluster.restart(follower);
        cluster.run_for(ELECTION - STEP);
        for member in [follower, away] {
            assert_ne!(cluster.role(member), Role::Leader, "phase {phase}");
        }
        // The guarantee ends, and then a new leader is elected.
        cluster.run_for(LONG);
        assert!([follower, away].iter().any(|member| cluster.role(*member) == Role::Leader));
    }
}

#[test]
fn callers_see_the_lease_until_it_ends_or_a_transfer_begins() {
    let (mut cluster, leader) = confirmed();
    cluster.run_for(LEASE - STEP);
    assert!((0..3).filter(|member| cluster.has_published_lease(*member)).eq([leader]));
    cluster.run_for(STEP);
    assert!(!cluster.has_published_lease(leader));

    let (mut cluster, leader) = confirmed();
    cluster.transfer(leader, (leader + 1) % 3);
    assert!(!cluster.has_published_lease(leader), "no message has left yet");
}
