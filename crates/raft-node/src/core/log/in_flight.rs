//! Limits the bytes in flight to a follower.
//!
//! The `raft` crate limits only the number of messages. That many full ones would overflow the
//! queue of a transport, which drops the oldest, and everything would be sent again.

use quorate_types::Instant;
use raft::Inflights;
use raft::eraftpb::{Message, MessageType};

use crate::core::Core;

impl<T, R> Core<T, R> {
    /// Passes a message to the crate.
    ///
    /// At each response to a heartbeat, the crate sends one message beyond the limit, in case the
    /// others were lost. Reads cause thousands of heartbeats a second, so a follower that is far
    /// behind gets that message only once in an election timeout.
    pub(in crate::core) fn step_within_limit(
        &mut self,
        message: Message,
        now: Instant,
    ) -> raft::Result<()> {
        let from = message.from;
        let is_at_limit = self.leads()
            && message.get_msg_type() == MessageType::MsgHeartbeatResponse
            && message.term == self.raw.raft.term
            && self.raw.raft.prs().get(from).is_some_and(|it| {
                it.ins.full()
                    && self.raw.store().kept().after(it.matched) > self.in_flight_size_max()
            });
        if !is_at_limit {
            return self.raw.step(message);
        }
        self.sent_beyond_limit.retain(|(_, at)| now < *at + self.tuning.election_timeout);
        if self.sent_beyond_limit.iter().all(|(follower, _)| *follower != from) {
            self.sent_beyond_limit.push((from, now));
            return self.raw.step(message);
        }
        let window = self.replace_window(from, Inflights::new(0));
        let stepped = self.raw.step(message);
        self.replace_window(from, window);
        stepped
    }

    fn replace_window(&mut self, follower: u64, window: Inflights) -> Inflights {
        let progress = self.raw.raft.mut_prs().get_mut(follower).expect("it is a member");
        std::mem::replace(&mut progress.ins, window)
    }

    fn in_flight_size_max(&self) -> u64 {
        self.tuning.message_size_max.bytes().saturating_mul(FULL_MESSAGES_MAX)
    }

    /// Allows fewer messages to each follower that lacks more bytes than may be in flight.
    pub(in crate::core) fn limit_in_flight(&mut self) {
        if !self.leads() {
            return;
        }
        let count_max = self.tuning.messages_in_flight_max;
        let message_size = self.tuning.message_size_max.bytes().max(1);
        let size_max = self.in_flight_size_max();
        let log = self.raw.store().kept();
        let behind = self.raw.raft.prs().iter().filter(|(_, it)| log.after(it.matched) > size_max);
        let limits: Vec<(u64, u64)> = behind
            .map(|(id, it)| (*id, size_max / log.largest_after(it.matched).max(message_size)))
            .collect();
        for (id, progress) in self.raw.raft.mut_prs().iter_mut() {
            let limit = limits.iter().find(|(limited, _)| limited == id);
            let limit = limit.map_or(count_max, |(_, limit)| count_max.min(*limit as usize).max(1));
            progress.ins.set_cap(limit);
            // A heartbeat frees one slot. After a loss, that must be enough to send again.
            while progress.ins.count() > limit {
                progress.ins.free_first_one();
            }
        }
    }
}

/// 16 MiB by default, a quarter of the queue of a transport. As much again may have been sent
/// before the follower fell behind.
const FULL_MESSAGES_MAX: u64 = 16;
