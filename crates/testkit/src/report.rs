//! Results of a run.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Instant;

use crate::counts::Counts;
use crate::timeline::Timeline;
use crate::violation::Violation;

/// Result of a run that broke no promise.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// Seed that its plan was created from.
    pub seed: u64,
    /// Hash over all events: equal for equal plans.
    pub trace_hash: u64,
    /// The hash after every 1,024 events, to find where two runs diverge.
    pub checkpoints: Vec<u64>,
    /// Number of events.
    pub events: u64,
    /// Duration of the run in virtual time.
    pub virtual_time: Duration,
    /// Counters of what happened.
    pub counts: Counts,
    /// Number of calls with each feature that a store responded to, or that were refused for each
    /// cause, by the names in [`SURFACE`](crate::coverage::SURFACE).
    pub features: BTreeMap<&'static str, u64>,
    /// The newest lines of the trace, if requested.
    pub lines: Vec<String>,
    /// The timeline, if requested.
    pub timeline: Option<Box<Timeline>>,
}

/// Result of a run that broke a promise.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("seed {seed} at {at:?}: {violation}")]
pub struct Failure {
    /// Seed that its plan was created from.
    pub seed: u64,
    /// The broken promise.
    pub violation: Violation,
    /// Virtual time of the violation.
    pub at: Instant,
    /// The events before the violation, oldest first.
    pub lines: Vec<String>,
    /// The timeline, if requested.
    pub timeline: Option<Box<Timeline>>,
}

impl Failure {
    /// Returns a report for people: one line that says what went wrong, then the found and the
    /// expected values, then the checker and the time.
    pub fn report(&self) -> String {
        let Violation { checker, detail, location, .. } = &self.violation;
        let location = location.map_or(String::new(), |location| format!(" at {location}"));
        let seconds = (self.at - Instant::ZERO).as_secs_f64();
        let found = match self.violation.promise() {
            Some(_) => format!("{detail}\n"),
            // The first line already contains it.
            None => detail.split_once('\n').map_or(String::new(), |(_, rest)| format!("{rest}\n")),
        };
        format!(
            "{}\n{found}Found by `{checker}`{location}, {seconds:.3} s after the start of seed {}.",
            self.violation.headline(),
            self.seed
        )
    }

    /// Returns `false`: the same run fails again.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: the result of a check is certain.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}
