//! What the seeds of a test have done, and what they have failed to test.

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use super::builder::ServiceSim;
use super::journal::{JOURNAL, Journal};
use crate::timeline::{CallCounts, Outcome};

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
    /// What no seed has tested, such as "no claim expired".
    pub never: Vec<&'static str>,
    /// Whether the test has final checks, and all of them wait for the end of an outage.
    skips_survivors: bool,
    store_calls: u64,
}

/// A situation in which services have bugs. From `UnknownOutcome` on, they need a `Client`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Occurrence {
    Crash,
    OrderlyStop,
    TwoVersions,
    Rollback,
    LostVolume,
    NewLeader,
    NewRole,
    DuplicateRequest,
    LostResponse,
    FailedServer,
    UnknownOutcome,
    Conflict,
    LostLease,
    LostClaim,
    FailedHandler,
}

impl Occurrence {
    const ABSENCES: [(Self, &str); 15] = [
        (Self::Crash, "no process crashed"),
        (Self::OrderlyStop, "no process handled the signal to stop (see `service::signal`)"),
        (Self::TwoVersions, "no process ran as the new version (see `env.is_updated`)"),
        (Self::Rollback, "no update was rolled back"),
        (Self::LostVolume, "no volume was lost"),
        (Self::NewLeader, "no leader changed"),
        (Self::NewRole, "no role changed"),
        (Self::DuplicateRequest, "no request arrived twice at once"),
        (Self::LostResponse, "no response was lost"),
        (Self::FailedServer, "no mock was down, slow or hung for a call"),
        (Self::UnknownOutcome, "no write had an unknown outcome"),
        (Self::Conflict, "no transaction conflicted"),
        (Self::LostLease, "no lease expired while its process ran"),
        (Self::LostClaim, "no claim expired"),
        (Self::FailedHandler, "no job or tick failed"),
    ];

    pub(super) fn note(self) {
        JOURNAL.with_borrow_mut(|journal| journal.occurred.insert(self));
    }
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
        let is_visible = |it: Occurrence| !sim.scenario.has_etcd || it < Occurrence::UnknownOutcome;
        let never =
            Occurrence::ABSENCES.iter().filter(|it| is_visible(it.0)).map(|it| it.1).collect();
        let name = sim.common.name.clone();
        let skips_survivors =
            sim.scenario.survivor_checks.is_empty() && !sim.scenario.end.is_empty();
        let summary = ServiceSummary { name, never, skips_survivors, ..Default::default() };
        Self { summary, unreached: sim.conditions.clone(), ..Self::default() }
    }

    pub(super) fn add(&mut self, journal: &Journal) {
        let timeline = &journal.timeline;
        let summary = &mut self.summary;
        summary.seeds += 1;
        summary.time += Duration::from_nanos(timeline.end);
        summary.faults += timeline.faults.len() as u64;
        summary.calls += timeline.calls.len() as u64;
        let CallCounts { done, failed, unknown } = timeline.store_calls;
        summary.store_calls += (done + failed + unknown) as u64;
        summary.successful_calls +=
            timeline.calls.iter().filter(|it| it.outcome == Outcome::Done).count() as u64;
        for (_, text) in Occurrence::ABSENCES.iter().filter(|it| journal.occurred.contains(&it.0)) {
            summary.never.retain(|it| it != text);
        }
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
        if self.store_calls > 0 {
            write!(f, ", {} calls of the store", self.store_calls)?;
        }
        let mut never = self.never.clone();
        if self.skips_survivors {
            never.push("no check ran without a machine (see `check_survivors`)");
        }
        if !never.is_empty() {
            write!(f, "\nNot tested: {}.", never.join("; "))?;
        }
        for (error, count) in by_cause(&self.errors).into_iter().take(ERRORS_SHOWN) {
            write!(f, "\n{count} restarts after: {error}")?;
        }
        Ok(())
    }
}

/// Returns an example and the count of each cause, the most frequent first. Errors have one cause
/// if they differ only in words with digits, such as ids and revisions.
fn by_cause(errors: &BTreeMap<String, u64>) -> Vec<(&String, u64)> {
    let mut causes = BTreeMap::<Vec<&str>, (&String, u64)>::new();
    for (error, count) in errors {
        let has_digit = |word: &str| word.contains(|letter: char| letter.is_ascii_digit());
        let words = error.split(' ').filter(|word| !has_digit(word)).collect();
        causes.entry(words).or_insert((error, 0)).1 += count;
    }
    let mut causes = Vec::from_iter(causes.into_values());
    causes.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    causes
}

const ERRORS_SHOWN: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarts_are_counted_by_cause() {
        let errors = [("lease 1f is lost", 2), ("lease 2a is lost", 3), ("request timed out", 4)];
        let errors = errors.map(|(error, count)| (error.to_owned(), count)).into();
        let text = ServiceSummary { errors, ..ServiceSummary::default() }.to_string();
        let expected = "\n5 restarts after: lease 1f is lost\n4 restarts after: request timed out";
        assert!(text.ends_with(expected), "{text}");
    }
}
