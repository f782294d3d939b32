//! Advances the clock by which keys expire.
//!
//! A member counts on from the last tick of another member, from when it saw that tick. So the
//! clock never runs ahead of the time that has passed. Ticks only record the time of day, from
//! which [`downtime`](super::downtime) derives how long all members were stopped.

use std::time::Duration;

use quorate_kv_api::expiry::{TIMERS_PER_TICK_MAX, TickRequest};
use quorate_mvcc::ExpiryClock;
use quorate_types::{Instant, MemberId};

/// Decides when a leader proposes a tick. Followers count too, because they may lead later.
#[derive(Debug)]
pub(super) struct ExpiryTicker {
    member: MemberId,
    /// The clock at the last step. Only that is known to be older than the time of this step.
    seen: ExpiryClock,
    /// The reading from which this member counts, and since when.
    origin: Option<(u64, Instant)>,
    /// The last tick that was counted from `origin`, and when it was proposed.
    proposed: Option<(TickRequest, Instant)>,
    /// Since when a tick is due that no member has got through, or when it will be.
    due: Option<Instant>,
    /// Until when claims do not end, because their workers could not renew them either.
    grace_until: Instant,
    /// The time of day in milliseconds since 1970 at an instant, if ticks are to record it.
    pub(super) time_of_day: Option<(u64, Instant)>,
    /// Whether the clock may lack the time before this member started. A tick would record the
    /// present time of day, and that downtime could not be found any more.
    pub(super) may_lack_downtime: bool,
}

impl ExpiryTicker {
    pub(super) fn new(member: MemberId) -> Self {
        Self {
            member,
            seen: ExpiryClock::default(),
            origin: None,
            proposed: None,
            due: None,
            grace_until: Instant::ZERO,
            time_of_day: None,
            may_lack_downtime: false,
        }
    }

    /// Returns the tick that is due, and the latest time of the next call.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M435))]
    pub(super) fn step(
        &mut self,
        now: Instant,
        leads: bool,
        clock: ExpiryClock,
    ) -> (Option<TickRequest>, Instant) {
        let seen = std::mem::replace(&mut self.seen, clock);
        self.grace_until = self.grace_end(now);
        self.due.take_if(|_| clock.time_ms != seen.time_ms || clock.count == 0);
        if clock.time_ms != seen.time_ms && !self.has_set(&clock) {
            self.origin = None;
            self.proposed = None;
            return (None, now + MILLISECOND);
        }
        let (origin_ms, since) = *self.origin.get_or_insert((clock.time_ms, now));
        if clock.count == 0 {
            return (None, Instant::MAX);
        }
        let due = since
            + Duration::from_millis(next_tick_ms(&clock, origin_ms).saturating_sub(origin_ms));
        self.due = Some(due.max(now).min(self.due.unwrap_or(Instant::MAX)));
        if !leads || self.may_lack_downtime {
            return (None, Instant::MAX);
        }
        let time_ms = origin_ms.saturating_add((now - since).as_millis() as u64);
        if now < due && !self.has_wrong_time_of_day(now, &clock, time_ms) {
            return (None, due);
        }
        let pause = if has_backlog(&clock) { BACKLOG_PAUSE } else { PAUSE };
        let is_in_flight = |(tick, at): (TickRequest, Instant)| {
            tick.previous_ms == clock.time_ms && now < at + REPEAT_AFTER
        };
        if self.proposed.is_some_and(is_in_flight) {
            return (None, now + pause);
        }
        if seen.serial_last <= clock.serial_started && clock.serial_started < clock.serial_last {
            return (None, now + MILLISECOND);
        }
        let tick = TickRequest { serial_last: seen.serial_last, ..self.tick(now, clock, time_ms) };
        self.proposed = Some((tick, now));
        (Some(tick), now + pause)
    }

    /// Returns the tick that records the time up to `now`, which is later than `clock` was read.
    pub(super) fn last_tick(&self, now: Instant, clock: ExpiryClock) -> Option<TickRequest> {
        let is_counted = clock.time_ms == self.seen.time_ms || self.has_set(&clock);
        if !is_counted || clock.count == 0 || self.may_lack_downtime {
            return None;
        }
        let (origin_ms, since) = self.origin?;
        let time_ms = origin_ms.saturating_add(now.saturating_since(since).as_millis() as u64);
        Some(self.tick(now, clock, time_ms))
    }

    /// Returns the tick that starts or ends a timer at `now`, without the pauses of [`Self::step`].
    /// It is for a lone member whose clock skips time.
    pub(super) fn tick_at_once(&mut self, now: Instant, clock: ExpiryClock) -> Option<TickRequest> {
        if clock.time_ms != self.seen.time_ms && !self.has_set(&clock) {
            self.origin = None;
        }
        self.seen = clock;
        self.origin.get_or_insert((clock.time_ms, now));
        // Skipped time is no outage.
        self.due = None;
        let is_due = self.next_expiry(&clock).is_some_and(|next| next <= now);
        let tick = self.last_tick(now, clock).filter(|_| is_due)?;
        self.proposed = Some((tick, now));
        Some(tick)
    }

    /// Returns when a timer must be started or ended next.
    pub(super) fn next_expiry(&self, clock: &ExpiryClock) -> Option<Instant> {
        let (origin_ms, since) = self.origin.filter(|_| clock.count > 0)?;
        let due_ms = if clock.serial_started < clock.serial_last { 0 } else { clock.due_ms? };
        // Each tick needs a later reading than the last one.
        let tick_ms = due_ms.max(clock.time_ms + 1);
        Some(since + Duration::from_millis(tick_ms.saturating_sub(origin_ms)))
    }

    /// Returns whether the clock has no time of day, or one from before the clocks were set. A
    /// restart would take such a jump for downtime.
    fn has_wrong_time_of_day(&self, now: Instant, clock: &ExpiryClock, time_ms: u64) -> bool {
        let Some(present_ms) = self.time_of_day_ms(now) else { return false };
        let elapsed_ms = time_ms.saturating_sub(clock.time_ms);
        let expected_ms = clock.time_of_day_ms.saturating_add(elapsed_ms);
        elapsed_ms > 0 && expected_ms.abs_diff(present_ms) > JUMP_MS_MIN
    }

    fn time_of_day_ms(&self, now: Instant) -> Option<u64> {
        let (time_ms, at) = self.time_of_day?;
        // Rounded up, so that no downtime seems longer than it was.
        Some(time_ms.saturating_add(now.saturating_since(at).as_millis() as u64 + 1))
    }

    /// Returns the tick that sets the clock to `time_ms`.
    pub(super) fn tick(&self, now: Instant, clock: ExpiryClock, time_ms: u64) -> TickRequest {
        let grace = self.grace_end(now).saturating_since(now);
        let grace_ms = grace.as_millis() as u64;
        TickRequest {
            previous_ms: clock.time_ms,
            time_ms,
            serial_last: clock.serial_last,
            grace_ms,
            time_of_day_ms: self.time_of_day_ms(now).unwrap_or(0),
            downtime_ms: 0,
        }
    }

    /// Returns the end of the grace. The longer an outage was, the later its workers reconnect.
    fn grace_end(&self, now: Instant) -> Instant {
        let outage = self.due.map(|due| now.saturating_since(due)).filter(|it| *it > OUTAGE_MIN);
        outage.map_or(Instant::ZERO, |it| now + GRACE_MAX.min(it * 2)).max(self.grace_until)
    }

    /// Returns whether a reading was counted from the present origin.
    fn has_set(&self, clock: &ExpiryClock) -> bool {
        clock.member == self.member.get()
            && self.proposed.is_some_and(|(tick, _)| clock.time_ms <= tick.time_ms)
    }
}

/// Returns the reading at which the next tick is due.
fn next_tick_ms(clock: &ExpiryClock, origin_ms: u64) -> u64 {
    let pause_ms = PAUSE.as_millis() as u64;
    let wait_ms = match clock.due_ms {
        _ if has_backlog(clock) => 1,
        Some(due_ms) if clock.serial_started == clock.serial_last => {
            // Without a time of day, a crash of all members loses the time since the last tick: at
            // most half of their run.
            let counted_ms = clock.time_ms.saturating_sub(origin_ms);
            let left_ms = due_ms - clock.time_ms;
            left_ms.clamp(pause_ms, (left_ms / 8).min(counted_ms).clamp(1_000, 60_000))
        }
        _ => pause_ms,
    };
    clock.time_ms.saturating_add(wait_ms)
}

/// Returns whether there is more work than one tick does.
fn has_backlog(clock: &ExpiryClock) -> bool {
    clock.serial_last.saturating_sub(clock.serial_started) > TIMERS_PER_TICK_MAX as u64
        || clock.due_ms.is_some_and(|due_ms| due_ms <= clock.time_ms)
}

/// The shortest time between two ticks, so that many keys share one.
const PAUSE: Duration = Duration::from_millis(100);
const BACKLOG_PAUSE: Duration = Duration::from_millis(3);

/// A tick may be lost. Of several with one previous reading, the first counts.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

/// A tick that had to be repeated shows no outage yet.
const OUTAGE_MIN: Duration = Duration::from_millis(1_500);
const GRACE_MAX: Duration = Duration::from_secs(10);

/// A smaller difference may come from delayed messages, or from the clock of another leader.
const JUMP_MS_MIN: u64 = 2_000;
const MILLISECOND: Duration = Duration::from_millis(1);
