//! One connection to a member, and how well that member serves.

use std::time::Duration;

use quorate_types::Instant;

use crate::protocol::{ClientMessage, FrameQueue, Heartbeat, Lane, MessageReader};

pub(super) struct Link {
    pub(super) address: String,
    /// When dialing began.
    pub(super) begun: Instant,
    pub(super) reader: MessageReader,
    pub(super) queue: FrameQueue,
    /// The bytes that the driver has been given and has not written yet.
    pub(super) unwritten: usize,
    /// The member, once it has welcomed the client.
    pub(super) member: Option<u64>,
    pub(super) zone: Option<String>,
    pub(super) state: Heartbeat,
    /// Since when the client has expected bytes, and received none.
    pub(super) awaited_since: Option<Instant>,
    /// When bytes were last sent; at first, when dialing began.
    pub(super) sent: Instant,
    /// The silence after which the member is suspected.
    pub(super) silence_max: Duration,
}

/// How well a link serves, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum LinkHealth {
    Leader,
    Follower,
    Leaderless,
    Silent,
    Leaving,
    Opening,
}

impl Link {
    pub(super) fn new(address: String, now: Instant, silence_max: Duration) -> Self {
        Self {
            address,
            begun: now,
            reader: MessageReader::default(),
            queue: FrameQueue::default(),
            unwritten: 0,
            member: None,
            zone: None,
            state: Heartbeat::default(),
            awaited_since: Some(now),
            sent: now,
            silence_max,
        }
    }

    pub(super) fn health(&self, now: Instant) -> LinkHealth {
        match self.member {
            None => LinkHealth::Opening,
            Some(_) if self.state.is_leaving => LinkHealth::Leaving,
            Some(_) if self.silence(now) >= self.silence_max => LinkHealth::Silent,
            Some(_) if self.state.leader.is_none() => LinkHealth::Leaderless,
            member if member == self.state.leader => LinkHealth::Leader,
            Some(_) => LinkHealth::Follower,
        }
    }

    /// Returns whether the member responds and has a leader.
    pub(super) fn is_good(&self, now: Instant) -> bool {
        self.health(now) <= LinkHealth::Follower
    }

    /// Returns the leader, if the member leaves and another one leads.
    pub(super) fn successor(&self) -> Option<u64> {
        self.state.leader.filter(|leader| self.state.is_leaving && Some(*leader) != self.member)
    }

    pub(super) fn silence(&self, now: Instant) -> Duration {
        self.awaited_since.map_or(Duration::ZERO, |since| now.saturating_since(since))
    }

    /// Returns the frames that the driver has room for, with a ping if one is due.
    pub(super) fn output(&mut self, now: Instant) -> Vec<u8> {
        if self.member.is_some() && self.unwritten == 0 && now >= self.next_ping() {
            self.queue.push(Lane::Quick, &ClientMessage::Ping);
        }
        self.queue.follow(&mut self.reader);
        let mut output = Vec::new();
        self.queue.drain(&mut output, UNWRITTEN_SIZE_MAX.saturating_sub(self.unwritten));
        if !output.is_empty() {
            self.unwritten += output.len();
            self.sent = now;
            self.awaited_since.get_or_insert(now);
        }
        output
    }

    pub(super) fn next_ping(&self) -> Instant {
        let is_leaderless = self.state.leader.is_none();
        self.sent + if is_leaderless { PING_INTERVAL / 4 } else { PING_INTERVAL }
    }
}

/// What waits in the driver cannot be overtaken by a renewal.
const UNWRITTEN_SIZE_MAX: usize = 128 * 1024;

const PING_INTERVAL: Duration = Duration::from_secs(1);
