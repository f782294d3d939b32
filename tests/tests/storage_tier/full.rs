//! Tests of a full disk: a small file system in memory that only a child process sees.

use std::env;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::settings::Engine;
use quorate::{Config, Node, OpenError};
use quorate_storage::StorageError;
use quorate_types::SplitMix64;
use tempfile::TempDir;

use super::process::{Child, Conditions, end_after, is_child, planned, say};
use super::solo::{self, KnownState};
use super::stores::{StoreContent, is_for_checkpoints, open_any_engine, open_log};
use super::stream::{Member, Step};
use super::verdict::judge;

#[test]
fn a_full_disk_stops_writers_and_loses_nothing_acknowledged() {
    check_full_disk(NAME);
}

#[test]
fn a_full_disk_loses_nothing_with_the_checkpoint_engine() {
    check_full_disk(NAME_FOR_CHECKPOINTS);
}

fn check_full_disk(name: &str) {
    if is_child(name) {
        return match planned("PART").as_str() {
            "member" => solo::live_with(|| Ballast::wait(Path::new(&planned("FOLDER")))),
            _ => fill_again_and_again(&PathBuf::from(planned("FOLDER"))),
        };
    }
    let folder = TempDir::new().expect("a temporary folder");
    let folder = folder.path().display().to_string();
    // The file system disappears with the last process that sees it.
    let mount = format!("mount -t tmpfs -o size={DISK_SIZE} tmpfs {folder}");
    let mount = format!("exec unshare --mount sh -c '{mount} && exec \"$0\" \"$@\"' \"$0\" \"$@\"");
    let plan = [("PART", "all".to_owned()), ("FOLDER", folder)];
    let mut child = Child::start(name, &plan, &Conditions::limited(mount));
    let lines: Vec<String> = std::iter::from_fn(|| child.line()).collect();
    lines.iter().for_each(|line| println!("{line}"));
    if lines.is_empty() {
        let is_required = env::var("QUORATE_REQUIRE_PEERS").is_ok_and(|value| value == "1");
        assert!(!is_required, "no file system can be mounted here");
        println!("SKIPPED: no file system can be mounted here");
        return;
    }
    assert!(lines.iter().any(|line| line == "end"), "the child did not end");
}

/// Runs the child that sees the disk.
fn fill_again_and_again(disk: &Path) {
    end_after(ALL_RUNS_MAX);
    say("");
    let mut random = SplitMix64::new(SEED);
    for free in [0, 1, 2, 4, 8, 16, 32, 64, 128, 256] {
        say(&format!("founded with {free} KiB free: {}", found(disk, free)));
    }
    for call in ["begin", "append", "purge", "write", "flush", "restore"] {
        for _ in 0..ROUNDS {
            let seed = random.draw();
            let free = random.below(FREE_KIB_MAX);
            let error = fill_before(disk, call, seed, free);
            say(&format!("full before {call} but for {free} KiB: {error}"));
        }
    }
    for _ in 0..ROUNDS {
        let free = random.below(FREE_KIB_MAX);
        say(&format!("full below a member but for {free} KiB: {}", fill_below_member(disk, free)));
    }
    say("end");
}

/// Bootstraps a member on a disk with limited space, and again with all of it.
fn found(disk: &Path, free: u64) -> String {
    let folder = disk.join("founded");
    let ballast = Ballast::leaving(disk, free);
    let config = Config::new(&folder).engine(is_for_checkpoints().then_some(Engine::Checkpoint));
    let opened = Node::open(config.clone()).map(|node| node.close().wait());
    drop(ballast);
    let outcome = match opened {
        Ok(closed) => format!("opened, closed {closed:?}"),
        Err(OpenError::Storage(error)) => cause(&error),
        Err(other) => panic!("with {free} KiB free: {other:?}"),
    };
    let node = Node::open(config).expect("there is space again");
    node.put("key", "value").wait().expect("there is space again");
    node.close().wait().expect("there is space again");
    fs::remove_dir_all(folder).expect("removable");
    outcome
}

/// Runs the calls of a member until the disk is full, which happens at the first call of this kind
/// after some others.
fn fill_before(disk: &Path, call: &str, seed: u64, free: u64) -> String {
    let folder = disk.join("stores");
    let steps = Member::steps(seed, &StoreContent::default(), CALLS_MAX);
    let is_call = |index: &usize| steps[*index].name() == call;
    let indexes: Vec<usize> = (0..CALLS_MAX / 2).filter(is_call).collect();
    let full_at = indexes[indexes.len() / 2];
    let (done, error) = live_until_full(&folder, &steps, || Ballast::leaving(disk, free), full_at);
    let context = format!("seed {seed}, full before {call}, the {full_at}. call");
    if let Err(finding) = judge(&folder, &StoreContent::default(), &steps, done) {
        panic!("{context}: {finding}");
    }
    fs::remove_dir_all(folder).expect("removable");
    error.map_or("not noticed".to_owned(), |error| cause(&error))
}

/// Returns the number of successful calls, and the error of the next one.
fn live_until_full(
    folder: &Path,
    steps: &[Step],
    fill: impl Fn() -> Ballast,
    full_at: usize,
) -> (usize, Option<StorageError>) {
    let mut log = open_log(folder, None).expect("there is space");
    let engine = open_any_engine(folder).expect("there is space");
    let mut ballast = None;
    for (index, step) in steps.iter().enumerate() {
        if index == full_at {
            ballast = Some(fill());
        }
        if let Err(error) = step.run(&mut log, &*engine, &|| {}) {
            drop((log, engine, ballast));
            return (index, Some(error));
        }
    }
    (steps.len(), None)
}

/// Fills the disk while a member writes.
fn fill_below_member(disk: &Path, free: u64) -> String {
    let mut plan = vec![("PART", "member".to_owned()), ("FOLDER", disk.display().to_string())];
    // It writes until the disk is full, however fast it is.
    plan.extend(solo::plan_until(KnownState::default(), u64::from(u32::MAX)));
    let name = if is_for_checkpoints() { NAME_FOR_CHECKPOINTS } else { NAME };
    let mut child = Child::start(name, &plan, &Conditions::default());
    let mut known = KnownState::default();
    let mut ballast = None;
    let mut error = None;
    while let Some(line) = child.line() {
        known = known.note([line.as_str()]);
        if known.acknowledged == ACKS_BEFORE_FULL && ballast.is_none() {
            ballast = Some(Ballast::leaving(disk, free));
        }
        assert!(!line.starts_with("accepted"), "{line}");
        error = error.or(line.strip_prefix("failed ").map(str::to_owned));
    }
    drop(ballast);
    known.judge(disk).unwrap_or_else(|finding| panic!("{finding}"));
    fs::remove_dir_all(disk.join(solo::MEMBER)).expect("removable");
    let error = error.expect("the disk was full");
    assert_eq!(error, "Refused(NoSpace)");
    error
}

/// Checks that the error is about a full disk, and returns its source.
fn cause(error: &StorageError) -> String {
    match error {
        StorageError::Io { action, path, cause: source } => {
            assert_eq!(source.kind(), io::ErrorKind::StorageFull, "{error:?}");
            format!("cannot {action} {}", path.display())
        }
        StorageError::Stopped { cause: inner } => cause(inner),
        other => panic!("not a full disk: {other:?}"),
    }
}

/// A file that uses the space of a disk until it is dropped.
struct Ballast(PathBuf);

impl Ballast {
    /// Uses all space except for `free` KiB.
    fn leaving(disk: &Path, free: u64) -> Self {
        let path = disk.join(BALLAST);
        let mut file = File::create(disk.join(GROWING)).expect("an empty file takes no space");
        let mut size = 0;
        while let Ok(written) = file.write(&[1; 4096]) {
            size += written as u64;
        }
        file.set_len(size.saturating_sub(free * 1024)).expect("a file can be cut");
        fs::rename(disk.join(GROWING), &path).expect("a name takes no space");
        Self(path)
    }

    /// Waits until it is complete. Before that, a short write may fit after a long one was refused.
    fn wait(disk: &Path) {
        while !disk.join(BALLAST).exists() {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

impl Drop for Ballast {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

const NAME: &str = "storage_tier::full::a_full_disk_stops_writers_and_loses_nothing_acknowledged";
const NAME_FOR_CHECKPOINTS: &str =
    "storage_tier::full::a_full_disk_loses_nothing_with_the_checkpoint_engine";
const BALLAST: &str = "ballast";
const GROWING: &str = "ballast.part";
const SEED: u64 = 0xf011;
const DISK_SIZE: &str = "48m";
const ROUNDS: usize = 4;
/// Time limit of the child that makes all runs.
const ALL_RUNS_MAX: Duration = Duration::from_mins(10);
const CALLS_MAX: usize = 600;
const FREE_KIB_MAX: u64 = 64;
const ACKS_BEFORE_FULL: u64 = 50;
