//! Finds out how long ago something has happened to a job.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::Change;
use quorate_types::Instant;

use crate::client::Client;
use crate::client::keys::history::{History, Keys};

/// Dates revisions by the history, or else by when this process has seen them. Both may be too
/// short an age, but never too long a one.
pub(super) struct RevisionAges {
    client: Client,
    seen: Vec<(i64, Instant)>,
}

impl RevisionAges {
    pub(super) fn new(client: Client) -> Self {
        Self { client, seen: Vec::new() }
    }

    /// Notes the present revision.
    pub(super) fn note(&mut self, revision: i64) {
        if self.seen.len() == SEEN_MAX {
            let older = Vec::from_iter(self.seen.drain(..SEEN_MAX / 2).step_by(2));
            self.seen.splice(..0, older);
        }
        self.seen.push((revision, self.client.now()));
    }

    /// Returns the age of the change of a key at a revision.
    pub(super) async fn of_change(&self, revision: i64, key: Bytes) -> Duration {
        let history = self.client.history(Keys::key(key)).after(revision - 1).until(revision);
        self.age(revision, first_of(history).await).await
    }

    /// Returns the age of the oldest change of a key that the history still has.
    pub(super) async fn of_first_change(&self, key: Bytes) -> Duration {
        match first_of(self.client.history(Keys::key(key))).await {
            Some(change) => self.age(change.revision, Some(change)).await,
            None => Duration::ZERO,
        }
    }

    async fn age(&self, revision: i64, change: Option<Change>) -> Duration {
        let seen = self.seen.iter().find(|(newest, _)| *newest >= revision);
        let seen = seen.map(|(_, at)| self.client.now() - *at);
        let recorded =
            match (change.and_then(|change| change.time), self.client.time_of_day().await) {
                (Some(time), Ok(now)) => now.duration_since(time).ok(),
                _ => None,
            };
        seen.max(recorded).unwrap_or_default()
    }
}

async fn first_of(mut history: History) -> Option<Change> {
    poll_fn(|context| history.poll_next(context)).await?.ok()
}

const SEEN_MAX: usize = 512;
