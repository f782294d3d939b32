//! The handle of a request in flight.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_kv_api::Response;
use quorate_runtime::time_slice::{self, YieldPoint};

use crate::client::base::error::Error;
use crate::client::base::refusals;

/// A request in flight. Await it on any runtime, or block on it with [`Self::wait`] or
/// [`Self::wait_timeout`].
///
/// The request set out when this handle was created. Dropping the handle does not cancel the
/// request: a write may still take place. Awaiting a read may read from the disk for a moment
/// inside `poll`. A read that needs no other member may be ready at once. A loop of such reads
/// lets other tasks run after about 2 ms.
///
/// # Errors
///
/// The call that returns the handle lists its errors. Requests of a [`Client`](crate::Client) share
/// the [errors of every request](crate::Client#errors).
///
/// # Wakers
///
/// Wakers run on a thread of the member, often the one that all requests go through, or on a thread
/// that is sending a request at that moment. So never send a request while you hold a lock that a
/// waker takes. A waker should only schedule its task, as the wakers of runtimes do; slow wakers
/// delay every other request. A waker may send requests and drop anything, including a
/// `Node`. It panics if it waits for a request, because the response might never
/// arrive. Panics in wakers are caught and affect only the task that was not woken.
///
/// # Examples
///
/// ```
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let first = node.put("a", "1"); // both are under way now
/// let second = node.put("b", "2");
/// first.wait()?;
/// pollster::block_on(second)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "a request may fail: await it or wait for it"]
pub struct Pending<T>(PendingParts<T>);

struct PendingParts<T> {
    state: Option<PendingState<T>>,
    pace: ReadPace,
}

/// How a request counts for the time slice of its task.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadPace {
    /// A loss or a timer must not yield, because `select!` would overlook it.
    Exempt,
    Unpolled(YieldPoint),
    Polled,
}

impl<T> std::fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pending").finish_non_exhaustive()
    }
}

enum PendingState<T> {
    Ready(Result<T, Error>),
    /// With the partial result of [`Wait::poll_into`].
    Waiting(Box<dyn Wait<T>>, Option<Box<T>>),
    /// The result is a part of a response.
    Picking(Box<dyn Wait<Response>>, fn(Response) -> T),
}

impl<T> Pending<T> {
    /// Creates a handle of a request that has already completed with `result`.
    ///
    /// ```
    /// let pending = quorate::Pending::ready(Ok(7));
    /// assert_eq!(pending.wait()?, 7);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn ready(result: Result<T, Error>) -> Self {
        Self::of(PendingState::Ready(result))
    }

    /// Creates a handle of a request in flight, which `wait` completes.
    #[doc(hidden)]
    pub fn waiting(wait: Box<dyn Wait<T>>) -> Self {
        Self::of(PendingState::Waiting(wait, None))
    }

    fn of(state: PendingState<T>) -> Self {
        Self(PendingParts { state: Some(state), pace: ReadPace::Exempt })
    }

    /// Marks a read, which lets other tasks run first if its task has run for long.
    pub(crate) fn yielding(mut self) -> Self {
        self.0.pace = ReadPace::Unpolled(YieldPoint::default());
        self
    }

    /// Marks a read that must not be late.
    pub(crate) fn without_yielding(mut self) -> Self {
        self.0.pace = ReadPace::Exempt;
        self
    }

    /// Blocks the thread until the response arrives, for at most a little more than the request
    /// timeout.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let first = node.put("a", "1");
    /// let second = node.put("b", "2");
    /// assert!(first.wait()?.header.revision < second.wait()?.header.revision);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [`Error`] of the request; see the call that returned this handle.
    ///
    /// # Panics
    ///
    /// If the result was taken before, by [`Self::wait_timeout`] or by polling; and in a waker.
    pub fn wait(self) -> Result<T, Error> {
        match self.0.state.expect(TAKEN) {
            PendingState::Ready(result) => result,
            PendingState::Waiting(wait, _) => wait.wait(),
            PendingState::Picking(wait, pick) => wait.wait().map(pick),
        }
        .inspect_err(refusals::note)
    }

    /// Blocks the thread until the response arrives or `timeout` has passed. Returns `None` on
    /// timeout; the request stays in flight, and the caller can wait again.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut write = node.put("k", "v");
    /// let written = loop {
    ///     if let Some(result) = write.wait_timeout(Duration::from_millis(100)) {
    ///         break result?;
    ///     }
    /// };
    /// assert!(written.header.revision > 0);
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
        let result = match self.0.state.as_mut().expect(TAKEN) {
            PendingState::Waiting(wait, _) => wait.wait_timeout(timeout),
            PendingState::Picking(wait, pick) => wait.wait_timeout(timeout).map(|it| it.map(pick)),
            PendingState::Ready(_) => self.take_ready(),
        };
        if result.is_some() {
            self.0.state = None;
        }
        result.map(|it| it.inspect_err(refusals::note))
    }

    fn take_ready(&mut self) -> Option<Result<T, Error>> {
        match self.0.state.take() {
            Some(PendingState::Ready(result)) => Some(result),
            other => {
                self.0.state = other;
                None
            }
        }
    }

    /// Polls the request as a future.
    #[doc(hidden)]
    pub fn poll_result(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Error>> {
        let has_waited = self.0.pace == ReadPace::Polled;
        if let ReadPace::Unpolled(point) = &mut self.0.pace {
            ready!(point.poll(context));
            self.0.pace = ReadPace::Polled;
        }
        if let Some(result) = self.take_ready() {
            return Poll::Ready(result.inspect_err(refusals::note));
        }
        let polled = match self.0.state.as_mut().expect(TAKEN) {
            PendingState::Waiting(wait, partial) => wait.poll_into(partial, context),
            PendingState::Picking(wait, pick) => wait.poll(context).map_ok(pick),
            PendingState::Ready(_) => Poll::Pending,
        };
        if let Poll::Ready(result) = &polled {
            result.as_ref().err().into_iter().for_each(refusals::note);
            if has_waited {
                time_slice::restart();
            }
            self.0.state = None;
        } else if !has_waited && self.0.pace == ReadPace::Polled {
            time_slice::refund();
        }
        polled
    }
}

impl Pending<Response> {
    /// Takes the result out of the response. Unlike [`Self::then`], it needs no allocation.
    pub(crate) fn pick<T: 'static>(self, pick: fn(Response) -> T) -> Pending<T> {
        match self.0.state {
            Some(PendingState::Waiting(wait, _)) => Pending::of(PendingState::Picking(wait, pick)),
            _ => self.then(move |response| Ok(pick(response))),
        }
    }
}

impl<A: 'static> Pending<A> {
    /// Shows the response to `observe` before it is returned. Applications must not use this.
    #[doc(hidden)]
    pub fn observed_by(self, observe: impl FnOnce(&A) + Send + 'static) -> Self {
        self.then(|response| {
            observe(&response);
            Ok(response)
        })
    }

    /// Returns the same request with `finish` applied to its response.
    pub(crate) fn then<T: 'static>(
        self,
        finish: impl FnOnce(A) -> Result<T, Error> + Send + 'static,
    ) -> Pending<T> {
        self.then_result(|response| response.and_then(finish))
    }

    /// Does the same with its response or its error.
    pub(crate) fn then_result<T: 'static>(
        self,
        finish: impl FnOnce(Result<A, Error>) -> Result<T, Error> + Send + 'static,
    ) -> Pending<T> {
        let mut mapped = match self.0.state.expect(TAKEN) {
            PendingState::Ready(response) => Pending::ready(finish(response)),
            PendingState::Picking(wait, pick) => {
                let finish = Some(move |response: Result<_, _>| finish(response.map(pick)));
                Pending::waiting(Box::new(MappedWait { wait: Some(wait), finish }))
            }
            PendingState::Waiting(wait, _) => {
                Pending::waiting(Box::new(MappedWait { wait: Some(wait), finish: Some(finish) }))
            }
        };
        mapped.0.pace = self.0.pace;
        mapped
    }
}

/// The implementation of a request in flight behind a [`Pending`].
pub trait Wait<T>: Send {
    /// Blocks the calling thread until the request has completed.
    ///
    /// # Errors
    ///
    /// The [`Error`] of the request.
    fn wait(self: Box<Self>) -> Result<T, Error>;

    /// Blocks the calling thread until the request has completed, or returns `None` after
    /// `timeout`. It is not called again after it has returned a result.
    ///
    /// # Errors
    ///
    /// The [`Error`] of the request.
    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Error>>;

    /// Polls the request as a future. It is not called again after it has returned a result.
    ///
    /// # Errors
    ///
    /// The [`Error`] of the request.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Error>>;

    /// Does the same, and may keep a part of the result outside, because `T` need not be `Send`.
    #[doc(hidden)]
    fn poll_into(
        &mut self,
        _partial: &mut Option<Box<T>>,
        context: &mut Context<'_>,
    ) -> Poll<Result<T, Error>> {
        self.poll(context)
    }
}

/// A wait that converts its result with `finish`.
struct MappedWait<A, F> {
    wait: Option<Box<dyn Wait<A>>>,
    finish: Option<F>,
}

impl<A, F> MappedWait<A, F> {
    fn wait_mut(&mut self) -> &mut dyn Wait<A> {
        self.wait.as_deref_mut().expect(TAKEN)
    }

    fn finish<T>(&mut self, response: Result<A, Error>) -> Result<T, Error>
    where
        F: FnOnce(Result<A, Error>) -> Result<T, Error>,
    {
        self.finish.take().expect(TAKEN)(response)
    }
}

impl<A, F, T> Wait<T> for MappedWait<A, F>
where
    F: FnOnce(Result<A, Error>) -> Result<T, Error> + Send,
{
    fn wait(mut self: Box<Self>) -> Result<T, Error> {
        let response = self.wait.take().expect(TAKEN).wait();
        self.finish(response)
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        let response = self.wait_mut().wait_timeout(timeout)?;
        Some(self.finish(response))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Error>> {
        self.wait_mut().poll(context).map(|response| self.finish(response))
    }
}

impl<T: Unpin> Future for Pending<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_result(context)
    }
}

const TAKEN: &str = "the result was taken before";
