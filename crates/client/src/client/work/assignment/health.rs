//! What has become of the work on the shards of one replica.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Backoff, Instant};

use crate::client::base::work_report::WorkFault;

/// It outlasts the ownership, so a singleton that comes back does not count from the start.
#[derive(Default)]
pub(super) struct ShardHealth {
    ends: BTreeMap<u32, HandlerEnds>,
    /// Since when a shard has had no handle.
    dropped: BTreeMap<u32, Instant>,
}

/// The ends of the handlers of a shard that have followed each other closely.
struct HandlerEnds {
    count: u32,
    /// The number of failures since a handler has last returned `Ok`.
    failure_count: u32,
    reason: String,
    last: Instant,
}

/// How a handler has ended by itself.
pub(super) enum HandlerEnd {
    Returned,
    /// It has passed on an error of an outage, which is no fault of the work.
    Outage,
    Failed(String),
}

impl ShardHealth {
    /// Notes an end. Returns whether the handler keeps failing.
    pub(super) fn note(&mut self, number: u32, end: HandlerEnd, now: Instant) -> bool {
        self.forget_old_ends(now);
        let first = HandlerEnds { count: 0, failure_count: 0, reason: String::new(), last: now };
        let ends = self.ends.entry(number).or_insert(first);
        ends.last = now;
        match end {
            HandlerEnd::Outage => return false,
            HandlerEnd::Returned => ends.failure_count = 0,
            HandlerEnd::Failed(mut reason) => {
                reason.truncate(reason.floor_char_boundary(REASON_SIZE_MAX));
                ends.reason = reason;
                ends.failure_count = ends.failure_count.saturating_add(1);
            }
        }
        ends.count = ends.count.saturating_add(1);
        ends.failure_count >= FAILURES_MAX
    }

    /// Returns the time before which no handler of a shard starts.
    pub(super) fn next_start(&self, number: u32) -> Option<Instant> {
        let ends = self.ends.get(&number)?;
        Some(
            ends.last + Backoff::new(PAUSE_FIRST, PAUSE_MAX).pause_at(ends.count.saturating_sub(1)),
        )
    }

    /// Returns what has to be reported, given the shards that have no handle now.
    pub(super) fn faults(
        &mut self,
        dropped: Vec<u32>,
        now: Instant,
    ) -> Vec<(WorkFault, Option<String>)> {
        self.forget_old_ends(now);
        let since = |number| (number, self.dropped.get(&number).copied().unwrap_or(now));
        self.dropped = dropped.into_iter().map(since).collect();
        let mut faults = Vec::new();
        let worst = self.ends.values().max_by_key(|ends| ends.failure_count);
        if let Some(ends) = worst.filter(|ends| ends.failure_count >= FAILURES_MAX) {
            faults.push((WorkFault::HandlerFailing(ends.failure_count), Some(ends.reason.clone())));
        }
        let count = self.dropped.values().filter(|since| now >= **since + DROPPED_MAX).count();
        if count > 0 {
            faults.push((WorkFault::DroppedShards(count as u64), None));
        }
        faults
    }

    fn forget_old_ends(&mut self, now: Instant) {
        self.ends.retain(|_, ends| now < ends.last + MEMORY);
    }
}

const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// After this time without an end, the work counts as sound. It is well above the longest pause.
const MEMORY: Duration = Duration::from_secs(150);

/// So many failures in a row are a problem.
const FAILURES_MAX: u32 = 3;

const DROPPED_MAX: Duration = Duration::from_secs(60);

/// The reason is a part of the text of a problem.
const REASON_SIZE_MAX: usize = 256;
