//! Tests of the start and the end of a single process.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, get, put, text};

#[test]
fn a_signal_closes_a_member_and_its_data_remain() {
    let mut cluster = Cluster::new(1, "http", &[]);
    cluster.start(0);
    cluster.until_served(0);
    assert!(put(&mut cluster.client(0), "key", "value"));
    cluster.signal(0, "-TERM");
    assert_eq!(cluster.wait(0), Some(0), "{}", text(&cluster.log(0)));
    cluster.start(0);
    cluster.until_served(0);
    assert_eq!(get(&mut cluster.client(0), "key").as_deref(), Some("value"));
}

#[test]
fn the_version_names_the_cluster_version_and_the_state_format() {
    let output = Command::new(env!("CARGO_BIN_EXE_member")).arg("--version").output();
    let printed = String::from_utf8(output.expect("it was built").stdout).expect("it is text");
    let release = env!("CARGO_PKG_VERSION");
    let page = include_str!("../../../../docs/upgrading.md");
    let row = page.lines().find(|line| line.starts_with(&format!("| {release} |")));
    let row: Vec<&str> = row.expect("the page lists this release").split_whitespace().collect();
    let expected = format!("{release}\ncluster version: {}\nstate format: {}\n", row[3], row[5]);
    assert_eq!(printed, format!("member {expected}"));
}

#[test]
fn exit_statuses_depend_on_the_cause() {
    let mut cluster = Cluster::new(1, "http", &["--unheard-of"]);
    cluster.start(0);
    assert_eq!(cluster.wait(0), Some(2));

    let mut cluster = Cluster::new(1, "http", &[]);
    fs::create_dir_all(cluster.data(0).join("log")).expect("the folder is new");
    fs::write(cluster.data(0).join("log/foreign"), "x").expect("the folder is there");
    cluster.start(0);
    assert_eq!(cluster.wait(0), Some(3), "{}", text(&cluster.log(0)));
}

#[test]
fn a_configuration_file_overrides_everything_else() {
    let mut cluster = Cluster::new(1, "http", &[]);
    let file = cluster.folder.path().join("etcd.yml");
    let name = "from-the-file";
    let url = cluster.members[0].client_url.clone();
    let text_of_file = format!(
        "name: {name}\ndata-dir: {}\nlisten-client-urls: {url}\nlisten-peer-urls: \
         http://127.0.0.1:0\npeer-transport-security:\n  auto-tls: false\nlog-outputs: [stderr]\n",
        cluster.folder.path().join("data").display(),
    );
    fs::write(&file, text_of_file).expect("the folder is there");
    cluster.configure(&file);
    cluster.start(0);
    cluster.until_served(0);
    let said = text(&cluster.log(0));
    assert!(said.contains("--name is ignored, because there is a configuration file"), "{said}");
    assert!(cluster.folder.path().join("data/IDENTITY").exists());
}

#[test]
fn the_kept_history_and_the_replacement_of_members_are_checked() {
    let flags = ["--keep-history=168h", "--keep-history-bytes=4096", "--replace-dead-members=10m"];
    let mut cluster = Cluster::new(1, "http", &flags);
    cluster.start(0);
    cluster.until_served(0);
    for (wrong, cause) in [
        (&[flags[1]][..], "--keep-history is missing"),
        (&[flags[0], "--auto-compaction-retention=1h"], "keep_history is set"),
        (&["--replace-dead-members=5ms"], "replace_dead_members"),
        (&["--scrub-interval=5ms"], "scrub_interval"),
        (&["--compact-when-full=often"], "not true or false"),
    ] {
        let mut cluster = Cluster::new(1, "http", wrong);
        cluster.start(0);
        assert_ne!(cluster.wait(0), Some(0));
        let said = text(&cluster.log(0));
        assert!(said.contains(cause), "{said}");
    }
}

#[test]
fn a_member_that_compacts_when_full_takes_more_than_its_quota() {
    let flags = ["--compact-when-full=true", "--quota-backend-bytes=4194304"];
    let mut cluster = Cluster::new(1, "http", &flags);
    cluster.start(0);
    cluster.until_served(0);
    let mut client = cluster.client(0);
    // It cannot be compressed.
    let part = |it: u64| format!("{:016x}", it.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let value: String = (0..4_000).map(part).collect();
    let deadline = Instant::now() + Duration::from_mins(2);
    for _ in 0..300 {
        while !put(&mut client, "key", &value) {
            assert!(Instant::now() < deadline, "{}", text(&cluster.log(0)));
        }
    }
}

#[test]
fn limits_outside_of_the_supported_range_are_adjusted_with_a_warning() {
    let flags = [
        "--quota-backend-bytes=16384",
        "--max-request-bytes=100",
        "--max-txn-ops=1",
        "--snapshot-count=99999999999",
    ];
    let mut cluster = Cluster::new(1, "http", &flags);
    cluster.start(0);
    cluster.until_served(0);
    let mut client = cluster.client(0);
    assert!(put(&mut client, "key", "value"));
    assert!(!put(&mut client, "key", &"x".repeat(1_024)));
    let said = text(&cluster.log(0));
    for warning in [
        "--quota-backend-bytes is raised to 1048576,",
        "--max-request-bytes is raised to 1024,",
        "--max-txn-ops is raised to 8,",
        "--snapshot-count is reduced to 10000000,",
    ] {
        assert!(said.contains(warning), "{said}");
    }
}

#[test]
fn an_invalid_flag_at_a_restart_is_not_blamed_on_the_addresses() {
    let mut cluster = Cluster::new(1, "http", &["--scrub-interval=5ms"]);
    fs::create_dir_all(cluster.data(0)).expect("the folder is new");
    fs::write(cluster.data(0).join("IDENTITY"), "").expect("the folder is there");
    cluster.start(0);
    assert_eq!(cluster.wait(0), Some(2));
    let said = text(&cluster.log(0));
    assert!(said.contains("scrub_interval") && !said.contains("--initial-"), "{said}");
}
