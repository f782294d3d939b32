//! Background maintenance of members: expiry of leases, compaction and garbage collection.

use std::time::Duration;

use quorate::settings::AutoCompaction;
use quorate::simulation::MaintenanceConfig;
use quorate_mvcc::LessorTiming;
use quorate_types::MemberId;
use serde::{Deserialize, Serialize};

use super::json;
use crate::rng::{MILLION, Purpose, Stream};

/// Settings of the background maintenance, as in `MaintenanceConfig`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Housekeeping {
    /// Number of records that garbage collection scans in one step.
    #[serde(rename = "sweep_records_max")]
    pub gc_records_max: usize,
    /// Interval at which a leader writes checkpoints of the remaining times of leases; zero for
    /// never.
    #[serde(with = "json::span")]
    pub checkpoint_interval: Duration,
    /// Time after which a leader proposes the expiry of a lease again.
    #[serde(with = "json::span")]
    pub retry_interval: Duration,
    /// Number of lease expiries that a leader proposes at a time.
    #[serde(default = "expiries_max")]
    pub expiries_max: usize,
    /// Time after which a leader compacts revisions; zero for never. Not used with actors, because
    /// it must not make their own reads fail.
    #[serde(with = "json::span")]
    pub retention: Duration,
    /// Number of revisions that a leader retains if there is no retention time; zero for all. Not
    /// used with actors.
    #[serde(default)]
    pub revisions_kept: i64,
    /// Interval at which a leader makes the members compare their hashes; zero for never.
    #[serde(with = "json::span", default)]
    pub hash_check_interval: Duration,
}

impl Housekeeping {
    /// Creates the settings of a seed.
    pub(super) fn draw(seed: u64) -> Self {
        let mut stream = Stream::new(seed, Purpose::Chores, PLAN, 0);
        let millis = Duration::from_millis;
        // Small steps, so that crashes and snapshots occur between them.
        let gc_records_max = match stream.below(4) {
            0 => 1,
            1 => stream.between(2, 10) as usize,
            2 => stream.between(10, 100) as usize,
            _ => 1_000,
        };
        let checkpoint_interval = match stream.below(3) {
            0 => millis(stream.between(500, 2_000)),
            _ => LessorTiming::default().checkpoint_interval,
        };
        let retry_interval = millis(stream.between(500, 3_000));
        let compacts = stream.chance(MILLION / 6);
        let retention = millis(stream.between(1_000, 6_000));
        let retention = if compacts { retention } else { Duration::ZERO };
        let keeps = !compacts && stream.chance(MILLION / 6);
        let revisions_kept = if keeps { stream.between(1, 200) as i64 } else { 0 };
        let compares = stream.chance(MILLION / 4);
        let hash_check_interval = millis(stream.between(300, 3_000));
        let expiries_max = if stream.chance(MILLION / 4) { 1 } else { expiries_max() };
        Self {
            gc_records_max,
            checkpoint_interval,
            retry_interval,
            expiries_max,
            retention,
            revisions_kept,
            hash_check_interval: if compares { hash_check_interval } else { Duration::ZERO },
        }
    }

    /// Returns the configuration of a member with this election timeout.
    pub(crate) fn config(&self, member: MemberId, election_timeout: Duration) -> MaintenanceConfig {
        MaintenanceConfig {
            leases: LessorTiming {
                election_timeout,
                checkpoint_interval: self.checkpoint_interval,
                retry_interval: self.retry_interval,
                expiries_max: self.expiries_max,
            },
            auto_compaction: match (self.retention, self.revisions_kept) {
                (Duration::ZERO, 0) => AutoCompaction::Off,
                (Duration::ZERO, keep) => AutoCompaction::Revisions(keep),
                (retention, _) => AutoCompaction::Periodic(retention),
            },
            revisions_interval: REVISIONS_INTERVAL,
            gc_records_max: self.gc_records_max,
            member,
            hash_check_interval: Some(self.hash_check_interval).filter(|it| !it.is_zero()),
        }
    }
}

fn expiries_max() -> usize {
    LessorTiming::default().expiries_max
}

impl Default for Housekeeping {
    /// Returns the default settings of a member.
    fn default() -> Self {
        let leases = LessorTiming::default();
        Self {
            gc_records_max: 1_000,
            checkpoint_interval: leases.checkpoint_interval,
            retry_interval: leases.retry_interval,
            expiries_max: leases.expiries_max,
            retention: Duration::ZERO,
            revisions_kept: 0,
            hash_check_interval: Duration::ZERO,
        }
    }
}

/// Runs are too short for the five minutes of a real member.
const REVISIONS_INTERVAL: Duration = Duration::from_secs(1);

/// Random stream of plans; members use their positions as streams.
const PLAN: u64 = u64::MAX;
