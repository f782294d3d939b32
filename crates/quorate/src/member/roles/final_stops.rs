//! The further rules for replicas that never return; see `docs/without_volumes.md`.

use std::time::Duration;

use quorate_kv_api::Limits;

use super::{Candidate, Decision, RoleChange, Seat, Situation, Wish, exchange};

/// The settings of replicas without volumes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FinalStops {
    pub(crate) grace_period: Duration,
    /// The number of voters if there are enough replicas.
    pub(crate) voters: usize,
    /// Whether the quorum can stay with proven voters until a new one is proven.
    pub(crate) awaits_proof: bool,
}

/// How long a replica has run. The default is that of an old one.
#[derive(Clone, Debug)]
pub(crate) struct Tenure {
    pub(crate) age: Duration,
    /// The time since it was first ready in this cluster.
    pub(crate) served: Option<Duration>,
    /// The part of both times that has passed since its last report. It may have crashed since.
    pub(crate) unheard: Duration,
    /// Whether an earlier process has used its folder.
    pub(crate) is_restarted: bool,
    /// The template of its pod, if its name shows one.
    pub(crate) template: Option<String>,
}

/// Which replicas will go on running.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Remainder {
    pub(crate) has_replica: bool,
    /// Whether one of them has the data.
    pub(crate) has_holder: bool,
    /// Whether they are a quorum, and no further one is about to vote.
    pub(crate) is_complete: bool,
}

impl Default for Tenure {
    fn default() -> Self {
        Self {
            age: Duration::MAX,
            served: Some(Duration::MAX),
            unheard: Duration::ZERO,
            is_restarted: false,
            template: None,
        }
    }
}

impl Tenure {
    /// Returns whether the platform may stop this replica because the `other` one is ready, or
    /// whether it has crashed and the other one has not.
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        !other.is_restarted && (self.is_restarted || self.is_older(other))
    }

    /// Returns whether it may be of an earlier version.
    pub(super) fn is_older(&self, other: &Self) -> bool {
        match self.template.as_ref().zip(other.template.as_ref()) {
            Some((own, its)) => own != its && self.age > other.age.saturating_add(AGE_ERROR_MAX),
            None => self.served.is_some_and(|served| served > other.age),
        }
    }
}

impl Situation<'_> {
    /// Returns the wish with as many voters as the replicas allow. A voter has been waiting to stop
    /// for the time `pressed`, which is [`Duration::MAX`] if no replica can get ready.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M472))]
    pub(crate) fn feasible_wish(&self, pressed: Duration) -> Wish {
        let wish = self.wish.clone();
        let Some(stops) = wish.final_stops else { return wish };
        let present = self.voters().count();
        let holders = self.seats.iter().filter(|seat| seat.is_ready()).count();
        let leaving = || self.voters().filter(|seat| seat.is_leaving && seat.is_alive());
        // The grace period may be shorter than stated, and the quorum must not depend on it.
        let wait = if self.quorum_stays() { wish.replace_after } else { self.probation() };
        // Two voters survive no more than the one that stays.
        let has_waited = present == 2 || self.is_informed && pressed >= wait;
        let is_in_vain = has_waited && !self.has_successor();
        let is_known = self.seats.iter().all(|it| !it.is_good() || !it.is_unconfirmed);
        let shrinks = holders > 0 && is_known && leaving().any(|seat| seat.is_late || is_in_vain);
        // Three voters survive a loss, and three of five do not.
        let has_dead_votes = !self.has_successor() && self.voters().any(|it| self.has_ended(it));
        let shrinks = shrinks || holders >= 3 && is_known && has_dead_votes;
        let mut voters = stops.voters.min(if shrinks { holders } else { holders.max(present) });
        let proven = self.seats.iter().filter(|it| self.is_reliable(it)).count();
        let is_late = leaving().any(|seat| seat.is_late);
        let can_retreat = self.voters().any(|it| self.is_reliable(it));
        let awaits_proof = pressed < Duration::MAX && (!is_late || can_retreat);
        if awaits_proof && is_late {
            voters = voters.min(2 * proven - 1);
        } else if proven > 0 {
            voters = voters.min(present.max(2 * proven - 1));
        } else if self.expects_stop()
            && self.voters().any(|it| it.is_ready() && it.tenure.served.is_some())
        {
            voters = voters.min(present);
        }
        if voters < stops.voters && voters.is_multiple_of(2) && self.expects_stop() {
            voters -= 1;
        }

        let final_stops = Some(FinalStops { awaits_proof, ..stops });
        Wish { voters, standbys: wish.standbys + stops.voters - voters, final_stops, ..wish }
    }

    /// Returns whether the cluster would not survive the stops that the readiness of a starting
    /// replica allows. It is, or may become, member `id`.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M470))]
    pub(crate) fn holds_back(&self, id: u64, tenure: &Tenure) -> bool {
        let seat = self.seats.iter().find(|seat| seat.id == id);
        let waits_for_vote = match seat {
            Some(seat) if seat.is_voter => tenure.is_restarted && self.renew_voter().is_some(),
            Some(seat) if seat.is_ready() && self.wish.voters <= 2 => false,
            _ => self.voters().any(|it| it.is_good() && it.tenure.precedes(tenure)),
        };
        // Without older replicas its readiness stops none, and no replica would serve.
        let is_of_no_use = self.learners().any(|seat| seat.is_slow)
            && !self.seats.iter().any(|it| it.is_alive() && it.tenure.precedes(tenure));
        let is_of_no_use = is_of_no_use || seat.is_some_and(Seat::is_ready) && self.lacks_proof();
        waits_for_vote || self.is_improving() && !is_of_no_use
    }

    /// Returns what is left once the stopping replicas have ended.
    pub(crate) fn remainder(&self) -> Remainder {
        let stays = |seat: &&Seat| seat.is_alive() && !seat.is_leaving;
        let is_settled = !self.is_improving() || self.learners().any(|seat| seat.is_slow);
        Remainder {
            has_replica: self.seats.iter().any(|it| stays(&it)) || !self.candidates.is_empty(),
            has_holder: self.seats.iter().filter(stays).any(|seat| seat.is_caught_up),
            is_complete: self.quorum_stays() && is_settled,
        }
    }

    /// Returns whether the wish expects volumes, although the replicas are pods of a Deployment, or
    /// new ones with other names follow members that stay away.
    pub(crate) fn has_unstated_final_stops(&self) -> bool {
        let Self { seats, candidates, wish, .. } = self;
        let gone = || seats.iter().filter(|it| !it.is_alive() && !it.is_superseded);
        let running = seats.iter().filter(|it| it.is_alive()).map(|it| &it.tenure);
        let is_new =
            |new: &&Tenure| new.age < wish.forget_after && gone().any(|it| it.tenure.precedes(new));
        let new = running.chain(candidates.iter().map(|it| &it.tenure)).filter(is_new);
        wish.final_stops.is_none()
            && !wish.has_ordinals
            && (gone().count().min(new.count()) >= 2
                || seats.iter().all(|it| it.tenure.template.is_some()))
    }

    /// Lets as many replicas fetch the data at once as there are votes for them.
    pub(super) fn recruit_successor(&self) -> Option<Decision> {
        let wanted = self.wish.final_stops?.voters;
        let fetching = self.learners().filter(|it| it.is_good() && !it.is_caught_up).count();
        (fetching < wanted.max(2) && self.seats.len() < Limits::MEMBERS_MAX).then_some(())?;
        let staying = self.seats.iter().filter(|it| !it.is_leaving && !self.is_gone(it)).count();
        let coming = self.learners().filter(|it| it.is_good());
        let coming = coming.filter(|it| self.displaced_by(&it.tenure).next().is_some()).count();
        let is_due = |it: &&Candidate| {
            staying < wanted
                || it.tenure.served.is_none() && self.displaced_by(&it.tenure).count() > coming
        };
        let crowding = |zone: &str| {
            let young = self.seats.iter().filter(|it| it.is_good() && self.is_young(&it.tenure));
            young.filter(|seat| seat.zone.as_deref() == Some(zone)).count()
        };
        let due = self.candidates.iter().filter(|it| !it.is_blocked).filter(is_due);
        let best = due.min_by_key(|it| {
            (it.tenure.is_restarted, it.tenure.served.is_some(), crowding(&it.zone), it.tenure.age)
        })?;
        Some((RoleChange::Admit(best.id), "it has to take a vote"))
    }

    /// Gives a vote to a replica that will outlast the voter.
    pub(super) fn renew_voter(&self) -> Option<Decision> {
        (self.voters().count() == self.wish.voters).then_some(())?;
        let proven = self.voters().filter(|it| self.is_reliable(it)).count();
        let pairs = self.learners().filter(|seat| seat.is_ready()).filter_map(|learner| {
            let order = |it: &&Seat| (self.seniority(it), it.zone == learner.zone, !it.is_leader);
            let voter = self.displaced_by(&learner.tenure).max_by_key(order)?;
            // A voter that cannot become ready would never be proven.
            let is_safe = self.is_reliable(learner)
                || voter.tenure.served.is_none()
                || !self.is_reliable(voter) && proven > self.wish.voters / 2
                || proven > self.wish.voters / 2 + 1;
            is_safe.then_some((learner, voter))
        });
        let (learner, voter) = pairs.min_by_key(|(learner, _)| learner.tenure.age)?;
        let change = match self.best_leader().filter(|_| voter.is_leader) {
            Some(other) => RoleChange::Transfer(other.id),
            None => exchange(learner, voter),
        };
        let is_restarted = voter.tenure.is_restarted;
        Some((
            change,
            if is_restarted {
                "the voter has restarted"
            } else {
                "older replicas are stopped first"
            },
        ))
    }

    /// Returns the voters whose votes a replica should take.
    pub(super) fn displaced_by(&self, tenure: &Tenure) -> impl Iterator<Item = &Seat> {
        self.voters().filter(|seat| {
            let has_crashed = seat.tenure.is_restarted && self.is_young(&seat.tenure);
            seat.is_ready()
                && seat.tenure.precedes(tenure)
                && (self.is_young(tenure) || has_crashed)
        })
    }

    /// Returns whether votes follow the ages at present, and not zones or ordinals.
    pub(super) fn is_rolling(&self) -> bool {
        self.seats.iter().any(|seat| seat.is_good() && self.is_young(&seat.tenure))
    }

    /// Orders voters from the one that the platform stops last.
    pub(super) fn seniority(&self, seat: &Seat) -> Option<(bool, usize)> {
        let later = self.voters().filter(|it| seat.tenure.precedes(&it.tenure));
        let count = if self.is_young(&seat.tenure) { later.count() } else { usize::MAX };
        self.is_rolling().then_some((seat.tenure.is_restarted, count))
    }

    /// Returns whether a member is of no more use, although it would be awaited with a volume.
    pub(super) fn has_ended(&self, seat: &Seat) -> bool {
        self.wish.final_stops.is_some()
            && (seat.absent >= Some(SILENCE_MAX) || seat.is_leaving && !seat.is_voter)
    }

    /// Returns how long a learner may be absent.
    pub(super) fn forget_after(&self, seat: &Seat) -> Duration {
        match self.wish.final_stops {
            // It may hold the cluster version below that of the final backup.
            Some(_) if seat.is_leaving || !self.quorum_stays() => CLOSED_WITHIN,
            Some(_) => self.wish.replace_after,
            None => self.wish.forget_after,
        }
    }

    /// Returns the number of stand-bys, with the former voters that may have to vote again.
    pub(super) fn standbys_kept(&self) -> usize {
        let is_new = self.voters().any(|seat| self.is_young(&seat.tenure));
        self.wish.standbys.max(if is_new { self.wish.voters } else { 0 })
    }

    /// Returns whether the voters are fewer or worse than they are about to be.
    fn is_improving(&self) -> bool {
        let wanted = self.wish.final_stops.map_or(self.wish.voters, |stops| stops.voters);
        let is_coming = |it: &Seat| it.is_good() && !it.is_ready();
        let lacks = self.voters().filter(|seat| seat.is_good()).count() < wanted;
        let recruits = !self.candidates.is_empty()
            && self.seats.iter().filter(|it| it.is_good()).count() < wanted;
        let is_changing =
            self.voters().count() != self.wish.voters || !self.voters().all(Seat::is_good);
        self.voters().any(is_coming)
            || self.voters().count() > self.wish.voters
            || is_changing && self.has_successor()
            || lacks && (self.learners().any(is_coming) || recruits)
    }

    /// Returns whether the readiness of one member may have doomed another one.
    fn expects_stop(&self) -> bool {
        let good = || self.seats.iter().filter(|seat| seat.is_good());
        let mut young = good().filter(|seat| self.is_young(&seat.tenure));
        young.any(|new| {
            good().any(|old| {
                old.tenure.precedes(&new.tenure)
                    || new.tenure.is_restarted && !old.tenure.is_restarted
            })
        })
    }

    fn has_successor(&self) -> bool {
        self.learners().any(Seat::is_good) || !self.candidates.is_empty()
    }

    fn quorum_stays(&self) -> bool {
        self.voters().filter(|it| it.is_alive() && !it.is_leaving).count()
            > self.voters().count() / 2
    }

    fn is_young(&self, tenure: &Tenure) -> bool {
        self.wish.final_stops.is_some_and(|stops| tenure.served < Some(stops.grace_period * 2))
    }
}

/// The absence of a member counts from an election timeout of silence.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// The time within which a member that may stop has finished its requests.
const CLOSED_WITHIN: Duration = Duration::from_secs(3);
/// The age in a report is too low by the time of its way.
const AGE_ERROR_MAX: Duration = Duration::from_secs(1);
