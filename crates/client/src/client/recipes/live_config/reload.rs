//! The background task of a live value.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::KeyValue;
use quorate_types::{Instant, Task};

use super::LiveState;
use super::cell::LiveCell;
use crate::client::error::Error;
use crate::client::recipes::RecipeError;
use crate::client::recipes::follow::{KeyFollower, KeyUpdate};

/// Parses a value, or returns the reason why it cannot.
pub(super) type ParseConfig<T> = Box<dyn Fn(&[u8]) -> Result<T, String> + Send>;

/// Follows a key and parses its value.
pub(super) struct ReloadTask<T> {
    follower: KeyFollower,
    key: Bytes,
    parse: ParseConfig<T>,
    /// Dropped with the last handle.
    shared: Weak<LiveCell<T>>,
}

impl<T> ReloadTask<T> {
    pub(super) fn new(
        follower: KeyFollower,
        key: Bytes,
        parse: ParseConfig<T>,
        shared: &Arc<LiveCell<T>>,
    ) -> Self {
        Self { follower, key, parse, shared: Arc::downgrade(shared) }
    }

    /// Processes the next change.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        let followed = ready!(self.follower.poll(context))?;
        let Some(shared) = self.shared.upgrade() else { return Poll::Ready(Ok(())) };
        match followed {
            KeyUpdate::All { kvs, revision } => match kvs.into_iter().next() {
                Some(kv) => self.take(&shared, &kv),
                None => self.take_absence(&shared, revision),
            },
            KeyUpdate::Changes(events) => {
                for event in events {
                    let is_delete = event.is_delete();
                    let kv = event.kv;
                    if is_delete {
                        self.take_absence(&shared, kv.mod_revision);
                    } else {
                        self.take(&shared, &kv);
                    }
                }
            }
        }
        Poll::Ready(Ok(()))
    }

    fn take(&self, shared: &LiveCell<T>, kv: &KeyValue) {
        let revision = kv.mod_revision;
        let before = shared.state();
        if before.revision == revision {
            // The value was read again after a gap in which it did not change.
            return;
        }
        let parsed = catch_unwind(AssertUnwindSafe(|| (self.parse)(&kv.value)));
        let parsed = parsed.unwrap_or_else(|_| Err("the parser panicked".to_owned()));
        shared.set(match parsed {
            Ok(value) => LiveState { value: Arc::new(value), revision, problem: None },
            Err(reason) => {
                let key = String::from_utf8_lossy(&self.key).into_owned();
                let problem = RecipeError::BadValue { key, revision, reason };
                LiveState { value: before.value, revision, problem: Some(problem) }
            }
        });
    }

    fn take_absence(&self, shared: &LiveCell<T>, revision: i64) {
        shared.set(LiveState { value: shared.default_value(), revision, problem: None });
    }
}

impl<T: Send + Sync> Task for ReloadTask<T> {
    fn step(&mut self, now: Instant) -> Option<Instant> {
        let shared = self.shared.upgrade()?;
        match self.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(())) => Some(now),
            Poll::Pending => Some(now + POLL_INTERVAL),
            Poll::Ready(Err(error)) if error.is_retryable() => Some(now + RETRY_INTERVAL),
            Poll::Ready(Err(error)) => {
                shared.fail(error);
                None
            }
        }
    }
}

impl<T> Drop for ReloadTask<T> {
    fn drop(&mut self) {
        // After an error, there are no more waiters; otherwise the member has stopped.
        if let Some(shared) = self.shared.upgrade() {
            shared.stop();
        }
    }
}

/// How often to check for changes: short for a person changing a configuration, long for a
/// processor.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The delay after an error that may be temporary.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
