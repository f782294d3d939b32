//! The next change of a role: the order of all rules, and those that hold with and without volumes.

use super::quorum::is_quorum;
use super::seat::{Candidate, Seat};
use super::{Decision, RoleChange, Situation, pass_vote, rank};

impl Situation<'_> {
    /// Returns the most urgent change that both guards permit, if there is one.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M416))]
    pub(crate) fn next_change(&self) -> Option<Decision> {
        let mut wanted = self.wanted_changes();
        let decision = wanted.find(|decision| !self.ends_proven_quorum(decision.change))?;
        self.assert_sound(decision.change);
        Some(decision)
    }

    /// Returns the changes that keep a living quorum, from the most urgent one. Each rule proposes
    /// at most one.
    pub(super) fn wanted_changes(&self) -> impl Iterator<Item = Decision> {
        let rules = [
            Self::relieve_leader,
            Self::follow_archive,
            Self::follow_move,
            Self::reduce_voters,
            Self::add_voter,
            Self::replace_voter,
            Self::make_room,
            Self::recruit_proven,
            Self::recruit_successor,
            Self::renew_voter,
            Self::recruit,
            Self::spread_voters,
            Self::prefer_zone,
            Self::return_vote,
            Self::forget_learner,
            Self::reduce_standbys,
        ];
        let decisions = rules.into_iter().filter_map(|rule| rule(self));
        decisions.filter(|decision| self.keeps_living_quorum(decision.change))
    }

    /// Asserts what all rules together must keep.
    fn assert_sound(&self, change: RoleChange) {
        if let Some(voters) = self.voters_after(change) {
            let living = voters.iter().filter(|seat| seat.is_alive()).count();
            assert!(is_quorum(living, voters.len()), "{change:?} ends the quorum: {self:?}");
        }
        let is_eligible = |id: u64| self.seat(id).is_some_and(Seat::is_eligible);
        let is_follower = |id: u64| self.voters().any(|seat| seat.id == id && !seat.is_leader);
        let is_sound = match change {
            RoleChange::Promote(learner) => is_eligible(learner),
            RoleChange::Demote(voter) => is_follower(voter),
            RoleChange::Swap { learner, voter } => is_eligible(learner) && is_follower(voter),
            RoleChange::Transfer(voter) => is_eligible(voter) && is_follower(voter),
            RoleChange::Admit(_) => self.has_room(),
            RoleChange::Detach(_) | RoleChange::Move(_) | RoleChange::Remove(_) => true,
        };
        assert!(is_sound, "{change:?} does not suit its members: {self:?}");
    }

    /// Transfers the leadership of a leader that is stopping, or whose disk fails.
    ///
    /// Writes would otherwise wait until the others have noticed its end.
    fn relieve_leader(&self) -> Option<Decision> {
        let leader = self.voters().find(|seat| seat.is_leader && !seat.is_healthy())?;
        let reason = if leader.is_stopping() {
            "the leader is shutting down"
        } else {
            "the leader's disk is full or stuck"
        };
        Some(RoleChange::Transfer(self.best_leader()?.id).because(reason))
    }

    /// Brings the leadership to a member that can use the archive, because the leader ships the
    /// log. A learner first gets a vote for that.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M501))]
    fn follow_archive(&self) -> Option<Decision> {
        self.voters().find(|seat| seat.is_leader && seat.lacks_archive)?;
        let reason = "the leader cannot use the archive";
        if let Some(next_leader) = self.best_leader() {
            return Some(RoleChange::Transfer(next_leader.id).because(reason));
        }
        let able = self.learners().filter(|seat| seat.is_eligible() && !seat.lacks_archive);
        let learner = able.min_by_key(|seat| self.learner_cost(seat))?;
        Some(RoleChange::Promote(learner.id).because(reason))
    }

    /// Records the new address of a member.
    fn follow_move(&self) -> Option<Decision> {
        let seat = self.seats.iter().find(|seat| seat.has_moved)?;
        Some(RoleChange::Move(seat.id).because("the member has a new address"))
    }

    /// Takes the vote of the worst voter while there are too many. If that is the leader, another
    /// voter first gets the leadership.
    fn reduce_voters(&self) -> Option<Decision> {
        if self.voter_count() <= self.wish.voters {
            return None;
        }
        let is_spare = |seat: &Seat| !self.ends_proven_quorum(RoleChange::Demote(seat.id));
        let worst = self.voters().max_by_key(|seat| (is_spare(seat), self.voter_cost(seat)))?;
        let change = if worst.is_leader {
            RoleChange::Transfer(self.best_leader()?.id)
        } else {
            RoleChange::Demote(worst.id)
        };
        Some(change.because("there are more voters than wanted"))
    }

    /// Gives the best learner a vote while there are too few.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M154))]
    fn add_voter(&self) -> Option<Decision> {
        if self.voter_count() >= self.wish.voters {
            return None;
        }
        let is_safe = |seat: &&Seat| self.keeps_living_quorum(RoleChange::Promote(seat.id));
        let eligible = self.learners().filter(|seat| seat.is_eligible()).filter(is_safe);
        let best = eligible.min_by_key(|seat| self.learner_cost(seat))?;
        Some(RoleChange::Promote(best.id).because("there are fewer voters than wanted"))
    }

    /// Gives the best learner the vote of a voter that is gone, impaired or stopping.
    ///
    /// An absent voter is awaited until it counts as gone, because a restart should move no data.
    /// But while another voter waits to stop, the quorum is at stake, and no absent one is awaited.
    /// Voters that are gone come first, then those that are stopping or impaired, then absent ones.
    fn replace_voter(&self) -> Option<Decision> {
        let learner = self.best_learner()?;
        let is_stop_waiting = self.voters().any(Seat::waits_to_stop);
        let is_due = |seat: &&Seat| {
            self.is_gone(seat)
                || seat.impaired.is_some()
                || seat.waits_to_stop()
                || (!seat.is_alive() && is_stop_waiting)
        };
        let urgency = |seat: &&Seat| (self.is_gone(seat), seat.is_alive(), !seat.is_leader);
        let voter = self.voters().filter(is_due).max_by_key(urgency)?;
        let reason = if voter.impaired.is_some() {
            "the voter's disk is full or stuck"
        } else if voter.is_alive() {
            "the voter is shutting down"
        } else if voter.is_superseded {
            "the voter has lost its data"
        } else {
            "the voter is absent"
        };
        Some(pass_vote(learner, voter).because(reason))
    }

    /// Removes a member that keeps a candidate from joining: by its address, or by the limit of
    /// members.
    fn make_room(&self) -> Option<Decision> {
        let lacks_room = !self.has_room() && !self.candidates.is_empty();
        let is_due = |seat: &&Seat| {
            if seat.is_voter {
                seat.is_superseded && seat.is_in_the_way
            } else {
                seat.is_superseded || (lacks_room && self.is_gone(seat))
            }
        };
        let seat = self.seats.iter().find(is_due)?;
        Some(RoleChange::Remove(seat.id).because("another replica needs the member's room"))
    }

    /// Admits a candidate if too few replicas have the data, or if its zone should have a voter.
    fn recruit(&self) -> Option<Decision> {
        // One replica at a time fetches the data, and a second one if the first may never finish.
        let fetching = || self.learners().filter(|seat| seat.is_fetching());
        if fetching().any(|seat| !seat.is_slow) || fetching().count() > 1 {
            return None;
        }
        let zone_cost = |zone: &str| (self.vote_cost(zone), self.member_count(zone));
        let best: &Candidate = self
            .free_candidates()
            .min_by_key(|candidate| (zone_cost(&candidate.zone), rank(&candidate.name)))?;
        let admission = RoleChange::Admit(best.id);
        if self.needs_member() {
            return Some(admission.because("fewer replicas than wanted hold the data"));
        }
        let has_standby = self.learners().any(|seat| seat.is_healthy() && seat.is_in(&best.zone));
        let spreads_votes = !has_standby && self.crowded_voter(&best.zone).is_some();
        (spreads_votes && self.has_room())
            .then(|| admission.because("its zone should have a voter"))
    }

    /// Removes a learner that has been absent for long.
    fn forget_learner(&self) -> Option<Decision> {
        let is_due = |seat: &&Seat| seat.absent.is_some_and(|time| time >= self.forget_after(seat));
        let seat = self.learners().find(is_due)?;
        Some(RoleChange::Remove(seat.id).because("the member has stayed away"))
    }

    /// Drops a stand-by while there are too many. Its replica first detaches from the member, so
    /// that the removal meets no request.
    fn reduce_standbys(&self) -> Option<Decision> {
        let standbys = || self.learners().filter(|seat| seat.is_eligible());
        if !self.is_calm() || standbys().count() <= self.standbys_kept() {
            return None;
        }
        let is_due_no_vote = |seat: &&Seat| self.displaced_by(&seat.tenure).next().is_none();
        let crowding = |seat: &Seat| seat.zone.as_ref().map(|zone| self.member_count(zone));
        let seat = standbys()
            .filter(is_due_no_vote)
            .max_by_key(|seat| (seat.is_detached, crowding(seat), rank(&seat.name)))?;
        let change = if seat.is_detached {
            RoleChange::Remove(seat.id)
        } else {
            RoleChange::Detach(seat.id)
        };
        Some(change.because("there are more stand-bys than wanted"))
    }

    /// Returns whether another replica has to fetch the data.
    pub(super) fn needs_member(&self) -> bool {
        let present = self.seats.iter().filter(|seat| !self.is_gone(seat)).count();
        let lacks_members = present < self.wish.voters + self.wish.standbys;
        let is_held_up =
            |seat: &Seat| seat.is_stopping() && !self.awaits_reports && !self.may_stop(seat);
        let has_free_vote = self.voter_count() < self.wish.voters
            || self.voters().any(|seat| self.is_gone(seat) || is_held_up(seat));
        let has_taker = self.learners().any(|seat| seat.is_healthy() && !seat.is_slow);
        self.has_room() && (lacks_members || (has_free_vote && !has_taker))
    }
}

#[cfg(test)]
mod tests {
    use super::super::RoleChange::{Admit, Demote, Detach, Move, Promote, Remove, Swap, Transfer};
    use super::super::cases::Case;

    #[test]
    fn the_number_of_voters_follows_the_wish() {
        for (voters, replicas, expected) in [
            (3, "leader, voter, voter, standby, candidate", None),
            (3, "leader, standby", Some(Promote(2))),
            (3, "leader, standby fetching", None),
            (1, "leader, voter, voter", Some(Demote(3))),
            (1, "voter, leader", Some(Transfer(1))),
        ] {
            let change = Case::with_volumes(replicas).voters(voters).next_change();
            assert_eq!(change, expected, "{voters} voters: {replicas}");
        }
    }

    #[test]
    fn a_voter_that_is_gone_stopping_or_impaired_is_replaced() {
        let second = Some(Swap { learner: 4, voter: 2 });
        for (voters, replicas, expected) in [
            (3, "leader, voter absent, voter, standby, candidate", None),
            (3, "leader, voter long-absent, voter, standby", second),
            (3, "leader, voter stopping, voter, standby", second),
            (3, "leader, voter full, voter, standby", second),
            (3, "leader, voter stopping, voter, standby full", None),
            (3, "leader stopping, voter, voter, standby", Some(Transfer(2))),
            (3, "leader full, voter, voter, standby", Some(Transfer(2))),
            (1, "leader stopping, standby", Some(Promote(2))),
            (1, "leader full, standby", Some(Promote(2))),
        ] {
            let change = Case::with_volumes(replicas).voters(voters).next_change();
            assert_eq!(change, expected, "{voters} voters: {replicas}");
        }
    }

    #[test]
    fn a_member_that_can_use_the_archive_leads() {
        for (replicas, expected) in [
            ("leader unable, voter unable, voter", Some(Transfer(3))),
            ("leader unable, voter unable, voter unable, standby", Some(Promote(4))),
            ("leader stopping, voter unable, voter", Some(Transfer(3))),
            ("leader stopping, voter unable, voter unable", None),
            ("leader, voter unable, voter, standby", None),
        ] {
            assert_eq!(Case::with_volumes(replicas).next_change(), expected, "{replicas}");
        }
    }

    #[test]
    fn as_many_replicas_as_wanted_hold_the_data() {
        for (replicas, expected) in [
            ("leader, voter, voter, candidate, candidate", Some(Admit(4))),
            ("leader, voter, standby fetching, candidate", None),
            ("leader, voter, standby slow, candidate", Some(Admit(4))),
            ("leader, voter stopping, voter absent, standby absent, candidate", Some(Admit(5))),
            ("leader, voter, voter, standby full, candidate", None),
            ("leader, voter, voter, standby long-full, candidate", Some(Admit(5))),
            ("leader, voter, voter, standby long-full, standby, candidate", None),
            ("leader, voter, voter, standby, standby", Some(Detach(5))),
            ("leader, voter, voter, standby detached, standby", Some(Remove(4))),
            ("leader, voter, voter, standby wiped", Some(Remove(4))),
            ("leader, voter moved, voter, standby", Some(Move(2))),
        ] {
            assert_eq!(Case::with_volumes(replicas).next_change(), expected, "{replicas}");
        }
    }
}
