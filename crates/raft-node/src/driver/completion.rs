//! A response on its way from a member's threads to a caller.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use quorate_runtime::clock::Deadline;
use quorate_runtime::duty::assert_may_wait;
use quorate_runtime::oneshot::{self, ResponseReceiver, ResponseSender};
use quorate_runtime::relay::wake;

use super::admission::CallerGuard;

/// The member stopped before it sent a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the member stopped before it responded")]
pub struct Abandoned;

/// The sending half. Dropping it without a response sends [`Abandoned`].
pub struct Completer<T>(Option<ResponseSender<Result<T, Abandoned>>>);

/// The receiving half: a `Future` for any runtime, or block with [`Self::wait`]. Dropping it ends
/// the wait, not the request.
pub struct Completion<T> {
    receiver: ResponseReceiver<Result<T, Abandoned>>,
    expectation: Option<CallerGuard>,
    /// The caller's span, for events about the request.
    span: Option<Arc<tracing::Span>>,
}

/// Creates a connected pair.
pub fn completion<T>() -> (Completer<T>, Completion<T>) {
    let (sender, receiver) = oneshot::channel();
    (Completer(Some(sender)), Completion { receiver, expectation: None, span: None })
}

impl<T> Completer<T> {
    /// Sends the response.
    pub fn complete(self, value: T) {
        if let Some(waker) = self.complete_without_waking(value) {
            wake(waker);
        }
    }

    /// Sends the response, and returns the waker of the task that waits for it.
    pub(super) fn complete_without_waking(mut self, value: T) -> Option<Waker> {
        self.0.take()?.send(Ok(value))
    }
}

impl<T> Drop for Completer<T> {
    fn drop(&mut self) {
        if let Some(sender) = self.0.take()
            && let Some(waker) = sender.send(Err(Abandoned))
        {
            wake(waker);
        }
    }
}

impl<T> Completion<T> {
    /// Keeps the span of the calling task open as long as this completion exists.
    pub(super) fn keep_current_span(&mut self) -> Weak<tracing::Span> {
        self.span =
            Some(tracing::Span::current()).filter(|span| !span.is_disabled()).map(Into::into);
        self.span.as_ref().map(Arc::downgrade).unwrap_or_default()
    }

    /// Creates a completion that already has its response.
    pub fn ready(value: T) -> Self {
        let (completer, completion) = completion();
        completer.complete(value);
        completion
    }

    /// Keeps `expectation` for the lifetime of this completion.
    pub(super) fn with(mut self, expectation: CallerGuard) -> Self {
        self.expectation = Some(expectation);
        self
    }

    /// Blocks the thread until the response arrives.
    ///
    /// # Errors
    ///
    /// [`Abandoned`] if the member stopped.
    ///
    /// # Panics
    ///
    /// If the response was already taken, through [`Self::wait_timeout`] or by polling. Also on a
    /// thread that the member cannot work without, such as one that calls a waker: the response
    /// might never arrive.
    pub fn wait(&mut self) -> Result<T, Abandoned> {
        self.wait_until(Deadline::NEVER).expect("there is no time limit")
    }

    /// Blocks the thread until the response arrives or `timeout` has passed. In the latter case it
    /// returns `None`, and the caller may wait again.
    ///
    /// # Panics
    ///
    /// As [`Self::wait`].
    pub fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Abandoned>> {
        self.wait_until(Deadline::after(timeout))
    }

    fn wait_until(&mut self, deadline: Deadline) -> Option<Result<T, Abandoned>> {
        assert_may_wait();
        self.receiver.wait(deadline)
    }
}

impl<T> Drop for Completion<T> {
    fn drop(&mut self) {
        self.receiver.release_waker();
    }
}

impl<T> Future for Completion<T> {
    type Output = Result<T, Abandoned>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = ready!(self.receiver.poll(context.waker()));
        if let Some(caller) = &self.expectation {
            caller.wakers().help(context.waker());
        }
        Poll::Ready(result)
    }
}
