//! Tests of the exit status of a member whose disk fails.

use std::fs;
use std::process::Command;

use crate::cluster::{Cluster, get, put, text};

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
    let limited = Command::new("prlimit")
        .args(["--fsize=100000", "--pid", &cluster.process_id(0).to_string()])
        .status();
    assert!(limited.expect("there is a program `prlimit`").success());
    assert!(!put(&mut cluster.client(0), "large", &"large".repeat(100_000)));

    let status = cluster.wait(0);
    let log = text(&cluster.log(0));
    assert_eq!(status, Some(6), "{log}");
    assert!(log.contains("File too large"), "{log}");
}
