//! Keys and all their changes, without a gap between reading and watching.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use quorate_kv_api::{Event, KeyValue, KvError, RangeResponse};

use crate::client::Client;
use crate::client::error::Error;
use crate::client::pending::Pending;
use crate::client::request::Range;
use crate::client::watch::{Watch, Watcher};

/// Reads keys, then watches them from the next revision on. If a compaction overtakes the watch,
/// the keys are read again.
pub(super) struct KeyFollower {
    client: Client,
    keys: KeySelector,
    state: FollowerState,
}

/// The keys to follow.
#[derive(Clone)]
pub(super) enum KeySelector {
    /// One key.
    One(Bytes),
    /// All keys that start with this prefix.
    Prefix(Bytes),
}

/// An item of a [`KeyFollower`].
pub(super) enum KeyUpdate {
    /// All keys as of one revision. This is the first item, and is repeated after a gap.
    All { kvs: Vec<KeyValue>, revision: i64 },
    /// The changes since then.
    Changes(Vec<Event>),
}

enum FollowerState {
    Reading(Pending<RangeResponse>),
    Watching(Watcher),
}

impl KeyFollower {
    pub(super) fn new(client: &Client, keys: KeySelector) -> Self {
        let state = FollowerState::Reading(client.range(keys.range()));
        Self { client: client.clone(), keys, state }
    }

    /// Continues until there is something to return. After an error, the keys are read again.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<KeyUpdate, Error>> {
        loop {
            let error = match &mut self.state {
                FollowerState::Reading(pending) => match ready!(pending.poll_result(context)) {
                    Ok(found) => match self.watch(found) {
                        Ok(followed) => return Poll::Ready(Ok(followed)),
                        Err(error) => error,
                    },
                    Err(error) => error,
                },
                FollowerState::Watching(watcher) => {
                    let next = ready!(watcher.poll_next(context));
                    // The watch ends with an error, and is not polled after that.
                    match next.expect("a watch goes on until an error") {
                        Ok(response) => {
                            return Poll::Ready(Ok(KeyUpdate::Changes(response.events)));
                        }
                        Err(error) => error,
                    }
                }
            };
            self.state = FollowerState::Reading(self.client.range(self.keys.range()));
            if !matches!(error, Error::Refused(KvError::Compacted { .. })) {
                return Poll::Ready(Err(error));
            }
        }
    }

    fn watch(&mut self, found: RangeResponse) -> Result<KeyUpdate, Error> {
        let revision = found.header.revision;
        // A watch from a known revision completes immediately.
        let watcher = self.client.watch(self.keys.watch().from_revision(revision + 1)).wait()?;
        self.state = FollowerState::Watching(watcher);
        Ok(KeyUpdate::All { kvs: found.kvs, revision })
    }
}

impl KeySelector {
    fn range(&self) -> Range {
        match self {
            Self::One(key) => Range::key(key.clone()),
            Self::Prefix(prefix) => Range::prefix(prefix.clone()),
        }
    }

    fn watch(&self) -> Watch {
        match self {
            Self::One(key) => Watch::key(key.clone()),
            Self::Prefix(prefix) => Watch::prefix(prefix.clone()),
        }
    }
}
