//! Which of several members gets a vote, loses one, or leads.
//!
//! Each order is a struct whose fields are compared from the top, and `false` comes before `true`.

use super::seat::Seat;
use super::{Situation, rank};

/// Orders learners from the one that should vote first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LearnerCost<'a> {
    /// A free vote goes to a proven stand-by first, even to one that has restarted.
    is_on_probation: bool,
    risk: Option<CrashRisk>,
    zone_cost: Option<i64>,
    rank: (usize, &'a str),
}

/// Orders voters from the one to keep to the one to do without.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct VoterCost<'a> {
    is_gone: bool,
    is_absent: bool,
    is_unhealthy: bool,
    stop_order: Option<StopOrder>,
    crowding: i64,
    rank: (usize, &'a str),
}

/// Orders members from the one that is least likely to crash.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CrashRisk {
    is_restarted: bool,
    is_unproven: bool,
}

/// Orders voters from the one that ends last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StopOrder {
    is_restarted: bool,
    /// The number of voters that it precedes; the largest number unless it is young.
    preceded: usize,
}

impl Situation<'_> {
    /// Returns the learner that should get the next vote, if any is eligible.
    pub(super) fn best_learner(&self) -> Option<&Seat> {
        self.learners().filter(|seat| seat.is_eligible()).min_by_key(|seat| self.learner_cost(seat))
    }

    /// Returns the voter that should lead in place of the leader, if any is eligible.
    pub(super) fn best_leader(&self) -> Option<&Seat> {
        let eligible = self.voters().filter(|seat| seat.is_eligible() && !seat.is_leader);
        eligible.filter(|seat| !seat.lacks_archive).min_by_key(|seat| {
            let is_in_other_zone = seat.zone != self.wish.leader_zone;
            (self.crash_risk(seat), is_in_other_zone, self.voter_cost(seat))
        })
    }

    pub(super) fn learner_cost<'a>(&self, seat: &'a Seat) -> LearnerCost<'a> {
        LearnerCost {
            is_on_probation: self.is_rolling() && !self.is_proven(&seat.tenure),
            risk: self.crash_risk(seat),
            zone_cost: seat.zone.as_ref().map(|zone| self.vote_cost(zone)),
            rank: rank(&seat.name),
        }
    }

    pub(super) fn voter_cost<'a>(&self, seat: &'a Seat) -> VoterCost<'a> {
        VoterCost {
            is_gone: self.is_gone(seat),
            is_absent: !seat.is_alive(),
            is_unhealthy: !seat.is_healthy(),
            stop_order: self.stop_order(seat),
            crowding: self.crowding(seat),
            rank: rank(&seat.name),
        }
    }

    /// Returns `None` outside of an update, so that zones and names decide.
    pub(super) fn stop_order(&self, seat: &Seat) -> Option<StopOrder> {
        if !self.is_rolling() {
            return None;
        }
        let preceded = if self.is_young(&seat.tenure) {
            self.voters().filter(|other| seat.tenure.precedes(&other.tenure)).count()
        } else {
            usize::MAX
        };
        Some(StopOrder { is_restarted: seat.tenure.is_restarted, preceded })
    }

    /// Returns `None` outside of an update, so that zones and names decide.
    fn crash_risk(&self, seat: &Seat) -> Option<CrashRisk> {
        self.is_rolling().then(|| CrashRisk {
            is_restarted: seat.tenure.is_restarted,
            is_unproven: !self.is_proven(&seat.tenure),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::cases::Case;

    #[test]
    fn a_free_vote_goes_to_a_proven_standby_first() {
        for (replicas, expected) in [
            ("leader, standby starting, standby", Some(3)),
            ("leader, standby ready, standby restarted", Some(3)),
            ("leader, standby restarted, standby proven", Some(3)),
            ("leader, standby, standby zone=1", Some(3)),
            ("leader, standby, standby", Some(2)),
            ("leader, standby fetching, standby stopping", None),
        ] {
            let best = Case::without_volumes(replicas).ask(|all| Some(all.best_learner()?.id));
            assert_eq!(best, expected, "{replicas}");
        }
    }

    #[test]
    fn the_voter_that_will_last_longest_leads_next() {
        for (replicas, expected) in [
            ("leader, voter ready, voter", Some(3)),
            ("leader, voter, voter proven", Some(3)),
            ("leader, voter proven restarted, voter ready", Some(3)),
            ("leader, voter stopping, voter absent", None),
        ] {
            let best = Case::without_volumes(replicas).ask(|all| Some(all.best_leader()?.id));
            assert_eq!(best, expected, "{replicas}");
        }
    }
}
