//! The record of a member's repairs, from which its log, its metrics and its problems report them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_storage::Repair;
use quorate_transport::events::defer;
use tracing::{Level, warn};

use crate::operation::metrics::page::Page;
use crate::operation::problems::Problem;

/// The repairs since a member was opened. A handle: clones share one record.
#[derive(Clone, Default, Debug)]
pub(crate) struct Repairs(Arc<Mutex<Record>>);

#[derive(Default, Debug)]
struct Record {
    count: u64,
    /// The newest repairs with their times, oldest first.
    newest: VecDeque<(Instant, Repair)>,
}

impl Repairs {
    /// Records a repair, and logs it.
    pub(crate) fn note(&self, repair: Repair) {
        let file = repair.path.display().to_string();
        let remedy = repair.remedy.name();
        let text = repair.to_string();
        defer(Level::WARN, move || warn!(%file, remedy, "{text}"));
        let mut record = self.0.lock();
        record.count += 1;
        if record.newest.len() == KEPT_MAX {
            record.newest.pop_front();
        }
        record.newest.push_back((Instant::now(), repair));
    }

    /// Returns the number of all repairs.
    pub(crate) fn count(&self) -> u64 {
        self.0.lock().count
    }

    /// Returns the newest repairs, oldest first.
    pub(crate) fn newest(&self) -> Vec<Repair> {
        self.0.lock().newest.iter().map(|(_, repair)| repair.clone()).collect()
    }

    /// Returns the recent repairs as problems.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let record = self.0.lock();
        let recent = record.newest.iter().filter(|(at, _)| at.elapsed() < PROBLEM_DURATION);
        recent.map(|(_, repair)| Problem::Repaired(repair.clone())).collect()
    }
}

/// Adds the metrics of `count` repairs, of which `newest` are known.
pub(crate) fn render(count: u64, newest: &[Repair], text: &mut Page) {
    text.count("quorate_repairs_total", "repairs of damaged files", count);
    let name = "quorate_repaired_file";
    text.head(name, "gauge", "files of the latest repairs, with the number of their repairs");
    let labels = |repair: &Repair| {
        let file = repair.path.to_string_lossy();
        let file = file.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        format!("file=\"{file}\",remedy=\"{}\"", repair.remedy.name())
    };
    let mut all: Vec<String> = newest.iter().map(labels).collect();
    all.sort();
    for same in all.chunk_by(|one, other| one == other) {
        text.sample(name, &same[0], same.len());
    }
}

/// Limits memory and the labels of the metric. A disk with more repairs is failing.
const KEPT_MAX: usize = 16;

/// How long a repair counts as a problem: longer than the interval of any monitoring.
const PROBLEM_DURATION: Duration = Duration::from_secs(600);
