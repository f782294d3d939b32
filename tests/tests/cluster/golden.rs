//! Tests that data folders and backups of earlier versions can still be opened.
//!
//! Each format of the state has sets of folders, with a text that describes their whole content, as
//! the version that wrote them read it. Their members put, deleted and compacted keys, some of them
//! on leases, were closed and opened, wrote more and were killed, so the newest changes are only in
//! the log. RocksDB's log and option files are not included, nor is the preallocated space of the
//! log. Version 0.1.0 wrote these:
//!
//! - `format-3`: two of three bootstrap members, which keep no list of members before the third one
//!   has started.
//! - `format-4`: three members restored from a backup, of which the third was never opened.
//! - `format-5`: three members that use the v2 store, and `format-5-lone`, one member.
//!
//! `golden/write.rs` wrote the later ones, without the features that a format lacks: one member of
//! each engine, and three members of which `b` has the checkpoint engine.
//!
//! - `format-6`, by commit `0e08058e`: users and roles.
//! - `format-7`, by commit `c51fdf8d`: also values that are stored once.
//! - `format-8` and its backup, by version 0.1.1: also limits, a hold and time marks.
//! - `format-9` and its backup, by version 0.1.2: also the progress of a delivery in its hold.
//!   `format-9-services` has timers, jobs and results of idempotency keys, and no text.
//!   `format-9-replicas` also has the notes of replicas, and receipts with the bytes that their
//!   workers sent.
//! - `format-10` and its further folders, by version 0.1.3: the same with results in protobuf.
//!   `format-10-recipes` has groups of jobs, and indexes that are built, marked, forgotten and half
//!   built. `format-10-fork` has three members whose eras differ. `format-10-archive` and
//!   `format-10-archive-age` have two claims, and a regular and a final backup with such recipes.
//! - `format-11` and its further folders, by version 0.1.4: the same at cluster version 8. The
//!   second chain of each archive also leads on from the first one, and ends with a seal.
//!   `format-11-steps` has jobs with steps, sleeps and a result.
//! - `format-12` and its further folders, by version 0.2.0: the same at cluster version 9, whose
//!   ticks have the time of day. The tests ignore the time since then, unless they say otherwise.
//! - `format-9-results` and `format-10-absent`, by version 0.1.4 while it held an earlier cluster
//!   version. The first has version 6, and results of idempotency keys that only its log has. The
//!   second has version 7, and two of three members.
//!
//! `tests/golden/format-1` was written by the first version: 20 keys put, one deleted, closed,
//! opened, one transaction, killed. `tests/golden/format-2` was written by the first version with
//! leases: 20 keys, two on a lease, some overwritten and one deleted, compacted there with a
//! complete garbage collection, an alarm raised, closed, opened, two keys deleted, killed.

mod archives;
mod contents;
mod eras;
pub(crate) mod folders;
mod history;
mod of_archives;
mod of_old_clusters;
mod of_recipes;
mod of_replicas;
mod of_steps;
mod recipes;
mod replicas;
mod services;
mod steps;
mod users;

use std::path::{Path, PathBuf};
use std::{assert_matches, fs};

#[cfg(feature = "rocksdb")]
use quorate::error::KvError;
use quorate::settings::Engine;
use quorate::{Config, Error, Node, Range, STATE_FORMAT, backup};
use tempfile::TempDir;

use super::group::quicken;
use super::replicas::fleet::eventually;
use folders::{copy, one_member};

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("golden").join(name)
}

fn copy_of(format: &str) -> TempDir {
    let folder = TempDir::new().expect("a temporary folder");
    copy(&golden(format), folder.path());
    folder
}

/// Describes everything that a format can contain.
fn describe(node: &Node, format: u32) -> Result<String, Error> {
    let mut text = contents::contents(node)?;
    if format >= 6 {
        text += &users::users(node)?;
    }
    if format >= 8 {
        text += &history::history(node)?;
    }
    Ok(text)
}

/// Opens members twice, and compares the whole content of each with the text `name`.
fn compare(name: &str, format: u32, configs: impl Fn() -> Vec<Config>) {
    let expected = fs::read_to_string(golden(&format!("{name}.txt"))).expect("it is kept");
    for _ in 0..2 {
        let open = |config| Node::open(quicken(config)).expect("opens");
        let nodes: Vec<Node> = configs().into_iter().map(open).collect();
        for node in &nodes {
            let found = describe(node, format).expect("everything can be read");
            assert_eq!(found, expected, "{name}, member {}:\n{found}", node.member_id());
        }
        nodes.into_iter().for_each(|node| node.close().wait().expect("closes"));
    }
}

/// Compares a copy of the folder `format-{format}{ending}` with its text.
fn check(format: u32, ending: &str, configure: fn(&Path) -> Vec<Config>) {
    let name = format!("format-{format}{ending}");
    let folder = copy_of(&name);
    compare(&name, format, || configure(folder.path()));
}

fn check_backup(format: u32, engine: Engine) {
    let name = format!("format-{format}.backup");
    let restore = |options: backup::RestoreOptions| {
        let folder = TempDir::new().expect("a temporary folder");
        let config = one_member(folder.path()).remove(0).engine(engine);
        let file = fs::File::open(golden(&name)).expect("it is kept");
        (backup::restore(file, &config, &options).expect("it is restored").revision, folder)
    };
    let (revision, moved) = restore(backup::Restore::default().keeping_revisions());
    compare(&name, format, || one_member(moved.path()));

    let (_, after_loss) = restore(backup::RestoreOptions::default());
    let [moved, after_loss] = [moved, after_loss].map(|folder| {
        let node = Node::open(one_member(folder.path()).remove(0)).expect("opens");
        node.range(Range::all().revision(revision)).wait().expect("the history stays")
    });
    assert!(moved.kvs == after_loss.kvs && after_loss.header.revision > 1 << 32, "{name}");
}

#[test]
fn folders_of_the_checkpoint_engine_open_with_their_whole_content() {
    for format in 6..=STATE_FORMAT {
        check(format, "-checkpoint", one_member);
    }
}

#[test]
fn timers_and_results_go_on_in_a_folder_and_after_its_backup() {
    (9..=STATE_FORMAT).for_each(|format| check_services(format).unwrap());
}

fn check_services(format: u32) -> Result<(), Box<dyn std::error::Error>> {
    let folder = copy_of(&format!("format-{format}-services"));
    let opened = Node::open(one_member(folder.path()).remove(0))?;
    opened.get("sum").wait()?;
    let mut saved = Vec::new();
    opened.backup(&mut saved)?;
    let other = TempDir::new()?;
    let config = one_member(other.path()).remove(0);
    backup::restore(&saved[..], &config, &backup::Restore::default())?;
    for node in [opened, Node::open(config)?] {
        for db in services::PARTS.map(|part| node.namespaced(part)) {
            assert_eq!(services::pay(&db)?, [Some(1), Some(3)]);
            if format >= 10 {
                assert_eq!(services::pay(&services::of_user(&db))?, [Some(1), Some(3)]);
            }
            let job = services::jobs(&db).claim().wait()?;
            assert_eq!((job.attempt(), &job.payload()[..]), (2, &b"payload"[..]));
            assert_eq!(db.get("brief").wait()?, None);
        }
    }
    Ok(())
}

#[test]
fn the_time_since_a_folder_was_written_counts_from_format_12_on() {
    for format in 12..=STATE_FORMAT {
        let folder = copy_of(&format!("format-{format}-services"));
        let node = Node::open(Config::new(folder.path()).named("golden")).expect("opens");
        for db in services::PARTS.map(|part| node.namespaced(part)) {
            assert!(
                db.get("brief").wait().unwrap().is_none()
                    && db.get("sum").wait().unwrap().is_some()
            );
        }
    }
}

#[test]
fn stored_eras_show_where_two_histories_have_forked() {
    for format in 10..=STATE_FORMAT {
        let name = format!("format-{format}-fork");
        let folder = copy_of(&name);
        let mut configs = folders::three_members(folder.path()).into_iter().map(quicken);
        let mut open = || Node::open(configs.next().unwrap()).unwrap();
        let quorum = [open(), open()];
        assert_eq!(quorum[0].get("side").wait().unwrap().unwrap().value, "a and b");
        let forked = open();
        let stopped = eventually(|| forked.status().wait().unwrap().consensus, Result::is_err);
        let cause = stopped.unwrap_err();
        let expected = fs::read_to_string(golden(&format!("{name}.txt"))).unwrap();
        assert_eq!(eras::fork(&cause), Some(expected), "{cause}");
    }
}

#[test]
fn backups_are_restored_with_their_whole_content() {
    for format in 8..=STATE_FORMAT {
        check_backup(format, Engine::Checkpoint);
        if cfg!(feature = "rocksdb") {
            check_backup(format, Engine::RocksDb);
        }
    }
}

#[cfg(feature = "rocksdb")]
#[test]
fn folders_of_three_members_open_with_their_whole_content() {
    for format in 3..=STATE_FORMAT {
        check(format, "", folders::three_members);
    }
}

#[cfg(feature = "rocksdb")]
#[test]
fn folders_of_rocksdb_open_with_their_whole_content() {
    check(5, "-lone", one_member);
    for format in 6..=STATE_FORMAT {
        check(format, "-rocksdb", one_member);
    }
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_folder_of_format_2_opens_with_its_whole_content() {
    let folder = copy_of("format-2");
    let node = Node::open(Config::new(folder.path()).named("golden")).expect("opens");
    assert_eq!(node.cluster_id().to_string(), "6c12815d8941ae09");
    let found = node.range(Range::prefix("key/")).wait().expect("read");
    assert_eq!((found.count, found.header.revision), (17, 31));
    let hash = node.hash(31).wait().expect("hash");
    assert_eq!((hash.hash, hash.compact_revision), (2_027_781_909, 29));
    let lease = node.lease_time_to_live(7, true).wait().expect("read");
    assert_eq!((lease.granted_ttl, lease.keys.len()), (1_000_000, 2));
    let alarms = node.alarms().wait().expect("read").alarms;
    assert_eq!((alarms.len(), alarms[0].member_id), (1, 9));
    let below = node.range(Range::key("key/03").revision(28)).wait();
    assert_matches!(below, Err(Error::Refused(KvError::Compacted { .. })));
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_folder_of_format_1_opens_with_its_whole_content() {
    let folder = copy_of("format-1");
    let node = Node::open(Config::new(folder.path()).named("golden")).expect("opens");
    assert_eq!(node.cluster_id().to_string(), "982b2118865c6d44");
    let found = node.range(Range::all()).wait().expect("read");
    assert_eq!(found.count, 20);
    assert_eq!((&found.kvs[0].key[..], &found.kvs[0].value[..]), (&b"empty"[..], &b""[..]));
    let changed = node.get("key/01").wait().expect("read").expect("present");
    assert_eq!((&changed.value[..], changed.version), (&b"changed"[..], 2));
    assert_eq!(node.range(Range::key("key/07").revision(21)).wait().expect("read").count, 1);
    let hash = node.hash(23).wait().expect("hash");
    assert_eq!((hash.hash, hash.compact_revision), (1_159_051_294, -1));
}
