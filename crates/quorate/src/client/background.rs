//! Work that continues in the background after its caller has given up.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use quorate_types::Instant;

use crate::client::Client;
use crate::client::pending::Pending;
use crate::client::seam::Task;

/// Runs `work`: the first step on the calling thread and the rest in the background, until it is
/// done or the member stops.
pub(crate) fn in_background(client: &Client, work: impl Future<Output = ()> + Send + 'static) {
    let mut work = Work(Box::pin(work));
    if work.step(client.now()).is_some() {
        client.seam().spawn(Box::new(work)).detach();
    }
}

/// Repeats a request until it was carried out or can no longer be.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M109))]
pub(crate) async fn persist<T>(client: &Client, request: impl Fn() -> Pending<T>)
where
    T: Unpin,
{
    loop {
        let is_open = request().await.is_err_and(|error| error.is_retryable());
        if !is_open {
            return;
        }
        // If the member has stopped, the next request fails.
        let _stopped = client.after(RETRY_INTERVAL).await;
    }
}

struct Work(Pin<Box<dyn Future<Output = ()> + Send>>);

impl Task for Work {
    fn step(&mut self, now: Instant) -> Option<Instant> {
        let polled = self.0.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        polled.is_pending().then(|| now + POLL_INTERVAL)
    }
}

/// How often background work is polled. No caller waits for it.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The delay before a failed request is repeated.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(200);
