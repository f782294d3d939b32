//! The phases of a run: the start, the setup, clients under faults, an outage, the final checks.

use std::time::Duration;

use super::builder::Scenario;
use super::executor::{self, SIMULATION, sleep, timeout, until};
use super::machines::{self, MachineKind, Program};
use super::plan::ServicePlan;
use super::{journal, names, nemesis, outage, platform};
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
    executor::spawn(SIMULATION, platform::observe_changes());
    let serving = names::serving_kind();
    for machine in machines::select(|it| [MachineKind::Replica, serving].contains(&it.kind)) {
        let probe =
            scenario.probe.clone().filter(|_| machines::with(machine, |it| it.kind == serving));
        executor::spawn(SIMULATION, platform::probe(machine, probe));
    }
    await_ready("their start", PROGRESS_TIME).await?;
    run_checker(&scenario.setup, "the setup", PROGRESS_TIME).await?;
    start(MachineKind::Worker, usize::MAX);
    if scenario.has_etcd {
        await_ready("their start", PROGRESS_TIME).await?;
    }
    start(MachineKind::Client, plan.clients);
    plan.faults.iter().copied().for_each(nemesis::schedule);
    let ends = plan.faults.iter().map(|fault| fault.at_ms.saturating_add(fault.lasting_ms));
    let half = millis(plan.duration_ms.into()) / 2;
    sleep(half).await;
    if plan.clients > 0 && !plan.faults.is_empty() {
        let goal = "a client that ran for half of `run_for`; loop `while !env.faults_over()`";
        journal::attempt(goal, !machines::wanted(MachineKind::Client).is_empty());
    }
    sleep(millis(ends.fold(plan.duration_ms, u32::max).into()) - half).await;
    until(nemesis::are_stalls_over).await;
    // The changes of the platform wait for each other, and for one machine after the other.
    let changes = plan.faults.iter().map(|fault| platform::restarts_max(fault.action)).sum();
    await_recovery("the faults", PROGRESS_TIME + RESTART_TIME * changes).await?;
    if let Some(outage) = plan.outage {
        outage.play().await;
    }
    check(scenario).await
}

/// Lets the clients end, and runs the final checks. Only a test that has checks for the survivors
/// of an outage expects its service to work without a machine.
async fn check(scenario: &Scenario) -> Checked {
    if scenario.survivor_checks.is_empty() {
        end_outage().await?;
    } else if let Some(machine) = outage::missing() {
        let after = format!("the first minutes without {}", machines::name(machine));
        await_ready(&after, PROGRESS_TIME).await?;
    }
    if outage::missing().is_none() {
        nemesis::declare_healed();
    }
    nemesis::declare_over();
    let after = "the faults; loop `while !env.faults_over()`";
    await_end(MachineKind::Client, after, PROGRESS_TIME).await?;
    run_checker(&scenario.survivor_checks, FINAL_CHECK, scenario.check_timeout).await?;
    end_outage().await?;
    nemesis::declare_healed();
    run_checker(&scenario.end, FINAL_CHECK, scenario.check_timeout).await
}

async fn end_outage() -> Checked {
    if outage::end() { await_recovery("the outage", PROGRESS_TIME).await } else { Ok(()) }
}

/// Waits until the faults have ended and taken effect, and all processes are ready.
async fn await_recovery(after: &str, time: Duration) -> Checked {
    await_ready(after, time).await?;
    nemesis::await_aftermath().await;
    // A process may have ended meanwhile, for example because it has noticed a lost lock.
    await_ready(after, PROGRESS_TIME).await
}

async fn await_ready(after: &str, time: Duration) -> Checked {
    let begun = executor::now();
    machines::MACHINES.with_borrow_mut(|all| all.iter_mut().for_each(|it| it.failure_count = 0));
    let keeps_failing = || {
        let failing = machines::select(|machine| machine.failure_count >= FAILURES_MAX);
        failing.into_iter().any(|machine| Some(machine) != outage::missing())
    };
    let are_ready = || nemesis::has_finished() && platform::unready().is_empty();
    timeout(time, until(|| are_ready() || keeps_failing())).await;
    Violation::unless(are_ready(), "service-ready", || {
        let seconds = (executor::now() - begun).as_secs();
        let head = format!("Not all replicas and workers are ready {seconds} s after {after}.");
        platform::unready().into_iter().fold(head, |text, it| text + "\n" + &platform::explain(it))
    })
}

async fn run_checker(programs: &[Program], what: &str, time: Duration) -> Checked {
    for program in programs {
        let checker = machines::of_kind(MachineKind::Checker)[0];
        machines::with(checker, |machine| machine.program = program.clone());
        machines::start(checker);
        await_end(MachineKind::Checker, &format!("the start of {what}"), time).await?;
    }
    Ok(())
}

async fn await_end(kind: MachineKind, after: &str, time: Duration) -> Checked {
    timeout(time, until(|| machines::wanted(kind).is_empty())).await;
    let late: Vec<_> = machines::wanted(kind).into_iter().map(machines::name).collect();
    Violation::unless(late.is_empty(), "service-progress", || {
        format!("{} did not end within {time:?} after {after}.", late.join(", "))
    })
}

const FINAL_CHECK: &str = "the final check; `check_timeout` sets that time";

/// The time for each phase without faults.
pub(super) const PROGRESS_TIME: Duration = secs(300);

/// A grace period, and the time to get ready.
const RESTART_TIME: Duration = secs(60);

/// A process that fails so often after the faults will not recover.
const FAILURES_MAX: u32 = 30;
