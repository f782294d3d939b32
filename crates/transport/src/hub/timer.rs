//! Holds delayed messages until they are due, on one thread that runs only while there are any.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::slot::{MemberTable, Slot};
use crate::mailbox::Envelope;

pub(super) struct DelayTimer {
    shared: Arc<DelayQueue>,
}

struct DelayQueue {
    network: Arc<MemberTable>,
    state: Mutex<DelayState>,
    changed: Condvar,
}

#[derive(Default)]
struct DelayState {
    /// Messages with their receivers, by the time when they are due and then by sequence number.
    messages: BTreeMap<(Instant, u64), (Arc<Slot>, Envelope)>,
    sequence: u64,
    /// The thread that delivers the messages. It clears this and ends when there are none.
    thread: Option<JoinHandle<()>>,
}

impl DelayTimer {
    pub(super) fn new(network: Arc<MemberTable>) -> Self {
        let shared = DelayQueue { network, state: Mutex::default(), changed: Condvar::new() };
        Self { shared: Arc::new(shared) }
    }

    /// Delivers `letter` to `to` after `delay`, or at once if [`DELAYED_COUNT_MAX`] messages are
    /// already waiting.
    pub(super) fn delay(&self, delay: Duration, to: Arc<Slot>, letter: Envelope) {
        let mut state = self.shared.state.lock();
        let full = state.messages.len() >= DELAYED_COUNT_MAX;
        if full || (state.thread.is_none() && !self.run(&mut state)) {
            drop(state);
            self.shared.network.deliver(&to, letter);
            return;
        }
        let sequence = state.sequence;
        state.sequence += 1;
        let due = Instant::now() + delay;
        let first = state.messages.first_key_value().is_none_or(|((first, _), _)| due < *first);
        state.messages.insert((due, sequence), (to, letter));
        drop(state);
        if first {
            self.shared.changed.notify_one();
        }
    }

    /// Starts the thread; returns false if the operating system refuses.
    fn run(&self, state: &mut DelayState) -> bool {
        let shared = Arc::clone(&self.shared);
        let name = "quorate-hub-timer".to_owned();
        state.thread = thread::Builder::new().name(name).spawn(move || shared.deliver_all()).ok();
        state.thread.is_some()
    }
}

impl Drop for DelayTimer {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.messages.clear();
        let thread = state.thread.take();
        drop(state);
        self.shared.changed.notify_one();
        if let Some(thread) = thread {
            let _ = thread.join();
        }
    }
}

impl DelayQueue {
    fn deliver_all(&self) {
        let mut state = self.state.lock();
        loop {
            let Some((&(due, _), _)) = state.messages.first_key_value() else {
                state.thread = None;
                return;
            };
            if due > Instant::now() {
                self.changed.wait_until(&mut state, due);
                continue;
            }
            let Some((_, (to, letter))) = state.messages.pop_first() else { continue };
            drop(state);
            self.network.deliver(&to, letter);
            state = self.state.lock();
        }
    }
}

/// The most messages that can be delayed at the same time: ten seconds of a busy network. Further
/// messages are delivered at once.
const DELAYED_COUNT_MAX: usize = 1_000_000;
