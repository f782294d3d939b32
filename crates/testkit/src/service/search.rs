//! Runs the seeds of a test, some of them twice.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::builder::ServiceSim;
use super::finding::Finding;
use super::history::MISUSE;
use super::journal::{ESCAPE, Journal};
use super::names::ETCD;
use super::plan::ServicePlan;
use super::planning::draw_for_service;
use super::progress::ProgressLines;
use super::repetition::{self, DIFFERS, run_repeatedly};
use super::run::run;
use super::summary::{ServiceSummary, Totals};
use super::{shrink, system};
use crate::plan::{FaultClass, Level};
use crate::rng::{Purpose, Stream};
use crate::sim::{EnvVars, first_found};
use crate::violation::Violation;

impl ServiceSim {
    /// Runs all seeds.
    ///
    /// # Panics
    ///
    /// With the [`Finding`] as text if the test fails, and as [`Self::try_run`].
    #[track_caller]
    pub fn run(&self) -> ServiceSummary {
        match self.try_run() {
            Ok(summary) => summary,
            Err(finding) => panic!("{finding}"),
        }
    }

    /// Runs all seeds, up to the first that fails.
    ///
    /// # Errors
    ///
    /// The failure of the lowest seed, with a shrunk plan.
    ///
    /// # Panics
    ///
    /// If the build lacks [what a simulation needs](super#requirements), if an environment variable
    /// is invalid, if there are no seeds, if two machines have one name, or if a
    /// class of faults is only for actors.
    pub fn try_run(&self) -> Result<ServiceSummary, Box<Finding>> {
        self.validate();
        let Self { common, scenario, .. } = self;
        let variables = EnvVars::of_process(|text| ServicePlan::from_json(text, scenario));
        let chosen = variables.plan.as_ref().map(|_| 0..1).or(variables.seeds);
        let seeds = chosen.clone().unwrap_or(common.seeds.clone());
        assert!(!seeds.is_empty(), "the range of seeds {seeds:?} is empty");
        let totals = Mutex::new(Totals::new(self));
        let progress = ProgressLines::new();
        let failed = first_found(common.threads, seeds.clone(), |seed| {
            let drawn = || ServicePlan::draw(seed, scenario, &common.faults, common.run_for);
            let plan = variables.plan.clone().unwrap_or_else(drawn);
            let journal = match (seed - seeds.start).is_multiple_of(REPEATED_EVERY) {
                true => run_repeatedly(scenario, &plan),
                false => run(scenario, &plan, false),
            };
            totals.lock().add(&journal);
            let done = totals.lock().summary.seeds;
            if journal.violation.is_none() {
                let count = seeds.end - seeds.start;
                let name = &common.name;
                progress.show(format_args!("{name}: {done} of {count} seeds; seed {seed} passed"));
            }
            journal.violation.is_some().then_some((plan, journal))
        });
        if let Some((plan, journal)) = failed {
            return Err(self.report(plan, journal, !variables.leave_as_found).into());
        }
        let totals = totals.into_inner();
        let is_replay = chosen.is_some_and(|seeds| seeds.end - seeds.start == 1);
        match totals.shortfall(self).filter(|_| !is_replay) {
            Some(text) => Err(Finding::of_all_seeds(&common.name, text).into()),
            None => Ok(totals.summary),
        }
    }

    pub(crate) fn validate(&self) {
        system::assert_supported(self.scenario.script.is_none());
        let mut names = BTreeSet::from([self.scenario.name.to_lowercase()]);
        let etcd = self.scenario.has_etcd.then(|| ETCD.to_owned());
        for name in self.scenario.machines().map(|(name, ..)| name).chain(etcd) {
            assert!(names.insert(name.to_lowercase()), "the host name {name:?} is used twice");
        }
        let mut random = Stream::new(0, Purpose::Faults, 0, 0);
        for class in FaultClass::all() {
            let is_set = self.common.faults.fixed_level(class).is_some_and(|it| it != Level::Off);
            let exists = class == FaultClass::Outages
                || draw_for_service(class, &self.scenario, &mut random).is_some();
            assert!(exists || !is_set, "only simulations of actors have `FaultClass::{class:?}`");
        }
        // The first runtime of a process sets up values that all share.
        drop(
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .map(tokio::runtime::Runtime::shutdown_background),
        );
    }

    fn report(&self, plan: ServicePlan, mut journal: Journal, may_shrink: bool) -> Finding {
        let is_of_service = |journal: &Journal| {
            let checker = journal.violation.as_ref().map(|violation| violation.checker);
            !journal.is_abandoned && !matches!(checker, None | Some(ESCAPE | MISUSE | DIFFERS))
        };
        if is_of_service(&journal) && journal.trace.is_none() {
            let again = run_repeatedly(&self.scenario, &plan);
            match (&mut journal.violation, &again.violation) {
                (Some(first), None) => {
                    let text = repetition::explain_single_failure(&again, &first.detail);
                    *first = Violation::new(DIFFERS, text);
                }
                _ => journal = again,
            }
        }
        let mut smallest = shrink::Smallest { plan: plan.clone(), journal, runs: 0 };
        if may_shrink && is_of_service(&smallest.journal) {
            smallest = shrink::shrink(self, smallest);
        }
        Finding::of_run(&self.common, &plan, smallest)
    }
}

/// One of so many seeds runs twice, beginning with the first.
const REPEATED_EVERY: u64 = 16;
