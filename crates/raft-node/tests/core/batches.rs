//! Tests of when commands wait for further ones.

use std::time::Duration;

use quorate_raft_node::core::Tuning;

use crate::cluster::Cluster;

const BURST: usize = 128;

/// Returns a cluster in which a member has `count` commands in flight, that member, and another
/// follower. The first of them applies no entries.
fn busy(at_leader: bool, count: usize) -> (Cluster, usize, usize) {
    after_burst(at_leader, Duration::ZERO, count)
}

/// Does the same, with a pause after the [`BURST`] that makes the rate high.
fn after_burst(at_leader: bool, pause: Duration, count: usize) -> (Cluster, usize, usize) {
    let mut cluster = Cluster::with(3, Tuning::default());
    let leader = cluster.elect();
    let origin = if at_leader { leader } else { (leader + 1) % 3 };
    (0..BURST).for_each(|_| cluster.propose(origin, "earlier"));
    cluster.settle();
    cluster.run_for(pause);
    cluster.hold_apply(origin);
    for number in 0..count {
        cluster.propose(origin, &number.to_string());
        cluster.settle();
    }
    (cluster, origin, (leader + 2) % 3)
}

#[test]
fn commands_wait_for_half_as_many_as_are_in_flight() {
    for at_leader in [true, false] {
        let sent = [32, 33, 47, 48, 71, 72].map(|count| {
            let (cluster, _, witness) = busy(at_leader, count);
            cluster.applied(witness).len() - BURST
        });
        assert_eq!(sent, [32, 32, 32, 48, 48, 72]);
    }
}

#[test]
fn no_command_waits_at_a_low_rate() {
    for at_leader in [true, false] {
        let (cluster, _, witness) = after_burst(at_leader, Duration::from_millis(40), 71);
        assert_eq!(cluster.applied(witness).len(), BURST + 71);
    }
}

#[test]
fn the_wait_ends_with_time_with_progress_and_with_an_urgent_or_large_command() {
    let ends: [fn(&mut Cluster, usize); 4] = [
        |cluster, origin| {
            assert_eq!(cluster.until_due(origin), Duration::from_millis(5));
            cluster.run_for(Duration::from_millis(5));
        },
        Cluster::release_apply,
        |cluster, origin| cluster.propose(origin, "urgent"),
        |cluster, origin| cluster.propose(origin, &"x".repeat(2 << 20)),
    ];
    for (number, end) in ends.into_iter().enumerate() {
        for at_leader in [true, false] {
            let (mut cluster, origin, witness) = busy(at_leader, 33);
            end(&mut cluster, origin);
            cluster.settle();
            assert!(cluster.applied(witness).contains(&"32".to_owned()), "{number}, {at_leader}");
        }
    }
}
