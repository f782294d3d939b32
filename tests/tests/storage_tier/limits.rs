//! Tests of child processes with limits: on the size of files, on open files, threads and memory.

use std::fs::File;
use std::ops;
use std::path::Path;
use std::time::Duration;

use quorate::{Config, Node, Range};
use quorate_storage::{Engine as _, KeyRange, WriteBatch};
use quorate_types::SplitMix64;
use tempfile::TempDir;

use super::disk::{Failure, conditions, folder_in_memory};
use super::kills::Plan;
use super::points::Point;
use super::process::{Child, Conditions, end_after, is_child, planned, say};
use super::solo::{self, KnownState};
use super::stores::{LIVE, StoreContent, content_of, open_engine};

/// A write is cut short at the limit, and the rest of it fails.
#[test]
fn a_file_size_limit_stops_the_store_and_loses_nothing_acknowledged() {
    let mut random = SplitMix64::new(SEED);
    let mut of_log = 0;
    let mut of_engine = 0;
    let mut of_none = 0;
    for _ in 0..FOLDERS {
        let folder = TempDir::new().expect("a temporary folder");
        let mut held = StoreContent::default();
        for _ in 0..RUNS {
            let plan = Plan {
                folder: folder.path().to_owned(),
                seed: random.draw(),
                point: Point::Random,
                times: 1,
            };
            let limits = if random.below(2) == 0 { LOG_LIMITS } else { ENGINE_LIMITS };
            let size_max = limits.start + random.below(limits.end - limits.start);
            let (done, error) = fill(&plan, size_max);
            let location = error.as_deref().map(|error| error.contains("/log/"));
            match location {
                Some(true) => of_log += 1,
                Some(false) => of_engine += 1,
                None => of_none += 1,
            }
            held = plan.check(&held, done).held;
        }
    }
    println!("full disks: {of_log} met by the log, {of_engine} by the engine, {of_none} by none");
    assert!(of_log > 0 && of_engine > 0, "{of_log} {of_engine}");
}

/// Runs a child until a store fails; returns the number of calls that returned, and the failure if
/// there was one.
fn fill(plan: &Plan, size_max: u64) -> (usize, Option<String>) {
    let mut child = plan.start(&Conditions::file_size_max(size_max));
    let mut done = 0;
    let mut refused = 0;
    let failure = loop {
        let line = child.line();
        let line = line.unwrap_or_else(|| panic!("seed {}: the child ended", plan.seed));
        match line.as_str() {
            "done" => done += 1,
            "refused" => refused += 1,
            "end" => return (done, None),
            line if line.starts_with("accepted") => panic!("seed {}: {line}", plan.seed),
            line => {
                if let Some(error) = line.strip_prefix("failed ") {
                    break error.to_owned();
                }
            }
        }
    };
    assert!(failure.starts_with("Io {"), "seed {}: {failure}", plan.seed);
    assert!(refused > 0 || done == 0, "seed {}: {failure}", plan.seed);
    (done, Some(failure))
}

/// Too few files or threads, or too little memory, at any moment from the first start on: the
/// member's acknowledgements must hold, and without the limit it must continue from there.
#[test]
fn a_member_under_limits_loses_nothing_acknowledged() {
    check_limits(MEMBER);
}

#[test]
fn a_member_with_checkpoints_under_limits_loses_nothing_acknowledged() {
    check_limits(MEMBER_WITH_CHECKPOINTS);
}

fn check_limits(name: &str) {
    if is_child(name) {
        return solo::live();
    }
    let files = (8..80).step_by(6).map(|count| Limit::Shell(format!("ulimit -n {count}")));
    let memory = (1..16).map(|part| Limit::Shell(format!("ulimit -v {}", part * MEMORY_STEP_KIB)));
    let limits = Vec::from_iter(files.chain(memory).chain((2..24).step_by(2).map(Limit::Threads)));
    // A member waits half a minute for descriptors, so several members share the limits.
    std::thread::scope(|scope| {
        for first in 0..LIMITED_MEMBERS {
            let own = limits.iter().skip(first).step_by(LIMITED_MEMBERS);
            scope.spawn(move || live_through(name, own));
        }
    });
}

#[derive(Debug)]
enum Limit {
    Shell(String),
    /// No thread starts while so many others run.
    Threads(u64),
}

impl Limit {
    fn conditions(&self, folder: &Path) -> Conditions {
        match *self {
            Self::Shell(ref command) => Conditions::limited(command),
            Self::Threads(first) => {
                let failure = Failure {
                    call: "thread",
                    part: "thread",
                    first,
                    count: 1 << 40,
                    error: EAGAIN,
                };
                conditions(folder, None, Some(&failure))
            }
        }
    }
}

/// Runs one member under each of the limits, and checks its data after each.
fn live_through<'a>(name: &str, limits: impl Iterator<Item = &'a Limit>) {
    let folder = folder_in_memory();
    let mut known = KnownState::default();
    for limit in limits {
        let conditions = limit.conditions(folder.path());
        let mut plan = vec![("FOLDER", folder.path().display().to_string())];
        plan.extend(solo::plan(known));
        let mut child = Child::start(name, &plan, &conditions.quiet());
        let lines: Vec<String> = std::iter::from_fn(|| child.line()).collect();
        let accepted = lines.iter().find(|line| line.starts_with("accepted"));
        assert_eq!(accepted, None, "{limit:?}");
        let is_reported =
            |line: &&String| line.starts_with("not opened") || line.starts_with("failed");
        let error = lines.iter().find(is_reported);
        let end = match error {
            Some(error) => error.as_str(),
            None if lines.iter().any(|line| line == "end") => "worked",
            // RocksDB and the allocators abort when there is no memory.
            None => "the process ended",
        };
        assert!(!end.contains("Corrupt"), "{limit:?}: {end}");
        println!("{limit:?}: {end}");
        known = known.note(lines.iter().map(String::as_str));
        known = known.judge(folder.path()).unwrap_or_else(|finding| panic!("{limit:?}: {finding}"));
    }
}

/// Connections of the application can use up all descriptors for a moment. The disk is healthy.
#[test]
fn a_member_survives_an_application_that_uses_all_descriptors() {
    if is_child(CROWDED) {
        return live_crowded();
    }
    for engine in ["rocksdb", "checkpoint"] {
        let folder = TempDir::new().expect("a temporary folder");
        let plan = [("FOLDER", folder.path().display().to_string()), ("ENGINE", engine.to_owned())];
        let mut child = Child::start(CROWDED, &plan, &Conditions::limited("ulimit -n 256"));
        let lines: Vec<String> = std::iter::from_fn(|| child.line()).collect();
        assert!(lines.iter().any(|line| line == "end"), "{engine}: {lines:#?}");
        let long_timeout = Config::new(folder.path()).request_timeout(Duration::from_secs(60));
        let node = Node::open(long_timeout).expect("opens");
        let found = node.range(Range::all().count_only()).wait().expect("read");
        assert_eq!(found.count, CROWDED_PUTS);
    }
}

/// Writes more than two files of the log can contain, and more than the state keeps in memory,
/// while no file can be opened.
fn live_crowded() {
    end_after(Duration::from_mins(2));
    let config = Config::new(planned("FOLDER")).request_timeout(Duration::from_secs(60));
    let engine: quorate::settings::Engine = planned("ENGINE").parse().expect("an engine");
    let config = config.engine(engine).write_buffer_size(quorate::ByteSize::mib(1));
    let node = Node::open(config).expect("opens");
    node.range(Range::all()).wait().expect("it leads");
    say("opened");
    let taken: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
    let put = |number| node.put(format!("key/{number}"), vec![7; 1_000_000]);
    let mut puts: Vec<_> = (0..CROWDED_PUTS).map(put).collect();
    let last = puts.last_mut().expect("there are some");
    let result = last.wait_timeout(Duration::from_secs(2));
    assert!(result.is_none(), "nothing needed a file: {result:?}");
    drop(taken);
    puts.into_iter().for_each(|put| drop(put.wait().expect("written")));
    // Short lacks that meet flushes, ingestions and compactions at any step.
    for round in 0..12 {
        let puts: Vec<_> = (0..4).map(put).collect();
        std::thread::sleep(Duration::from_millis(round * 5));
        let taken: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
        std::thread::sleep(Duration::from_millis(100));
        drop(taken);
        puts.into_iter().for_each(|put| drop(put.wait().expect("written")));
    }
    node.close().wait().expect("closes");
    say("end");
}

/// RocksDB's own flush finds no descriptor, after which the database refuses all writes.
#[test]
fn rocksdb_continues_after_its_threads_had_no_descriptor() {
    if !is_child(STUCK) {
        let mut child = Child::start(STUCK, &[], &Conditions::limited("ulimit -n 256"));
        let lines: Vec<String> = std::iter::from_fn(|| child.line()).collect();
        println!("{lines:?}");
        return assert!(lines.iter().any(|line| line == "end"), "{lines:#?}");
    }
    end_after(Duration::from_mins(2));
    say("");
    let folder = TempDir::new().expect("a temporary folder");
    let engine = open_engine(folder.path()).expect("opens");
    // Tiny rows fill the memtable long before the engine flushes them.
    let write = |part: u32| {
        let mut batch = WriteBatch::new();
        (part * 1_000..(part + 1) * 1_000).for_each(|it| batch.put(LIVE, it.to_be_bytes(), ""));
        engine.write(&batch).expect("written");
    };
    write(0);
    engine.flush().expect("flushed");
    let view = engine.view().expect("a view");
    let taken: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
    std::thread::scope(|scope| {
        scope.spawn(|| (1..100).for_each(write));
        std::thread::sleep(Duration::from_secs(2));
        drop(taken);
    });
    engine.flush().expect("flushed");
    assert_eq!(view.count(LIVE, &KeyRange::all(), usize::MAX).expect("read").count, 1_000);
    drop((view, engine));
    let engine = open_engine(folder.path()).expect("opens again");
    assert_eq!(content_of(&engine).expect("read").len(), 100_000);
    let pointer = std::fs::read_to_string(folder.path().join("state/CURRENT-GENERATION"));
    say(&format!("{pointer:?}\nend"));
}

const STUCK: &str = "storage_tier::limits::rocksdb_continues_after_its_threads_had_no_descriptor";
const CROWDED: &str =
    "storage_tier::limits::a_member_survives_an_application_that_uses_all_descriptors";
const CROWDED_PUTS: i64 = 50;
const MEMBER: &str = "storage_tier::limits::a_member_under_limits_loses_nothing_acknowledged";
const MEMBER_WITH_CHECKPOINTS: &str =
    "storage_tier::limits::a_member_with_checkpoints_under_limits_loses_nothing_acknowledged";
const LIMITED_MEMBERS: usize = 4;
const MEMORY_STEP_KIB: u64 = 50_000;
const EAGAIN: i32 = 11;
const SEED: u64 = 0x5ace;
const FOLDERS: u64 = 4;
const RUNS: u64 = 4;
/// In blocks of 512 bytes: more than a new database needs, less than the size of the log's files.
const LOG_LIMITS: ops::Range<u64> = 50..128;
/// More than the size of the log's files, less than that of the engine's files.
const ENGINE_LIMITS: ops::Range<u64> = 260..400;
