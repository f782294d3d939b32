//! Large requests, which count for the member's memory from their first bytes on.
//!
//! A request waits for its turn after its arrival, so that a slow sender cannot hold consensus up.
//! Before that it waits in the [`ArrivalQueue`], if the server has one. Otherwise one of HTTP/2
//! must be read at once: it would fill the window of its connection, and stop renewals.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{Extensions, Version};
use http_body::Body;
use http_body_util::{BodyExt as _, Limited};
use parking_lot::Mutex;
use quorate::gateway::GatewayHost;
use quorate::simulation::RequestAccount;
use quorate::{Client, Error};
use quorate_types::Instant;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

use super::arrival::{ArrivalQueue, CALL_WINDOW};
use super::request_blocks::{BLOCK_SIZE, RequestBlocks};
use crate::refusal;

/// Why a request was not received.
pub(crate) enum ReceiveFailure<E> {
    /// Other requests have the memory.
    Overloaded,
    Broken(E),
}

/// The bytes of a request, and their account if they are many.
#[derive(Default)]
pub(crate) struct ReceivedRequest {
    bytes: RequestBlocks,
    account: Option<RequestAccount>,
    /// From the [`ArrivalQueue`]. Later requests stay at their senders until it is dropped.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
}

/// The memory of a call, which a large one has until this is dropped.
#[derive(Clone, Default)]
pub(crate) struct WriteTurn(Option<Arc<Mutex<LargeWrite>>>);

struct LargeWrite {
    /// `None` once it has left its turn.
    account: Option<RequestAccount>,
    /// Its size, until it has its turn.
    wanted: Option<usize>,
    arrived: Instant,
}

impl ReceivedRequest {
    /// Reads a body until it ends, or has the size that `wanted` returns for its beginning.
    pub(crate) async fn read<B: Body<Data = Bytes> + Unpin>(
        body: &mut B,
        head: &Parts,
        host: &GatewayHost,
        wanted: impl Fn(&[u8]) -> Option<usize>,
    ) -> Result<Self, ReceiveFailure<B::Error>> {
        let mut request = Self::default();
        let mut queue = head.extensions.get::<ArrivalQueue>();
        let mut begun = host.now();
        while wanted(request.bytes.beginning()).is_none_or(|size| request.bytes.size() < size) {
            let size = wanted(request.bytes.beginning()).unwrap_or(request.bytes.size());
            if let Some(queue) = queue.take_if(|_| size > CALL_WINDOW as usize) {
                let whole_size = wanted(request.bytes.beginning()).unwrap_or(usize::MAX);
                Box::pin(request.wait_at_sender(queue, whole_size, head.version, host)).await?;
                begun = host.now();
            }
            let frame = if size < COUNTED_SIZE_MIN {
                body.frame().await
            } else {
                let deadline = begun + host.timeout();
                let permitted_for = (begun + SLOW_AFTER).saturating_since(host.now());
                request.permit.take_if(|_| permitted_for.is_zero());
                let account = request.account.get_or_insert_with(|| host.request_account());
                // The requests behind one with a permit must not take its room.
                while !account.receive(size) && request.permit.is_none() {
                    if head.version >= Version::HTTP_2 || host.now() >= deadline {
                        return Err(ReceiveFailure::Overloaded);
                    }
                    tokio::time::sleep(ROOM_INTERVAL).await;
                }
                let time = if request.permit.is_some() { permitted_for } else { STALLED_AFTER };
                let frame = tokio::time::timeout(time, body.frame()).await;
                let is_late = frame.is_err() || host.now() >= deadline;
                if is_late && request.permit.is_none() && account.is_in_the_way() {
                    return Err(ReceiveFailure::Overloaded);
                }
                let Ok(frame) = frame else { continue };
                frame
            };
            let frame = frame.transpose().map_err(ReceiveFailure::Broken)?;
            let Some(data) = frame.and_then(|frame| frame.into_data().ok()) else { break };
            request.bytes.extend(&data);
        }
        request.whole(head.version, host)
    }

    /// Waits for a permit, which takes the whole queue if the size is unknown.
    /// Meanwhile it counts what the server may have received.
    async fn wait_at_sender<E>(
        &mut self,
        queue: &ArrivalQueue,
        size: usize,
        version: Version,
        host: &GatewayHost,
    ) -> Result<(), ReceiveFailure<E>> {
        let account = self.account.get_or_insert_with(|| host.request_account());
        let received_size = size.min(self.bytes.size() + CALL_WINDOW as usize);
        // One connection must not take the room in which the others queue.
        let receive = if queue.has_waiter() {
            RequestAccount::receive_beginning
        } else {
            RequestAccount::receive
        };
        if version >= Version::HTTP_2 && !receive(account, received_size) {
            return Err(ReceiveFailure::Overloaded);
        }
        let permit = tokio::time::timeout(host.timeout(), queue.clone().enter(size)).await;
        self.permit = Some(permit.map_err(|_| ReceiveFailure::Overloaded)?);
        Ok(())
    }

    /// Reads a whole body of at most `size_max` bytes.
    pub(crate) async fn read_all(
        body: axum::body::Body,
        size_max: usize,
        head: &Parts,
        host: &GatewayHost,
    ) -> Result<Self, ReceiveFailure<axum::BoxError>> {
        let stated =
            body.size_hint().exact().map(|size| size as usize).filter(|size| *size <= size_max);
        Self::read(&mut Limited::new(body, size_max), head, host, |_| stated).await
    }

    /// Counts a request that has arrived. One of HTTP/1 has had its wait, and is not refused now.
    fn whole<E>(mut self, version: Version, host: &GatewayHost) -> Result<Self, ReceiveFailure<E>> {
        let size = self.bytes.size();
        self.permit = self.permit.map(|mut whole| whole.split(size).unwrap_or(whole));
        if self.account.is_none()
            && size >= COUNTED_SIZE_MIN
            && !self.account.insert(host.request_account()).receive(size)
            && version >= Version::HTTP_2
        {
            return Err(ReceiveFailure::Overloaded);
        }
        Ok(self)
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.bytes.join()
    }

    /// Returns the bytes of a write. One of several blocks waits for its turn first.
    pub(crate) async fn into_write(
        mut self,
        host: &GatewayHost,
    ) -> Result<(Bytes, WriteTurn), Error> {
        let wanted = Some(self.bytes.size());
        let large = |it| LargeWrite { account: Some(it), wanted, arrived: host.now() };
        let turn = WriteTurn(self.account.take().map(|it| Arc::new(large(it).into())));
        if self.bytes.size() > BLOCK_SIZE {
            turn.take(Client::clone(host)).await?;
        }
        Ok((self.into_bytes(), turn))
    }
}

impl WriteTurn {
    pub(crate) fn of<T>(request: &mut tonic::Request<T>) -> Self {
        request.extensions_mut().remove().unwrap_or_default()
    }

    /// Leaves the turn to the handler of its call.
    pub(crate) fn pass_on(self, extensions: &mut Extensions) {
        if self.0.is_some() {
            extensions.insert(self);
        }
    }

    /// Gives the memory back, because the request writes nothing.
    pub(crate) fn leave(&self) {
        self.0.iter().for_each(|write| write.lock().account = None);
    }

    /// Waits until the write may begin, and returns its client with the time that is left.
    pub(crate) async fn take(&self, client: Client) -> Result<Client, Error> {
        let Some(write) = &self.0 else { return Ok(client) };
        let deadline = write.lock().arrived + client.timeout();
        let turn = poll_fn(|context| match &mut *write.lock() {
            LargeWrite { account: Some(account), wanted: Some(size), .. } => {
                account.poll_turn(*size, context.waker())
            }
            _ => Poll::Ready(()),
        });
        let waited = tokio::time::timeout(deadline.saturating_since(client.now()), turn).await;
        waited.map_err(|_| Error::TimedOut)?;
        write.lock().wanted = None;
        Ok(client.with_timeout(deadline.saturating_since(client.now())))
    }
}

impl<E> ReceiveFailure<E> {
    pub(crate) fn status(self, broken: impl FnOnce(E) -> Status) -> Status {
        match self {
            Self::Overloaded => refusal::status(Error::Overloaded),
            Self::Broken(cause) => broken(cause),
        }
    }
}

/// Returns whether the calls of a path take turns.
pub(crate) fn is_write(path: &str) -> bool {
    matches!(path, "/etcdserverpb.KV/Put" | "/etcdserverpb.KV/Txn")
}

/// A smaller request never waits. Its call takes about as much memory.
const COUNTED_SIZE_MIN: usize = 4 << 10;

/// A request that has not arrived by then goes on without its permit, so that others pass it.
const SLOW_AFTER: Duration = Duration::from_millis(250);

const ROOM_INTERVAL: Duration = Duration::from_millis(20);
const STALLED_AFTER: Duration = Duration::from_secs(2);
