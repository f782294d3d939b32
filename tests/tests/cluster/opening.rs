//! Tests of the errors of members that cannot be opened.

use std::error::Error;
use std::path::Path;

use quorate::error::StorageError;
use quorate::settings::Limits;
use quorate::{Cluster, Config, Node, OpenError};
use tempfile::TempDir;

use super::group::{files, quicken};

/// Returns the folder of a member that wrote a few hundred keys and was closed.
fn folder() -> TempDir {
    let folder = TempDir::new().expect("a temporary folder");
    let node = Node::open(Config::new(folder.path())).expect("opens");
    for i in 0..400 {
        node.put(format!("key/{i}"), vec![b'v'; 200]).wait().expect("written");
    }
    node.close().wait().expect("closes");
    folder
}

/// Opens a member and reads everything; returns the error with all its causes, or the number of
/// keys.
fn complaint(config: Config) -> String {
    let error: Box<dyn Error> = match Node::open(config) {
        Err(error) => Box::new(error),
        Ok(node) => match node.range(quorate::Range::all()).wait() {
            Ok(read) => return format!("read {} keys", read.count),
            Err(error) => Box::new(error),
        },
    };
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text += &format!(": {error}");
        cause = error.source();
    }
    text
}

fn flip(path: &Path, offset: usize) {
    let mut bytes = std::fs::read(path).expect("readable");
    bytes[offset] ^= 0x10;
    std::fs::write(path, bytes).expect("writable");
}

#[test]
fn a_wrong_configuration_names_the_field() {
    fn check(change: fn(Config) -> Config, expected: &str) {
        assert_eq!(complaint(change(Config::new("never made"))), expected);
        assert!(!Path::new("never made").exists());
    }
    check(
        |config| config.log_keep_entries(10_000_001),
        "invalid config field log_keep_entries: 10000001, expected 0 to 10000000",
    );
    check(
        |config| config.cache_size(quorate::ByteSize::kib(1)),
        "invalid config field cache_size: 1 KiB, expected 1 MiB to 1024 GiB",
    );
    check(
        |config| config.named(""),
        "invalid config field name: \"\", expected 1 to 255 bytes without control characters",
    );
    check(
        |config| config.cluster(Cluster::of_names("t", ["a", "b"])),
        "invalid config field name: \"default\", expected one of the members of `cluster`: a, b",
    );
    check(
        |config| config.named("a").cluster(Cluster::of_names("t", ["a", "b", "c"])),
        "invalid config field network: None, expected a hub, TCP or a custom transport for several \
         members",
    );
    check(|_| Config::new(""), "invalid config field data: an empty path, expected a folder");
    check(
        |config| config.limits(Limits { txn_ops_max: 1, ..Limits::default() }),
        "invalid config field limits.txn_ops_max: 1, expected 8 to 65536",
    );
    check(
        |config| config.limits(Limits { lease_ttl_min: i64::MAX, ..Limits::default() }),
        "invalid config field limits.lease_ttl_min: 9223372036854775807, expected 0 to 9000000000",
    );
    check(
        |config| config.cluster(Cluster::of_names("t", ["default", "a", "a"])),
        "invalid config field cluster: two members named \"a\", expected unique member names",
    );
    check(
        |config| {
            let cluster = Cluster::new("t").member("default", "https://host:2380");
            config.cluster(cluster).over_tcp(quorate::Security::Insecure)
        },
        "invalid config field cluster (member address): \"https://host:2380\", expected \
         host:port or http://host:port",
    );
}

#[test]
fn a_folder_in_use_is_refused_also_within_one_process() {
    let folder = TempDir::new().expect("a temporary folder");
    let _node = Node::open(Config::new(folder.path())).expect("opens");
    let error = Node::open(Config::new(folder.path())).expect_err("in use");
    assert!(matches!(error, OpenError::Storage(StorageError::Locked { .. })), "{error}");
    assert!(error.is_retryable());
    let expected = format!("data folder {} is in use by another member", folder.path().display());
    assert_eq!(error.to_string(), expected);
}

#[test]
fn a_folder_of_another_cluster_is_refused_and_not_changed() {
    let folder = folder();
    let cluster = Cluster::of_names("other", ["default"]);
    let said = complaint(Config::new(folder.path()).cluster(cluster));
    let begin = format!("data folder {} belongs to member \"default\" (", folder.path().display());
    assert!(said.starts_with(&begin), "{said}");
    assert_eq!(complaint(Config::new(folder.path())), "read 400 keys");
    let said = complaint(Config::new(folder.path()).named("somebody else"));
    assert!(said.contains(", not to member \"somebody else\": "), "{said}");
}

#[test]
fn a_newer_format_is_refused() {
    let folder = folder();
    let path = folder.path().join("IDENTITY");
    let text = std::fs::read_to_string(&path).expect("readable");
    std::fs::write(&path, text.replace("identity 2", "identity 5")).expect("writable");
    let expected = format!(
        "{} has format version 5, but only versions up to 4 are supported: use a newer Quorate",
        path.display()
    );
    assert_eq!(complaint(Config::new(folder.path())), expected);
}

#[test]
fn stores_without_an_identity_are_refused() {
    let folder = folder();
    std::fs::remove_file(folder.path().join("IDENTITY")).expect("removable");
    let said = complaint(Config::new(folder.path()));
    assert!(said.contains("IDENTITY is missing, but log exists"), "{said}");
}

#[test]
fn a_missing_state_is_rebuilt_from_the_log() {
    let folder = folder();
    std::fs::remove_dir_all(folder.path().join("state")).expect("removable");
    // All entries are still in the log, so the state can be rebuilt.
    assert_eq!(complaint(Config::new(folder.path())), "read 400 keys");
}

#[test]
fn a_flipped_bit_in_the_log_or_the_identity_is_corrected_and_reported() {
    let folder = folder();
    let file = files(&folder.path().join("log"), ".raftlog").pop().expect("a log file");
    let said = complaint(Config::new(folder.path()));
    assert_eq!(said, "read 400 keys");
    for (file, offset) in [(file, 20_000), (folder.path().join("IDENTITY"), 30)] {
        flip(&file, offset);
        let node = Node::open(Config::new(folder.path())).expect("it is repaired");
        let name = file.display().to_string();
        let problems = node.problems();
        assert!(problems.iter().any(|it| it.to_string().starts_with(&name)), "{problems:?}");
        let metrics = node.metrics().render_prometheus();
        assert!(metrics.contains("quorate_repairs_total 1\n") && metrics.contains(&name));
        drop(node);
        assert_eq!(complaint(Config::new(folder.path())), "read 400 keys");
    }
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_flipped_bit_in_the_state_is_reported_with_its_file() {
    let folder = folder();
    let tables = files(&folder.path().join("state"), ".sst");
    assert!(!tables.is_empty(), "closing flushed the state");
    tables.iter().for_each(|table| flip(table, 100));
    let said = complaint(Config::new(folder.path()));
    let name = said.strip_prefix("cannot read the store: ").unwrap_or(&said);
    assert!(name.contains("corrupt data in ") && name.contains(".sst"), "{said}");
}

#[test]
fn the_bootstrap_arguments_need_not_be_repeated() {
    let folder = TempDir::new().expect("a temporary folder");
    let mut config =
        Config::new(folder.path()).named("a").cluster(Cluster::of_names("alone", ["a"]));
    config = quicken(config);
    let node = Node::open(config).expect("opens");
    let ids = (node.cluster_id(), node.member_id());
    node.put("k", "v").wait().expect("written");
    node.kill();
    let node = Node::open(Config::new(folder.path()).named("a")).expect("opens again");
    assert_eq!((node.cluster_id(), node.member_id()), ids);
    assert!(node.get("k").wait().expect("read").is_some());
}

#[test]
fn a_client_that_outlives_its_member_does_not_hold_the_folder() {
    let folder = folder();
    let node = Node::open(Config::new(folder.path())).expect("opens");
    let client = node.client();
    drop(node);
    assert!(client.get("key/1").wait().is_err());
    let node = Node::open(Config::new(folder.path())).expect("opens again");
    node.close().wait().expect("closes");
    assert!(client.status().wait().expect("there is no error").consensus.is_err());
}
