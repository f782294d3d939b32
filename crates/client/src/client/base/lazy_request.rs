//! Sequences of requests that run while they are awaited.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::thread::{self, ThreadId};
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_runtime::activity::{FutureKind, Tracker, poll_tracked};
use quorate_types::Instant;

use crate::client::base::backend::Runtime;
use crate::client::base::error::Error;
use crate::client::base::pending::{Pending, Wait};

/// A sequence of several requests. Await it on any runtime, or block on it with [`Self::wait`] or
/// [`Self::wait_timeout`].
///
/// Nothing is sent before that, and the sequence makes progress only while it is awaited or waited
/// for. The call that returns it says what remains if it is dropped halfway; the
/// [recipes](crate::recipes) undo what they have written. The handle of a single request that was
/// already sent is a [`Pending`].
///
/// ```
/// use quorate::recipes::{Mutex, Session};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let session = Session::start(&node, std::time::Duration::from_secs(5)).wait()?;
/// let lock = Mutex::new(&session, "report").lock(); // nothing was sent yet
/// let guard = lock.wait()?;
/// # guard.unlock().wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "nothing happens until this is awaited or waited for"]
pub struct LazyRequest<T>(Pending<T>);

impl<T> LazyRequest<T> {
    /// Creates a sequence that has already completed with `result`.
    pub(crate) fn ready(result: Result<T, Error>) -> Self {
        Self(Pending::ready(result))
    }

    /// Blocks the thread until the sequence has completed.
    ///
    /// ```
    /// # use quorate::recipes::Session;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let opening = Session::start(&node, std::time::Duration::from_secs(60));
    /// assert!(node.leases().wait()?.leases.is_empty());
    /// let session = opening.wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [`Error`] of the first request that fails; see the call that returned this handle.
    ///
    /// # Panics
    ///
    /// If the result was taken before, by [`Self::wait_timeout`] or by polling; and in a waker.
    pub fn wait(self) -> Result<T, Error> {
        self.0.wait()
    }

    /// Blocks the thread until the sequence has completed or `timeout` has passed. Returns `None`
    /// on timeout; the sequence then pauses until it is awaited or waited for again.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::Session;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut opening = Session::start(&node, std::time::Duration::from_secs(5));
    /// let session = loop {
    ///     if let Some(result) = opening.wait_timeout(Duration::from_millis(100)) {
    ///         break result?;
    ///     }
    /// };
    /// assert!(!session.is_lost());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::wait`].
    ///
    /// # Panics
    ///
    /// As [`Self::wait`].
    pub fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        self.0.wait_timeout(timeout)
    }
}

impl<T: Send + 'static> LazyRequest<T> {
    pub(crate) fn new(
        runtime: Arc<dyn Runtime>,
        steps: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Self {
        Self(Pending::steps(runtime, steps))
    }

    /// Creates a sequence that sets `thread` when a caller blocks on it.
    pub(crate) fn noting_thread(
        runtime: Arc<dyn Runtime>,
        thread: BlockedThread,
        steps: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Self {
        let sequence = Sequence::new(runtime, Box::pin(steps), Some(thread));
        Self(Pending::waiting(Box::new(sequence)))
    }

    /// Returns the same sequence with `finish` applied to its result.
    pub(crate) fn then<U: 'static>(
        self,
        finish: impl FnOnce(T) -> Result<U, Error> + Send + 'static,
    ) -> LazyRequest<U> {
        LazyRequest(self.0.then(finish))
    }
}

impl<T: Unpin> Future for LazyRequest<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_result(context)
    }
}

impl<T> std::fmt::Debug for LazyRequest<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LazyRequest").finish_non_exhaustive()
    }
}

impl<T: Send + 'static> Pending<T> {
    /// Creates a request part of which runs on the waiting thread or task. That part must have no
    /// effect that others can see, because it may never run.
    ///
    /// # Errors
    ///
    /// Those of `steps`.
    #[doc(hidden)]
    pub fn steps(
        runtime: Arc<dyn Runtime>,
        steps: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Self {
        Self::waiting(Box::new(Sequence::new(runtime, Box::pin(steps), None)))
    }
}

/// The thread that blocks on a sequence; empty while it is only awaited.
pub(crate) type BlockedThread = Arc<OnceLock<ThreadId>>;

/// The implementation of a sequence: a future that sends one request after the other.
struct Sequence<T> {
    runtime: Arc<dyn Runtime>,
    steps: BoxFuture<'static, Result<T, Error>>,
    thread: Option<BlockedThread>,
    tracker: Option<Tracker>,
}

impl<T: Send> Sequence<T> {
    fn new(
        runtime: Arc<dyn Runtime>,
        steps: BoxFuture<'static, Result<T, Error>>,
        thread: Option<BlockedThread>,
    ) -> Self {
        let tracker = runtime.activity().map(|activity| activity.track(FutureKind::Caller));
        Self { runtime, steps, thread, tracker }
    }

    fn wait_until(&mut self, until: Option<Instant>) -> Option<Result<T, Error>> {
        if let Some(blocked) = &self.thread {
            blocked.get_or_init(|| thread::current().id());
        }
        // A short wait must not end with a yield.
        if until.is_some() {
            quorate_runtime::time_slice::restart();
        }
        let mut result = None;
        let Self { runtime, steps, tracker, .. } = self;
        runtime.wait(until, &mut |context| {
            poll_tracked(steps.as_mut(), tracker.as_ref(), context)
                .map(|ended| result = Some(ended))
        });
        result
    }
}

impl<T: Send> Wait<T> for Sequence<T> {
    fn wait(mut self: Box<Self>) -> Result<T, Error> {
        self.wait_until(None).expect("there is no time limit")
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        let until = self.runtime.now() + timeout;
        self.wait_until(Some(until))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Error>> {
        poll_tracked(self.steps.as_mut(), self.tracker.as_ref(), context)
    }
}
