//! Manual control of the event loop.

use std::time::Duration;

use quorate::Error;
use quorate_kv_api::Response;
use quorate_raft_node::core::Probe;
use quorate_types::Instant;

use super::World;
use super::actors::result_of;
use crate::member::Ticket;
use crate::oracle::history::{Call, CallEnd};
use crate::plan::{CutMode, Fault};
use crate::violation::Violation;

impl World<'_> {
    pub(crate) fn nodes(&self) -> usize {
        self.plan.members
    }

    /// Returns when the next event is due.
    pub(crate) fn next_at(&self) -> Option<Instant> {
        self.queue.next_at()
    }

    /// Lets time pass without events.
    pub(crate) fn advance_to(&mut self, at: Instant) {
        assert!(self.next_at().is_none_or(|next| next > at), "there is an event before {at:?}");
        self.now = self.now.max(at);
    }

    pub(crate) fn probe(&self, slot: usize) -> Option<Probe> {
        Some(self.members[slot].running.as_ref()?.core.probe())
    }

    pub(crate) fn call_by_hand(
        &mut self,
        slot: usize,
        call: Call,
        timeout: Duration,
    ) -> Result<Ticket, Violation> {
        self.call_of_actor(slot, call, timeout)
    }

    /// Returns the outcome of a call; `None` while it is open.
    pub(crate) fn outcome(&self, ticket: Ticket) -> Option<Result<Response, Error>> {
        match self.history.get(ticket)?.ending()? {
            CallEnd::Failed => Some(Err(Error::TimedOut)),
            CallEnd::Unknown => Some(Err(Error::OutcomeUnknown)),
            CallEnd::Lost => Some(Err(Error::ResponseLost)),
            reported => Some(result_of(Some(reported))),
        }
    }

    pub(crate) fn cut_link(&mut self, from: usize, to: usize, mode: CutMode) {
        self.links.cut(from, to, mode);
    }

    pub(crate) fn mend_link(&mut self, from: usize, to: usize, mode: CutMode) {
        self.mend(BY_HAND, from, to, mode);
    }

    pub(crate) fn begin_fault(&mut self, fault: &Fault) -> Result<(), Violation> {
        self.inject(BY_HAND, fault)?;
        self.after_event();
        Ok(())
    }
}

/// Number of a fault that is not in the plan.
const BY_HAND: usize = usize::MAX;
