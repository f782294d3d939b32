//! Tests of members on a really full disk: a small file system in memory.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorate::api::{PutRequest, RequestOp};
use quorate::error::KvError;
use quorate::hub::Hub;
use quorate::monitoring::Problem;
use quorate::settings::Engine;
use quorate::{ByteSize, Cluster, Config, Error, Node, Range};
use quorate_types::SplitMix64;
use tempfile::TempDir;

/// A small file system that exists as long as this value.
struct Disk {
    folder: TempDir,
}

impl Disk {
    /// Mounts a file system; returns `None` if this machine does not permit it.
    fn mount(size: &str) -> Option<Self> {
        let folder = TempDir::new().expect("a temporary folder");
        let options = format!("size={size}");
        let mount = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "quorate-test"])
            .arg(folder.path())
            .output();
        let is_mounted = mount.is_ok_and(|output| output.status.success());
        let is_required = std::env::var("QUORATE_REQUIRE_PEERS").is_ok_and(|value| value == "1");
        assert!(is_mounted || !is_required, "no small file system can be mounted here");
        is_mounted.then_some(Self { folder })
    }

    /// Uses all space that is left.
    fn fill(&self) -> PathBuf {
        let path = self.folder.path().join("ballast");
        let mut file = File::options().create(true).append(true).open(&path).expect("a file");
        for size in [1 << 20, 1 << 12] {
            while file.write_all(&vec![1; size]).is_ok() {}
        }
        path
    }

    /// Uses all space except for `free` bytes.
    fn leave(&self, free: u64) -> PathBuf {
        let path = self.fill();
        let file = File::options().write(true).open(&path).expect("it exists");
        let size = file.metadata().expect("it exists").len();
        file.set_len(size - free).expect("a file can be cut");
        path
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // If this fails, the folder below remains, but the test has its result.
        let _ = Command::new("umount").arg("-l").arg(self.folder.path()).status();
    }
}

fn count(node: &Node) -> i64 {
    node.range(Range::all().count_only()).wait().expect("reads need no room").count
}

fn config(folder: &Path, engine: Engine) -> Config {
    let config = Config::new(folder.join("data")).engine(engine).request_timeout(TIMEOUT);
    config.compact_when_full(false)
}

/// Opens a member of three, each on its own disk.
fn open_member(disks: &[Disk], slot: usize, engine: Engine, hub: &Hub) -> Node {
    let names = ["a", "b", "c"];
    let config = config(disks[slot].folder.path(), engine).named(names[slot]);
    Node::open(config.cluster(Cluster::of_names("full", names)).in_process(hub)).expect("opens")
}

fn mount_three(size: &str) -> Option<Vec<Disk>> {
    (0..3).map(|_| Disk::mount(size)).collect()
}

/// Returns a value that cannot be compressed.
fn value(size: usize, seed: u64) -> Vec<u8> {
    let mut random = SplitMix64::new(seed);
    let mut value = vec![0; size];
    value.as_chunks_mut().0.fill_with(|| random.draw().to_le_bytes());
    value
}

/// Puts a value. Returns whether there was room.
fn put(node: &Node, key: &str, size: usize, seed: u64) -> bool {
    has_room(node.put(key.to_owned(), value(size, seed)).wait())
}

/// Puts 100 keys of 4 kB. Returns whether there was room.
fn put_batch(node: &Node, batch: u64) -> bool {
    let put = |it: u64| RequestOp::from(PutRequest::new(format!("k/{it:06}"), value(4_000, it)));
    let txn = (batch * 100..(batch + 1) * 100).fold(node.txn(), |txn, it| txn.then(put(it)));
    has_room(txn.commit().wait())
}

fn has_room<T>(result: Result<T, Error>) -> bool {
    match result {
        // The member has received the command in a snapshot.
        Err(Error::ResponseLost) => true,
        Err(Error::Refused(KvError::NoSpace)) => false,
        other => other.map(|_| true).expect("the member runs"),
    }
}

fn until(what: &str, mut is_reached: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_reached() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn a_member_on_a_full_disk_opens_serves_reads_and_refuses_writes() {
    for engine in ENGINES {
        let Some(disk) = Disk::mount("96m") else { return println!("skipped: cannot mount") };
        let open = || Node::open(config(disk.folder.path(), engine)).expect("opens");
        let node = open();
        (0..100).for_each(|number| assert!(put(&node, &format!("{number}"), 40_000, number)));
        let ballast = disk.fill();
        until("the refusal", || !node.problems().is_empty());
        assert!(!put(&node, "key", 8, 0));
        node.kill();
        for _ in 0..8 {
            disk.fill();
            let node = open();
            assert_eq!(count(&node), 100);
            assert!(!put(&node, "key", 8, 0));
            node.close().wait().expect("closes without room");
        }
        disk.fill();
        let node = open();
        node.delete("0").wait().expect("deletions need no room");
        fs::remove_file(ballast).expect("removable");
        until("room", || put(&node, "other", 8, 0));
    }
}

#[test]
fn keys_that_have_filled_the_disks_can_be_deleted_and_compacted() {
    for (engine, size, batches_min) in
        [(Engine::RocksDb, "230m", 170), (Engine::Checkpoint, "96m", 20)]
    {
        let Some(disks) = mount_three(size) else { return println!("skipped: cannot mount") };
        let hub = Hub::new();
        let open = || [0, 1, 2].map(|slot| open_member(&disks, slot, engine, &hub));
        let nodes = open();
        // Members refuse early while their reports are old.
        let fill = |node: &Node, batches: u64| {
            (0..batches).for_each(|batch| until("room", || put_batch(node, batch)));
        };
        fill(&nodes[0], batches_min);
        let filled = (batches_min..).find(|batch| !put_batch(&nodes[0], *batch));
        println!("{engine}: {filled:?} batches");
        let revision = nodes[0].delete_prefix("k/").wait().expect("deleted").header.revision;
        nodes[0].compact(revision).wait().expect("compacted");
        fill(&nodes[0], batches_min / 2);
        for node in &nodes {
            assert_eq!(count(node).unsigned_abs(), batches_min / 2 * 100, "{engine}");
        }
    }
}

#[test]
fn a_member_whose_disk_is_filled_under_load_serves_reads_and_resumes() {
    for engine in ENGINES {
        let Some(disk) = Disk::mount("256m") else { return println!("skipped: cannot mount") };
        let open = || Node::open(config(disk.folder.path(), engine)).expect("opens");
        let node = open();
        let written = AtomicU64::new(0);
        let is_done = AtomicBool::new(false);
        let write = |writer: u64| {
            for seed in (writer << 32..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                match put(&node, &format!("k/{seed}"), 200_000, seed) {
                    true => _ = written.fetch_add(1, Ordering::Relaxed),
                    false => thread::sleep(Duration::from_millis(20)),
                }
            }
        };
        let disturb = || {
            until("writes", || written.load(Ordering::Relaxed) >= 12);
            // The other program also takes what the member frees.
            for _ in 0..200 {
                disk.fill();
                thread::sleep(Duration::from_millis(5));
            }
            assert!(count(&node) >= 12, "{engine}");
        };
        thread::scope(|scope| {
            (0..8).for_each(|writer| _ = scope.spawn(move || write(writer)));
            let disturbed = scope.spawn(disturb).join();
            is_done.store(true, Ordering::Relaxed);
            fs::remove_file(disk.fill()).expect("removable");
            disturbed.expect("the member goes on");
        });
        assert_eq!(count(&node).unsigned_abs(), written.into_inner(), "{engine}");
        // The writers may have used all room themselves.
        let revision = node.delete_prefix("k/").wait().expect("deleted").header.revision;
        node.compact(revision).wait().expect("compacted");
        until("room", || put(&node, "key", 200_000, 0));
        node.close().wait().expect("closes");
        assert_eq!(count(&open()), 1, "{engine}");
    }
}

#[test]
fn a_member_without_room_for_a_snapshot_takes_it_later() {
    for engine in ENGINES {
        let Some(disks) = mount_three("128m") else { return println!("skipped: cannot mount") };
        let hub = Hub::new();
        let [first, _second, late] = [0, 1, 2].map(|it| open_member(&disks, it, engine, &hub));
        assert!(put(&late, "key", 8, 0));
        late.close().wait().expect("closes");
        // This is more than the log keeps on such a disk.
        (0..25).for_each(|batch| until("room", || put_batch(&first, batch)));
        let ballast = disks[2].leave(6 << 20);
        let late = open_member(&disks, 2, engine, &hub);
        until("the report", || has(&late, |it| matches!(it, Problem::NoRoomForSnapshot)));
        until("the end of the snapshot", || late.metrics().work.snapshots.is_empty());
        let known = late.range(Range::all().count_only().local()).wait();
        assert_eq!(known.expect("it serves what it has").count, 1, "{engine}");
        until("a write without that member", || put(&first, "other", 8, 0));
        fs::remove_file(ballast).expect("removable");
        assert_eq!(count(&late), 2_502, "{engine}");
        assert!(!has(&late, |it| matches!(it, Problem::NoRoomForSnapshot)), "{engine}");
    }
}

/// Gives the third member 10 MB of keys and closes it. The others write them again. Then `change`
/// gets its data folder, and it is opened with room for a quarter of a second state.
fn check_one_state_fits(engine: Engine, change: fn(&Path)) -> Option<Vec<Problem>> {
    let disks = mount_three("256m")?;
    let hub = Hub::new();
    let [first, _second, late] = [0, 1, 2].map(|it| open_member(&disks, it, engine, &hub));
    let write = |node: &Node| (0..25).for_each(|batch| until("room", || put_batch(node, batch)));
    write(&late);
    late.close().wait().expect("closes");
    write(&first);
    write(&first);
    let revision = first.put("last", "").wait().expect("there is room").header.revision;
    first.compact(revision).wait().expect("compacted");
    change(&disks[2].folder.path().join("data"));
    disks[2].leave(12 << 20);
    let late = open_member(&disks, 2, engine, &hub);
    until("the snapshot", || {
        assert!(put(&first, "last", 8, 0), "{engine}: the others refuse a write");
        assert!(!has(&late, |it| matches!(it, Problem::NeedsBackup { .. })), "{engine}");
        late.metrics().status.consensus.expect("it runs");
        let keys = late.range(Range::all().count_only().local());
        late.metrics().status.damage.is_none() && keys.wait().is_ok_and(|it| it.count == 2_501)
    });
    let hash = |node: &Node| node.hash(revision).wait().expect("the member serves").hash;
    assert_eq!(hash(&late), hash(&first), "{engine}");
    Some(late.problems())
}

fn has(node: &Node, is_wanted: fn(&Problem) -> bool) -> bool {
    node.problems().iter().any(is_wanted)
}

#[test]
fn a_member_that_is_behind_discards_its_state_if_a_snapshot_needs_the_room() {
    for engine in ENGINES {
        let Some(problems) = check_one_state_fits(engine, |_| ()) else {
            return println!("skipped: cannot mount");
        };
        assert!(!problems.iter().any(|it| matches!(it, Problem::Repaired(_))), "{problems:?}");
    }
}

#[test]
fn a_damaged_state_is_discarded_if_a_snapshot_needs_the_room() {
    let damage = |data: &Path| {
        fs::write(data.join("state/CURRENT-GENERATION"), "damaged").expect("writable");
    };
    for engine in ENGINES {
        let Some(problems) = check_one_state_fits(engine, damage) else {
            return println!("skipped: cannot mount");
        };
        assert!(problems.iter().any(|it| matches!(it, Problem::Repaired(_))), "{problems:?}");
    }
}

#[test]
fn a_restore_without_room_is_refused_and_changes_nothing() {
    for engine in ENGINES {
        let Some(disk) = Disk::mount("256m") else { return println!("skipped: cannot mount") };
        let node = Node::open(config(disk.folder.path(), engine)).expect("opens");
        (0..25).for_each(|batch| assert!(put_batch(&node, batch)));
        let revision = node.delete_prefix("k/").wait().expect("deleted").header.revision;
        let restore = || has_room(node.restore("k/", revision - 1).wait());
        // A put fits, but not the 10 MB of the restore.
        let ballast = disk.fill();
        until("the refusal", || !put(&node, "key", 8, 0));
        let mut free = 4 << 20;
        while !put(&node, "key", 8, 0) {
            disk.leave(free);
            free += 2 << 20;
        }
        assert!(!restore(), "{engine}");
        assert_eq!(count(&node), 1);
        fs::remove_file(ballast).expect("removable");
        until("room", restore);
        assert_eq!(count(&node), 2_501);
    }
}

#[test]
fn a_leftover_that_fills_the_disk_is_removed_at_the_opening() {
    for (engine, leftover) in
        [(Engine::RocksDb, "ingest/live.sst"), (Engine::Checkpoint, "checkpoint-0000000000000099")]
    {
        let Some(disk) = Disk::mount("96m") else { return println!("skipped: cannot mount") };
        let open = || Node::open(config(disk.folder.path(), engine)).expect("opens");
        assert!(put(&open(), "key", 8, 0));
        let data = disk.folder.path().join("data");
        let leftover = data.join("state").join(leftover);
        fs::create_dir_all(leftover.parent().expect("it is in a folder")).expect("there is room");
        fs::remove_file(data.join("RESERVE")).expect("removable");
        fs::rename(disk.fill(), &leftover).expect("it is on the same disk");
        let node = open();
        assert!(!leftover.exists(), "{engine}");
        until("room", || put(&node, "other", 8, 0));
        assert_eq!(count(&node), 2);
    }
}

#[test]
fn a_growing_history_is_reported_or_compacted() {
    for engine in ENGINES {
        let folder = TempDir::new().expect("a temporary folder");
        let plain = config(folder.path(), engine).space_quota(ByteSize::mib(32));
        let node = Node::open(plain.clone()).expect("opens");
        assert!((0..10_000).any(|seed| !put(&node, "key", 100_000, seed)));
        let is_warning = |it: &str| it.contains("% of the store is history");
        until("the warning", || node.problems().iter().any(|it| is_warning(&it.to_string())));
        drop(node);
        let kept = plain.clone().keep_history(Duration::from_hours(1), ByteSize::mib(4));
        for config in [plain.compact_when_full(true), kept] {
            let node = Node::open(config).expect("opens");
            // A shorter value may still fit into the full store.
            until("room", || put(&node, "key", 100_000, 0));
            (0..700).for_each(|seed| assert!(put(&node, "key", 100_000, seed), "{engine} {seed}"));
        }
    }
}

const ENGINES: [Engine; 2] = [Engine::RocksDb, Engine::Checkpoint];
const TIMEOUT: Duration = Duration::from_mins(2);
