//! Runs plans.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use quorate_types::Instant;

use crate::actors::cast::ActorSet;
use crate::actors::record::RunHistory;
use crate::actors::script::Script;
use crate::check::Checker;
use crate::plan::{Faults, Plan};
use crate::report::{Failure, Report};
use crate::sabotage::Sabotage;
use crate::timeline::TimelineWriter;
use crate::violation::Violation;
use crate::world::World;

/// Options that override the choices of a seed.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Number of members, 7 at most; by default the seed chooses 1, 3 or 5.
    pub members: Option<usize>,
    /// Duration of the faults in virtual time; by default the seed chooses 8 to 20 seconds.
    pub duration: Option<Duration>,
    /// The faults; by default the seed chooses a level for each class.
    pub faults: Faults,
    /// Number of the newest trace lines to keep; 0 makes a run faster.
    pub lines_max: usize,
    /// Whether to record what happens, for [`Timeline`](crate::Timeline).
    pub timeline: bool,
    /// A bug to inject.
    pub sabotage: Option<Sabotage>,
    /// A seeded bug of the production code to select; by default the selection of the present
    /// thread.
    #[cfg(feature = "mutants")]
    pub mutant: Option<quorate_types::mutants::Selection>,
}

/// Runs the plan of a seed and checks every promise during the run and at its end.
///
/// The same seed and options produce the same events in the same order, on every machine.
///
/// # Errors
///
/// Returns a [`Failure`] with the first broken promise. A panic of a member counts as one.
///
/// ```
/// let report = quorate_testkit::run_seed(1, &quorate_testkit::Options::default())?;
/// assert!(report.counts.operations > 0);
/// # Ok::<(), Box<quorate_testkit::Failure>>(())
/// ```
pub fn run_seed(seed: u64, options: &Options) -> Result<Report, Box<Failure>> {
    let plan = Plan::from_seed(seed, options);
    run_plan(&plan, options)
}

/// Runs a plan, whatever seed it came from. Members, duration and faults are those of the plan.
///
/// # Errors
///
/// Returns the same errors as [`run_seed`]; also, with the checker `plan`, one for a plan that
/// [`Plan::validate`] rejects.
pub fn run_plan(plan: &Plan, options: &Options) -> Result<Report, Box<Failure>> {
    #[cfg(feature = "mutants")]
    let _selected = options.mutant.map(quorate_types::mutants::select);
    run_world(plan, options, None)
}

/// Runs a script under a plan; also returns what the actors did.
pub(crate) fn run_script(
    plan: &Plan,
    options: &Options,
    script: &Script,
    checkers: &[Arc<dyn Checker>],
) -> (Result<Report, Box<Failure>>, RunHistory) {
    let failure = |violation, at, timeline| {
        let seed = plan.origin();
        let lines = Vec::new();
        Box::new(Failure { seed, violation, at, lines, timeline })
    };
    // This comes before the actors' threads start, because they inherit it.
    #[cfg(feature = "mutants")]
    let _selected = options.mutant.map(quorate_types::mutants::select);
    let cast = match ActorSet::start(script, plan.members, plan.seed) {
        Ok(cast) => cast,
        Err(error) => {
            let violation = Violation::new("threads", error.to_string());
            return (Err(failure(violation, Instant::ZERO, None)), RunHistory::default());
        }
    };
    let notebook = cast.notebook();
    let result = run_world(plan, options, Some(cast));
    let mut history = notebook.history();
    let planned = plan.actors.as_ref();
    history.is_cut_short = planned.is_some_and(|planned| !planned.is_all_of(script.actors.len()));
    let checked = result.and_then(|report| {
        checkers.iter().try_for_each(|checker| {
            checker.check(&history).map_err(|problem| {
                let violation = Violation::new(checker.name(), problem);
                let timeline = report.timeline.clone().map(|t| t.broken_by(&violation));
                failure(violation, Instant::ZERO + report.virtual_time, timeline)
            })
        })?;
        Ok(report)
    });
    (checked, history)
}

fn run_world(
    plan: &Plan,
    options: &Options,
    cast: Option<ActorSet>,
) -> Result<Report, Box<Failure>> {
    if let Err(error) = plan.validate() {
        let violation = Violation::new("plan", error.to_string());
        let seed = plan.origin();
        let at = Instant::ZERO;
        let lines = Vec::new();
        return Err(Box::new(Failure { seed, violation, at, lines, timeline: None }));
    }
    let mut world = World::new(plan, options.sabotage, options.lines_max);
    if let Some(cast) = cast {
        world = world.with_cast(cast);
    }
    world.recorder = TimelineWriter::new(options.timeline, plan.origin(), plan.slots());
    let violation = match catch_unwind(AssertUnwindSafe(|| world.run())) {
        Ok(Ok(())) => None,
        Ok(Err(violation)) => Some(violation),
        Err(panic) => Some(Violation::new("panic", crate::panics::text_of(&*panic))),
    };
    let seed = plan.origin();
    let lines = world.trace.take_lines();
    let timeline = world.recorder.finish(world.now(), violation.as_ref());
    if let Some(violation) = violation {
        return Err(Box::new(Failure { seed, violation, at: world.now(), lines, timeline }));
    }
    Ok(Report {
        seed,
        trace_hash: world.trace.hash(),
        checkpoints: world.trace.take_checkpoints(),
        events: world.trace.events(),
        virtual_time: world.now() - Instant::ZERO,
        counts: world.counts,
        features: world.features(),
        lines,
        timeline,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_plan_is_a_failure_and_no_panic() {
        let mut plan = Plan::from_seed(1, &Options::default());
        plan.clocks.clear();
        let failure = run_plan(&plan, &Options::default()).expect_err("it has no clocks");
        assert_eq!(failure.violation.checker, "plan");
    }
}
