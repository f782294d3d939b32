//! Tests of rolling changes of members under a constant load of reads.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorate_etcd_tests::wire::Wire;

use crate::certificates::{Authority, configure, trust};
use crate::cluster::{Cluster, TIMEOUT, get, put, text};
use crate::load::{End, rounds, under_load};

/// Changes members under load. Each read must succeed at one member or another.
fn change_under_load(cluster: &mut Cluster, change: impl FnOnce(&mut Cluster)) {
    assert!(put(&mut cluster.client(0), "always", "there"));
    let ends = AtomicBool::new(false);
    let longest = Mutex::new(Duration::ZERO);
    under_load(cluster, |cluster, _| {
        thread::scope(|scope| {
            for first in 0..cluster.members.len() {
                let members = (0..cluster.members.len()).map(|slot| cluster.client(slot));
                let mut members = members.collect::<Vec<_>>();
                let ends = &ends;
                let longest = &longest;
                scope.spawn(move || {
                    while !ends.load(Ordering::Relaxed) {
                        let took = read(&mut members, first);
                        let mut longest = longest.lock().expect("no thread panicked");
                        *longest = took.max(*longest);
                        thread::sleep(Duration::from_millis(1));
                    }
                });
            }
            let _end = End(&ends);
            change(cluster);
        });
    });
    eprintln!(
        "the longest read took {longest:.1?}",
        longest = longest.into_inner().expect("as said")
    );
}

/// Reads from one member after the other until there is a response. Returns how long that took.
fn read(members: &mut [Wire], first: usize) -> Duration {
    let began = Instant::now();
    for slot in first.. {
        let slot = slot % members.len();
        if let Some(value) = get(&mut members[slot], "always") {
            assert_eq!(value, "there");
            return began.elapsed();
        }
        assert!(began.elapsed() < READ_TIME_MAX, "no member answers a read");
    }
    unreachable!("numbers do not end")
}

#[test]
fn every_read_succeeds_during_a_rolling_restart() {
    let mut cluster = Cluster::new(3, "http", &[]);
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    change_under_load(&mut cluster, |cluster| {
        for slot in (0..rounds(3)).map(|round| round % 3) {
            cluster.signal(slot, "-TERM");
            assert_eq!(cluster.wait(slot), Some(0), "{}", text(&cluster.log(slot)));
            cluster.start(slot);
            cluster.until_served(slot);
        }
    });
}

/// Waits until all members have read their files this number of times, and makes them open new
/// connections.
fn until_read(cluster: &Cluster, times: usize) {
    let until = Instant::now() + TIMEOUT;
    let has_read = |slot| {
        let said = text(&cluster.log(slot));
        said.matches("loaded the TLS certificates").count() >= times
    };
    while !(0..3).all(has_read) {
        assert!(Instant::now() < until, "{}", text(&cluster.log(0)));
        // A request for the expiry time of the certificate makes the member check for a new one.
        for slot in 0..3 {
            cluster.metric(slot, "quorate_tls_certificate_expiry_timestamp_seconds");
        }
        thread::sleep(Duration::from_millis(200));
    }
    // Existing connections keep the certificates that they began with.
    cluster.lines().hang_up();
}

#[test]
fn every_read_succeeds_while_an_authority_is_replaced() {
    let mut cluster = Cluster::new(3, "https", &[]).through_lines();
    let Some(old) = Authority::new(&cluster, "old", 365) else { return };
    let Some(new) = Authority::new(&cluster, "new", 365) else { return };
    configure(&mut cluster);
    old.certify(&cluster);
    trust(&cluster, &[&old]);
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    change_under_load(&mut cluster, |cluster| {
        let steps: [&dyn Fn(&Cluster); 3] = [
            &|cluster| trust(cluster, &[&old, &new]),
            &|cluster| new.certify(cluster),
            &|cluster| trust(cluster, &[&new]),
        ];
        for (slot, step) in steps.into_iter().enumerate() {
            step(cluster);
            until_read(cluster, slot + 2);
            (0..3).for_each(|slot| cluster.until_served(slot));
        }
        // They no longer need the old authority.
        for slot in 0..3 {
            cluster.kill(slot);
            cluster.start(slot);
            cluster.until_served(slot);
        }
    });
}

/// Longer than a member takes to notice that it stops, plus an election.
const READ_TIME_MAX: Duration = Duration::from_secs(30);
