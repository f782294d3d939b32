//! The disks of a plan that has a quota, and whether its members compact when they are full.

use std::ops::Range;
use std::time::Duration;

use quorate_types::Instant;

use super::{Operation, Plan, Put, Request};
use crate::rng::{Purpose, Stream};

/// What the seed has drawn.
#[derive(Debug, Default)]
pub(crate) struct Scarcity {
    /// A member with a small disk, and the bytes that its state may take.
    pub(crate) small_disk: Option<(usize, u64)>,
    /// A member whose disk another program fills, and when.
    pub(crate) filled: Option<(usize, Range<Instant>)>,
    pub(crate) compacts_when_full: bool,
}

impl Scarcity {
    /// Draws that of a plan; `None` if it has no quota.
    pub(crate) fn of(plan: &Plan) -> Option<Self> {
        let quota = Some(plan.limits.space_quota).filter(|quota| *quota > 0)?;
        let mut stream = Stream::new(plan.seed, Purpose::Operations, SCARCITY, 0);
        let members = plan.members;
        let small_disk = (stream.index(members), stream.between(quota.min(STATE_SIZE_MIN), quota));
        let from = Instant::ZERO + stream.duration(Duration::ZERO, plan.duration);
        let filled = (stream.index(members), from..from + plan.duration / 4);
        Some(Self {
            small_disk: (stream.below(3) > 0).then_some(small_disk),
            filled: (stream.below(4) == 0).then_some(filled),
            compacts_when_full: stream.below(3) > 0,
        })
    }

    /// Returns the bytes that a state may take on the smallest disk.
    pub(crate) fn state_size_max(&self) -> u64 {
        self.small_disk.map_or(u64::MAX, |(_, size)| size)
    }

    /// Returns whether the cluster must get rid of its history without help. It does not for the
    /// sake of a disk that another program has filled.
    pub(crate) fn must_compact(&self) -> bool {
        self.compacts_when_full && self.filled.is_none()
    }
}

/// Replaces the compactions of clients by puts to one key that take twice the quota.
pub(super) fn grow_history(plan: &mut Plan) {
    plan.operations.retain(|operation| !matches!(operation.request, Request::Compact(_)));
    let mut stream = Stream::new(plan.seed, Purpose::Operations, SCARCITY, 1);
    for _ in 0..2 * plan.limits.space_quota / VALUE_SIZE as u64 {
        plan.operations.push(Operation {
            at: Instant::ZERO + stream.duration(Duration::ZERO, plan.duration),
            member: stream.index(plan.members),
            timeout: Duration::from_secs(2),
            request: Request::Put(Put::unique("overwritten".to_owned(), VALUE_SIZE)),
        });
    }
    plan.operations.sort_by_key(|operation| operation.at);
}

/// Below the lowest limit for the commands that wait at a member.
const VALUE_SIZE: usize = 1_000;

/// What a state needs without keys, as the least quota.
const STATE_SIZE_MIN: u64 = 16_384;

/// The random stream, after those of the operations of a plan.
const SCARCITY: u64 = 100;
