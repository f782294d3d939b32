//! Injects the faults of a plan that live members support, in real time.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Instant;

use super::scene::LiveWorld;
use crate::plan::{CutLinks, Fault, Plan};
use crate::violation::Violation;

/// An action that is due at some time.
#[derive(Clone, Debug)]
enum TimedAction {
    /// Begins the fault at this position of the plan.
    Begin(usize),
    /// Restores links.
    Mend(Vec<(usize, usize)>),
    /// Opens a member again.
    Reopen(usize),
    /// Kills a member again, and keeps it down for this duration.
    Kill(usize, Duration),
}

/// Numbers of faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct FaultSums {
    /// Injected faults.
    pub(crate) done: u64,
    /// Faults that live members do not support, such as those of disks and clocks.
    pub(crate) left_out: u64,
}

/// Injects the faults of a plan until their time is over, then heals everything.
pub(crate) fn carry_out(plan: &Plan, world: &LiveWorld) -> Result<FaultSums, Violation> {
    let begun = world.now();
    let mut agenda: BTreeMap<(Instant, u64), TimedAction> = BTreeMap::new();
    for (number, fault) in (0..).zip(&plan.faults) {
        let at = begun + (fault.at - Instant::ZERO);
        agenda.insert(
            (at, number),
            TimedAction::Begin(usize::try_from(number).unwrap_or(usize::MAX)),
        );
    }
    let mut number = plan.faults.len() as u64;
    let mut carried = FaultSums::default();
    let end = begun + plan.duration;
    while let Some(((at, _), due)) = agenda.pop_first() {
        if at >= end {
            break;
        }
        std::thread::sleep(at.saturating_since(world.now()));
        for (after, next) in carry(plan, world, due, &mut carried)? {
            number += 1;
            agenda.insert((world.now() + after, number), next);
        }
    }
    std::thread::sleep(end.saturating_since(world.now()));
    world.cluster.heal();
    (0..world.cluster.count()).try_for_each(|slot| reopen(world, slot))?;
    Ok(carried)
}

/// Executes an action; returns the actions that follow, each with its delay.
fn carry(
    plan: &Plan,
    world: &LiveWorld,
    due: TimedAction,
    carried: &mut FaultSums,
) -> Result<Vec<(Duration, TimedAction)>, Violation> {
    let cluster = &world.cluster;
    let fault = match due {
        TimedAction::Begin(slot) => &plan.faults[slot].fault,
        TimedAction::Mend(links) => {
            cluster.change_cuts(&links, false);
            return Ok(Vec::new());
        }
        TimedAction::Reopen(slot) => return reopen(world, slot).map(|()| Vec::new()),
        TimedAction::Kill(slot, down) => return Ok(kill(world, slot, down)),
    };
    carried.done += 1;
    let leader = cluster.leader();
    Ok(match fault {
        Fault::Crash { target, down } | Fault::CrashAt { target, down, .. } => {
            target.slot(leader).map_or(Vec::new(), |slot| kill(world, slot, *down))
        }
        Fault::CrashAll { down } => {
            (0..).zip(down).flat_map(|(slot, down)| kill(world, slot, *down)).collect()
        }
        Fault::CrashLoop { target, up, down } => {
            let Some(slot) = target.slot(leader) else { return Ok(Vec::new()) };
            let mut after = Duration::ZERO;
            let mut follows = kill(world, slot, *down);
            for up in up {
                after += *down + *up;
                follows.push((after, TimedAction::Kill(slot, *down)));
            }
            follows
        }
        Fault::Reopen { target, down } => match target.slot(leader) {
            Some(slot) if cluster.close(slot) => vec![(*down, TimedAction::Reopen(slot))],
            _ => Vec::new(),
        },
        Fault::TransferLeader { asked, to } => {
            cluster.transfer(*asked, *to);
            Vec::new()
        }
        other => match other.cut_links(leader, cluster.count()) {
            Some(CutLinks { links, lasting, .. }) => {
                cluster.change_cuts(&links, true);
                vec![(lasting, TimedAction::Mend(links))]
            }
            None => {
                carried.done -= 1;
                carried.left_out += 1;
                Vec::new()
            }
        },
    })
}

fn kill(world: &LiveWorld, slot: usize, down: Duration) -> Vec<(Duration, TimedAction)> {
    if world.cluster.kill(slot) { vec![(down, TimedAction::Reopen(slot))] } else { Vec::new() }
}

fn reopen(world: &LiveWorld, slot: usize) -> Result<(), Violation> {
    world.cluster.reopen(slot).map_err(|error| {
        Violation::new("reopen", format!("node {slot} cannot be reopened: {error}"))
    })
}
