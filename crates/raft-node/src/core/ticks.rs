//! Time in the core: Raft's logical clock, and the deadlines of callers.

use quorate_types::Instant;

use super::{Core, ProposeError};

impl<T, R> Core<T, R> {
    /// Advances Raft's logical clock to `now`. After a long pause it catches up on at most one
    /// election timeout.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M77))]
    pub(super) fn advance_clock(&mut self, now: Instant) {
        let mut budget = self.tuning.election_ticks();
        while self.next_tick <= now && budget > 0 {
            // While the state is being replaced this member handles no messages, and it must not
            // start an election: the crate would look for unapplied entries before the start of the
            // log.
            let waits = self.would_lead_too_early() || self.awaits_votes(self.next_tick);
            if !self.appends.replacing() && !waits {
                self.tick();
                self.after_raft();
            }
            self.next_tick += self.tuning.tick();
            budget -= 1;
        }
        if self.next_tick <= now {
            self.next_tick = now + self.tuning.tick();
        }
    }

    /// Returns when to poll again: at the first relevant tick or the first deadline of a caller.
    pub(super) fn next_deadline(&self, now: Instant) -> Instant {
        let raft = &self.raw.raft;
        let ticks = if self.leads() {
            let heartbeat = raft.heartbeat_timeout().saturating_sub(raft.heartbeat_elapsed());
            heartbeat.min(raft.election_timeout().saturating_sub(raft.election_elapsed))
        } else {
            raft.randomized_election_timeout().saturating_sub(raft.election_elapsed)
        };
        let ticks = u32::try_from(ticks.max(1) - 1).unwrap_or(u32::MAX);
        let mut deadline = self.next_tick + self.tuning.tick() * ticks;
        let others =
            [self.proposals.next_deadline(), self.reads.next_deadline(), self.copies.deadline()];
        deadline = others
            .into_iter()
            .chain([self.repairs.deadline(), self.early.deadline(now), self.batching.deadline(now)])
            .flatten()
            .fold(deadline, Instant::min);
        if !self.leads() && self.proposals.has_sent() {
            deadline = deadline.min(self.next_resend);
        }
        if let Some(sent) = self.reads.request_sent() {
            deadline = deadline.min(sent + self.tuning.heartbeat_interval);
        }
        deadline.max(now)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        for (ticket, error) in self.proposals.expire(now) {
            self.outputs.responses.push((ticket, Err(error)));
        }
        for ticket in self.reads.expire(now) {
            self.outputs.responses.push((ticket, Err(ProposeError::TimedOut)));
        }
    }

    /// Replaces the election timeout that the crate drew from its own generator; see
    /// [`raft_config`](super::raft_config).
    pub(super) fn draw_election_timeout(&mut self) {
        let base = self.tuning.election_ticks();
        let extra = self.random.below(base as u64) as usize;
        self.raw.raft.set_randomized_election_timeout(base + extra);
    }
}
