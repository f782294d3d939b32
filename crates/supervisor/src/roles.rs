//! The leader's rules about roles. Each is a function of one [`Situation`].
//!
//! | question | function | file |
//! |---|---|---|
//! | How many voters can there be now? | `feasible_wish` | `voter_count.rs` |
//! | Which role changes next? | `next_change` | `changes.rs`, `successors.rs`, `zones.rs` |
//! | Which changes are forbidden? | `keeps_living_quorum`, `ends_proven_quorum` | `quorum.rs` |
//! | May a starting replica get ready? | `holds_back`, `waits_for_other_proof` | `starts.rs` |
//! | May a stopping member end? | `may_stop` | `stops.rs` |
//! | Which of several members is chosen? | `best_learner`, `best_leader` | `preferences.rs` |
//!
//! `seat.rs` and `tenure.rs` define the words that the rules use. Replicas use all rules; a fixed
//! cluster only promotes and replaces.

#[cfg(test)]
mod cases;
mod changes;
#[cfg(test)]
mod exploration;
mod plans;
mod preferences;
mod quorum;
pub(crate) mod seat;
mod starts;
pub(crate) mod stops;
mod successors;
pub(crate) mod tenure;
pub(crate) mod voter_count;
mod zones;

use std::time::Duration;

use quorate_kv_api::Limits;

pub(crate) use self::quorum::is_quorum;
use self::seat::{Candidate, Seat};
use crate::deadlines::StopDeadlines;

/// The roles that a cluster should have.
///
/// The settings give one. Without volumes, `Situation::feasible_wish` derives a second one with
/// fewer voters and more stand-bys, and all other rules see only that.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wish {
    /// The number of voters.
    pub voters: usize,
    /// The number of learners that stand by.
    pub standbys: usize,
    /// The zone in which the leader should be.
    pub leader_zone: Option<String>,
    /// How long a member may be absent until another replica gets its role.
    pub replace_after: Duration,
    /// How long a learner may be absent until it is removed.
    pub forget_after: Duration,
    /// Whether the platform removes the replicas with the last names first.
    pub(crate) has_ordinals: bool,
    /// `None` if replicas return with their volumes.
    pub(crate) final_stops: Option<FinalStops>,
}

/// The part of a wish for replicas without volumes, which never return after a stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FinalStops {
    pub(crate) deadlines: StopDeadlines,
    /// The number of voters if there are enough replicas. [`Wish::voters`] is what is feasible now.
    pub(crate) voters_max: usize,
    /// Whether the quorum stays with the proven voters until new ones are proven.
    pub(crate) awaits_proof: bool,
}

/// A step towards the wish.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoleChange {
    /// Adds a candidate as a learner.
    Admit(u64),
    /// Gives a learner a further vote.
    Promote(u64),
    /// Makes a voter a learner.
    Demote(u64),
    /// Moves a vote in one change.
    Swap {
        /// It gets the vote.
        learner: u64,
        /// It becomes a learner.
        voter: u64,
    },
    /// Asks a learner to send its requests elsewhere, so that it can be removed.
    Detach(u64),
    /// Records the present address of a member.
    Move(u64),
    /// Removes a member.
    Remove(u64),
    /// Transfers the leadership to a voter.
    Transfer(u64),
}

/// A change, and its reason for the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Decision {
    pub(crate) change: RoleChange,
    pub(crate) reason: &'static str,
}

/// All that a decision about roles depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Situation<'a> {
    /// The members.
    pub(crate) seats: &'a [Seat],
    /// The replicas without data.
    pub(crate) candidates: &'a [Candidate],
    pub(crate) wish: &'a Wish,
    /// Whether the leader would know by now of further candidates, or of a lower wish.
    pub(crate) is_informed: bool,
    /// Whether a stop, or the leader, is so new that reports may still be on their way.
    pub(crate) awaits_reports: bool,
}

impl Default for Wish {
    /// Returns the defaults of the settings.
    fn default() -> Self {
        Self {
            voters: 3,
            standbys: 1,
            leader_zone: None,
            replace_after: Duration::from_secs(30),
            forget_after: Duration::from_mins(10),
            has_ordinals: false,
            final_stops: None,
        }
    }
}

/// Returns the next change of a fixed cluster that should have so many `voters`. A member is
/// replaced only if its absence is [`Duration::MAX`], and none is forgotten.
pub fn next_fixed_change(seats: &[Seat], voters: usize) -> Option<RoleChange> {
    let wish = Wish {
        voters,
        standbys: Limits::MEMBERS_MAX,
        replace_after: Duration::MAX,
        forget_after: Duration::MAX,
        ..Wish::default()
    };
    let situation =
        Situation { seats, candidates: &[], wish: &wish, is_informed: true, awaits_reports: false };
    situation.next_change().map(|decision| decision.change)
}

impl RoleChange {
    fn because(self, reason: &'static str) -> Decision {
        Decision { change: self, reason }
    }
}

impl Situation<'_> {
    fn voters(&self) -> impl Iterator<Item = &Seat> {
        self.seats.iter().filter(|seat| seat.is_voter)
    }

    fn learners(&self) -> impl Iterator<Item = &Seat> {
        self.seats.iter().filter(|seat| !seat.is_voter)
    }

    fn voter_count(&self) -> usize {
        self.voters().count()
    }

    fn seat(&self, id: u64) -> Option<&Seat> {
        self.seats.iter().find(|seat| seat.id == id)
    }

    /// Returns the candidates that can be admitted now.
    fn free_candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.candidates.iter().filter(|candidate| !candidate.is_blocked)
    }

    /// Returns whether the cluster can take a further member.
    fn has_room(&self) -> bool {
        self.seats.len() < Limits::MEMBERS_MAX
    }

    /// Returns whether a replica could take a vote, now or once it has fetched the data.
    fn has_successor(&self) -> bool {
        self.learners().any(Seat::is_healthy) || !self.candidates.is_empty()
    }

    /// Returns whether the wanted number of voters runs well, and all their zones are known.
    fn is_calm(&self) -> bool {
        self.voter_count() == self.wish.voters && self.voters().all(Seat::is_eligible)
    }

    /// Returns whether the leader no longer counts on a member.
    fn is_gone(&self, seat: &Seat) -> bool {
        let useless_for = seat.absent.max(seat.impaired);
        seat.is_superseded
            || self.has_ended(seat)
            || useless_for.is_some_and(|time| time >= self.wish.replace_after)
    }

    /// Returns the name of a member, for the log.
    pub(crate) fn name_of(&self, id: u64) -> &str {
        self.seat(id).map_or("", |seat| &seat.name)
    }
}

/// Gives a learner the vote of a voter. A leader keeps its vote until another member leads, so the
/// learner first gets a further one.
fn pass_vote(learner: &Seat, voter: &Seat) -> RoleChange {
    if voter.is_leader {
        RoleChange::Promote(learner.id)
    } else {
        RoleChange::Swap { learner: learner.id, voter: voter.id }
    }
}

/// Orders names as their numbers: `shop-9` before `shop-10`. Platforms remove the last ones first.
pub(crate) fn rank(name: &str) -> (usize, &str) {
    (name.len(), name)
}
