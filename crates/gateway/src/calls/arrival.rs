//! Keeps large requests at their senders until few others wait for consensus.
//!
//! With HTTP/2 that needs a small window for each call, and one for the connection that the
//! waiting calls cannot fill. So only the gateway's own server has this queue.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::StreamExt as _;
use http_body_util::{BodyStream, StreamBody};
use quorate::gateway::GatewayHost;
use quorate::simulation::RequestAccount;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tonic::body::Body;

/// The queue of all connections. It is an extension of their requests.
#[derive(Clone)]
pub(crate) struct ArrivalQueue {
    /// One for each byte.
    permits: Arc<Semaphore>,
    waiting_size_max: u32,
    /// Connections take turns, so that one with many stalled calls delays others only by one.
    turn: Arc<Mutex<()>>,
}

impl ArrivalQueue {
    /// Returns `None` if memory is plentiful, because small windows cost round trips.
    pub(crate) fn of(host: &GatewayHost) -> Option<Self> {
        let size = host.request_account().received_size_max();
        let permits = Arc::new(Semaphore::new(size / PARTS as usize));
        (size < PLENTIFUL_SIZE).then_some(Self {
            permits,
            waiting_size_max: size as u32,
            turn: Arc::default(),
        })
    }

    pub(crate) fn for_connection(self) -> Self {
        Self { turn: Arc::default(), ..self }
    }

    /// Returns whether another call of this connection waits.
    pub(super) fn has_waiter(&self) -> bool {
        self.turn.try_lock().is_err()
    }

    /// Returns a window of which waiting calls leave half to renewals and other small ones.
    pub(crate) fn connection_window(&self) -> u32 {
        2 * self.waiting_size_max
    }

    /// Waits until a request may arrive. One that exceeds all permits arrives alone.
    pub(super) async fn enter(self, size: usize) -> OwnedSemaphorePermit {
        let count = size.min((self.waiting_size_max / PARTS) as usize) as u32;
        let _turn = self.turn.lock().await;
        self.permits.acquire_many_owned(count).await.expect("the semaphore is never closed")
    }
}

/// Counts what can arrive of a gRPC call that waits before it is read.
pub(super) async fn count_unread(
    body: &mut Body,
    host: &GatewayHost,
) -> Result<RequestAccount, Status> {
    let mut frames = BodyStream::new(std::mem::take(body)).peekable();
    let first = Pin::new(&mut frames).peek().await.and_then(|it| it.as_ref().ok()?.data_ref());
    let stated = first.and_then(|it| it.get(1..)?.first_chunk().copied()).map(u32::from_be_bytes);
    *body = Body::new(StreamBody::new(frames));
    let mut account = host.request_account();
    match account.receive_beginning(stated.unwrap_or(u32::MAX).min(CALL_WINDOW) as usize) {
        true => Ok(account),
        false => Err(crate::refusal::status(quorate::Error::Overloaded)),
    }
}

/// What a client of HTTP/2 may send of each call before it has heard from the server.
pub(crate) const CALL_WINDOW: u32 = 65_535;

/// One part of the room of waiting requests is enough to keep consensus busy.
const PARTS: u32 = 8;

/// That room without a limit of the memory.
const PLENTIFUL_SIZE: usize = 256 << 20;

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;
    use quorate::{ByteSize, Config, MemoryData, Node};

    use super::*;

    #[test]
    fn an_unread_call_counts_with_its_size_up_to_its_window() {
        let node = Node::open(Config::in_memory(&MemoryData::new())).unwrap();
        let host = node.operator().into();
        for (start, size) in [("\0\0\0\0\x03abc", 3), ("\0\0\x10\0\0abc", 65_535)] {
            let mut body = Body::new(start.to_owned());
            let _account = count_unread(&mut body, &host).now_or_never().unwrap().unwrap();
            assert_eq!(node.metrics().requests_size, size);
            let read = http_body_util::BodyExt::collect(body).now_or_never().unwrap();
            assert_eq!(read.unwrap().to_bytes(), start);
        }
    }

    #[test]
    fn only_little_memory_needs_a_queue_in_which_connections_take_turns() {
        let queue_of = |config| ArrivalQueue::of(&Node::open(config).unwrap().operator().into());
        let config = || Config::in_memory(&MemoryData::new());
        assert!(queue_of(config()).is_none());
        let busy = queue_of(config().memory(ByteSize::mib(128))).unwrap();
        let first = busy.clone().enter(usize::MAX).now_or_never().unwrap();
        let mut second = pin!(busy.clone().enter(usize::MAX));
        let mut third = pin!(busy.clone().enter(usize::MAX));
        let mut other = pin!(busy.for_connection().enter(usize::MAX));
        for call in [&mut second, &mut third, &mut other] {
            assert!(call.now_or_never().is_none());
        }
        drop(first);
        assert!(second.now_or_never().is_some());
        assert!(third.now_or_never().is_none() && other.now_or_never().is_some());
    }
}
