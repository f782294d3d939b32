//! The queue of all events of a run.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::core::{Fetch, SnapshotEnd};
use quorate_types::{Instant, LogPosition, MemberId};

use super::remote::RemoteEvent;
use crate::actors::remote::NO_MEMBER;
use crate::rng::{Purpose, rng};

/// An event. Members are given by their positions, incarnations by their numbers: events for an
/// earlier incarnation of a member are dropped.
#[derive(Debug)]
pub(crate) enum Event {
    /// A client makes a call.
    Operation(usize),
    /// A fault begins.
    Fault(usize),
    /// A fault with several steps continues or ends.
    FaultStep { fault: usize, step: usize },
    /// A pause or a stall of a member may be over.
    Resume(usize),
    /// A member loses power as part of a crash loop.
    LoopCrash { member: usize, incarnation: u64, down: Duration },
    /// A message arrives, in whatever incarnation the receiver is.
    Message { from: usize, to: usize, bytes: Bytes },
    /// A join request of a member arrives at another one; `to` is the intended receiver.
    Contact { from: usize, incarnation: u64, to: Option<MemberId>, slot: usize, request: Bytes },
    /// The response to a member's join request arrives.
    Response { member: usize, incarnation: u64, to: Option<MemberId>, reply: Bytes },
    /// A member's transport noticed losses.
    Unreachable { member: usize, peer: usize },
    /// A member's consensus thread reads its inbox.
    Wake { member: usize, incarnation: u64 },
    /// A timer of a member's consensus thread is due.
    Timer { member: usize, incarnation: u64 },
    /// A member's log thread has finished a group of writes.
    LogDone { member: usize, incarnation: u64 },
    /// A member's apply thread has finished a piece of work.
    ApplyDone { member: usize, incarnation: u64 },
    /// A member's flush thread has finished.
    FlushDone { member: usize, incarnation: u64, position: LogPosition, early: bool },
    /// A member's fetch thread has finished.
    FetchDone { member: usize, incarnation: u64, fetch: Fetch },
    /// A snapshot stream advances by one block.
    BulkStep(u64),
    /// A snapshot stream has made no progress since this step and reaches its timeout.
    BulkIdle { transfer: u64, step: u64 },
    /// A snapshot stream has ended for its sender.
    BulkEnd { member: usize, incarnation: u64, transfer: u64, end: SnapshotEnd },
    /// The receiver of a snapshot notices that the stream broke.
    BulkLost { member: usize, incarnation: u64, from: usize },
    /// A member is opened again.
    Restart { member: usize, incarnation: u64 },
    /// Faults are over: everything is healed.
    Heal,
    /// Checks whether the healed cluster has recovered.
    Progress,
    /// Checks whether a call that waits at a member can end.
    Parked { member: usize, incarnation: u64, ticket: usize },
    /// A background task of a member is due.
    Task { member: usize, incarnation: u64, number: u64 },
    /// A watcher continues, if this is still its step.
    Watcher { watcher: usize, step: u64 },
    /// A member runs its background maintenance.
    Chores { member: usize, incarnation: u64 },
    /// An actor gets its turn, if it is still in that wait. Its process is that of a member, and is
    /// paused with it.
    Turn { member: usize, actor: usize, number: u64 },
    /// An actor continues, if it is still stalled by this fault.
    StallEnd { member: usize, actor: usize, fault: usize },
    /// Pending membership changes continue as far as possible.
    Administrators,
    /// A remote client or its connection continues; `member` is the process in which it does.
    Remote { member: usize, event: RemoteEvent },
}

impl Event {
    /// Returns a number for the trace.
    pub(crate) fn kind(&self) -> u64 {
        match self {
            Self::Operation(_) => 1,
            Self::Fault(_) => 2,
            Self::FaultStep { .. } => 3,
            Self::Message { .. } => 4,
            Self::Unreachable { .. } => 5,
            Self::Wake { .. } => 6,
            Self::Timer { .. } => 7,
            Self::LogDone { .. } => 8,
            Self::ApplyDone { .. } => 9,
            Self::FlushDone { .. } => 10,
            Self::FetchDone { .. } => 11,
            Self::BulkStep(_) => 12,
            Self::BulkEnd { .. } => 13,
            Self::BulkLost { .. } => 24,
            Self::Restart { .. } => 14,
            Self::Heal => 15,
            Self::Progress => 16,
            Self::Resume(_) => 17,
            Self::LoopCrash { .. } => 18,
            Self::BulkIdle { .. } => 19,
            Self::Turn { .. } => 20,
            Self::StallEnd { .. } => 40,
            Self::Parked { .. } => 21,
            Self::Task { .. } => 22,
            Self::Watcher { .. } => 30,
            Self::Chores { .. } => 23,
            Self::Administrators => 24,
            Self::Contact { .. } => 25,
            Self::Response { .. } => 26,
            Self::Remote { .. } => 41,
        }
    }

    /// Returns the member that must run for this event, and its incarnation if that matters.
    pub(crate) fn member(&self) -> Option<(usize, Option<u64>)> {
        let member = match self {
            Self::Message { to, .. } => Some((*to, None)),
            Self::Contact { slot, .. } => Some((*slot, None)),
            Self::Turn { member, .. } | Self::StallEnd { member, .. } => Some((*member, None)),
            Self::Unreachable { member, .. } | Self::Remote { member, .. } => Some((*member, None)),
            Self::Wake { member, incarnation }
            | Self::Timer { member, incarnation }
            | Self::LogDone { member, incarnation }
            | Self::ApplyDone { member, incarnation }
            | Self::FlushDone { member, incarnation, .. }
            | Self::FetchDone { member, incarnation, .. }
            | Self::LoopCrash { member, incarnation, .. }
            | Self::Parked { member, incarnation, .. }
            | Self::Task { member, incarnation, .. }
            | Self::Chores { member, incarnation }
            | Self::Response { member, incarnation, .. }
            | Self::BulkLost { member, incarnation, .. }
            | Self::BulkEnd { member, incarnation, .. } => Some((*member, Some(*incarnation))),
            _ => None,
        };
        member.filter(|(member, _)| *member != NO_MEMBER)
    }

    /// Returns whether the event is the completion of a disk operation.
    pub(crate) fn is_of_disk(&self) -> bool {
        matches!(
            self,
            Self::LogDone { .. }
                | Self::ApplyDone { .. }
                | Self::FlushDone { .. }
                | Self::FetchDone { .. }
        )
    }
}

/// Events ordered by time; the seed determines the order of events at the same time.
#[derive(Debug)]
pub(crate) struct EventQueue {
    seed: u64,
    /// By time, then by a random number, then by the sequence number, which is unique.
    events: BTreeMap<(Instant, u64, u64), Event>,
    sequence: u64,
}

impl EventQueue {
    pub(crate) fn new(seed: u64) -> Self {
        Self { seed, events: BTreeMap::new(), sequence: 0 }
    }

    pub(crate) fn push(&mut self, at: Instant, event: Event) {
        self.sequence += 1;
        let order = rng(self.seed, Purpose::Order, 0, self.sequence);
        self.events.insert((at, order, self.sequence), event);
    }

    /// Drops the messages in flight from or to a member.
    pub(crate) fn lose_messages(&mut self, slot: usize) {
        self.events.retain(|_, event| match event {
            Event::Message { from, to, .. } => *from != slot && *to != slot,
            _ => true,
        });
    }

    pub(crate) fn next_at(&self) -> Option<Instant> {
        self.events.first_key_value().map(|((at, ..), _)| *at)
    }

    pub(crate) fn pop(&mut self) -> Option<(Instant, Event)> {
        self.events.pop_first().map(|((at, ..), event)| (at, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_and_then_by_the_seed() {
        let order = |seed| {
            let mut queue = EventQueue::new(seed);
            for (at, event) in [(5, 1), (3, 2), (5, 3), (5, 4), (5, 5)] {
                queue.push(Instant::from_nanos(at), Event::Operation(event));
            }
            std::iter::from_fn(|| queue.pop())
                .map(|(_, event)| match event {
                    Event::Operation(slot) => slot,
                    _ => 0,
                })
                .collect::<Vec<_>>()
        };
        assert_eq!(order(1)[0], 2);
        assert_eq!(order(1), order(1));
        assert!((2..20).any(|seed| order(seed) != order(1)));
    }
}
