//! Conditions that are bad but constant, and how long a call may take under them.

use std::time::Duration;

use super::Plan;
use crate::rng::{Purpose, Stream};

/// The conditions of a steady run. They add to the noise of its plan.
#[derive(Clone, Debug)]
pub(crate) struct Conditions {
    seed: u64,
    /// The longest round trip.
    round_trip: Duration,
    /// The longest fsync.
    sync: Duration,
    has_equal_links: bool,
    has_equal_disks: bool,
    /// How long the apply thread is busy after each run of entries.
    pub(crate) apply: Duration,
    /// Bytes a second of each link; 0 for no limit.
    pub(crate) bandwidth: u64,
    pub(crate) lost_ppm: u64,
    /// Whether they hold during the first election, or begin under a leader.
    pub(crate) hold_from_start: bool,
    /// Whether the leader crashes at the end; otherwise its disk gets stuck.
    pub(crate) ends_with_crash: bool,
}

impl Conditions {
    /// The queue of a real transport. A plan with actors and this queue is steady; all others have
    /// a far smaller one.
    pub(crate) const QUEUE_SIZE: u64 = 64 << 20;

    /// Draws the conditions of a seed.
    pub(crate) fn draw(seed: u64) -> Self {
        let mut stream = Stream::new(seed, Purpose::Workload, 2, 0);
        let mut pick = |values: &[u64]| values[stream.index(values.len())];
        Self {
            seed,
            round_trip: Duration::from_millis(pick(&[0, 20, 80, 200, 400, 400])),
            sync: Duration::from_millis(pick(&[0, 0, 50, 600, 1_200, 2_000, 2_000])),
            has_equal_links: pick(&[0, 1]) == 0,
            has_equal_disks: pick(&[0, 0, 1]) == 0,
            apply: Duration::from_millis(pick(&[0, 0, 30, 300])),
            bandwidth: pick(&[0, 0, 1_000_000, 100_000]),
            lost_ppm: pick(&[0, 0, 50_000]),
            hold_from_start: pick(&[0, 1]) == 0,
            ends_with_crash: pick(&[0, 1]) == 0,
        }
    }

    /// Returns the conditions of a plan, if it is steady.
    pub(crate) fn of(plan: &Plan) -> Option<Self> {
        let is_steady = plan.actors.is_some() && plan.network.queue_size == Self::QUEUE_SIZE;
        is_steady.then(|| Self::draw(plan.origin()))
    }

    /// Returns the delay of the messages on a link.
    pub(crate) fn delay(&self, from: usize, to: usize) -> Duration {
        self.share(self.round_trip / 2, self.has_equal_links, (from + 1) << 8 | to)
    }

    /// Returns the longest fsync of a member.
    pub(crate) fn sync(&self, position: usize) -> Duration {
        self.share(self.sync, self.has_equal_disks, position)
    }

    fn share(&self, most: Duration, is_equal: bool, entity: usize) -> Duration {
        let mut stream = Stream::new(self.seed, Purpose::Workload, 3, entity as u64);
        if is_equal { most } else { most / 4 * [0, 1, 2, 4][stream.index(4)] }
    }

    /// Returns the size of a large value: it takes an eighth of a second on a narrow link.
    pub(crate) fn large_size(&self) -> usize {
        usize::try_from(self.bandwidth / 8).ok().filter(|size| *size > 0).unwrap_or(128 << 10)
    }

    /// Returns how long one request may take under a plan: [`MULTIPLE`] times what is necessary.
    ///
    /// That is two round trips (to the leader, and from there to a quorum), an fsync, a run of the
    /// apply thread, a heartbeat interval, and on narrow links the large value of each member. With
    /// loss it is two election timeouts more, after which messages are sent again.
    pub(crate) fn limit(&self, plan: &Plan) -> Duration {
        let mut necessary = self.round_trip * 2 + self.sync + self.apply;
        necessary += plan.limits.heartbeat_interval;
        if self.bandwidth > 0 {
            necessary += Duration::from_millis(125 * plan.members as u64);
        }
        if self.lost_ppm > 0 {
            necessary += plan.limits.election_timeout * 2;
        }
        necessary * MULTIPLE
    }
}

/// A request may wait for the one before it at the leader's disk, at the follower's disk, and in
/// the apply thread.
const MULTIPLE: u32 = 3;
