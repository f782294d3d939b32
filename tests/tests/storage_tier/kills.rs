//! Tests of both stores in a child process that is killed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use quorate_storage::StorageError;
use quorate_storage::raft_engine_log::DiskHook;
use quorate_types::SplitMix64;
use tempfile::TempDir;

use super::points::{Point, Watch};
use super::process::{Child, Conditions, end_after, is_child, planned, say, wait_for_the_end};
use super::store_run::try_again;
use super::stores::{StoreContent, open_engine, open_log};
use super::stream::{Member, Step};
use super::verdict::{FolderContent, SurvivalCounts, judge};
use crate::sampling;

#[test]
fn the_state_after_a_kill_is_permitted_by_the_memory_stores() {
    if is_child(NAME) {
        return live();
    }
    let summary = Mutex::new(Summary::default());
    thread::scope(|scope| {
        for worker in 0..WORKERS {
            let summary = &summary;
            scope.spawn(move || kill_again_and_again(worker, summary));
        }
    });
    kill_at_rare_points(&summary);
    let summary = summary.into_inner().expect("no worker panicked");
    println!("{}", summary.text());
    assert!(summary.kills >= KILLS_MIN || !sampling::is_whole(), "{} kills", summary.kills);
    for point in Point::NAMED {
        let count = summary.by_point.get(&point).copied().unwrap_or(0);
        assert!(count >= POINT_KILLS_MIN, "{point:?} was reached {count} times");
    }
}

/// Results of a number of kills.
#[derive(Default)]
struct Summary {
    kills: usize,
    calls: usize,
    by_point: BTreeMap<Point, usize>,
    log: SurvivalCounts,
    engine: SurvivalCounts,
}

impl Summary {
    fn text(&self) -> String {
        let points = self.by_point.iter().map(|(point, count)| format!("{point:?} {count}"));
        let points = points.collect::<Vec<_>>().join(", ");
        format!(
            "{} kills after {} calls ({points}); unsynced log: {}; unflushed state: {}",
            self.kills,
            self.calls,
            self.log.text(),
            self.engine.text()
        )
    }
}

fn kill_again_and_again(worker: u64, summary: &Mutex<Summary>) {
    let mut random = SplitMix64::new(SEED + worker);
    for folder_number in sampling::seeds(0..FOLDERS) {
        let first = (worker * FOLDERS + folder_number) * RUNS;
        // Three of five runs end at a named point, the next one in turn.
        let points = (first..first + RUNS).map(|turn| match turn % 5 {
            0 | 2 => Point::Random,
            _ => Point::NAMED[usize::try_from(turn).expect("small") % Point::NAMED.len()],
        });
        kill_in_new_folder(points, &mut random, summary);
    }
}

/// Kills at each point until it was reached often enough. Whether a run reaches its point depends
/// on what the earlier kills left, and so on the machine.
fn kill_at_rare_points(summary: &Mutex<Summary>) {
    let mut random = SplitMix64::new(SEED + WORKERS);
    for point in Point::NAMED {
        let count = || summary.lock().expect("no worker panicked").by_point.get(&point).copied();
        let begun = Instant::now();
        while count() < Some(POINT_KILLS_MIN) && begun.elapsed() < TIMEOUT {
            kill_in_new_folder([point; POINT_KILLS_MIN], &mut random, summary);
        }
    }
}

/// Kills one child at each of the points, and checks their common folder after each kill.
fn kill_in_new_folder(
    points: impl IntoIterator<Item = Point>,
    random: &mut SplitMix64,
    summary: &Mutex<Summary>,
) {
    let folder = TempDir::new().expect("a temporary folder");
    let mut held = StoreContent::default();
    for point in points {
        let plan = Plan {
            folder: folder.path().to_owned(),
            seed: random.draw(),
            point,
            times: 1 + random.below(point.times_max()),
        };
        let end = plan.kill_one(random, summary);
        let found = plan.check(&held, end.done);
        let mut summary = summary.lock().expect("no worker panicked");
        summary.log.count(found.log);
        summary.engine.count(found.engine);
        held = found.held;
    }
}

/// One run of a child.
pub(crate) struct Plan {
    pub(crate) folder: PathBuf,
    pub(crate) seed: u64,
    pub(crate) point: Point,
    /// Which arrival at the point counts.
    pub(crate) times: u64,
}

/// The end of a run.
struct End {
    /// Number of calls that returned.
    done: usize,
    /// Point of the kill.
    point: Point,
}

impl Plan {
    /// Starts the child.
    pub(crate) fn start(&self, conditions: &Conditions) -> Child {
        let plan = [
            ("FOLDER", self.folder.display().to_string()),
            ("SEED", self.seed.to_string()),
            ("POINT", format!("{:?}", self.point)),
            ("TIMES", self.times.to_string()),
        ];
        Child::start(NAME, &plan, conditions)
    }

    /// Runs and kills a child, and sometimes further ones that repair the folder.
    fn kill_one(&self, random: &mut SplitMix64, summary: &Mutex<Summary>) -> End {
        let end = self.live_and_be_killed(random);
        let mut kills = vec![end.point];
        while random.below(4) == 0 {
            let folder = self.folder.clone();
            let repair = Self { folder, point: Point::Opening, times: 1, ..*self };
            let end = repair.live_and_be_killed(random);
            assert_eq!(end.done, 0, "a child that is to be killed while opening does no more");
            kills.push(end.point);
        }
        let mut summary = summary.lock().expect("no worker panicked");
        summary.kills += kills.len();
        for point in kills {
            *summary.by_point.entry(point).or_default() += 1;
        }
        summary.calls += end.done;
        end
    }

    fn live_and_be_killed(&self, random: &mut SplitMix64) -> End {
        let mut child = self.start(&Conditions::default());
        let mut done = 0;
        let mut point = Point::Random;
        let calls_max = random.below(CALLS_BEFORE_KILL_MAX);
        let mut wait_us = random.below(RANDOM_KILL_US_MAX);
        loop {
            let line = child.line();
            match line.as_deref().unwrap_or("ended") {
                "done" => done += 1,
                "at" => {
                    point = self.point;
                    wait_us = random.below(self.point.duration_us().max(1));
                    break;
                }
                "end" => break,
                line if line.starts_with("failed") => panic!("seed {}: {line}", self.seed),
                "ended" => panic!("seed {}: the child ended before it was killed", self.seed),
                _ => {}
            }
            if self.point == Point::Random && done as u64 > calls_max {
                break;
            }
        }
        thread::sleep(Duration::from_micros(wait_us));
        child.kill();
        while let Some(line) = child.line() {
            done += usize::from(line == "done");
            assert!(!line.starts_with("failed"), "seed {}: {line}", self.seed);
        }
        if self.point == Point::RestoreSwitch {
            // The pipe that informed the child of its arrival at the point.
            let _ = fs::remove_file(switch_pipe(&self.folder));
        }
        End { done, point }
    }

    /// Opens the folder and compares its content with what the in-memory stores permit after `done`
    /// calls.
    pub(crate) fn check(&self, before: &StoreContent, done: usize) -> FolderContent {
        let context = format!("seed {}, {:?} for the {}. time", self.seed, self.point, self.times);
        let steps = Member::steps(self.seed, before, done + 1);
        judge(&self.folder, before, &steps, done)
            .unwrap_or_else(|finding| panic!("{context}: {finding}; {}", self.keep()))
    }

    /// Keeps the folder of a failure from being removed; returns its path.
    fn keep(&self) -> String {
        let kept = self.folder.with_extension("failed");
        match fs::rename(&self.folder, &kept) {
            Ok(()) => format!("the folder is kept as {}", kept.display()),
            Err(error) => format!("the folder is not kept: {error}"),
        }
    }
}

/// Runs the child: opens the stores and makes call after call, reporting each that returned.
fn live() {
    let folder = PathBuf::from(planned("FOLDER"));
    let seed = planned("SEED").parse().expect("a number");
    let times = planned("TIMES").parse().expect("a number");
    let watch = Arc::new(Watch::new(Point::named(&planned("POINT")), times));
    end_after(CHILD_TIME_MAX);
    say("");
    if let Err(error) = live_until_killed(&folder, seed, &watch) {
        say(&format!("failed {error:?}"));
    }
    wait_for_the_end();
}

fn live_until_killed(folder: &Path, seed: u64, watch: &Arc<Watch>) -> Result<(), StorageError> {
    watch.at(Point::Opening);
    let mut log = open_log(folder, Some(Arc::clone(watch) as Arc<dyn DiskHook>))?;
    watch.at(Point::LogOpened);
    let engine = open_engine(folder)?;
    if watch.point() == Point::Opening {
        wait_for_the_end();
    }
    watch.at(Point::Opened);
    let mut member = Member::new(seed, &StoreContent::of(&log, &engine)?);
    if watch.point() == Point::RestoreSwitch {
        watch_the_switch(folder, watch);
    }
    for _ in 0..CALLS_MAX {
        let step = member.next();
        match step {
            Step::Flush => {
                watch.at(Point::BeforeFlush);
                watch.at(Point::Flush);
            }
            Step::Restore(_) => watch.at(Point::RestoreCommit),
            _ => {}
        }
        let result = step.run(&mut log, &engine, &|| watch.at(Point::RestoreHalf));
        if watch.point() == Point::RestoreSwitch && result.is_err() {
            // The file of the switch is a pipe, which cannot be synced.
            wait_for_the_end();
        }
        result.inspect_err(|_| try_again(&step, &mut log, &engine))?;
        match step {
            Step::Flush => watch.at(Point::Flushed),
            Step::Restore(_) => watch.at(Point::Restored),
            Step::Write(_) => {}
            _ => watch.at(Point::LogReturned),
        }
        say("done");
    }
    say("end");
    Ok(())
}

/// Creates a pipe in place of the draft file that will name the engine's new content: opening it
/// blocks until the other end is opened, which shows that the new content is complete and the old
/// one is still in force.
fn watch_the_switch(folder: &Path, watch: &Arc<Watch>) {
    let pipe = switch_pipe(folder);
    let made = Command::new("mkfifo").arg(&pipe).status().expect("mkfifo can be run");
    assert!(made.success(), "no pipe at {}", pipe.display());
    let watch = Arc::clone(watch);
    thread::spawn(move || {
        let _open = File::open(pipe);
        watch.at(Point::RestoreSwitch);
    });
}

fn switch_pipe(folder: &Path) -> PathBuf {
    folder.join("state").join("CURRENT-GENERATION.new")
}

const NAME: &str = "storage_tier::kills::the_state_after_a_kill_is_permitted_by_the_memory_stores";
const SEED: u64 = 0x7157;
const WORKERS: u64 = 2;
const FOLDERS: u64 = 8;
const RUNS: u64 = 13;
const KILLS_MIN: usize = 200;
const POINT_KILLS_MIN: usize = 2;
/// Time for further kills at a point that was reached too rarely.
const TIMEOUT: Duration = Duration::from_mins(2);
/// A child that does not reach its point within this number of calls ends there.
const CALLS_MAX: usize = 600;
const CHILD_TIME_MAX: Duration = Duration::from_secs(60);
const CALLS_BEFORE_KILL_MAX: u64 = 120;
const RANDOM_KILL_US_MAX: u64 = 4_000;
