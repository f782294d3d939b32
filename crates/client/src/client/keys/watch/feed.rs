//! Keys and all their changes, across outages.

use std::task::{Context, Poll, ready};

use quorate_kv_api::{KvError, LimitKind};

use super::follower::{KeyFollower, KeyUpdate};
use crate::client::Client;
use crate::client::base::background::RETRY_INTERVAL;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;

/// A follower that waits while the cluster cannot be reached.
pub(crate) struct KeyFeed {
    client: Client,
    /// `None` after the last item.
    follower: Option<KeyFollower>,
    /// The wait after an error that passes.
    pause: Option<Pending<()>>,
    /// A reset waits for the first values, so that a view keeps its last ones during an outage.
    reset: Option<KeyUpdate>,
    /// The update that follows the reset.
    held: Option<KeyUpdate>,
}

impl KeyFeed {
    pub(crate) fn new(client: &Client, prefix: String) -> Self {
        let follower = Some(KeyFollower::of_prefix(client, prefix.into()));
        Self { client: client.clone(), follower, pause: None, reset: None, held: None }
    }

    #[cfg(feature = "serde")]
    pub(crate) fn wait(&mut self) -> Option<Result<KeyUpdate, Error>> {
        let client = self.client.clone();
        crate::client::base::lazy_call::LazyCall::new(
            &client,
            std::future::poll_fn(|context| self.poll_next(context)),
        )
        .wait()
    }

    pub(crate) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<KeyUpdate, Error>>> {
        if let Some(update) = self.held.take() {
            return Poll::Ready(Some(Ok(update)));
        }
        let Some(follower) = &mut self.follower else { return Poll::Ready(None) };
        let failure = loop {
            if let Some(pause) = &mut self.pause {
                if let Err(stopped) = ready!(pause.poll_result(context)) {
                    break stopped;
                }
                self.pause = None;
            }
            match ready!(follower.poll(context)) {
                Ok(reset @ KeyUpdate::Reset(_)) => self.reset = Some(reset),
                Ok(update) => {
                    let Some(reset) = self.reset.take() else {
                        return Poll::Ready(Some(Ok(update)));
                    };
                    self.held = Some(update);
                    return Poll::Ready(Some(Ok(reset)));
                }
                Err(error) if error.is_retryable() && !is_limit_of_watches(&error) => {
                    self.pause = Some(self.client.after(RETRY_INTERVAL));
                }
                Err(error) => break error,
            }
        };
        self.follower = None;
        Poll::Ready(Some(Err(failure)))
    }
}

/// Such a refusal may last for good, and each further attempt would read all values again.
fn is_limit_of_watches(error: &Error) -> bool {
    matches!(
        error,
        Error::Refused(
            KvError::TooManyWatches { .. }
                | KvError::LimitExceeded { kind: LimitKind::Watches, .. }
        )
    )
}
