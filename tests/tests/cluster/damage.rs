//! Members repair damaged and missing files while the others go on writing.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate::hub::Hub;
use quorate::monitoring::Problem;
use quorate::settings::Engine;
use quorate::{ByteSize, Client, Config, Node, Range};

use super::group::{Group, quicken, until_purged, wait_for};

/// Makes a member purge its log soon, so that only a snapshot can repair its state.
fn forgetful(config: Config) -> Config {
    config.flush_after_size(ByteSize::kib(64)).log_keep_entries(5)
}

/// Writes until the member has purged its log.
fn fill(node: &Node) {
    put_keys(node);
    until_purged(node);
}

/// Writes values that do not compress.
fn put_keys(node: &Node) {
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
}

const KEYS: usize = 100;

fn scrubbing(config: Config) -> Config {
    forgetful(config).scrub_interval(Duration::from_secs(1))
}

/// Returns the largest file of each kind in a data folder, unless it is empty. A kind is a name
/// without its number, after the first folder. Files may disappear meanwhile.
fn files_by_kind(data: &Path) -> BTreeMap<String, PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![data.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(it) if it.is_dir() => folders.push(entry.path()),
                Ok(it) if it.len() > 0 => found.push((it.len(), entry.path())),
                _ => {}
            }
        }
    }
    found.sort();
    let kind = |file: &Path| {
        let path = file.strip_prefix(data).expect("it is inside").to_string_lossy().into_owned();
        let folder = path.find('/').map_or("", |end| &path[..=end]);
        let name = path.rsplit('/').next().expect("a name");
        let name = name.trim_start_matches(|it: char| it.is_ascii_digit());
        format!("{folder}{}", &name[..name.find("-0").or(name.find(".old")).unwrap_or(name.len())])
    };
    found.into_iter().map(|(_, file)| (kind(&file), file)).collect()
}

/// Flips a bit in the middle of what was written to a file. Returns that part.
fn flip_bit(path: &Path) -> Option<Vec<u8>> {
    let file = File::options().write(true).open(path).ok()?;
    let mut content = std::fs::read(path).ok()?;
    if path.extension().is_some_and(|it| it == "raftlog") {
        content.truncate(content.iter().rposition(|byte| *byte != 0)?);
    }
    let middle = content.len() / 2;
    *content.get_mut(middle)? ^= 4;
    file.write_all_at(&content[middle..=middle], middle as u64).expect("writable");
    Some(content)
}

/// Returns whether the problems and the metrics of a member name the repair of a file.
fn is_reported(node: &Node, file: &Path) -> bool {
    let label = |problem| match problem {
        Problem::Repaired(repair) if repair.path == file => {
            Some(format!("file=\"{}\",remedy=\"{}\"", file.display(), repair.remedy.name()))
        }
        _ => None,
    };
    let label = node.problems().into_iter().find_map(label);
    label.inspect(|it| assert!(node.metrics().render_prometheus().contains(it), "{it}")).is_some()
}

/// Damages files of a running member, and waits for the reports. Damage is repeated if the member
/// has replaced the file before it was read.
fn damage_while_running(node: &Node, data: &Path, kinds: &[&str]) {
    let left = kinds.iter().map(|kind| (*kind, Vec::<(PathBuf, Vec<u8>)>::new()));
    let left = std::cell::RefCell::new(Vec::from_iter(left));
    wait_for(&format!("the repair of {kinds:?}"), || {
        let mut left = left.borrow_mut();
        // A repair replaces the files before it is reported.
        let is_repairing = || node.problems().iter().any(|it| matches!(it, Problem::Damage(_)));
        let is_intact = !is_repairing();
        left.retain(|(_, flipped)| !flipped.iter().any(|(file, _)| is_reported(node, file)));
        for (kind, flipped) in left.iter_mut() {
            let lasts = |(file, content): &(PathBuf, Vec<u8>)| {
                std::fs::read(file).is_ok_and(|found| found.starts_with(content))
            };
            if !flipped.last().is_some_and(lasts)
                && is_intact
                && !is_repairing()
                && let Some(file) = files_by_kind(data).remove(*kind)
            {
                flipped.extend(flip_bit(&file).map(|content| (file, content)));
            }
        }
        node.after(Duration::from_millis(50)).wait().expect("the member runs");
        left.is_empty().then_some(())
    });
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

/// Lets the other members write, while `damage` runs and until the member is repaired.
fn under_load(group: &mut Group, slot: usize, damage: impl FnOnce(&mut Group)) {
    let others = [1, 2].map(|step| group.node((slot + step) % 3).client());
    for other in &others {
        // A member that is behind may get its write in a snapshot, and lose the response.
        other.get("load").wait().expect("the member catches up");
    }
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for other in others.iter().cycle().take_while(|_| !ends.load(Ordering::Relaxed)) {
                other.put("load", "").wait().expect("the other members notice nothing");
                other.after(Duration::from_millis(10)).wait().expect("the member serves");
            }
        });
        let repair = std::panic::AssertUnwindSafe(|| {
            damage(group);
            until_repaired(group.node(slot), &others[0]);
        });
        let repaired = std::panic::catch_unwind(repair);
        ends.store(true, Ordering::Relaxed);
        repaired.expect("the member is repaired");
    });
    assert_eq!(group.node(slot).alarms().wait().expect("the member serves").alarms, []);
}

/// Closes a member, changes its folder, and opens it again.
fn while_closed<T>(group: &mut Group, slot: usize, change: impl FnOnce(&Path) -> T) -> T {
    group.take(slot).close().wait().expect("it closes");
    let result = change(&group.path(slot));
    group.open(slot);
    result
}

fn filled(tune: fn(Config) -> Config) -> Group {
    let group = Group::tuned(tune);
    fill(group.node(0));
    (1..3).for_each(|slot| until_purged(group.node(slot)));
    group
}

/// Damages each kind of file of each member in turn, while it is closed. A repair is reported for
/// the `needed` kinds; the others are damaged together.
fn check_closed(mut group: Group, needed: &[&str]) {
    for slot in 0..3 {
        for kind in COMMON.iter().chain(needed) {
            under_load(&mut group, slot, |group| {
                let file = while_closed(group, slot, |data| {
                    let file = files_by_kind(data).remove(*kind).expect(kind);
                    flip_bit(&file).map(|_| file).expect("it has content")
                });
                let node = group.node(slot);
                wait_for(&format!("the repair of {kind}"), || {
                    node.after(Duration::from_millis(10)).wait().expect("the member runs");
                    is_reported(node, &file).then_some(())
                });
            });
        }
        under_load(&mut group, slot, |group| {
            while_closed(group, slot, |data| {
                let mut others = files_by_kind(data);
                others.retain(|kind, _| !COMMON.iter().chain(needed).any(|it| it == kind));
                others.values().for_each(|file| drop(flip_bit(file)));
            });
        });
    }
    let leader = group.leader();
    under_load(&mut group, leader, |group| {
        while_closed(group, leader, |it| std::fs::remove_dir_all(it.join("state")).expect("there"));
    });
    for slot in 0..3 {
        let is_left = || group.path(slot).join("state-damaged").exists();
        wait_for("the removal of the damaged state", || (!is_left()).then_some(()));
    }
}

/// Does the same to running members. The kinds of one round are damaged together.
fn check_running(mut group: Group, rounds: &[&[&str]]) {
    for slot in 0..3 {
        for kinds in rounds {
            under_load(&mut group, slot, |group| {
                damage_while_running(group.node(slot), &group.path(slot), kinds);
            });
        }
        under_load(&mut group, slot, |group| while_closed(group, slot, |_| ()));
    }
    let leader = group.leader();
    under_load(&mut group, leader, |group| {
        let state = group.path(leader).join("state");
        std::fs::rename(&state, group.path(leader).with_extension("removed")).expect("it exists");
        wait_for("a new state", || state.join("CURRENT-GENERATION").exists().then_some(()));
    });
    under_load(&mut group, leader, |group| while_closed(group, leader, |_| ()));
}

/// The kinds of files that do not depend on the engine.
const COMMON: [&str; 5] =
    ["state/CURRENT-GENERATION", "log/.raftlog", "IDENTITY", "WATERMARK", "PEERS"];

#[test]
fn each_closed_member_repairs_each_kind_of_file_of_the_checkpoint_engine() {
    let group = filled(|config| forgetful(config).engine(Engine::Checkpoint));
    check_closed(group, &["state/checkpoint"]);
}

#[test]
fn each_running_member_repairs_each_kind_of_file_of_the_checkpoint_engine() {
    let group = filled(|config| scrubbing(config).engine(Engine::Checkpoint));
    check_running(group, &[&COMMON, &["state/checkpoint"]]);
}

#[cfg(feature = "rocksdb")]
#[test]
fn each_closed_member_repairs_each_kind_of_file_of_rocksdb() {
    let group = filled(|config| scrubbing(config).engine(Engine::RocksDb));
    check_closed(group, &["state/.sst", "state/MANIFEST", "state/CURRENT"]);
}

#[cfg(feature = "rocksdb")]
#[test]
fn each_running_member_repairs_each_kind_of_file_of_rocksdb() {
    let group = filled(|config| scrubbing(config).engine(Engine::RocksDb));
    let small = [&COMMON[..], &["state/CURRENT"]].concat();
    check_running(group, &[&small, &["state/.sst"], &["state/MANIFEST"]]);
}

#[test]
fn a_follower_gets_a_snapshot_if_it_needs_damaged_entries() {
    let mut group = Group::tuned(|config| config.log_keep_size(ByteSize::gib(1)));
    let behind = (group.leader() + 1) % 3;
    group.node(behind).put("first", "").wait().unwrap();
    group.take(behind).close().wait().unwrap();
    let others = [1, 2].map(|step| (behind + step) % 3);
    put_keys(group.node(others[0]));
    let damaged = others.map(|slot| {
        group.node(slot).get("first").wait().unwrap();
        let file = files_by_kind(&group.path(slot)).remove("log/.raftlog").unwrap();
        flip_bit(&file).unwrap();
        (slot, file)
    });
    // A member has the last 32 MiB of its log in memory.
    for _ in 0..33 {
        group.node(others[0]).put("large", vec![1; 1 << 20]).wait().unwrap();
    }
    group.open(behind);
    until_repaired(group.node(behind), group.node(others[0]));
    let is_known = |(slot, file): &(usize, PathBuf)| is_reported(group.node(*slot), file);
    wait_for("a report", || damaged.iter().any(is_known).then_some(()));
}

#[test]
fn a_state_that_is_rebuilt_from_the_log_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let config = Config::new(folder.path()).engine(Engine::Checkpoint);
    let node = Node::open(config.clone()).unwrap();
    assert_eq!(node.metrics().repairs_count, 0);
    node.put("key", "value").wait().unwrap();
    node.kill();
    std::fs::remove_dir_all(folder.path().join("state")).unwrap();
    let node = Node::open(config).unwrap();
    assert!(is_reported(&node, &folder.path().join("state")));
    assert!(node.get("key").wait().unwrap().is_some());
}

#[test]
fn a_repair_is_reported_only_when_it_is_complete() {
    let mut group = filled(forgetful);
    (0..3).for_each(|index| group.take(index).close().wait().unwrap());
    let state = group.path(0).join("state");
    std::fs::remove_dir_all(&state).unwrap();
    group.open(0);
    let is_waiting = |it: &Problem| matches!(it, Problem::NeedsBackup { .. });
    wait_for("the advice", || group.node(0).problems().iter().any(is_waiting).then_some(()));
    assert_eq!(group.node(0).metrics().repairs_count, 0);
    (1..3).for_each(|index| group.open(index));
    until_repaired(group.node(0), group.node(1));
    assert!(is_reported(group.node(0), &state));
}

#[test]
fn a_lone_member_names_its_backup_when_it_does_not_open() {
    let folder = tempfile::tempdir().unwrap();
    let config = forgetful(Config::new(folder.path()).engine(Engine::Checkpoint));
    let node = Node::open(config.clone()).unwrap();
    fill(&node);
    let revision = node.backup(std::io::sink()).unwrap().revision;
    node.close().wait().unwrap();
    flip_bit(&files_by_kind(folder.path())["state/checkpoint"]).unwrap();
    let said = Node::open(config).unwrap_err().to_string();
    assert!(said.contains(&format!("restore the backup of revision {revision} ")), "{said}");
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_lone_member_names_its_backup_when_an_overdue_scrub_finds_damage() {
    let folder = tempfile::tempdir().unwrap();
    let config = forgetful(Config::new(folder.path()).engine(Engine::RocksDb));
    let node = Node::open(config.clone()).unwrap();
    fill(&node);
    let revision = node.backup(std::io::sink()).unwrap().revision;
    assert_eq!(node.metrics().scrubs_count, 0);
    node.close().wait().unwrap();
    let files = files_by_kind(folder.path());
    // Without the time of the last pass, the next one is due.
    flip_bit(&files["SCRUB"]).unwrap();
    flip_bit(&files["state/.sst"]).unwrap();
    let node = Node::open(config).unwrap();
    let named = |problem| match problem {
        Problem::NeedsBackup { newest } => newest,
        _ => None,
    };
    let backup = wait_for("the advice", || node.problems().into_iter().find_map(named));
    assert_eq!(backup.revision, revision);
    wait_for("the end of the pass", || (node.metrics().scrubs_count == 1).then_some(()));
    let metric = format!("quorate_damaged_file{{file=\"{}\"}} 1", files["state/.sst"].display());
    assert!(node.metrics().render_prometheus().contains(&metric));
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
fn a_member_that_began_alone_gets_a_state_from_those_that_joined() {
    let hub = Hub::new();
    let folder = tempfile::tempdir().unwrap();
    let config = |name: &str| {
        forgetful(quicken(Config::new(folder.path().join(name)).named(name).in_process(&hub)))
    };
    let first = Node::open(config("a").engine(Engine::Checkpoint)).unwrap();
    fill(&first);
    let second = Node::open(config("b").join("a")).unwrap();
    second.get("key/0").wait().unwrap();
    let peers = folder.path().join("a/PEERS");
    let id = format!("{:016x}", second.member_id().get());
    let is_recorded = || std::fs::read_to_string(&peers).is_ok_and(|it| it.contains(&id));
    wait_for("the record of the peers", || is_recorded().then_some(()));
    let votes = || second.members().wait().unwrap().members.iter().all(|it| !it.is_learner);
    wait_for("the promotion", || votes().then_some(()));
    second.put("promoted", "").wait().unwrap();
    first.close().wait().unwrap();
    std::fs::remove_dir_all(folder.path().join("a/state")).unwrap();
    until_repaired(&Node::open(config("a")).unwrap(), &second);
    assert!(files_by_kind(&folder.path().join("a")).contains_key("state/checkpoint"));
    // Now it knows of no other member.
    std::fs::remove_dir_all(folder.path().join("a/state")).unwrap();
    std::fs::remove_file(peers).unwrap();
    until_repaired(&Node::open(config("a")).unwrap(), &second);
}
