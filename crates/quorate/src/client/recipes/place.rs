//! A place in a queue: a key of a session among others, which are served in the order of their
//! creation.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_kv_api::{
    Compare, KeyValue, KvError, OpResponse, RequestOp, SortOrder, SortTarget, TxnResponse,
};

use super::changes::Changes;
use super::limit::Limit;
use super::making::{Making, TakeBack};
use super::ownership::{Ownership, Released};
use super::session::{Held, Session};
use crate::client::Client;
use crate::client::background::{in_background, persist_removal};
use crate::client::lazy_request::LazyRequest;
use crate::client::pending::Pending;
use crate::client::request::{Range, create_revision, delete, put, range};
use crate::client::watch::Watch;
use crate::error::Error;

/// A key attached to a session. Its create revision is its position in the queue and its fencing
/// token. Dropping it gives up the place.
pub(super) struct Place {
    session: Session,
    key: String,
    /// 0 until it is known.
    revision: i64,
    /// Whether the key is deleted when this is dropped.
    is_kept: bool,
    released: Released,
    _held: Option<Held>,
}

impl Place {
    /// Takes the only place that the session may have under `prefix`: creates a key, or adopts one
    /// that an earlier user of the lease has created. The key then has the given value.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M260))]
    pub(super) async fn take_only(
        session: &Session,
        prefix: &str,
        value: Bytes,
    ) -> Result<Self, Error> {
        session.check()?;
        let held = session.hold(&session.key_under(prefix))?;
        let place = Self::new(session, session.free_key_under(prefix), Some(held));
        let taken = place.take(value.clone(), Vec::new()).await?;
        let (mut place, mut is_adopted) = taken.ok_or_else(|| session.lost_error())?;
        // Keys that a restore has brought back share a create revision. None of them is older than
        // the others, and their tokens are equal.
        while is_adopted && place.is_tied(prefix).await? {
            remove(session.client(), &place.key, place.revision).await?;
            place.revision = 0;
            let taken = place.take(value.clone(), Vec::new()).await?;
            (place, is_adopted) = taken.ok_or_else(|| session.lost_error())?;
        }
        Ok(place)
    }

    /// Returns whether another key under `prefix` was created together with this one.
    async fn is_tied(&self, prefix: &str) -> Result<bool, Error> {
        let range = Range::prefix(prefix.to_owned()).keys_only().limit(2);
        let range = range.min_create_revision(self.revision).max_create_revision(self.revision);
        let found = self.session.client().range(range).await?;
        Ok(found.kvs.iter().any(|kv| kv.key != self.key))
    }

    /// Takes an additional place under `prefix` if the conditions hold; otherwise returns `None`.
    pub(super) async fn take_another(
        session: &Session,
        prefix: &str,
        conditions: Vec<Compare>,
    ) -> Result<Option<Self>, Error> {
        session.check()?;
        let key = format!("{prefix}{}", session.client().seam().unique());
        let taken = Self::new(session, key, None).take(Bytes::new(), conditions).await?;
        Ok(taken.map(|(place, _)| place))
    }

    fn new(session: &Session, key: String, held: Option<Held>) -> Self {
        let session = session.clone();
        Self {
            session,
            key,
            revision: 0,
            is_kept: true,
            released: Released::default(),
            _held: held,
        }
    }

    /// Creates the key, and returns whether it existed already. If this is dropped halfway, the key
    /// is removed again.
    async fn take(self, value: Bytes, also: Vec<Compare>) -> Result<Option<(Self, bool)>, Error> {
        let key = &self.key;
        let txn = self.session.client().txn().when(create_revision(key.clone()).equals(0));
        let txn = also.into_iter().fold(txn, |txn, condition| txn.when(condition));
        let txn = txn
            .then(put(key.clone(), value.clone()).lease(self.session.lease()))
            .or_else(range(Range::key(key.clone())));
        let session = self.session.clone();
        let request = txn.commit();
        let made = Making::new(self, request).await;
        let (mut place, answer) = made.map_err(|error| match error {
            // Another client has revoked the lease, and the session does not know that yet.
            Error::Refused(KvError::LeaseNotFound { .. }) => session.lost_error(),
            other => other,
        })?;
        let (revision, found) = taken(answer);
        place.revision = revision;
        if revision == 0 {
            place.leave();
            return Ok(None);
        }
        if found.as_ref().is_some_and(|found| *found != value) {
            place.set(value).await?;
        }
        Ok(Some((place, found.is_some())))
    }

    /// Returns whether the session may have ended, or the key is gone.
    pub(super) fn is_lost(&self) -> bool {
        self.ownership().is_lost(&self.session)
    }

    pub(super) fn lost(&self) -> Pending<()> {
        self.ownership().lost(&self.session)
    }

    fn ownership(&self) -> Ownership {
        Ownership::new(&self.session, &self.key, self.revision, &self.released)
    }

    pub(super) fn session(&self) -> &Session {
        &self.session
    }

    pub(super) fn key(&self) -> &str {
        &self.key
    }

    /// Returns the create revision of the key, which is greater than that of all earlier ones.
    pub(super) fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns a comparison for a transaction: the place is still taken.
    pub(super) fn held(&self) -> Compare {
        create_revision(self.key.clone()).equals(self.revision)
    }

    /// Sets the value of the key. Returns whether the place was still taken.
    pub(super) fn set(&self, value: Bytes) -> Pending<bool> {
        let put = put(self.key.clone(), value).lease(self.session.lease());
        let txn = self.session.client().txn().when(self.held()).then(put);
        txn.commit().then(|txn| Ok(txn.succeeded))
    }

    /// Waits until fewer than `allowed` of the keys under `prefix` are older than this one.
    ///
    /// # Errors
    ///
    /// [`RecipeError::SessionLost`](super::RecipeError::SessionLost) if the place was lost in the
    /// meantime.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M35, M88))]
    async fn wait_turn(&self, prefix: &str, allowed: usize) -> Result<(), Error> {
        loop {
            let (before, revision) = self.before(prefix, allowed).await?;
            if before.len() < allowed {
                return self.confirm().await;
            }
            // If all of them have to leave, only the newest is watched, so that one departure wakes
            // one waiter.
            let watch = match &before[..] {
                [newest] if allowed == 1 => Watch::key(newest.key.clone()),
                _ => Watch::prefix(prefix.to_owned()),
            };
            let departures = before.len() + 1 - allowed;
            let before = before.into_iter().map(|kv| kv.key).collect();
            self.wait_departures(watch.from_revision(revision + 1), before, departures).await?;
        }
    }

    /// Waits as [`Self::wait_turn`] does, and returns the place. If the time is over first, gives
    /// up the place and returns `None` once the key was deleted.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M107))]
    pub(super) async fn served(
        self,
        prefix: &str,
        allowed: usize,
        limit: Limit,
    ) -> Result<Option<Self>, Error> {
        // Even with the shortest limit, the keys are checked once.
        if !limit.is_endless() && self.is_served(prefix, allowed).await? {
            return Ok(Some(self));
        }
        let turn = self.wait_turn(prefix, allowed);
        if limit.wait(self.session.client(), turn).await?.is_some() {
            return Ok(Some(self));
        }
        self.give_up().await?;
        Ok(None)
    }

    /// Returns whether fewer than `allowed` of the keys under `prefix` are older than this one.
    async fn is_served(&self, prefix: &str, allowed: usize) -> Result<bool, Error> {
        let (before, _) = self.before(prefix, allowed).await?;
        if before.len() >= allowed {
            return Ok(false);
        }
        self.confirm().await?;
        Ok(true)
    }

    /// Returns the keys under `prefix` that are older than this one, and the revision at which they
    /// were read. If `allowed` is 1, only the newest of them.
    async fn before(&self, prefix: &str, allowed: usize) -> Result<(Vec<KeyValue>, i64), Error> {
        let range = Range::prefix(prefix.to_owned())
            .max_create_revision(self.revision - 1)
            .sort(SortTarget::Create, SortOrder::Descend)
            .keys_only();
        let range = if allowed == 1 { range.limit(1) } else { range };
        let found = self.session.client().range(range).await?;
        Ok((found.kvs, found.header.revision))
    }

    /// Waits until this many of the keys were deleted, or the session is lost. May return early.
    async fn wait_departures(
        &self,
        watch: Watch,
        mut keys: BTreeSet<Bytes>,
        departures: usize,
    ) -> Result<(), Error> {
        let last = keys.len() - departures;
        let mut changes = Changes::during(&self.session, watch.without_puts()).await?;
        while keys.len() > last {
            let Some(events) = changes.next().await? else { return Ok(()) };
            for kv in events.into_iter().map(|event| event.kv) {
                keys.remove(&kv.key);
            }
        }
        Ok(())
    }

    /// Checks that the place is still taken: the lease may have ended during the wait.
    async fn confirm(&self) -> Result<(), Error> {
        let found = self.session.client().get(self.key.clone()).await?;
        match found {
            Some(kv) if kv.create_revision == self.revision => self.session.check(),
            _ => Err(self.session.lost_error()),
        }
    }

    /// Gives up the place and waits until the key was deleted. If that fails, it is retried in the
    /// background.
    pub(super) fn give_up(mut self) -> LazyRequest<()> {
        LazyRequest::new(self.session.client().seam(), async move {
            self.released.set();
            remove(self.session.client(), &self.key, self.revision).await?;
            self.leave();
            Ok(())
        })
    }

    /// Gives up the place and carries out `trace` if a condition holds; otherwise returns the
    /// place.
    pub(super) async fn give_up_if(
        mut self,
        condition: Compare,
        trace: RequestOp,
    ) -> Result<Option<Self>, Error> {
        let txn = self.session.client().txn().when(condition);
        if txn.then(delete(self.key.clone())).then(trace).commit().await?.succeeded {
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

impl TakeBack<TxnResponse> for Place {
    fn take_back(&mut self, making: Option<Pending<TxnResponse>>) {
        self.is_kept = false;
        self.released.set();
        let client = self.session.client().clone();
        let key = self.key.clone();
        let revision = self.revision;
        let doubt = self.session.doubt(&key);
        let lost = self.session.lost();
        in_background(self.session.client(), async move {
            let revision = match making {
                Some(making) => making.await.map_or(0, |answer| taken(answer).0),
                None => revision,
            };
            persist_removal(&client, (revision > 0).then_some(lost), || {
                remove(&client, &key, revision)
            })
            .await;
            drop(doubt);
        });
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // The key of a lost session is deleted with the lease.
        if self.is_kept && !self.session.is_lost() {
            self.take_back(None);
        }
    }
}

/// Returns the create revision of the key of a place, or 0 if it was not created, and its value if
/// it existed before.
fn taken(txn: TxnResponse) -> (i64, Option<Bytes>) {
    match txn.responses.into_iter().next().and_then(|op| op.response) {
        Some(OpResponse::Range(found)) => found
            .kvs
            .into_iter()
            .next()
            .map_or((0, None), |kv| (kv.create_revision, Some(kv.value))),
        _ => (txn.header.revision, None),
    }
}

/// Deletes the key of a place if it was created at `revision`; with revision 0, in any case.
fn remove(client: &Client, key: &str, revision: i64) -> Pending<TxnResponse> {
    let txn = client.txn();
    let txn = match revision {
        0 => txn,
        _ => txn.when(create_revision(key.to_owned()).equals(revision)),
    };
    txn.then(delete(key.to_owned())).commit()
}
