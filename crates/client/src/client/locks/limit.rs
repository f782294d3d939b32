//! Time limits for waits that leave no trace when they are cancelled.

use std::time::Duration;

use quorate_types::Instant;

use crate::client::Client;
use crate::client::base::background::before;
use crate::client::base::error::Error;

/// A time limit. It never interrupts work that may leave a trace: after a timeout, nothing is left
/// behind.
#[derive(Clone, Copy)]
pub(crate) struct TimeLimit(Option<Instant>);

impl TimeLimit {
    /// Creates a limit of `duration` from now, or none.
    pub(crate) fn new(client: &Client, duration: Option<Duration>) -> Self {
        Self(duration.map(|duration| client.now() + duration))
    }

    /// Returns whether there is no limit.
    pub(crate) fn is_endless(self) -> bool {
        self.0.is_none()
    }

    /// Waits for `work`; `None` if the time is over first.
    pub(crate) async fn wait<T>(
        self,
        client: &Client,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<Option<T>, Error> {
        let Some(until) = self.0 else { return work.await.map(Some) };
        if client.now() >= until {
            return Ok(None);
        }
        before(client, until, work).await?.transpose()
    }
}
