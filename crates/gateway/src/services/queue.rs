//! The key of a call in the queue of a lock or an election. Unlike the key of a recipe, it has no
//! session, and outlives a call that succeeds.

use std::time::Duration;

use bytes::Bytes;
use quorate::api::ResponseHeader;
use quorate::gateway::GatewayHost;
use quorate::recipes::{QueueKey, QueueScope};
use quorate::{Client, Error, LeaseKeeper};
use tonic::Status;

use crate::calls::spawn_at_member;
use crate::refusal;

/// A key in a queue. It is deleted when this is dropped, unless [`Self::keep`] was called.
pub(crate) struct CallEntry {
    queued: QueueKey,
    /// Deletes the key, also if its creator has lost the permission meanwhile.
    host: GatewayHost,
    prefix: Bytes,
    is_kept: bool,
    /// Renews a lease that was created for the call while the call waits.
    _keeper: Option<LeaseKeeper>,
}

impl CallEntry {
    /// Creates the key of a lease in the queue, or finds the existing one, and sets its value.
    pub(crate) async fn take(
        host: &GatewayHost,
        client: &Client,
        name: &Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Self, Status> {
        // Runs in its own task, which completes even if the caller has gone. A key that is being
        // created is therefore known and can be deleted.
        let taking =
            Self::take_to_the_end(host.clone(), client.clone(), name.clone(), lease, value);
        tokio::spawn(taking).await.unwrap_or_else(|_| Err(refusal::stopped()))
    }

    async fn take_to_the_end(
        host: GatewayHost,
        client: Client,
        name: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Self, Status> {
        let (lease, keeper) = match lease {
            0 => {
                let granted = client.lease(SESSION_TTL).await.map_err(raw)?;
                (granted.id(), Some(granted.keep()))
            }
            given => (given, None),
        };
        let prefix = below(&name);
        let key = [&prefix[..], QueueKey::suffix(lease).as_bytes()].concat().into();
        let queued = QueueKey { client, key, lease, revision: 0, scope: QueueScope::WholePrefix };
        let mut entry = Self { queued, host, prefix, is_kept: false, _keeper: keeper };
        let queued = &mut entry.queued;
        loop {
            let created = queued.create(value.clone(), Vec::new()).await.map_err(raw)?;
            let Some(found) = queued.note_creation(created) else { return Ok(entry) };
            if queued.is_tied(&entry.prefix).await.map_err(raw)? {
                queued.remove().await.map_err(raw)?;
            } else if found == value || queued.set(value.clone()).await.map_err(raw)? {
                return Ok(entry);
            } else {
                return Err(session_expired());
            }
        }
    }

    /// Waits until all earlier keys of the queue are deleted.
    pub(crate) async fn served(&self) -> Result<ResponseHeader, Status> {
        self.queued.wait_turn(&self.prefix, 1, None).await.map_err(raw)?.ok_or_else(session_expired)
    }

    /// Keeps the key in the queue and returns it.
    pub(crate) fn keep(mut self) -> QueueKey {
        self.is_kept = true;
        self.queued.clone()
    }
}

impl Drop for CallEntry {
    fn drop(&mut self) {
        if self.is_kept || self.queued.revision == 0 {
            return;
        }
        let queued = QueueKey { client: Client::clone(&self.host), ..self.queued.clone() };
        spawn_at_member(&self.host, async move {
            for _ in 0..LEAVING_MAX {
                if !queued.remove().await.is_err_and(|error| error.is_retryable()) {
                    return;
                }
            }
        });
    }
}

/// Returns the common prefix of all keys in a queue.
pub(crate) fn below(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// Converts an error as etcd's lock and election services do: with its text but without its code.
pub(crate) fn raw(error: Error) -> Status {
    Status::unknown(refusal::status(error).message())
}

fn session_expired() -> Status {
    Status::unknown("mutex: session is expired")
}

/// The time to live, in seconds, of a lease created for a call.
const SESSION_TTL: Duration = Duration::from_mins(1);

/// The number of attempts to delete a key from a queue. Each one takes up to a request timeout.
const LEAVING_MAX: u32 = 8;
