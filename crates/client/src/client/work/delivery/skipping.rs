//! Moves the change aside at which a delivery waits, from outside its consumer.

use bytes::Bytes;
use quorate_kv_api::delivery::{Advance, DeliveryStep, Position};
use quorate_kv_api::{
    Change, Event, EventType, KeyValue, KvError, LeaseGrantResponse, TxnResponse,
};

use super::{Delivery, FailedChange};
use crate::client::base::background::{RETRY_INTERVAL, before, persist};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::lease::whole_seconds;
use crate::client::{Client, IN_KIND};

impl Delivery {
    /// Returns a handle with the prefix that the cluster has stored. Applications must not use it.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] if the cluster does not know it; those of [`Self::lag`].
    #[doc(hidden)]
    pub fn stored(client: &Client, name: &str) -> LazyRequest<Self> {
        let delivery = Self::new(client, name, "");
        LazyRequest::new(client.runtime(), async move {
            delivery.client.confirm_revision().await?;
            let unknown =
                "its prefix is unknown until a consumer runs, and all members are updated";
            let prefix = delivery.state().await?.1.prefix;
            let prefix = prefix.ok_or_else(|| RecipeError::invalid("delivery", unknown))?;
            Ok(Self { prefix, ..delivery })
        })
    }

    /// [Moves aside](Self::failed) the change at which the delivery waits, and lets a consumer go
    /// on with the next one. The problem `delivery_behind` names its key and its revision. A call
    /// of the handler that is running may still end after the next change has begun.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Delivery;
    /// # async fn example(delivery: &Delivery) -> Result<(), Error> {
    /// delivery.skip("orders/17", 4711).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::NotNextChange`] if the delivery waits at another change or at none, so a
    /// repetition skips nothing more. Otherwise those of [`Self::lag`] and [`Client::put`].
    pub fn skip(&self, key: impl Into<Bytes>, revision: i64) -> LazyRequest<()> {
        let delivery = self.clone();
        let key = key.into();
        LazyRequest::new(self.client.runtime(), async move {
            let client = &delivery.client;
            let deadline = client.now() + client.timeout();
            while !delivery.try_skip(&key, revision).await? {
                if client.now() >= deadline {
                    return Err(Error::TimedOut);
                }
                client.after(RETRY_INTERVAL).await?;
            }
            Ok(())
        })
    }

    /// Returns `false` if the consumer has changed meanwhile.
    async fn try_skip(&self, key: &[u8], revision: i64) -> Result<bool, Error> {
        // A later seek displaces the owner of this lease, so the position cannot pass that.
        self.client.confirm_revision().await?;
        let mut lease = self.state().await?.1.consumer;
        let is_named = |(change, _): &(Change, _)| change.key == key && change.revision == revision;
        let Some((change, after)) = self.waiting(1).await?.1.filter(is_named) else {
            let key = String::from_utf8_lossy(key).into_owned();
            return Err(
                RecipeError::NotNextChange { name: self.name().into(), key, revision }.into()
            );
        };
        if lease == 0 {
            let ttl = whole_seconds(self.session_ttl);
            let granted = self.send(Some(DeliveryStep::Claim(ttl))).await?;
            lease = LeaseGrantResponse::try_from(granted).expect(IN_KIND).id;
        }
        let is_moved = self.move_aside(lease, &event_of(change), "it was skipped", after).await;
        // The next consumer begins at the stored position.
        let is_gone = |it: &Error| matches!(it, Error::Refused(KvError::LeaseNotFound { .. }));
        let revocation = persist(&self.client, || self.client.lease_revoke(lease));
        let deadline = self.client.now() + self.client.timeout();
        match before(&self.client, deadline, revocation).await? {
            Some(Some(error)) if !is_gone(&error) => is_moved.and(Err(error)),
            Some(_) => is_moved,
            None => is_moved.and(Err(Error::OutcomeUnknown)),
        }
    }

    /// Stores a change together with the position after it, in the name of a consumer. Returns
    /// whether that is still the consumer.
    pub(super) async fn move_aside(
        &self,
        lease: i64,
        event: &Event,
        error: &str,
        after: Position,
    ) -> Result<bool, Error> {
        let record = |is_truncated| {
            Some(FailedChange::encode(&self.prefix, event, error, is_truncated).into())
        };
        match self.advance(lease, after, record(false)).await {
            Err(error) if lacks_room(&error) && !error.is_retryable() => {
                self.advance(lease, after, record(true)).await
            }
            stored => stored,
        }
    }

    /// Stores a position. Returns whether the owner of the lease is still the consumer.
    pub(super) async fn advance(
        &self,
        lease: i64,
        position: Position,
        failed: Option<Bytes>,
    ) -> Result<bool, Error> {
        let step = DeliveryStep::Advance(Advance { lease, position, failed });
        Ok(TxnResponse::try_from(self.send(Some(step)).await?).expect(IN_KIND).succeeded)
    }
}

/// Returns whether the store has refused a record for its size.
pub(super) fn lacks_room(error: &Error) -> bool {
    use KvError::{LimitExceeded, NoSpace, RequestTooLarge, ValueTooLarge};
    matches!(
        error,
        Error::Refused(
            RequestTooLarge { .. } | ValueTooLarge { .. } | LimitExceeded { .. } | NoSpace
        )
    )
}

fn event_of(Change { key, revision, before, after, .. }: Change) -> Event {
    let kind = if after.is_some() { EventType::Put } else { EventType::Delete };
    let kv = after.unwrap_or(KeyValue { key, mod_revision: revision, ..KeyValue::default() });
    Event { r#type: kind.into(), kv, prev_kv: before }
}
