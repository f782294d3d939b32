//! Quorate's own test of services: identical replicas that use every recipe, on a platform that
//! scales, rolls, kills, wipes, clones and moves them. Applications must not use this module.

mod at_work;
mod by_hand;
mod conditions;
mod early_loss;
mod episodes;
mod fixed_members;
mod handles;
mod host;
mod invariants;
mod ledger;
mod nights;
mod on_call;
mod pods;
mod processes;
mod roles;
mod rooms;
mod script;
mod shape;
mod skipped_release;
mod stateless;

use std::sync::Arc;
use std::time::Duration;

use quorate_types::Instant;

use self::episodes::EPISODES;
use self::script::Selection;
use crate::report::{Failure, Report};
use crate::rng::split_mix;
use crate::service::ServiceSim;
use crate::service::plan::ServicePlan;
use crate::sim::Sim;
use crate::trace::Trace;

/// Returns the number of the episode with this name, as a trace shows it. It may also be one action
/// of a Deployment without volumes.
pub fn episode(name: &str) -> Option<usize> {
    selections().position(|known| match known.action {
        Some(action) => action == name,
        None => known.episode.name() == name,
    })
}

fn selections() -> impl Iterator<Item = Selection> {
    let episodes =
        EPISODES.iter().map(|(episode, _)| Selection { episode: *episode, action: None });
    episodes.chain(stateless::selections())
}

/// Returns the episode that finds a seeded bug soonest.
#[cfg(feature = "mutants")]
pub fn episode_for(bug: crate::mutants::Mutant) -> Option<usize> {
    use crate::mutants::Mutant::{
        M161, M163, M411, M412, M413, M414, M415, M416, M417, M418, M419, M420, M421, M422, M470,
        M471, M472, M473, M474, M475, M476, M477, M493, M494, M495, M496, M497, M498, M499, M500,
        M501, M502, M503, M504, M505, M506, M518, M519, M522, M529,
    };
    episode(match bug {
        M161 | M163 => "lose disks early",
        M411 | M416 => "scale",
        M518 | M519 => "skip a release",
        M522 => "stop for the night",
        M529 => "recover by hand",
        M412 => "lose a zone",
        M413 => "cut a link",
        M414 => "damage a volume",
        M415 => "interrupt a promotion",
        M417 | M418 | M420 | M421 => "set a quorum back",
        M422 => "meet another service",
        M419 => "slow all down",
        M470 | M471 | M472 | M474 | M476 | M477 => "deploy without volumes",
        M506 => "deploy without volumes",
        M473 | M475 | M493 | M497 | M498 | M499 | M500 | M501 | M502 | M503 | M504 | M505 => {
            "recover without volumes"
        }
        M494 | M495 | M496 => "fill the store",
        _ => return None,
    })
}

/// Returns the simulation, with `only` one [`episode`] if that is given.
pub fn simulation(only: Option<usize>) -> ServiceSim {
    quorate_workloads::platform::install(&host::SimulatedPlatform);
    let sim = Sim::new("platform").replicas(1..=shape::PODS_MAX, processes::replica);
    let mut sim = sim.workers(1, processes::worker).check_end(processes::audit);
    let only = only.map(|number| selections().nth(number).expect("it is that of an episode"));
    sim.scenario.script = Some(Arc::new(script::Deployments(only)));
    sim
}

/// Runs one seed of the [`simulation`], and keeps the last `lines_max` lines of its timeline. The
/// features of the report are the promises that were checked.
///
/// # Errors
///
/// The first promise that is broken.
pub fn run(seed: u64, only: Option<usize>, lines_max: usize) -> Result<Report, Box<Failure>> {
    let sim = simulation(only);
    sim.validate();
    let plan = ServicePlan::draw(seed, &sim.scenario, &sim.common.faults, sim.common.run_for);
    let journal = crate::service::run::run(&sim.scenario, &plan, false);
    let timeline = &journal.timeline;
    let text = if lines_max > 0 { timeline.to_full_text() } else { String::new() };
    let skipped = text.lines().count().saturating_sub(lines_max);
    let lines = text.lines().skip(skipped).map(str::to_owned).collect();
    if let Some(violation) = journal.violation {
        let at = Instant::from_nanos(timeline.end);
        return Err(Box::new(Failure { seed, violation, at, lines, timeline: None }));
    }
    let mut trace = Trace::new(0);
    for line in &timeline.logs {
        let text =
            line.text.bytes().fold(line.member, |hash, byte| split_mix(hash ^ u64::from(byte)));
        trace.event(Instant::from_nanos(line.at), 0, text);
    }
    Ok(Report {
        seed,
        trace_hash: trace.hash(),
        checkpoints: trace.take_checkpoints(),
        events: trace.events(),
        virtual_time: Duration::from_nanos(timeline.end),
        counts: Default::default(),
        features: journal.checked,
        lines,
        timeline: None,
    })
}
