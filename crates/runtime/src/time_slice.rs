//! Lets a task yield whose reads are always ready. Applications must not use this module.
//!
//! No executor says when it has switched tasks, so the slice belongs to the thread. A task may
//! therefore yield early.

use std::cell::Cell;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

thread_local! {
    static STEPS: Cell<u32> = const { Cell::new(0) };
    /// The time of the second step. A task that waits after each read never reads the clock.
    static BEGUN: Cell<Option<Instant>> = const { Cell::new(None) };
    static IS_COUNTED: Cell<bool> = const { Cell::new(false) };
}

/// Ends [`counted`] when it is dropped.
pub struct CountedSlices(bool);

/// Where a future or a stream may yield.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct YieldPoint {
    has_yielded: bool,
}

impl YieldPoint {
    /// Counts a step of work. If the slice is over, it wakes the task and returns `Pending`.
    /// So do all other points until one is polled again, or `select!` would just take the next.
    #[inline]
    pub fn poll(&mut self, context: &Context<'_>) -> Poll<()> {
        let steps = if std::mem::take(&mut self.has_yielded) { 1 } else { STEPS.get() };
        let is_checked =
            steps > 0 && (steps < CHECK_INTERVAL || steps.is_multiple_of(CHECK_INTERVAL));
        if !is_checked || !is_over(steps) {
            STEPS.set(steps + 1);
            return Poll::Ready(());
        }
        // A waker without data does nothing: its caller only looks whether a result is there.
        if context.waker().data().is_null() {
            return Poll::Ready(());
        }
        self.has_yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

/// Counts a step of work, and yields if the slice is over.
pub async fn step() {
    let mut point = YieldPoint::default();
    std::future::poll_fn(|context| point.poll(context)).await;
}

fn is_over(steps: u32) -> bool {
    if IS_COUNTED.get() {
        return steps >= CHECK_INTERVAL;
    }
    if steps == 1 {
        BEGUN.set(Some(Instant::now()));
        return false;
    }
    steps >= STEPS_MAX || BEGUN.get().is_some_and(|begun| begun.elapsed() >= SLICE)
}

/// Does not count the last step, because its read was not ready.
#[inline]
pub fn refund() {
    STEPS.set(STEPS.get().saturating_sub(1));
}

/// Begins a new slice, because the present task has just waited.
#[inline]
pub fn restart() {
    STEPS.set(0);
}

/// Ends the slices of this thread after a few steps instead of a time, for a simulation.
#[must_use]
pub fn counted() -> CountedSlices {
    restart();
    CountedSlices(IS_COUNTED.replace(true))
}

impl Drop for CountedSlices {
    fn drop(&mut self) {
        restart();
        IS_COUNTED.set(self.0);
    }
}

/// With the step that exceeds it, a poll takes about twice as long.
const SLICE: Duration = Duration::from_millis(1);

/// Steps that have been short so far are timed only this often.
const CHECK_INTERVAL: u32 = 16;

/// A virtual clock stands still while a task runs.
const STEPS_MAX: u32 = 1 << 14;
