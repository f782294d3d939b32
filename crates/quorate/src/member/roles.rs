//! The roles of members: one function decides the next change from the members, their liveness and
//! the wish. Replicas use all of it; a fixed cluster only promotes and replaces.

pub(crate) mod final_stops;
mod plans;
mod proofs;
#[cfg(test)]
mod tests;

use std::time::Duration;

use quorate_kv_api::{Limits, Member};
use quorate_types::MemberId;

use self::final_stops::{FinalStops, Tenure};
use crate::client::liveness::Liveness;

/// The roles that a cluster should have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Wish {
    /// The number of voters.
    pub(crate) voters: usize,
    /// The number of learners that stand by.
    pub(crate) standbys: usize,
    /// The zone in which the leader should be.
    pub(crate) leader_zone: Option<String>,
    /// How long a member may be absent until another replica gets its role.
    pub(crate) replace_after: Duration,
    /// How long a learner may be absent until it is removed.
    pub(crate) forget_after: Duration,
    /// Whether the platform removes the replicas with the last names first.
    pub(crate) has_ordinals: bool,
    /// `None` if replicas return with their volumes.
    pub(crate) final_stops: Option<FinalStops>,
}

/// A member as its leader sees it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seat {
    pub(crate) id: u64,
    pub(crate) name: String,
    /// `None` unless its replica has lately reported to this leader.
    pub(crate) zone: Option<String>,
    pub(crate) is_voter: bool,
    pub(crate) is_leader: bool,
    /// The voter that is removed when it is promoted; 0 for none.
    pub(crate) replaces: u64,
    /// For how long no replica has heard it; `None` while the leader hears it.
    pub(crate) absent: Option<Duration>,
    /// Whether the leader is too new to know that it runs: the former one may have let it stop.
    pub(crate) is_unconfirmed: bool,
    /// Whether it is absent, and its replica has come back without its data.
    pub(crate) is_superseded: bool,
    /// Whether a candidate has its address.
    pub(crate) is_in_the_way: bool,
    /// Whether it runs at another address than the recorded one.
    pub(crate) has_moved: bool,
    pub(crate) is_caught_up: bool,
    /// Whether it has been catching up for longer than a member may be absent.
    pub(crate) is_slow: bool,
    /// For how long its disk has been full or stuck, while that of another member works.
    pub(crate) impaired: Option<Duration>,
    pub(crate) is_leaving: bool,
    /// Whether its grace period is about to end.
    pub(crate) is_late: bool,
    pub(crate) tenure: Tenure,
    /// Whether no request of its replica goes through it.
    pub(crate) is_detached: bool,
}

/// A replica without data that could become a member.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) zone: String,
    /// Whether a member still has its address.
    pub(crate) is_blocked: bool,
    pub(crate) tenure: Tenure,
}

/// A step towards the wish.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RoleChange {
    /// Adds a candidate as a learner.
    Admit(u64),
    Promote(u64),
    Demote(u64),
    Swap {
        learner: u64,
        voter: u64,
    },
    /// Asks a learner to send its requests elsewhere, so that it can be removed.
    Detach(u64),
    /// Records the present address of a member.
    Move(u64),
    Remove(u64),
    Transfer(u64),
}

/// A change and its reason.
pub(crate) type Decision = (RoleChange, &'static str);

/// All that a decision depends on.
pub(crate) struct Situation<'a> {
    pub(crate) seats: &'a [Seat],
    pub(crate) candidates: &'a [Candidate],
    pub(crate) wish: &'a Wish,
    /// Whether the leader would know by now of further candidates, or of a lower wish.
    pub(crate) is_informed: bool,
    /// Whether a shutdown, or the leader, is so new that reports may still be on their way.
    pub(crate) is_new: bool,
}

/// Returns the next change of a fixed cluster that should have so many `voters`. A member is
/// replaced only if its absence is [`Duration::MAX`], and none is forgotten.
pub(crate) fn next_fixed_change(seats: &[Seat], voters: usize) -> Option<RoleChange> {
    let replace_after = Duration::MAX;
    let standbys = Limits::MEMBERS_MAX;
    let wish = Wish {
        voters,
        standbys,
        leader_zone: None,
        replace_after,
        forget_after: replace_after,
        has_ordinals: false,
        final_stops: None,
    };
    let situation =
        Situation { seats, candidates: &[], wish: &wish, is_informed: true, is_new: false };
    situation.next_change().map(|(change, _)| change)
}

impl Seat {
    /// Describes a member of a fixed cluster, which has only just become absent if it is.
    pub(crate) fn of(member: &Member, health: &Liveness<'_>) -> Self {
        let is_alive = MemberId::from_u64(member.id).is_some_and(|id| health.is_alive(id));
        Self {
            id: member.id,
            zone: Some(String::new()),
            is_voter: !member.is_learner,
            replaces: member.replaces,
            absent: (!is_alive).then_some(Duration::ZERO),
            is_caught_up: health.check_caught_up(member).is_ok(),
            ..Self::default()
        }
    }

    fn is_alive(&self) -> bool {
        self.absent.is_none()
    }

    /// Returns whether it runs well and will go on running.
    fn is_good(&self) -> bool {
        self.is_alive() && !self.is_leaving && self.impaired.is_none()
    }

    /// Returns whether it could take a vote or the leadership now.
    fn is_ready(&self) -> bool {
        self.is_good() && self.is_caught_up && self.zone.is_some()
    }
}

impl Situation<'_> {
    /// Returns the next change, if there is a safe one. After it, a quorum of the voters is alive.
    pub(crate) fn next_change(&self) -> Option<Decision> {
        self.wanted_changes().find(|(change, _)| !self.is_premature(*change))
    }

    /// Returns the changes that leave a living quorum, from the most urgent one.
    fn wanted_changes(&self) -> impl Iterator<Item = Decision> {
        let steps = [
            Self::hand_over,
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
            Self::forget,
            Self::reduce_standbys,
        ];
        let decisions = steps.into_iter().filter_map(|step| step(self));
        decisions.filter(|(change, _)| self.keeps_quorum(*change))
    }

    /// Returns whether a member that is shutting down may stop now.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M411))]
    pub(crate) fn may_stop(&self, seat: &Seat) -> bool {
        if self.wish.final_stops.is_some() {
            return !seat.is_voter;
        }
        let keeps_quorum = self.has_quorum_without(seat, Seat::is_ready);
        let has_help =
            self.learners().any(Seat::is_good) || !self.candidates.is_empty() || !self.is_informed;
        let can_transfer = seat.is_leader && self.voters().any(Seat::is_ready);
        let can_swap = self.best_learner().is_some_and(|learner| {
            self.keeps_quorum(RoleChange::Swap { learner: learner.id, voter: seat.id })
        });
        // A new leader does not know yet whether a stand-by is ready.
        let can_swap = can_swap
            || self.learners().any(|it| it.is_good() && it.is_unconfirmed)
            || self.is_new && self.learners().any(|it| it.is_good() || it.is_unconfirmed);
        !seat.is_voter || !can_transfer && !can_swap && (keeps_quorum || !has_help)
    }

    /// Returns whether a quorum runs without a member, even if only until its own shutdown ends.
    pub(crate) fn runs_without(&self, seat: &Seat) -> bool {
        self.has_quorum_without(seat, Seat::is_alive)
    }

    fn has_quorum_without(&self, seat: &Seat, counts: fn(&Seat) -> bool) -> bool {
        self.voters().filter(|it| it.id != seat.id && counts(it)).count()
            > self.voters().count() / 2
    }

    /// Returns whether another replica has to fetch the data.
    pub(crate) fn needs_member(&self) -> bool {
        let present = self.seats.iter().filter(|seat| !self.is_gone(seat)).count();
        let is_urgent = self.voters().count() < self.wish.voters
            || self
                .voters()
                .any(|it| self.is_gone(it) || it.is_leaving && !self.is_new && !self.may_stop(it));
        let is_wanted = present < self.wish.voters + self.wish.standbys
            || is_urgent && !self.learners().any(|seat| seat.is_good() && !seat.is_slow);
        is_wanted && self.seats.len() < Limits::MEMBERS_MAX
    }

    /// Returns whether a candidate should wait before it counts as ready, because a platform stops
    /// the next replica then.
    pub(crate) fn is_rebuilding(&self) -> bool {
        self.needs_member()
            || self.voters().count() < self.wish.voters
            || self.voters().any(|seat| self.is_gone(seat))
    }

    fn hand_over(&self) -> Option<Decision> {
        let reason = match self.voters().find(|seat| seat.is_leader && !seat.is_good())? {
            leader if leader.is_leaving => "the leader is shutting down",
            _ => "the leader's disk is full or stuck",
        };
        Some((RoleChange::Transfer(self.best_leader()?.id), reason))
    }

    fn follow_move(&self) -> Option<Decision> {
        let seat = self.seats.iter().find(|seat| seat.has_moved)?;
        Some((RoleChange::Move(seat.id), "the member has a new address"))
    }

    fn reduce_voters(&self) -> Option<Decision> {
        let reason = "there are more voters than wanted";
        let is_spare = |seat: &Seat| !self.is_premature(RoleChange::Demote(seat.id));
        let worst = self.voters().max_by_key(|seat| (is_spare(seat), self.voter_cost(seat)))?;
        match worst.is_leader {
            _ if self.voters().count() <= self.wish.voters => None,
            true => Some((RoleChange::Transfer(self.best_leader()?.id), reason)),
            false => Some((RoleChange::Demote(worst.id), reason)),
        }
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M154))]
    fn add_voter(&self) -> Option<Decision> {
        let is_safe = |seat: &&Seat| self.keeps_quorum(RoleChange::Promote(seat.id));
        let ready = self.learners().filter(|seat| seat.is_ready()).filter(is_safe);
        let best = ready.min_by_key(|seat| self.learner_cost(seat));
        let learner = best.filter(|_| self.voters().count() < self.wish.voters)?;
        Some((RoleChange::Promote(learner.id), "there are fewer voters than wanted"))
    }

    fn replace_voter(&self) -> Option<Decision> {
        let learner = self.best_learner()?;
        // While a voter waits to stop, an absent one is replaced at once.
        let is_pressed = self.voters().any(|seat| seat.is_alive() && seat.is_leaving);
        let is_due = |seat: &&Seat| {
            self.is_gone(seat)
                || seat.impaired.is_some()
                || if seat.is_alive() { seat.is_leaving } else { is_pressed }
        };
        let due = self.voters().filter(is_due);
        let voter =
            due.max_by_key(|seat| (self.is_gone(seat), seat.is_alive(), !seat.is_leader))?;
        let reason = match voter.absent {
            _ if voter.impaired.is_some() => "the voter's disk is full or stuck",
            None => "the voter is shutting down",
            Some(_) if voter.is_superseded => "the voter has lost its data",
            Some(_) => "the voter is absent",
        };
        Some((exchange(learner, voter), reason))
    }

    fn make_room(&self) -> Option<Decision> {
        let is_full = self.seats.len() >= Limits::MEMBERS_MAX && !self.candidates.is_empty();
        let is_due = |seat: &&Seat| match seat.is_voter {
            true => seat.is_superseded && seat.is_in_the_way,
            false => seat.is_superseded || is_full && self.is_gone(seat),
        };
        let seat = self.seats.iter().find(is_due)?;
        Some((RoleChange::Remove(seat.id), "another replica needs the member's room"))
    }

    fn recruit(&self) -> Option<Decision> {
        // One replica at a time fetches the data, and a second one if that may never finish.
        let fetching = || self.learners().filter(|seat| seat.is_good() && !seat.is_caught_up);
        let is_busy = fetching().any(|seat| !seat.is_slow) || fetching().count() > 1;
        let free = self.candidates.iter().filter(|it| !it.is_blocked && !is_busy);
        let cost = |it: &Candidate| (self.vote_cost(&it.zone), self.member_count(&it.zone));
        let best = free.min_by_key(|it| (cost(it), rank(&it.name)))?;
        if self.needs_member() {
            return Some((RoleChange::Admit(best.id), "fewer replicas than wanted hold the data"));
        }
        let is_new =
            !self.learners().any(|it| it.is_good() && it.zone.as_ref() == Some(&best.zone));
        let is_better = is_new && self.crowded_voter(&best.zone).is_some();
        (is_better && self.seats.len() < Limits::MEMBERS_MAX)
            .then_some((RoleChange::Admit(best.id), "its zone should have a voter"))
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M412))]
    fn spread_voters(&self) -> Option<Decision> {
        let learner = self.best_learner()?;
        let voter = self.crowded_voter(learner.zone.as_ref()?)?;
        Some((exchange(learner, voter), "the voters are not spread over the zones"))
    }

    fn prefer_zone(&self) -> Option<Decision> {
        let is_preferred = |seat: &Seat| seat.zone.is_some() && seat.zone == self.wish.leader_zone;
        self.voters().find(|seat| seat.is_leader && !is_preferred(seat) && !self.is_rolling())?;
        let best = self.best_leader().filter(|seat| is_preferred(seat))?;
        Some((RoleChange::Transfer(best.id), "the leader is not in the preferred zone"))
    }

    /// Moves a vote to a lower ordinal, unless that is worse for the zones. A platform that scales
    /// to zero and back with fewer replicas then still has the voters.
    fn return_vote(&self) -> Option<Decision> {
        let reason = "a lower ordinal should vote";
        let gives_way = |name: &str, zone: &str| {
            let suits = |it: &&Seat| {
                it.zone.as_deref() == Some(zone) || self.crowding(it) > self.vote_cost(zone)
            };
            let last = self.voters().filter(suits).max_by_key(|it| rank(&it.name));
            last.filter(|it| rank(name) < rank(&it.name))
        };
        (self.wish.has_ordinals && self.is_calm() && !self.is_rolling()).then_some(())?;
        let ready = self.learners().filter(|it| it.is_ready());
        let pairs = ready.filter_map(|it| Some((it, gives_way(&it.name, it.zone.as_ref()?)?)));
        if let Some((learner, voter)) = pairs.min_by_key(|(it, _)| rank(&it.name)) {
            return Some((exchange(learner, voter), reason));
        }
        // A stand-by that is being restarted may take the vote, and then no data have to move.
        let is_busy = self.learners().any(|it| !self.is_gone(it) && !it.is_ready())
            || self.seats.len() >= Limits::MEMBERS_MAX;
        let free = self
            .candidates
            .iter()
            .filter(|it| !it.is_blocked && !is_busy && gives_way(&it.name, &it.zone).is_some());
        Some((RoleChange::Admit(free.min_by_key(|it| rank(&it.name))?.id), reason))
    }

    fn forget(&self) -> Option<Decision> {
        let is_due = |seat: &&Seat| seat.absent.is_some_and(|it| it >= self.forget_after(seat));
        Some((RoleChange::Remove(self.learners().find(is_due)?.id), "the member has stayed away"))
    }

    fn reduce_standbys(&self) -> Option<Decision> {
        let ready = || self.learners().filter(|seat| seat.is_ready());
        if !self.is_calm() || ready().count() <= self.standbys_kept() {
            return None;
        }
        let crowding = |seat: &Seat| seat.zone.as_ref().map(|zone| self.member_count(zone));
        let seat = ready()
            .filter(|seat| self.displaced_by(&seat.tenure).next().is_none())
            .max_by_key(|seat| (seat.is_detached, crowding(seat), rank(&seat.name)))?;
        let change = if seat.is_detached { RoleChange::Remove } else { RoleChange::Detach };
        Some((change(seat.id), "there are more stand-bys than wanted"))
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M416))]
    fn keeps_quorum(&self, change: RoleChange) -> bool {
        self.has_quorum_after(change, |it| it.is_alive() && !it.is_unconfirmed)
    }

    /// Returns whether a quorum of the voters `counts` after a change of the votes.
    fn has_quorum_after(&self, change: RoleChange, counts: impl Fn(&Seat) -> bool) -> bool {
        let (added, removed) = match change {
            RoleChange::Promote(id) => {
                (id, self.learners().find(|it| it.id == id).map_or(0, |it| it.replaces))
            }
            RoleChange::Demote(id) | RoleChange::Remove(id) => (0, id),
            RoleChange::Swap { learner, voter } => (learner, voter),
            _ => return true,
        };
        let votes = |seat: &&Seat| seat.id == added || seat.is_voter && seat.id != removed;
        let voters = || self.seats.iter().filter(votes);
        voters().filter(|it| counts(it)).count() > voters().count() / 2
    }

    /// Returns whether the wanted number of voters runs, and all zones of voters are known.
    fn is_calm(&self) -> bool {
        self.voters().count() == self.wish.voters && self.voters().all(Seat::is_ready)
    }

    fn is_gone(&self, seat: &Seat) -> bool {
        let useless = seat.absent.max(seat.impaired);
        seat.is_superseded
            || self.has_ended(seat)
            || useless.is_some_and(|time| time >= self.wish.replace_after)
    }

    /// Returns the voter whose vote would be better in `zone`.
    fn crowded_voter(&self, zone: &str) -> Option<&Seat> {
        let worst =
            self.voters().max_by_key(|it| (self.crowding(it), !it.is_leader, rank(&it.name)));
        let gains = |seat: &&Seat| self.crowding(seat) > self.vote_cost(zone) + 1;
        worst.filter(gains).filter(|_| self.is_calm() && !self.is_rolling())
    }

    fn best_learner(&self) -> Option<&Seat> {
        self.learners().filter(|seat| seat.is_ready()).min_by_key(|seat| self.learner_cost(seat))
    }

    /// Orders learners from the one that should vote first.
    fn learner_cost<'s>(&self, seat: &'s Seat) -> impl Ord + use<'s> {
        let zone_cost = seat.zone.as_ref().map(|zone| self.vote_cost(zone));
        (self.is_on_probation(seat), self.risk(seat), zone_cost, rank(&seat.name))
    }

    fn best_leader(&self) -> Option<&Seat> {
        let ready = self.voters().filter(|seat| seat.is_ready() && !seat.is_leader);
        ready.min_by_key(|seat| {
            (self.risk(seat), seat.zone != self.wish.leader_zone, self.voter_cost(seat))
        })
    }

    /// Orders voters from the one to keep to the one to do without.
    fn voter_cost<'s>(&self, seat: &'s Seat) -> impl Ord + use<'s> {
        let state = (self.is_gone(seat), !seat.is_alive(), !seat.is_good());
        (state, self.seniority(seat), self.crowding(seat), rank(&seat.name))
    }

    /// Returns the number of voters in the zone of a voter; less for the preferred zone's only one.
    fn crowding(&self, seat: &Seat) -> i64 {
        let count = self.voters().filter(|it| it.zone == seat.zone).count() as i64;
        let is_preferred = seat.zone.is_some() && seat.zone == self.wish.leader_zone;
        if is_preferred && count == 1 { -1 } else { count }
    }

    /// Returns the number of good voters in a zone; less if the preferred zone has none.
    fn vote_cost(&self, zone: &str) -> i64 {
        let is_there = |seat: &&Seat| seat.is_good() && seat.zone.as_deref() == Some(zone);
        match self.voters().filter(is_there).count() {
            0 if self.wish.leader_zone.as_deref() == Some(zone) => -2,
            count => count as i64,
        }
    }

    fn member_count(&self, zone: &str) -> usize {
        self.seats.iter().filter(|it| it.is_good() && it.zone.as_deref() == Some(zone)).count()
    }

    fn voters(&self) -> impl Iterator<Item = &Seat> {
        self.seats.iter().filter(|seat| seat.is_voter)
    }

    fn learners(&self) -> impl Iterator<Item = &Seat> {
        self.seats.iter().filter(|seat| !seat.is_voter)
    }
}

/// Gives a learner the vote of a voter. A leader keeps its vote until another one leads.
fn exchange(learner: &Seat, voter: &Seat) -> RoleChange {
    match voter.is_leader {
        true => RoleChange::Promote(learner.id),
        false => RoleChange::Swap { learner: learner.id, voter: voter.id },
    }
}

/// Orders names as their numbers: `shop-9` before `shop-10`. Platforms remove the last ones first.
pub(crate) fn rank(name: &str) -> (usize, &str) {
    (name.len(), name)
}
