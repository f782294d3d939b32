//! Calls that run the application's closures.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use quorate_runtime::activity::{FutureKind, Tracker, poll_tracked};

use crate::client::Client;
use crate::client::base::backend::Runtime;

/// A call that runs the application's code, which may borrow. Await it on any runtime, or block on
/// it with [`Self::wait`]. It is `Send` if that code is.
#[must_use = "nothing happens until this is awaited or waited for"]
pub struct LazyCall<F> {
    runtime: Arc<dyn Runtime>,
    future: Pin<Box<F>>,
    tracker: Option<Tracker>,
}

impl<F: Future> LazyCall<F> {
    pub(crate) fn new(client: &Client, future: F) -> Self {
        let runtime = client.runtime();
        let tracker = runtime.activity().map(|activity| activity.track(FutureKind::Caller));
        Self { runtime, future: Box::pin(future), tracker }
    }

    /// Blocks the thread until the call has completed, and returns its result.
    ///
    /// # Panics
    ///
    /// In a waker.
    pub fn wait(mut self) -> F::Output {
        let mut output = None;
        self.runtime.clone().wait(None, &mut |context| {
            Pin::new(&mut self).poll(context).map(|ended| output = Some(ended))
        });
        output.expect("there is no time limit")
    }
}

impl<F: Future> Future for LazyCall<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { future, tracker, .. } = self.get_mut();
        poll_tracked(future.as_mut(), tracker.as_ref(), context)
    }
}

impl<F> std::fmt::Debug for LazyCall<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LazyCall").finish_non_exhaustive()
    }
}
