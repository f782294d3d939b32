//! Shrinks failing plans: fewer faults, operations and watches, less noise, rounder numbers.
//!
//! All noise of a run comes from random streams that depend on a purpose, an entity and a counter,
//! so a plan without one fault or operation runs like the original until that one would have
//! mattered. Therefore removing parts one after another works well. Where many parts are removed at
//! once, a few other seeds of the noise are tried, too; the small plan still contains the seed that
//! it was created from.
//!
//! This code does not depend on the kinds of faults or requests: it removes parts from the lists of
//! a plan, and simplifies values in its JSON form. A change is kept if [`Plan::validate`] accepts
//! it and the run still breaks the same promise.

mod actors;
mod cluster_size;
mod lists;
mod noise;
mod values;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::oracle::consensus::hash_bytes;
use crate::plan::Plan;
use crate::report::{Failure, Report};

/// Limits on the cost of shrinking.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budget {
    /// Number of successive runs without a smaller plan after which shrinking ends. Default 2,000.
    pub idle_runs_max: u64,
    /// Largest number of runs. Default 20,000.
    pub runs_max: u64,
    /// Time after which no further run begins. Default 60 s. If this limit ends the search, the
    /// result depends on the speed of the machine; otherwise it does not.
    pub time_max: Duration,
}

impl Default for Budget {
    fn default() -> Self {
        Self { idle_runs_max: 2_000, runs_max: 20_000, time_max: Duration::from_secs(60) }
    }
}

/// Result of shrinking.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shrunk {
    /// The smallest plan found that breaks the same promise.
    pub plan: Plan,
    /// Its failure.
    pub failure: Box<Failure>,
    /// Number of runs.
    pub runs: u64,
    /// Number of runs that broke the same promise with a smaller plan than before.
    pub steps: u64,
}

/// Runs a plan in the way that the caller needs.
pub type Runner<'a> = dyn Fn(&Plan) -> Result<Report, Box<Failure>> + 'a;

/// Searches for the smallest plan that breaks the same promise as `plan`: the same checker must
/// find it; for a panic the text must be equal except for numbers, for a check of a test the
/// location in the code must be the same.
///
/// `failure` is the result of `runner` for `plan`. The result depends on nothing but the plan, the
/// runner and the budget.
///
/// ```
/// use quorate_testkit::shrink::{Budget, shrink};
/// use quorate_testkit::{Options, Plan, Sabotage, run_plan};
/// let options = Options { sabotage: Some(Sabotage::SkipApply), ..Options::default() };
/// let plan = Plan::from_seed(1, &options);
/// let failure = run_plan(&plan, &options).expect_err("a member that skips commands is found");
/// let shrunk = shrink(&plan, failure, &|plan| run_plan(plan, &options), Budget::default());
/// assert!(shrunk.plan.operations.len() <= plan.operations.len());
/// assert!(shrunk.plan.faults.len() <= plan.faults.len());
/// ```
pub fn shrink(plan: &Plan, failure: Box<Failure>, runner: &Runner<'_>, budget: Budget) -> Shrunk {
    let mut search = ShrinkSearch {
        runner,
        budget,
        begun: Instant::now(),
        plan: plan.clone(),
        failure,
        runs: 0,
        runs_at_step: 0,
        steps: 0,
        tried: BTreeSet::new(),
    };
    loop {
        let steps = search.steps;
        search.all_at_once();
        search.fewer_actors();
        search.cut_end();
        search.cut_start();
        search.calm_sections();
        search.smaller_limits();
        search.fewer_watches();
        search.fewer_operations();
        search.fewer_faults();
        search.fewer_members();
        search.calm_fields();
        search.simpler_values();
        if search.steps == steps || search.is_over() {
            let ShrinkSearch { plan, failure, runs, steps, .. } = search;
            return Shrunk { plan, failure, runs, steps };
        }
    }
}

/// A search in progress.
struct ShrinkSearch<'a> {
    runner: &'a Runner<'a>,
    budget: Budget,
    begun: Instant,
    /// The smallest plan so far, followed by its failure.
    plan: Plan,
    failure: Box<Failure>,
    runs: u64,
    /// Number of runs when the plan last became smaller.
    runs_at_step: u64,
    steps: u64,
    /// Hashes of the plans that were tried, to avoid trying them again.
    tried: BTreeSet<u64>,
}

impl ShrinkSearch<'_> {
    fn is_over(&self) -> bool {
        let Budget { idle_runs_max, runs_max, time_max } = self.budget;
        let idle = self.runs - self.runs_at_step;
        self.runs >= runs_max || idle >= idle_runs_max || self.begun.elapsed() >= time_max
    }

    /// Does the same as [`Self::accepts`], but then tries a few other seeds. After many parts were
    /// removed, a rare coincidence that breaks the promise is more likely with another seed than
    /// with the same one.
    fn accepts_some(&mut self, candidate: &Plan, reseeds: u64) -> bool {
        // Another seed alone makes nothing smaller.
        *candidate != self.plan
            && (0..=reseeds).any(|more| {
                let seed = candidate.seed.wrapping_add(more);
                self.accepts(candidate.with_noise_of(seed))
            })
    }

    /// Runs a candidate; it becomes the new plan if it breaks the same promise.
    fn accepts(&mut self, candidate: Plan) -> bool {
        if self.is_over() || candidate == self.plan || candidate.validate().is_err() {
            return false;
        }
        if !self.tried.insert(hash_bytes(0, candidate.to_json().as_bytes())) {
            return false;
        }
        let Some(failure) = self.fails(&candidate) else { return false };
        self.steps += 1;
        self.runs_at_step = self.runs;
        self.plan = candidate;
        self.failure = failure;
        true
    }

    /// Runs a plan; returns its failure if it breaks the same promise.
    fn fails(&mut self, candidate: &Plan) -> Option<Box<Failure>> {
        self.runs += 1;
        let failure = (self.runner)(candidate).err()?;
        is_same(&self.failure, &failure).then_some(failure)
    }
}

/// Returns whether two failures are of the same kind.
fn is_same(known: &Failure, found: &Failure) -> bool {
    let known = &known.violation;
    let found = &found.violation;
    if (known.checker, known.location) != (found.checker, found.location) {
        return false;
    }
    if known.checker == "panic" {
        // All panics have the same checker, so their texts must be compared, too.
        return without_digits(&known.detail) == without_digits(&found.detail);
    }
    // The same holds for checkers of tests, unless the location in the code identifies the check.
    known.promise().is_some() || known.location.is_some() || is_alike(&known.detail, &found.detail)
}

/// Returns whether two texts are equal up to their first values, except for numbers.
fn is_alike(known: &str, found: &str) -> bool {
    let begin = |text: &str| {
        let line = text.lines().next().unwrap_or_default();
        without_digits(line.split(['[', '{', '(', '"']).next().unwrap_or_default())
    };
    begin(known) == begin(found)
}

fn without_digits(text: &str) -> String {
    text.chars().filter(|c| !c.is_ascii_digit()).collect()
}

#[cfg(test)]
mod tests;
