//! Independent streams of random numbers, all derived from one seed.
//!
//! Every number is a function of (seed, purpose, entity, counter). So the draws of one part of a
//! simulation never change those of another part: if one fault is turned off, the noise of every
//! link and disk stays the same.

use std::time::Duration;

/// The purpose of a stream. Streams with different purposes are independent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u64)]
pub enum Purpose {
    /// The shape of a plan: members, limits, noise.
    Shape = 1,
    /// The fault timeline of a plan.
    Faults = 2,
    /// The operations of a plan.
    Operations = 3,
    /// Delay, loss and duplicates of the messages of a link.
    Link = 4,
    /// Durations and failures of snapshot streams.
    Bulk = 5,
    /// Durations of a member's log writes.
    Log = 6,
    /// Durations of a member's apply work.
    Apply = 7,
    /// Durations of a member's flushes.
    Flush = 8,
    /// Durations of a member's fetches.
    Fetch = 9,
    /// Wake-up times of a member's consensus thread.
    Wake = 10,
    /// Data that survives a crash on disk.
    Crash = 11,
    /// Seeds of the members' cores.
    Core = 12,
    /// Order of events at the same time.
    Order = 13,
    /// Levels of the classes of faults.
    Levels = 14,
    /// The members that must recover first when faults end, and the state of the others in the
    /// meantime.
    Recovery = 15,
    /// Order in which held messages are released.
    Release = 16,
    /// Data that a failed disk operation leaves.
    DiskFailure = 17,
    /// Arrival times of messages from earlier incarnations.
    Stale = 18,
    /// Random numbers of actors.
    Actor = 19,
    /// Wake-up times of actors' threads.
    Turn = 20,
    /// The operations of a user's own workload.
    Workload = 21,
    /// Faults of users' own nemeses.
    Nemesis = 22,
    /// Messages that a member misses while it is paused.
    Resume = 23,
    /// Wake-up times of calls that wait at a member.
    Parked = 24,
    /// Operations on the v2 store.
    V2 = 28,
    /// Clusters that lose disks in their first moments.
    EarlyLoss = 29,
    /// Profiles of runs.
    Profile = 40,
    /// The watchers of a plan.
    Watches = 30,
    /// Pace and requests of watchers.
    Watcher = 31,
    /// Times and settings of the members' background maintenance.
    Chores = 25,
    /// Start times of members that are added to a cluster.
    JoiningMembers = 26,
    /// Delays and losses of join requests.
    ContactRequests = 27,
}

/// Returns the number at `counter` of the stream for (`seed`, `purpose`, `entity`).
pub fn rng(seed: u64, purpose: Purpose, entity: u64, counter: u64) -> u64 {
    let key = mix(seed ^ mix(purpose as u64));
    mix(mix(key ^ mix(entity.wrapping_add(GOLDEN))) ^ counter.wrapping_mul(GOLDEN))
}

/// A sequence of random numbers.
#[derive(Clone, Debug)]
pub struct Stream(u64);

impl Stream {
    /// Creates the stream that starts at `counter` of (`seed`, `purpose`, `entity`).
    pub fn new(seed: u64, purpose: Purpose, entity: u64, counter: u64) -> Self {
        Self(rng(seed, purpose, entity, counter))
    }

    /// Returns the next number.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(GOLDEN);
        mix(self.0)
    }

    /// Returns a number below `bound`; 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        // The upper half of a product of 128 bits always fits.
        ((u128::from(self.draw()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns a number from `first` up to and including `last`, which must not be smaller.
    pub fn between(&mut self, first: u64, last: u64) -> u64 {
        assert!(first <= last, "no number from {first} to {last}");
        first + self.below((last - first).saturating_add(1))
    }

    /// Returns a position in a list of `count`, which must not be empty.
    pub fn index(&mut self, count: usize) -> usize {
        assert!(count > 0, "no position in an empty list");
        usize::try_from(self.below(count as u64)).expect("smaller than a usize")
    }

    /// Returns `true` with a probability of `ppm` in a million.
    pub fn chance(&mut self, ppm: u64) -> bool {
        self.below(MILLION) < ppm
    }

    /// Returns a duration from `first` up to and including `last`.
    pub fn duration(&mut self, first: Duration, last: Duration) -> Duration {
        Duration::from_nanos(self.between(nanos(first), nanos(last)))
    }

    /// Returns a duration around `mean`. The probability halves with each further `mean`. It uses
    /// integers only, so it is the same on every machine.
    pub fn exponential(&mut self, mean: Duration) -> Duration {
        let drawn = self.draw();
        let whole = u64::from(drawn.trailing_zeros().min(20));
        let part = (u128::from(drawn >> 32) * mean.as_nanos()) >> 32;
        let part = u64::try_from(part).unwrap_or(u64::MAX);
        Duration::from_nanos(nanos(mean).saturating_mul(whole).saturating_add(part))
    }

    /// Returns a duration from `base` on that is mostly short and rarely very long: each doubling
    /// is half as probable.
    pub fn long_tail(&mut self, base: Duration, limit: Duration) -> Duration {
        let doublings = self.draw().trailing_zeros().min(20);
        let long = Duration::from_nanos(nanos(base).saturating_mul(1 << doublings));
        self.duration(base, long.max(base)).min(limit)
    }
}

/// Chances are parts of a million.
pub const MILLION: u64 = 1_000_000;

/// Returns the nanoseconds of a duration; those of this crate always fit.
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Applies the finalizer of SplitMix64 (Steele, Lea and Flood, 2014).
pub(crate) fn mix(value: u64) -> u64 {
    let mut mixed = value;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Returns the first number of SplitMix64 for a seed.
pub(crate) fn split_mix(seed: u64) -> u64 {
    mix(seed.wrapping_add(GOLDEN))
}

/// 2^64 divided by the golden ratio, odd.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_independent_of_each_other() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..8 {
            for purpose in [Purpose::Link, Purpose::Log, Purpose::Order] {
                for entity in 0..8 {
                    for counter in 0..64 {
                        assert!(seen.insert(rng(seed, purpose, entity, counter)));
                    }
                }
            }
        }
    }

    #[test]
    fn equal_streams_return_equal_numbers() {
        let draw = || {
            let mut stream = Stream::new(7, Purpose::Link, 3, 9);
            [stream.draw(), stream.below(10), stream.between(5, 6)]
        };
        assert_eq!(draw(), draw());
        // This value must never change: saved seeds depend on it.
        assert_eq!(rng(0, Purpose::Shape, 0, 0), 12_674_958_152_852_001_198);
    }

    #[test]
    fn numbers_stay_within_their_bounds() {
        let mut stream = Stream::new(1, Purpose::Bulk, 0, 0);
        let mut hits = 0;
        for _ in 0..10_000 {
            assert!(stream.below(3) < 3);
            assert!((5..=7).contains(&stream.between(5, 7)));
            hits += u64::from(stream.chance(100_000));
            assert!(stream.exponential(Duration::from_secs(1)) <= Duration::from_secs(21));
            let limit = Duration::from_secs(1);
            assert!(stream.long_tail(Duration::from_millis(1), limit) <= limit);
        }
        assert!((800..1_200).contains(&hits), "{hits}");
        assert_eq!(stream.between(0, u64::MAX).leading_zeros() / 65, 0);
    }
}
