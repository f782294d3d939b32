//! Limits how far a peer's message can raise this member's term.
//!
//! A term only grows and can never be lowered: a single message with the highest possible term
//! would disable a cluster for good. So a term further ahead than elections can explain is
//! rejected. Correct members must not reject each other's terms for long, whatever a faulty peer
//! has sent to some of them. That leads to three rules:
//!
//! - The limit is relative to the member's own term. With an absolute one, a member with a term
//!   that was raised step by step would be rejected by all others.
//! - Each jump uses up part of the allowance, which refills by one term a nanosecond.
//! - The allowance does not grow with a member's uptime, or a recently started member would reject
//!   the terms of an old one. It grows without bound only while messages are being rejected. So a
//!   member that was left behind catches up within the time that the false terms took.

use std::time::Duration;

use quorate_types::Instant;

use crate::wire::NUMBER_MAX;

/// The allowance for raising a member's term.
pub(crate) struct TermHorizon {
    left: u64,
    /// The member's term when `left` was computed.
    term: u64,
    /// When `left` was computed.
    counted: Instant,
    /// When a term was last rejected.
    refused: Option<Instant>,
}

impl TermHorizon {
    /// Creates the limit for a member that is opened now, in `term`.
    pub(crate) fn new(term: u64, opened: Instant) -> Self {
        Self { left: TERMS_AHEAD_MAX, term, counted: opened, refused: None }
    }

    /// Returns the highest acceptable term for a member that is in `term` now.
    pub(crate) fn at(&self, term: u64, now: Instant) -> u64 {
        term.saturating_add(self.left(term, now)).min(NUMBER_MAX)
    }

    /// Notes a term received from a peer.
    pub(crate) fn hear(&mut self, heard: u64, term: u64, now: Instant) {
        let is_refused = heard > self.at(term, now);
        self.left = self.left(term, now);
        (self.term, self.counted) = (term, now);
        if is_refused {
            self.refused = Some(now);
        }
    }

    fn left(&self, term: u64, now: Instant) -> u64 {
        let used = term.saturating_sub(self.term);
        let back = now.saturating_since(self.counted).as_nanos();
        let back = u64::try_from(back).unwrap_or(u64::MAX);
        let left = self.left.saturating_sub(used).saturating_add(back);
        let is_refusing =
            self.refused.is_some_and(|refused| now.saturating_since(refused) < REFUSING_TIME);
        if is_refusing { left } else { left.min(TERMS_AHEAD_MAX) }
    }
}

/// An election every ten milliseconds for over a year. No member that was away is further behind.
const TERMS_AHEAD_MAX: u64 = 1 << 32;

/// Longer than any candidate waits before it asks again.
const REFUSING_TIME: Duration = Duration::from_hours(1);

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_jump_uses_allowance_that_refills_with_time() {
        let mut horizon = TermHorizon::new(5, Instant::ZERO);
        assert_eq!(horizon.at(5, Instant::ZERO), 5 + TERMS_AHEAD_MAX);
        let reached = 5 + TERMS_AHEAD_MAX;
        horizon.hear(reached, 5, Instant::ZERO);
        assert_eq!(horizon.at(reached, Instant::ZERO), reached);
        let later = Instant::ZERO + SECOND;
        assert_eq!(horizon.at(reached, later), reached + 1_000_000_000);
        let much_later = Instant::ZERO + SECOND * 1_000_000;
        assert_eq!(horizon.at(reached, much_later), reached + TERMS_AHEAD_MAX);
    }

    #[test]
    fn a_term_that_is_rejected_long_enough_is_accepted() {
        let mut horizon = TermHorizon::new(1, Instant::ZERO);
        let far = 1 + TERMS_AHEAD_MAX + 90_000_000_000;
        let believed = (0..).find(|second| {
            let now = Instant::ZERO + SECOND * *second;
            horizon.hear(far, 1, now);
            far <= horizon.at(1, now)
        });
        assert_eq!(believed, Some(90));
    }

    #[test]
    fn no_term_exceeds_the_maximum() {
        let horizon = TermHorizon::new(NUMBER_MAX - 1, Instant::ZERO);
        assert_eq!(horizon.at(NUMBER_MAX - 1, Instant::ZERO), NUMBER_MAX);
    }
}
