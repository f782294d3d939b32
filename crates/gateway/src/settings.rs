//! The settings of a gateway, and those of a connection that its requests carry.

use std::sync::Arc;
use std::time::Duration;

use quorate::ByteSize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The services offered at an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ServiceSet {
    /// All services.
    #[default]
    Everything,
    /// Only gRPC.
    Grpc,
    /// The same calls as JSON, and the HTTP pages.
    Http,
    /// Only the pages with metrics and health, for monitoring without access to the data.
    Metrics,
}

/// Limits for clients. The defaults suit known clients; each limit prevents others from exhausting
/// the member's memory or sockets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientLimits {
    /// The largest number of connections; further ones wait until one is closed. Default 16,384.
    ///
    /// The limit is lower if the process cannot open enough files, as determined when the gateway
    /// starts: some file descriptors are reserved for the member's stores. See
    /// [`quorate::descriptors`], also for how to raise the process's limit. A full gateway closes
    /// connections that were unused for 15 s. So it does with the longest idle ones if they and all
    /// headers take more than an eighth of the [memory budget](quorate::Config::memory).
    pub connections_max: u32,
    /// The largest number of concurrent calls on one connection, streams included. Default 16,384.
    pub streams_max: u32,
    /// The largest number of watches on one connection. A watch counts one more for each KiB of its
    /// keys. Default 100,000.
    pub watches_max: u32,
    /// The largest size of a client's message. Default 2 MiB, as in etcd: the default of
    /// [`Limits::request_bytes_max`](quorate::settings::Limits::request_bytes_max) plus 512 KiB.
    /// Unless it is below its default, it grows with that limit.
    pub message_size_max: ByteSize,
    /// The timeout for the TLS handshake, and for the first bytes after it. Default 20 s.
    pub handshake_timeout: Duration,
    /// The timeout between an HTTP/1.1 request and the headers of the next one. Default 1 min.
    pub header_timeout: Duration,
    /// The idle time after which an HTTP/2 connection is checked with a ping; 0 for never. Default
    /// 1 min.
    pub ping_interval: Duration,
    /// The timeout for the response to a ping; 0 disables pings. Default 20 s, as in etcd.
    pub ping_timeout: Duration,
    /// The interval of progress notifications for watches that request them; etcd's
    /// `--watch-progress-notify-interval`. Default 10 min.
    pub progress_interval: Duration,
    /// The time that requests in flight have to finish when the gateway is closed. Default 5 s.
    pub closing_timeout: Duration,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self {
            connections_max: 16_384,
            streams_max: 16_384,
            watches_max: 100_000,
            message_size_max: ByteSize::mib(2),
            handshake_timeout: Duration::from_secs(20),
            header_timeout: Duration::from_secs(60),
            ping_interval: Duration::from_secs(60),
            ping_timeout: Duration::from_secs(20),
            progress_interval: Duration::from_mins(10),
            closing_timeout: Duration::from_secs(5),
        }
    }
}

/// Marks a request as received over an encrypted connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TlsMarker;

/// Marks a request as received from the same machine: over loopback or a unix socket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalMarker;

/// The remaining watches allowed on a connection.
#[derive(Clone, Debug)]
pub(crate) struct WatchPermits(pub(crate) Arc<Semaphore>);

impl WatchPermits {
    pub(crate) fn new(limits: &ClientLimits) -> Self {
        Self(Arc::new(Semaphore::new(limits.watches_max as usize)))
    }
}

/// The settings for a stream of watches.
#[derive(Clone, Debug)]
pub(crate) struct WatchSettings {
    /// The interval of progress notifications for watches that request them.
    pub(crate) progress_interval: Duration,
    /// The remaining watches allowed on the connection.
    pub(crate) permits: Arc<Semaphore>,
}

/// Counts a connection against [`ClientLimits::connections_max`] until all clones are dropped. A
/// WebSocket holds it after the HTTP server has let go of the connection.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionPermit {
    _permit: Arc<OwnedSemaphorePermit>,
}

impl ConnectionPermit {
    pub(crate) fn new(permit: OwnedSemaphorePermit) -> Self {
        Self { _permit: Arc::new(permit) }
    }
}
