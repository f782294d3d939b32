//! Histograms of durations.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A histogram of durations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Durations {
    /// Ascending upper limits, each twice the previous one, and the number of durations in each
    /// bucket. A limit belongs to its bucket.
    pub buckets: Vec<(Duration, u64)>,
    /// The number of durations above the last limit.
    pub longer: u64,
    /// The sum of all durations.
    pub sum: Duration,
}

impl Durations {
    /// Returns the number of durations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum::<u64>() + self.longer
    }
}

/// A histogram that any thread may add to.
#[derive(Debug, Default)]
pub struct Histogram {
    counts: [AtomicU64; BUCKETS + 1],
    nanos: AtomicU64,
}

impl Histogram {
    /// Adds a duration.
    pub fn add(&self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let bucket = (nanos.div_ceil(FIRST_LIMIT)).next_power_of_two().trailing_zeros() as usize;
        self.counts[bucket.min(BUCKETS)].fetch_add(1, Ordering::Relaxed);
        self.nanos.fetch_add(nanos, Ordering::Relaxed);
    }

    /// Returns the sum of all durations in nanoseconds.
    pub(super) fn nanos(&self) -> u64 {
        self.nanos.load(Ordering::Relaxed)
    }

    /// Returns the number of durations.
    pub(super) fn count(&self) -> u64 {
        self.counts.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }

    /// Returns the current counts.
    pub fn read(&self) -> Durations {
        let count = |slot: usize| self.counts[slot].load(Ordering::Relaxed);
        let limit = |slot: usize| Duration::from_nanos(FIRST_LIMIT << slot);
        Durations {
            buckets: (0..BUCKETS).map(|slot| (limit(slot), count(slot))).collect(),
            longer: count(BUCKETS),
            sum: Duration::from_nanos(self.nanos()),
        }
    }
}

/// The first limit in nanoseconds; no disk syncs faster.
const FIRST_LIMIT: u64 = 32_000;

/// With this number the last limit is above eight seconds.
const BUCKETS: usize = 19;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_duration_is_in_the_first_bucket_that_holds_it() {
        let histogram = Histogram::default();
        let micros = [0, 1, 32, 33, 64, 65, 8_388_608, 8_388_609, 60_000_000];
        micros.iter().for_each(|micros| histogram.add(Duration::from_micros(*micros)));
        let read = histogram.read();
        let counts: Vec<u64> = read.buckets.iter().map(|(_, count)| *count).collect();
        assert_eq!((counts[..3].to_vec(), counts[18], read.longer), (vec![3, 2, 1], 1, 2));
        assert_eq!(read.buckets[18].0, Duration::from_micros(8_388_608));
        assert_eq!((read.count(), read.sum), (9, Duration::from_micros(micros.iter().sum())));
    }
}
