//! Tests of snapshots with broken streams: which side keeps what, for how long, and when the stream
//! is resumed.

use std::time::Duration;

use quorate_raft_node::core::{Role, Tuning};
use quorate_types::ByteSize;

use crate::cluster::Cluster;

/// How long a snapshot takes, and how long a broken one is kept.
const STREAM: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_secs(3);

/// Returns a leader and a member that needs a snapshot. Its stream has broken after one block.
fn broken_off(tuning: Tuning, old: &[usize]) -> (Cluster, usize, usize) {
    let tuning = Tuning {
        log_keep_entries: 5,
        flush_after_entries: 20,
        snapshot_pause_max: PAUSE,
        ..tuning
    };
    let mut cluster = Cluster::with(3, tuning);
    let leader = cluster.elect();
    let behind = (leader + 1) % 3;
    // `old` selects the members of an old version: 0 is the leader, 1 the member that is behind.
    for role in old {
        cluster.make_old([leader, behind][*role]);
    }
    cluster.cut(behind);
    write(&mut cluster, leader, 60);
    cluster.slow_snapshots(STREAM);
    cluster.heal();
    cluster.run_for(STREAM / 2);
    cluster.break_streams();
    (cluster, leader, behind)
}

fn write(cluster: &mut Cluster, leader: usize, count: usize) {
    for number in 0..count {
        cluster.propose(leader, &format!("{number:01000}"));
        cluster.settle();
    }
}

/// Waits until the snapshot has arrived and its receiver has caught up.
fn catch_up(cluster: &mut Cluster, leader: usize, behind: usize) {
    cluster.run_for(STREAM * 3);
    assert_eq!(cluster.applied(behind), cluster.applied(leader));
    assert_eq!(cluster.probe(behind).counters.snapshots_installed, 1);
    let kept = [cluster.snapshots_kept(leader).0, cluster.snapshots_kept(behind).1];
    assert_eq!(kept, [0, 0], "nothing is left of it");
}

#[test]
fn both_sides_keep_a_broken_snapshot_for_a_limited_time() {
    let (mut cluster, leader, behind) = broken_off(Tuning::default(), &[]);
    cluster.cut(behind);
    cluster.run_for(PAUSE - Duration::from_millis(500));
    assert_eq!((cluster.snapshots_kept(leader).0, cluster.snapshots_kept(behind).1), (1, 1));
    cluster.run_for(Duration::from_secs(3));
    assert_eq!((cluster.snapshots_kept(leader).0, cluster.snapshots_kept(behind).1), (0, 0));
    cluster.heal();
    catch_up(&mut cluster, leader, behind);
}

#[test]
fn the_log_kept_for_a_broken_snapshot_is_limited() {
    let tuning = Tuning { log_hold_size: ByteSize::kib(100), ..Tuning::default() };
    let (mut cluster, leader, behind) = broken_off(tuning, &[]);
    cluster.cut(behind);
    write(&mut cluster, leader, 40);
    assert_eq!(cluster.snapshots_kept(leader).0, 1);
    write(&mut cluster, leader, 200);
    assert_eq!(cluster.snapshots_kept(leader).0, 0, "the log does not follow it any more");
    assert!(cluster.probe(leader).log_size < ByteSize::kib(100));
    cluster.heal();
    catch_up(&mut cluster, leader, behind);
}

#[test]
fn members_of_earlier_versions_receive_and_send_whole_snapshots() {
    for old in [&[0][..], &[1], &[0, 1]] {
        let (mut cluster, leader, behind) = broken_off(Tuning::default(), old);
        assert_eq!(cluster.snapshots_kept(behind).1, 0, "{old:?}");
        catch_up(&mut cluster, leader, behind);
    }
}

#[test]
fn a_snapshot_that_arrived_unnoticed_is_not_kept() {
    let (mut cluster, leader, behind) = broken_off(Tuning::default(), &[]);
    cluster.run_for(STREAM / 2);
    cluster.lose_last_words();
    cluster.run_for(STREAM);
    assert_eq!(cluster.applied(behind), cluster.applied(leader));
    assert_eq!((cluster.snapshots_kept(leader).0, cluster.snapshots_kept(behind).1), (0, 0));
}

#[test]
fn a_receiver_that_lost_its_part_gets_another_snapshot() {
    let (mut cluster, leader, behind) = broken_off(Tuning::default(), &[]);
    cluster.restart(behind);
    catch_up(&mut cluster, leader, behind);
}

#[test]
fn a_leader_deposed_while_it_opens_a_snapshot_sends_none() {
    let (mut cluster, leader, behind) = broken_off(Tuning::default(), &[1]);
    cluster.depose_when_opening(3 - leader - behind);
    cluster.run_for(STREAM / 4);
    assert_ne!(cluster.role(leader), Role::Leader);
    assert_eq!(cluster.snapshots_kept(leader).0, 0);
    let next = cluster.elect();
    cluster.run_for(STREAM * 4);
    assert_eq!(cluster.applied(behind), cluster.applied(next));
}

#[test]
fn a_sender_that_lost_its_snapshot_opens_another() {
    let (mut cluster, leader, behind) = broken_off(Tuning::default(), &[]);
    cluster.restart(leader);
    let next = cluster.elect();
    cluster.run_for(STREAM * 4);
    assert_eq!(cluster.applied(behind), cluster.applied(next));
    assert_eq!((cluster.snapshots_kept(leader).0, cluster.snapshots_kept(behind).1), (0, 0));
}

#[test]
fn the_snapshot_of_a_new_leader_does_not_wait_for_that_of_the_old_one() {
    for breaks in [true, false] {
        let (mut cluster, leader, behind) = broken_off(Tuning::default(), &[]);
        if !breaks {
            // The stream is resumed, and is in flight when its sender is cut off.
            cluster.run_for(STREAM / 2);
        }
        let other = 3 - leader - behind;
        cluster.cut(leader);
        let next = cluster.elect_among(&[behind, other]);
        assert_eq!(next, other, "the other one lacks too much");
        cluster.run_for(STREAM * 3);
        assert_eq!(cluster.applied(behind), cluster.applied(next));
        assert_eq!(cluster.snapshots_kept(behind).1, 0);
        cluster.heal();
        cluster.run_for(STREAM);
        assert_eq!(
            cluster.snapshots_kept(leader).0,
            0,
            "a member that does not lead closes its snapshots"
        );
    }
}

#[test]
fn the_room_of_a_member_does_not_count_while_it_needs_a_snapshot() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let behind = (leader + 1) % 3;
    cluster.report_room();
    cluster.cut(behind);
    write(&mut cluster, leader, 60);
    cluster.slow_snapshots(PAUSE);
    cluster.heal();
    cluster.run_for(PAUSE * 2 / 3);
    assert_eq!(cluster.rooms_count(leader), 2);
    cluster.run_for(PAUSE * 2);
    assert_eq!(cluster.applied(behind), cluster.applied(leader));
    assert_eq!(cluster.rooms_count(leader), 3);
}

#[test]
fn snapshots_that_cannot_be_stored_become_rare_until_there_is_room() {
    let (mut cluster, leader, behind) = broken_off(Tuning::default(), &[]);
    cluster.set_log_room(behind, ByteSize::mib(10));
    let mut count = 0;
    for _ in 0..100 {
        cluster.run_for(STREAM / 2);
        count += cluster.fail_streams();
    }
    assert!((3..=10).contains(&count), "{count} streams");
    cluster.set_log_room(behind, ByteSize::mib(20));
    catch_up(&mut cluster, leader, behind);
}
