//! Tests with members that are killed or paused.

use std::time::Instant;

use crate::cluster::{Cluster, TIMEOUT, get, put};
use crate::load::{rounds, under_load};

/// Kills some members of a cluster, round by round, and starts them again.
fn kill_again_and_again(size: usize, rounds: usize, killed: impl Fn(usize) -> Vec<usize>) {
    let flags = ["--heartbeat-interval=50", "--election-timeout=500", "--snapshot-count=100"];
    let mut cluster = Cluster::new(size, "http", &flags);
    cluster.start_all();
    (0..size).for_each(|slot| cluster.until_served(slot));
    under_load(&mut cluster, |cluster, _| {
        for killed in (0..rounds).map(killed) {
            killed.iter().for_each(|slot| cluster.kill(*slot));
            killed.iter().for_each(|slot| cluster.start(*slot));
            killed.iter().for_each(|slot| cluster.until_served(*slot));
        }
    });
}

#[test]
fn no_acknowledged_write_is_lost_when_members_are_killed() {
    let all_or_one = |round| if round % 5 == 4 { vec![0, 1, 2] } else { vec![round % 3] };
    kill_again_and_again(3, rounds(10), all_or_one);
}

#[test]
fn five_members_lose_two_at_a_time_and_then_all() {
    let all_or_two = |round| match round % 4 {
        3 => (0..5).collect(),
        _ => vec![round % 5, (round + 2) % 5],
    };
    kill_again_and_again(5, rounds(4), all_or_two);
}

/// The process is paused together with its timers, as on a machine that is suspended.
#[test]
fn a_leader_that_was_paused_serves_no_stale_value() {
    let mut cluster =
        Cluster::new(3, "http", &["--heartbeat-interval=50", "--election-timeout=500"]);
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    for slot in 0..3 {
        let own = slot;
        let other = (slot + 1) % 3;
        assert!(put(&mut cluster.client(own), "key", "before"));
        cluster.signal(own, "-STOP");
        let until = Instant::now() + TIMEOUT;
        while !put(&mut cluster.client(other), "key", &format!("after {slot}")) {
            assert!(Instant::now() < until, "the others accept no writes without member {slot}");
        }
        cluster.signal(own, "-CONT");
        cluster.until_served(own);
        assert_eq!(get(&mut cluster.client(own), "key"), Some(format!("after {slot}")));
    }
}
