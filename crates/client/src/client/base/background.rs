//! Work that continues in the background after its caller has given up.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_types::Instant;

use crate::client::Client;
use crate::client::base::backend::TaskKind;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;

/// Runs `work`: the first step on the calling thread and the rest in the background, until it is
/// done or the member stops.
pub(crate) fn in_background(client: &Client, work: impl Future<Output = ()> + Send + 'static) {
    let mut work = Box::pin(work);
    if work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
        client.runtime.spawn(TaskKind::Own, work).detach();
    }
}

/// Returns the handle of `work`. The task that awaits the handle polls the work, which saves a
/// change of threads. If the handle is dropped, the work goes on in the background.
#[cfg(feature = "serde")]
pub(crate) fn to_the_end<T: Send + 'static>(
    client: Client,
    work: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Pending<T> {
    struct Unfinished<T: 'static> {
        client: Client,
        work: Option<futures_util::future::BoxFuture<'static, T>>,
    }

    impl<T> Drop for Unfinished<T> {
        fn drop(&mut self) {
            if let Some(work) = self.work.take() {
                in_background(&self.client, async { _ = work.await });
            }
        }
    }

    let runtime = client.runtime();
    let mut unfinished = Unfinished { client, work: Some(Box::pin(work)) };
    Pending::steps(runtime, async move {
        let result = unfinished.work.as_mut().expect("it was set above").await;
        unfinished.work = None;
        drop(unfinished);
        result
    })
}

/// Awaits `work`, and returns `None` if the deadline comes first.
///
/// # Errors
///
/// [`Error::Stopped`].
pub async fn before<T>(
    client: &Client,
    deadline: Instant,
    work: impl Future<Output = T>,
) -> Result<Option<T>, Error> {
    let mut work = pin!(work);
    let mut timer = None;
    poll_fn(|context| {
        if let Poll::Ready(result) = work.as_mut().poll(context) {
            return Poll::Ready(Ok(Some(result)));
        }
        let timer = timer.get_or_insert_with(|| client.runtime().timer(deadline));
        timer.poll_result(context).map_ok(|()| None)
    })
    .await
}

/// Awaits `work`, and returns `None` once `end` is ready.
pub(crate) async fn unless<T>(end: impl Future, work: impl Future<Output = T>) -> Option<T> {
    let mut end = pin!(end);
    let mut work = pin!(work);
    poll_fn(|context| match end.as_mut().poll(context) {
        Poll::Ready(_) => Poll::Ready(None),
        Poll::Pending => work.as_mut().poll(context).map(Some),
    })
    .await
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

/// The delay before a failed request is repeated.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(200);
