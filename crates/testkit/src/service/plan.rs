//! The plan of one run: its size and its faults.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::builder::Scenario;
use crate::plan::{FaultClass, Faults, Level};
use crate::rng::{Purpose, Stream};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ServicePlan {
    /// That of its simulation.
    pub(super) name: String,
    /// The seed that it was made from.
    pub(super) seed: u64,
    /// Selects all that the plan leaves open.
    pub(super) noise: u64,
    pub(super) replicas: usize,
    pub(super) clients: usize,
    /// The longest time of a packet without faults.
    pub(super) delay_us: u32,
    /// For how long the clients run at least.
    pub(super) duration_ms: u32,
    pub(super) faults: Vec<PlannedFault>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PlannedFault {
    /// Since the start of the clients.
    pub(super) at_ms: u32,
    pub(super) lasting_ms: u32,
    pub(super) action: FaultAction,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FaultAction {
    Kill(Victim),
    PowerLoss(Victim),
    PowerLossOfAll,
    Restart(Victim),
    Pause(Victim),
    Wipe(Victim),
    /// Cuts it off from the replicas and the workers, but not from the clients.
    Isolate(Victim),
    /// The bits say on which side each machine is.
    Partition {
        sides: u32,
        is_one_way: bool,
    },
    Delay {
        ms: u16,
    },
    Loss {
        percent: u8,
    },
    Resets {
        percent: u8,
    },
    SlowDisk {
        victim: Victim,
        ms: u16,
    },
    ClockOffset {
        victim: Victim,
        ms: i32,
    },
    Scale {
        replicas: usize,
    },
    Rollout,
    /// Compacts all history every second.
    Compact,
    /// The next write or fsync of the log or of the state fails.
    DiskFailure {
        victim: Victim,
        operation: u8,
    },
    /// Only for Quorate's own tests. The time of the plan stands still meanwhile.
    Episode {
        name: Episode,
        noise: u32,
    },
}

/// A sequence of faults with checks of its own; see `deployment/episodes.rs`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Episode {
    Scale,
    Roll,
    RollOntoNewVolumes,
    ChangeTheVoters,
    GiveAWrongOrder,
    RunForHours,
    FailRequests,
    PauseAReplica,
    CutALink,
    ImpairADisk,
    SlowAllDown,
    LoseAZone,
    LoseTheLeader,
    CutTheLeaderOff,
    StartCutOff,
    RestartTheMembers,
    StayAway,
    RestartAll,
    HandOverSlowly,
    MeetAnotherService,
    LoseTheDns,
    ReturnAfterAPurge,
    DisturbTheStart,
    InterruptAPromotion,
    CloneAVolume,
    LoseAQuorum,
    LoseAllVolumes,
    SetAQuorumBack,
    DamageAVolume,
    MixFaults,
    LoseDisksEarly,
    DeployWithoutVolumes,
    RecoverWithoutVolumes,
}

/// A replica or a worker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Victim {
    Leader,
    /// The one at this position, modulo their count.
    Nth(u8),
    /// The one whose tasks are about to run, after so many other steps. A fault at a random time
    /// would mostly find a process that is idle.
    Busy(u8),
}

impl ServicePlan {
    pub(super) fn draw(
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
        };
        // Under all faults at once, a service would do little else than wait.
        let class_ppm = [120_000, 250_000, 450_000][shape.index(3)];
        for class in FaultClass::all() {
            let mut random = Stream::new(seed, Purpose::Faults, class as u64, 0);
            let level = [Level::Low, Level::High][random.index(2)];
            let ppm = match class {
                // Only few stalls hit the short time between a check and its write.
                FaultClass::ActorStalls => 600_000,
                FaultClass::DiskFailures => 0,
                _ => class_ppm,
            };
            let drawn = if random.chance(ppm) { level } else { Level::Off };
            let count = match faults.fixed_level(class).unwrap_or(drawn) {
                Level::Off => 0,
                Level::Low => 1,
                Level::High => random.between(2, 4),
            };
            for _ in 0..count * u64::from(plan.duration_ms.div_ceil(PERIOD_MS)) {
                let Some(action) = draw_action(class, scenario, &mut random) else { break };
                let at_ms = random.below(plan.duration_ms.into()) as u32;
                let lasting_ms = draw_lasting(action, &mut random);
                plan.faults.push(PlannedFault { at_ms, lasting_ms, action });
            }
        }
        plan.faults.sort_by_key(|fault| fault.at_ms);
        plan
    }

    pub(super) fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("numbers and names always make JSON") + "\n"
    }

    pub(super) fn from_json(text: &str, scenario: &Scenario) -> Result<Self, String> {
        let text = text.trim_start_matches('\u{feff}');
        let plan: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        if plan.name != scenario.name {
            return Err(format!("it is for {:?}, not for {:?}", plan.name, scenario.name));
        }
        let scaled = plan.faults.iter().filter_map(|fault| match fault.action {
            FaultAction::Scale { replicas } => Some(replicas),
            _ => None,
        });
        let counts = &scenario.replica_counts;
        if let Some(count) = scaled.chain([plan.replicas]).find(|it| !counts.contains(it)) {
            return Err(format!("it has {count} replicas, but the test has {counts:?}"));
        }
        match (plan.clients, scenario.clients.len()) {
            (count, most) if count > most => Err(format!("it has {count} clients of {most}")),
            _ => Ok(plan),
        }
    }
}

/// Returns `None` for a class that only a simulation of actors has.
pub(super) fn draw_action(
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

pub(super) fn draw_lasting(action: FaultAction, random: &mut Stream) -> u32 {
    use FaultAction::{Compact, Isolate, Kill, Pause, PowerLoss, Restart, Rollout, Scale};
    let (first, last) = match (action, random.below(20)) {
        (Restart(_) | Rollout | Scale { .. }, _) => (0, 0),
        // Beyond a lease of a minute, and the time after which a voter is replaced.
        (Pause(_) | Isolate(_) | Kill(_) | PowerLoss(_), 0) => (20_000, 80_000),
        (Compact | Pause(Victim::Busy(_)), _) | (_, ..10) => (3_000, 15_000),
        _ => (100, 3_000),
    };
    random.between(first, last) as u32
}

fn draw_count(random: &mut Stream, counts: &RangeInclusive<usize>) -> usize {
    random.between(*counts.start() as u64, *counts.end() as u64) as usize
}

/// A level says how many faults of a class happen in this time.
const PERIOD_MS: u32 = 20_000;
