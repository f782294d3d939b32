//! Tests of power failures below both stores and below a whole member. Every possible remaining
//! folder must open, and contain what the in-memory stores permit, or everything that the member
//! has acknowledged.

use std::collections::BTreeMap;

use quorate_types::SplitMix64;

use super::disk::{Change, FileTree, Loss, Outage, RecordedFolder, folder_in_memory};
use super::moments::{self, Findings, Moment};
use super::process::is_child;
use super::solo::{self, KnownState};
use super::store_run::{self, StoreRun};
use super::stores::StoreContent;
use super::verdict::{FolderContent, SurvivalCounts};

#[test]
fn the_state_after_a_power_failure_is_permitted_by_the_memory_stores() {
    if is_child(STORES) {
        return store_run::live();
    }
    check_stores(STORES);
}

#[test]
fn checkpoints_after_a_power_failure_are_what_the_memory_stores_allow() {
    if is_child(CHECKPOINTS) {
        return store_run::live();
    }
    check_stores(CHECKPOINTS);
}

fn check_stores(test: &str) {
    let count = moments::count(IMAGES_OF_STORES) / FOLDERS / RUNS;
    let mut random = SplitMix64::new(SEED);
    let mut findings = Findings::new();
    for _ in 0..FOLDERS {
        let mut start = FileTree::empty();
        let mut before = StoreContent::default();
        for _ in 0..RUNS {
            let run = StoreRun::record(test, random.draw(), &start, &before, None);
            let recording = &run.disk.recording;
            let moments = moments::draw(recording, &run.phases(), count, &mut random);
            findings.add(recording, &moments, |moment| run.judge(moment.outage));
            // The next run begins with what one of them left.
            let last = moments.last().expect("there are some").outage;
            let Ok(found) = run.judge(last) else { break };
            (start, before) = (recording.image(last), found.held);
        }
    }
    println!("{}", table(&findings));
    findings.check(&PHASES_OF_STORES);
}

/// Returns a table of how much of the data at risk survived in each phase.
fn table(findings: &Findings<FolderContent>) -> String {
    let mut phases: BTreeMap<_, (usize, SurvivalCounts, SurvivalCounts)> = BTreeMap::new();
    for (phase, found) in &findings.good {
        let (images, log, engine) = phases.entry(phase).or_default();
        *images += 1;
        log.count(found.log);
        engine.count(found.engine);
    }
    let mut table = format!("{} images were wrong\n", findings.bad.len());
    for (phase, (images, log, engine)) in phases {
        let log = log.text();
        let engine = engine.text();
        table += &format!("{phase:10} {images:4} images; log {log}; state {engine}\n");
    }
    table
}

#[test]
fn a_member_that_loses_power_keeps_what_it_acknowledged() {
    if is_child(MEMBER) {
        return solo::live();
    }
    check_member(MEMBER);
}

#[test]
fn a_member_with_checkpoints_keeps_what_it_acknowledged() {
    if is_child(MEMBER_WITH_CHECKPOINTS) {
        return solo::live();
    }
    check_member(MEMBER_WITH_CHECKPOINTS);
}

fn check_member(test: &str) {
    let count = moments::count(IMAGES_OF_MEMBER) / RUNS;
    let mut random = SplitMix64::new(SEED);
    let mut findings = Findings::new();
    let mut start = FileTree::empty();
    let mut before = KnownState::default();
    for _ in 0..RUNS {
        let disk = RecordedFolder::run(test, &solo::plan(before), &start, None);
        disk.check_recording();
        let recording = &disk.recording;
        let phases = solo::phases(recording, before);
        let moments = moments::draw(recording, &phases, count, &mut random);
        let judge = |moment: &Moment| {
            let folder = folder_in_memory();
            recording.image(moment.outage).write(folder.path()).expect("writable");
            before.note(recording.notes(moment.outage.after)).judge(folder.path())
        };
        findings.add(recording, &moments, judge);
        let last = moments.last().expect("there are some");
        let Ok(found) = judge(last) else { break };
        (start, before) = (recording.image(last.outage), found);
    }
    let mut phases: BTreeMap<_, usize> = BTreeMap::new();
    findings.good.iter().for_each(|(phase, _)| *phases.entry(phase).or_default() += 1);
    println!("{phases:?} images of a member, {} were wrong", findings.bad.len());
    findings.check(&["foundation", "opening", "writing", "closing"]);
}

/// Between a change of a name and the sync of its folder any part of the names may be persisted:
/// also the one that selects a database, without that database.
#[test]
fn no_name_is_valid_before_its_content_is_persisted() {
    if is_child(NAMES) {
        return store_run::live();
    }
    check_names(NAMES);
}

#[test]
fn no_checkpoint_counts_before_it_is_complete() {
    if is_child(NAMES_OF_CHECKPOINTS) {
        return store_run::live();
    }
    check_names(NAMES_OF_CHECKPOINTS);
}

fn check_names(test: &str) {
    let mut random = SplitMix64::new(SEED);
    let run =
        StoreRun::record(test, random.draw(), &FileTree::empty(), &StoreContent::default(), None);
    let recording = &run.disk.recording;
    let phases = run.phases();
    let changes = recording.changes.iter().enumerate();
    let renamed = changes.filter(|(_, change)| matches!(change, Change::Move { .. }));
    let mut moments = Vec::new();
    for (index, _) in renamed {
        for _ in 0..IMAGES_OF_A_NAME {
            let outage = Outage { after: index + 1, loss: Loss::Scattered, seed: random.draw() };
            moments.push(Moment { phase: phases[index], outage });
        }
    }
    let mut findings = Findings::new();
    findings.add(recording, &moments, |moment| run.judge(moment.outage));
    println!("{} images, {} were wrong", moments.len(), findings.bad.len());
    findings.check(&["foundation", "switch"]);
}

/// A disk that ignores syncs must be detected; otherwise these tests prove nothing.
#[test]
fn each_kind_of_omitted_sync_is_detected() {
    if is_child(LIES) {
        return store_run::live();
    }
    check_syncs(LIES, &SYNCED);
}

#[test]
fn each_kind_of_sync_of_a_checkpoint_is_needed() {
    if is_child(LIES_ABOUT_CHECKPOINTS) {
        return store_run::live();
    }
    check_syncs(LIES_ABOUT_CHECKPOINTS, &SYNCED_OF_CHECKPOINTS);
}

fn check_syncs(test: &str, synced: &[(&str, PathFilter)]) {
    let mut random = SplitMix64::new(SEED);
    let mut run =
        StoreRun::record(test, random.draw(), &FileTree::empty(), &StoreContent::default(), None);
    let phases = run.phases();
    let honest = run.disk.recording.changes.clone();
    for (location, is_of_kind) in synced {
        let is_lie = |change: &Change| match change {
            Change::Synced { path, .. } => is_of_kind(&format!("/{}", path.display())),
            _ => false,
        };
        run.disk.recording.changes.clone_from(&honest);
        let lies = run.disk.recording.changes.iter_mut().filter(|change| is_lie(change));
        // The change is replaced, so that the positions of the others stay the same.
        let lies = lies.map(|change| *change = Change::Note(String::new())).count();
        assert!(lies > 0, "{location} was never synced");
        let moments =
            moments::draw(&run.disk.recording, &phases, IMAGES_UNTIL_NOTICED, &mut random);
        let is_noticed = |run: &StoreRun, moment: &Moment| run.judge(moment.outage).is_err();
        let Some(number) = moments.iter().position(|moment| is_noticed(&run, moment)) else {
            panic!("the missing syncs of {location} were not detected");
        };
        println!("{location}: {lies} syncs omitted, detected by image {}", number + 1);
        run.disk.recording.changes.clone_from(&honest);
        assert!(
            !is_noticed(&run, &moments[number]),
            "{location}: the image was wrong even with syncs"
        );
    }
}

const STORES: &str =
    "storage_tier::outages::the_state_after_a_power_failure_is_permitted_by_the_memory_stores";
const MEMBER: &str = "storage_tier::outages::a_member_that_loses_power_keeps_what_it_acknowledged";
const NAMES: &str = "storage_tier::outages::no_name_is_valid_before_its_content_is_persisted";
const LIES: &str = "storage_tier::outages::each_kind_of_omitted_sync_is_detected";
const CHECKPOINTS: &str =
    "storage_tier::outages::checkpoints_after_a_power_failure_are_what_the_memory_stores_allow";
const MEMBER_WITH_CHECKPOINTS: &str =
    "storage_tier::outages::a_member_with_checkpoints_keeps_what_it_acknowledged";
const NAMES_OF_CHECKPOINTS: &str =
    "storage_tier::outages::no_checkpoint_counts_before_it_is_complete";
const LIES_ABOUT_CHECKPOINTS: &str =
    "storage_tier::outages::each_kind_of_sync_of_a_checkpoint_is_needed";

/// Returns whether a path belongs to a kind of file or folder.
type PathFilter = fn(&str) -> bool;

/// RocksDB's `CURRENT` is not among them, because opening repairs it from `CURRENT-GENERATION`.
const SYNCED: [(&str, PathFilter); 7] = [
    ("files of the log", |path| path.ends_with(".raftlog")),
    ("the folder of the log", |path| path == "/log"),
    ("table files", |path| path.ends_with(".sst")),
    ("manifests", |path| path.contains("/MANIFEST")),
    ("folders of databases", |path| path.starts_with("/state/") && !path.contains('.')),
    ("the name of the generation", |path| path.contains("/CURRENT-GENERATION")),
    ("the folder of generations", |path| path == "/state"),
];
const SYNCED_OF_CHECKPOINTS: [(&str, PathFilter); 3] = [
    ("checkpoints", |path| path.contains("/checkpoint-")),
    ("the name of the checkpoint", |path| path.contains("/CURRENT-GENERATION")),
    ("the folder of checkpoints", |path| path == "/state"),
];
/// Enough that each of a few names that changed together survives alone at least once.
const IMAGES_OF_A_NAME: usize = 6;
const PHASES_OF_STORES: [&str; 10] = [
    "foundation",
    "opening",
    "begin",
    "append",
    "purge",
    "write",
    "flush",
    "restore",
    "switch",
    "closing",
];
const SEED: u64 = 0x0ff;
const FOLDERS: usize = 2;
const RUNS: usize = 3;
const IMAGES_OF_STORES: usize = 600;
const IMAGES_OF_MEMBER: usize = 150;
const IMAGES_UNTIL_NOTICED: usize = 200;
