//! What the seeds of a test have done, and what they have failed to test.

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use super::builder::ServiceSim;
use super::journal::Journal;
use crate::timeline::Outcome;

/// The result of a test of services that has passed.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ServiceSummary {
    /// The name of the simulation.
    pub name: String,
    /// The number of seeds.
    pub seeds: u64,
    /// The virtual time of all seeds.
    pub time: Duration,
    /// The number of faults.
    pub faults: u64,
    /// The number of HTTP calls and recorded operations.
    pub calls: u64,
    /// How many of them have succeeded.
    pub successful_calls: u64,
    /// The errors with which replicas and workers have ended under faults, and their counts.
    pub errors: BTreeMap<String, u64>,
}

#[derive(Default)]
pub(super) struct Totals {
    pub(super) summary: ServiceSummary,
    unreached: Vec<String>,
    completed: BTreeSet<TypeId>,
    attempts: BTreeMap<String, bool>,
}

impl Totals {
    pub(super) fn new(sim: &ServiceSim) -> Self {
        let summary = ServiceSummary { name: sim.common.name.clone(), ..Default::default() };
        Self { summary, unreached: sim.conditions.clone(), ..Self::default() }
    }

    pub(super) fn add(&mut self, journal: &Journal) {
        let timeline = &journal.timeline;
        let summary = &mut self.summary;
        summary.seeds += 1;
        summary.time += Duration::from_nanos(timeline.end);
        summary.faults += timeline.faults.len() as u64;
        summary.calls += timeline.calls.len() as u64;
        summary.successful_calls +=
            timeline.calls.iter().filter(|it| it.outcome == Outcome::Done).count() as u64;
        for error in &journal.errors {
            *summary.errors.entry(error.clone()).or_default() += 1;
        }
        for (goal, is_reached) in &journal.attempts {
            *self.attempts.entry(goal.clone()).or_default() |= is_reached;
        }
        self.unreached.retain(|text| !timeline.logs.iter().any(|line| line.text.contains(text)));
        self.completed.extend(journal.operations.iter().filter_map(|it| it.completed_type()));
    }

    /// Returns what the test has not tested, a line for each.
    pub(super) fn shortfall(&self, sim: &ServiceSim) -> Option<String> {
        let failed = self.attempts.iter().filter(|(_, it)| !**it).map(|(goal, _)| goal.clone());
        let inputs = sim.scenario.checks.iter().filter_map(|check| check.input);
        let unchecked = inputs.filter(|(id, _)| !self.completed.contains(id));
        failed
            .chain(
                unchecked.map(|(_, name)| format!("completed an operation of the type `{name}`")),
            )
            .chain(self.unreached.iter().map(|text| format!("reached {text:?}")))
            .map(|goal| format!("None of {} seeds has {goal}.", self.summary.seeds))
            .reduce(|text, line| text + "\n" + &line)
    }
}

impl fmt::Display for ServiceSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, seeds, faults, calls, successful_calls, .. } = self;
        let minutes = self.time.as_secs_f64() / 60.0;
        write!(f, "{name}: {seeds} seeds passed, {minutes:.1} minutes, {faults} faults, ")?;
        write!(f, "{successful_calls} of {calls} calls succeeded")?;
        let mut errors: Vec<_> = self.errors.iter().collect();
        errors.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        errors.truncate(ERRORS_SHOWN);
        errors.iter().try_for_each(|(error, count)| write!(f, "\n{count} restarts after: {error}"))
    }
}

const ERRORS_SHOWN: usize = 10;
