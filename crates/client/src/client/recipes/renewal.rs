//! What recipes need that run the application's work until the process ends.

use std::time::Duration;

use quorate_kv_api::KvError;
use quorate_types::{Instant, Task};
use tracing::warn;

use crate::client::Client;
use crate::client::backend::{TaskHandle, TaskKind};
use crate::client::error::Error;

/// Calls `renew` four times within each `timeout` until the handle is dropped. It runs in the
/// background, so that work may block.
pub(super) fn keep_renewing(
    client: &Client,
    timeout: Duration,
    renew: impl FnMut() + Send + 'static,
) -> TaskHandle {
    let interval = (timeout / 4).max(INTERVAL_MIN);
    let task = RenewalTask { next: client.now() + interval, interval, renew };
    client.runtime.spawn(TaskKind::Own, Box::new(task))
}

/// Pauses after an error that can end without a change of the program, and returns any other.
pub(super) async fn outlast(client: &Client, name: &str, error: Error) -> Result<(), Error> {
    use KvError::{Corrupt, LimitExceeded, NoSpace, NotKnownToAll};
    match &error {
        Error::Refused(NoSpace | LimitExceeded { .. } | Corrupt | NotKnownToAll) => {
            warn!(name, %error, "a recipe waits until the store accepts its requests");
        }
        // If the member has stopped for good, the pause fails.
        _ if error.is_retryable() || error.is_outcome_unknown() => {}
        _ => return Err(error),
    }
    client.after(PAUSE).await
}

struct RenewalTask<F> {
    next: Instant,
    interval: Duration,
    renew: F,
}

impl<F: FnMut() + Send> Task for RenewalTask<F> {
    fn step(&mut self, now: Instant) -> Option<Instant> {
        if now >= self.next {
            (self.renew)();
            self.next = now + self.interval;
        }
        Some(self.next)
    }
}

const INTERVAL_MIN: Duration = Duration::from_millis(10);
const PAUSE: Duration = Duration::from_secs(1);
