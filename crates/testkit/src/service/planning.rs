//! Draws the plan of a seed.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::builder::Scenario;
use super::mishaps::MishapKind;
use super::outage::PlannedOutage;
use super::plan::{FaultAction, PlannedFault, ServicePlan, Victim};
use crate::plan::{FaultClass, Faults, Level};
use crate::rng::{Purpose, Stream};

impl ServicePlan {
    pub(crate) fn draw(
        seed: u64,
        scenario: &Scenario,
        faults: &Faults,
        duration: Duration,
    ) -> Self {
        if let Some(script) = &scenario.script {
            return script.draw(seed, scenario);
        }
        let mut shape = Stream::new(seed, Purpose::Shape, 0, 0);
        let mut plan = Self {
            name: scenario.name.clone(),
            seed,
            noise: seed,
            replicas: draw_count(&mut shape, &scenario.replica_counts),
            clients: scenario.clients.len(),
            delay_us: [200, 1_000, 5_000, 20_000][shape.index(4)],
            duration_ms: duration.as_millis().try_into().unwrap_or(u32::MAX),
            faults: Vec::new(),
            outage: draw_outage(seed, faults),
        };
        let single = single_class(seed, scenario, faults);
        // Under all faults at once, a service would do little else than wait.
        let class_ppm = [120_000, 250_000, 450_000][shape.index(3)];
        for class in FaultClass::all() {
            let mut random = Stream::new(seed, Purpose::Faults, class as u64, 0);
            let level = [Level::Low, Level::High][random.index(2)];
            let ppm = match class {
                // Only few stalls hit the short time between a check and its write.
                FaultClass::ActorStalls => 600_000,
                FaultClass::DiskFailures => 0,
                FaultClass::ServerFailures if scenario.servers.is_empty() => 0,
                _ if is_ruled_out(class, faults) => 0,
                // These hinder a service only little.
                FaultClass::CrashesAtSteps
                | FaultClass::Duplicates
                | FaultClass::LostResponses
                | FaultClass::ServerFailures
                | FaultClass::SlowThreads => 400_000,
                _ => class_ppm,
            };
            let drawn = match (random.chance(ppm), single) {
                (true, None) => level,
                (_, Some(single)) if single == class && ppm > 0 => Level::High,
                _ => Level::Off,
            };
            let count = match faults.fixed_level(class).unwrap_or(drawn) {
                Level::Off => 0,
                Level::Low => 1,
                // Each takes long, and they wait for each other.
                Level::High if class == FaultClass::Deployments => 1,
                Level::High => random.between(2, 4),
            };
            for _ in 0..count * u64::from(plan.duration_ms.div_ceil(PERIOD_MS)) {
                let Some(action) = draw_for_service(class, scenario, &mut random) else { break };
                let at_ms = random.below(plan.duration_ms.into()) as u32;
                let lasting_ms = draw_lasting(action, &mut random);
                plan.faults.push(PlannedFault { at_ms, lasting_ms, action });
            }
        }
        plan.faults.sort_by_key(|fault| fault.at_ms);
        plan
    }
}

/// Returns the only class that a seed draws, if it is one of those. A fault may hide the effect of
/// another one, as a crash ends a connection that hangs. The classes take turns.
///
/// Stalls have further seeds. One shows a bug only if a successor takes the right over and uses it
/// meanwhile, and nearly any other fault prevents that.
fn single_class(seed: u64, scenario: &Scenario, faults: &Faults) -> Option<FaultClass> {
    let has_stalls = faults.fixed_level(FaultClass::ActorStalls) != Some(Level::Off);
    if has_stalls && seed % STALLS_EVERY == STALLS_SEED {
        return Some(FaultClass::ActorStalls);
    }
    if seed % SPECIAL_EVERY != SINGLE_CLASS_SEED {
        return None;
    }
    let mut random = Stream::new(seed, Purpose::Faults, 0, 0);
    let mut classes = Vec::from_iter(FaultClass::all());
    classes.retain(|class| match class {
        FaultClass::DiskFailures => false,
        FaultClass::ServerFailures => !scenario.servers.is_empty(),
        _ => draw_for_service(*class, scenario, &mut random).is_some(),
    });
    Some(classes[(seed / SPECIAL_EVERY % classes.len() as u64) as usize])
}

fn draw_outage(seed: u64, faults: &Faults) -> Option<PlannedOutage> {
    let number = match faults.fixed_level(FaultClass::Outages) {
        Some(Level::Off) => return None,
        Some(_) => seed,
        None if is_ruled_out(FaultClass::Outages, faults) => return None,
        None if seed % SPECIAL_EVERY == OUTAGE_SEED => seed / SPECIAL_EVERY,
        None => return None,
    };
    let mut random = Stream::new(seed, Purpose::Faults, FaultClass::Outages as u64, 0);
    Some(PlannedOutage::draw(number, &mut random))
}

/// Returns whether a test has ruled out a class by its choice for a similar one.
fn is_ruled_out(class: FaultClass, faults: &Faults) -> bool {
    use FaultClass::{
        BrokenStreams, Crashes, Deployments, Duplicates, LostDisks, LostResponses, Outages,
        PartialPartitions, Partitions, Pauses, Rollouts, ServerFailures, SlowThreads,
    };
    let is_off = |class| faults.fixed_level(class) == Some(Level::Off);
    match class {
        Duplicates | LostResponses | ServerFailures => is_off(BrokenStreams),
        SlowThreads => is_off(Pauses),
        Outages => [BrokenStreams, Crashes, PartialPartitions, Partitions].into_iter().any(is_off),
        Deployments => is_off(LostDisks) || faults.fixed_level(Rollouts).is_some(),
        _ => false,
    }
}

/// Adds the faults that aim at a service to those of [`draw_action`].
pub(super) fn draw_for_service(
    class: FaultClass,
    scenario: &Scenario,
    random: &mut Stream,
) -> Option<FaultAction> {
    use FaultAction::{Isolate, Kill, Pause, PowerLoss, Restart};
    use MishapKind::{Down, Duplicate, Hung, LateResult, LostResponse, LostResult, Slow};
    let kinds: &[MishapKind] = match class {
        FaultClass::Duplicates => &[Duplicate],
        FaultClass::SlowThreads => &[LateResult],
        FaultClass::LostResponses => &[LostResponse, LostResult],
        FaultClass::ServerFailures => &[Down, Slow, Hung, Hung],
        FaultClass::Deployments => {
            let undone_after = [None, Some(1), Some(2), Some(u8::MAX)][random.index(4)];
            let has_new_volumes = undone_after.is_none() || random.chance(300_000);
            return Some(FaultAction::Deploy { has_new_volumes, undone_after });
        }
        // Some of the 30 counts stay with any step, because timers and channels wake tasks, too.
        _ => {
            return draw_action(class, scenario, random).map(|action| match action {
                Kill(Victim::Busy(it @ 6..)) => Kill(Victim::Caller(it)),
                PowerLoss(Victim::Busy(it @ 6..)) => PowerLoss(Victim::Caller(it)),
                Restart(Victim::Busy(it @ 15..)) => Restart(Victim::Caller(it)),
                Pause(Victim::Busy(it @ 3..)) => Pause(Victim::Holder(it)),
                Isolate(Victim::Busy(it @ 15..)) => Isolate(Victim::Holder(it)),
                other => other,
            });
        }
    };
    let kind = kinds[random.index(kinds.len())];
    let percent = if kind == Down { 100 } else { random.between(5, 40) as u8 };
    Some(FaultAction::Mishap { kind, percent, server: random.below(60) as u8 })
}

/// Returns `None` unless the class has faults of machines and links.
pub(crate) fn draw_action(
    class: FaultClass,
    scenario: &Scenario,
    random: &mut Stream,
) -> Option<FaultAction> {
    let nth = Victim::Nth(random.below(60) as u8);
    let victim = if random.chance(350_000) { Victim::Leader } else { nth };
    let busy = Victim::Busy(random.below(30) as u8);
    let crash = if random.chance(600_000) { FaultAction::Kill } else { FaultAction::PowerLoss };
    let sides = random.draw() as u32;
    Some(match class {
        FaultClass::Crashes => crash(victim),
        FaultClass::CrashesAtSteps => crash(busy),
        FaultClass::CrashesOfAll => FaultAction::PowerLossOfAll,
        FaultClass::Reopens => FaultAction::Restart([victim, busy][random.index(2)]),
        FaultClass::Pauses => FaultAction::Pause(victim),
        FaultClass::ActorStalls => FaultAction::Pause(busy),
        FaultClass::LostDisks => FaultAction::Wipe(victim),
        FaultClass::PartialPartitions => FaultAction::Isolate([victim, busy][random.index(2)]),
        FaultClass::Partitions => FaultAction::Partition { sides, is_one_way: false },
        FaultClass::Cuts => FaultAction::Partition { sides, is_one_way: true },
        FaultClass::Delay => FaultAction::Delay { ms: random.between(20, 300) as u16 },
        FaultClass::Loss => FaultAction::Loss { percent: random.between(2, 25) as u8 },
        FaultClass::BrokenStreams => FaultAction::Resets { percent: random.between(2, 20) as u8 },
        FaultClass::SlowDisks => {
            FaultAction::SlowDisk { victim, ms: random.between(50, 2_000) as u16 }
        }
        FaultClass::ClockOffsets => {
            FaultAction::ClockOffset { victim, ms: random.below(120_000) as i32 - 60_000 }
        }
        FaultClass::Memberships => {
            FaultAction::Scale { replicas: draw_count(random, &scenario.replica_counts) }
        }
        FaultClass::DiskFailures => FaultAction::DiskFailure { victim, operation: sides as u8 % 4 },
        FaultClass::Rollouts => FaultAction::Rollout,
        FaultClass::Compactions => FaultAction::Compact,
        _ => return None,
    })
}

pub(crate) fn draw_lasting(action: FaultAction, random: &mut Stream) -> u32 {
    use FaultAction::{Compact, Isolate, Kill, Mishap, Pause, PowerLoss, Restart, Rollout, Scale};
    let (first, last) = match (action, random.below(20)) {
        (Restart(_) | Rollout | Scale { .. }, _) => (0, 0),
        // Its successor may have just begun, or have finished.
        (Pause(Victim::Holder(_)) | Isolate(Victim::Holder(_)), _) => (1_000, 12_000),
        // Beyond most timeouts, and a few retries with backoff.
        (Mishap { kind: MishapKind::Down | MishapKind::Slow, .. }, ..5) => (30_000, 150_000),
        // Beyond a lease of a minute, and the time after which a voter is replaced.
        (Pause(_) | Isolate(_) | Kill(_) | PowerLoss(_), 0) => (20_000, 80_000),
        (Compact | Mishap { .. } | Pause(Victim::Busy(_)), _) | (_, ..10) => (3_000, 15_000),
        _ => (100, 3_000),
    };
    random.between(first, last) as u32
}

fn draw_count(random: &mut Stream, counts: &RangeInclusive<usize>) -> usize {
    random.between(*counts.start() as u64, *counts.end() as u64) as usize
}

/// Of so many seeds, one has an outage, and one a single class of faults.
const SPECIAL_EVERY: u64 = 5;
const OUTAGE_SEED: u64 = 3;
const SINGLE_CLASS_SEED: u64 = 4;

/// Of so many seeds, a further one has only stalls.
const STALLS_EVERY: u64 = 10;
const STALLS_SEED: u64 = 7;

/// A level says how many faults of a class happen in this time.
const PERIOD_MS: u32 = 20_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{Sim, secs};

    /// Returns how many of the first hundred seeds have pauses, and no other fault.
    fn count_seeds_of_pauses(faults: &Faults) -> usize {
        let sim = Sim::new("idle").replicas(3, async |_| std::future::pending().await);
        let has_only_pauses = |plan: &ServicePlan| {
            let is_pause = |fault: &PlannedFault| matches!(fault.action, FaultAction::Pause(_));
            plan.outage.is_none() && plan.faults.len() >= 2 && plan.faults.iter().all(is_pause)
        };
        let plans = (0..100).map(|seed| ServicePlan::draw(seed, &sim.scenario, faults, secs(20)));
        plans.filter(has_only_pauses).count()
    }

    #[test]
    fn one_seed_in_ten_has_only_stalls() {
        assert!(count_seeds_of_pauses(&Faults::swarm()) >= 10);
    }

    #[test]
    fn those_seeds_have_other_faults_if_stalls_are_off() {
        let sim = Sim::new("idle").replicas(3, async |_| std::future::pending().await);
        let faults = Faults::swarm().without(FaultClass::ActorStalls);
        for seed in (STALLS_SEED..100).step_by(STALLS_EVERY as usize) {
            let plan = ServicePlan::draw(seed, &sim.scenario, &faults, secs(20));
            assert!(!plan.faults.is_empty(), "seed {seed} has no fault");
        }
    }
}
