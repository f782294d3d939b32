//! Results of a simulation.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::counts::Counts;
use crate::plan::{Plan, PlannedActors};
use crate::report::Failure;

/// Result of a simulation in which no promise was broken. If actors held locks, its text says how
/// often a holder lost its lock, and warns if none did.
#[derive(Clone, PartialEq, Debug)]
pub struct Summary {
    /// Name of the simulation.
    pub name: String,
    /// Number of seeds.
    pub seeds: u64,
    /// Total duration of the runs: virtual time, or real time for live members.
    pub time: Duration,
    /// Counters of what happened in simulated runs.
    pub counts: Counts,
    /// Number of faults.
    pub faults: u64,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, seeds, time, faults, counts } = self;
        let minutes = time.as_secs_f64() / 60.0;
        write!(
            f,
            "{name}: {seeds} seeds, {minutes:.1} minutes, {faults} faults, no promise broken"
        )?;
        match (counts.locks_lost, counts.locks_held) {
            (_, 0) => Ok(()),
            (0, held) => write!(
                f,
                "\nwarning: no holder lost its lock (0 of {held}), so that case is untested; use \
                 `FaultClass::ActorStalls`, more seeds or shorter leases"
            ),
            (lost, held) => write!(f, "; a holder lost its lock {lost} times of {held}"),
        }
    }
}

/// A broken promise that a simulation found.
#[derive(Clone, PartialEq, Debug)]
pub struct Found {
    /// Name of the simulation.
    pub name: String,
    /// The failure of the smallest plan that was found.
    pub failure: Failure,
    /// The smallest plan.
    pub plan: Plan,
    /// The original plan of the seed.
    pub full_plan: Plan,
    /// Number of runs used for shrinking; 0 if the plan was not shrunk.
    pub shrink_runs: u64,
    /// Folder with plan, timeline and history, if they were written.
    pub folder: Option<PathBuf>,
    /// Why they could not be written, if that failed.
    pub export_error: Option<String>,
}

impl Found {
    /// Returns `false`: the same run fails again.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: the result of a check is certain.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, failure, plan, full_plan, .. } = self;
        writeln!(f, "{name}: {}", failure.report())?;
        write!(f, "Run again with QUORATE_SEED={}", failure.seed)?;
        if let Some(folder) = &self.folder {
            let folder = folder.display();
            write!(f, ", or the small plan with QUORATE_PLAN={folder}/plan.json")?;
            write!(f, "\nTimeline: {folder}/timeline.html")?;
        }
        if self.shrink_runs > 0 {
            let from = full_plan.faults.len();
            let to = plan.faults.len();
            let runs = self.shrink_runs;
            write!(f, "\nShrunk in {runs} runs: {to} faults of {from} are needed")?;
            if let Some(PlannedActors { numbers, lasting }) = &plan.actors {
                let count = numbers.len();
                let seconds = lasting.as_secs_f64();
                write!(f, ", and {count} actors for {seconds:.3} s")?;
            }
        }
        if let Some(timeline) = &failure.timeline {
            write!(f, "\n\n{}", timeline.to_text().trim_end())?;
        }
        match &self.export_error {
            Some(error) => write!(f, "\nThe export failed: {error}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Found {}
