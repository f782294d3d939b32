//! Members repair damaged and missing files while the others go on writing.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate::hub::Hub;
use quorate::settings::Engine;
use quorate::{ByteSize, Client, Config, Node, Range};

use super::group::{Group, files, quicken, until_purged, wait_for};

/// Makes a member purge its log soon, so that only a snapshot can repair its state.
fn forgetful(config: Config) -> Config {
    config.flush_after_size(ByteSize::kib(64)).log_keep_entries(5)
}

/// Writes values that do not compress, until the member has purged its log.
fn fill(node: &Node) {
    let mut noise = 1_u64;
    for number in 0..KEYS {
        let next = |_| {
            noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            noise.to_be_bytes()[0]
        };
        node.put(format!("key/{number}"), (0..4_000).map(next).collect::<Vec<u8>>())
            .wait()
            .expect("the member serves");
    }
    until_purged(node);
}

const KEYS: usize = 100;

fn flip_bit(file: &Path) {
    let mut content = std::fs::read(file).expect("readable");
    let middle = content.len() / 2;
    content[middle] ^= 4;
    std::fs::write(file, content).expect("writable");
}

/// Returns the largest file below a folder whose name contains `part`.
fn largest(folder: &Path, part: &str) -> PathBuf {
    let is_meant =
        |file: &PathBuf| file.file_name().expect("a file").to_string_lossy().contains(part);
    let all = files(folder, "").into_iter().filter(is_meant);
    all.max_by_key(|file| file.metadata().expect("readable").len())
        .unwrap_or_else(|| panic!("no {part}"))
}

/// Waits until a member serves all keys, and has the same hash as another one.
fn until_repaired(node: &Node, other: &Client) {
    let revision = other.put("mark", "").wait().expect("the member serves").header.revision;
    let right = other.hash(revision).wait().expect("the member serves").hash;
    let read = || -> Result<_, quorate::Error> {
        Ok((node.range(Range::prefix("key/")).wait()?.kvs.len(), node.hash(revision).wait()?.hash))
    };
    let found = wait_for("the repair", || {
        read().inspect_err(|error| assert!(error.is_retryable(), "{error}")).ok()
    });
    assert_eq!(found, (KEYS, right));
}

/// Stops a member, damages its folder and opens it again, while the others write.
fn damage_under_load(group: &mut Group, place: usize, damage: impl FnOnce(&Path)) {
    let others = [1, 2].map(|step| group.node((place + step) % 3).client());
    for other in &others {
        // A member that is behind may get its write in a snapshot, and lose the response.
        other.get("load").wait().expect("the member catches up");
    }
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for other in others.iter().cycle().take_while(|_| !ends.load(Ordering::Relaxed)) {
                other.put("load", "").wait().expect("the other members notice nothing");
                other.after(Duration::from_millis(5)).wait().expect("the member serves");
            }
        });
        let repair = std::panic::AssertUnwindSafe(|| {
            group.take(place).close().wait().expect("it closes");
            damage(&group.path(place));
            group.open(place);
            until_repaired(group.node(place), &others[0]);
        });
        let repaired = std::panic::catch_unwind(repair);
        ends.store(true, Ordering::Relaxed);
        repaired.expect("the member is repaired");
    });
    assert_eq!(group.node(place).alarms().wait().expect("the member serves").alarms, []);
}

/// Damages each kind of file in one member after the other. The first kind holds the keys.
fn check_repairs(mut group: Group, kinds: &[&str]) {
    fill(group.node(0));
    (1..3).for_each(|place| until_purged(group.node(place)));
    for (turn, kind) in kinds.iter().enumerate() {
        let place = turn % 3;
        let mut name = String::new();
        damage_under_load(&mut group, place, |folder| {
            let file = largest(folder, kind);
            flip_bit(&file);
            name = file.file_name().expect("a file").to_string_lossy().into_owned();
        });
        if turn == 0 {
            let problems = || group.node(place).problems();
            wait_for("a report", || {
                problems().into_iter().find(|it| it.to_string().contains(&name))
            });
        }
    }
    let leader = group.leader();
    damage_under_load(&mut group, leader, |it| {
        std::fs::remove_dir_all(it.join("state")).expect("removable")
    });
    for place in 0..3 {
        let is_left = || group.path(place).join("state-damaged").exists();
        wait_for("the removal of the damaged state", || (!is_left()).then_some(()));
    }
}

/// The files that do not depend on the engine.
const COMMON: [&str; 5] = ["CURRENT-GENERATION", ".raftlog", "IDENTITY", "WATERMARK", "PEERS"];

#[test]
fn members_repair_each_kind_of_file_of_the_checkpoint_engine() {
    let group = Group::tuned(|config| forgetful(config).engine(Engine::Checkpoint));
    check_repairs(group, &[&["checkpoint-"][..], &COMMON].concat());
}

#[cfg(feature = "rocksdb")]
#[test]
fn members_repair_each_kind_of_file_of_rocksdb() {
    let group = Group::tuned(|config| forgetful(config).engine(Engine::RocksDb));
    check_repairs(group, &[&[".sst", "MANIFEST", "OPTIONS"][..], &COMMON].concat());
}

#[test]
fn a_member_with_the_longest_log_gets_its_state_from_a_follower() {
    let mut group = Group::tuned(forgetful);
    fill(group.node(0));
    let leader = group.leader();
    let follower = (leader + 1) % 3;
    until_purged(group.node(leader));
    group.node(follower).get("key/0").wait().unwrap();
    (1..3).for_each(|step| drop(group.take((leader + step) % 3)));
    let alone = group.node(leader).with_timeout(Duration::from_millis(200));
    alone.put("uncommitted", "").wait().unwrap_err();
    group.take(leader).kill();
    std::fs::remove_dir_all(group.path(leader).join("state")).unwrap();
    group.open(leader);
    group.open(follower);
    until_repaired(group.node(leader), group.node(follower));
}

#[test]
fn a_member_that_began_alone_finds_those_that_joined() {
    let hub = Hub::new();
    let folder = tempfile::tempdir().unwrap();
    let config = |name: &str| {
        forgetful(quicken(Config::new(folder.path().join(name)).named(name).in_process(&hub)))
    };
    let first = Node::open(config("a")).unwrap();
    fill(&first);
    let second = Node::open(config("b").join("a")).unwrap();
    second.get("key/0").wait().unwrap();
    let peers = folder.path().join("a/PEERS");
    let id = second.member_id().get().to_le_bytes();
    let is_recorded = || std::fs::read(&peers).is_ok_and(|it| it.windows(8).any(|it| it == id));
    wait_for("the record of the peers", || is_recorded().then_some(()));
    let votes = || second.members().wait().unwrap().members.iter().all(|it| !it.is_learner);
    wait_for("the promotion", || votes().then_some(()));
    second.put("promoted", "").wait().unwrap();
    first.close().wait().unwrap();
    std::fs::remove_dir_all(folder.path().join("a/state")).unwrap();
    until_repaired(&Node::open(config("a")).unwrap(), &second);
}
