//! Pauses between retries that double up to a limit.

use std::time::Duration;

/// A sequence of pauses, each twice as long as the last, up to a limit. It reads no clock and adds
/// no jitter. Applications must not use it.
///
/// A loop takes its pauses from [`Self::next_pause`]. Code that counts the failures itself, for
/// example in a record, calls [`Self::pause_at`].
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    /// At most `max`.
    next: Duration,
}

impl Backoff {
    /// Creates a sequence that begins with `first`. No pause exceeds `max`, not even the first.
    pub fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, next: first.min(max) }
    }

    /// Returns the next pause, without advancing the sequence.
    pub fn peek(&self) -> Duration {
        self.next
    }

    /// Returns the next pause, and doubles the one after it.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.next;
        self.grow();
        pause
    }

    /// Doubles the next pause.
    pub fn grow(&mut self) {
        self.next = self.next.saturating_mul(2).min(self.max);
    }

    /// Shortens the next pause to at most `limit`. The sequence grows again from there.
    pub fn shorten_to(&mut self, limit: Duration) {
        self.next = self.next.min(limit);
    }

    /// Begins the sequence again.
    pub fn reset(&mut self) {
        *self = Self::new(self.first, self.max);
    }

    /// Returns the first pause, doubled this many times. The factor saturates at [`u32::MAX`].
    pub fn pause_at(&self, doublings: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(doublings)).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn millis(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn pauses_double_up_to_the_limit() {
        for (first_ms, max_ms, expected_ms) in [
            (10, 50, [10, 20, 40, 50, 50]),
            (10, 40, [10, 20, 40, 40, 40]),
            (1, u64::MAX, [1, 2, 4, 8, 16]),
            (70, 50, [50; 5]),
            (0, 50, [0; 5]),
            (10, 0, [0; 5]),
        ] {
            let mut backoff = Backoff::new(millis(first_ms), millis(max_ms));
            for (doublings, expected) in (0..).zip(expected_ms.map(millis)) {
                assert_eq!(backoff.pause_at(doublings), expected, "{backoff:?}");
                assert_eq!(backoff.peek(), expected, "{backoff:?}");
                assert_eq!(backoff.next_pause(), expected, "{backoff:?}");
            }
            backoff.reset();
            assert_eq!(backoff.peek(), millis(expected_ms[0]));
        }
    }

    #[test]
    fn a_shortened_sequence_grows_again() {
        let mut backoff = Backoff::new(millis(10), millis(100));
        backoff.shorten_to(millis(15));
        assert_eq!(backoff.next_pause(), millis(10));
        backoff.shorten_to(millis(15));
        assert_eq!([(); 4].map(|()| backoff.next_pause()), [15, 30, 60, 100].map(millis));
    }

    #[test]
    fn long_sequences_do_not_overflow() {
        let mut backoff = Backoff::new(millis(1), Duration::MAX);
        assert_eq!(backoff.pause_at(u32::MAX), millis(u32::MAX.into()));
        for _ in 0..200 {
            backoff.grow();
        }
        assert_eq!(backoff.peek(), Duration::MAX);
    }
}
