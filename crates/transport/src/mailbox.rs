//! A bounded queue of messages that drops the oldest instead of growing or blocking.

use std::collections::VecDeque;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use quorate_types::MemberId;

/// One queued message, with the member at the other end.
pub(crate) struct Envelope {
    pub(crate) peer: MemberId,
    pub(crate) message: Bytes,
}

/// What one call of [`Mailbox::drain`] took out.
#[derive(Default)]
pub(crate) struct MailBatch {
    /// At most one for each peer.
    pub(crate) queues: Vec<PeerQueue>,
    /// Peers that lose messages; each at most once.
    pub(crate) lost: Vec<MemberId>,
}

/// The messages of one peer, oldest first.
pub(crate) struct PeerQueue {
    pub(crate) peer: MemberId,
    pub(crate) messages: VecDeque<Bytes>,
    /// The sum of the messages' lengths in bytes; maintained only while they are in the mailbox.
    size: u64,
}

/// The result of pushing a letter.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum PushResult {
    /// The letter was queued, and nothing was lost.
    Queued,
    /// The letter was queued, and this many older ones of the same peer were dropped for it.
    Displaced(u64),
    /// The mailbox is closed, and the letter was dropped.
    Closed,
}

/// Why [`Mailbox::wait`] returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WakeReason {
    Filled,
    TimedOut,
    Closed,
}

/// A queue with many writers and one reader. Each peer has its own limits, so one peer cannot use
/// up the room of another.
pub(crate) struct Mailbox {
    state: Mutex<MailboxState>,
    changed: Condvar,
    /// The most messages of one peer.
    count_max: usize,
    /// The most bytes of one peer.
    size_max: u64,
}

#[derive(Default)]
struct MailboxState {
    batch: MailBatch,
    /// True while the reader sleeps. A thread that clears this must wake the reader. Saves a system
    /// call for every push while the reader is awake.
    sleeping: bool,
    is_woken: bool,
    closed: bool,
}

impl Mailbox {
    pub(crate) fn new(count_max: usize, size_max: u64) -> Self {
        Self { state: Mutex::default(), changed: Condvar::new(), count_max, size_max }
    }

    /// Appends a letter. A single letter always fits, however long.
    pub(crate) fn push(&self, Envelope { peer, message }: Envelope) -> PushResult {
        let mut state = self.state.lock();
        if state.closed {
            return PushResult::Closed;
        }
        let queue = state.batch.queue(peer);
        let size = size(&message);
        let mut displaced = 0;
        while queue.messages.len() >= self.count_max || queue.size + size > self.size_max {
            if !queue.drop_oldest() {
                break;
            }
            displaced += 1;
        }
        queue.size += size;
        queue.messages.push_back(message);
        let wake = std::mem::take(&mut state.sleeping);
        drop(state);
        if wake {
            self.changed.notify_one();
        }
        if displaced == 0 { PushResult::Queued } else { PushResult::Displaced(displaced) }
    }

    /// Records that messages to `peer` are being lost.
    pub(crate) fn note_lost(&self, peer: MemberId) {
        let mut state = self.state.lock();
        if state.closed || state.batch.lost.contains(&peer) {
            return;
        }
        state.batch.lost.push(peer);
        let wake = std::mem::take(&mut state.sleeping);
        drop(state);
        if wake {
            self.changed.notify_one();
        }
    }

    /// Makes the current or the next [`Self::wait`] return as if the mailbox had content.
    pub(crate) fn wake_reader(&self) {
        self.state.lock().is_woken = true;
        self.changed.notify_one();
    }

    /// Sleeps until the mailbox has content or is closed, or `deadline` has passed.
    pub(crate) fn wait(&self, deadline: Option<Instant>) -> WakeReason {
        let mut state = self.state.lock();
        loop {
            if state.closed {
                return WakeReason::Closed;
            }
            if std::mem::take(&mut state.is_woken) || !state.batch.is_empty() {
                return WakeReason::Filled;
            }
            state.sleeping = true;
            let late = match deadline {
                None => {
                    self.changed.wait(&mut state);
                    false
                }
                Some(deadline) => self.changed.wait_until(&mut state, deadline).timed_out(),
            };
            state.sleeping = false;
            if late && !state.closed && state.batch.is_empty() {
                return WakeReason::TimedOut;
            }
        }
    }

    /// Sleeps until the mailbox is closed or `deadline` has passed, whatever the mailbox contains.
    pub(crate) fn wait_closed(&self, deadline: Instant) -> WakeReason {
        let mut state = self.state.lock();
        loop {
            if state.closed {
                return WakeReason::Closed;
            }
            if self.changed.wait_until(&mut state, deadline).timed_out() {
                return WakeReason::TimedOut;
            }
        }
    }

    /// Swaps the content with `batch`, which must be empty; the memory of `batch` is reused.
    pub(crate) fn drain(&self, batch: &mut MailBatch) {
        debug_assert!(batch.is_empty(), "the batch is used up");
        batch.queues.iter_mut().for_each(|queue| queue.size = 0);
        std::mem::swap(&mut self.state.lock().batch, batch);
    }

    /// Drops the queued letters of `peer`. Returns their number.
    pub(crate) fn forget(&self, peer: MemberId) -> u64 {
        let mut state = self.state.lock();
        let index = state.batch.queues.iter().position(|queue| queue.peer == peer);
        let forgotten = index.map(|index| state.batch.queues.swap_remove(index));
        drop(state);
        forgotten.map_or(0, |queue| count(queue.messages.len()))
    }

    /// Returns whether the mailbox is open and empty.
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        !state.closed && state.batch.is_empty()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Drops the queued letters and refuses new ones. Returns the number of dropped letters.
    pub(crate) fn close(&self) -> u64 {
        let mut state = self.state.lock();
        state.closed = true;
        let forgotten = std::mem::take(&mut state.batch);
        drop(state);
        self.changed.notify_all();
        forgotten.count()
    }
}

impl MailBatch {
    /// Returns the number of messages.
    pub(crate) fn count(&self) -> u64 {
        self.queues.iter().map(|queue| count(queue.messages.len())).sum()
    }

    fn is_empty(&self) -> bool {
        self.lost.is_empty() && self.queues.iter().all(|queue| queue.messages.is_empty())
    }

    /// Returns the queue of `peer`, created if missing. A linear search is enough for a few peers.
    fn queue(&mut self, peer: MemberId) -> &mut PeerQueue {
        let known = self.queues.iter().position(|queue| queue.peer == peer);
        let index = known.unwrap_or_else(|| {
            self.queues.push(PeerQueue { peer, messages: VecDeque::new(), size: 0 });
            self.queues.len() - 1
        });
        &mut self.queues[index]
    }
}

impl PeerQueue {
    fn drop_oldest(&mut self) -> bool {
        let oldest = self.messages.pop_front();
        self.size -= oldest.as_ref().map_or(0, size);
        oldest.is_some()
    }
}

/// Returns the length of `message` in bytes.
pub(crate) fn size(message: &Bytes) -> u64 {
    u64::try_from(message.len()).expect("memory has fewer than 2^64 bytes")
}

/// Converts a number of messages for the counters.
fn count(messages: usize) -> u64 {
    u64::try_from(messages).expect("memory holds fewer than 2^64 messages")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letter(text: &'static str) -> Envelope {
        letter_of(1, text)
    }

    fn letter_of(peer: u64, text: &'static str) -> Envelope {
        Envelope { peer: MemberId::new(peer), message: Bytes::from_static(text.as_bytes()) }
    }

    fn contents(mailbox: &Mailbox) -> String {
        let mut batch = MailBatch::default();
        mailbox.drain(&mut batch);
        let messages = batch.queues.iter().flat_map(|queue| &queue.messages);
        let texts = messages.map(|message| String::from_utf8_lossy(message).into_owned());
        texts.collect::<Vec<_>>().join(" ")
    }

    fn check(count_max: usize, size_max: u64, pushed: &[&'static str], kept: &str) {
        let mailbox = Mailbox::new(count_max, size_max);
        for text in pushed {
            mailbox.push(letter(text));
        }
        assert_eq!(contents(&mailbox), kept);
    }

    #[test]
    fn drops_the_oldest_first() {
        check(3, 100, &["a", "b", "c"], "a b c");
        check(2, 100, &["a", "b", "c"], "b c");
        check(9, 4, &["aa", "bb", "cc"], "bb cc");
        check(9, 4, &["aa", "bb", "cccc"], "cccc");
        check(9, 4, &["aa", "far too long"], "far too long");
    }

    #[test]
    fn one_peer_does_not_displace_another() {
        let mailbox = Mailbox::new(2, 4);
        assert_eq!(mailbox.push(letter_of(1, "quiet")), PushResult::Queued);
        for text in ["a", "b", "c"] {
            mailbox.push(letter_of(2, text));
        }
        assert_eq!(mailbox.push(letter_of(2, "long")), PushResult::Displaced(2));
        assert_eq!(contents(&mailbox), "quiet long");
        mailbox.push(letter_of(2, "next"));
        assert_eq!(contents(&mailbox), "next", "the room was given back");
    }

    #[test]
    fn forget_drops_the_messages_of_one_peer() {
        let mailbox = Mailbox::new(2, 100);
        mailbox.push(letter_of(1, "a"));
        mailbox.push(letter_of(2, "b"));
        mailbox.push(letter_of(2, "c"));
        assert_eq!((mailbox.forget(MemberId::new(2)), mailbox.forget(MemberId::new(2))), (2, 0));
        assert_eq!(contents(&mailbox), "a");
    }

    #[test]
    fn a_closed_mailbox_accepts_nothing() {
        let mailbox = Mailbox::new(2, 100);
        assert!(!mailbox.is_closed());
        mailbox.push(letter("a"));
        assert_eq!(mailbox.close(), 1);
        assert!(mailbox.is_closed());
        assert!(matches!(mailbox.push(letter("b")), PushResult::Closed));
        assert_eq!(mailbox.wait(None), WakeReason::Closed);
        assert_eq!(contents(&mailbox), "");
    }

    #[test]
    fn a_wait_ends_at_its_deadline() {
        let mailbox = Mailbox::new(2, 100);
        assert_eq!(mailbox.wait(Some(Instant::now())), WakeReason::TimedOut);
        mailbox.note_lost(MemberId::new(4));
        mailbox.note_lost(MemberId::new(4));
        assert_eq!(mailbox.wait(Some(Instant::now())), WakeReason::Filled);
        let mut batch = MailBatch::default();
        mailbox.drain(&mut batch);
        assert_eq!(batch.lost, [MemberId::new(4)]);
    }
}
