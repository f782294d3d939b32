//! The gateway as a separate server.

pub(crate) mod authority;
pub(crate) mod channel;
pub(crate) mod connection;
mod frames;
mod inline;
mod pings;
pub(crate) mod socket;
pub(crate) mod tls;
mod warnings;

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate::descriptors::{self, Share};
use quorate::gateway::{ConnectionTable, HttpConnection, WatchedStream};
use quorate::{ByteSize, Node, Operator, Replica};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::runtime::{Builder as RuntimeBuilder, Runtime};
use tokio::sync::Semaphore;
use tracing::{info, warn};

use crate::builder::Builder;
use crate::calls::{ShutdownGuard, ShutdownSignal};
use crate::server::connection::{ClientOrigin, OfferedServices};
use crate::server::socket::{ListenError, Listener, Socket, SocketFile};
use crate::server::tls::LoadedTls;
use crate::server::warnings::WarningThrottle;
use crate::settings::{ClientLimits, ConnectionPermit, LocalMarker};

/// A server for clients of etcd. Dropping it shuts it down like [`Self::close`].
///
/// It does not keep its member open: once the member is closed, requests fail with an error that
/// says so.
#[derive(Debug)]
pub struct Gateway {
    urls: Vec<String>,
    close: ShutdownGuard,
    thread: Option<JoinHandle<()>>,
}

impl Gateway {
    /// Returns a builder for a gateway to a member.
    pub fn builder(node: &Node) -> Builder {
        Builder::new(node.operator().into())
    }

    /// Returns a builder for a gateway that follows a replica through all its roles. Watches and
    /// renewals of leases go on when the role changes.
    ///
    /// While the replica holds no data, a member serves the calls with the permissions of their
    /// callers. Only backups, the charts of the console and the statistics of the v2 API need data.
    ///
    /// ```
    /// # use quorate_gateway::{Gateway, ListenError};
    /// # fn serve(replica: &quorate::Replica) -> Result<Gateway, ListenError> {
    /// Gateway::for_replica(replica).listen("http://127.0.0.1:2379").serve()
    /// # }
    /// ```
    pub fn for_replica(replica: &Replica) -> Builder {
        Builder::new(replica.into())
    }

    /// Returns a builder for a gateway to the member of `operator`.
    pub fn builder_for(operator: Operator) -> Builder {
        Builder::new(operator.into())
    }

    /// Returns the URLs it listens at, in the order in which they were added, with the actual
    /// ports.
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// Shuts the gateway down and blocks until that is complete: new connections are refused,
    /// streams end with a status, and requests in flight have [`ClientLimits::closing_timeout`] to
    /// finish.
    pub fn close(mut self) {
        self.end();
    }

    fn end(&mut self) {
        self.close.begin();
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was reported when it happened.
            let _ = thread.join();
        }
    }

    pub(crate) fn start(
        sockets: Vec<(Socket, OfferedServices)>,
        limits: ClientLimits,
        room: ByteSize,
        (close, closing): (ShutdownGuard, ShutdownSignal),
    ) -> Result<Self, ListenError> {
        let urls = sockets.iter().map(|(socket, _)| socket.url()).collect::<io::Result<_>>();
        let urls = urls.map_err(ListenError::Thread)?;
        let runtime = RuntimeBuilder::new_multi_thread()
            .thread_name("quorate-gateway")
            .max_blocking_threads(BACKUPS_MAX)
            .enable_all()
            .build()
            .map_err(ListenError::Thread)?;
        let listeners = {
            let _inside = runtime.enter();
            sockets.into_iter().map(BoundListener::new).collect::<io::Result<Vec<_>>>()
        };
        let listeners = listeners.map_err(ListenError::Thread)?;
        let share = Share::now();
        let connections_max = connections_max(limits.connections_max, &share);
        let limit = |count: u32| ConnectionLimit {
            free: Arc::new(Semaphore::new(count as usize)),
            count,
            table: ConnectionTable::new(room),
        };
        let server = Server {
            limits,
            closing,
            share,
            warnings: Arc::default(),
            clients: limit(connections_max),
            monitors: limit(MONITORS_MAX),
        };
        let thread = std::thread::Builder::new()
            .name("quorate-gateway".to_owned())
            .spawn(move || server.run(&runtime, listeners))
            .map_err(ListenError::Thread)?;
        Ok(Self { urls, close, thread: Some(thread) })
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.end();
    }
}

/// The common state of all connections.
#[derive(Clone)]
struct Server {
    limits: ClientLimits,
    closing: ShutdownSignal,
    share: Share,
    warnings: Arc<WarningThrottle>,
    clients: ConnectionLimit,
    /// For addresses that offer only monitoring.
    monitors: ConnectionLimit,
}

/// A semaphore that limits the number of connections.
#[derive(Clone)]
struct ConnectionLimit {
    free: Arc<Semaphore>,
    count: u32,
    table: Arc<ConnectionTable>,
}

/// A [`Socket`] in the runtime, with the services offered there.
struct BoundListener {
    listener: AsyncListener,
    credentials: Option<Arc<LoadedTls>>,
    offered: OfferedServices,
}

enum AsyncListener {
    Tcp(TcpListener),
    Unix {
        listener: UnixListener,
        /// Dropped together with the listener.
        _file: SocketFile,
    },
}

impl Server {
    fn run(self, runtime: &Runtime, listeners: Vec<BoundListener>) {
        for listener in listeners {
            runtime.spawn(self.clone().accept(listener));
        }
        runtime.block_on(async {
            self.closing.clone().begun().await;
            // All permits are available once all connections are closed. A WebSocket whose client
            // does not read ends with the runtime.
            for limit in [&self.clients, &self.monitors] {
                let closed = limit.free.acquire_many(limit.count);
                let _ended = tokio::time::timeout(self.limits.closing_timeout, closed).await;
            }
        });
    }

    async fn serve(
        self,
        accepted: NewConnection,
        credentials: Option<Arc<LoadedTls>>,
        offered: OfferedServices,
    ) {
        let NewConnection { io, address, permit, watched } = accepted;
        let io = WatchedStream::new(io, watched.clone(), None);
        let Self { limits, closing, warnings, .. } = self;
        let is_loopback = address.is_none_or(|address| address.ip().to_canonical().is_loopback());
        let loopback = is_loopback.then_some(LocalMarker);
        let mut origin =
            ClientOrigin { tls: None, loopback, permit: Some(permit), watched: Some(watched) };
        let Some(credentials) = credentials else {
            return connection::serve(io, origin, offered, limits, closing).await;
        };
        let handshake = credentials.acceptor().accept(io);
        let secured = tokio::time::timeout(limits.handshake_timeout, handshake).await;
        let secured = secured.unwrap_or_else(|elapsed| Err(elapsed.into()));
        match secured.and_then(|io| credentials.check_names(io.get_ref().1).map(|tls| (io, tls))) {
            Ok((io, tls)) => {
                origin.tls = Some(tls);
                connection::serve(io, origin, offered, limits, closing).await
            }
            Err(error) => {
                let address = address.map(|it| SocketAddr::new(it.ip().to_canonical(), it.port()));
                let address = address.map_or("unix socket".to_owned(), |it| it.to_string());
                warnings.handshake_failed(&address, &error);
            }
        }
    }

    /// Accepts connections until the server shuts down.
    async fn accept(self, entrance: BoundListener) {
        let mut closing = std::pin::pin!(self.closing.clone().begun());
        let limit = if entrance.offered.is_for_monitoring { &self.monitors } else { &self.clients };
        let mut quiet_until = Instant::now();
        loop {
            let next = async {
                let is_full = limit.free.available_permits() == 0;
                let held =
                    limit.table.check_during(limit.free.clone().acquire_owned(), is_full).await;
                (held, limit.table.check_during(entrance.listener.accept(&self.share), false).await)
            };
            let (held, connected) = tokio::select! {
                next = next => next,
                () = closing.as_mut() => return,
            };
            match connected {
                Ok((io, address)) => {
                    let permit = ConnectionPermit::new(held.expect("it is never closed"));
                    let server = self.clone();
                    let credentials = entrance.credentials.clone();
                    let offered = entrance.offered.clone();
                    tokio::spawn(server.serve(
                        NewConnection { io, address, permit, watched: limit.table.add() },
                        credentials,
                        offered,
                    ));
                }
                Err(error) => {
                    // All file descriptors may be in use, so wait before the next attempt.
                    if Instant::now() >= quiet_until {
                        warn!(%error, "cannot accept a client connection");
                        quiet_until = Instant::now() + WARNING_INTERVAL;
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

/// A new connection.
struct NewConnection {
    io: Box<dyn Io>,
    /// The address of the client; `None` for a unix socket.
    address: Option<SocketAddr>,
    permit: ConnectionPermit,
    watched: Arc<HttpConnection>,
}

/// The byte stream of a connection.
trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl BoundListener {
    fn new(
        (Socket { listener, credentials }, offered): (Socket, OfferedServices),
    ) -> io::Result<Self> {
        let listener = match listener {
            Listener::Tcp(listener) => AsyncListener::Tcp(TcpListener::from_std(listener)?),
            Listener::Unix(listener, _file) => {
                AsyncListener::Unix { listener: UnixListener::from_std(listener)?, _file }
            }
        };
        Ok(Self { listener, credentials, offered })
    }
}

impl AsyncListener {
    async fn accept(&self, share: &Share) -> io::Result<(Box<dyn Io>, Option<SocketAddr>)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, address) = listener.accept().await?;
                check(share, &stream)?;
                stream.set_nodelay(true)?;
                keep_alive(&SockRef::from(&stream))?;
                // Otherwise a slow reader shows its progress only after a megabyte.
                #[cfg(target_os = "linux")]
                let _optional = SockRef::from(&stream).set_tcp_notsent_lowat(128 << 10);
                Ok((Box::new(stream), Some(address)))
            }
            Self::Unix { listener, .. } => {
                let (stream, _) = listener.accept().await?;
                check(share, &stream)?;
                Ok((Box::new(stream), None))
            }
        }
    }
}

/// Makes the system close the connection of a vanished client after four minutes, whether it is
/// idle or has unacknowledged data.
fn keep_alive(socket: &SockRef<'_>) -> io::Result<()> {
    let minute = Duration::from_secs(60);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(minute * 4))?;
    let probes = TcpKeepalive::new().with_time(minute).with_interval(minute / 3).with_retries(9);
    socket.set_tcp_keepalive(&probes)
}

/// Refuses a connection that uses one of the last file descriptors.
fn check(share: &Share, connection: impl AsFd) -> io::Result<()> {
    if share.admits(connection) {
        return Ok(());
    }
    let text = "remaining file descriptors are reserved for the member: raise the limit";
    Err(io::Error::new(io::ErrorKind::QuotaExceeded, text))
}

/// Returns the largest number of concurrent clients: the configured one, or fewer if the process
/// cannot open that many connections.
fn connections_max(wanted: u32, share: &Share) -> u32 {
    let possible = share.connections_max();
    if wanted <= possible {
        return wanted;
    }
    let limit = descriptors::limit();
    if wanted == ClientLimits::default().connections_max {
        info!(possible, limit, "limit of open files restricts the number of connections");
    } else {
        warn!(wanted, possible, limit, "limit of open files is too low: raise it");
    }
    possible
}

const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The interval between warnings about refused clients.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The largest number of connections for monitoring. Each one serves a single page.
const MONITORS_MAX: u32 = 64;

/// The largest number of concurrent backups; further ones wait. Each one occupies a thread and
/// keeps its snapshot on disk for as long as its reader takes.
const BACKUPS_MAX: usize = 16;

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use socket2::{Domain, Socket, Type};

    use super::*;

    #[test]
    fn vanished_clients_are_noticed_within_five_minutes() {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        keep_alive(&SockRef::from(&socket)).unwrap();
        assert!(socket.keepalive().unwrap());
        let probes =
            socket.tcp_keepalive_interval().unwrap() * socket.tcp_keepalive_retries().unwrap();
        let idle = socket.tcp_keepalive_time().unwrap() + probes;
        assert!(idle.max(socket.tcp_user_timeout().unwrap().unwrap()).as_secs() < 300);
    }
}
