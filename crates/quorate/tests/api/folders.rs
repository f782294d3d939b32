//! Backup, restore and repair of data on disk.
#![cfg(feature = "durable")]

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate::backup::{self, BackupError, Options, Restore};
use quorate::hub::Hub;
use quorate::repair::{self, RepairError};
use quorate::{Cluster, Config, Node, OpenError, Range};
use tempfile::TempDir;

fn count(node: &Node) -> i64 {
    node.range(Range::all().count_only()).wait().expect("read").count
}

/// Writes some keys, and returns a backup of them.
fn filled(folder: &Path) -> Vec<u8> {
    let node = Node::open(Config::new(folder)).expect("it opens");
    for i in 0..100 {
        node.put(format!("k{i}"), "v".repeat(10_000)).wait().expect("written");
    }
    let mut file = Vec::new();
    node.backup(&mut file).expect("memory takes everything");
    file
}

#[test]
fn restored_folder_can_be_opened_again() {
    let base = TempDir::new().expect("a temporary folder");
    let file = filled(&base.path().join("old"));
    let cluster = Cluster::new("new").member("a", "127.0.0.1:1");
    let config = Config::new(base.path().join("new/a")).named("a").cluster(cluster);
    backup::restore(&file[..], &config, &Restore { bump_revision: 1_000 }).expect("restored");
    for _ in 0..2 {
        let node = Node::open(config.clone()).expect("it opens");
        assert_eq!(count(&node), 100);
        node.put("k0", "again").wait().expect("written");
        node.close().wait().expect("closed");
    }
    let again = backup::restore(&file[..], &config, &Restore::default()).unwrap_err();
    assert!(matches!(again, BackupError::Open(OpenError::DataExists { .. })), "{again}");
    let alone = Config::new(base.path().join("new/a")).named("a");
    assert_eq!(count(&Node::open(alone).expect("its description may be left out")), 100);
}

#[test]
fn interrupted_restore_can_be_repeated() {
    let base = TempDir::new().expect("a temporary folder");
    let file = filled(&base.path().join("old"));
    let config = Config::new(base.path().join("new"));
    let half = &file[..file.len() / 2];
    let cut = backup::restore(half, &config, &Restore::default()).unwrap_err();
    assert!(matches!(cut, BackupError::CutOff { .. }), "{cut}");
    let refused = Node::open(config.clone()).unwrap_err();
    assert!(matches!(refused, OpenError::Unfinished { .. }), "{refused}");
    let refused = repair::force_new_cluster(&config).unwrap_err();
    assert!(matches!(refused, RepairError::Open(OpenError::Unfinished { .. })), "{refused}");
    backup::restore(&file[..], &config, &Restore::default()).expect("restored");
    assert_eq!(count(&Node::open(config).expect("it opens")), 100);
}

#[test]
fn stopped_member_can_be_backed_up_and_become_a_new_cluster() {
    let base = TempDir::new().expect("a temporary folder");
    let folder = base.path().join("data");
    let config = Config::new(&folder);
    filled(&folder);
    let mut file = Vec::new();
    let info = backup::save(&*folder, &mut file, Options::new()).expect("saved");
    assert_eq!((info.revision, backup::verify(&file[..]).expect("whole")), (101, info));

    let old = repair::compare([&*folder]).found.remove(0).holding.expect("it can be read");
    let new = repair::force_new_cluster(&*folder).expect("planned").carry_out().expect("done");
    // As if the first attempt had been interrupted.
    fs::write(folder.join("UNFINISHED"), "force-new-cluster\n").expect("written");
    let refused = Node::open(config.clone()).unwrap_err();
    assert!(matches!(refused, OpenError::Unfinished { .. }), "{refused}");
    let newer = repair::force_new_cluster(&*folder).expect("planned").carry_out().expect("done");
    let node = Node::open(config).expect("it opens");
    assert_eq!((node.cluster_id(), count(&node)), (newer, 100));
    assert!(![old.cluster_id, new].contains(&newer));
}

#[test]
fn older_copy_is_rejected_at_every_opening() {
    let base = TempDir::new().expect("a temporary folder");
    let hub = Hub::new();
    let config = |name: &str| {
        let cluster = Cluster::of_names("copies", ["a", "b", "c"]);
        let config = Config::new(base.path().join(name))
            .named(name)
            .cluster(cluster)
            .election_timeout(Duration::from_millis(500))
            .heartbeat_interval(Duration::from_millis(50));
        config.in_process(&hub)
    };
    let others = ["a", "b"].map(|name| Node::open(config(name)).expect("it opens"));
    let live = |value: &'static str| {
        let node = Node::open(config("c")).expect("it opens");
        node.put("k", value).wait().expect("written");
        let id = node.member_id();
        let is_known = |node: &Node| {
            let members = node.members().wait().expect("read").members;
            members.iter().any(|member| member.id == id.get() && member.boot_id != 0)
        };
        while !is_known(&others[0]) {
            others[0].after(Duration::from_millis(20)).wait().expect("it runs");
        }
        node.close().wait().expect("closed");
    };
    live("first");
    let folder = base.path().join("c");
    let copy = base.path().join("copy");
    copy_folder(&folder, &copy);
    ["second", "third", "fourth"].into_iter().for_each(live);
    fs::remove_dir_all(&folder).expect("removed");
    fs::rename(&copy, &folder).expect("put back");
    let node = Node::open(config("c")).expect("it opens");
    let cause = node.on_stop().wait().expect("it stops");
    assert!(format!("{cause:?}").contains("Lost"), "{cause}");
    drop(node);
    for _ in 0..5 {
        let again = Node::open(config("c")).unwrap_err();
        assert!(matches!(again, OpenError::Refused { .. }), "{again}");
    }
    assert!(repair::compare([&*folder]).found[0].holding.is_ok(), "it can be looked at");
}

fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir(to).expect("created");
    for entry in fs::read_dir(from).expect("read") {
        let (path, name) = entry.map(|entry| (entry.path(), entry.file_name())).expect("read");
        match path.is_dir() {
            true => copy_folder(&path, &to.join(name)),
            false => drop(fs::copy(&path, to.join(name)).expect("copied")),
        }
    }
}

/// The folder names its engine, so that the configuration need not.
#[cfg(feature = "rocksdb")]
#[test]
fn state_is_converted_to_another_engine_and_back() {
    use quorate::settings::Engine;

    let base = TempDir::new().expect("a temporary folder");
    let folder = base.path().join("data");
    let config = Config::new(&folder);
    filled(&folder);
    let nothing = repair::convert_engine(base.path(), Engine::Checkpoint).unwrap_err();
    assert!(matches!(nothing, RepairError::Open(OpenError::NoData { .. })), "{nothing}");
    for (engine, other) in
        [(Engine::Checkpoint, Engine::RocksDb), (Engine::RocksDb, Engine::Checkpoint)]
    {
        for _ in 0..2 {
            repair::convert_engine(&folder, engine).expect("converted");
        }
        let refused = Node::open(config.clone().engine(other)).unwrap_err().to_string();
        assert!(refused.contains(&format!("{engine}, not {other}")), "{refused}");
        let node = Node::open(config.clone()).expect("it opens");
        assert_eq!(count(&node), 100);
        node.delete("k0").wait().expect("deleted");
        let in_use = repair::convert_engine(&folder, other).unwrap_err().to_string();
        assert!(in_use.contains("in use"), "{in_use}");
        node.put("k0", "again").wait().expect("written");
        node.close().wait().expect("closed");
    }
    // A conversion that was interrupted between its last steps continues.
    repair::convert_engine(&folder, Engine::Checkpoint).expect("converted");
    fs::rename(folder.join("state"), folder.join("state-new")).expect("renamed");
    fs::write(folder.join("UNFINISHED"), "convert-engine\n").expect("written");
    let refused = Node::open(config.clone()).unwrap_err();
    assert!(matches!(refused, OpenError::Unfinished { .. }), "{refused}");
    repair::convert_engine(&folder, Engine::Checkpoint).expect("completed");
    assert_eq!(count(&Node::open(config).expect("it opens")), 100);
}

/// Data in memory has a limit, so that the process does not run out of it.
#[test]
fn checkpoint_engine_has_a_quota_of_its_own() {
    let base = TempDir::new().expect("a temporary folder");
    let config = Config::new(base.path()).engine(quorate::settings::Engine::Checkpoint);
    let quota = |config: &Config| {
        let node = Node::open(config.clone()).expect("it opens");
        node.metrics().space_quota
    };
    assert_eq!(quota(&config), 1 << 30);
    assert_eq!(quota(&config.space_quota(quorate::ByteSize::mib(5))), 5 << 20);
}

#[test]
fn repair_does_not_create_missing_folders() {
    let base = TempDir::new().expect("a temporary folder");
    let folder = base.path().join("data");
    let missing = base.path().join("missing");
    filled(&folder);
    let found = repair::compare([&*missing, &*folder]);
    assert_eq!(found.newest(), Some(1), "{found}");
    let refused = found.found[0].holding.as_ref().unwrap_err();
    assert!(matches!(refused, RepairError::Open(OpenError::NoData { .. })), "{refused}");
    assert!(repair::force_new_cluster(&*missing).is_err() && !missing.exists());
}
