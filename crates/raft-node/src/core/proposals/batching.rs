//! When commands wait for further ones.
//!
//! Each entry costs a sync at every member, and several messages. So while many commands are in
//! flight at a high rate, a few more are not worth an entry or a message of their own.

use std::time::Duration;

use quorate_types::Instant;

use crate::core::config::Tuning;

/// Commands that are to be proposed or forwarded.
#[derive(Clone, Copy)]
pub(crate) struct QueuedCommands {
    pub(crate) count: usize,
    /// Their approximate bytes.
    pub(crate) size: u64,
    pub(crate) has_urgent: bool,
}

impl QueuedCommands {
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            count: self.count + other.count,
            size: self.size + other.size,
            has_urgent: self.has_urgent || other.has_urgent,
        }
    }
}

/// Limits the time for which queued commands wait.
#[derive(Default)]
pub(crate) struct BatchTimer {
    /// The end of the wait that follows the last batch.
    end: Option<Instant>,
    is_holding: bool,
    /// The number of this [`PERIOD`], and the commands that left in the last one and in it.
    period: u64,
    counts: [usize; 2],
}

impl BatchTimer {
    /// Decides whether the queued commands wait, given the number of unapplied ones before them.
    /// Otherwise they must leave now.
    pub(crate) fn holds(
        &mut self,
        queued: QueuedCommands,
        in_flight: usize,
        now: Instant,
        tuning: &Tuning,
    ) -> bool {
        let period = now.as_nanos() / PERIOD.as_nanos() as u64;
        if period != self.period {
            self.counts = [if period == self.period + 1 { self.counts[1] } else { 0 }, 0];
            self.period = period;
        }
        let many = IN_FLIGHT_MIN.min(tuning.commands_pending_max / 8);
        let is_busy = in_flight >= many && self.counts.iter().any(|it| *it >= TURNS_MIN * many);
        let are_few = (1..in_flight / 2).contains(&queued.count)
            && queued.size < BATCH_SIZE.min(tuning.entry_size_max.bytes() / 2);
        let has_time = self.end.is_some_and(|end| now < end);
        self.is_holding = is_busy && are_few && has_time && !queued.has_urgent;
        if !self.is_holding && queued.count > 0 {
            self.end = Some(now + DELAY_MAX.min(tuning.tick()));
            self.counts[1] += queued.count;
        }
        self.is_holding
    }

    /// Returns when commands that wait must leave.
    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        self.end.filter(|end| self.is_holding && now < *end)
    }
}

/// With fewer, a member is limited by latency and not by its work.
const IN_FLIGHT_MIN: usize = 32;

/// The same holds unless that number leaves so often in a period: 6,400 commands a second.
const TURNS_MIN: usize = 4;
const PERIOD: Duration = Duration::from_millis(20);

/// So many bytes cost more than their entry.
const BATCH_SIZE: u64 = 64 << 10;

/// Bounds what is added to the latency of a slow network or disk.
const DELAY_MAX: Duration = Duration::from_millis(5);
