//! Tests of members that are identical replicas.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, TIMEOUT, get, put};

#[test]
fn a_wiped_replica_rejoins_with_the_same_flags() {
    let mut cluster = Cluster::new(3, "http", &[]).of_replicas();
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_logged(slot, "the member is ready"));
    assert!(put(&mut cluster.client(0), "k", "v"));
    cluster.kill(1);
    std::fs::remove_dir_all(cluster.data(1)).expect("the folder is there");
    cluster.start(1);
    cluster.until_served(1);
    assert_eq!(get(&mut cluster.client(1), "k").as_deref(), Some("v"));
    cluster.signal(1, "-TERM");
    assert_eq!(cluster.wait(1), Some(0));
}

#[test]
fn a_replica_without_a_vote_is_ready() {
    let mut cluster = Cluster::new(2, "http", &["--replicas-voters=1"]).of_replicas();
    cluster.start_all();
    cluster.until_logged(1, "the replica is ready: stand-by");
    cluster.until_served(1);
    let page = cluster.page(1, "/readyz/non_learner").expect("the gateway runs");
    assert!(page.ends_with("ok\n"), "{page}");
    assert!(put(&mut cluster.client(1), "/quorate/voters", "five"));
    cluster.until_logged(0, "ignoring the key /quorate/voters");
}

#[test]
fn a_quorum_of_old_copies_stops_serving() {
    let mut cluster = Cluster::new(3, "http", &["--enable-console"]).of_replicas();
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_logged(slot, "the member is ready"));
    let copy = |cluster: &Cluster, slot| cluster.data(slot).with_extension("old");
    (1..3).for_each(|slot| cluster.kill(slot));
    for slot in [1, 2] {
        let folders = [cluster.data(slot), copy(&cluster, slot)];
        let copied = Command::new("cp").arg("-a").args(folders).status();
        assert!(copied.expect("there is a program `cp`").success());
        cluster.start(slot);
    }
    let is_ready = |slot| cluster.page(slot, "/readyz").is_some_and(|it| it.ends_with("ok\n"));
    until(|| is_ready(1) && is_ready(2) && put(&mut cluster.client(0), "k", "new"));
    cluster.signal(0, "-TERM");
    assert_eq!(cluster.wait(0), Some(0));
    (1..3).for_each(|slot| cluster.kill(slot));
    for slot in [1, 2] {
        std::fs::remove_dir_all(cluster.data(slot)).expect("the folder is there");
        std::fs::rename(copy(&cluster, slot), cluster.data(slot)).expect("the copy is there");
        cluster.start(slot);
    }
    (1..3).for_each(|slot| cluster.until_served(slot));
    cluster.start(0);
    (0..3).for_each(|slot| cluster.until_logged(slot, "a quorum was set back"));
    check_pages_of_a_dispute(&cluster);
    until(|| !put(&mut cluster.client(1), "other", "lost"));
    std::fs::write(cluster.data(0).join("CONTINUE"), "").expect("there is room");
    cluster.until_logged(0, "continuing from the data of this replica");
    cluster.until_logged(1, "the cluster continues from other data");
    cluster.until_served(1);
    assert_eq!(get(&mut cluster.client(1), "k").as_deref(), Some("new"));
}

/// Checks that probes and the console respond, and name the cause.
fn check_pages_of_a_dispute(cluster: &Cluster) {
    let has = |page: Option<String>, words: &str| page.is_some_and(|it| it.contains(words));
    (0..3).for_each(|slot| until(|| has(cluster.page(slot, "/livez"), "200 OK")));
    until(|| has(cluster.page(1, "/readyz"), "a quorum was set back"));
    until(|| has(cluster.page(1, "/metrics"), "quorate_ready 0"));
    until(|| has(cluster.console_call(1, "session"), r#""hasData":true"#));
    until(|| has(cluster.console_call(1, "cluster"), "this replica does not serve"));
    until(|| has(cluster.console_call(1, "leases"), "a quorum was set back"));
}

#[test]
fn flags_of_fixed_clusters_and_of_replicas_exclude_each_other() {
    let fixed = Cluster::new(1, "http", &["--replicas-voters=1"]);
    let replica = Cluster::new(1, "http", &["--initial-cluster-state=new"]).of_replicas();
    for (mut cluster, cause) in [(fixed, "--replicas is missing"), (replica, "their membership")] {
        cluster.start(0);
        assert_eq!(cluster.wait(0), Some(2));
        cluster.until_logged(0, cause);
    }
}

pub(crate) fn until(holds: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "the condition does not come true");
        std::thread::sleep(Duration::from_millis(20));
    }
}
