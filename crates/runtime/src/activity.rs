//! Knows whether futures have work to do, so that the clock of a test skips only idle time.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::relay;
use crate::wakers::direct;

/// The tracked futures of one member. A future is *busy* from when it is woken until the end of the
/// poll that follows.
pub struct Activity {
    state: Mutex<ActivityState>,
    /// Is woken when a future ceases to be busy.
    observer: Waker,
}

#[derive(Default)]
struct ActivityState {
    number_last: u64,
    changes: u64,
    /// The busy futures, and since when they are.
    busy: BTreeMap<u64, (FutureKind, Instant)>,
    /// The wakers of the futures that were not woken since their last poll began.
    wakers: BTreeMap<u64, Waker>,
}

/// What a tracked future stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FutureKind {
    /// A request that the member works on. It is busy until its response was taken.
    Request,
    /// A task on a thread of the member.
    Task,
    /// Anything else that a caller awaits.
    Caller,
}

/// Reports the polls and wake-ups of one future. Drop it when the future has completed.
pub struct Tracker {
    activity: Arc<Activity>,
    number: u64,
    kind: FutureKind,
    waker: Waker,
}

impl Activity {
    /// Creates an activity without futures.
    pub fn new(observer: Waker) -> Arc<Self> {
        Arc::new(Self { state: Mutex::default(), observer })
    }

    /// Tracks a future that is busy from the start.
    pub fn track_busy(self: &Arc<Self>, kind: FutureKind) -> Tracker {
        let tracker = self.track(kind);
        self.state.lock().note_busy(tracker.number, kind);
        tracker
    }

    /// Tracks a future from its first poll on.
    pub fn track(self: &Arc<Self>, kind: FutureKind) -> Tracker {
        let mut state = self.state.lock();
        state.number_last += 1;
        let number = state.number_last;
        let activity = Arc::downgrade(self);
        let waker = direct(Box::new(move || {
            if let Some(activity) = activity.upgrade() {
                activity.wake(number, kind);
            }
        }));
        Tracker { activity: self.clone(), number, kind, waker }
    }

    /// Returns whether no future is busy.
    pub fn is_idle(&self) -> bool {
        !self.has_busy(|_| true)
    }

    /// Returns a number that grows whenever a future becomes busy.
    pub fn changes(&self) -> u64 {
        let state = self.state.lock();
        state.changes
    }

    fn has_busy(&self, counts: impl Fn(FutureKind) -> bool) -> bool {
        let state = self.state.lock();
        state.busy.values().any(|(kind, since)| counts(*kind) && since.elapsed() < BUSY_TIME_MAX)
    }

    fn wake(&self, number: u64, kind: FutureKind) {
        let mut state = self.state.lock();
        let Some(waker) = state.wakers.remove(&number) else { return };
        state.note_busy(number, kind);
        drop(state);
        relay::wake(waker);
    }

    fn note_idle(&self, number: u64, mut state: MutexGuard<'_, ActivityState>) {
        let was_busy = state.busy.remove(&number).is_some();
        drop(state);
        if was_busy {
            self.observer.wake_by_ref();
        }
    }
}

impl ActivityState {
    fn note_busy(&mut self, number: u64, kind: FutureKind) {
        self.changes += 1;
        self.busy.insert(number, (kind, Instant::now()));
    }
}

impl Tracker {
    /// Polls the future.
    pub fn poll<T>(
        &self,
        context: &mut Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.begin_poll(context.waker());
        let nesting = PollNesting::enter();
        let polled = poll(&mut Context::from_waker(&self.waker));
        drop(nesting);
        self.end_poll(context, polled.is_ready());
        polled
    }

    fn begin_poll(&self, waker: &Waker) {
        let waker = waker.clone();
        let mut state = self.activity.state.lock();
        state.note_busy(self.number, self.kind);
        let former = state.wakers.insert(self.number, waker);
        drop(state);
        drop(former);
    }

    fn end_poll(&self, context: &Context<'_>, is_ready: bool) {
        if is_ready {
            return self.end();
        }
        let state = self.activity.state.lock();
        let is_woken = !state.wakers.contains_key(&self.number);
        if is_woken || self.kind == FutureKind::Request {
            drop(state);
        } else {
            self.activity.note_idle(self.number, state);
        }
        let is_member_busy = || self.activity.has_busy(|kind| kind != FutureKind::Caller);
        if self.kind != FutureKind::Task && is_member_busy() {
            keep_awake(context);
        }
    }

    fn end(&self) {
        let mut state = self.activity.state.lock();
        let waker = state.wakers.remove(&self.number);
        self.activity.note_idle(self.number, state);
        drop(waker);
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        self.end();
    }
}

/// Polls a future through its tracker, if it has one.
#[inline]
pub fn poll_tracked<F: Future + ?Sized>(
    future: Pin<&mut F>,
    tracker: Option<&Tracker>,
    context: &mut Context<'_>,
) -> Poll<F::Output> {
    match tracker {
        Some(tracker) => tracker.poll(context, |context| future.poll(context)),
        None => future.poll(context),
    }
}

/// Keeps the executor of a task from going idle while the threads of a member work for it. An idle
/// tokio runtime with paused time would jump to its next timer, such as the timeout of the call.
///
/// It does nothing within a tracked future, which would then be busy for ever.
pub fn keep_awake(context: &Context<'_>) {
    if NESTING.get() == 0 {
        std::thread::yield_now();
        context.waker().wake_by_ref();
    }
}

thread_local! {
    /// The number of tracked polls that this thread is in.
    static NESTING: Cell<u32> = const { Cell::new(0) };
}

/// Counts a poll in [`NESTING`], also if that panics.
struct PollNesting;

impl PollNesting {
    fn enter() -> Self {
        NESTING.set(NESTING.get() + 1);
        Self
    }
}

impl Drop for PollNesting {
    fn drop(&mut self) {
        NESTING.set(NESTING.get() - 1);
    }
}

/// A future that stays busy for longer counts as idle: its owner has put it aside, or blocks.
const BUSY_TIME_MAX: Duration = Duration::from_secs(2);
