//! Notices that the key of a lock, a leadership or a registration is gone.

use std::future::{Future, pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use quorate_kv_api::RangeResponse;

use super::changes::ChangeFeed;
use super::session::Session;
use crate::client::Client;
use crate::client::base::background::RETRY_INTERVAL;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::keys::request::Range;
use crate::client::keys::watch::Watch;

/// What the owner knows of the end of its key.
#[derive(Clone, Default)]
pub(super) struct KeyFate(Arc<KeyFlags>);

#[derive(Default)]
struct KeyFlags {
    /// The owner has given the key up, so the deletion is no loss.
    is_released: AtomicBool,
    /// A response has shown that the key is gone. That holds even if no member responds any more.
    is_gone: AtomicBool,
}

impl KeyFate {
    pub(super) fn note_release(&self) {
        self.0.is_released.store(true, Ordering::Relaxed);
    }

    /// Takes what a response says about the key, and returns it.
    pub(super) fn note_held(&self, is_held: bool) -> bool {
        self.0.is_gone.fetch_or(!is_held, Ordering::Relaxed);
        is_held
    }

    fn is_gone(&self) -> bool {
        self.0.is_gone.load(Ordering::Relaxed)
    }
}

/// A key that a session has created. Any caller with the permission can delete or replace it.
pub(super) struct Ownership {
    client: Client,
    lease: i64,
    key: String,
    create_revision: i64,
    fate: KeyFate,
}

impl Ownership {
    pub(super) fn new(session: &Session, key: &str, revision: i64, fate: &KeyFate) -> Self {
        Self {
            client: session.client().with_timeout(READ_TIMEOUT),
            lease: session.lease(),
            key: key.to_owned(),
            create_revision: revision,
            fate: fate.clone(),
        }
    }

    /// Returns whether the session may have ended, or the key is gone.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M261))]
    pub(super) fn check_lost(self, session: &Session) -> Pending<bool> {
        if self.fate.is_gone() || session.is_lost() {
            return Pending::ready(Ok(true));
        }
        let read = self.read();
        let mut session_lost = session.lost();
        Pending::steps(self.client.runtime(), async move {
            let is_gone = read.await.as_ref().is_ok_and(|found| self.is_gone(found));
            // The read may take time, in which the session can end.
            Ok(is_gone || poll_fn(|it| Poll::Ready(session_lost.poll_result(it))).await.is_ready())
        })
    }

    /// Returns a future that completes when [`Self::check_lost`] would return `true`.
    pub(super) fn lost(self, session: &Session) -> Pending<()> {
        let mut session_lost = session.lost();
        Pending::steps(self.client.runtime(), async move {
            let mut gone = pin!(self.gone());
            poll_fn(|context| match session_lost.poll_result(context) {
                Poll::Pending => gone.as_mut().poll(context).map(Ok),
                ready => ready,
            })
            .await
        })
    }

    /// Waits until another caller has removed the key.
    async fn gone(&self) {
        // Without a watch, because of a limit, this looks again and again.
        while !self.fate.is_gone() && self.watch().await.is_err() {
            if self.client.after(RETRY_INTERVAL).await.is_err() {
                // The member has stopped, which ends the session.
                return pending().await;
            }
        }
        if self.fate.0.is_released.load(Ordering::Relaxed) {
            pending::<()>().await;
        }
    }

    async fn watch(&self) -> Result<(), Error> {
        loop {
            let found = self.read().await?;
            if self.is_gone(&found) {
                return Ok(());
            }
            let watch = Watch::key(self.key.clone()).from_revision(found.header.revision + 1);
            ChangeFeed::of(&self.client, watch).await?.next().await?;
        }
    }

    /// Reads the key from the member's own state, which has its creation.
    fn read(&self) -> Pending<RangeResponse> {
        self.client.range(Range::key(self.key.clone()).local()).without_yielding()
    }

    fn is_gone(&self, found: &RangeResponse) -> bool {
        let own = (self.create_revision, self.lease);
        !self
            .fate
            .note_held(found.kvs.first().is_some_and(|kv| (kv.create_revision, kv.lease) == own))
    }
}

/// How long a remote client without a member delays the question whether its key is gone.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
