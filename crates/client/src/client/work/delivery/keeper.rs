//! The duties of a turn that must not wait for the handler, which may be slow or may block.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::delivery::Position;

use super::Delivery;
use crate::client::base::backend::{TaskHandle, TaskKind};
use crate::client::base::background::{persist, unless};
use crate::client::work::stop::{DROP_TIME, WorkGuard};

/// Stores the position if the consumer does not get to it. Lets a shutdown wait for the turn, and
/// ends that with the grace period.
///
/// The cluster keeps the greater of two positions, so the writes of the keeper and those of the
/// consumer may arrive in any order.
pub(super) struct TurnKeeper {
    unstored: Arc<Mutex<Option<Position>>>,
    _task: TaskHandle,
}

impl TurnKeeper {
    /// Starts to keep the turn of the consumer that has this lease.
    pub(super) fn start(delivery: &Delivery, lease: i64) -> Self {
        let unstored = Arc::<Mutex<Option<Position>>>::default();
        let guard = WorkGuard::new(&delivery.client);
        let task = keep(delivery.clone(), lease, unstored.clone(), guard);
        Self { unstored, _task: delivery.client.runtime.spawn(TaskKind::Own, Box::pin(task)) }
    }

    /// Sets the position after the last handled change, or `None` if that is stored.
    pub(super) fn set_unstored(&self, position: Option<Position>) {
        *self.unstored.lock() = position;
    }
}

async fn keep(
    delivery: Delivery,
    lease: i64,
    unstored: Arc<Mutex<Option<Position>>>,
    _guard: WorkGuard,
) {
    let client = &delivery.client;
    let storing = async {
        while client.after(STORE_INTERVAL).await.is_ok() {
            store(&delivery, lease, &unstored).await;
        }
    };
    // The consumer ends its turn itself before this time, unless its task is held up.
    unless(delivery.stop.overdue(DROP_TIME), storing).await;
    store(&delivery, lease, &unstored).await;
    persist(client, || client.lease_revoke(lease)).await;
}

/// Tries once to store the position. If the turn is lost, the cluster ignores it.
async fn store(delivery: &Delivery, lease: i64, unstored: &Mutex<Option<Position>>) {
    let Some(position) = *unstored.lock() else { return };
    if delivery.advance(lease, position, None).await.is_ok() {
        // The consumer may have handled further changes meanwhile.
        unstored.lock().take_if(|latest| *latest == position);
    }
}

/// The longest time for which the position after a handled change is not stored.
pub(super) const STORE_INTERVAL: Duration = Duration::from_secs(1);
