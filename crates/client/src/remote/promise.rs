//! A response that one thread delivers and another one waits for.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_kv_api::protocol::Response;
use quorate_runtime::threads::Condvar;
use quorate_types::errors::StopCause;

use super::wakers::{WakerQueue, assert_may_block};
use crate::client::backend::ResponsePromise;
use crate::client::error::Error;
use crate::client::pending::{Pending, Wait};

pub(super) fn promise(wakers: Arc<WakerQueue>) -> (ResponsePromise, Pending<Response>) {
    let slot = Arc::new(Slot::default());
    let mut sender = SlotSender { slot: Some(slot.clone()), wakers };
    (Box::new(move |result| sender.send(result)), Pending::waiting(Box::new(SlotReceiver(slot))))
}

#[derive(Default)]
struct Slot {
    state: Mutex<SlotState>,
    filled: Condvar,
}

#[derive(Default)]
struct SlotState {
    result: Option<Result<Response, Error>>,
    waker: Option<Waker>,
}

struct SlotSender {
    slot: Option<Arc<Slot>>,
    wakers: Arc<WakerQueue>,
}

impl SlotSender {
    fn send(&mut self, result: Result<Response, Error>) {
        let Some(slot) = self.slot.take() else { return };
        let mut state = slot.state.lock();
        state.result = Some(result);
        let waker = state.waker.take();
        drop(state);
        slot.filled.notify_one();
        if let Some(waker) = waker {
            self.wakers.push(waker);
        }
    }
}

impl Drop for SlotSender {
    fn drop(&mut self) {
        self.send(Err(Error::Stopped(StopCause::Closed)));
    }
}

struct SlotReceiver(Arc<Slot>);

impl SlotReceiver {
    fn wait_until(&self, deadline: Option<Instant>) -> Option<Result<Response, Error>> {
        let mut state = self.0.state.lock();
        while state.result.is_none() && deadline.is_none_or(|at| Instant::now() < at) {
            assert_may_block();
            match deadline {
                Some(deadline) => _ = self.0.filled.wait_until(&mut state, deadline),
                None => self.0.filled.wait(&mut state),
            }
        }
        state.result.take()
    }
}

impl Wait<Response> for SlotReceiver {
    fn wait(self: Box<Self>) -> Result<Response, Error> {
        self.wait_until(None).expect("a wait without a deadline ends with a result")
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<Response, Error>> {
        self.wait_until(Instant::now().checked_add(timeout))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Response, Error>> {
        // Wakers are cloned and dropped outside the lock, because that is the application's code.
        let waker = context.waker();
        let mut waker = (!waker.will_wake(Waker::noop())).then(|| waker.clone());
        let mut state = self.0.state.lock();
        std::mem::swap(&mut state.waker, &mut waker);
        state.result.take().map_or(Poll::Pending, Poll::Ready)
    }
}
