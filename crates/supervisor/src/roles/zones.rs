//! Where the votes and the leadership should be while all is calm.

use super::seat::{Candidate, Seat};
use super::{Decision, RoleChange, Situation, pass_vote, rank};

impl Situation<'_> {
    /// Moves a vote from a crowded zone to a stand-by in another one.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M412))]
    pub(super) fn spread_voters(&self) -> Option<Decision> {
        let learner = self.best_learner()?;
        let voter = self.crowded_voter(learner.zone.as_ref()?)?;
        Some(pass_vote(learner, voter).because("the voters are not spread over the zones"))
    }

    /// Moves the leadership into the preferred zone.
    pub(super) fn prefer_zone(&self) -> Option<Decision> {
        let leader = self.voters().find(|seat| seat.is_leader)?;
        if self.is_in_preferred_zone(leader) || self.is_rolling() {
            return None;
        }
        let best = self.best_leader().filter(|seat| self.is_in_preferred_zone(seat))?;
        // It may just have given the leadership away for that reason.
        if best.may_lack_archive {
            return None;
        }
        Some(RoleChange::Transfer(best.id).because("the leader is not in the preferred zone"))
    }

    /// Moves a vote to a lower ordinal, unless that is worse for the zones.
    ///
    /// A platform that scales to zero, and back with fewer replicas, then still has the voters.
    pub(super) fn return_vote(&self) -> Option<Decision> {
        if !self.wish.has_ordinals || !self.is_calm() || self.is_rolling() {
            return None;
        }
        let reason = "a lower ordinal should vote";
        let pairs = self.learners().filter(|seat| seat.is_eligible()).filter_map(|learner| {
            let voter = self.voter_with_higher_ordinal(&learner.name, learner.zone.as_ref()?)?;
            Some((learner, voter))
        });
        if let Some((learner, voter)) = pairs.min_by_key(|(learner, _)| rank(&learner.name)) {
            return Some(pass_vote(learner, voter).because(reason));
        }
        // A stand-by that is being restarted may take the vote, and then no data have to move.
        let awaits_standby = self.learners().any(|seat| !self.is_gone(seat) && !seat.is_eligible());
        if awaits_standby || !self.has_room() {
            return None;
        }
        let would_vote = |candidate: &&Candidate| {
            self.voter_with_higher_ordinal(&candidate.name, &candidate.zone).is_some()
        };
        let suitable = self.free_candidates().filter(would_vote);
        let lowest = suitable.min_by_key(|candidate| rank(&candidate.name))?;
        Some(RoleChange::Admit(lowest.id).because(reason))
    }

    /// Returns the last voter that would give its vote to a replica with this name and zone.
    fn voter_with_higher_ordinal(&self, name: &str, zone: &str) -> Option<&Seat> {
        let keeps_spread =
            |voter: &&Seat| voter.is_in(zone) || self.crowding(voter) > self.vote_cost(zone);
        let last = self.voters().filter(keeps_spread).max_by_key(|voter| rank(&voter.name))?;
        (rank(name) < rank(&last.name)).then_some(last)
    }

    /// Returns the voter whose vote would be better in `zone`.
    pub(super) fn crowded_voter(&self, zone: &str) -> Option<&Seat> {
        if !self.is_calm() || self.is_rolling() {
            return None;
        }
        let worst = self
            .voters()
            .max_by_key(|seat| (self.crowding(seat), !seat.is_leader, rank(&seat.name)))?;
        (self.crowding(worst) > self.vote_cost(zone) + 1).then_some(worst)
    }

    /// Returns the number of voters in the zone of a voter. The only voter of the preferred zone
    /// gets less than any other, so that it keeps its vote.
    pub(super) fn crowding(&self, voter: &Seat) -> i64 {
        let count = self.voters().filter(|seat| seat.zone == voter.zone).count() as i64;
        if self.is_in_preferred_zone(voter) && count == 1 { -1 } else { count }
    }

    /// Returns the number of healthy voters in a zone. The preferred zone gets so little while it
    /// has none that it draws a vote from any other.
    pub(super) fn vote_cost(&self, zone: &str) -> i64 {
        let count = self.voters().filter(|seat| seat.is_healthy() && seat.is_in(zone)).count();
        let is_preferred = self.wish.leader_zone.as_deref() == Some(zone);
        if is_preferred && count == 0 { -2 } else { count as i64 }
    }

    /// Returns the number of healthy members in a zone.
    pub(super) fn member_count(&self, zone: &str) -> usize {
        self.seats.iter().filter(|seat| seat.is_healthy() && seat.is_in(zone)).count()
    }

    fn is_in_preferred_zone(&self, seat: &Seat) -> bool {
        seat.zone.is_some() && seat.zone == self.wish.leader_zone
    }
}

#[cfg(test)]
mod tests {
    use super::super::RoleChange::{Admit, Swap, Transfer};
    use super::super::cases::Case;

    #[test]
    fn votes_follow_the_zones_and_then_the_ordinals() {
        for (replicas, expected) in [
            ("leader, voter, voter zone=1, standby zone=2", Some(Swap { learner: 4, voter: 2 })),
            (
                "leader, voter, voter zone=1, standby zone=1, candidate zone=1, candidate zone=2",
                Some(Admit(6)),
            ),
            ("leader, standby, voter, voter", Some(Swap { learner: 2, voter: 4 })),
            (
                "standby zone=1, voter zone=1, voter, leader zone=2",
                Some(Swap { learner: 1, voter: 2 }),
            ),
            ("leader, standby, voter zone=1, voter zone=2", None),
            ("leader, voter zone=1, voter zone=preferred, standby zone=1", Some(Transfer(3))),
            ("leader, voter zone=1, voter zone=preferred failing", None),
            (
                "leader, voter zone=1, voter zone=2, standby zone=preferred",
                Some(Swap { learner: 4, voter: 3 }),
            ),
        ] {
            let change = Case::with_volumes(replicas).with_ordinals().next_change();
            assert_eq!(change, expected, "{replicas}");
        }
    }
}
