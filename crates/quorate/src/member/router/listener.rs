//! The listener of `serve`, which leaves file descriptors to the member.

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use quorate_types::ByteSize;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::connection::HttpConnection;
use super::stream::WatchedStream;
use super::table::{ConnectionTable, FULL_INTERVAL};
use crate::data::descriptors::Share;

/// Limits the connections of a listener, and closes those that send no request.
pub(super) struct LimitedListener<L> {
    listener: L,
    /// `None` if connections take no descriptors.
    share: Option<Share>,
    free: Arc<Semaphore>,
    connections: Arc<ConnectionTable>,
    warned: Option<Instant>,
}

/// The connection of a request.
#[derive(Clone)]
pub(super) struct HttpCaller {
    pub(super) connection: Arc<HttpConnection>,
    pub(super) address: Option<SocketAddr>,
}

impl<L: Listener> LimitedListener<L> {
    pub(super) fn new(listener: L, share: Option<Share>, room: ByteSize) -> Self {
        let limit = share.map_or(usize::MAX, |share| share.connections_max() as usize);
        let free = Arc::new(Semaphore::new(limit.min(Semaphore::MAX_PERMITS)));
        Self { listener, share, free, connections: ConnectionTable::new(room), warned: None }
    }

    async fn permit(&mut self) -> OwnedSemaphorePermit {
        let acquiring = self.free.clone().acquire_owned();
        let is_full = self.free.available_permits() == 0;
        if is_full {
            self.warn_of_limit();
        }
        self.connections.check_during(acquiring, is_full).await.expect("it is never closed")
    }

    fn warn_of_limit(&mut self) {
        if self.warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            warn!("the other file descriptors are the member's: raise the limit");
        }
    }

    /// Returns whether a connection has one of the last descriptors, because the rest of the
    /// process has opened more since the server began.
    fn is_in_reserve(&self, stream: &dyn Any) -> bool {
        self.share
            .zip(stream.downcast_ref::<TcpStream>())
            .is_some_and(|(share, it)| !share.admits(it))
    }
}

impl<L: Listener> Listener for LimitedListener<L> {
    type Io = WatchedStream<L::Io>;
    type Addr = L::Addr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            let permit = self.permit().await;
            let (stream, address) =
                self.connections.check_during(self.listener.accept(), false).await;
            if !self.is_in_reserve(&stream) {
                let stream = WatchedStream::new(stream, self.connections.add(), Some(permit));
                return (stream, address);
            }
            drop(stream);
            self.warn_of_limit();
            self.connections.check_during(sleep(FULL_INTERVAL), true).await;
        }
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.listener.local_addr()
    }
}

impl<L: Listener> Connected<IncomingStream<'_, LimitedListener<L>>> for HttpCaller {
    fn connect_info(stream: IncomingStream<'_, LimitedListener<L>>) -> Self {
        let address: &dyn Any = stream.remote_addr();
        Self {
            connection: stream.io().connection.clone(),
            address: address.downcast_ref().copied(),
        }
    }
}

const WARNING_INTERVAL: Duration = Duration::from_secs(60);
