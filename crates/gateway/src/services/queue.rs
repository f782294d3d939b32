//! Queues as used by etcd's recipes: keys below a name, one for each lease, served in the order of
//! their creation. They are compatible with the recipes of etcd's clients and of `quorate`.

use bytes::Bytes;
use futures_util::StreamExt;
use quorate::api::{ResponseHeader, SortOrder, SortTarget};
use quorate::error::KvError;
use quorate::{
    Client, Error, KeyValue, LeaseKeeper, Operator, Range, Watch, create_revision, delete, put,
};
use tokio::runtime::Handle;
use tonic::Status;

use crate::refusal;

/// A key in a queue. It is deleted when this is dropped, unless [`Self::keep`] was called.
pub(crate) struct Place {
    client: Client,
    /// Deletes the key, also if its creator has lost the permission meanwhile.
    operator: Operator,
    prefix: Bytes,
    pub(crate) key: Bytes,
    /// The create revision, which determines the position in the queue.
    pub(crate) revision: i64,
    pub(crate) lease: i64,
    is_kept: bool,
    /// Renews a lease that was created for the call while the call waits.
    _keeper: Option<LeaseKeeper>,
}

impl Place {
    /// Creates the key of a lease in the queue, or finds the existing one, and sets its value.
    pub(crate) async fn take(
        operator: &Operator,
        client: &Client,
        name: &Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Self, Status> {
        // Runs in its own task, which completes even if the caller has gone. A key that is being
        // created is therefore known and can be deleted.
        let taking =
            Self::take_to_the_end(operator.clone(), client.clone(), name.clone(), lease, value);
        tokio::spawn(taking).await.unwrap_or_else(|_| Err(refusal::stopped()))
    }

    async fn take_to_the_end(
        operator: Operator,
        client: Client,
        name: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Self, Status> {
        let (lease, keeper) = match lease {
            0 => {
                let granted = client.lease_grant(SESSION_TTL).await.map_err(raw)?;
                (granted.id, Some(client.lease_keeper(granted.id, granted.ttl)))
            }
            given => (given, None),
        };
        let prefix = below(&name);
        let sign = if lease < 0 { "-" } else { "" };
        let key = [&prefix[..], format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat();
        let key = Bytes::from(key);
        let mut place = Self {
            client: client.clone(),
            operator,
            prefix,
            key: key.clone(),
            revision: 0,
            lease,
            is_kept: false,
            _keeper: keeper,
        };
        loop {
            let put = put(key.clone(), value.clone()).lease(lease);
            let made = client.txn().when(create_revision(key.clone()).equals(0)).then(put);
            let made = made.commit().await.map_err(raw)?;
            place.revision = made.header.revision;
            if made.succeeded {
                return Ok(place);
            }
            let found = client.get(key.clone()).await.map_err(raw)?.ok_or_else(session_expired)?;
            place.revision = found.create_revision;
            if place.leave_if_tied().await.map_err(raw)? {
                continue;
            }
            if found.value != value && !place.set(value).await? {
                return Err(session_expired());
            }
            return Ok(place);
        }
    }

    /// Deletes the key if another one of the queue was created together with it, as by a restore.
    /// Neither would wait for the other.
    async fn leave_if_tied(&self) -> Result<bool, Error> {
        let range = Range::prefix(self.prefix.clone()).keys_only().limit(2);
        let range = range.min_create_revision(self.revision).max_create_revision(self.revision);
        let is_tied = self.client.range(range).await?.kvs.iter().any(|kv| kv.key != self.key);
        if is_tied {
            let own = create_revision(self.key.clone()).equals(self.revision);
            self.client.txn().when(own).then(delete(self.key.clone())).commit().await?;
        }
        Ok(is_tied)
    }

    /// Waits until all earlier keys of the queue are deleted.
    pub(crate) async fn served(&self) -> Result<ResponseHeader, Status> {
        loop {
            let before = Range::prefix(self.prefix.clone()).max_create_revision(self.revision - 1);
            let newest = before.sort(SortTarget::Create, SortOrder::Descend).limit(1).keys_only();
            let found = self.client.range(newest).await.map_err(raw)?;
            let header = found.header;
            let Some(newest) = found.kvs.into_iter().next() else { break };
            let gone = Watch::key(newest.key).from_revision(header.revision + 1).without_puts();
            wait_for(&self.client, gone).await?;
        }
        let own = self.client.range(Range::key(self.key.clone())).await.map_err(raw)?;
        let is_there = own.kvs.first().is_some_and(|own| own.create_revision == self.revision);
        if is_there { Ok(own.header) } else { Err(session_expired()) }
    }

    async fn set(&self, value: Bytes) -> Result<bool, Status> {
        set(&self.client, (&self.key, self.revision), value, self.lease).await
    }

    /// Keeps the key in the queue and returns it.
    pub(crate) fn keep(mut self) -> Bytes {
        self.is_kept = true;
        self.key.clone()
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // Without a runtime, the key is deleted when its lease expires.
        let Some(runtime) = Handle::try_current().ok().filter(|_| !self.is_kept) else { return };
        if self.revision == 0 {
            return;
        }
        let client = self.operator.clone();
        let key = self.key.clone();
        let revision = self.revision;
        runtime.spawn(async move {
            for _ in 0..LEAVING_MAX {
                let own = create_revision(key.clone()).equals(revision);
                match client.txn().when(own).then(delete(key.clone())).commit().await {
                    Err(error) if error.is_retryable() => {}
                    _ => return,
                }
            }
        });
    }
}

/// Sets the value of a key if its create revision is unchanged.
pub(crate) async fn set(
    client: &Client,
    (key, revision): (&Bytes, i64),
    value: Bytes,
    lease: i64,
) -> Result<bool, Status> {
    let own = create_revision(key.clone()).equals(revision);
    let put = put(key.clone(), value).lease(lease);
    let set = client.txn().when(own).then(put).commit().await;
    set.map(|set| set.succeeded).map_err(raw)
}

/// Returns the first key of the queue below a name.
pub(crate) async fn first(
    client: &Client,
    name: &[u8],
) -> Result<(ResponseHeader, Option<KeyValue>), Status> {
    let oldest = Range::prefix(below(name)).sort(SortTarget::Create, SortOrder::Ascend).limit(1);
    let found = client.range(oldest).await.map_err(raw)?;
    Ok((found.header, found.kvs.into_iter().next()))
}

/// Waits until a watch returns an event, or reports that its position is compacted.
pub(crate) async fn wait_for(client: &Client, watch: Watch) -> Result<(), Status> {
    let mut watcher = client.watch(watch).await.map_err(raw)?.stream();
    match watcher.next().await {
        Some(Err(Error::Refused(KvError::Compacted { .. }))) | Some(Ok(_)) | None => Ok(()),
        Some(Err(error)) => Err(raw(error)),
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
const SESSION_TTL: i64 = 60;

/// The number of attempts to delete a key from a queue. Each one takes up to a request timeout.
const LEAVING_MAX: u32 = 8;
