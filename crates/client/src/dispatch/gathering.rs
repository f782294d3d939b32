//! When a new request wakes the thread that sends.
//!
//! That thread often preempts the caller, and would send each request of a burst alone. So while
//! many requests are in flight, further ones wait for a reply, a full batch, or a millisecond.

use std::time::Duration;

use quorate_types::Instant;

/// The requests that were added since the thread last ran.
#[derive(Default)]
pub(super) struct Gathering {
    count: usize,
    is_notified: bool,
    /// When the thread runs without being woken, if requests may wait for that.
    until: Option<Instant>,
}

impl Gathering {
    /// Counts a new request, and returns whether to wake the thread.
    pub(super) fn add(&mut self, may_wait: bool) -> bool {
        self.count += 1;
        let waits = may_wait && self.until.is_some() && self.count < BATCH_COUNT;
        !waits && !std::mem::replace(&mut self.is_notified, true)
    }

    /// Notes that the thread sends what has gathered. Returns when it must run again.
    pub(super) fn restart(&mut self, in_flight: usize, now: Instant) -> Instant {
        let until = if self.count > 0 { Some(now + DELAY_MAX) } else { self.until };
        let until = until.filter(|until| now < *until && in_flight >= IN_FLIGHT_MIN);
        *self = Self { until, ..Self::default() };
        until.unwrap_or(Instant::MAX)
    }
}

const IN_FLIGHT_MIN: usize = 32;
/// A member takes so many requests of a connection at once.
const BATCH_COUNT: usize = 64;
const DELAY_MAX: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_wait_only_behind_many_others_and_while_the_thread_is_due() {
        let mut gathering = Gathering::default();
        let now = Instant::ZERO;
        assert!(gathering.add(true) && !gathering.add(true));
        assert_eq!(gathering.restart(IN_FLIGHT_MIN - 1, now), Instant::MAX);
        assert!(gathering.add(true));

        assert_eq!(gathering.restart(IN_FLIGHT_MIN, now), now + DELAY_MAX);
        assert_eq!((1..).find(|_| gathering.add(true)), Some(BATCH_COUNT));
        gathering.restart(IN_FLIGHT_MIN, now);
        assert!(gathering.add(false));

        gathering.restart(IN_FLIGHT_MIN, now);
        assert_eq!(gathering.restart(IN_FLIGHT_MIN, now + DELAY_MAX), Instant::MAX);
        assert!(gathering.add(true));
    }
}
