//! All features at once, on the same keys and under faults. `simulate` uses this module;
//! applications must not.
//!
//! The recipes work in the namespace of one tenant. Its user loses and regains its permission, its
//! limits change, and its keys are restored, delivered, cached and compacted, while the store runs
//! into its quota and members come and go.

mod assigning;
mod computing;
mod delivering;
mod holding;
mod paging;
mod queueing;
mod restoring;
mod serializing;
mod space;
mod tenant;
mod transacting;
mod working;

use std::sync::Arc;
use std::time::Duration;

use quorate::error::KvError;
use quorate::{ByteSize, Client, Error};

use super::{LongPauses, caches};
use crate::actors::actor::{Actor, ActorError};
use crate::actors::record::RunHistory;
use crate::oracle::facts::Facts;
use crate::plan::{FaultClass, Level, Plan, PlannedActors};
use crate::report::{Failure, Report};
use crate::rng::{Purpose, Stream};
use crate::runner::{Options, run_script};
use crate::sim::{Sim, millis, secs};

/// The features. Setups and trials run in this order.
const FEATURES: [Feature; 13] = [
    tenant::FEATURE,
    restoring::FEATURE,
    holding::FEATURE,
    queueing::FEATURE,
    delivering::FEATURE,
    Feature { actors: &[|me| caches::read(me, "n/a/")], ..Feature::NONE },
    space::FEATURE,
    computing::FEATURE,
    transacting::FEATURE,
    working::FEATURE,
    assigning::FEATURE,
    serializing::FEATURE,
    paging::FEATURE,
];

type Outcome = Result<(), ActorError>;

/// The part that one feature has in the simulation.
struct Feature {
    /// Runs before the faults.
    setup: fn(&Client) -> Outcome,
    /// Run beside the actors of all other features until the faults are over. An actor begins again
    /// after a refusal that another feature causes.
    actors: &'static [fn(&Actor) -> Outcome],
    /// Checks progress: runs alone on the healed cluster, with what all actors have left behind.
    trial: fn(&Actor) -> Outcome,
    /// Checks safety: compares the notes of the actors with what has really happened.
    audit: fn(&RunHistory, &Facts<'_>) -> Outcome,
}

impl Feature {
    const NONE: Self =
        Self { setup: |_| Ok(()), actors: &[], trial: |_| Ok(()), audit: |_, _| Ok(()) };
}

/// Returns the plan of a seed. Clocks have one rate, because holders measure their leases, and no
/// disk is lost.
pub fn plan(seed: u64, options: &Options) -> Plan {
    let mut stream = Stream::new(seed, Purpose::Workload, 1, 0);
    let faults = options.faults.clone().without(FaultClass::ClockRates);
    let mut faults = faults.without(FaultClass::LostDisks);
    if stream.below(4) == 0 && options.faults == crate::Faults::swarm() {
        faults = faults.with(FaultClass::Memberships, Level::High);
    }
    let nodes = [1, 3, 3, 3, 3, 5][stream.index(6)];
    let mut sim = simulation(0).nodes(options.members.unwrap_or(nodes));
    sim = sim.run_for(options.duration.unwrap_or(secs(4)));
    if options.faults != crate::Faults::none() {
        sim = sim.nemesis(LongPauses);
    }
    let mut plan = sim.faults(faults).plan(seed);
    plan.limits.space_quota = stream.below(2) * stream.between(96 << 10, 160 << 10);
    // The lowest rate is made for a tenth of this data.
    plan.limits.snapshot_rate_max *= 10;
    let numbers = (0..FEATURES.iter().map(|feature| feature.actors.len()).sum()).collect();
    plan.actors = Some(PlannedActors { numbers, lasting: PlannedActors::TO_THE_END });
    plan
}

/// Runs a plan with the actors of all features.
///
/// # Errors
///
/// Returns the first broken promise.
pub fn run(plan: &Plan, options: &Options) -> Result<Report, Box<Failure>> {
    let mut sim = simulation(plan.limits.space_quota);
    let seed = plan.origin();
    // In one seed of four, half of the actors are remote.
    if seed % 4 == 3 {
        let coin =
            move |number: usize| Stream::new(seed, Purpose::Workload, 2, number as u64).below(2);
        sim = sim.remote_actors(move |number| coin(number) == 0);
    }
    run_script(plan, options, &sim.script, &[]).0
}

fn simulation(quota: u64) -> Sim {
    let kept = if quota > 0 { secs(3_600) } else { secs(2) };
    let size = space::history_size(quota).map_or(ByteSize::gib(1), ByteSize::new);
    let mut sim = Sim::new("together").keep_history(kept, size);
    sim = sim.setup(|db| FEATURES.iter().try_for_each(|feature| (feature.setup)(db)));
    for body in FEATURES.iter().flat_map(|feature| feature.actors) {
        sim = sim.actors(1, |me| outlast_refusals(me, *body));
    }
    sim.script.trials = Some(Arc::new(run_trials));
    sim.script.audit =
        Some(|history, facts| FEATURES.iter().try_for_each(|it| (it.audit)(history, facts)));
    sim
}

/// Runs all trials. They begin again once if tiny limits have made a member refuse a request, or
/// if the log is so short that a healthy member has got its own write in a snapshot.
fn run_trials(me: &Actor) -> Outcome {
    let all = || FEATURES.iter().try_for_each(|it| (it.trial)(me.through(|db| db)));
    match all() {
        Err(ActorError::Request(Error::Overloaded | Error::ResponseLost)) => {
            me.sleep(secs(3));
            all()
        }
        other => other,
    }
}

/// Runs an actor again whenever a quota, a limit, a permission or a compaction has ended it.
fn outlast_refusals(me: &Actor, body: fn(&Actor) -> Outcome) -> Outcome {
    loop {
        match body(me) {
            Err(ActorError::Request(error)) if is_caused_by_others(&error) => {
                if me.faults_over() {
                    return Ok(());
                }
                me.sleep(millis(200));
            }
            other => return other,
        }
    }
}

fn is_caused_by_others(error: &Error) -> bool {
    use KvError::{Auth, Compacted, LimitExceeded, NoSpace};
    matches!(error, Error::Refused(NoSpace | LimitExceeded { .. } | Auth(_) | Compacted { .. }))
}

/// Takes a step, and pauses for up to `pause_ms_max`, until the faults are over.
fn repeat(me: &Actor, pause_ms_max: u64, step: impl Fn(&Actor) -> Outcome) -> Outcome {
    while !me.faults_over() {
        step(me)?;
        me.sleep(millis(me.random(10..pause_ms_max)));
    }
    Ok(())
}

/// Checks that something comes about in time.
fn within(
    me: &Actor,
    limit: Duration,
    what: &str,
    holds: impl Fn() -> Result<bool, ActorError>,
) -> Outcome {
    let deadline = me.now() + limit;
    while !holds()? {
        crate::ensure!(me.now() < deadline, "expected within {limit:?} that {what}");
        me.sleep(millis(150));
    }
    Ok(())
}
