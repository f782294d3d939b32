//! The two guards that every change passes.

use super::seat::Seat;
use super::{RoleChange, Situation};

impl Situation<'_> {
    /// Returns whether a quorum of the voters is known to run after a change.
    ///
    /// A change that leaves fewer could never be undone, because that needs a quorum, too. An
    /// unconfirmed member does not count: the former leader may have let it stop.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M416))]
    pub(super) fn keeps_living_quorum(&self, change: RoleChange) -> bool {
        self.has_quorum_after(change, |seat| seat.is_alive() && !seat.is_unconfirmed)
    }

    /// Returns whether the proven voters are a quorum now, and would be none after a change.
    ///
    /// A new version may crash seconds after its start, and its pods are then replaced with their
    /// data. So it gets only a minority of the votes until it is proven.
    pub(super) fn ends_proven_quorum(&self, change: RoleChange) -> bool {
        if !self.wish.final_stops.is_some_and(|stops| stops.awaits_proof) {
            return false;
        }
        // A stopping voter counts, because it stays until it has lost its vote.
        let is_proven = |seat: &Seat| {
            seat.is_alive() && seat.impaired.is_none() && self.is_proven(&seat.tenure)
        };
        self.has_quorum(is_proven)
            && !self.has_quorum_after(change, |seat| is_proven(seat) && !seat.is_unconfirmed)
    }

    /// Returns whether a quorum of the present voters `counts`.
    pub(super) fn has_quorum(&self, counts: impl Fn(&Seat) -> bool) -> bool {
        is_quorum(self.voters().filter(|seat| counts(seat)).count(), self.voter_count())
    }

    /// Returns whether a quorum of the voters `counts` after a change. That is true for all changes
    /// which leave the members and their votes as they are, or only add a learner.
    fn has_quorum_after(&self, change: RoleChange, counts: impl Fn(&Seat) -> bool) -> bool {
        let Some(voters) = self.voters_after(change) else { return true };
        is_quorum(voters.iter().filter(|seat| counts(seat)).count(), voters.len())
    }

    /// Returns the voters after a change of the votes, or after a removal; else `None`.
    pub(super) fn voters_after(&self, change: RoleChange) -> Option<Vec<&Seat>> {
        let (added, dropped) = match change {
            RoleChange::Promote(id) => {
                let learner = self.learners().find(|seat| seat.id == id);
                (Some(id), learner.map(|seat| seat.replaces))
            }
            RoleChange::Demote(id) | RoleChange::Remove(id) => (None, Some(id)),
            RoleChange::Swap { learner, voter } => (Some(learner), Some(voter)),
            RoleChange::Admit(_)
            | RoleChange::Detach(_)
            | RoleChange::Move(_)
            | RoleChange::Transfer(_) => return None,
        };
        let keeps_vote = |seat: &Seat| seat.is_voter && Some(seat.id) != dropped;
        Some(self.seats.iter().filter(|seat| Some(seat.id) == added || keeps_vote(seat)).collect())
    }
}

/// Returns whether `count` voters are a quorum of `all`.
pub(crate) fn is_quorum(count: usize, all: usize) -> bool {
    count > all / 2
}

#[cfg(test)]
mod tests {
    use super::super::RoleChange::{Admit, Demote, Promote, Remove, Swap};
    use super::super::cases::Case;

    #[test]
    fn a_change_keeps_a_living_quorum() {
        for (replicas, change, expected) in [
            ("leader, voter, voter absent", Remove(3), true),
            ("leader, voter, voter absent", Demote(2), false),
            ("leader, voter, voter absent, standby", Swap { learner: 4, voter: 2 }, true),
            ("leader, standby absent", Promote(2), false),
            ("leader, voter stopping, voter unconfirmed", Demote(2), false),
            ("leader, voter absent, candidate", Admit(3), true),
        ] {
            let is_kept = Case::with_volumes(replicas).ask(|all| all.keeps_living_quorum(change));
            assert_eq!(is_kept, expected, "{replicas}: {change:?}");
        }
    }

    #[test]
    fn unproven_replicas_get_only_a_minority_of_the_votes() {
        let second_vote = Swap { learner: 4, voter: 2 };
        for (replicas, change, expected) in [
            ("leader, voter, voter, standby starting", second_vote, false),
            ("leader, voter, voter ready, standby starting", second_vote, true),
            ("leader, voter, voter proven, standby starting", second_vote, false),
            ("leader, voter stopping, voter ready, standby starting", second_vote, true),
            ("leader, standby ready", Promote(2), true),
            // There is no proven quorum to keep.
            ("leader ready, voter, voter ready, standby starting", second_vote, false),
            // The last voter has no time left, so its successor gets the quorum without a proof.
            ("leader late, standby starting", Promote(2), false),
        ] {
            let ends = Case::without_volumes(replicas).ask(|all| all.ends_proven_quorum(change));
            assert_eq!(ends, expected, "{replicas}: {change:?}");
        }
    }
}
