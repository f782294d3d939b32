//! Decides what a member that has started does about the time before its start.

use std::time::Duration;

use quorate_kv_api::expiry::TickRequest;
use quorate_mvcc::ExpiryClock;
use quorate_types::Instant;

use crate::member::monitoring::clocks::MajorityTime;

/// It exists from the moment at which the member has all ticks from before its start.
pub(super) struct DowntimeCounter {
    confirmed: Instant,
    /// The reading of the clock at the first step.
    first_reading_ms: Option<u64>,
    is_counted: bool,
    /// The reading that the last proposed tick advances, and when it was proposed.
    proposed: Option<(u64, Instant)>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct DowntimeStep {
    /// The tick to propose.
    pub(super) advance: Option<ClockAdvance>,
    /// Whether all keys are deleted that had expired when the counter was created.
    pub(super) is_current: bool,
    /// Whether the clock has the time before the member's start, so that it may tick as usual.
    pub(super) is_counted: bool,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum ClockAdvance {
    /// Starts the timers that the members had no time to start, as of this past time of day.
    Backdated { by_ms: u64, time_of_day_ms: u64 },
    /// Adds the downtime, which leads to the present.
    Downtime { by_ms: u64 },
}

impl ClockAdvance {
    /// Turns a tick of the present, which does not advance the clock, into this one.
    pub(super) fn applied_to(self, tick: TickRequest) -> TickRequest {
        let (Self::Backdated { by_ms, .. } | Self::Downtime { by_ms }) = self;
        // The state machine ignores a tick without a later reading.
        let tick = TickRequest { time_ms: tick.previous_ms.saturating_add(by_ms.max(1)), ..tick };
        match self {
            Self::Backdated { time_of_day_ms, .. } => TickRequest { time_of_day_ms, ..tick },
            Self::Downtime { .. } => TickRequest { downtime_ms: by_ms, ..tick },
        }
    }
}

impl DowntimeCounter {
    pub(super) fn new(confirmed: Instant) -> Self {
        Self { confirmed, first_reading_ms: None, is_counted: false, proposed: None }
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M522))]
    pub(super) fn step(
        &mut self,
        now: Instant,
        leads: bool,
        clock: &ExpiryClock,
        time: Option<MajorityTime>,
    ) -> DowntimeStep {
        let has_ticked = *self.first_reading_ms.get_or_insert(clock.time_ms) != clock.time_ms;
        if clock.count == 0 || (clock.time_of_day_ms == 0 && new_timers_since(clock).is_none()) {
            return self.add_nothing();
        }
        let waited = now.saturating_since(self.confirmed);
        let present_ms = match time {
            Some(time) if time.is_settled || waited >= SETTLING_MAX => time.earliest_ms,
            None if waited >= CLOCKS_WAIT_MAX => return self.add_nothing(),
            _ => {
                let is_counted = self.is_counted;
                return DowntimeStep { advance: None, is_current: false, is_counted };
            }
        };
        let confirmed_ms = present_ms.saturating_sub(waited.as_millis() as u64);
        // A leader records the present time of day only with the downtime, or after it.
        self.is_counted |= has_ticked && clock.time_of_day_ms + TOLERANCE_MS >= confirmed_ms;
        let is_in_flight = |(reading_ms, at): (u64, Instant)| {
            reading_ms == clock.time_ms && now < at + REPEAT_AFTER
        };
        let mut advance = None;
        if leads && !self.is_counted && !self.proposed.is_some_and(is_in_flight) {
            self.proposed = Some((clock.time_ms, now));
            advance = Some(next_advance(clock, present_ms));
        }
        let is_current = !has_overdue_timers(clock, confirmed_ms);
        DowntimeStep { advance, is_current, is_counted: self.is_counted }
    }

    /// Lets the clock go on from its reading, because there is no timer or no time of day.
    fn add_nothing(&mut self) -> DowntimeStep {
        self.is_counted = true;
        DowntimeStep { advance: None, is_current: true, is_counted: true }
    }
}

/// Returns the time of day by which the timers without a deadline were proposed, if there are any.
fn new_timers_since(clock: &ExpiryClock) -> Option<u64> {
    (clock.has_new_timers() && clock.proposed_ms > 0).then_some(clock.proposed_ms)
}

/// Returns that time if a running leader would have started those timers by `present_ms`.
fn forgotten_timers_since(clock: &ExpiryClock, present_ms: u64) -> Option<u64> {
    new_timers_since(clock).filter(|since_ms| since_ms.saturating_add(TOLERANCE_MS) < present_ms)
}

fn next_advance(clock: &ExpiryClock, present_ms: u64) -> ClockAdvance {
    // A time of day that has gone back adds nothing, and neither does one that is not known.
    let since_last_tick = |time_ms: u64| match clock.time_of_day_ms {
        0 => 0,
        last_ms => time_ms.min(present_ms).saturating_sub(last_ms),
    };
    match forgotten_timers_since(clock, present_ms) {
        Some(since_ms) => {
            let time_of_day_ms = since_ms.max(clock.time_of_day_ms);
            ClockAdvance::Backdated { by_ms: since_last_tick(time_of_day_ms), time_of_day_ms }
        }
        None => ClockAdvance::Downtime { by_ms: since_last_tick(present_ms) },
    }
}

/// Returns whether a timer may have been due at a time of day.
fn has_overdue_timers(clock: &ExpiryClock, time_of_day_ms: u64) -> bool {
    if forgotten_timers_since(clock, time_of_day_ms).is_some() {
        return true;
    }
    // That time may lie before the last tick. In a busy store, some later timer is always due.
    let reading_ms =
        clock.time_ms.saturating_add(time_of_day_ms).saturating_sub(clock.time_of_day_ms);
    clock.time_of_day_ms > 0 && clock.due_ms.is_some_and(|due_ms| due_ms <= reading_ms)
}

/// A running leader ticks within this time after a new timer, and clocks differ by less.
const TOLERANCE_MS: u64 = 1_000;
/// How long a member waits for the clock of a further voter, if those that it knows disagree.
const SETTLING_MAX: Duration = Duration::from_secs(2);
/// A majority reports its clocks with each health report, so this is only a bound.
const CLOCKS_WAIT_MAX: Duration = Duration::from_secs(30);
const REPEAT_AFTER: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    const STOPPED_MS: u64 = 1_800_000_000_000;

    /// The clock at the stop. Its only timer is due in ten seconds.
    fn stopped() -> ExpiryClock {
        ExpiryClock {
            time_ms: 5_000,
            count: 1,
            due_ms: Some(15_000),
            time_of_day_ms: STOPPED_MS,
            ..ExpiryClock::default()
        }
    }

    fn at(time_ms: u64) -> Option<MajorityTime> {
        Some(MajorityTime { earliest_ms: time_ms, latest_ms: time_ms, is_settled: true })
    }

    fn first_step(leads: bool, clock: ExpiryClock, time: Option<MajorityTime>) -> DowntimeStep {
        DowntimeCounter::new(Instant::ZERO).step(Instant::ZERO, leads, &clock, time)
    }

    #[test]
    fn first_step_depends_on_the_recorded_and_the_present_time() {
        use ClockAdvance::{Backdated, Downtime};
        let new_timer = ExpiryClock { serial_last: 1, proposed_ms: STOPPED_MS + 70, ..stopped() };
        let backdated = Backdated { by_ms: 70, time_of_day_ms: STOPPED_MS + 70 };
        let restored = ExpiryClock { time_of_day_ms: 0, ..stopped() };
        let cases = [
            (stopped(), at(STOPPED_MS + 30_000), Some(Downtime { by_ms: 30_000 }), false),
            (stopped(), at(STOPPED_MS + 4_000), Some(Downtime { by_ms: 4_000 }), true),
            (stopped(), at(STOPPED_MS - 30_000), Some(Downtime { by_ms: 0 }), true),
            (stopped(), None, None, false),
            (new_timer, at(STOPPED_MS + 4_000), Some(backdated), false),
            (restored, at(STOPPED_MS + 30_000), None, true),
            (ExpiryClock::default(), None, None, true),
        ];
        for (clock, time, advance, is_current) in cases {
            let [leader, follower] = [true, false].map(|leads| first_step(leads, clock, time));
            assert_eq!((leader.advance, leader.is_current), (advance, is_current), "{clock:?}");
            assert_eq!((follower.advance, follower.is_current), (None, is_current), "{clock:?}");
        }
    }

    #[test]
    fn follower_that_has_seen_a_tick_of_the_present_never_adds_downtime() {
        let mut counter = DowntimeCounter::new(Instant::ZERO);
        assert!(!counter.step(Instant::ZERO, false, &stopped(), at(STOPPED_MS + 500)).is_counted);
        let ticked =
            ExpiryClock { time_ms: 6_000, time_of_day_ms: STOPPED_MS + 1_000, ..stopped() };
        assert!(counter.step(Instant::ZERO, false, &ticked, at(STOPPED_MS + 1_000)).is_counted);
        let after_jump = counter.step(Instant::ZERO, true, &ticked, at(STOPPED_MS + 86_400_000));
        assert_eq!(after_jump.advance, None);
    }

    #[test]
    fn member_is_current_only_after_the_last_overdue_key() {
        let present_ms = STOPPED_MS + 30_000;
        let caught_up = ExpiryClock { time_ms: 35_000, time_of_day_ms: present_ms, ..stopped() };
        assert!(!first_step(false, caught_up, at(present_ms)).is_current);
        let done = ExpiryClock { due_ms: Some(35_001), ..caught_up };
        assert!(first_step(false, done, at(present_ms)).is_current);
    }
}
