//! An entry in a queue: a key of a session among others, which are served in the order of their
//! creation.

use bytes::Bytes;
use quorate_kv_api::{Compare, KvError, RequestOp, TxnResponse};

use super::limit::TimeLimit;
use super::making::{CreationWait, TakeBack};
use super::mutex_line::MutexTurn;
use super::ownership::{KeyFate, Ownership};
use super::queue_key::QueueKey;
use super::queue_scope::QueueScope;
use super::session::{HoldGuard, Session};
use crate::client::base::background::{in_background, persist_removal};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::keys::request::delete;

/// A key attached to a session. Its create revision is its position in the queue and its fencing
/// token. Dropping it gives up the entry.
pub(super) struct QueueEntry {
    session: Session,
    queued: QueueKey,
    /// Whether the key is deleted when this is dropped.
    is_kept: bool,
    fate: KeyFate,
    _held: Option<HoldGuard>,
    /// Dropped last, because the next task of the session then takes an entry.
    pub(super) turn: Option<MutexTurn>,
}

impl QueueEntry {
    /// Takes the only entry that the session may have under `prefix`: creates a key, or adopts one
    /// that an earlier user of the lease has created. The key then has the given value.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M260))]
    pub(super) async fn take_only(
        session: &Session,
        prefix: &str,
        value: Bytes,
    ) -> Result<Self, Error> {
        session.check()?;
        let held = session.hold(&session.key_under(prefix))?;
        let entry = Self::new(session, session.free_key_under(prefix), Some(held));
        let taken = entry.take(value.clone(), Vec::new()).await?;
        let (mut entry, mut is_adopted) = taken.ok_or_else(|| session.lost_error())?;
        while is_adopted && entry.queued.is_tied(prefix.as_bytes()).await? {
            entry.queued.remove().await?;
            entry.queued.revision = 0;
            entry.fate = KeyFate::default();
            let taken = entry.take(value.clone(), Vec::new()).await?;
            (entry, is_adopted) = taken.ok_or_else(|| session.lost_error())?;
        }
        Ok(entry)
    }

    /// Takes an additional entry under `prefix` if the conditions hold; otherwise returns `None`.
    pub(super) async fn take_another(
        session: &Session,
        prefix: &str,
        conditions: Vec<Compare>,
    ) -> Result<Option<Self>, Error> {
        session.check()?;
        // A full store takes a key that is named after its lease.
        let key = format!("{}-{}", session.key_under(prefix), session.client().runtime().unique());
        let taken = Self::new(session, key, None).take(Bytes::new(), conditions).await?;
        Ok(taken.map(|(entry, _)| entry))
    }

    fn new(session: &Session, key: String, held: Option<HoldGuard>) -> Self {
        let client = session.client().clone();
        let scope = QueueScope::OwnName;
        let queued =
            QueueKey { client, key: key.into(), lease: session.lease(), revision: 0, scope };
        let session = session.clone();
        Self { session, queued, is_kept: true, fate: KeyFate::default(), _held: held, turn: None }
    }

    /// Creates the key, and returns whether it existed already. If this is dropped halfway, the key
    /// is removed again.
    async fn take(self, value: Bytes, also: Vec<Compare>) -> Result<Option<(Self, bool)>, Error> {
        let session = self.session.clone();
        let request = self.queued.create(value.clone(), also);
        let made = CreationWait::new(self, request).await;
        let (mut entry, response) = made.map_err(|error| match error {
            // Another client has revoked the lease, and the session does not know that yet.
            Error::Refused(KvError::LeaseNotFound { .. }) => session.lost_error(),
            other => other,
        })?;
        let found = entry.queued.note_creation(response);
        if entry.revision() == 0 {
            entry.leave();
            return Ok(None);
        }
        if found.as_ref().is_some_and(|found| *found != value) {
            entry.set(value).await?;
        }
        Ok(Some((entry, found.is_some())))
    }

    /// Returns whether the session may have ended, or the key is gone.
    pub(super) fn check_lost(&self) -> Pending<bool> {
        self.ownership().check_lost(&self.session)
    }

    pub(super) fn lost(&self) -> Pending<()> {
        self.ownership().lost(&self.session)
    }

    fn ownership(&self) -> Ownership {
        Ownership::new(&self.session, self.key(), self.revision(), &self.fate)
    }

    pub(super) fn session(&self) -> &Session {
        &self.session
    }

    pub(super) fn key(&self) -> &str {
        str::from_utf8(&self.queued.key).expect("it was made of a string")
    }

    /// Returns the create revision of the key, which is greater than that of all earlier ones.
    pub(super) fn revision(&self) -> i64 {
        self.queued.revision
    }

    /// Returns a comparison for a transaction: the entry is still taken.
    pub(super) fn held(&self) -> Compare {
        self.queued.held()
    }

    /// Sets the value of the key. Returns whether the entry was still taken.
    pub(super) fn set(&self, value: Bytes) -> Pending<bool> {
        let fate = self.fate.clone();
        self.queued.set(value).then(move |is_held| Ok(fate.note_held(is_held)))
    }

    /// Waits until fewer than `allowed` of the keys under `prefix` are older than this one, and
    /// returns the entry. If the time is over first, gives up the entry and returns `None` once the
    /// key was deleted.
    ///
    /// # Errors
    ///
    /// [`RecipeError::SessionLost`](crate::recipes::RecipeError::SessionLost) if the entry was lost
    /// in the meantime.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M107))]
    pub(super) async fn served(
        self,
        prefix: &str,
        allowed: usize,
        limit: TimeLimit,
    ) -> Result<Option<Self>, Error> {
        let prefix = prefix.as_bytes();
        let session = Some(&self.session);
        // Even with the shortest limit, the keys are checked once.
        let is_first =
            !limit.is_endless() && self.queued.before(prefix, allowed).await?.0.len() < allowed;
        let turn = if is_first {
            Some(self.queued.confirm(session).await?)
        } else {
            let turn = self.queued.wait_turn(prefix, allowed, session);
            limit.wait(self.session.client(), turn).await?
        };
        if let Some(confirmed) = turn {
            confirmed.ok_or_else(|| self.session.lost_error())?;
            return Ok(Some(self));
        }
        self.give_up().await?;
        Ok(None)
    }

    /// Gives up the entry and waits until the key was deleted. If that fails, it is retried in the
    /// background.
    pub(super) fn give_up(mut self) -> LazyRequest<()> {
        LazyRequest::new(self.session.client().runtime(), async move {
            self.fate.note_release();
            self.queued.remove().await?;
            self.leave();
            Ok(())
        })
    }

    /// Gives up the entry and carries out `trace` if a condition holds; otherwise returns the
    /// entry.
    pub(super) async fn give_up_if(
        mut self,
        condition: Compare,
        trace: RequestOp,
    ) -> Result<Option<Self>, Error> {
        let txn = self.session.client().txn().comparing(condition);
        if txn.then(delete(self.queued.key.clone())).then(trace).commit().await?.succeeded {
            self.leave();
            return Ok(None);
        }
        Ok(Some(self))
    }

    /// Marks the key as deleted.
    fn leave(&mut self) {
        self.is_kept = false;
    }
}

impl TakeBack<TxnResponse> for QueueEntry {
    fn take_back(&mut self, making: Option<Pending<TxnResponse>>) {
        self.is_kept = false;
        self.fate.note_release();
        let mut queued = self.queued.clone();
        let doubt = self.session.doubt(self.key());
        let lost = self.session.lost();
        in_background(self.session.client(), async move {
            if let Some(making) = making
                && let Ok(response) = making.await
            {
                queued.note_creation(response);
            }
            let removal = || match queued.revision {
                // The key may exist although its creation has failed.
                0 => queued.client.txn().then(delete(queued.key.clone())).commit(),
                _ => queued.remove(),
            };
            persist_removal(&queued.client, (queued.revision > 0).then_some(lost), removal).await;
            drop(doubt);
        });
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        // The key of a lost session is deleted with the lease.
        if self.is_kept && !self.session.is_lost() {
            self.take_back(None);
        }
    }
}
