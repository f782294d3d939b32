//! Reduces a plan for as long as it fails in the same way.

use std::time::{Duration, Instant};

use super::builder::ServiceSim;
use super::exits::EXIT;
use super::journal::{Journal, PANIC};
use super::plan::{PlannedFault, ServicePlan};
use super::progress::{self, ProgressLines};
use super::run::run;
use crate::rng::split_mix;
use crate::sim::first_found;

pub(super) struct Smallest {
    pub(super) plan: ServicePlan,
    pub(super) journal: Journal,
    pub(super) runs: u64,
}

struct PlanSearch<'a> {
    sim: &'a ServiceSim,
    best: Smallest,
    began: Instant,
    progress: ProgressLines,
}

pub(super) fn shrink(sim: &ServiceSim, best: Smallest) -> Smallest {
    let seed = best.plan.seed;
    let headline = best.journal.violation.as_ref().map_or("", |it| it.headline());
    progress::print(format_args!(
        "{}: seed {seed} fails, and is shrunk: {headline}",
        sim.common.name
    ));
    let progress = ProgressLines::new();
    let mut search = PlanSearch { sim, best, progress, began: Instant::now() };
    search.accepts(|plan| vec![ServicePlan { outage: None, ..plan.clone() }], 1);
    // Without a fault the rest of a run differs, so a small plan often needs other noise.
    search.remove_faults(0, 1);
    search.remove_faults(1, 4);
    if search.best.plan.faults.len() > FEW_FAULTS {
        // A rare bug may need no fault, but only the time that the faults have added to the run.
        let end_ms = search.best.journal.timeline.end / 1_000_000;
        let duration_ms = u32::try_from(end_ms).unwrap_or(u32::MAX);
        let calm = ServicePlan { faults: Vec::new(), duration_ms, ..search.best.plan.clone() };
        search.accepts(|_| vec![calm.clone()], 8);
    }
    search.remove_faults(FEW_FAULTS, 16);
    // A final check could fail for another cause if the clients do less.
    let may_do_less = (sim.scenario.end.is_empty() && sim.scenario.survivor_checks.is_empty())
        || search.best.journal.timeline.healed.is_none()
        || search.best.journal.violation.as_ref().is_some_and(|it| !it.calls.is_empty());
    while may_do_less && search.accepts(shorter, 2) {}
    let replicas = *sim.scenario.replica_counts.start();
    search.accepts(|plan| vec![ServicePlan { replicas, ..plan.clone() }], 2);
    let fewer_clients = |plan: &ServicePlan| {
        vec![ServicePlan { clients: plan.clients.div_ceil(2), ..plan.clone() }]
    };
    while may_do_less && search.accepts(fewer_clients, 2) {}
    // Only a traced run has the events of the store.
    let traced = run(&sim.scenario, &search.best.plan, true);
    if kind_of_failure(&traced) == kind_of_failure(&search.best.journal) {
        search.best.journal = traced;
    }
    search.best
}

impl PlanSearch<'_> {
    /// Removes faults until only `enough` are left, or until no smaller plan fails.
    fn remove_faults(&mut self, enough: usize, noises: u64) {
        while self.best.plan.faults.len() > enough && self.accepts(fewer_faults, noises) {}
    }

    /// Continues with the first candidate that fails with one of so many `noises`.
    fn accepts(
        &mut self,
        candidates: impl Fn(&ServicePlan) -> Vec<ServicePlan>,
        noises: u64,
    ) -> bool {
        let mut plans = candidates(&self.best.plan);
        plans.retain(|plan| *plan != self.best.plan);
        let count = plans.len() as u64;
        let runs = (count * noises).min(RUNS_MAX - self.best.runs);
        let wanted = kind_of_failure(&self.best.journal);
        let found = first_found(self.sim.common.threads, 0..runs, |number| {
            let mut plan = plans[(number % count) as usize].clone();
            if number >= count {
                plan.noise = split_mix(plan.noise ^ number ^ noises << 32);
            }
            let has_time = self.began.elapsed() < self.sim.shrink_timeout;
            let journal = has_time.then(|| run(&self.sim.scenario, &plan, false))?;
            let runs = self.best.runs + number + 1;
            let name = &plan.name;
            let left = self.best.plan.fault_count();
            self.progress.show(format_args!("{name}: {left} faults are left after {runs} runs"));
            (kind_of_failure(&journal) == wanted).then_some(Smallest { plan, journal, runs })
        });
        self.best.runs += runs;
        found.map(|found| self.best = found).is_some()
    }
}

/// Returns the checker, and the location of a panic or an exit.
fn kind_of_failure(journal: &Journal) -> Option<(&'static str, Option<&str>)> {
    let violation = journal.violation.as_ref()?;
    Some((
        violation.checker,
        violation.detail.lines().last().filter(|_| [PANIC, EXIT].contains(&violation.checker)),
    ))
}

/// Returns plans without some faults, the smallest first.
fn fewer_faults(plan: &ServicePlan) -> Vec<ServicePlan> {
    let faults = &plan.faults;
    let mut lists: Vec<Vec<PlannedFault>> = vec![Vec::new()];
    let mut size = faults.len();
    while size > 1 {
        size = size.div_ceil(2);
        for start in (0..faults.len()).step_by(size).rev() {
            lists.push([&faults[..start], &faults[faults.len().min(start + size)..]].concat());
        }
    }
    lists.into_iter().map(|faults| ServicePlan { faults, ..plan.clone() }).collect()
}

/// Returns plans that end earlier, whose faults begin earlier, or that have a shorter fault.
fn shorter(plan: &ServicePlan) -> Vec<ServicePlan> {
    let half = |ms: u32| (ms / 2).max(ms.min(SHORT_MS));
    let last = plan.faults.iter().map(|fault| fault.at_ms + SHORT_MS).max().unwrap_or(0);
    let duration_ms = half(plan.duration_ms).max(last).min(plan.duration_ms);
    let first = plan.faults.iter().map(|fault| fault.at_ms).min().unwrap_or(0);
    let mut earlier = plan.clone();
    earlier.faults.iter_mut().for_each(|fault| fault.at_ms -= first - half(first));
    earlier.duration_ms = plan.duration_ms.saturating_sub(first - half(first));
    let briefer = (0..plan.faults.len()).map(|index| {
        let mut plan = plan.clone();
        plan.faults[index].lasting_ms = half(plan.faults[index].lasting_ms);
        plan
    });
    [ServicePlan { duration_ms, ..plan.clone() }, earlier].into_iter().chain(briefer).collect()
}

/// A reader can follow so many, so a smaller plan is not worth many more runs.
const FEW_FAULTS: usize = 3;

/// Times are not reduced below this.
const SHORT_MS: u32 = 1_000;

const RUNS_MAX: u64 = 1_000;
pub(super) const TIME_MAX: Duration = Duration::from_mins(5);
