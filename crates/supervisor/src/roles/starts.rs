//! When a starting replica may get ready. The platform stops an old replica for each that does.

use super::Situation;
use super::seat::Seat;
use super::tenure::Tenure;

impl Situation<'_> {
    /// Returns whether a starting replica without a volume must not get ready yet, because the
    /// cluster might not survive the stop that follows. The replica is, or may become, member `id`.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M470))]
    pub(crate) fn holds_back(&self, id: u64, tenure: &Tenure) -> bool {
        self.waits_for_vote(id, tenure) || self.waits_for_repair(id, tenure)
    }

    /// Returns whether a starting replica waits until it votes.
    ///
    /// While *k* new replicas are ready, *k* of them vote, or all voters are new. So any *k* old
    /// replicas can end at once, even without a signal.
    fn waits_for_vote(&self, id: u64, tenure: &Tenure) -> bool {
        match self.seat(id) {
            // A voter that has restarted is about to give its vote back.
            Some(seat) if seat.is_voter => tenure.is_restarted && self.renew_voter().is_some(),
            // One or two voters can give no vote to an unproven replica, and it is proven only by
            // being ready. So it is ready once it has the data.
            Some(seat) if seat.is_eligible() && self.wish.voters <= 2 => false,
            _ => self.voters().any(|voter| voter.is_healthy() && voter.tenure.precedes(tenure)),
        }
    }

    /// Returns whether a starting replica waits while the voters are being repaired.
    ///
    /// A further stop could hit the quorum while a failed or stopping voter is not replaced yet.
    fn waits_for_repair(&self, id: u64, tenure: &Tenure) -> bool {
        if !self.are_voters_improving() {
            return false;
        }
        // Without older replicas its readiness stops none, and a slow copy would let none serve.
        let dooms_one =
            self.seats.iter().any(|seat| seat.is_alive() && seat.tenure.precedes(tenure));
        if !dooms_one && self.learners().any(|seat| seat.is_slow) {
            return false;
        }
        // The repair needs a proof, which this member can give only by being ready.
        let can_prove = self.seat(id).is_some_and(Seat::is_eligible);
        !(can_prove && self.lacks_proof())
    }

    /// Returns whether a starting replica waits until another one has proven their version.
    ///
    /// A version that crashes again and again then costs one old replica, and not one for each new
    /// replica that was ready for a moment. `clients` are the staying replicas without data.
    /// `is_other_cleared` says that the leader has just allowed another one to get ready.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M477))]
    pub(crate) fn waits_for_other_proof(
        &self,
        tenure: &Tenure,
        clients: &[Tenure],
        is_other_cleared: bool,
    ) -> bool {
        let healthy = || self.seats.iter().filter(|seat| seat.is_healthy());
        let running = || healthy().map(|seat| &seat.tenure).chain(clients);
        let proven = || running().filter(|other| self.is_proven(other));
        let is_version_unproven =
            proven().next().is_some() && proven().all(|other| other.is_of_earlier_version(tenure));
        let is_other_on_probation = is_other_cleared
            || running().any(|other| other.has_been_ready() && !self.is_proven(other))
            // The former leader may have cleared an unconfirmed member.
            || healthy().any(|seat| seat.is_unconfirmed);
        is_version_unproven && is_other_on_probation
    }

    /// Returns whether a starting replica without data should wait, because it may be needed as a
    /// member. This holds with volumes, too.
    pub(crate) fn is_rebuilding(&self) -> bool {
        self.needs_member()
            || self.voter_count() < self.wish.voters
            || self.voters().any(|seat| self.is_gone(seat))
    }

    /// Returns whether the voters are fewer or worse than they are about to be.
    pub(super) fn are_voters_improving(&self) -> bool {
        let is_coming = |seat: &Seat| seat.is_healthy() && !seat.is_eligible();
        if self.voters().any(is_coming) || self.voter_count() > self.wish.voters {
            return true;
        }
        let has_open_vote =
            self.voter_count() < self.wish.voters || !self.voters().all(Seat::is_healthy);
        if has_open_vote && self.has_successor() {
            return true;
        }
        // The feasible number of voters rises once further replicas have the data.
        let voters_max = self.wish.final_stops.map_or(self.wish.voters, |stops| stops.voters_max);
        let healthy = || self.seats.iter().filter(|seat| seat.is_healthy());
        let lacks_voters = healthy().filter(|seat| seat.is_voter).count() < voters_max;
        let will_recruit = !self.candidates.is_empty() && healthy().count() < voters_max;
        lacks_voters && (self.learners().any(is_coming) || will_recruit)
    }

    /// Returns whether a change is wanted, and all that are wanted would end the proven quorum.
    fn lacks_proof(&self) -> bool {
        self.next_change().is_none() && self.wanted_changes().next().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::super::RoleChange::{Demote, Promote, Swap};
    use super::super::cases::Case;

    #[test]
    fn a_starting_replica_waits_for_a_vote_while_an_older_one_has_any() {
        // The last replica asks.
        for (replicas, expected) in [
            ("leader, voter, voter, candidate starting", true),
            ("leader, voter, voter, standby starting", true),
            ("leader, voter, standby, voter starting", false),
            (
                "leader version=2, voter version=2, voter version=2, candidate starting version=2",
                false,
            ),
            ("leader, standby starting fetching", true),
            ("leader, standby starting", false),
            ("leader, voter, standby, voter starting restarted", true),
            ("leader, voter, voter starting restarted", false),
        ] {
            let waits = Case::without_volumes(replicas)
                .ask_last(|all, id, tenure| all.waits_for_vote(id, tenure));
            assert_eq!(waits, expected, "{replicas}");
        }
    }

    #[test]
    fn a_starting_replica_waits_while_a_voter_can_be_replaced() {
        // The last replica asks.
        for (replicas, expected) in [
            ("leader, voter, voter starting", false),
            ("leader, voter long-absent, standby, voter starting", true),
            ("leader, voter long-absent, voter starting", false),
            ("leader starting, standby starting fetching, candidate starting", true),
            ("leader starting, standby starting slow, candidate starting", false),
            ("leader, standby starting slow, candidate starting", true),
            // Only its proof lets the vote of the stopping voter move.
            ("leader, voter stopping, standby starting, voter starting", false),
        ] {
            let waits = Case::without_volumes(replicas)
                .ask_last(|all, id, tenure| all.waits_for_repair(id, tenure));
            assert_eq!(waits, expected, "{replicas}");
        }
    }

    #[test]
    fn one_replica_at_a_time_proves_a_new_version() {
        // The last replica asks.
        for (replicas, is_other_cleared, expected) in [
            ("leader, voter, voter starting", false, false),
            ("leader, voter, voter starting", true, true),
            ("leader, voter ready, voter starting", false, true),
            ("leader, voter unconfirmed, voter starting", false, true),
            (
                "leader version=1, voter proven version=2, standby ready version=2, \
                 voter starting version=2",
                false,
                false,
            ),
            // A new service has no old replicas to protect.
            ("leader ready, voter ready, voter starting", true, false),
        ] {
            let waits = Case::without_volumes(replicas).ask_last(|all, _, tenure| {
                all.waits_for_other_proof(tenure, &[], is_other_cleared)
            });
            assert_eq!(waits, expected, "{replicas}: {is_other_cleared}");
        }
    }

    #[test]
    fn the_rules_of_an_update_work_together() {
        let swap = |voter: u64| Some(Swap { learner: 4, voter });
        for (voters, replicas, change, is_last_held) in [
            (3, "leader, voter, voter, standby starting", swap(3), true),
            (3, "leader, voter, standby, voter starting", None, false),
            (3, "leader, voter, voter ready, standby starting", None, true),
            (3, "leader, voter, voter unheard, standby starting", None, true),
            (
                3,
                "leader, voter long-absent, voter ready, standby restarted, standby starting",
                swap(2),
                true,
            ),
            (3, "leader, voter, voter proven, standby starting", swap(2), true),
            (3, "leader, voter, standby starting", Some(Promote(3)), true),
            (3, "leader, standby starting", None, false),
            (3, "leader, standby starting, standby starting", None, false),
            (2, "leader, voter, standby starting", None, false),
            (3, "leader stopping, standby ready", None, false),
            (3, "leader stopping, standby proven", Some(Promote(2)), true),
            (3, "leader stopping, standby starting", None, false),
            (3, "leader late, standby starting", Some(Promote(2)), true),
            (3, "leader, voter stopping, voter ready absent, standby starting", None, true),
            (3, "leader, voter stopping, standby starting, voter starting", None, false),
            (3, "leader, voter late, voter ready, standby starting", Some(Demote(3)), true),
            (3, "leader, voter stopping, voter ready, standby starting", None, true),
            (3, "leader, voter stopping, voter proven, standby starting", swap(2), true),
            (3, "leader ready, voter ready, voter ready, standby starting", None, true),
            (3, "leader ready, standby starting, standby starting", None, false),
            (
                3,
                "leader, voter starting restarted, voter starting restarted, standby starting",
                swap(3),
                true,
            ),
        ] {
            let case = Case::without_volumes(replicas).voters(voters);
            assert_eq!(case.next_change(), change, "{replicas}");
            let is_held = case.ask_last(|all, id, tenure| all.holds_back(id, tenure));
            assert_eq!(is_held, is_last_held, "{replicas}");
        }
    }
}
