//! When a stopping member may end, and how long one that has ended is awaited.

use std::time::Duration;

use super::seat::Seat;
use super::{RoleChange, Situation};

/// What is left once the stopping replicas have ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Remainder {
    /// Whether any replica stays.
    pub(crate) has_replica: bool,
    /// Whether a replica stays that has the data, and can take them to the archive.
    pub(crate) has_holder: bool,
    /// Whether a quorum of the voters stays, and no further replica is about to vote.
    pub(crate) is_complete: bool,
}

impl Situation<'_> {
    /// Returns whether a stopping member may end now.
    ///
    /// Without volumes, a voter stays until it has lost its vote. It would never return, and a dead
    /// voter still counts for the quorum.
    pub(crate) fn may_stop(&self, seat: &Seat) -> bool {
        assert!(seat.is_stopping(), "{seat:?} is not stopping");
        if !seat.is_voter {
            return true;
        }
        self.wish.final_stops.is_none() && self.may_stop_with_vote(seat)
    }

    /// Returns whether a voter with a volume may end, and keep its vote until it returns.
    ///
    /// It first passes on what another member can take at once. It waits for a copy of the data
    /// only if the quorum depends on that, because a restart should move no data.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M411))]
    fn may_stop_with_vote(&self, voter: &Seat) -> bool {
        let can_pass_leadership = voter.is_leader && self.voters().any(Seat::is_eligible);
        if can_pass_leadership || self.may_get_to_pass_vote(voter) {
            return false;
        }
        let keeps_quorum = self.has_quorum(|seat| seat.id != voter.id && seat.is_eligible());
        let may_get_help = self.has_successor() || !self.is_informed;
        keeps_quorum || !may_get_help
    }

    /// Returns whether a stand-by can take the vote of a voter, or may be about to report so. In
    /// the first second of a stop or of a term, that is any learner that runs.
    fn may_get_to_pass_vote(&self, voter: &Seat) -> bool {
        if let Some(learner) = self.best_learner()
            && self.keeps_living_quorum(RoleChange::Swap { learner: learner.id, voter: voter.id })
        {
            return true;
        }
        self.learners().any(|seat| {
            if self.awaits_reports {
                seat.is_healthy() || seat.is_unconfirmed
            } else {
                seat.is_healthy() && seat.is_unconfirmed
            }
        })
    }

    /// Returns whether a quorum runs without a member, even if only until its own stop ends.
    pub(crate) fn runs_without(&self, member: &Seat) -> bool {
        self.has_quorum(|seat| seat.id != member.id && seat.is_alive())
    }

    /// Returns whether a quorum of the voters goes on running.
    pub(super) fn quorum_stays(&self) -> bool {
        self.has_quorum(Seat::is_staying)
    }

    /// Returns what is left once the stopping replicas have ended.
    pub(crate) fn remainder(&self) -> Remainder {
        let staying = || self.seats.iter().filter(|seat| seat.is_staying());
        // A slow copy may never end, so it is not awaited.
        let awaits_voter = self.are_voters_improving() && !self.learners().any(|seat| seat.is_slow);
        let has_holder = staying().any(|seat| seat.is_caught_up && !seat.lacks_archive);
        Remainder {
            has_replica: staying().next().is_some() || !self.candidates.is_empty(),
            has_holder,
            is_complete: has_holder && self.quorum_stays() && !awaits_voter,
        }
    }

    /// Returns whether a member without a volume is of no more use: it is silent, or it is stopping
    /// and has no vote.
    ///
    /// With a volume it would be awaited for `replace_after`. Without one, the next stop of an
    /// update may come at any moment, so a stand-by takes the vote at once.
    pub(super) fn has_ended(&self, seat: &Seat) -> bool {
        let is_silent = seat.absent.is_some_and(|time| time >= ENDED_AFTER);
        let is_about_to_end = seat.is_stopping() && !seat.is_voter;
        self.wish.final_stops.is_some() && (is_silent || is_about_to_end)
    }

    /// Returns how long a learner may be absent until it is removed.
    pub(super) fn forget_after(&self, learner: &Seat) -> Duration {
        if self.wish.final_stops.is_none() {
            return self.wish.forget_after;
        }
        // A learner that has stopped never returns. Before a last stop, an absent learner of an
        // earlier release would hold the cluster version below the one that a freeze needs.
        if learner.is_stopping() || !self.quorum_stays() {
            return CLOSED_WITHIN;
        }
        // It may have crashed, and restart on its folder.
        self.wish.replace_after
    }
}

/// A member without a volume counts as ended once it has been absent for so long. Its absence
/// begins after an election timeout of silence.
const ENDED_AFTER: Duration = Duration::from_secs(1);

/// The time within which a member that may stop has finished its requests.
const CLOSED_WITHIN: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::super::cases::Case;
    use super::*;

    #[test]
    fn without_volumes_a_member_ends_only_without_a_vote() {
        // The second member asks.
        for (replicas, expected) in [
            ("leader, standby stopping, voter, voter", true),
            ("leader, voter stopping, voter", false),
            ("leader, voter late, voter absent", false),
        ] {
            let may_stop = Case::without_volumes(replicas).ask(|all| all.may_stop(&all.seats[1]));
            assert_eq!(may_stop, expected, "{replicas}");
        }
    }

    #[test]
    fn with_a_volume_a_voter_ends_when_no_other_replica_can_do_better() {
        // The second member asks.
        for (replicas, expected) in [
            // A quorum remains, and a restart moves no data.
            ("leader, voter stopping, voter, candidate", true),
            ("leader, voter stopping, voter, standby", false),
            ("leader, voter stopping, voter, standby unconfirmed", false),
            ("voter, leader stopping, voter", false),
            // The quorum depends on it.
            ("leader, voter stopping, voter absent, candidate", false),
            // Waiting is of no use.
            ("leader, voter stopping, voter absent", true),
        ] {
            let may_stop = Case::with_volumes(replicas).ask(|all| all.may_stop(&all.seats[1]));
            assert_eq!(may_stop, expected, "{replicas}");
        }
    }

    #[test]
    fn with_a_volume_a_voter_first_waits_for_the_report_of_a_learner() {
        let case = Case::with_volumes("leader, voter stopping, voter, standby fetching");
        for (awaits_reports, expected) in [(true, false), (false, true)] {
            let may_stop =
                |all: &Situation<'_>| Situation { awaits_reports, ..*all }.may_stop(&all.seats[1]);
            assert_eq!(case.ask(may_stop), expected);
        }
    }

    #[test]
    fn without_volumes_a_silent_member_is_not_awaited() {
        // The second member is meant.
        for (replicas, has_ended) in [
            ("leader, voter absent, voter", false),
            ("leader, voter silent, voter", true),
            ("leader, voter stopping, voter", false),
            ("leader, standby stopping", true),
        ] {
            let found = Case::without_volumes(replicas).ask(|all| all.is_gone(&all.seats[1]));
            assert_eq!(found, has_ended, "{replicas}");
            assert!(!Case::with_volumes(replicas).ask(|all| all.is_gone(&all.seats[1])));
        }
    }

    #[test]
    fn an_absent_learner_is_forgotten_soon_if_it_cannot_return() {
        // The second member is meant.
        for (case, expected_secs) in [
            (Case::with_volumes("leader, standby absent stopping"), 600),
            (Case::without_volumes("leader, standby absent"), 30),
            (Case::without_volumes("leader, standby absent stopping"), 3),
            (Case::without_volumes("leader stopping, standby absent"), 3),
        ] {
            assert_eq!(case.ask(|all| all.forget_after(&all.seats[1])).as_secs(), expected_secs);
        }
    }

    #[test]
    fn the_remainder_is_what_is_not_stopping() {
        for (replicas, has_replica, has_holder, is_complete) in [
            ("leader, voter, voter", true, true, true),
            ("leader, standby fetching", true, true, false),
            ("leader, standby slow", true, true, true),
            ("leader stopping, voter stopping, voter", true, true, false),
            ("leader stopping, standby fetching", true, false, false),
            ("leader stopping, voter unable, voter unable", true, false, false),
            ("leader stopping, candidate", true, false, false),
            ("leader stopping, voter stopping, voter long-absent", false, false, false),
        ] {
            let rest = Case::without_volumes(replicas).ask(|all| all.remainder());
            let found = (rest.has_replica, rest.has_holder, rest.is_complete);
            assert_eq!(found, (has_replica, has_holder, is_complete), "{replicas}");
        }
    }
}
