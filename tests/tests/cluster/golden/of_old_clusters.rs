//! Updates that skip releases: all members of an old cluster start with this one.

use std::assert_matches;
use std::path::Path;
use std::time::Duration;

use quorate::error::KvError;
use quorate::monitoring::Problem;
use quorate::replicas::{Readiness, WaitCause};
use quorate::settings::Engine;
use quorate::{COMMANDS_VERSION, Config, Error, MemberId, Node, Replicas, STATE_FORMAT, backup};
use tempfile::TempDir;

use super::folders::{one_member, three_members};
use super::{compare, copy_of, replicas, services};
use crate::cluster::group::quicken;
use crate::cluster::replicas::fleet::eventually;
use crate::ports::free_port;

fn open(configs: Vec<Config>) -> Vec<Node> {
    configs.into_iter().map(|config| Node::open(quicken(config)).expect("opens")).collect()
}

/// Writes at each member without waiting for it first, as an application does at its start.
fn check_takes_writes(name: &str, configure: fn(&Path) -> Vec<Config>) {
    let folder = copy_of(name);
    let nodes = open(configure(folder.path()));
    for node in &nodes {
        // Some of the data have an alarm, and it refuses puts.
        let deleted = node.delete("after the update").wait();
        assert!(deleted.is_ok(), "{name}: {deleted:?}");
        node.on_ready().wait().unwrap();
    }
    eventually(|| nodes[0].members().wait().unwrap().version, |found| *found == COMMANDS_VERSION);
}

#[test]
fn the_data_of_every_release_take_writes() {
    for format in 6..=STATE_FORMAT {
        check_takes_writes(&format!("format-{format}-checkpoint"), one_member);
    }
}

#[cfg(feature = "rocksdb")]
#[test]
fn three_members_of_every_release_take_writes() {
    for format in 3..=STATE_FORMAT {
        check_takes_writes(&format!("format-{format}"), three_members);
    }
    check_takes_writes("format-2", one_member);
    check_takes_writes("format-1", one_member);
}

#[test]
fn a_replay_at_version_6_keeps_the_same_results() {
    let folder = copy_of("format-9-results");
    compare("format-9-results", 0, || one_member(folder.path()));
    let node = open(one_member(folder.path())).remove(0);
    for db in services::PARTS.map(|part| node.namespaced(part)) {
        assert_eq!(services::pay(&db).unwrap(), [Some(1), Some(3)]);
        assert_eq!(db.get("sum").wait().unwrap().unwrap().value, "3");
    }
}

#[test]
fn a_member_that_never_returns_holds_the_writes_until_it_is_removed() {
    let folder = copy_of("format-10-absent");
    let two = || three_members(folder.path()).into_iter().take(2).collect::<Vec<_>>();
    compare("format-10-absent", 0, two);
    let nodes = open(two());
    let absent = eventually(|| old_members(&nodes[0]), |old| old.len() == 1).remove(0);

    let hurried = nodes[0].with_timeout(Duration::from_millis(500));
    let is_named = |result: &Result<(), Error>| match result {
        Err(Error::Refused(KvError::MemberNotUpdated { member, name })) => {
            (*member, name.as_str()) == (absent.get(), "c")
        }
        Err(Error::TimedOut) => false,
        other => panic!("the write must wait, and then fail: {other:?}"),
    };
    eventually(|| hurried.put("refused", "").wait().map(drop), is_named).unwrap_err();
    let mut ready = nodes[1].on_ready();
    assert_matches!(ready.wait_timeout(Duration::from_millis(100)), None);
    let problem = nodes[0].problems().into_iter().find(|it| it.name() == "old_version").unwrap();
    assert_matches!(&problem, Problem::OldVersion { version: 7, .. });
    assert!(["\"c\"", "0.1.4"].iter().all(|part| problem.to_string().contains(part)), "{problem}");
    check_backup_has_the_old_format(&nodes[0]);

    // These wait at the gate, and then leave in their order.
    let held = ["first", "second"].map(|value| nodes[0].put("held", value));
    drop(nodes[0].put("dropped", ""));
    eventually(|| nodes[1].remove_member(absent).wait(), Result::is_ok).unwrap();
    let revisions = held.map(|put| put.wait().unwrap().header.revision);
    assert!(revisions.is_sorted(), "{revisions:?}");
    ready.wait().unwrap();
    eventually(|| nodes[1].get("dropped").wait().unwrap(), Option::is_some);
    assert_eq!(nodes[1].get("refused").wait().unwrap(), None);
    for db in services::PARTS.map(|part| nodes[1].namespaced(part)) {
        assert_eq!(services::pay(&db).unwrap(), [Some(1), Some(3)]);
    }
}

fn old_members(node: &Node) -> Vec<MemberId> {
    let members = node.members().wait().unwrap().members.into_iter();
    members.filter(|member| member.version < 8).map(|member| MemberId::new(member.id)).collect()
}

fn check_backup_has_the_old_format(node: &Node) {
    let mut saved = Vec::new();
    node.backup(&mut saved).unwrap();
    let other = TempDir::new().unwrap();
    let config = one_member(other.path()).remove(0).engine(Engine::Checkpoint);
    backup::restore(&saved[..], &config, &backup::Restore::default().keeping_revisions()).unwrap();
    let restored = Node::open(config.pretend_version(7)).unwrap();
    assert_eq!(restored.members().wait().unwrap().version, 7);
}

#[test]
fn replicas_replace_a_member_that_never_returns_and_are_ready_only_then() {
    let folder = copy_of("format-10-replicas");
    let addresses = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let start = |pod: usize, address: &str| {
        let replicas = Replicas::list(&addresses).replace_after(Duration::from_secs(2));
        replicas::start(folder.path(), pod, address, replicas).unwrap()
    };
    let voters = [start(0, &addresses[0]), start(1, &addresses[1])];
    let names_the_absent = |readiness: &Readiness| {
        assert!(!readiness.is_ready(), "it must not be ready for a moment");
        matches!(readiness, Readiness::Waiting(cause @ WaitCause::OldVersion { .. })
            if cause.to_string().contains("shop-2"))
    };
    eventually(|| voters[0].readiness(), names_the_absent);
    assert_eq!(voters[0].client().get("state/stock").wait().unwrap().unwrap().value, "5");

    let successor = start(3, &addresses[2]);
    for replica in voters.iter().chain([&successor]) {
        eventually(|| replica.readiness(), Readiness::is_ready);
        replica.client().put("after the update", "").wait().unwrap();
    }
}
