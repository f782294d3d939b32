//! The clock that a unit test can advance.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use quorate_raft_node::driver::{Abandoned, Completer, Completion, StopCause, completion};
use quorate_runtime::activity::{Activity, FutureKind, Tracker, can_keep_awake, keep_awake};

use crate::client::base::pending::{Pending, Wait};
use crate::config::{Config, Data, Network, wrong};
use crate::error::{ConfigError, Error};
use crate::recipes::RecipeError;

/// A clock that a unit test can advance, for one [`Node`](crate::Node) in memory.
///
/// Times to live, leases, claims, delayed jobs, schedules, rate limits and the times in the history
/// follow it, and so do `now`, `after` and `time_of_day` of the node's clients. Between two calls
/// of [`Self::advance`] it runs as a real clock does. Clones are the same clock.
///
/// ```
/// use std::time::Duration;
/// use quorate::{Config, MemoryData, Node, TestClock, put_with_ttl};
///
/// let clock = TestClock::new();
/// let node = Node::open(Config::in_memory(&MemoryData::new()).test_clock(&clock))?;
/// node.txn().then(put_with_ttl("seats/12", "held", Duration::from_mins(10))).commit().wait()?;
///
/// clock.advance(Duration::from_mins(9)).wait()?;
/// assert!(node.get("seats/12").wait()?.is_some());
/// clock.advance(Duration::from_secs(60)).wait()?;
/// assert!(node.get("seats/12").wait()?.is_none());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct TestClock(Arc<Mutex<ClockState>>);

struct ClockState {
    /// The time of day at `created`.
    start: SystemTime,
    created: std::time::Instant,
    skipped: Duration,
    member: Option<ClockUser>,
}

/// The open member that has the clock.
struct ClockUser {
    activity: Arc<Activity>,
    /// Wakes the thread that carries out the requests.
    waker: Waker,
    requests: Vec<AdvanceRequest>,
}

/// A call of [`TestClock::advance`].
pub(crate) struct AdvanceRequest {
    pub(crate) duration: Duration,
    pub(crate) done: Completer<()>,
}

/// The right of a member to skip time. Dropping it frees the clock, and fails its open requests.
pub(crate) struct ClockControl(TestClock);

impl TestClock {
    /// Creates a clock that begins at the real time of day.
    pub fn new() -> Self {
        Self::starting_at(SystemTime::now())
    }

    /// Creates a clock that begins at a time of day, so that a test knows when schedules are due.
    ///
    /// ```
    /// use std::time::{Duration, UNIX_EPOCH};
    /// let midnight = UNIX_EPOCH + Duration::from_secs(20_000 * 86_400);
    /// let clock = quorate::TestClock::starting_at(midnight);
    /// ```
    pub fn starting_at(start: SystemTime) -> Self {
        let created = std::time::Instant::now();
        let state = ClockState { start, created, skipped: Duration::ZERO, member: None };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Lets `duration` pass, without waiting for it.
    ///
    /// The clock stops at each moment at which something is due, and goes on when the node and its
    /// callers are idle again. So sessions and claims are renewed, and handlers run, fail and are
    /// retried in the same order as in real time. At the end, all that was due has happened. With a
    /// duration of zero, the call only waits until they are idle. Dropping the handle does not
    /// cancel it.
    ///
    /// The clock waits for code that goes from one call of the node to the next, but not for code
    /// that awaits anything else, such as a socket or a timer of tokio. For a call that is woken
    /// and not polled, it waits two seconds.
    ///
    /// While no node is open, the time counts as that in which no member runs.
    ///
    /// # Errors
    ///
    /// - [`Error::Stopped`] if the node stops meanwhile.
    /// - [`RecipeError::InvalidSetting`] if the clock would be more than a hundred years ahead.
    pub fn advance(&self, duration: Duration) -> Pending<()> {
        let mut state = self.0.lock();
        if state.skipped.saturating_add(duration) > SKIPPED_MAX {
            let setting = "duration".to_owned();
            let reason = "a clock advances by at most a hundred years".to_owned();
            return Pending::ready(Err(RecipeError::InvalidSetting { setting, reason }.into()));
        }
        let Some(member) = &mut state.member else {
            state.skipped += duration;
            return Pending::ready(Ok(()));
        };
        let activity = member.activity.clone();
        let hold = Some(activity.track(FutureKind::Task));
        let (done, completion) = completion();
        member.requests.push(AdvanceRequest { duration, done });
        member.waker.wake_by_ref();
        Pending::waiting(Box::new(AdvanceWait { completion, activity, hold, is_polled: false }))
    }

    /// Returns by how much the clock is ahead of a real one.
    pub(crate) fn skipped(&self) -> Duration {
        self.0.lock().skipped
    }

    pub(crate) fn time_of_day(&self) -> SystemTime {
        let state = self.0.lock();
        state.start + state.created.elapsed() + state.skipped
    }

    /// Gives the clock to a member, unless another one has it.
    pub(crate) fn control(
        &self,
        activity: Arc<Activity>,
        waker: Waker,
    ) -> Result<ClockControl, ConfigError> {
        let mut state = self.0.lock();
        if state.member.is_some() {
            let found = "the clock of an open node".to_owned();
            return Err(wrong("test_clock", found, "a clock for each open node".to_owned()));
        }
        state.member = Some(ClockUser { activity, waker, requests: Vec::new() });
        Ok(ClockControl(self.clone()))
    }
}

impl Default for TestClock {
    fn default() -> Self {
        Self::new()
    }
}

impl std::fmt::Debug for TestClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TestClock").field("skipped", &self.skipped()).finish_non_exhaustive()
    }
}

impl ClockControl {
    /// Returns the calls of `advance` since the last call.
    pub(crate) fn take_requests(&self) -> Vec<AdvanceRequest> {
        let mut state = self.0.0.lock();
        state.member.as_mut().map(|member| std::mem::take(&mut member.requests)).unwrap_or_default()
    }

    pub(crate) fn has_requests(&self) -> bool {
        self.0.0.lock().member.as_ref().is_some_and(|member| !member.requests.is_empty())
    }

    pub(crate) fn skip(&self, duration: Duration) {
        self.0.0.lock().skipped += duration;
    }
}

impl Drop for ClockControl {
    fn drop(&mut self) {
        // The requests call wakers when they are dropped.
        let _dropped_unlocked = self.0.0.lock().member.take();
    }
}

impl Config {
    /// Gives the member a clock that a test can advance; see [`TestClock`]. The member must be
    /// [in memory](Self::in_memory) and have no network. Default: the clocks of the system.
    ///
    /// ```
    /// use quorate::{Config, MemoryData, TestClock};
    /// let clock = TestClock::new();
    /// assert!(Config::in_memory(&MemoryData::new()).test_clock(&clock).validate().is_ok());
    /// assert!(Config::new("data").test_clock(&clock).validate().is_err());
    /// ```
    #[must_use]
    pub fn test_clock(mut self, clock: &TestClock) -> Self {
        self.test_clock = Some(clock.clone());
        self
    }

    pub(super) fn validate_test_clock(&self) -> Result<(), ConfigError> {
        let found = match (&self.test_clock, &self.data, &self.network) {
            (None, _, _) | (_, Data::Memory(_), Network::None) => return Ok(()),
            (_, Data::Folder(_), _) => "a member with a data folder",
            (_, Data::Memory(_), _) => "a member with a network",
        };
        let expected = "a member in memory that is alone".to_owned();
        Err(wrong("test_clock", found.to_owned(), expected))
    }
}

struct AdvanceWait {
    completion: Completion<()>,
    activity: Arc<Activity>,
    /// Stops the clock until the caller's executor has run the tasks that were just spawned.
    hold: Option<Tracker>,
    is_polled: bool,
}

impl AdvanceWait {
    /// Lets the clock go on, as far as this thread is concerned.
    fn let_go(&mut self) {
        self.hold = None;
        self.activity.note_waiting();
    }
}

impl Wait<()> for AdvanceWait {
    fn wait(mut self: Box<Self>) -> Result<(), Error> {
        self.let_go();
        self.completion.wait().map_err(stopped)
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<(), Error>> {
        self.let_go();
        Some(self.completion.wait_timeout(timeout)?.map_err(stopped))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        if !std::mem::replace(&mut self.is_polled, true) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.let_go();
        let completion = Pin::new(&mut self.completion);
        if !can_keep_awake(context) {
            return completion.poll(context).map_err(stopped);
        }
        let polled = completion.poll(&mut Context::from_waker(Waker::noop()));
        if polled.is_pending() {
            keep_awake(context);
        }
        polled.map_err(stopped)
    }
}

fn stopped(_: Abandoned) -> Error {
    Error::Stopped(StopCause::Closed)
}

/// The instants of a member count nanoseconds in 64 bits, which last for 584 years.
const SKIPPED_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);
