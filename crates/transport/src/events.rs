//! Emits `tracing` events on a thread of their own. Not for applications.
//!
//! A subscriber belongs to the application and may block, for example on a full pipe. So the
//! threads that consensus needs only queue their events. The thread runs while events wait.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use quorate_runtime::threads::is_simulated;
use tracing::level_filters::LevelFilter;
use tracing::{Dispatch, Level, dispatcher, warn};

struct LogQueue {
    events: VecDeque<(Dispatch, Box<dyn FnOnce() + Send>)>,
    /// The number of events that found no room since the last report.
    left_out: u64,
    has_thread: bool,
}

/// One for the process, as there is one subscriber.
static QUEUE: Mutex<LogQueue> =
    Mutex::new(LogQueue { events: VecDeque::new(), left_out: 0, has_thread: false });
static EMPTIED: Condvar = Condvar::new();

/// Calls `emit` later, in order, unless no subscriber wants `level` or too many events wait.
pub fn defer(level: Level, emit: impl FnOnce() + Send + 'static) {
    if level > LevelFilter::current() {
        return;
    }
    if is_simulated() {
        return emit();
    }
    let subscriber = dispatcher::get_default(Dispatch::clone);
    let mut queue = QUEUE.lock();
    if queue.events.len() < EVENTS_MAX {
        queue.events.push_back((subscriber, Box::new(emit)));
    } else {
        queue.left_out += 1;
    }
    if !queue.has_thread {
        // After a failure, the next event tries again.
        let thread = std::thread::Builder::new().name("quorate-events".to_owned());
        queue.has_thread = thread.spawn(run).is_ok();
    }
}

/// Waits until no event is queued, or until `timeout` has passed.
pub fn flush(timeout: Duration) {
    if !is_simulated() {
        EMPTIED.wait_while_for(&mut QUEUE.lock(), |queue| queue.has_thread, timeout);
    }
}

fn run() {
    loop {
        let mut queue = QUEUE.lock();
        let Some((subscriber, emit)) = queue.events.pop_front() else {
            queue.has_thread = false;
            EMPTIED.notify_all();
            return;
        };
        let left_out =
            if queue.events.is_empty() { std::mem::take(&mut queue.left_out) } else { 0 };
        drop(queue);
        let emit_all = || {
            emit();
            if left_out > 0 {
                warn!(left_out, "dropped events, because their subscriber is too slow");
            }
        };
        let _panicked =
            catch_unwind(AssertUnwindSafe(|| dispatcher::with_default(&subscriber, emit_all)));
    }
}

/// A few megabytes of events.
const EVENTS_MAX: usize = 16_384;
