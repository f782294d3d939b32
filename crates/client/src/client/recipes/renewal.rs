//! What recipes need that run the application's work until the process ends.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use quorate_kv_api::KvError;
use tracing::warn;

use crate::client::Client;
use crate::client::backend::{TaskHandle, TaskKind};
use crate::client::error::Error;

/// Calls `renew` four times within each `timeout` until the handle is dropped. It runs in the
/// background, so that work may block.
pub(super) fn keep_renewing(
    client: &Client,
    timeout: Duration,
    mut renew: impl FnMut() + Send + 'static,
) -> TaskHandle {
    let interval = (timeout / 4).max(INTERVAL_MIN);
    let own = client.clone();
    let task = async move {
        while own.after(interval).await.is_ok() {
            renew();
        }
    };
    client.runtime.spawn(TaskKind::Own, Box::pin(task))
}

/// Awaits the application's work, and returns its error or panic. Otherwise work that
/// always panics would end one worker after the other.
pub(super) fn failure_of<E: Into<Box<dyn std::error::Error + Send + Sync>>>(
    mut work: Pin<&mut impl Future<Output = Result<(), E>>>,
) -> impl Future<Output = Option<WorkFailure>> {
    poll_fn(move |context| match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context))) {
        Ok(polled) => polled.map(|result| result.err().map(|error| WorkFailure::of(error.into()))),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            match text.or(panic.downcast_ref::<&str>().copied()) {
                Some(text) => {
                    Poll::Ready(Some(WorkFailure::of(format!("panicked: {text}").into())))
                }
                // This unwinds on purpose, as a simulation does to end an actor.
                None => std::panic::resume_unwind(panic),
            }
        }
    })
}

/// Pauses after an error that can end without a change of the program, and returns any other.
pub(super) async fn outlast(client: &Client, name: &str, error: Error) -> Result<(), Error> {
    if is_temporary_refusal(&error) {
        warn!(name, %error, "a recipe waits until the store accepts its requests");
    } else if !error.is_retryable() && !error.is_outcome_unknown() {
        return Err(error);
    }
    // If the member has stopped for good, the pause fails.
    client.after(PAUSE).await
}

/// Why the application's work has failed.
pub(super) struct WorkFailure {
    pub(super) reason: String,
    /// Whether the store has refused it for now, so that the work itself may be sound.
    pub(super) is_refusal: bool,
}

impl WorkFailure {
    fn of(error: Box<dyn std::error::Error + Send + Sync>) -> Self {
        let error: Box<dyn std::error::Error> = error;
        let causes = std::iter::successors(Some(&*error), |error| error.source());
        let is_refusal = causes.filter_map(|it| it.downcast_ref()).any(is_temporary_refusal);
        Self { reason: error.to_string(), is_refusal }
    }
}

fn is_temporary_refusal(error: &Error) -> bool {
    use KvError::{Corrupt, LimitExceeded, NoSpace, NotKnownToAll};
    matches!(error, Error::Refused(NoSpace | LimitExceeded { .. } | Corrupt | NotKnownToAll))
}

const INTERVAL_MIN: Duration = Duration::from_millis(10);
const PAUSE: Duration = Duration::from_secs(1);
