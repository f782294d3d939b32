//! A response on its way from a member's threads to a caller.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::admission::CallerGuard;
use super::clock::Deadline;
use super::relay::wake;
use super::sync::{Condvar, Mutex};
use super::threads::assert_may_wait;

/// The member stopped before it sent a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the member stopped before it responded")]
pub struct Abandoned;

struct CompletionCell<T> {
    state: Mutex<HandoffState<T>>,
    changed: Condvar,
}

enum HandoffState<T> {
    Waiting(Option<Waker>),
    Done(Result<T, Abandoned>),
    Taken,
}

/// The sending half. Dropping it without a response sends [`Abandoned`].
pub struct Completer<T>(Option<Arc<CompletionCell<T>>>);

/// The receiving half: a `Future` for any runtime, or block with [`Self::wait`]. Dropping it ends
/// the wait, not the request.
pub struct Completion<T> {
    shared: Arc<CompletionCell<T>>,
    expectation: Option<CallerGuard>,
    /// The caller's span, for events about the request.
    span: Option<std::sync::Arc<tracing::Span>>,
}

/// Creates a connected pair.
pub fn completion<T>() -> (Completer<T>, Completion<T>) {
    let state = Mutex::new(HandoffState::Waiting(None));
    let shared = Arc::new(CompletionCell { state, changed: Condvar::new() });
    (Completer(Some(shared.clone())), Completion { shared, expectation: None, span: None })
}

impl<T> Completer<T> {
    /// Sends the response.
    pub fn complete(self, value: T) {
        self.complete_without_waking(value).into_iter().for_each(wake);
    }

    /// Sends the response, and returns the waker of the task that waits for it.
    pub(super) fn complete_without_waking(mut self, value: T) -> Option<Waker> {
        self.0.take()?.finish(Ok(value))
    }
}

impl<T> Drop for Completer<T> {
    fn drop(&mut self) {
        if let Some(shared) = self.0.take() {
            shared.finish(Err(Abandoned)).into_iter().for_each(wake);
        }
    }
}

impl<T> CompletionCell<T> {
    fn finish(&self, result: Result<T, Abandoned>) -> Option<Waker> {
        let mut state = self.state.lock();
        let before = std::mem::replace(&mut *state, HandoffState::Done(result));
        drop(state);
        self.changed.notify_one();
        match before {
            HandoffState::Waiting(waker) => waker,
            HandoffState::Done(_) | HandoffState::Taken => None,
        }
    }
}

impl<T> Completion<T> {
    /// Keeps the span of the calling task open as long as this exists.
    pub(super) fn keep_current_span(&mut self) -> std::sync::Weak<tracing::Span> {
        self.span =
            Some(tracing::Span::current()).filter(|span| !span.is_disabled()).map(Into::into);
        self.span.as_ref().map(std::sync::Arc::downgrade).unwrap_or_default()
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
        let mut state = self.shared.state.lock();
        loop {
            if let Some(result) = state.take() {
                return Some(result);
            }
            if deadline.wait(&self.shared.changed, &mut state) {
                return state.take();
            }
        }
    }
}

impl<T> Drop for Completion<T> {
    fn drop(&mut self) {
        // A task that no longer waits is not woken, and its waker is released.
        let mut state = self.shared.state.lock();
        let waker = match &mut *state {
            HandoffState::Waiting(waker) => waker.take(),
            HandoffState::Done(_) | HandoffState::Taken => None,
        };
        drop(state);
        drop(waker);
    }
}

impl<T> HandoffState<T> {
    fn take(&mut self) -> Option<Result<T, Abandoned>> {
        match self {
            Self::Waiting(_) => None,
            Self::Done(_) => match std::mem::replace(self, Self::Taken) {
                Self::Done(result) => Some(result),
                _ => None,
            },
            Self::Taken => panic!("the response was already taken"),
        }
    }
}

impl<T> Future for Completion<T> {
    type Output = Result<T, Abandoned>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.shared.state.lock();
        if let Some(result) = state.take() {
            drop(state);
            self.expectation.iter().for_each(|caller| caller.wakers().help(context.waker()));
            return Poll::Ready(result);
        }
        let former = match &mut *state {
            HandoffState::Waiting(Some(known)) if known.will_wake(context.waker()) => None,
            HandoffState::Waiting(waker) => waker.replace(context.waker().clone()),
            HandoffState::Done(_) | HandoffState::Taken => None,
        };
        drop(state);
        drop(former);
        Poll::Pending
    }
}
