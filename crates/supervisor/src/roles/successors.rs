//! How the votes move from old replicas to new ones, if replicas have no volumes.

use super::quorum::is_quorum;
use super::seat::{Candidate, Seat};
use super::tenure::Tenure;
use super::{Decision, RoleChange, Situation, pass_vote};

impl Situation<'_> {
    /// Returns the voters whose votes a replica should take, because it will outlast them.
    ///
    /// A young replica takes the votes of all that precede it. Any replica takes the vote of a
    /// young one that has restarted, because that version may be crashing.
    pub(super) fn displaced_by(&self, tenure: &Tenure) -> impl Iterator<Item = &Seat> {
        self.voters().filter(|voter| {
            let has_crashed = voter.tenure.is_restarted && self.is_young(&voter.tenure);
            voter.is_eligible()
                && voter.tenure.precedes(tenure)
                && (self.is_young(tenure) || has_crashed)
        })
    }

    /// Admits a proven candidate if a voter waits to stop, and no proven member stays.
    ///
    /// The platform may stop the only old replica with data, and leave old ones without. The votes
    /// could then go only to a version that may crash.
    pub(super) fn recruit_proven(&self) -> Option<Decision> {
        let is_due = self.wish.final_stops?.awaits_proof
            && self.has_room()
            && self.voters().any(Seat::waits_to_stop)
            && !self.seats.iter().any(|seat| seat.is_healthy() && self.is_proven(&seat.tenure));
        if !is_due {
            return None;
        }
        let proven = self.free_candidates().filter(|candidate| self.is_proven(&candidate.tenure));
        let youngest = proven.min_by_key(|candidate| candidate.tenure.age)?;
        Some(RoleChange::Admit(youngest.id).because("no proven replica that stays has the data"))
    }

    /// Admits a candidate for which there is a vote: a free one, or that of an older voter.
    ///
    /// An update waits for these replicas, so as many fetch the data at once as there are voters.
    /// With a single voter two may, because the first may never finish.
    pub(super) fn recruit_successor(&self) -> Option<Decision> {
        let voters_max = self.wish.final_stops?.voters_max;
        let fetching = self.learners().filter(|seat| seat.is_fetching()).count();
        if fetching >= voters_max.max(2) || !self.has_room() {
            return None;
        }
        let remains = |seat: &&Seat| !seat.is_stopping() && !self.is_gone(seat);
        let has_free_vote = self.seats.iter().filter(remains).count() < voters_max;
        let is_due_a_vote =
            |seat: &&Seat| seat.is_healthy() && self.displaced_by(&seat.tenure).next().is_some();
        let votes_promised = self.learners().filter(is_due_a_vote).count();
        let is_due = |candidate: &&Candidate| {
            let finds_older_voter = self.displaced_by(&candidate.tenure).count() > votes_promised;
            has_free_vote || (!candidate.tenure.has_been_ready() && finds_older_voter)
        };
        // The best one has not crashed, holds up the update, spreads the votes, and stops last.
        let best = self.free_candidates().filter(is_due).min_by_key(|candidate| {
            let tenure = &candidate.tenure;
            let crowding = self.young_member_count(&candidate.zone);
            (tenure.is_restarted, tenure.has_been_ready(), crowding, tenure.age)
        })?;
        Some(RoleChange::Admit(best.id).because("it has to take a vote"))
    }

    /// Gives the youngest learner the vote of an older voter: one that has restarted, or else one
    /// that would share its zone. Among equal ones it is the one that will probably end first, and
    /// not the leader.
    ///
    /// The platform stops any old replica once the learner is ready, and the signal may not arrive.
    /// So the vote has to move before that.
    pub(super) fn renew_voter(&self) -> Option<Decision> {
        if self.voter_count() != self.wish.voters {
            return None;
        }
        let pairs = self.learners().filter(|seat| seat.is_eligible()).filter_map(|learner| {
            let voter = self.displaced_by(&learner.tenure).max_by_key(|voter| {
                let sharing = self.voters().chain([learner]).filter(|seat| seat.zone == voter.zone);
                (
                    voter.tenure.is_restarted,
                    sharing.count(),
                    self.stop_order(voter),
                    !voter.is_leader,
                )
            })?;
            self.may_take_vote(learner, voter).then_some((learner, voter))
        });
        let (learner, voter) = pairs.min_by_key(|(learner, _)| learner.tenure.age)?;
        assert!(voter.tenure.precedes(&learner.tenure), "{voter:?} outlasts {learner:?}");
        let change = match self.best_leader() {
            Some(next_leader) if voter.is_leader => RoleChange::Transfer(next_leader.id),
            _ => pass_vote(learner, voter),
        };
        if voter.tenure.is_restarted {
            Some(change.because("the voter has restarted"))
        } else {
            Some(change.because("older replicas are stopped first"))
        }
    }

    /// Returns whether a learner may take the vote of a voter that could go on.
    ///
    /// An unproven learner may do so only if the reliable voters are a quorum afterwards. But a
    /// voter that cannot get ready would never be proven, so any learner may take its vote.
    fn may_take_vote(&self, learner: &Seat, voter: &Seat) -> bool {
        if self.is_reliable(learner) || !voter.tenure.has_been_ready() {
            return true;
        }
        let others = self.voters().filter(|seat| seat.id != voter.id);
        is_quorum(others.filter(|seat| self.is_reliable(seat)).count(), self.voter_count())
    }

    /// Returns the number of stand-bys that are kept.
    ///
    /// While a voter is young, there is room for all former voters. They take a vote back at once
    /// if the new version crashes, because they need no copy of the data.
    pub(super) fn standbys_kept(&self) -> usize {
        if self.voters().any(|seat| self.is_young(&seat.tenure)) {
            self.wish.standbys.max(self.wish.voters)
        } else {
            self.wish.standbys
        }
    }

    fn young_member_count(&self, zone: &str) -> usize {
        let is_young = |seat: &&Seat| seat.is_healthy() && self.is_young(&seat.tenure);
        self.seats.iter().filter(is_young).filter(|seat| seat.is_in(zone)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::super::RoleChange::{Admit, Promote, Swap, Transfer};
    use super::super::cases::Case;

    /// The replicas are A to F of the update in `docs/without_volumes.md`, as long as they run.
    #[test]
    fn the_documented_update_follows_the_rules() {
        let swap = |learner: u64, voter: u64| Some(Swap { learner, voter });
        for (step, replicas, expected) in [
            (1, "leader, voter, voter, candidate starting", Some(Admit(4))),
            (1, "leader, voter, voter, standby starting", swap(4, 3)),
            (2, "leader, voter stopping, standby, voter ready, standby starting", swap(3, 2)),
            (3, "leader, voter, voter ready, standby starting", None),
            (4, "leader, voter, voter proven, standby starting", swap(4, 2)),
            (5, "leader stopping, standby, voter proven, voter ready", Some(Transfer(3))),
            (5, "voter stopping, standby, leader proven, voter ready", swap(2, 1)),
            (5, "voter, leader proven, voter ready, standby starting", None),
            (6, "voter, leader proven, voter proven, standby starting", swap(4, 1)),
        ] {
            assert_eq!(Case::without_volumes(replicas).next_change(), expected, "step {step}");
        }
    }

    #[test]
    fn a_proven_candidate_fetches_the_data_if_no_proven_member_stays() {
        for (replicas, expected) in [
            ("leader stopping, standby ready, candidate", Some(Admit(3))),
            ("leader stopping, standby ready, candidate, candidate proven", Some(Admit(4))),
            ("leader stopping, standby proven, candidate", None),
            ("leader stopping, candidate ready", None),
            ("leader, standby ready, candidate", None),
        ] {
            let change = Case::without_volumes(replicas).change_by(|all| all.recruit_proven());
            assert_eq!(change, expected, "{replicas}");
        }
    }

    #[test]
    fn a_candidate_fetches_the_data_if_there_is_a_vote_for_it() {
        for (replicas, expected) in [
            ("leader, voter, voter, candidate starting", Some(Admit(4))),
            ("leader, voter, voter, standby starting fetching, candidate starting", Some(Admit(5))),
            ("leader, voter, voter stopping, candidate", Some(Admit(4))),
            ("leader, voter, voter, candidate", None),
            ("leader, voter, voter, candidate starting restarted", None),
            // The one old vote is promised to the stand-by.
            (
                "leader version=1, voter proven version=2, voter proven version=2, \
                 standby starting version=2, candidate starting version=2",
                None,
            ),
            // Scaling up moves no vote.
            (
                "leader version=1, voter version=1, voter version=1, candidate starting version=1",
                None,
            ),
        ] {
            let change = Case::without_volumes(replicas).change_by(|all| all.recruit_successor());
            assert_eq!(change, expected, "{replicas}");
        }
    }

    #[test]
    fn a_vote_moves_to_a_replica_that_will_outlast_the_voter() {
        let swap = |voter: u64| Some(Swap { learner: 4, voter });
        for (replicas, expected) in [
            ("leader, voter, voter, standby starting", swap(3)),
            ("leader, voter, voter proven, standby starting", swap(2)),
            ("leader, voter proven, voter proven, standby starting", Some(Transfer(2))),
            // No two votes are left in one zone.
            ("leader zone=1, voter zone=2, voter proven, standby starting", swap(3)),
            ("leader zone=1, voter zone=2, voter proven zone=3, standby starting", swap(2)),
            (
                "leader zone=1, voter proven zone=1, voter zone=2, standby starting",
                Some(Transfer(2)),
            ),
            // A former voter takes its vote back.
            ("leader, voter, voter ready restarted, standby", swap(3)),
            ("leader, voter, voter, standby", None),
        ] {
            let change = Case::without_volumes(replicas).change_by(|all| all.renew_voter());
            assert_eq!(change, expected, "{replicas}");
        }
    }

    #[test]
    fn a_single_voter_gets_a_second_one_beside_it_once_that_is_proven() {
        for (replicas, expected) in
            [("leader, standby ready", None), ("leader, standby proven", Some(Promote(2)))]
        {
            let change = Case::without_volumes(replicas).voters(1).next_change();
            assert_eq!(change, expected, "{replicas}");
        }
    }

    #[test]
    fn an_unproven_learner_leaves_the_reliable_voters_a_quorum() {
        // The last replica would take the vote of the second one.
        for (replicas, expected) in [
            ("leader, voter, voter, standby starting", true),
            ("leader, voter, voter ready, standby starting", false),
            ("leader, voter, voter unheard, standby starting", false),
            ("leader, voter, voter stopping, standby starting", false),
            ("leader, voter, voter ready, standby proven", true),
            ("leader, voter ready, voter, standby starting", true),
            ("leader ready, voter ready, voter ready, standby starting", false),
            ("leader, voter starting restarted, voter starting restarted, standby starting", true),
        ] {
            let case = Case::without_volumes(replicas);
            let may_take = case.ask(|all| all.may_take_vote(&all.seats[3], &all.seats[1]));
            assert_eq!(may_take, expected, "{replicas}");
        }
    }

    #[test]
    fn former_voters_stay_standbys_while_a_voter_is_young() {
        for (replicas, expected) in [
            ("leader, voter, voter proven, standby, standby, standby", 3),
            ("leader, voter, voter, standby proven, standby, standby", 1),
        ] {
            let kept = Case::without_volumes(replicas).ask(|all| all.standbys_kept());
            assert_eq!(kept, expected, "{replicas}");
        }
    }
}
