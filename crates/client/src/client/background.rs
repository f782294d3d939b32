//! Work that continues in the background after its caller has given up.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_types::{Instant, Task};

use crate::client::Client;
use crate::client::backend::TaskKind;
use crate::client::error::Error;
use crate::client::pending::Pending;

/// Runs `work`: the first step on the calling thread and the rest in the background, until it is
/// done or the member stops.
pub(crate) fn in_background(client: &Client, work: impl Future<Output = ()> + Send + 'static) {
    let mut work = FutureTask(Box::pin(work));
    if work.step(client.now()).is_some() {
        client.runtime().spawn(TaskKind::Own, Box::new(work)).detach();
    }
}

/// Repeats a request until it was carried out or can no longer be; returns the error then.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M109))]
pub(crate) async fn persist<T>(client: &Client, request: impl Fn() -> Pending<T>) -> Option<Error>
where
    T: Unpin,
{
    loop {
        let error = request().await.err();
        let is_open = error.as_ref().is_some_and(Error::is_retryable);
        if !is_open {
            return error;
        }
        // If the member has stopped, the next request fails.
        let _stopped = client.after(RETRY_INTERVAL).await;
    }
}

/// Removes a key of a session. If the key is known to exist, pass the session's loss: the removal
/// then also outlasts a missing permission, which may return before the session ends.
pub(crate) async fn persist_removal<T: Unpin>(
    client: &Client,
    mut lost: Option<Pending<()>>,
    removal: impl Fn() -> Pending<T>,
) {
    while persist(client, &removal).await.is_some_and(|error| error.is_permission_denied()) {
        let Some(lost) = &mut lost else { return };
        let _stopped = client.after(RETRY_INTERVAL).await;
        if poll_fn(|context| Poll::Ready(lost.poll_result(context).is_ready())).await {
            return;
        }
    }
}

struct FutureTask(Pin<Box<dyn Future<Output = ()> + Send>>);

impl Task for FutureTask {
    fn step(&mut self, now: Instant) -> Option<Instant> {
        let polled = self.0.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        polled.is_pending().then(|| now + POLL_INTERVAL)
    }
}

/// How often background work is polled. No caller waits for it.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The delay before a failed request is repeated.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(200);
