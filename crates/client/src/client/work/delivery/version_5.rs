//! Deliveries while some members have only cluster version 5. The position is then the value of its
//! key, and the consumer is the holder of a lock.

use bytes::Bytes;
use quorate_kv_api::delivery::{CONSUMER, POSITION, Position, failed_key};
use quorate_kv_api::{CommandResponse, HoldRequest};

use super::Delivery;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::keys::request::{mod_revision, put};
use crate::client::locks::guard::Guard;
use crate::client::locks::mutex::Mutex;
use crate::client::locks::session::Session;

pub(super) fn create(delivery: &Delivery) -> Pending<CommandResponse> {
    let key = delivery.key(POSITION);
    let hold = HoldRequest { key, revisions_max: delivery.held_revisions_max };
    delivery.client.write(hold).then(|header| Ok(header.into()))
}

pub(super) async fn seek(delivery: &Delivery, revision: i64) -> Result<(), Error> {
    create(delivery).await?;
    delivery.client.put(delivery.key(POSITION), revision.to_string()).await.map(drop)
}

/// The lock of a consumer.
pub(super) struct ConsumerLock {
    guard: Guard,
    /// The revision that has stored the position.
    stored_at: i64,
}

impl ConsumerLock {
    pub(super) async fn acquire(delivery: &Delivery, session: &Session) -> Result<Self, Error> {
        let name = format!("{}{}", delivery.folder, CONSUMER.trim_end_matches('/'));
        let guard = Mutex::new(session, name).lock().await?;
        Ok(Self { guard, stored_at: delivery.state().await?.1.stored_at })
    }

    /// Stores a position, and returns whether the caller is still the consumer.
    pub(super) async fn store(
        &mut self,
        delivery: &Delivery,
        position: Position,
        failed: Option<Bytes>,
    ) -> Result<bool, Error> {
        let key = delivery.key(POSITION);
        let mut txn = delivery.client.txn().when(self.guard.held());
        txn = txn.when(mod_revision(key.clone()).equals(self.stored_at));
        txn = txn.then(put(key, position.to_string()));
        if let Some(record) = failed {
            txn = txn.then(put(failed_key(delivery.folder.as_bytes(), position), record));
        }
        let response = txn.commit().await?;
        self.stored_at = response.header.revision;
        Ok(response.succeeded)
    }
}

/// Returns whether a position has to follow the changes of other keys, to release them. Storing it
/// makes a revision, so the distance is greater than the number of deliveries.
pub(super) fn is_far(delivery: &Delivery, stored: Position, position: Position) -> bool {
    let distance_max = IDLE_REVISIONS_MAX.min(delivery.held_revisions_max / 2).max(2);
    position.revision.abs_diff(stored.revision) > distance_max
}

const IDLE_REVISIONS_MAX: u64 = 2 * quorate_kv_api::Limits::HOLDS_MAX as u64;
