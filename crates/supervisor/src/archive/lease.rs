//! The lease on an archive, which bounds the writes that a loss of all replicas takes.
//!
//! A cluster with a lease acknowledges only until that long after the start of its last put. Each
//! segment *promises* this. So a successor that has seen no further segment for so long, and then
//! creates the next name, knows that the cluster acknowledges nothing more.

use std::time::Duration;

use quorate_kv_api::generation::Generation;
use quorate_types::Instant;

/// The start of a put that has brought the archive all writes until then.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Renewal {
    /// The cluster that has made it.
    pub(crate) cluster: u64,
    /// The generation in which it counts.
    pub generation: u64,
    /// The put began no earlier than `age` before this instant of the replica. That may be before
    /// the start of its clock.
    pub(crate) known_at: Instant,
    pub(crate) age: Duration,
}

/// What a change of the lease depends on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeaseFacts {
    /// The seconds that the settings ask for; `None` while those of the replicas differ.
    pub(crate) wanted: Option<u32>,
    /// Whether the members have had the time to learn of a recent renewal.
    pub(crate) is_renewed: bool,
    /// Whether the last segment was made in the present value of the generation.
    pub(crate) is_generation_shipped: bool,
}

impl Renewal {
    /// Returns the longest time that may have passed since the start of the put.
    pub fn age_at(&self, now: Instant) -> Duration {
        self.age + now.saturating_since(self.known_at)
    }

    /// Returns whether it lets the members of a generation acknowledge.
    pub fn holds(&self, generation: u64, lease: Duration, now: Instant) -> bool {
        self.generation == generation && self.age_at(now) < lease
    }

    /// Returns the same renewal on another clock, which showed `other_now` before it was `now`.
    #[must_use]
    pub fn on_other_clock(&self, other_now: Instant, now: Instant) -> Self {
        Self { known_at: other_now, age: self.age_at(now), ..*self }
    }

    /// Returns whether it says more than a `known` one.
    pub(crate) fn replaces(&self, known: &Self, now: Instant) -> bool {
        if self.cluster != known.cluster {
            return true;
        }
        if self.generation != known.generation {
            return self.generation > known.generation;
        }
        self.age_at(now) < known.age_at(now)
    }
}

impl LeaseFacts {
    /// Returns the next value of an open generation on the way to the wanted lease.
    ///
    /// The members must keep a lease for as long as any segment may promise it. So they begin to
    /// keep it first, and go on keeping it until a segment without the promise is the last one.
    pub(crate) fn next_change(&self, own: Generation) -> Option<Generation> {
        if own.is_lease_ending {
            return self.is_generation_shipped.then(|| own.without_lease());
        }
        let wanted = self.wanted.filter(|wanted| *wanted != own.lease_seconds)?;
        if own.lease_seconds > 0 {
            return Some(Generation { is_lease_ending: true, ..own });
        }
        // Without a renewal, the members would refuse requests at once.
        self.is_renewed.then_some(Generation { lease_seconds: wanted, ..own })
    }
}

/// Returns a lease as a time; `None` for none.
pub(crate) fn lease_of(seconds: u32) -> Option<Duration> {
    (seconds > 0).then(|| Duration::from_secs(seconds.into()))
}

/// Returns how long a successor waits for the end of a lease. Its clock may run a tenth faster.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M498))]
pub(crate) fn time_to_outwait(seconds: u32) -> Duration {
    Duration::from_secs(seconds.into()) * 11 / 10
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_kept_for_as_long_as_it_may_be_promised() {
        // The seconds of the generation, and whether they are ending.
        for (own, wanted, is_renewed, is_generation_shipped, expected) in [
            ((0, false), Some(0), true, true, None),
            ((0, false), Some(10), false, true, None),
            ((0, false), Some(10), true, true, Some((10, false))),
            ((10, false), Some(10), true, true, None),
            ((10, false), None, true, true, None),
            ((10, false), Some(0), false, false, Some((10, true))),
            ((10, false), Some(30), true, true, Some((10, true))),
            ((10, true), Some(10), true, false, None),
            ((10, true), None, true, true, Some((0, false))),
        ] {
            let (lease_seconds, is_lease_ending) = own;
            let generation = Generation { lease_seconds, is_lease_ending, ..Generation::default() };
            let facts = LeaseFacts { wanted, is_renewed, is_generation_shipped };
            let next = facts.next_change(generation);
            let found = next.map(|next| (next.lease_seconds, next.is_lease_ending));
            assert_eq!(found, expected, "{own:?}, {facts:?}");
        }
    }

    #[test]
    fn a_renewal_may_be_older_than_the_clock_that_counts_it() {
        let seconds = Duration::from_secs;
        let at = |time: u64| Instant::ZERO + seconds(time);
        let renewal = Renewal { cluster: 7, generation: 3, known_at: at(100), age: seconds(4) };
        let at_member = renewal.on_other_clock(at(1), at(102));
        assert!(at_member.holds(3, seconds(10), at(4)));
        assert!(!at_member.holds(3, seconds(10), at(5)) && !at_member.holds(4, seconds(10), at(1)));
    }
}
