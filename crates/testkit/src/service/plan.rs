//! The plan of one run: its size and its faults.

use serde::{Deserialize, Serialize};

use super::builder::Scenario;
use super::mishaps::MishapKind;
use super::outage::PlannedOutage;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServicePlan {
    /// That of its simulation.
    pub(crate) name: String,
    /// The seed that it was made from.
    pub(crate) seed: u64,
    /// Selects all that the plan leaves open.
    pub(crate) noise: u64,
    pub(crate) replicas: usize,
    pub(crate) clients: usize,
    /// The longest time of a packet without faults.
    pub(crate) delay_us: u32,
    /// For how long the clients run at least.
    pub(crate) duration_ms: u32,
    pub(crate) faults: Vec<PlannedFault>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outage: Option<PlannedOutage>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PlannedFault {
    /// Since the start of the clients.
    pub(crate) at_ms: u32,
    pub(crate) lasting_ms: u32,
    pub(crate) action: FaultAction,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FaultAction {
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
    Deploy {
        has_new_volumes: bool,
        /// It is rolled back after so many machines.
        undone_after: Option<u8>,
    },
    Mishap {
        kind: MishapKind,
        percent: u8,
        /// The position of a mock, modulo their count.
        server: u8,
    },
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

/// A sequence of faults with checks of its own; see `scenarios/platform/episodes.rs`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Episode {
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
    StopAtWork,
    MeetASecondCluster,
    MissAStandby,
    DisturbTheStart,
    InterruptAPromotion,
    CloneAVolume,
    LoseAQuorum,
    LoseAllVolumes,
    SetAQuorumBack,
    DamageAVolume,
    MixFaults,
    LoseDisksEarly,
    SkipARelease,
    StopForTheNight,
    RecoverByHand,
    DeployWithoutVolumes,
    RecoverWithoutVolumes,
    FillTheStore,
}

/// A replica or a worker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Victim {
    Leader,
    /// The one at this position, modulo their count.
    Nth(u8),
    /// The one whose tasks are about to run, after so many other steps. A fault at a random time
    /// would mostly find a process that is idle.
    Busy(u8),
    /// One that is about to get the result of a call, and else a busy one.
    Caller(u8),
    /// One that holds a lease or a claim, whose time to live is added to the fault. The number
    /// selects the aim.
    Holder(u8),
}

impl ServicePlan {
    pub(super) fn fault_count(&self) -> usize {
        self.faults.len() + usize::from(self.outage.is_some())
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
