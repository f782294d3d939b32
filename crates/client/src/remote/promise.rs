//! The response to a request of a remote client, as a promise and a [`Pending`].

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_kv_api::Response;
use quorate_runtime::clock::Deadline;
use quorate_runtime::oneshot::{self, ResponseReceiver, ResponseSender};
use quorate_types::errors::StopCause;

use super::wakers::{LazyRelay, assert_may_block};
use crate::client::base::backend::ResponsePromise;
use crate::client::base::error::Error;
use crate::client::base::pending::{Pending, Wait};

pub(super) fn promise(wakers: Arc<LazyRelay>) -> (ResponsePromise, Pending<Response>) {
    let (sender, receiver) = oneshot::channel();
    let mut sender = PromiseSender { sender: Some(sender), wakers };
    let pending = Pending::waiting(Box::new(PromiseReceiver(receiver)));
    (Box::new(move |result| sender.send(result)), pending)
}

/// Dropping it without a response sends [`Error::Stopped`].
struct PromiseSender {
    sender: Option<ResponseSender<Result<Response, Error>>>,
    wakers: Arc<LazyRelay>,
}

impl PromiseSender {
    fn send(&mut self, result: Result<Response, Error>) {
        if let Some(sender) = self.sender.take()
            && let Some(waker) = sender.send(result)
        {
            self.wakers.wake(waker);
        }
    }
}

impl Drop for PromiseSender {
    fn drop(&mut self) {
        self.send(Err(Error::Stopped(StopCause::Closed)));
    }
}

struct PromiseReceiver(ResponseReceiver<Result<Response, Error>>);

impl PromiseReceiver {
    fn wait_until(&self, deadline: Deadline) -> Option<Result<Response, Error>> {
        // Even a waker may take a response for which it need not block.
        let result = self.0.try_take();
        if result.is_some() || deadline.is_over() {
            return result;
        }
        assert_may_block();
        self.0.wait(deadline)
    }
}

impl Wait<Response> for PromiseReceiver {
    fn wait(self: Box<Self>) -> Result<Response, Error> {
        self.wait_until(Deadline::NEVER).expect("a wait without a deadline ends with a result")
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<Response, Error>> {
        self.wait_until(Deadline::after(timeout))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Response, Error>> {
        // A waker that does nothing is not worth a switch to the thread for wakers.
        if context.waker().will_wake(Waker::noop()) {
            self.0.release_waker();
            return self.0.try_take().map_or(Poll::Pending, Poll::Ready);
        }
        self.0.poll(context.waker())
    }
}
