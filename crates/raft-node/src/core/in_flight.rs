//! Limits the bytes in flight to a follower.
//!
//! The `raft` crate limits only the number of messages. That many full ones would overflow the
//! queue of a transport, which drops the oldest, and everything would be sent again.

use super::Core;

impl<T, R> Core<T, R> {
    /// Allows fewer messages to each follower that lacks more bytes than may be in flight.
    pub(super) fn limit_in_flight(&mut self) {
        if !self.leads() {
            return;
        }
        let count_max = self.tuning.messages_in_flight_max;
        let message_size = self.tuning.message_size_max.bytes().max(1);
        let size_max = message_size.saturating_mul(FULL_MESSAGES_MAX);
        let log = self.raw.store().kept();
        let behind = self.raw.raft.prs().iter().filter(|(_, it)| log.after(it.matched) > size_max);
        let limits: Vec<(u64, u64)> = behind
            .map(|(id, it)| (*id, size_max / log.largest_after(it.matched).max(message_size)))
            .collect();
        for (id, progress) in self.raw.raft.mut_prs().iter_mut() {
            let limit = limits.iter().find(|(limited, _)| limited == id);
            let limit = limit.map_or(count_max, |(_, limit)| count_max.min(*limit as usize).max(1));
            progress.ins.set_cap(limit);
            // Each heartbeat frees one place. After a loss, that must be enough to send again.
            while progress.ins.count() > limit {
                progress.ins.free_first_one();
            }
        }
    }
}

/// 16 MiB by default, a quarter of the queue of a transport. As much again may have been sent
/// before the follower fell behind.
const FULL_MESSAGES_MAX: u64 = 16;
