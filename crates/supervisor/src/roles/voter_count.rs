//! How many voters there can be at present, if replicas have no volumes.
//!
//! With volumes the number is that of the settings, because a stopped voter returns. Without them,
//! a dead voter counts for the quorum for ever. So the number has to follow the replicas.

use std::time::Duration;

use super::seat::Seat;
use super::{FinalStops, Situation, Wish};

/// How long the stopping voters have waited for other replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StopWait {
    /// For this time, which is zero if no voter is stopping.
    Lasted(Duration),
    /// The cluster is frozen. No replica can get ready, so no wait for a proof would end.
    Pointless,
}

impl Situation<'_> {
    /// Returns the wish with as many voters as the replicas allow. Three limits apply in turn.
    pub(crate) fn feasible_wish(&self, wait: StopWait) -> Wish {
        let Some(stops) = self.wish.final_stops else { return self.wish.clone() };
        assert!(self.voter_count() > 0, "a cluster has a voter: {self:?}");
        let awaits_proof = self.awaits_proof(wait);

        let voters = stops.voters_max.min(self.voters_by_data(wait));
        let voters = voters.min(self.voters_by_proof(awaits_proof));
        let voters = self.odd_before_a_stop(voters, stops.voters_max);

        assert!((1..=stops.voters_max).contains(&voters), "{voters} voters: {self:?}");
        let gains_votes = voters > self.voter_count();
        assert!(!gains_votes || voters <= self.eligible_count(), "{voters} voters: {self:?}");
        Wish {
            voters,
            // A replica without a vote keeps the data, so that it can get one later.
            standbys: self.wish.standbys + (stops.voters_max - voters),
            final_stops: Some(FinalStops { awaits_proof, ..stops }),
            ..self.wish.clone()
        }
    }

    /// Returns how many voters there can be by the members that have the data.
    ///
    /// The voters do not become fewer merely because one of them is unwell, since another replica
    /// will take its vote. They do if none will.
    fn voters_by_data(&self, wait: StopWait) -> usize {
        let eligible = self.eligible_count();
        // An unconfirmed member is not eligible yet, so the count would be too low.
        let is_count_known =
            !self.seats.iter().any(|seat| seat.is_healthy() && seat.is_unconfirmed);
        if is_count_known && (self.shrinks_for_stop(wait) || self.shrinks_after_crash()) {
            eligible
        } else {
            eligible.max(self.voter_count())
        }
    }

    /// Returns whether a stopping voter leaves without a successor.
    ///
    /// It must lose its vote before the platform kills it. That needs an eligible member that
    /// stays; without one, this is the last stop, and the archive takes the data.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M472))]
    fn shrinks_for_stop(&self, wait: StopWait) -> bool {
        let must_go = |seat: &Seat| seat.is_late() || self.gives_up_on_successor(wait);
        self.eligible_count() > 0 && self.voters().any(|seat| seat.waits_to_stop() && must_go(seat))
    }

    /// Returns whether the stopping voters should give up waiting for a successor.
    ///
    /// After a scale-down no successor comes.
    fn gives_up_on_successor(&self, wait: StopWait) -> bool {
        if self.has_successor() {
            return false;
        }
        // Two voters survive no loss, and neither does one. So waiting gains nothing.
        if self.voter_count() == 2 {
            return true;
        }
        // The platform may allow less time than the settings say. If the quorum would end with the
        // stopping voters, it must not depend on that time.
        let wait_max = if self.quorum_stays() { self.wish.replace_after } else { self.probation() };
        let has_waited = match wait {
            StopWait::Lasted(time) => time >= wait_max,
            StopWait::Pointless => true,
        };
        self.is_informed && has_waited
    }

    /// Returns whether the votes of crashed voters are dropped, because no replica can take them.
    ///
    /// Three voters survive a further loss, and three of five do not. Two survive no more than two
    /// of three, so the voters do not become fewer than three for this reason.
    fn shrinks_after_crash(&self) -> bool {
        let has_dead_vote = self.voters().any(|seat| self.has_ended(seat));
        has_dead_vote && !self.has_successor() && self.eligible_count() >= 3
    }

    /// Returns whether the quorum stays with the proven voters.
    ///
    /// It does not if a voter has run out of time, and no reliable voter can hold the quorum. An
    /// unproven replica is then better than none.
    fn awaits_proof(&self, wait: StopWait) -> bool {
        if wait == StopWait::Pointless {
            return false;
        }
        !self.has_late_voter() || self.voters().any(|seat| self.is_reliable(seat))
    }

    /// Returns how many voters there can be so that the reliable members are a quorum of them.
    ///
    /// Present voters keep their votes beyond that number, until one of them runs out of time.
    fn voters_by_proof(&self, awaits_proof: bool) -> usize {
        let reliable = self.seats.iter().filter(|seat| self.is_reliable(seat)).count();
        if reliable == 0 {
            // In a new cluster no replica is proven, and all get their votes at once. In an update,
            // further votes wait for the proof of the member that serves. That need not be a voter,
            // or the vote that it gets would change this limit, and be taken away again.
            let serves = |seat: &Seat| seat.is_eligible() && seat.tenure.has_been_ready();
            let awaits_first_proof = self.expects_stop() && self.seats.iter().any(serves);
            return if awaits_first_proof { self.voter_count() } else { usize::MAX };
        }
        let outvoted_at_most = 2 * reliable - 1;
        if awaits_proof && self.has_late_voter() {
            outvoted_at_most
        } else {
            outvoted_at_most.max(self.voter_count())
        }
    }

    /// Rounds a reduced number of voters down to an odd one while a stop is expected.
    ///
    /// Two voters do not survive the stop of the older one if its signal is lost. A single voter
    /// survives the stop of its stand-by.
    fn odd_before_a_stop(&self, voters: usize, voters_max: usize) -> usize {
        let is_reduced = voters < voters_max;
        if is_reduced && voters.is_multiple_of(2) && self.expects_stop() {
            voters - 1
        } else {
            voters
        }
    }

    /// Returns whether a member may end soon: because a young one has doomed it by getting ready,
    /// or because it is young and has crashed before, unlike another one.
    fn expects_stop(&self) -> bool {
        let healthy =
            || self.seats.iter().filter(|seat| seat.is_healthy()).map(|seat| &seat.tenure);
        healthy().filter(|tenure| self.is_young(tenure)).any(|young| {
            let dooms_another = healthy().any(|other| other.precedes(young));
            let may_crash_again = young.is_restarted && healthy().any(|other| !other.is_restarted);
            dooms_another || may_crash_again
        })
    }

    fn has_late_voter(&self) -> bool {
        self.voters().any(|seat| seat.waits_to_stop() && seat.is_late())
    }

    fn eligible_count(&self) -> usize {
        self.seats.iter().filter(|seat| seat.is_eligible()).count()
    }
}

#[cfg(test)]
mod tests {
    use super::super::cases::Case;
    use super::*;

    fn voters_of(case: Case) -> usize {
        case.ask(|situation| situation.wish.voters)
    }

    fn seconds(count: u64) -> StopWait {
        StopWait::Lasted(Duration::from_secs(count))
    }

    #[test]
    fn there_are_as_many_voters_as_members_with_data() {
        for (replicas, expected) in [
            ("leader", 1),
            ("leader, standby fetching", 1),
            ("leader, standby", 2),
            ("leader, standby, standby, standby", 3),
            ("leader, voter, voter absent", 3),
        ] {
            assert_eq!(voters_of(Case::without_volumes(replicas)), expected, "{replicas}");
        }
    }

    #[test]
    fn a_stopping_voter_gives_up_on_a_successor() {
        for (replicas, wait, expected) in [
            ("leader, voter stopping", seconds(0), true),
            ("leader, voter stopping, candidate", seconds(60), false),
            ("leader, voter, voter stopping", seconds(29), false),
            ("leader, voter, voter stopping", seconds(30), true),
            ("leader, voter, voter stopping", StopWait::Pointless, true),
            ("leader, voter stopping, voter stopping", seconds(4), false),
            ("leader, voter stopping, voter stopping", seconds(5), true),
        ] {
            let gives_up =
                Case::without_volumes(replicas).ask(|all| all.gives_up_on_successor(wait));
            assert_eq!(gives_up, expected, "{replicas}: {wait:?}");
        }
    }

    #[test]
    fn the_voters_become_fewer_for_a_stop() {
        for (replicas, wait, expected) in [
            ("leader, voter, voter stopping", seconds(0), 3),
            ("leader, voter, voter stopping", seconds(30), 2),
            ("leader, voter, voter late, standby fetching", seconds(0), 2),
            ("leader, voter stopping, voter stopping", seconds(5), 1),
            ("leader, voter unconfirmed, voter late", seconds(0), 3),
            // This is the last stop.
            ("leader late, voter late, voter late", seconds(30), 3),
        ] {
            let voters = Case::without_volumes(replicas).ask(|all| all.voters_by_data(wait));
            assert_eq!(voters, expected, "{replicas}: {wait:?}");
        }
    }

    #[test]
    fn the_voters_become_fewer_after_a_crash_if_three_remain() {
        for (voters, replicas, expected) in [
            (5, "leader, voter, voter, voter long-absent, voter long-absent", 3),
            (5, "leader, voter, voter, voter, voter long-absent", 4),
            (5, "leader, voter, voter, voter, voter absent", 5),
            (5, "leader, voter, voter, voter long-absent, voter long-absent, candidate", 5),
            (3, "leader, voter, voter long-absent", 3),
        ] {
            let found = voters_of(Case::without_volumes(replicas).voters(voters));
            assert_eq!(found, expected, "{voters} voters: {replicas}");
        }
    }

    #[test]
    fn the_proof_is_awaited_while_that_can_help() {
        for (replicas, wait, expected) in [
            ("leader stopping, standby ready", seconds(10), true),
            ("leader late, standby ready", seconds(10), false),
            ("leader, voter late, voter ready", seconds(10), true),
            ("leader, voter, voter", StopWait::Pointless, false),
        ] {
            let awaits = Case::without_volumes(replicas).ask(|all| all.awaits_proof(wait));
            assert_eq!(awaits, expected, "{replicas}: {wait:?}");
        }
    }

    #[test]
    fn reliable_members_can_be_a_quorum_of_the_voters() {
        for (replicas, expected) in [
            ("leader, standby starting, standby starting", 1),
            ("leader, standby proven, standby starting", 3),
            ("leader, voter stopping, voter ready, standby starting", 3),
            ("leader, voter late, voter ready, standby starting", 1),
            ("leader starting, standby starting, standby starting", 3),
            ("leader ready, standby starting, standby starting", 1),
            ("leader starting, standby ready, standby ready", 1),
        ] {
            assert_eq!(voters_of(Case::without_volumes(replicas)), expected, "{replicas}");
        }
    }

    #[test]
    fn a_reduced_number_of_voters_is_odd_while_a_stop_is_expected() {
        for (voters, replicas, expected) in [
            (3, "leader, standby proven", 1),
            (3, "leader, standby proven restarted", 1),
            (3, "leader version=1, standby proven version=1", 2),
            (3, "leader, standby", 2),
            (2, "leader, standby proven", 2),
        ] {
            let found = voters_of(Case::without_volumes(replicas).voters(voters));
            assert_eq!(found, expected, "{voters} voters: {replicas}");
        }
    }
}
