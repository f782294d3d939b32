//! Large requests, which count for the member's memory from their first bytes on.
//!
//! The calls of a connection share one window of HTTP/2. A request that was left unread would fill
//! it, and stop renewals and the requests whose turn it is. So a request waits after its arrival.
//! Only one of HTTP/1 also waits for the room to arrive in.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Extensions, Version};
use http_body::Body;
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use quorate::simulation::RequestAccount;
use quorate::{Client, Error, Operator};
use tonic::Status;

use crate::refusal;

/// Why a request was not received.
pub(crate) enum ReceiveFailure<E> {
    /// Other requests have the memory.
    Overloaded,
    Broken(E),
}

/// The bytes of a request, and their account if they are many.
pub(crate) struct ReceivedRequest {
    pub(crate) bytes: Bytes,
    account: Option<RequestAccount>,
}

/// The account and the size of a large call. It has its memory until this is dropped.
#[derive(Clone, Default)]
pub(crate) struct WriteTurn(Option<(Arc<Mutex<RequestAccount>>, usize)>);

impl ReceivedRequest {
    /// Reads a body until it ends, or has the size that `wanted` returns for its beginning.
    pub(crate) async fn read<B: Body<Data = Bytes> + Unpin>(
        body: &mut B,
        version: Version,
        operator: &Operator,
        wanted: impl Fn(&[u8]) -> Option<usize>,
    ) -> Result<Self, ReceiveFailure<B::Error>> {
        let mut bytes = Vec::new();
        let mut account: Option<RequestAccount> = None;
        let deadline = operator.now() + operator.timeout();
        while wanted(&bytes).is_none_or(|size| bytes.len() < size) {
            let size = wanted(&bytes).unwrap_or(bytes.len());
            let frame = if size < COUNTED_SIZE_MIN {
                body.frame().await
            } else {
                let account = account.get_or_insert_with(|| operator.request_account());
                while !account.receive(size) {
                    if version >= Version::HTTP_2 || operator.now() >= deadline {
                        return Err(ReceiveFailure::Overloaded);
                    }
                    tokio::time::sleep(ROOM_INTERVAL).await;
                }
                bytes.reserve_exact(size - bytes.len());
                let frame = tokio::time::timeout(STALLED_AFTER, body.frame()).await;
                if (frame.is_err() || operator.now() >= deadline) && account.is_in_the_way() {
                    return Err(ReceiveFailure::Overloaded);
                }
                let Ok(frame) = frame else { continue };
                frame
            };
            let frame = frame.transpose().map_err(ReceiveFailure::Broken)?;
            let Some(data) = frame.and_then(|frame| frame.into_data().ok()) else { break };
            if bytes.is_empty() && wanted(&data).is_some_and(|size| size <= data.len()) {
                return Self::whole(data, account, version, operator);
            }
            bytes.extend_from_slice(&data);
        }
        Self::whole(bytes.into(), account, version, operator)
    }

    /// Counts a request that has arrived. One of HTTP/1 has had its wait, and is not refused now.
    fn whole<E>(
        bytes: Bytes,
        mut account: Option<RequestAccount>,
        version: Version,
        operator: &Operator,
    ) -> Result<Self, ReceiveFailure<E>> {
        if account.is_none()
            && bytes.len() >= COUNTED_SIZE_MIN
            && !account.insert(operator.request_account()).receive(bytes.len())
            && version >= Version::HTTP_2
        {
            return Err(ReceiveFailure::Overloaded);
        }
        Ok(Self { bytes, account })
    }

    /// Returns the bytes, and leaves their account to the handler of the call.
    pub(crate) fn pass_on(self, extensions: &mut Extensions) -> Bytes {
        if let Some(account) = self.account {
            extensions.insert(WriteTurn(Some((Arc::new(account.into()), self.bytes.len()))));
        }
        self.bytes
    }
}

impl WriteTurn {
    pub(crate) fn of<T>(request: &mut tonic::Request<T>) -> Self {
        request.extensions_mut().remove().unwrap_or_default()
    }

    /// Waits until the write may begin, and returns its client with the time that is left.
    pub(crate) async fn take(&self, client: Client) -> Result<Client, Status> {
        let Some((account, size)) = &self.0 else { return Ok(client) };
        let deadline = client.now() + client.timeout();
        let turn = poll_fn(|context| account.lock().poll_turn(*size, context.waker()));
        let waited = tokio::time::timeout(client.timeout(), turn).await;
        waited.map_err(|_| refusal::status(Error::TimedOut))?;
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

/// A smaller request never waits. Its call takes about as much memory.
const COUNTED_SIZE_MIN: usize = 4 << 10;

const ROOM_INTERVAL: Duration = Duration::from_millis(20);
const STALLED_AFTER: Duration = Duration::from_secs(2);
