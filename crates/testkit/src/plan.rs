//! The complete description of a run: the cluster, its limits, the noise, every fault and every
//! operation.
//!
//! [`Plan::from_seed`] creates a plan from a seed, and a run depends on nothing but its plan. So a
//! plan can be written to a file with [`Plan::to_json`], changed, read with [`Plan::from_json`] and
//! run again. Files contain times as whole nanoseconds.

mod classes;
mod clocks;
mod concrete;
pub(crate) mod conditions;
pub(crate) mod draw;
mod fault;
mod faults;
mod generate;
mod housekeeping;
mod json;
mod limits;
mod operations;
mod profile;
mod request;
pub(crate) mod scarcity;
pub(crate) mod v2;
mod validate;
mod watches;

use std::time::Duration;

use quorate_types::Instant;
use serde::{Deserialize, Serialize};

pub use self::classes::{FaultClass, Faults, Level};
pub(crate) use self::fault::CutLinks;
pub use self::fault::{CutMode, DiskOperation, Fault, MemberStep, Step, Target, TimedFault};
pub(crate) use self::faults::actor_stalls;
pub use self::housekeeping::Housekeeping;
pub use self::json::PlanError;
pub use self::limits::Limits;
pub use self::watches::{PlannedWatch, WatchStart};

pub use request::{
    Alarm, Compact, Compare, Delete, Given, Lease, LeaseGrant, LeaseTimeToLive, Op, Put, Range,
    Request, Revision, Span, Txn, Value,
};
pub use v2::{V2Change, V2Get, V2Next};

/// The complete description of a run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Seed of all noise during the run.
    pub seed: u64,
    /// Seed that the plan was created from, if it differs from `seed`; see [`Plan::origin`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<u64>,
    /// Number of bootstrap members.
    pub members: usize,
    /// Number of members that can join later: each begins when it is added to the cluster. Faults
    /// and operations refer to the present members by position, in this order.
    #[serde(default, skip_serializing_if = "json::is_zero")]
    #[serde(rename = "newcomers")]
    pub joining_members: usize,
    /// Time when faults end and everything is healed.
    #[serde(with = "json::span")]
    pub duration: Duration,
    /// Limits and timing of all members.
    pub limits: Limits,
    /// Background maintenance of the members.
    #[serde(default)]
    pub housekeeping: Housekeeping,
    /// Faults of the network.
    pub network: Network,
    /// Effects of crashes on the members' disks.
    #[serde(default)]
    pub disk: Disk,
    /// Durations of the work of the members' threads.
    pub work: Work,
    /// Clocks of the bootstrap members, one for each; later members share their rates.
    pub clocks: Vec<ClockRate>,
    /// Faults, ordered by time.
    pub faults: Vec<TimedFault>,
    /// Operations, ordered by time.
    pub operations: Vec<Operation>,
    /// Watchers, ordered by time.
    #[serde(default)]
    pub watches: Vec<PlannedWatch>,
    /// The actors of a [`Sim`](crate::Sim) that run; `None` if all of them run to their end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actors: Option<PlannedActors>,
}

/// The actors of a simulation that run, and for how long.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlannedActors {
    /// Their numbers. The others never begin.
    pub numbers: Vec<usize>,
    /// How long they run after the setup. From then on they stand still, like processes that are
    /// never started again, and the simulation does not wait for their end.
    #[serde(with = "json::span")]
    pub lasting: Duration,
}

/// Faults of the network. Chances are parts per million, for each message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Network {
    /// Shortest delay of a message.
    #[serde(with = "json::span")]
    pub delay_min: Duration,
    /// Longest delay of most messages.
    #[serde(with = "json::span")]
    pub delay_max: Duration,
    /// Chance of a longer delay, up to six seconds.
    pub slow_ppm: u64,
    /// Chance of a loss.
    pub lost_ppm: u64,
    /// Chance of a duplicate.
    pub doubled_ppm: u64,
    /// Chance of a late duplicate, up to six seconds after the message.
    pub late_copy_ppm: u64,
    /// Whether messages of one link stay in order, except for duplicates and slow messages.
    pub in_order: bool,
    /// Chance that the sender is notified of a loss on a cut link or to a stopped member.
    pub noticed_ppm: u64,
    /// Chance that a snapshot stream breaks, for each of its blocks.
    pub bulk_broken_ppm: u64,
    /// Distribution of the delays between the shortest and the longest one.
    #[serde(default)]
    pub delay_shape: DelayShape,
    /// Bandwidth of a link in bytes per second; 0 for no limit.
    #[serde(default)]
    pub bandwidth: u64,
    /// Bytes that can wait for a link with limited bandwidth; further messages are lost.
    #[serde(default)]
    pub queue_size: u64,
    /// Chance of damage. The receiver closes the connection because of a wrong checksum, and
    /// messages in flight are lost.
    #[serde(default)]
    pub damaged_ppm: u64,
    /// Chance that the sender is notified of a loss although the message arrives.
    #[serde(default)]
    pub misreported_ppm: u64,
    /// Chance that a message arrives once more after its sender or receiver has restarted.
    #[serde(default)]
    pub stale_ppm: u64,
}

/// Distribution of the delays of messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum DelayShape {
    /// Uniform from the shortest to the longest delay.
    #[default]
    Uniform,
    /// Mostly short: an eighth of the longest delay on average; the probability halves with each
    /// further eighth.
    Exponential,
}

/// Effects of crashes on the members' disks.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Disk {
    /// Chance, in parts per million, that a crash leaves a part of the first lost write to the log:
    /// some of its entries, and not its hard state.
    pub torn_ppm: u64,
}

/// Durations of the work of the members' threads.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Work {
    /// Longest time until the consensus thread wakes up.
    #[serde(with = "json::span")]
    pub wake_max: Duration,
    /// Usual duration of a log sync; long ones are rare.
    #[serde(with = "json::span")]
    pub sync: Duration,
    /// Longest duration of a log sync.
    #[serde(with = "json::span")]
    pub sync_max: Duration,
    /// Usual time to apply a run of entries.
    #[serde(with = "json::span")]
    pub apply: Duration,
    /// Longest time to apply a run of entries.
    #[serde(with = "json::span")]
    pub apply_max: Duration,
    /// Usual duration of a flush of the state.
    #[serde(with = "json::span")]
    pub flush: Duration,
    /// Usual duration of a read of old log entries.
    #[serde(with = "json::span")]
    pub fetch: Duration,
    /// Usual duration of one block of a snapshot stream.
    #[serde(with = "json::span")]
    pub block: Duration,
}

/// Rate and offset of a member's clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockRate {
    /// Time that it shows when the run begins.
    #[serde(with = "json::moment")]
    pub origin: Instant,
    /// Its rate: nanoseconds that it counts in a millisecond of true time.
    pub nanos_per_milli: u64,
}

/// An operation of a client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// When it is called.
    #[serde(with = "json::moment")]
    pub at: Instant,
    /// Position of the called member.
    pub member: usize,
    /// Timeout of the client.
    #[serde(with = "json::span")]
    pub timeout: Duration,
    /// The request.
    pub request: Request,
}

impl PlannedActors {
    /// Value of [`Self::lasting`] for actors that run to their end.
    pub const TO_THE_END: Duration = Duration::from_nanos(u64::MAX);

    /// Returns whether all of this number of actors run to their end.
    pub(crate) fn is_all_of(&self, actors: usize) -> bool {
        self.numbers.len() == actors && self.lasting == Self::TO_THE_END
    }
}

impl Plan {
    /// Returns the seed that the plan was created from: running it reproduces the finding.
    pub fn origin(&self) -> u64 {
        self.origin.unwrap_or(self.seed)
    }

    /// Returns the largest number of members, including those that join later.
    pub(crate) fn slots(&self) -> usize {
        self.members + self.joining_members
    }

    /// Returns the same plan with the noise of another seed.
    pub(crate) fn with_noise_of(&self, seed: u64) -> Self {
        let origin = Some(self.origin()).filter(|origin| *origin != seed);
        Self { seed, origin, ..self.clone() }
    }
}

impl Work {
    /// Returns the durations of a fast machine.
    pub fn quick() -> Self {
        let micros = Duration::from_micros;
        Self {
            wake_max: micros(20),
            sync: micros(100),
            sync_max: micros(1_000),
            apply: micros(20),
            apply_max: micros(1_000),
            flush: micros(1_000),
            fetch: micros(50),
            block: micros(500),
        }
    }
}
