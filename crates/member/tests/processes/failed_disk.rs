//! Tests of the exit status of a member whose disk fails.

use std::fs;
use std::process::Command;

use crate::cluster::{Cluster, get, put, text};
use crate::replicas::until;

#[test]
fn a_member_that_cannot_save_its_state_at_a_signal_ends_with_6() {
    lose_folder_at_shutdown(Cluster::new(1, "http", &[]));
}

#[test]
fn a_replica_that_cannot_save_its_state_at_a_signal_ends_with_6() {
    lose_folder_at_shutdown(Cluster::new(1, "http", &["--replicas-voters=1"]).of_replicas());
}

fn lose_folder_at_shutdown(mut cluster: Cluster) {
    cluster.start(0);
    cluster.until_served(0);
    assert!(put(&mut cluster.client(0), "kept", "in the log"));
    let elsewhere = cluster.folder.path().join("elsewhere");
    fs::rename(cluster.data(0), &elsewhere).expect("the folder is there");
    cluster.signal(0, "-TERM");

    let status = cluster.wait(0);
    let log = text(&cluster.log(0));
    assert_eq!(status, Some(6), "{log}");
    assert!(log.contains("No such file or directory"), "{log}");

    fs::rename(elsewhere, cluster.data(0)).expect("its place is free");
    cluster.start(0);
    cluster.until_served(0);
    assert_eq!(get(&mut cluster.client(0), "kept").as_deref(), Some("in the log"));
    cluster.signal(0, "-TERM");
    assert_eq!(cluster.wait(0), Some(0), "{}", text(&cluster.log(0)));
}

#[test]
fn a_member_that_reaches_a_limit_of_file_sizes_names_it_and_ends_with_6() {
    let mut cluster = Cluster::new(1, "http", &[]);
    cluster.start(0);
    cluster.until_served(0);
    fail_a_write(&cluster);

    let status = cluster.wait(0);
    let log = text(&cluster.log(0));
    assert_eq!(status, Some(6), "{log}");
    assert!(log.contains("File too large"), "{log}");
}

#[test]
fn a_replica_outlives_the_failure_of_its_member_and_ends_with_0() {
    let mut cluster = Cluster::new(1, "http", &["--replicas-voters=1"]).of_replicas();
    cluster.start(0);
    cluster.until_served(0);
    fail_a_write(&cluster);
    cluster.until_logged(0, "cannot use the data folder");

    limit_file_sizes(&cluster, 0, "unlimited");
    cluster.until_served(0);
    cluster.signal(0, "-TERM");
    assert_eq!(cluster.wait(0), Some(0), "{}", text(&cluster.log(0)));
}

#[test]
fn a_replica_whose_disk_stays_broken_reports_that_and_ends_with_6() {
    let mut cluster = Cluster::new(1, "http", &["--replicas-voters=1"]).of_replicas();
    cluster.start(0);
    cluster.until_served(0);
    break_disk(&cluster, 0);
    until(|| cluster.has_warning(0, "folder_failed"));
    cluster.signal(0, "-TERM");
    assert_eq!(cluster.wait(0), Some(6), "{}", text(&cluster.log(0)));
}

/// Lets the disk of a member fail for good.
pub(crate) fn break_disk(cluster: &Cluster, slot: usize) {
    let elsewhere = cluster.folder.path().join("elsewhere");
    fs::rename(cluster.data(slot), &elsewhere).expect("the folder is there");
    fs::write(cluster.data(slot), "no folder").expect("its place is free");
    limit_file_sizes(cluster, slot, "100000");
    put(&mut cluster.client(0), "large", &"large".repeat(100_000));
    cluster.until_logged(slot, "cannot use the data folder");
}

fn fail_a_write(cluster: &Cluster) {
    limit_file_sizes(cluster, 0, "100000");
    assert!(!put(&mut cluster.client(0), "large", &"large".repeat(100_000)));
}

/// Sets only the soft limit, which can be raised again.
fn limit_file_sizes(cluster: &Cluster, slot: usize, bytes: &str) {
    let limited = Command::new("prlimit")
        .args([format!("--fsize={bytes}:"), format!("--pid={}", cluster.process_id(slot))])
        .status();
    assert!(limited.expect("there is a program `prlimit`").success());
}
