//! Checks the remaining time of a lease that a member reports.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use quorate_types::{Instant, LogIndex, Term};

use super::model::Renewal;

/// The times, by its own clock, at which one incarnation of a member looked at its leases. A lease
/// is counted from the first look after it was granted or renewed. It gets its whole time again,
/// plus an election timeout, in the first look at a new store, and in the first new term after that
/// or after its renewal.
#[derive(Debug, Default)]
pub(crate) struct TickTimes {
    /// Time and applied index of each look at the present store.
    looks: Vec<(Instant, LogIndex)>,
    /// The same for those in which the term had changed.
    new_terms: Vec<(Instant, LogIndex)>,
    /// Term of the last look; `None` if there was none at the present store.
    term: Option<Term>,
    /// When the member last found an unapplied renewal of each lease.
    postponed: BTreeMap<i64, Instant>,
}

impl TickTimes {
    /// Records that the member looks at its leases.
    pub(crate) fn add(&mut self, now: Instant, term: Term, applied: LogIndex) {
        if self.term.replace(term).is_some_and(|before| before != term) {
            self.new_terms.push((now, applied));
        }
        self.looks.push((now, applied));
    }

    /// Records that a snapshot replaced the store.
    pub(crate) fn installed(&mut self) {
        *self = Self::default();
    }

    /// Records that the member has found a renewal that it has not applied yet.
    pub(crate) fn postpone(&mut self, lease: i64, now: Instant) {
        self.postponed.insert(lease, now);
    }

    /// Returns the look at which a lease has got its whole time again, if there is one.
    pub(crate) fn restart(&self, renewed_at: u64) -> Option<(Instant, LogIndex)> {
        let mut looks = self.new_terms.iter().chain(self.looks.first());
        looks.find(|(_, applied)| applied.get() >= renewed_at).copied()
    }

    /// Returns the look from which a lease is counted, and the time that it gets in addition.
    fn start(&self, renewed_at: u64, election_timeout: Duration) -> Option<(Instant, Duration)> {
        let counted = self.looks.partition_point(|(_, applied)| applied.get() < renewed_at);
        let restart = self.restart(renewed_at).map(|(at, _)| (at, election_timeout));
        restart.or(self.looks.get(counted).map(|(at, _)| (*at, Duration::ZERO)))
    }

    /// Returns the time by which a leader must find a lease expired, however often leaders change.
    pub(crate) fn end_max(
        &self,
        lease: i64,
        (renewed_at, renewal): (u64, Renewal),
        election_timeout: Duration,
    ) -> Option<Instant> {
        let (begun, more) = self.start(renewed_at, election_timeout)?;
        let postponed = self.postponed.get(&lease).copied().unwrap_or(Instant::ZERO);
        Some((begun + more).max(postponed) + Duration::from_secs(renewal.granted.unsigned_abs()))
    }

    /// Returns whether a lease may have this many whole seconds left. It is given with the log
    /// index of its last grant or renewal.
    pub(crate) fn may_be_left(
        &self,
        now: Instant,
        renewal: (u64, Renewal),
        election_timeout: Duration,
        seconds: i64,
    ) -> bool {
        self.seconds_left(now, renewal, election_timeout).contains(&seconds)
    }

    /// Returns all these numbers of seconds.
    pub(crate) fn seconds_left(
        &self,
        now: Instant,
        (renewed_at, renewal): (u64, Renewal),
        election_timeout: Duration,
    ) -> RangeInclusive<i64> {
        // It has its whole time until a look has counted it.
        let start = self.start(renewed_at, election_timeout);
        let (begun, more) = start.unwrap_or((now, Duration::ZERO));
        let passed = now.saturating_since(begun);
        let left = |given: i64| {
            let given = Duration::from_secs(given.unsigned_abs()) + more;
            i64::try_from(given.saturating_sub(passed).as_secs()).unwrap_or(i64::MAX)
        };
        // The member may or may not have applied the last checkpoint of the remaining time.
        left(renewal.left)..=left(renewal.granted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION: Duration = Duration::from_secs(1);

    fn at(millis: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(millis)
    }

    /// Returns looks in one term at these times, with the applied index at each.
    fn looks(of: &[(u64, u64)]) -> TickTimes {
        let mut looks = TickTimes::default();
        for (millis, applied) in of {
            looks.add(at(*millis), Term::new(1), LogIndex::new(*applied));
        }
        looks
    }

    /// Returns all values that are accepted as the seconds left of a lease of ten seconds, granted
    /// by entry 5.
    fn left(looks: &TickTimes, millis: u64, left: i64) -> Vec<i64> {
        let renewal = Renewal { granted: 10, left };
        let fits = |seconds: &i64| looks.may_be_left(at(millis), (5, renewal), ELECTION, *seconds);
        (-1..20).filter(fits).collect()
    }

    #[test]
    fn a_lease_is_counted_from_the_first_look_after_its_renewal() {
        let looks = looks(&[(0, 1), (1_000, 4), (2_000, 6), (3_000, 9)]);
        assert_eq!(left(&looks, 3_000, 10), [9]);
        assert_eq!(left(&looks, 3_001, 10), [8]);
        assert_eq!(left(&looks, 99_000, 10), [0]);
        assert_eq!(left(&TickTimes::default(), 99_000, 10), [10]);
    }

    #[test]
    fn a_new_term_or_store_restarts_the_time_of_all_leases() {
        let mut looks = looks(&[(0, 1), (2_000, 6)]);
        looks.add(at(4_000), Term::new(2), LogIndex::new(6));
        assert_eq!(left(&looks, 5_000, 10), [10]);
        assert_eq!(left(&looks, 5_001, 8), [7, 8, 9]);
        looks.add(at(5_000), Term::new(3), LogIndex::new(6));
        assert_eq!(left(&looks, 6_000, 10), [9], "a further term adds nothing");
        looks.installed();
        assert_eq!(left(&looks, 9_000, 10), [10]);
        looks.add(at(9_000), Term::new(2), LogIndex::new(6));
        assert_eq!(left(&looks, 9_000, 10), [11]);
    }
}
