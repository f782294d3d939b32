//! Tests of failing calls of the operating system, kind by kind, below both stores and below a
//! whole member. The process must report the failure and stop, or be able to continue without the
//! call; and all acknowledged data must exist after the folder was opened again, even after a power
//! failure.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use quorate_types::SplitMix64;

use super::disk::{
    Change, Failure, FileTree, Loss, Outage, RecordedFolder, Recording, folder_in_memory,
};
use super::process::is_child;
use super::solo::{self, KnownState};
use super::store_run::{self, StoreRun};
use super::stores::StoreContent;
use crate::sampling;

/// Behaviour of a process after an injected failure.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Outcome {
    /// The failing call was never made.
    NotMet,
    /// Opening failed.
    NotOpened,
    /// It stopped and did nothing more.
    Stopped,
    /// It continued.
    WentOn,
}

#[test]
fn stores_stop_after_a_failure_and_lose_nothing_acknowledged() {
    check_stores(STORES);
}

#[test]
fn checkpoints_lose_nothing_acknowledged_after_a_failure() {
    check_stores(CHECKPOINTS);
}

#[test]
fn a_member_stops_after_a_failure_and_loses_nothing_acknowledged() {
    check_member(MEMBER);
}

#[test]
fn a_member_with_checkpoints_loses_nothing_acknowledged_after_a_failure() {
    check_member(MEMBER_WITH_CHECKPOINTS);
}

fn check_stores(name: &str) {
    if is_child(name) {
        return store_run::live();
    }
    let first = StoreRun::record(name, SEED, &FileTree::empty(), &StoreContent::default(), None);
    let start = first.disk.recording.end();
    let before = first.judge_folder().unwrap_or_else(|finding| panic!("{finding}")).held;
    check_each_call(name, &[], |failure, is_created, seed| {
        let (start, before) = match is_created {
            true => (&start, &before),
            false => (&FileTree::empty(), &StoreContent::default()),
        };
        let run = StoreRun::record(name, seed, start, before, Some(failure));
        let outcome = outcome(&run.disk.recording)?;
        run.judge_folder()?;
        lose_power_at_the_end(&run.disk.recording, seed, |outage| run.judge(outage).map(drop))?;
        Ok(outcome)
    });
}

fn check_member(name: &str) {
    if is_child(name) {
        return solo::live();
    }
    let first =
        RecordedFolder::run(name, &solo::plan(KnownState::default()), &FileTree::empty(), None);
    let start = first.recording.end();
    let before = KnownState::default().note(first.recording.notes_of_all());
    // Its log is too short for files to be removed.
    let missing = [("remove", "/log/"), ("rename", "/log/")];
    check_each_call(name, &missing, |failure, is_created, seed| {
        let (start, before) = match is_created {
            true => (&start, before),
            false => (&FileTree::empty(), KnownState::default()),
        };
        let disk = RecordedFolder::run(name, &solo::plan(before), start, Some(failure));
        let outcome = outcome(&disk.recording)?;
        let known = before.note(disk.recording.notes_of_all());
        known.judge(&disk.folder())?;
        lose_power_at_the_end(&disk.recording, seed, |outage| {
            let folder = folder_in_memory();
            disk.recording.image(outage).write(folder.path()).expect("writable");
            known.judge(folder.path()).map(drop)
        })?;
        Ok(outcome)
    });
}

/// Makes each call fail in a new and in an old folder, at the first time or later, once or for
/// ever. `check` runs a process and returns its behaviour, or what is wrong. All calls must be made
/// except those that are `missing`.
fn check_each_call(
    name: &str,
    missing: &[(&str, &str)],
    check: impl Fn(&Failure, bool, u64) -> Result<Outcome, String> + Sync,
) {
    let calls = if name.contains("checkpoint") { &CALLS_OF_CHECKPOINTS[..] } else { &CALLS };
    let runs: Vec<_> = calls.iter().flat_map(|call| RUNS.map(|run| (*call, run))).collect();
    let next = AtomicUsize::new(0);
    let outcomes = Mutex::new(BTreeMap::new());
    let findings = Mutex::new(Vec::new());
    let work = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(((call, part), (is_created, first, count, error))) = runs.get(number) else {
                return;
            };
            // A sample has one run of each call, and the runs take turns.
            if !sampling::is_whole() && number % RUNS.len() != number / RUNS.len() % RUNS.len() {
                continue;
            }
            let failure = Failure { call, part, first: *first, count: *count, error: *error };
            match check(&failure, *is_created, SEED + number as u64) {
                Ok(outcome) => {
                    let mut outcomes = outcomes.lock().expect("no worker panicked");
                    let by_kind: &mut BTreeMap<_, usize> =
                        outcomes.entry((*call, *part)).or_default();
                    *by_kind.entry(outcome).or_default() += 1;
                }
                Err(finding) => {
                    let finding = format!("{failure:?}, founded: {is_created}: {finding}");
                    findings.lock().expect("no worker panicked").push(finding);
                }
            }
        }
    };
    thread::scope(|scope| (0..WORKERS).for_each(|_| drop(scope.spawn(work))));
    let outcomes = outcomes.into_inner().expect("no worker panicked");
    for ((call, part), by_kind) in &outcomes {
        println!("{call:9} {part:20} {by_kind:?}");
    }
    let findings = findings.into_inner().expect("no worker panicked");
    assert!(findings.is_empty(), "{} findings:\n{}", findings.len(), findings.join("\n"));
    for (call, by_kind) in outcomes {
        let is_met = by_kind.keys().any(|outcome| *outcome != Outcome::NotMet);
        assert!(is_met || missing.contains(&call) || !sampling::is_whole(), "{call:?} never came");
    }
}

/// Returns the behaviour of the process from its output, or what it did wrong.
fn outcome(recording: &Recording) -> Result<Outcome, String> {
    let notes: Vec<&str> = recording.notes_of_all().collect();
    let found = |prefix: &str| notes.iter().find(|note| note.starts_with(prefix));
    if found("end").is_none() {
        return Err(format!("the process ended after {:?}", notes.last()));
    }
    if let Some(accepted) = found("accepted") {
        return Err(format!("after a failure: {accepted}"));
    }
    let is_met = recording.changes.iter().any(|change| matches!(change, Change::Failed));
    let (error, outcome) = match (found("not opened"), found("failed")) {
        (Some(error), _) => (error, Outcome::NotOpened),
        (_, Some(error)) => (error, Outcome::Stopped),
        _ if is_met => return Ok(Outcome::WentOn),
        _ => return Ok(Outcome::NotMet),
    };
    if error.contains("Io {") { Ok(outcome) } else { Err(format!("not the cause: {error}")) }
}

/// Judges a power failure at the end: data without a successful sync is lost in whole or in part.
fn lose_power_at_the_end(
    recording: &Recording,
    seed: u64,
    judge: impl Fn(Outage) -> Result<(), String>,
) -> Result<(), String> {
    let losses = [Loss::Everything, Loss::Scattered];
    let loss = losses[SplitMix64::new(seed).below(2) as usize];
    judge(Outage { after: recording.changes.len(), loss, seed })
}

const STORES: &str =
    "storage_tier::failures::stores_stop_after_a_failure_and_lose_nothing_acknowledged";
const MEMBER: &str =
    "storage_tier::failures::a_member_stops_after_a_failure_and_loses_nothing_acknowledged";
const CHECKPOINTS: &str =
    "storage_tier::failures::checkpoints_lose_nothing_acknowledged_after_a_failure";
const MEMBER_WITH_CHECKPOINTS: &str =
    "storage_tier::failures::a_member_with_checkpoints_loses_nothing_acknowledged_after_a_failure";
const SEED: u64 = 0xe10;
const WORKERS: usize = 2;

/// Kinds of calls, each with a part of the paths that it must be made on.
const CALLS: [(&str, &str); 29] = [
    ("open", "/log"),
    ("open", "/state"),
    ("folder", "/log"),
    ("folder", "/state"),
    ("folder", "/generation-"),
    ("create", "/log/"),
    ("create", "/MANIFEST"),
    ("create", ".sst"),
    ("create", "/CURRENT-GENERATION"),
    ("write", "/log/"),
    ("write", ".rewrite"),
    ("write", "/MANIFEST"),
    ("write", ".sst"),
    ("write", "/CURRENT-GENERATION"),
    ("allocate", "/log/"),
    ("truncate", "/log/"),
    ("truncate", ".sst"),
    ("sync", "/log"),
    ("sync", ".raftlog"),
    ("sync", ".rewrite"),
    ("sync", "/generation-"),
    ("sync", "/MANIFEST"),
    ("sync", ".sst"),
    ("sync", "/CURRENT-GENERATION"),
    ("rename", "/log/"),
    ("rename", ".dbtmp"),
    ("rename", "/CURRENT-GENERATION"),
    ("remove", "/log/"),
    ("remove", "/state/"),
];

/// The same for the checkpoint engine. The log does not depend on the engine.
const CALLS_OF_CHECKPOINTS: [(&str, &str); 12] = [
    ("open", "/state"),
    ("folder", "/state"),
    ("create", "/checkpoint-"),
    ("create", "/CURRENT-GENERATION"),
    ("write", "/log/"),
    ("write", "/checkpoint-"),
    ("write", "/CURRENT-GENERATION"),
    ("sync", "/state"),
    ("sync", "/checkpoint-"),
    ("sync", "/CURRENT-GENERATION"),
    ("rename", "/CURRENT-GENERATION"),
    ("remove", "/state/"),
];

/// Whether the folder was in use before; the first call that fails; the number of failing calls;
/// the error number.
const RUNS: [(bool, u64, u64, i32); 4] =
    [(false, 1, FOR_GOOD, EIO), (false, 4, 1, ENOSPC), (true, 1, 1, EIO), (true, 3, FOR_GOOD, EIO)];
const FOR_GOOD: u64 = 1 << 40;
const EIO: i32 = 5;
const ENOSPC: i32 = 28;
