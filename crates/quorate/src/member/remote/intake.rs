//! Holds large writes back at their client while the member lacks the memory for them.
//!
//! A client sends writes only within a window of unacknowledged bytes. So the member withholds its
//! acknowledgements, and reads, renewals and pings still pass.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use quorate_client::protocol::{FrameQueue, MessageReader};
use quorate_types::Instant;

use crate::member::memory::requests::{RequestAccount, RequestPool};

pub(super) struct WriteIntake {
    /// The writes that have arrived, until their replies.
    open: RequestAccount,
    /// The long message that is arriving.
    turn: RequestAccount,
    /// The number of that message, and when its turn ends at the latest.
    granted: Option<(u64, Instant)>,
    /// The last message that has had a turn. If it needs another one, its sender is slow.
    last: Option<u64>,
    waker: Waker,
}

impl WriteIntake {
    pub(super) fn new(pool: &Arc<RequestPool>, waker: Waker) -> Self {
        let [open, turn] = [(); 2].map(|()| RequestAccount::new(pool.clone()));
        Self { open, turn, granted: None, last: None, waker }
    }

    /// Decides whether the client may send more, given the size of its open writes. Returns when
    /// to decide again.
    pub(super) fn regulate(
        &mut self,
        open_size: usize,
        reader: &MessageReader,
        queue: &mut FrameQueue,
        now: Instant,
    ) -> Option<Instant> {
        let is_busy = open_size >= COUNTED_SIZE_MIN;
        self.open.set_size(if is_busy { open_size } else { 0 });
        let arriving = reader.arriving();
        if self.granted.take_if(|(number, end)| arriving != Some(*number) || now >= *end).is_some()
        {
            self.turn.set_size(0);
        }
        let is_large = is_busy || arriving.is_some() || self.turn.is_waiting();
        if self.granted.is_none() && is_large && queue.owes_acknowledgement() {
            let arriving = arriving.filter(|_| arriving != self.last);
            let size = arriving.map_or(0, |_| ARRIVING_SIZE);
            if self.turn.poll_turn(size, &self.waker).is_ready() {
                self.granted = arriving.map(|number| (number, now + TURN_TIME_MAX));
                self.last = arriving.or(self.last);
            }
        }
        queue.withhold_acknowledgements(self.turn.is_waiting());
        self.granted.map(|(_, end)| end)
    }
}

/// A client with fewer bytes of open writes never waits.
const COUNTED_SIZE_MIN: usize = 64 << 10;

/// A long message does not state its size in advance, and counts with this until it is complete.
const ARRIVING_SIZE: usize = 512 << 10;

/// A slow or stalled sender then lets others pass.
const TURN_TIME_MAX: Duration = Duration::from_secs(1);
