//! Runs a simulation, seed after seed, and shrinks what it finds.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use quorate_types::Instant;

use super::builder::Sim;
use super::outcome::{Found, Summary};
use super::traits::Shape;
use super::{EnvVars, first_found};
use crate::actors::record::RunHistory;
use crate::counts::Counts;
use crate::export;
use crate::live::{Live, run_live};
use crate::panics::quietly;
use crate::plan::{Plan, PlannedActors, actor_stalls};
use crate::report::{Failure, Report};
use crate::rng::{Purpose, Stream};
use crate::runner::{Options, run_script};
use crate::shrink::{Budget, shrink};
use crate::violation::Violation;

impl Sim {
    /// Runs all seeds.
    ///
    /// # Panics
    ///
    /// Panics with the [`Found`] as text if a promise was broken. Panics if an environment variable
    /// has an invalid value.
    pub fn run(&self) -> Summary {
        match self.try_run() {
            Ok(summary) => summary,
            Err(found) => panic!("{found}"),
        }
    }

    /// Runs all seeds, up to the first that breaks a promise.
    ///
    /// # Errors
    ///
    /// Returns the broken promise of the lowest failing seed among those that ran, with a shrunk
    /// plan.
    ///
    /// # Panics
    ///
    /// Panics if an environment variable has an invalid value.
    pub fn try_run(&self) -> Result<Summary, Box<Found>> {
        let wishes = EnvVars::of_process(|text| Plan::from_json(text).map_err(|it| it.to_string()));
        let (summary, failed) = match (&self.live, &wishes.plan) {
            (Some(live), _) => self.run_live(live, &wishes),
            (None, Some(plan)) => self.run_plans(0..1, |_| plan.clone()),
            (None, None) => {
                let seeds = wishes.seeds.clone().unwrap_or(self.seeds.clone());
                self.run_plans(seeds, |seed| self.plan(seed))
            }
        };
        match failed {
            None => Ok(summary),
            Some((plan, failure)) => {
                let keep = wishes.leave_as_found
                    || self.live.is_some()
                    || failure.violation.checker == NOT_REACHED;
                Err(Box::new(self.found(plan, failure, keep)))
            }
        }
    }

    /// Returns the plan of a seed.
    pub(crate) fn plan(&self, seed: u64) -> Plan {
        let nodes = self.nodes.draw(seed);
        let options = Options {
            members: Some(nodes),
            duration: Some(self.run_for),
            faults: match self.script.audit {
                Some(_) => self.faults.clone(),
                // Other actors need members that stay in the cluster.
                None => self.faults.clone().with_fixed_members(),
            },
            ..Options::default()
        };
        let mut plan = Plan::from_seed(seed, &options);
        let shape = Shape { nodes, duration: self.run_for };
        let mut stream = Stream::new(seed, Purpose::Workload, 0, 0);
        plan.operations =
            self.workload.as_ref().map_or(Vec::new(), |w| w.operations(&shape, &mut stream));
        // Users' actors have their own watches.
        plan.watches.clear();
        for (number, nemesis) in (0..).zip(&self.nemeses) {
            let mut stream = Stream::new(seed, Purpose::Nemesis, number, 0);
            plan.faults.extend(nemesis.faults(&shape, &mut stream));
        }
        plan.faults.extend(actor_stalls(&plan, self.script.actors.len(), &self.faults));
        plan.operations.sort_by_key(|operation| operation.at);
        plan.faults.sort_by_key(|fault| fault.at);
        plan
    }

    /// Runs one plan; also returns what the actors did.
    pub(crate) fn play(
        &self,
        plan: &Plan,
        timeline: bool,
    ) -> (Result<Report, Box<Failure>>, RunHistory) {
        let options = Options { timeline, ..Options::default() };
        run_script(plan, &options, &self.script, &self.checkers)
    }

    /// Runs the plans of some numbers in parallel, up to the first that fails.
    fn run_plans(
        &self,
        numbers: Range<u64>,
        plan: impl Fn(u64) -> Plan + Sync,
    ) -> (Summary, Option<(Plan, Box<Failure>)>) {
        let summary = Mutex::new(self.summary());
        let unused = Mutex::new(self.checkers.clone());
        let failed = first_found(self.threads, numbers.clone(), |number| {
            let plan = plan(number);
            let (report, history) = match self.play(&plan, false) {
                (Ok(report), history) => (report, history),
                (Err(failure), _) => return Some((plan, failure)),
            };
            unused.lock().ok()?.retain(|checker| !checker.applies_to(&history));
            let mut summary = summary.lock().ok()?;
            summary.seeds += 1;
            summary.time += report.virtual_time;
            summary.counts.add(&report.counts);
            None
        });
        let mut summary = summary.into_inner().expect("panics of runs are caught in them");
        summary.faults = summary.counts.faults();
        let failed = failed.or_else(|| {
            let name = unused
                .into_inner()
                .ok()
                .filter(|_| summary.seeds > 1 && numbers == self.seeds)?
                .first()?
                .name();
            let violation =
                Violation::new(NOT_REACHED, format!("No seed has anything for `{name}` to check."));
            let seed = numbers.start;
            let failure =
                Failure { seed, violation, at: Instant::ZERO, lines: Vec::new(), timeline: None };
            Some((plan(seed), Box::new(failure)))
        });
        (summary, failed)
    }

    fn run_live(&self, live: &Live, wishes: &EnvVars) -> (Summary, Option<(Plan, Box<Failure>)>) {
        let mut summary = self.summary();
        let plans: Vec<Plan> = match &wishes.plan {
            Some(plan) => vec![plan.clone()],
            None => {
                let seeds = wishes.seeds.clone().unwrap_or(self.seeds.clone());
                seeds.map(|seed| self.plan(seed)).collect()
            }
        };
        for plan in plans {
            let begun = std::time::Instant::now();
            let (result, history) = run_live(live, &plan, &self.script);
            let checked = result.and_then(|carried| {
                for checker in &self.checkers {
                    let named = |problem: String| Violation::new(checker.name(), problem);
                    checker.check(&history).map_err(named)?;
                }
                Ok(carried)
            });
            summary.time += begun.elapsed();
            match checked {
                Ok(carried) => {
                    summary.seeds += 1;
                    summary.faults += carried.done;
                }
                Err(violation) => {
                    let nanos = u64::try_from(begun.elapsed().as_nanos()).unwrap_or(u64::MAX);
                    let at = Instant::from_nanos(nanos);
                    let seed = plan.origin();
                    let lines = Vec::new();
                    let failure = Failure { seed, violation, at, lines, timeline: None };
                    return (summary, Some((plan, Box::new(failure))));
                }
            }
        }
        (summary, None)
    }

    fn summary(&self) -> Summary {
        let name = self.name.clone();
        let counts = Counts::default();
        Summary { name, seeds: 0, time: Duration::ZERO, counts, faults: 0 }
    }

    /// Shrinks the plan, unless `leave` is set, and exports it.
    fn found(&self, full_plan: Plan, failure: Box<Failure>, leave: bool) -> Found {
        let (plan, failure, shrink_runs) = if leave {
            (full_plan.clone(), failure, 0)
        } else {
            let numbers = (0..self.script.actors.len()).collect();
            let all = PlannedActors { numbers, lasting: PlannedActors::TO_THE_END };
            let actors = full_plan.actors.clone().or(Some(all));
            let plan = Plan { actors, ..full_plan.clone() };
            let mut small = quietly(|| {
                let runner = |plan: &Plan| self.play(plan, false).0;
                shrink(&plan, failure, &runner, Budget::default())
            });
            if small.plan.actors == plan.actors {
                small.plan.actors = full_plan.actors.clone();
            }
            (small.plan, small.failure, small.runs)
        };
        // One more run records the timeline and the history; live members would behave differently.
        let (again, history) = match self.live {
            None => quietly(|| self.play(&plan, true)),
            Some(_) => (Err(failure.clone()), RunHistory::default()),
        };
        let failure = *again.err().unwrap_or(failure);
        let mut found = Found {
            name: self.name.clone(),
            failure,
            plan,
            full_plan,
            shrink_runs,
            folder: None,
            export_error: None,
        };
        if let Some(folder) = &self.export {
            let folder = folder.join(format!("{}-seed-{}", self.name, found.failure.seed));
            match write_files(&folder, &found, &history) {
                Ok(()) => found.folder = Some(folder),
                Err((file, error)) => {
                    found.export_error = Some(format!("{}: {error}", file.display()));
                }
            }
        }
        found
    }
}

fn write_files(
    folder: &Path,
    found: &Found,
    history: &RunHistory,
) -> Result<(), (PathBuf, std::io::Error)> {
    std::fs::create_dir_all(folder).map_err(|error| (folder.to_owned(), error))?;
    let write = |name: &str, text: String| {
        let file = folder.join(name);
        std::fs::write(&file, text).map_err(|error| (file, error))
    };
    write("plan.json", found.plan.to_json())?;
    write("plan-full.json", found.full_plan.to_json())?;
    if let Some(timeline) = &found.failure.timeline {
        write("timeline.txt", timeline.to_text())?;
        write("timeline.html", timeline.to_html())?;
    }
    let calls = export::history(history);
    write("history.jsonl", calls.to_json_lines())?;
    write("history.edn", calls.to_edn())?;
    write("history.log", calls.to_log())
}

const NOT_REACHED: &str = "not-reached";
