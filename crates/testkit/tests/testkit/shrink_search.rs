//! Tests of the search for a smaller plan, with invented failures.

use std::time::Duration;

use quorate_testkit::plan::Fault;
use quorate_testkit::shrink::{Budget, shrink};
use quorate_testkit::{
    Failure, Instant as VirtualTime, Options, Plan, Report, Violation, run_plan,
};

fn failure(checker: &'static str, detail: &str, at: VirtualTime) -> Box<Failure> {
    let violation =
        Violation { checker, detail: detail.to_owned(), calls: Vec::new(), location: None };
    Box::new(Failure { seed: 1, violation, at, lines: Vec::new(), timeline: None })
}

fn plan() -> Plan {
    let duration = Some(Duration::from_secs(2));
    Plan::from_seed(3, &Options { members: Some(3), duration, ..Options::default() })
}

/// Returns a budget with which a slow machine finds the same plan.
fn untimed() -> Budget {
    Budget { time_max: Duration::MAX, ..Budget::default() }
}

fn report() -> Report {
    run_plan(&Plan { faults: Vec::new(), operations: Vec::new(), ..plan() }, &Options::default())
        .expect("a quiet cluster breaks no promise")
}

/// Fails if the plan has a leadership transfer, followed by an operation with a long timeout.
fn fails(plan: &Plan) -> Option<VirtualTime> {
    let transfer = |fault: &Fault| matches!(fault, Fault::TransferLeader { .. });
    let transfer = plan.faults.iter().find(|timed| transfer(&timed.fault))?.at;
    let mut after = plan.operations.iter().filter(|operation| operation.at > transfer);
    after.find(|operation| operation.timeout >= LONG).map(|operation| operation.at)
}

const LONG: Duration = Duration::from_secs(1);

fn start() -> Plan {
    (0..)
        .map(|seed| Plan::from_seed(seed, &Options { members: Some(3), ..Options::default() }))
        .find(|plan| plan.operations.len() < 2_000 && fails(plan).is_some())
        .expect("there are endlessly many seeds")
}

#[test]
fn unnecessary_parts_are_removed() {
    let plan = start();
    let quiet = report();
    let runner = |plan: &Plan| match fails(plan) {
        Some(at) => Err(failure("invented", "it failed", at)),
        None => Ok(quiet.clone()),
    };
    let first = runner(&plan).expect_err("it fails");
    let shrunk = shrink(&plan, first.clone(), &runner, untimed());
    assert_eq!((shrunk.plan.faults.len(), shrunk.plan.operations.len()), (1, 1));
    assert_eq!(shrunk.plan.members, 1);
    let zero = Fault::TransferLeader { asked: 0, to: 0 };
    assert_eq!(shrunk.plan.faults[0].fault, zero);
    assert_eq!(shrunk.plan.operations[0].timeout, LONG);
    assert_eq!(shrunk.plan.network.lost_ppm, 0);
    assert_eq!(shrunk.failure.violation.checker, "invented");
    assert!(shrunk.runs < 1_000 && shrunk.steps < shrunk.runs, "{} runs", shrunk.runs);
    // The same search has the same result, and a second one finds nothing to remove.
    assert_eq!(shrink(&plan, first, &runner, untimed()), shrunk);
    let again = shrink(&shrunk.plan, shrunk.failure.clone(), &runner, untimed());
    assert_eq!((again.plan, again.steps), (shrunk.plan, 0));
}

#[test]
fn a_plan_with_other_noise_keeps_its_origin() {
    let plan = Plan { seed: 100, ..plan() };
    let quiet = report();
    // Without operations it fails only with the noise of another seed.
    let runner = |plan: &Plan| match plan.operations.is_empty() && plan.seed == 100 {
        true => Ok(quiet.clone()),
        false => Err(failure("invented", "", VirtualTime::MAX)),
    };
    let shrunk = shrink(&plan, failure("invented", "", VirtualTime::MAX), &runner, untimed());
    assert!(shrunk.plan.operations.is_empty());
    assert_eq!((shrunk.plan.seed, shrunk.plan.origin()), (101, 100));
    assert_eq!(Plan::from_json(&shrunk.plan.to_json()), Ok(shrunk.plan));
}

#[test]
fn another_violation_does_not_count_as_the_same() {
    let (plan, whole) = (plan(), plan().operations.len());
    let runner = |plan: &Plan| {
        let checker = if plan.operations.len() == whole { "first" } else { "second" };
        Err(failure(checker, "", VirtualTime::MAX))
    };
    let first = runner(&plan).expect_err("it always fails");
    let shrunk = shrink(&plan, first, &runner, untimed());
    assert_eq!(shrunk.plan.operations.len(), whole);
    assert!(shrunk.plan.faults.is_empty());
}

#[test]
fn shrinking_continues_while_it_makes_progress() {
    let plan = start();
    let quiet = report();
    let needed: Vec<VirtualTime> =
        plan.operations.iter().step_by(5).map(|operation| operation.at).collect();
    let runner = |plan: &Plan| {
        let mut left = plan.operations.iter().map(|operation| operation.at);
        match needed.iter().all(|at| left.any(|other| other == *at)) {
            true => Err(failure("invented", "", VirtualTime::MAX)),
            false => Ok(quiet.clone()),
        }
    };
    let shrink = |budget| shrink(&plan, failure("invented", "", VirtualTime::MAX), &runner, budget);
    let generous = untimed();
    let shrunk = shrink(generous);
    assert_eq!(shrunk.plan.operations.len(), needed.len());
    assert!(shrunk.runs > generous.idle_runs_max, "{} runs", shrunk.runs);
    let hasty = shrink(Budget { idle_runs_max: 20, ..generous });
    assert!(hasty.plan.operations.len() > needed.len() && hasty.runs < shrunk.runs);
}

#[test]
fn the_budget_limits_the_runs() {
    let plan = plan();
    let runner = |_: &Plan| Err(failure("always", "", VirtualTime::MAX));
    let first = || failure("always", "", VirtualTime::MAX);
    let runs = |runs_max| {
        let budget = Budget { runs_max, ..untimed() };
        shrink(&plan, first(), &runner, budget)
    };
    assert_eq!(runs(5).runs, 5);
    assert_eq!((runs(0).runs, runs(0).plan), (0, plan.clone()));
    let late = Budget { time_max: Duration::ZERO, ..untimed() };
    assert_eq!(shrink(&plan, first(), &runner, late).runs, 0);
}
