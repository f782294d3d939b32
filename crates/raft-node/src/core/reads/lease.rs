//! Lease reads: a leader that a quorum has confirmed recently serves reads without asking again
//! (Raft thesis, section 6.4.1).
//!
//! **What followers guarantee.** After it receives a heartbeat of its leader, a member grants no
//! vote and no pre-vote for one election timeout by its own clock, and starts no election earlier
//! (it counts whole ticks, so up to one tick is missing). The `raft` crate ensures that itself as
//! long as it knows a leader, but it forgets the leader after a restart and when any message of a
//! higher term arrives. So the guarantee is kept here. A member that is opened with a term on its
//! disk cannot know what it guaranteed before, so it waits for a full election timeout.
//!
//! **What leaders conclude.** Once a quorum has acknowledged a round of heartbeats, all of its
//! members received them after they were sent. Every later quorum shares a member with that one, so
//! no other leader is elected before the first of these members has counted an election timeout.
//! The leader's lease is half of one, less a tick, from the moment of *sending*. So the lease ends
//! first as long as no member's clock runs twice as fast as another's, or faster. During the lease
//! no other member can have committed anything, so the leader's commit index is the newest there
//! is.
//!
//! **The exception.** A leadership transfer lets its target be elected despite these guarantees,
//! and the message that starts the election may arrive late. A leader that has begun a transfer
//! serves no lease reads for the rest of its term. That message is valid in one term only: one from
//! an older term cannot depose a leader.
//!
//! **Pauses.** The clock is read after the read request arrived, and the commit index is taken
//! after that. If the leader pauses in between, the index is still correct for the moment of the
//! check, and that moment lies between the call and the response.
//!
//! **Callers** check the lease themselves while the leader has applied all that is committed. They
//! read its published end first, and the clock after that.
//!
//! Stale reads are possible if a clock stops while others run, if clock rates differ too much, or
//! if members have different election timeouts.

#[cfg(feature = "mutants")]
mod mutations;

use std::time::Duration;

use quorate_types::Instant;
use raft::eraftpb::{Message, MessageType};

use crate::core::Core;
use crate::core::config::Tuning;

/// What this member guaranteed as a follower, and what keeps it from lease reads as a leader.
pub(crate) struct LeaderLease {
    /// This member grants no vote before this time, unless leadership is being transferred.
    promised_until: Instant,
    /// The last term in which this member began a leadership transfer.
    transferred_in: u64,
}

impl LeaderLease {
    /// Creates the state. `promises` says whether an earlier incarnation of this member may have
    /// acknowledged a leader.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M112))]
    pub(crate) fn new(promises: bool, now: Instant, tuning: &Tuning) -> Self {
        let owed = if promises { tuning.election_time() } else { Duration::ZERO };
        let promised_until = now + owed;
        Self { promised_until, transferred_in: 0 }
    }

    /// Notes that this member has begun a leadership transfer in `term`.
    pub(crate) fn note_transfer(&mut self, term: u64) {
        self.transferred_in = term;
    }
}

impl<T, R> Core<T, R> {
    /// Whether this leader's lease is valid, so that it may serve reads without asking its
    /// followers.
    pub(in crate::core) fn may_read_by_clock(&self, now: Instant) -> bool {
        self.lease_end().is_some_and(|end| now < end)
    }

    /// Returns when this leader's lease ends, if it has had one.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M93, M91))]
    pub(in crate::core) fn lease_end(&self) -> Option<Instant> {
        let raft = &self.raw.raft;
        let transferred = self.promises.transferred_in == raft.term;
        if !self.leads() || !raft.commit_to_current_term() || transferred {
            return None;
        }
        let length = self.tuning.clock_read_time();
        self.reads.last_confirmed().map(|sent| sent + length)
    }

    /// Renews the guarantee when this member, now a follower, acknowledges its leader.
    pub(in crate::core) fn promise(&mut self, now: Instant) {
        self.promises.promised_until = now + self.tuning.election_time();
    }

    /// Whether a message requests a vote that this member must not grant yet.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M92))]
    pub(in crate::core) fn promised_against(&self, message: &Message, now: Instant) -> bool {
        let asks = [MessageType::MsgRequestVote, MessageType::MsgRequestPreVote];
        let promised = now < self.promises.promised_until;
        promised
            && asks.contains(&message.get_msg_type())
            && message.term >= self.raw.raft.term
            && message.context != raft::CAMPAIGN_TRANSFER
    }
}

impl Tuning {
    /// Returns the election timeout in whole ticks, as the `raft` crate counts it.
    fn election_time(&self) -> Duration {
        self.tick() * u32::try_from(self.election_ticks()).unwrap_or(u32::MAX)
    }

    /// Returns the length of the leader lease, counted from when the acknowledged heartbeats were
    /// sent.
    pub(crate) fn clock_read_time(&self) -> Duration {
        (self.election_time() - self.tick()) / CLOCK_RATES_RATIO
    }
}

/// The safety margin for clocks: the lease is safe as long as no member's clock runs this many
/// times as fast as another's, or faster.
const CLOCK_RATES_RATIO: u32 = 2;
