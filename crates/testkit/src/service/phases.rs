//! The phases of a run: the start, the setup, clients under faults, and the final check.

use std::time::Duration;

use super::builder::Scenario;
use super::executor::{self, SIMULATION, sleep, timeout, until};
use super::machines::{self, MachineKind, Program};
use super::plan::ServicePlan;
use super::{nemesis, platform};
use crate::sim::{millis, secs};
use crate::violation::Violation;

type Checked = Result<(), Violation>;

pub(super) async fn play(scenario: &Scenario, plan: &ServicePlan) -> Checked {
    scenario.machines().for_each(|(name, kind, program)| machines::add(name, kind, program));
    let start =
        |kind, count| machines::of_kind(kind).into_iter().take(count).for_each(machines::start);
    start(MachineKind::Server, usize::MAX);
    start(MachineKind::Replica, plan.replicas);
    executor::spawn(SIMULATION, platform::observe_roles());
    for machine in machines::of_kind(MachineKind::Replica) {
        executor::spawn(SIMULATION, platform::probe(machine, scenario.probe.clone()));
    }
    await_ready("their start", PROGRESS_TIME).await?;
    start(MachineKind::Worker, usize::MAX);
    run_checker(scenario.setup.clone(), "the setup").await?;
    start(MachineKind::Client, plan.clients);
    plan.faults.iter().copied().for_each(nemesis::schedule);
    let ends = plan.faults.iter().map(|fault| fault.at_ms.saturating_add(fault.lasting_ms));
    sleep(millis(ends.fold(plan.duration_ms, u32::max).into())).await;
    // The changes of the platform wait for each other, and for one machine after the other.
    let changes = plan.faults.iter().map(|fault| platform::restarts_max(fault.action)).sum();
    await_ready("the faults", PROGRESS_TIME + RESTART_TIME * changes).await?;
    nemesis::declare_over();
    await_end(MachineKind::Client, "the faults; loop `while !env.faults_over()`").await?;
    run_checker(scenario.end.clone(), "the final check").await
}

async fn await_ready(after: &str, time: Duration) -> Checked {
    let are_ready = || nemesis::has_finished() && platform::unready().is_empty();
    Violation::unless(timeout(time, until(are_ready)).await.is_some(), "service-ready", || {
        let causes: Vec<_> = platform::unready().into_iter().map(platform::explain).collect();
        format!(
            "Not all replicas and workers are ready {time:?} after {after}.\n{}",
            causes.join("\n")
        )
    })
}

async fn run_checker(program: Option<Program>, what: &str) -> Checked {
    let Some(program) = program else { return Ok(()) };
    let checker = machines::of_kind(MachineKind::Checker)[0];
    machines::with(checker, |machine| machine.program = program);
    machines::start(checker);
    await_end(MachineKind::Checker, &format!("the start of {what}")).await
}

async fn await_end(kind: MachineKind, after: &str) -> Checked {
    timeout(PROGRESS_TIME, until(|| machines::wanted(kind).is_empty())).await;
    let late: Vec<_> = machines::wanted(kind).into_iter().map(machines::name).collect();
    Violation::unless(late.is_empty(), "service-progress", || {
        format!("{} did not end within {PROGRESS_TIME:?} after {after}.", late.join(", "))
    })
}

/// The time for each phase without faults.
const PROGRESS_TIME: Duration = secs(300);

/// A grace period, and the time to get ready.
const RESTART_TIME: Duration = secs(60);
