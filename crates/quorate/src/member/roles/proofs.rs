//! Keeps the quorum and the old replicas until a new version has shown that it runs.

use std::time::Duration;

use quorate_kv_api::Limits;

use super::final_stops::Tenure;
use super::{Decision, RoleChange, Seat, Situation};

impl Situation<'_> {
    /// Returns whether a change would end the quorum of proven voters.
    pub(super) fn is_premature(&self, change: RoleChange) -> bool {
        let counts =
            |it: &Seat| it.is_alive() && it.impaired.is_none() && self.is_proven(&it.tenure);
        self.wish.final_stops.is_some_and(|stops| stops.awaits_proof)
            && self.voters().filter(|it| counts(it)).count() > self.voters().count() / 2
            && !self.has_quorum_after(change, |it| counts(it) && !it.is_unconfirmed)
    }

    /// Returns whether the votes can move on only after a new replica has been ready.
    pub(super) fn lacks_proof(&self) -> bool {
        self.next_change().is_none() && self.wanted_changes().any(|it| self.is_premature(it.0))
    }

    /// Lets a proven replica fetch the data if the votes could otherwise go only to unproven ones.
    pub(super) fn recruit_proven(&self) -> Option<Decision> {
        let is_due = self.wish.final_stops?.awaits_proof
            && self.seats.len() < Limits::MEMBERS_MAX
            && self.voters().any(|it| it.is_leaving && it.is_alive())
            && !self.seats.iter().any(|it| it.is_good() && self.is_proven(&it.tenure));
        let proven =
            self.candidates.iter().filter(|it| !it.is_blocked && self.is_proven(&it.tenure));
        let best = proven.filter(|_| is_due).min_by_key(|it| it.tenure.age)?;
        Some((RoleChange::Admit(best.id), "no proven replica that stays has the data"))
    }

    /// Returns whether a starting replica has to wait while another one proves their version, or is
    /// cleared to. A platform stops as many old replicas as new ones are ready at once. `others`
    /// are the replicas that stay, and are no members.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M477))]
    pub(crate) fn waits_its_turn(
        &self,
        tenure: &Tenure,
        others: &[Tenure],
        is_one_cleared: bool,
    ) -> bool {
        let good = || self.seats.iter().filter(|it| it.is_good());
        let running = || good().map(|it| &it.tenure).chain(others);
        let proven = || running().filter(|it| self.is_proven(it));
        let is_one_proving = running().any(|it| it.served.is_some() && !self.is_proven(it));
        let is_taken = is_one_proving || is_one_cleared || good().any(|it| it.is_unconfirmed);
        is_taken && proven().next().is_some() && proven().all(|it| it.is_older(tenure))
    }

    /// Returns whether a member should get a vote only if no proven one can take it.
    pub(super) fn is_on_probation(&self, seat: &Seat) -> bool {
        self.is_rolling() && !self.is_proven(&seat.tenure)
    }

    /// Orders members from the one that is least likely to crash.
    pub(super) fn risk(&self, seat: &Seat) -> Option<(bool, bool)> {
        self.is_rolling().then(|| (seat.tenure.is_restarted, !self.is_proven(&seat.tenure)))
    }

    /// Returns whether a member is proven, has the data, and stays.
    pub(super) fn is_reliable(&self, seat: &Seat) -> bool {
        seat.is_ready() && self.is_proven(&seat.tenure)
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M471))]
    fn is_proven(&self, tenure: &Tenure) -> bool {
        tenure.served >= Some(self.probation() + tenure.unheard)
    }

    pub(super) fn probation(&self) -> Duration {
        self.wish.final_stops.map_or(PROBATION, |stops| PROBATION.min(stops.grace_period / 3))
    }
}

/// A version that cannot run mostly crashes within this time.
const PROBATION: Duration = Duration::from_secs(5);
