//! The listeners of a member: one or several addresses, each with an accepting thread.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crossbeam::channel::{self, Receiver, RecvTimeoutError};
use quorate_streams::resolver;

use super::accept;
use super::endpoint::Endpoint;
use crate::{Inbox, TransportError};

/// A bound listener. Callers wait in its backlog until the accepting thread starts.
pub(super) struct PeerListener {
    listener: TcpListener,
    pub(super) address: SocketAddr,
}

/// The accepting thread of one address.
pub(super) struct AcceptThread {
    address: SocketAddr,
    /// Disconnects when the thread has closed the listener.
    ended: Receiver<()>,
    #[cfg(target_os = "linux")]
    listener: std::sync::Weak<TcpListener>,
}

impl PeerListener {
    /// Listens on all addresses of `listen`, which are separated by commas.
    pub(super) fn bind_all(listen: &str) -> Result<Vec<Self>, TransportError> {
        let bind = |address: &str| {
            let failed = |error| accept::listen_error(address, error);
            let records = resolver::resolve(address).map_err(failed)?;
            let listener = TcpListener::bind(&records[..]).map_err(failed)?;
            #[cfg(target_os = "linux")]
            socket2::SockRef::from(&listener).listen(BACKLOG_COUNT).map_err(failed)?;
            let address = listener.local_addr().map_err(failed)?;
            Ok(Self { listener, address })
        };
        listen.split(',').map(bind).collect()
    }

    /// Starts the accepting thread.
    pub(super) fn open(
        self,
        shared: &Arc<Endpoint>,
        inbox: &Arc<dyn Inbox>,
    ) -> Result<AcceptThread, TransportError> {
        let Self { listener, address } = self;
        let (set, ended) = channel::bounded(0);
        let listener = Arc::new(listener);
        let accepting = AcceptThread {
            address,
            ended,
            #[cfg(target_os = "linux")]
            listener: Arc::downgrade(&listener),
        };
        let shared = Arc::clone(shared);
        let inbox = Arc::clone(inbox);
        let name = format!("quorate-tcp-{}-accept", shared.config.member);
        let body = move || {
            accept::run(&shared, &listener, &inbox);
            drop((listener, inbox, shared));
            // Dropped last, since it signals that everything else is closed.
            drop::<channel::Sender<()>>(set);
        };
        let spawned = thread::Builder::new().name(name).spawn(body);
        spawned.map_err(|error| accept::listen_error(&address.to_string(), error))?;
        Ok(accepting)
    }
}

impl AcceptThread {
    /// Wakes the thread with a connection, which ends a blocking `accept` on every system, and
    /// waits until it has ended. It must have been asked to stop before.
    pub(super) fn end(&self) {
        let mut addresses = vec![self.address];
        if self.address.ip().is_unspecified() {
            addresses = vec![(Ipv4Addr::LOCALHOST, self.address.port()).into()];
            // `[::]` can be bound on a machine without `::1`, and then serves IPv4.
            if self.address.is_ipv6() {
                addresses.insert(0, (Ipv6Addr::LOCALHOST, self.address.port()).into());
            }
        }
        for _ in 0..WAKE_COUNT_MAX {
            // A failed connection is retried, unless the thread ended for another reason.
            drop(addresses.iter().find_map(|it| TcpStream::connect_timeout(it, WAKE_TIMEOUT).ok()));
            if self.ended.recv_timeout(WAKE_PAUSE) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
            // The machine may have lost that address.
            #[cfg(target_os = "linux")]
            if let Some(listener) = self.listener.upgrade() {
                let _closed = socket2::SockRef::from(&*listener).shutdown(std::net::Shutdown::Read);
            }
        }
    }
}

/// The backlog of a listener. With the 128 of `std`, many clients that connect at once would delay
/// a member's connection by a second.
#[cfg(target_os = "linux")]
const BACKLOG_COUNT: i32 = 2_048;

/// How often and how long `stop` tries to wake the accepting thread by connecting to it. If that
/// never works, because the system is out of sockets or forbids it, the thread stays until the next
/// incoming connection; it delivers nothing any more.
const WAKE_COUNT_MAX: u32 = 100;
const WAKE_TIMEOUT: Duration = Duration::from_millis(100);
const WAKE_PAUSE: Duration = Duration::from_millis(10);
