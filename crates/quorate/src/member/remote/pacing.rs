//! Which queries of a connection wait, so that the memory of their responses is bounded.

use std::collections::{BTreeSet, VecDeque};

use quorate_client::protocol::FrameQueue;
use quorate_kv_api::protocol::Query;
use quorate_kv_api::{OpRequest, RangeRequest};

use super::slots::SlotNumber;

/// When the response to a request takes memory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ResponseGrowth {
    /// It exists whether the request is polled or not.
    Anyway,
    AtOnce,
    /// It may grow with each poll.
    InSteps,
}

impl ResponseGrowth {
    pub(super) fn of(query: &Query) -> Self {
        let is_long =
            |it: &RangeRequest| !it.range_end.is_empty() && !it.count_only && it.limit != 1;
        let grows = match query {
            Query::Known(query) => return Self::of(query),
            Query::Range(read) => is_long(&read.range),
            Query::ReadTxn(txn) => [&txn.success, &txn.failure].into_iter().any(|ops| {
                match ops.first().and_then(|op| op.request.as_ref()) {
                    Some(OpRequest::Range(range)) if ops.len() == 1 => is_long(range),
                    _ => !ops.is_empty(),
                }
            }),
            Query::LeaseTimeToLive(request) => request.keys,
            query => matches!(query, Query::V2(_)),
        };
        if grows { Self::InSteps } else { Self::AtOnce }
    }
}

#[derive(Default)]
pub(super) struct QueryPacer {
    /// The queries that hold a part of their response.
    working: BTreeSet<SlotNumber>,
    /// Those that wait until the client has taken earlier replies.
    for_room: VecDeque<SlotNumber>,
    /// Those that also wait until few others are working.
    for_turn: VecDeque<SlotNumber>,
    is_turn_next: bool,
}

impl QueryPacer {
    pub(super) fn admits(
        &self,
        slot: SlotNumber,
        growth: ResponseGrowth,
        queue: &FrameQueue,
    ) -> bool {
        let has_turn = || self.working.len() < WORKING_MAX && self.for_turn.is_empty();
        growth == ResponseGrowth::Anyway
            || has_room(queue) && (!self.needs_turn(slot, growth) || has_turn())
    }

    pub(super) fn postpone(&mut self, slot: SlotNumber, growth: ResponseGrowth) {
        match self.needs_turn(slot, growth) {
            true => self.for_turn.push_back(slot),
            false => self.for_room.push_back(slot),
        }
    }

    fn needs_turn(&self, slot: SlotNumber, growth: ResponseGrowth) -> bool {
        growth == ResponseGrowth::InSteps && !self.working.contains(&slot)
    }

    /// Returns a postponed query that can go on. The two lists alternate.
    pub(super) fn resume(&mut self, queue: &FrameQueue) -> Option<SlotNumber> {
        if !has_room(queue) {
            return None;
        }
        let has_turn = self.working.len() < WORKING_MAX && !self.for_turn.is_empty();
        let takes_turn = has_turn && (self.is_turn_next || self.for_room.is_empty());
        self.is_turn_next = !takes_turn;
        if takes_turn { self.for_turn.pop_front() } else { self.for_room.pop_front() }
    }

    pub(super) fn set_working(&mut self, slot: SlotNumber, is_working: bool) {
        _ = if is_working { self.working.insert(slot) } else { self.working.remove(&slot) };
    }

    /// Forgets a postponed query.
    pub(super) fn cancel(&mut self, slot: SlotNumber) {
        self.for_room.retain(|other| *other != slot);
        self.for_turn.retain(|other| *other != slot);
    }
}

/// Returns whether few replies are unsent.
pub(super) fn has_room(queue: &FrameQueue) -> bool {
    queue.backlog() < QUERY_BACKLOG_MAX
}

const QUERY_BACKLOG_MAX: usize = 4 << 20;

/// All run on one thread, so more would only take memory. Several let short ranges pass long ones.
const WORKING_MAX: usize = 8;
