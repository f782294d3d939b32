//! Tests of limits in bytes, and of slow disks, state machines and snapshots.

use std::time::Duration;

use quorate_raft_node::core::{Role, Tuning};
use quorate_types::ByteSize;

use crate::cluster::{Cluster, LONG};

fn others(leader: usize) -> (usize, usize) {
    ((leader + 1) % 3, (leader + 2) % 3)
}

#[test]
fn a_leader_with_a_stalled_disk_steps_down_within_two_election_timeouts() {
    let mut cluster = Cluster::new(3);
    let stalled = cluster.elect();
    let (next, other) = others(stalled);
    cluster.hold_disk(stalled);
    cluster.propose(stalled, "hangs");
    cluster.run_for(Tuning::default().election_timeout * 2);
    assert_ne!(cluster.role(stalled), Role::Leader);
    assert_eq!(cluster.probe(stalled).counters.stalled_leaderships, 1);
    assert!(cluster.probe(stalled).writing_since.is_some());
    let leader = cluster.elect_among(&[next, other]);
    cluster.propose(leader, "goes on");
    cluster.read(other, "goes on too");
    cluster.settle();
    assert_eq!(cluster.responses(leader), [Ok("goes on".to_owned())]);
    assert_eq!(cluster.readable(other), ["goes on too"]);
    cluster.release_disk(stalled);
    cluster.run_for(LONG);
    assert_eq!(cluster.applied(stalled), cluster.applied(leader));
    assert_eq!(cluster.probe(stalled).writing_since, None);
}

#[test]
fn a_single_member_with_a_stalled_disk_still_serves_reads() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    cluster.hold_disk(0);
    cluster.propose(0, "hangs");
    cluster.run_for(LONG);
    cluster.read(0, "read");
    cluster.settle();
    assert_eq!(cluster.readable(0), ["read"]);
    cluster.release_disk(0);
    cluster.settle();
    assert_eq!(cluster.responses(0), [Ok("hangs".to_owned())]);
}

#[test]
fn reads_do_not_wait_for_the_disks_of_followers() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let (one, other) = others(leader);
    [one, other].into_iter().for_each(|member| cluster.hold_disk(member));
    cluster.propose(leader, "being written");
    cluster.settle();
    cluster.read(leader, "read");
    cluster.settle();
    assert!(cluster.responses(leader).is_empty(), "committed with one durable copy");
    assert_eq!(cluster.readable(leader), ["read"]);
}

#[test]
fn a_follower_confirms_no_leader_before_the_term_is_durable() {
    let mut cluster = Cluster::new(5);
    let old = cluster.elect();
    let [one, other, third, slow] = [1, 2, 3, 4].map(|next| (old + next) % 5);
    cluster.cut(old);
    cluster.hold_disk(slow);
    let leader = cluster.elect_among(&[one, other, third]);
    // With two of its voters away, the leader needs the member that has not persisted the term yet.
    let away = [one, other, third].into_iter().find(|member| *member != leader);
    cluster.cut(away.expect("there are three"));
    cluster.read(leader, "read");
    cluster.settle();
    assert!(cluster.readable(leader).is_empty(), "confirmed by a member that may still vote");
    cluster.release_disk(slow);
    cluster.settle();
    assert_eq!(cluster.readable(leader), ["read"]);
}

#[test]
fn a_follower_that_applies_nothing_accepts_a_limited_part_of_the_log() {
    let limit = 10_000;
    let tuning = Tuning {
        unapplied_size_max: ByteSize::new(limit),
        flush_after_entries: 1_000_000,
        ..Tuning::default()
    };
    let mut cluster = Cluster::with(3, tuning);
    let leader = cluster.elect();
    let (slow, _) = others(leader);
    cluster.hold_apply(slow);
    for i in 0..100 {
        cluster.propose(leader, &format!("{i:01000}"));
        cluster.step_time().expect("no member stops");
    }
    assert_eq!(cluster.responses(leader).len(), 100);
    let held = cluster.probe(slow);
    assert!(held.log_last.get() < 20, "{held:?}");
    assert!(held.counters.appends_postponed > 0);
    cluster.release_apply(slow);
    cluster.run_for(LONG);
    assert_eq!(cluster.applied(slow), cluster.applied(leader));
}

#[test]
fn a_leader_that_applies_nothing_accepts_a_limited_number_of_commands() {
    let tuning = Tuning {
        unapplied_size_max: ByteSize::new(10_000),
        commands_pending_max: 50,
        ..Tuning::default()
    };
    let mut cluster = Cluster::with(3, tuning);
    let leader = cluster.elect();
    cluster.hold_apply(leader);
    for i in 0..200 {
        cluster.propose(leader, &format!("{i:01000}"));
        cluster.settle();
    }
    let held = cluster.probe(leader);
    assert!(held.log_last.get() < 20, "{held:?}");
    assert_eq!(cluster.responses(leader).len(), 150, "the rest is told to come later");
    cluster.release_apply(leader);
    cluster.settle();
    assert_eq!(cluster.responses(leader).len(), 200);
}

#[test]
fn the_kept_log_is_limited_by_size_as_well_as_by_count() {
    let tuning = Tuning {
        log_keep_entries: 1_000_000,
        log_keep_size: ByteSize::kib(100),
        flush_after_size: ByteSize::kib(100),
        ..Tuning::default()
    };
    let mut cluster = Cluster::with(3, tuning);
    let leader = cluster.elect();
    for i in 0..500 {
        cluster.propose(leader, &format!("{i:01000}"));
        cluster.settle();
    }
    for member in 0..3 {
        let probe = cluster.probe(member);
        let kept = probe.log_last.get() - probe.log_start.index.get();
        assert!((80..=300).contains(&kept), "{kept} entries of a kilobyte");
    }
}

#[test]
fn a_purge_waits_for_a_follower_that_responds() {
    let tuning = Tuning { log_keep_entries: 5, flush_after_entries: 20, ..Tuning::default() };
    for (absence, count, snapshots) in [(0, 30, 0), (500, 30, 1), (0, 50, 1)] {
        let mut cluster = Cluster::with(3, tuning.clone());
        let leader = cluster.elect();
        let (slow, _) = others(leader);
        cluster.cut(slow);
        for number in 0..count {
            cluster.propose(leader, &format!("{number}"));
            cluster.settle();
        }
        cluster.run_for(Duration::from_millis(absence));
        cluster.heal();
        cluster.run_for(Duration::from_secs(2));
        assert_eq!(cluster.applied(slow), cluster.applied(leader));
        assert_eq!(cluster.probe(slow).counters.snapshots_installed, snapshots, "{count} entries");
        assert!(cluster.probe(leader).log_start.index.get() >= 15, "the purge follows");
    }
}

/// A snapshot takes longer than a log of the usual length lasts under this load.
#[test]
fn a_follower_catches_up_with_one_snapshot_under_constant_load() {
    let tuning = Tuning { log_keep_entries: 5, flush_after_entries: 20, ..Tuning::default() };
    let mut cluster = Cluster::with(3, tuning);
    let leader = cluster.elect();
    let (slow, _) = others(leader);
    cluster.cut(slow);
    let mut count = 0;
    let mut write = |cluster: &mut Cluster, steps: usize| {
        for _ in 0..steps {
            cluster.propose(leader, &format!("{count}"));
            cluster.step_time().expect("no member stops");
            count += 1;
        }
    };
    write(&mut cluster, 100);
    cluster.slow_snapshots(Duration::from_secs(2));
    cluster.heal();
    write(&mut cluster, 1_000);
    assert_eq!(cluster.probe(slow).counters.snapshots_installed, 1);
    assert!(cluster.applied(slow).len() > 1_000, "{} applied", cluster.applied(slow).len());
    // Entries kept for the follower are purged once it has caught up.
    let leading = cluster.probe(leader);
    let kept = leading.log_last.get() - leading.log_start.index.get();
    assert!(kept < 60, "{kept} entries are kept");
}

#[test]
fn the_log_kept_for_a_dead_follower_is_limited() {
    let tuning = Tuning {
        log_keep_entries: 5,
        flush_after_entries: 20,
        log_hold_size: ByteSize::kib(50),
        ..Tuning::default()
    };
    let mut cluster = Cluster::with(3, tuning);
    let leader = cluster.elect();
    let (slow, _) = others(leader);
    cluster.cut(slow);
    let write = |cluster: &mut Cluster, count: usize| {
        for i in 0..count {
            cluster.propose(leader, &format!("{i:01000}"));
            cluster.step_time().expect("no member stops");
        }
    };
    write(&mut cluster, 40);
    cluster.slow_snapshots(Duration::from_millis(50));
    cluster.heal();
    write(&mut cluster, 10);
    cluster.cut(slow);
    write(&mut cluster, 200);
    let leading = cluster.probe(leader);
    let kept = leading.log_last.get() - leading.log_start.index.get();
    assert!(kept < 100, "{kept} entries of a kilobyte are kept");
}

/// Returns a cluster in which the response to a follower's command takes longer than the follower
/// waits before it sends the command again: the third member is away, and the follower's disk is
/// held.
fn with_high_latency() -> (Cluster, usize, usize) {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let (follower, other) = others(leader);
    cluster.cut(other);
    cluster.hold_disk(follower);
    (cluster, leader, follower)
}

#[test]
fn commands_in_the_leaders_log_are_not_sent_again_at_high_latency() {
    let (mut cluster, leader, follower) = with_high_latency();
    for i in 0..20 {
        cluster.propose(follower, &format!("{i:010000}"));
    }
    cluster.run_for(LONG * 2);
    let sent = cluster.bytes_sent(follower, leader);
    assert!(sent < 250_000, "{sent} bytes for 20 commands of 10,000");
    cluster.release_disk(follower);
    cluster.run_for(LONG);
    assert_eq!(cluster.applied(leader).len(), 20);
    assert_eq!(cluster.responses(follower).len(), 20);
}

#[test]
fn a_leader_logs_a_repeated_command_once() {
    let (mut cluster, leader, follower) = with_high_latency();
    let before = cluster.probe(leader).log_last;
    cluster.propose(follower, "once");
    let forwarded = cluster.take_messages(follower, leader);
    assert_eq!(forwarded.len(), 1);
    for _ in 0..10 {
        cluster.deliver(follower, leader, &forwarded[0]);
    }
    assert_eq!(cluster.probe(leader).log_last, before.next());
}

#[test]
fn a_returning_follower_is_sent_a_limited_number_of_bytes_at_once() {
    const MESSAGE_SIZE: usize = 16 << 10;
    for entry_size in [MESSAGE_SIZE / 4, MESSAGE_SIZE * 4] {
        let message_size_max = ByteSize::new(MESSAGE_SIZE as u64);
        let mut cluster = Cluster::with(3, Tuning { message_size_max, ..Tuning::default() });
        let leader = cluster.elect();
        let (away, _) = others(leader);
        cluster.cut(away);
        for _ in 0..100 * MESSAGE_SIZE / entry_size {
            cluster.propose(leader, &"x".repeat(entry_size));
            cluster.settle();
        }
        let before = cluster.sent().len();
        cluster.heal();
        cluster.run_for(Tuning::default().election_timeout);
        assert_eq!(cluster.applied(away), cluster.applied(leader));
        let bursts = cluster.sent()[before..].split(|sent| sent.from == away);
        let sizes = bursts.map(|burst| burst.iter().map(|sent| sent.message.len()).sum::<usize>());
        let largest = sizes.max().unwrap();
        assert!(largest <= 20 * MESSAGE_SIZE, "{largest} bytes without a response");
    }
}

#[test]
fn reads_do_not_send_more_to_a_follower_with_a_slow_disk() {
    let tuning = Tuning { message_size_max: ByteSize::kib(16), ..Tuning::default() };
    let mut cluster = Cluster::with(3, tuning);
    let leader = cluster.elect();
    let (slow, _) = others(leader);
    cluster.hold_disk(slow);
    for _ in 0..100 {
        cluster.propose(leader, &"x".repeat(15 << 10));
        cluster.read(leader, "read");
        cluster.settle();
    }
    assert!(cluster.bytes_sent(leader, slow) <= 32 * (16 << 10));
    cluster.release_disk(slow);
    cluster.settle();
    assert_eq!(cluster.applied(slow), cluster.applied(leader));
}

#[test]
fn a_follower_with_a_slow_disk_gets_the_entries_that_it_missed_at_most_twice() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let (slow, _) = others(leader);
    let large = "x".repeat(100_000);
    cluster.cut(slow);
    cluster.propose(leader, &large);
    cluster.settle();
    let before = cluster.sent().len();
    cluster.hold_disk(slow);
    cluster.heal();
    cluster.run_for(LONG);
    cluster.propose(leader, "later");
    cluster.release_disk(slow);
    cluster.run_for(LONG);
    assert_eq!(cluster.applied(slow), cluster.applied(leader));
    let copies = cluster.sent()[before..].iter().filter(|it| it.message.len() > large.len());
    assert!((1..=2).contains(&copies.count()));
}
