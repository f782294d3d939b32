//! Tests with wall clocks that are wrong, or jump: members only use them for certificates and logs.

use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use quorate::api::{LeaseGrantRequest, PutRequest};
use quorate_etcd_tests::operation::{OpResult, Operation, Responder as _};
use quorate_etcd_tests::wire::Wire;

use crate::cluster::{Cluster, TIMEOUT, get, skip, text};
use crate::load::{rounds, under_load};

/// Returns the library that changes the clocks of a process.
fn library() -> Option<PathBuf> {
    let folders = fs::read_dir("/usr/lib").into_iter().flatten().flatten();
    let mut paths = folders.map(|folder| folder.path().join("faketime/libfaketimeMT.so.1"));
    let found = paths.find(|path| path.exists());
    if found.is_none() {
        skip("there is no libfaketime; get it: `apt-get install libfaketime`");
    }
    found
}

/// Sets the offset of a member's wall clock.
fn set_clock(cluster: &Cluster, slot: usize, offset: &str) {
    let file = cluster.data(slot).with_extension("clock");
    // The file is replaced atomically, because the member reads it at any time.
    let new = file.with_extension("new");
    fs::write(&new, offset).and_then(|()| fs::rename(new, file)).expect("there is room");
}

/// Puts a key with a lease; returns the time of the request.
fn lease_key(client: &mut Wire, key: &str) -> Instant {
    let until = Instant::now() + TIMEOUT;
    loop {
        let began = Instant::now();
        let grant = LeaseGrantRequest { ttl: LEASE.as_secs() as i64, id: 0 };
        if let Ok(OpResult::LeaseGrant(lease)) = client.respond(&Operation::LeaseGrant(grant)) {
            let put = PutRequest {
                key: key.to_owned().into(),
                value: "leased".into(),
                lease: lease.id,
                ..PutRequest::default()
            };
            if let Ok(OpResult::Put(_)) = client.respond(&Operation::Put(put)) {
                return began;
            }
        }
        assert!(Instant::now() < until, "no lease was granted");
    }
}

#[test]
fn leases_and_reads_do_not_depend_on_wall_clocks() {
    let Some(library) = library() else { return };
    let flags = ["--heartbeat-interval=50", "--election-timeout=500"];
    let mut cluster = Cluster::new(3, "http", &flags);
    for slot in 0..3 {
        let clock = cluster.data(slot).with_extension("clock");
        cluster.members[slot].variables = vec![
            ("LD_PRELOAD", library.display().to_string()),
            ("FAKETIME_TIMESTAMP_FILE", clock.display().to_string()),
            ("FAKETIME_CACHE_DURATION", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
        ];
    }
    // The clocks differ from the beginning.
    ["+0", "-3h", "+800d"].iter().enumerate().for_each(|(slot, it)| set_clock(&cluster, slot, it));
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    under_load(&mut cluster, |cluster, load| {
        for round in 0..rounds(3) {
            let leader = cluster.leader();
            let mut client = cluster.client(leader);
            let began = lease_key(&mut client, "leased");
            let offset = ["+5h", "-400d", "+400d", "-5h"][round % 4];
            set_clock(cluster, leader, offset);
            load.goes_on();
            while get(&mut client, "leased").is_none_or(|value| !value.is_empty()) {
                assert!(began.elapsed() < TIMEOUT, "a lease did not expire after {offset}");
                thread::sleep(Duration::from_millis(50));
            }
            let lived = began.elapsed();
            assert!(
                lived >= LEASE,
                "a lease expired after {lived:?} when the clock changed by {offset}"
            );
            eprintln!("{offset}: a lease of {LEASE:?} expired after {lived:.1?}");
        }
    });
    let right = text(&cluster.log(0));
    let ahead = text(&cluster.log(2));
    assert_ne!(right.get(..4), ahead.get(..4), "the clocks were not changed: {ahead}");
}

const LEASE: Duration = Duration::from_secs(4);
