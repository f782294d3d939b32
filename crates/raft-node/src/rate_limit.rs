//! A limit on bytes per second, shared by any number of streams.

use std::time::Duration;

use quorate_types::{ByteSize, Instant};

/// A token bucket that says when the next bytes may be sent. It fills at `rate` bytes a second and
/// holds the tokens of a twentieth of a second.
///
/// It reads no clock. A stream that has bytes to send calls [`Self::admit`] and waits until the
/// returned time. Streams are served in the order of their calls, so they share the rate evenly.
///
/// ```
/// use std::time::Duration;
/// use quorate_raft_node::RateLimit;
/// use quorate_types::{ByteSize, Instant};
/// let now = Instant::from_nanos(1 << 40);
/// let mut limit = RateLimit::new(ByteSize::new(1_000), now);
/// assert!(limit.admit(100, now) <= now);
/// assert_eq!(limit.admit(100, now), now + Duration::from_millis(100));
/// ```
#[derive(Clone, Debug)]
pub struct RateLimit {
    /// Bytes a second.
    rate: u64,
    /// The time at which the bucket is as full again as before the last admitted bytes.
    paid: Instant,
}

impl RateLimit {
    /// Creates a limit of `rate` bytes a second, from `now` on. A rate of 0 counts as one byte a
    /// second.
    pub fn new(rate: ByteSize, now: Instant) -> Self {
        Self { rate: rate.bytes().max(1), paid: now }
    }

    /// Returns when the next `size` bytes may be sent. They count against the limit whether they
    /// are sent or not.
    pub fn admit(&mut self, size: u64, now: Instant) -> Instant {
        // Older unused tokens expire; they would allow too large a burst.
        let start = self.paid.max(now - SAVED);
        let nanos = u128::from(size) * NANOS / u128::from(self.rate);
        self.paid = start + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        start
    }

    /// Returns how many bytes to send at once: few enough to keep the rate smooth, and enough to
    /// keep the cost of each piece low.
    pub(crate) fn piece_size(&self) -> usize {
        let size = self.rate / PIECES_A_SECOND;
        usize::try_from(size).unwrap_or(usize::MAX).clamp(PIECE_SIZE_MIN, PIECE_SIZE_MAX)
    }
}

/// A stream that wakes up late can catch up on this much time.
const SAVED: Duration = Duration::from_millis(50);

const NANOS: u128 = 1_000_000_000;

const PIECES_A_SECOND: u64 = 50;

const PIECE_SIZE_MIN: usize = 1 << 10;

/// The size of the transport's largest piece.
const PIECE_SIZE_MAX: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends pieces as fast as they are admitted, each delayed by `late`; returns when each was
    /// sent.
    fn send(rate: u64, pieces: usize, late: impl Fn(usize) -> Duration) -> Vec<(Instant, u64)> {
        let mut now = Instant::from_nanos(7_000_000_000);
        let mut limit = RateLimit::new(ByteSize::new(rate), now);
        let size = limit.piece_size() as u64;
        let step = |piece| {
            now = limit.admit(size, now).max(now) + late(piece);
            (now, size)
        };
        (0..pieces).map(step).collect()
    }

    /// Returns the most bytes sent within any second.
    fn most_in_a_second(sent: &[(Instant, u64)]) -> u64 {
        let within = |first: usize| {
            let end = sent[first].0 + Duration::from_secs(1);
            sent[first..].iter().take_while(|(at, _)| *at < end).map(|(_, size)| size).sum()
        };
        (0..sent.len()).map(within).max().unwrap_or(0)
    }

    /// Returns the average bytes per second.
    fn average(sent: &[(Instant, u64)]) -> f64 {
        let took = sent[sent.len() - 1].0 - sent[0].0;
        sent[1..].iter().map(|(_, size)| *size as f64).sum::<f64>() / took.as_secs_f64()
    }

    #[test]
    fn no_second_exceeds_the_rate_and_the_average_meets_it() {
        for rate in [100_000, 5_000_000, 1 << 30] {
            let sent = send(rate, 20_000, |_| Duration::ZERO);
            assert!(most_in_a_second(&sent) <= rate + rate / 12, "of {rate}");
            assert!((0.999..1.001).contains(&(average(&sent) / rate as f64)), "of {rate}");
        }
    }

    #[test]
    fn streams_that_wake_up_late_keep_the_rate() {
        let sent = send(1_000_000, 1_000, |piece| Duration::from_millis(piece as u64 % 3 * 20));
        assert!(most_in_a_second(&sent) <= 1_000_000 + 1_000_000 / 12);
        assert!((0.99..1.01).contains(&(average(&sent) / 1e6)), "{}", average(&sent));
    }

    #[test]
    fn unused_tokens_expire() {
        let start = Instant::from_nanos(1 << 40);
        let mut limit = RateLimit::new(ByteSize::new(1_000), start);
        let later = start + Duration::from_hours(1);
        let admitted = (0..100).filter(|_| limit.admit(10, later) <= later).count();
        assert_eq!(admitted, 6, "those of a twentieth of a second, and one more");
    }

    #[test]
    fn streams_share_the_rate() {
        let start = Instant::from_nanos(1 << 40);
        let mut limit = RateLimit::new(ByteSize::new(1_000), start);
        let mut streams = [(start, 0); 3];
        for _ in 0..300 {
            // The stream that may send first asks next.
            let next = streams.iter_mut().min_by_key(|(at, _)| *at).expect("there are three");
            *next = (limit.admit(10, next.0).max(next.0), next.1 + 10);
        }
        assert!(streams.iter().all(|(_, sent)| (990..=1_010).contains(sent)), "{streams:?}");
    }

    #[test]
    fn extremes_do_not_overflow() {
        let mut limit = RateLimit::new(ByteSize::new(0), Instant::ZERO);
        assert_eq!(limit.admit(u64::MAX, Instant::ZERO), Instant::ZERO);
        assert_eq!(limit.admit(1, Instant::ZERO), Instant::MAX);
        let mut limit = RateLimit::new(ByteSize::new(u64::MAX), Instant::ZERO);
        assert_eq!(limit.admit(u64::MAX, Instant::ZERO), Instant::ZERO);
        assert_eq!(limit.piece_size(), PIECE_SIZE_MAX);
    }
}
