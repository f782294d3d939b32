//! Test of a member on a really full disk: a small file system in memory.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use quorate::error::KvError;
use quorate::settings::Engine;
use quorate::{ByteSize, Config, Error, Node, Range};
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
        let mut file = File::create(&path).expect("a new file");
        for size in [1 << 20, 1 << 12] {
            while file.write_all(&vec![1; size]).is_ok() {}
        }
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
    Config::new(folder.join("data")).engine(engine).request_timeout(PATIENCE)
}

/// Puts a value that cannot be compressed. Returns whether there was room.
fn put(node: &Node, key: &str, size: usize, seed: u64) -> bool {
    let mut random = SplitMix64::new(seed);
    let value: Vec<u8> = (0..size / 8).flat_map(|_| random.draw().to_le_bytes()).collect();
    match node.put(key.to_owned(), value).wait() {
        Err(Error::Refused(KvError::NoSpace)) => false,
        other => other.map(|_| true).expect("the member runs"),
    }
}

fn until(what: &str, mut is_reached: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_reached() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        std::thread::sleep(Duration::from_millis(20));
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
        disk.fill();
        for _ in 0..3 {
            let node = open();
            assert_eq!(count(&node), 100);
            assert!(!put(&node, "key", 8, 0));
            node.close().wait().expect("closes without room");
        }
        let node = open();
        node.delete("0").wait().expect("deletions need no room");
        fs::remove_file(ballast).expect("removable");
        until("room", || put(&node, "key", 8, 0));
    }
}

#[test]
fn keys_that_have_filled_the_disk_can_be_deleted() {
    for (engine, size, count_min) in
        [(Engine::RocksDb, "230m", 2_000), (Engine::Checkpoint, "96m", 200)]
    {
        let Some(disk) = Disk::mount(size) else { return println!("skipped: cannot mount") };
        let node = Node::open(config(disk.folder.path(), engine)).expect("opens");
        let fill = || (0..).take_while(|it| put(&node, &format!("k/{it:06}"), 40_000, *it)).count();
        let filled = fill();
        assert!(filled >= count_min, "{engine}: {filled}");
        let revision = node.delete_prefix("k/").wait().expect("deleted").header.revision;
        node.compact(revision).wait().expect("compacted");
        until("room for as much again", || fill() >= count_min / 2);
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
        let kept = plain.clone().keep_history(Duration::from_secs(3_600), ByteSize::mib(4));
        for config in [plain.compact_when_full(true), kept] {
            let node = Node::open(config).expect("opens");
            until("room", || put(&node, "key", 8, 0));
            (0..700).for_each(|seed| assert!(put(&node, "key", 100_000, seed), "{engine} {seed}"));
        }
    }
}

const ENGINES: [Engine; 2] = [Engine::RocksDb, Engine::Checkpoint];
const PATIENCE: Duration = Duration::from_secs(120);
