//! Waiting for changes of keys.

use std::future::poll_fn;
use std::task::Poll;

use quorate_kv_api::{Event, KvError};

use super::session::Session;
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::keys::watch::{Watch, Watcher};

/// The changes of watched keys.
pub(crate) struct ChangeFeed {
    watcher: Watcher,
    /// The session without which waiting is pointless.
    session: Option<(Session, Pending<()>)>,
}

impl ChangeFeed {
    pub(crate) async fn of(client: &Client, watch: Watch) -> Result<Self, Error> {
        Ok(Self { watcher: client.watch(watch).await?, session: None })
    }

    /// Watches keys while `session` lives.
    pub(crate) async fn during(session: &Session, watch: Watch) -> Result<Self, Error> {
        let watcher = session.client().watch(watch).await?;
        Ok(Self { watcher, session: Some((session.clone(), session.lost())) })
    }

    /// Returns the next changes; `None` if they were compacted before they could be read, so that
    /// the caller has to read the current state.
    ///
    /// # Errors
    ///
    /// [`RecipeError::SessionLost`](crate::recipes::RecipeError::SessionLost), and the errors of
    /// the watch.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Event>>, Error> {
        let response = poll_fn(|context| {
            if let Some((session, lost)) = &mut self.session
                && lost.poll_result(context).is_ready()
            {
                return Poll::Ready(Some(Err(session.lost_error())));
            }
            self.watcher.poll_next(context)
        });
        match response.await {
            Some(Ok(response)) => Ok(Some(response.events)),
            Some(Err(Error::Refused(KvError::Compacted { .. }))) | None => Ok(None),
            Some(Err(error)) => Err(error),
        }
    }

    /// Returns the revision up to which all changes were delivered; `None` if there are changes to
    /// be read.
    pub(crate) fn progress(&self) -> Pending<Option<i64>> {
        self.watcher.progress()
    }
}
