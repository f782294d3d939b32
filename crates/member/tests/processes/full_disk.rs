//! Tests of members with a full disk.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use crate::alone::is_alone;
use crate::cluster::{Cluster, get, put, text};
use crate::load::under_load;

#[test]
fn others_work_without_a_member_whose_disk_is_full() {
    if !is_alone("full_disk::others_work_without_a_member_whose_disk_is_full") {
        return;
    }
    let flags = ["--heartbeat-interval=50", "--election-timeout=500", "--snapshot-count=100"];
    let mut cluster = Cluster::new(3, "http", &flags);
    let disk = cluster.data(0);
    mount_small_disk(&disk);
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    under_load(&mut cluster, |cluster, load| {
        load.goes_on();
        let ballast = disk.join("ballast");
        fill_disk_with(&ballast);
        // More than the member's reserve: it falls behind, and keeps running.
        let mut client = cluster.client(1);
        let large = "large".repeat(100_000);
        load.goes_on();
        (0..LARGE_COUNT).for_each(|_| _ = put(&mut client, "large", &large));
        load.goes_on();
        assert!(cluster.metric(0, "etcd_server_has_leader").is_some(), "{}", text(&cluster.log(0)));
        fs::remove_file(ballast).expect("it is there");
        cluster.until_served(0);
    });
}

#[test]
fn a_replica_whose_disk_is_full_gives_its_vote_away() {
    if !is_alone("full_disk::a_replica_whose_disk_is_full_gives_its_vote_away") {
        return;
    }
    let mut cluster = Cluster::new(4, "http", &[]).of_replicas();
    let disk = cluster.data(0);
    mount_small_disk(&disk);
    cluster.start_all();
    (0..4).for_each(|slot| cluster.until_logged(slot, "the member is ready"));
    fill_disk_with(&disk.join("ballast"));
    cluster.until_logged(3, "the replica is ready: voter");
    cluster.until_logged(0, "the replica is ready: stand-by");
}

#[test]
fn a_signal_ends_a_member_whose_disk_is_full_with_0() {
    if !is_alone("full_disk::a_signal_ends_a_member_whose_disk_is_full_with_0") {
        return;
    }
    let mut cluster = Cluster::new(1, "http", &[]);
    let disk = cluster.data(0);
    mount_small_disk(&disk);
    cluster.start(0);
    cluster.until_served(0);
    assert!(put(&mut cluster.client(0), "kept", "in the log"));
    fill_disk_with(&disk.join("ballast"));
    cluster.signal(0, "-TERM");
    assert_eq!(cluster.wait(0), Some(0), "{}", text(&cluster.log(0)));

    fs::remove_file(disk.join("ballast")).expect("it is there");
    cluster.start(0);
    cluster.until_served(0);
    assert_eq!(get(&mut cluster.client(0), "kept").as_deref(), Some("in the log"));
}

fn mount_small_disk(folder: &Path) {
    fs::create_dir(folder).expect("it is new");
    let mount = Command::new("mount")
        .args(["-t", "tmpfs", "-o", "size=96m", "disk"])
        .arg(folder)
        .status()
        .expect("there is a program `mount`");
    assert!(mount.success());
}

fn fill_disk_with(ballast: &Path) {
    let mut file = File::create(ballast).expect("there is room");
    for size in [1 << 20, 1 << 12] {
        while file.write_all(&vec![1; size]).is_ok() {}
    }
}

const LARGE_COUNT: usize = 30;
