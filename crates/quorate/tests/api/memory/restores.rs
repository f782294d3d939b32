//! New clusters from backups.

use std::time::Duration;

use quorate::api::{AlarmType, PutRequest, WatchResponse};
use quorate::backup::{self, BackupError, Restore, RestoreOptions};
use quorate::error::KvError;
use quorate::hub::Hub;
use quorate::{Cluster, Config, MemoryData, Node, OpenError, Range, Watch, mod_revision, put};

use crate::memory::{OPENED, RESPONDS, open, open_three};

const NAMES: [&str; 3] = ["x", "y", "z"];

fn backup_of(node: &Node) -> Vec<u8> {
    let mut file = Vec::new();
    node.backup(&mut file).expect("memory takes everything");
    file
}

fn restore_alone(file: &[u8], options: impl Into<RestoreOptions>) -> Node {
    let data = MemoryData::new();
    let config = Config::in_memory(&data);
    backup::restore(file, &config, &options.into()).expect("the backup is whole");
    Node::open(config).expect(OPENED)
}

/// Returns the configuration of a member of a cluster to be restored.
fn config(hub: &Hub, token: &str, name: &str, data: &MemoryData) -> Config {
    let cluster = Cluster::of_names(token, NAMES);
    Config::in_memory(data)
        .named(name)
        .cluster(cluster)
        .in_process(hub)
        .heartbeat_interval(Duration::from_millis(20))
        .election_timeout(Duration::from_millis(200))
}

/// Returns the first events after a revision.
fn received(node: &Node, from: i64) -> Result<WatchResponse, quorate::Error> {
    let mut watcher = node.watch(Watch::prefix("k").from_revision(from)).wait()?;
    watcher.next().expect("a watch does not end without a word")
}

#[test]
fn restore_keeps_everything_except_the_old_membership() {
    let node = open();
    let lease = node.lease(Duration::from_mins(10)).wait().expect(RESPONDS).id();
    for i in 0..10 {
        node.put(format!("k{i}"), format!("{i}")).wait().expect(RESPONDS);
    }
    let leased = PutRequest { lease, ..PutRequest::new("leased", "v") };
    node.put_with(leased).wait().expect(RESPONDS);
    node.lease_keep_alive(lease).wait().expect(RESPONDS);
    node.compact(5).wait().expect(RESPONDS);
    node.delete("k3").wait().expect(RESPONDS);
    node.raise_alarm(node.member_id(), AlarmType::NoSpace).wait().expect(RESPONDS);
    let file = backup_of(&node);
    let hash = node.hash(0).wait().expect(RESPONDS);

    let restored = restore_alone(&file, Restore::default().keeping_revisions());
    assert_ne!(restored.cluster_id(), node.cluster_id());
    assert_ne!(restored.member_id(), node.member_id());
    assert_eq!(restored.hash(0).wait().expect(RESPONDS), hash);
    assert_eq!(restored.range(Range::prefix("k").revision(7)).wait().unwrap().kvs.len(), 6);
    let compacted = restored.range(Range::prefix("k").revision(4)).wait().unwrap_err();
    assert!(compacted.to_string().contains("compacted"), "{compacted}");
    assert!(restored.alarms().wait().expect(RESPONDS).alarms.is_empty());
    let left = restored.lease_time_to_live(lease, true).wait().expect(RESPONDS);
    assert!(left.ttl > 590 && left.keys.len() == 1, "{left:?}");
    restored.lease_keep_alive(lease).wait().expect(RESPONDS);
    restored.lease_revoke(lease).wait().expect(RESPONDS);
    assert!(restored.get("leased").wait().expect(RESPONDS).is_none());
    let watched = received(&restored, 6).unwrap();
    assert_eq!(watched.events[0].kv.mod_revision, 6);
}

#[test]
fn watchers_with_later_revisions_get_a_compaction_error() {
    let node = open();
    node.put("k", "kept").wait().expect(RESPONDS);
    let file = backup_of(&node);
    for _ in 0..20 {
        node.put("k", "lost").wait().expect(RESPONDS);
    }
    let seen = node.get("k").wait().expect(RESPONDS).unwrap().mod_revision;
    let restored = restore_alone(&file, Restore::default());
    let refused = received(&restored, seen + 1).unwrap_err();
    assert!(matches!(refused, quorate::Error::Refused(KvError::Compacted { .. })), "{refused}");
    assert_eq!(&restored.get("k").wait().expect(RESPONDS).unwrap().value[..], b"kept");
    let put = restored.put("k", "new").wait().expect(RESPONDS);
    assert!(put.header.revision > seen + 1);
    restored
        .compact_with(quorate::api::CompactionRequest {
            revision: put.header.revision,
            physical: true,
        })
        .wait()
        .unwrap();
    let again = restore_alone(&backup_of(&restored), Restore::default());
    assert_eq!(&again.get("k").wait().expect(RESPONDS).unwrap().value[..], b"new");
    let data = MemoryData::new();
    let far = Restore { bump_revision: u64::MAX };
    let refused = backup::restore(&file[..], &Config::in_memory(&data), &far).unwrap_err();
    assert!(matches!(refused, BackupError::Store(_)), "{refused}");
}

#[test]
fn revisions_rise_through_restores_of_any_backups_in_any_order() {
    let write = |node: &Node, text| node.put("k", text).wait().expect(RESPONDS).header.revision;
    let mut node = open();
    let mut backups = Vec::new();
    for chosen in [0, 0, 2, 0] {
        backups.push((write(&node, "saved"), backup_of(&node)));
        let lost = write(&node, "lost");
        let (saved, file) = &backups[chosen];
        node = restore_alone(file, Restore::default());
        let next = write(&node, "new");
        assert!((lost + 1..1 << 53).contains(&next), "{next} after {lost}");
        let stale = node.txn().when(mod_revision("k").equals(lost)).then(put("k", "stale"));
        assert!(!stale.commit().wait().expect(RESPONDS).succeeded);
        let history = node.range(Range::key("k").revision(*saved)).wait().expect(RESPONDS);
        assert_eq!(history.kvs[0].value, "saved");
    }
}

#[test]
fn no_index_of_the_v2_store_repeats_even_if_the_backup_has_none() {
    let write = |node: &Node| node.v2().set("/k", "v").wait().expect(RESPONDS).index;
    let node = open();
    node.put("k", "v").wait().expect(RESPONDS);
    let file = backup_of(&node);
    let restored = [(); 2].map(|()| write(&restore_alone(&file, Restore::default())));
    assert!(write(&node) < restored[0] && restored[0] < restored[1], "{restored:?}");
}

#[test]
fn a_restore_below_version_9_adds_only_the_fixed_gap() {
    let held = |data: &MemoryData| Config::in_memory(data).pretend_version(8);
    let node = Node::open(held(&MemoryData::new())).expect(OPENED);
    node.put("k", "v").wait().expect(RESPONDS);
    let data = MemoryData::new();
    backup::restore(&backup_of(&node)[..], &held(&data), &Restore { bump_revision: 5 }).unwrap();
    let restored = Node::open(held(&data)).expect(OPENED);
    assert_eq!(restored.put("k", "w").wait().expect(RESPONDS).header.revision, 8 + (1 << 32));
}

#[test]
fn three_members_restore_one_file_and_form_a_cluster() {
    let (_hub, nodes) = open_three();
    for i in 0..100 {
        nodes[i % 3].put(format!("k{i}"), "v").wait().expect(RESPONDS);
    }
    let file = backup_of(&nodes[1]);
    let revision = backup::verify(&file[..]).unwrap().revision;
    let hub = Hub::new();
    let data = NAMES.map(|_| MemoryData::new());
    let configs = [0, 1, 2].map(|i| config(&hub, "restored", NAMES[i], &data[i]));
    let restored = configs.clone().map(|config| {
        backup::restore(&file[..], &config, &Restore::default()).unwrap();
        Node::open(config).unwrap()
    });
    let put = restored[2].put("after", "it").wait().expect(RESPONDS);
    assert!(put.header.revision > revision + (1 << 32));
    let revision = put.header.revision;
    let hash = restored[0].hash(revision).wait().expect(RESPONDS);
    for node in &restored {
        assert!(node.get("after").wait().expect(RESPONDS).is_some());
        assert_eq!(node.hash(revision).wait().expect(RESPONDS), hash);
        let mut names: Vec<String> =
            node.members().wait().unwrap().members.into_iter().map(|member| member.name).collect();
        names.sort();
        assert_eq!(names, NAMES);
    }
    // A new member has no data, and receives a snapshot.
    let late = MemoryData::new();
    let late = Config::in_memory(&late).named("late").join("x").in_process(&hub);
    let late = Node::open(late).unwrap();
    assert_eq!(late.hash(revision).wait().expect(RESPONDS), hash);
    // They can be reopened like any other member.
    restored.into_iter().for_each(|node| node.close().wait().unwrap());
    drop(late);
    let again = configs.map(|config| Node::open(config).unwrap());
    assert!(again[0].get("after").wait().expect(RESPONDS).is_some());
}

/// Members with different states must never be in the same cluster.
#[test]
fn different_restores_create_different_clusters() {
    let node = open();
    node.put("k", "1").wait().expect(RESPONDS);
    let first = backup_of(&node);
    node.put("k", "2").wait().expect(RESPONDS);
    let second = backup_of(&node);
    let hub = Hub::new();
    let restored = |file: &[u8], token, bump_revision| {
        let data = MemoryData::new();
        let config = config(&hub, token, "x", &data);
        backup::restore(file, &config, &Restore { bump_revision }).unwrap();
        Node::open(config).unwrap().cluster_id()
    };
    let ids = [
        restored(&first, "t", 0),
        restored(&second, "t", 0),
        restored(&first, "t", 1),
        restored(&first, "u", 0),
    ];
    assert_eq!(ids[0], restored(&first, "t", 0));
    assert!((1..4).all(|i| !ids[..i].contains(&ids[i])), "{ids:?}");
}

#[test]
fn existing_data_are_kept_and_interrupted_restores_repeated() {
    let node = open();
    node.put("k", "v").wait().expect(RESPONDS);
    let file = backup_of(&node);
    let data = MemoryData::new();
    let config = Config::in_memory(&data);
    let cut = backup::restore(&file[..file.len() - 1], &config, &Restore::default()).unwrap_err();
    assert!(matches!(cut, BackupError::CutOff { .. }), "{cut}");
    let refused = Node::open(config.clone()).unwrap_err();
    assert!(matches!(refused, OpenError::Unfinished { .. }), "{refused}");
    assert!(refused.to_string().ends_with("restore was interrupted, repeat it"), "{refused}");
    backup::restore(&file[..], &config, &Restore::default()).unwrap();
    assert!(Node::open(config.clone()).unwrap().get("k").wait().expect(RESPONDS).is_some());

    let refused = backup::restore(&file[..], &config, &Restore::default()).unwrap_err();
    assert!(matches!(refused, BackupError::Open(OpenError::DataExists { .. })), "{refused}");
    assert!(Node::open(config.clone()).is_ok());
    let joins = Config::in_memory(&MemoryData::new()).named("b").join("a").in_process(&Hub::new());
    let refused = backup::restore(&file[..], &joins, &Restore::default()).unwrap_err();
    assert!(matches!(refused, BackupError::Open(OpenError::Config(_))), "{refused}");
}

/// The store has no writes, but a member that joins must still receive its state.
#[test]
fn empty_store_can_be_restored() {
    let restored = restore_alone(&backup_of(&open()), Restore::default().keeping_revisions());
    assert_eq!(restored.put("k", "v").wait().expect(RESPONDS).header.revision, 2);
}

#[test]
fn restored_cluster_has_its_users_and_is_not_open() {
    let node = open();
    node.auth().add_user("root", None).wait().unwrap();
    node.auth().grant_role("root", "root").wait().unwrap();
    node.auth().enable().wait().unwrap();
    let restored = restore_alone(&backup_of(&node), Restore::default());
    assert!(restored.as_user("unknown").put("k", "").wait().unwrap_err().is_permission_denied());
    assert!(restored.auth().is_enabled().wait().unwrap());
    assert_eq!(restored.auth().roles_of("root").wait().unwrap(), ["root"]);
}
