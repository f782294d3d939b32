//! Knows whether futures have work to do, so that the clock of a test skips only idle time.
//!
//! A future is *busy* from when it is woken until the end of the poll that follows. The code that
//! awaits it cannot be seen. So a thread that has taken a result counts as busy, too, until it
//! waits for a tracked future again, or for a short time.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::relay;
use crate::wakers::{direct, is_direct};

/// The tracked futures of one member.
pub struct Activity {
    state: Mutex<ActivityState>,
    /// Is woken when the activity may have become idle.
    observer: Waker,
}

#[derive(Default)]
struct ActivityState {
    number_last: u64,
    changes: u64,
    /// The busy futures, and when each ceases to count.
    busy: BTreeMap<u64, (BusyCause, Instant)>,
    /// The futures that were not woken since their last poll began, each with its waker.
    waiting: BTreeMap<u64, Option<Waker>>,
    callers: HashMap<ThreadId, CallerThread>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BusyCause {
    /// A caller has just created it, perhaps to spawn it.
    New,
    /// A caller polls it.
    Polled,
    /// It is woken, or the member works on it.
    Working,
}

/// A thread of the application that has taken results.
struct CallerThread {
    /// When it took the first of those that followed each other closely, and the last one.
    first: Instant,
    last: Instant,
    /// Whether it has not waited since.
    is_running: bool,
}

/// What a tracked future stands for. Applications must not use it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FutureKind {
    /// A request that the member works on. It is busy from its first poll until its response.
    Request,
    /// A task on a thread of the member.
    Task,
    /// Anything else that a caller awaits.
    Caller,
}

/// Reports the polls and wake-ups of one future.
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

    /// Tracks a new future.
    pub fn track(self: &Arc<Self>, kind: FutureKind) -> Tracker {
        let mut state = self.state.lock();
        state.number_last += 1;
        let number = state.number_last;
        match kind {
            FutureKind::Task => state.note_busy(number, BusyCause::Working),
            FutureKind::Caller if is_outermost() => state.note_busy(number, BusyCause::New),
            FutureKind::Caller | FutureKind::Request => {}
        }
        let activity = Arc::downgrade(self);
        let waker = direct(Box::new(move || {
            if let Some(activity) = activity.upgrade() {
                activity.wake(number);
            }
        }));
        Tracker { activity: self.clone(), number, kind, waker }
    }

    /// Returns whether no future and no caller is busy.
    pub fn is_idle(&self) -> bool {
        let now = Instant::now();
        let state = self.state.lock();
        state.busy.values().all(|(_, until)| *until <= now)
            && !state.callers.values().any(|caller| caller.is_busy(now))
    }

    /// Returns a number that grows whenever a future becomes busy.
    pub fn changes(&self) -> u64 {
        self.state.lock().changes
    }

    /// Notes that the calling thread waits for the clock, and so has no result to act on.
    pub fn note_waiting(&self) {
        if self.state.lock().callers.remove(&thread::current().id()).is_some() {
            self.observer.wake_by_ref();
        }
    }

    fn wake(&self, number: u64) {
        let mut state = self.state.lock();
        let Some(waker) = state.waiting.remove(&number) else { return };
        state.note_busy(number, BusyCause::Working);
        drop(state);
        if let Some(waker) = waker {
            relay::wake(waker);
        }
    }
}

impl ActivityState {
    fn note_busy(&mut self, number: u64, cause: BusyCause) {
        let time_max = if cause == BusyCause::New { UNSEEN_TIME_MAX } else { BUSY_TIME_MAX };
        self.changes += 1;
        self.busy.insert(number, (cause, Instant::now() + time_max));
    }

    fn is_member_working(&self) -> bool {
        let now = Instant::now();
        self.busy.values().any(|(cause, until)| *cause == BusyCause::Working && now < *until)
    }

    fn note_result(&mut self) {
        let now = Instant::now();
        self.callers.retain(|_, caller| now < caller.last + UNSEEN_TIME_MAX);
        let new = CallerThread { first: now, last: now, is_running: true };
        let caller = self.callers.entry(thread::current().id()).or_insert(new);
        caller.last = now;
        caller.is_running = true;
    }

    fn note_wait(&mut self, kind: FutureKind) {
        let thread = thread::current().id();
        if kind == FutureKind::Caller {
            self.callers.remove(&thread);
        } else if let Some(caller) = self.callers.get_mut(&thread) {
            caller.is_running = false;
        }
    }
}

impl CallerThread {
    /// A thread that polls the store in real time must not stop the clock for good.
    fn is_busy(&self, now: Instant) -> bool {
        self.is_running && now < self.last + UNSEEN_TIME_MAX && now < self.first + BUSY_TIME_MAX
    }
}

impl Tracker {
    /// Polls the future.
    pub fn poll<T>(
        &self,
        context: &mut Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.begin_poll();
        let nesting = PollNesting::enter();
        let polled = poll(&mut Context::from_waker(&self.waker));
        drop(nesting);
        match polled {
            Poll::Ready(_) => self.end(self.is_of_application()),
            Poll::Pending => self.suspend(context),
        }
        polled
    }

    /// Returns whether the application polls the future itself.
    fn is_of_application(&self) -> bool {
        self.kind != FutureKind::Task && is_outermost()
    }

    fn begin_poll(&self) {
        let is_task = self.kind == FutureKind::Task;
        let mut state = self.activity.state.lock();
        state.note_busy(self.number, if is_task { BusyCause::Working } else { BusyCause::Polled });
        let former = state.waiting.insert(self.number, None);
        drop(state);
        drop(former);
    }

    fn suspend(&self, context: &Context<'_>) {
        let waker = context.waker().clone();
        let mut state = self.activity.state.lock();
        if self.is_of_application() {
            state.note_wait(self.kind);
        }
        if !state.waiting.contains_key(&self.number) {
            drop(state);
            return waker.wake();
        }
        match self.kind {
            FutureKind::Request => state.note_busy(self.number, BusyCause::Working),
            FutureKind::Task | FutureKind::Caller => _ = state.busy.remove(&self.number),
        }
        if self.is_of_application() && can_keep_awake(context) && state.is_member_working() {
            drop(state);
            keep_awake(context);
        } else {
            state.waiting.insert(self.number, Some(waker));
            drop(state);
        }
        self.activity.observer.wake_by_ref();
    }

    fn end(&self, has_result: bool) {
        let mut state = self.activity.state.lock();
        if has_result {
            state.note_result();
        }
        let waker = state.waiting.remove(&self.number);
        let was_busy = state.busy.remove(&self.number).is_some();
        drop(state);
        drop(waker);
        if was_busy {
            self.activity.observer.wake_by_ref();
        }
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        self.end(false);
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

/// Returns whether a poll is one of the application's executor. Within a tracked future,
/// [`keep_awake`] would keep that busy for ever, and a blocked thread has no need of it.
pub fn can_keep_awake(context: &Context<'_>) -> bool {
    is_outermost() && !is_direct(context.waker())
}

/// Keeps the executor of a task from going idle while the threads of a member work for it. An idle
/// tokio runtime with paused time would jump to its next timer, such as the timeout of the call.
///
/// No other thread may get the waker meanwhile. If that thread were preempted within a late call of
/// it, tokio would neither run the task nor know that it is woken.
pub fn keep_awake(context: &Context<'_>) {
    thread::yield_now();
    context.waker().wake_by_ref();
}

thread_local! {
    /// The number of tracked polls that this thread is in.
    static NESTING: Cell<u32> = const { Cell::new(0) };
}

fn is_outermost() -> bool {
    NESTING.get() == 0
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

/// How long the application may take to poll a new future, or to make its next call.
const UNSEEN_TIME_MAX: Duration = Duration::from_millis(200);
