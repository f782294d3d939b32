//! Lets bulk work yield to writes.
//!
//! Work and pauses alternate. The latency of writes in both says how much the work slows them down,
//! and the pauses are as long as it takes to make that small on average.

use std::sync::Arc;
use std::time::Duration;

use quorate_runtime::clock::Clock;
use quorate_types::Instant;

use super::metrics::LiveMetrics;
use super::monitor::Monitor;

/// Says when a backup, a snapshot, a hash or a garbage collection should pause. It never pauses
/// without writes, and always leaves the work an eighth of the time.
pub struct Pacer {
    clock: Clock,
    metrics: Arc<LiveMetrics>,
    schedule: PauseSchedule,
}

/// Numbers and total nanoseconds of commands, fsyncs and applies. A follower may have no commands
/// of its own.
#[derive(Clone, Copy, Default, PartialEq)]
struct WriteTotals([(f64, f64); 3]);

struct PauseSchedule {
    /// When the current burst of work began, or when the current pause ends.
    since: Instant,
    is_paused: bool,
    /// The totals at the start of the current burst or pause.
    seen: WriteTotals,
    /// When a write was last seen.
    written: Option<Instant>,
    in_bursts: WriteTotals,
    in_pauses: WriteTotals,
}

impl Pacer {
    pub(super) fn new(monitor: &Monitor) -> Self {
        let schedule = PauseSchedule::new(monitor.clock.now(), WriteTotals::of(&monitor.metrics));
        Self { clock: monitor.clock, metrics: monitor.metrics.clone(), schedule }
    }

    /// Returns the end of the pause that is due. Call it before each step of work, and again after
    /// each pause.
    pub fn paused_until(&mut self) -> Option<Instant> {
        self.schedule.advance(self.clock.now(), WriteTotals::of(&self.metrics))
    }
}

impl PauseSchedule {
    fn new(since: Instant, seen: WriteTotals) -> Self {
        let none = WriteTotals::default();
        Self { since, is_paused: false, seen, written: None, in_bursts: none, in_pauses: none }
    }

    fn advance(&mut self, now: Instant, totals: WriteTotals) -> Option<Instant> {
        let end = if self.is_paused { self.since } else { self.since + BURST };
        if now >= end {
            let phase = if self.is_paused { &mut self.in_pauses } else { &mut self.in_bursts };
            phase.add(self.seen, totals);
            if std::mem::replace(&mut self.seen, totals) != totals {
                self.written = Some(now);
            }
            let has_writes = self.written.is_some_and(|written| now < written + IDLE);
            self.is_paused = has_writes && !self.is_paused;
            let worked = now.saturating_since(self.since).min(BURST_MAX);
            let pause =
                if self.is_paused { worked.mul_f64(self.pause_ratio()) } else { Duration::ZERO };
            self.since = now + pause;
        }
        self.is_paused.then_some(self.since)
    }

    /// Returns the length of a pause in relation to the work before it.
    fn pause_ratio(&self) -> f64 {
        let busy = self.in_bursts.latency();
        let loss = if busy > 0.0 { 1.0 - self.in_pauses.latency() / busy } else { 1.0 };
        (loss / LOSS - 1.0).clamp(PAUSE_RATIO_MIN, PAUSE_RATIO_MAX)
    }
}

impl WriteTotals {
    fn of(metrics: &LiveMetrics) -> Self {
        let kinds = [&metrics.commands, &metrics.log_syncs, &metrics.applies];
        Self(kinds.map(|kind| (kind.count() as f64, kind.nanos() as f64)))
    }

    /// Adds the writes between two totals. Earlier ones lose weight.
    fn add(&mut self, before: Self, after: Self) {
        for ((count, nanos), (before, after)) in
            self.0.iter_mut().zip(before.0.into_iter().zip(after.0))
        {
            *count = *count * DECAY + after.0 - before.0;
            *nanos = *nanos * DECAY + after.1 - before.1;
        }
    }

    fn latency(&self) -> f64 {
        self.0.iter().filter(|(count, _)| *count > 0.0).map(|(count, nanos)| nanos / count).sum()
    }
}

/// Longer than most writes take, so that they begin and end in the same phase.
const BURST: Duration = Duration::from_millis(10);

/// A longer step has mostly waited, for example for the receiver of a backup.
const BURST_MAX: Duration = Duration::from_millis(50);

/// The time without a write after which the work no longer pauses.
const IDLE: Duration = Duration::from_millis(50);

/// The part of their speed that writers may lose. It leaves room for costs that come later, such as
/// the compactions of the engine.
const LOSS: f64 = 0.07;

/// Without any pause there would be no latency to compare with.
const PAUSE_RATIO_MIN: f64 = 0.5;
const PAUSE_RATIO_MAX: f64 = 7.0;

/// About twenty bursts count.
const DECAY: f64 = 0.95;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the share of time in percent for work that multiplies the latency of writes.
    fn share(writes_a_millisecond: f64, slowdown: f64) -> u64 {
        let mut totals = WriteTotals::default();
        let mut schedule = PauseSchedule::new(Instant::ZERO, totals);
        let mut worked = 0;
        for millis in 0..100_000 {
            let now = Instant::ZERO + Duration::from_millis(millis);
            let works = schedule.advance(now, totals).is_none();
            worked += u64::from(works);
            totals.0[0].0 += writes_a_millisecond / if works { slowdown } else { 1.0 };
            totals.0[0].1 += writes_a_millisecond * 1e6;
        }
        worked / 1_000
    }

    #[test]
    fn work_yields_as_much_as_it_slows_writes_and_keeps_a_floor() {
        assert_eq!(share(0.0, 1.0), 100);
        assert_eq!([1.0, 1.3, 100.0].map(|slowdown| share(10.0, slowdown)), [66, 30, 12]);
    }
}
