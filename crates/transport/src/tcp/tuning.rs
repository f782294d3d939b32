//! Timeouts and queue limits of the TCP transport.

use std::time::Duration;

use quorate_types::ByteSize;

use crate::{QUEUE_COUNT_MAX, QUEUE_SIZE_MAX};

/// Limits and timeouts of connections between members. Values outside their range are refused when
/// the transport is opened.
///
/// ```
/// use std::time::Duration;
/// use quorate_transport::tcp::TcpTuning;
/// let far_away = TcpTuning { connect_timeout: Duration::from_secs(10), ..TcpTuning::default() };
/// # let _ = far_away;
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TcpTuning {
    /// The most messages queued for one peer; its writer can hold as many again. Default
    /// [`QUEUE_COUNT_MAX`](crate::QUEUE_COUNT_MAX), at least 1.
    pub queue_count_max: u32,
    /// The most bytes queued for one peer; its writer can hold as many again. Default
    /// [`QUEUE_SIZE_MAX`](crate::QUEUE_SIZE_MAX), at least the longest message.
    pub queue_size_max: ByteSize,
    /// The most incoming connections in their handshake. A further one displaces the oldest, so
    /// that silent callers do not keep peers out. Default 32, from 1 to 256; with a low value, a
    /// burst of connections forces peers to reconnect.
    pub handshake_count_max: u32,
    /// The timeout for connecting to one address of a peer. Default 2 s, from 1 ms to 5 min. If it
    /// is shorter than the network needs, no connection succeeds.
    pub connect_timeout: Duration,
    /// How long each side waits for the other's complete part of a handshake, including that of
    /// TLS. Default 5 s, from 1 ms to 5 min.
    pub handshake_timeout: Duration,
    /// The backoff after the first failed connection; each further failure doubles it. The actual
    /// pause is random, between half and all of that. Default 50 ms, from 1 ms to `backoff_max`.
    pub backoff_min: Duration,
    /// The longest backoff between connections. Default 2 s, from `backoff_min` to 5 min. While
    /// a peer is absent and does not refuse this member, twice `backoff_min` is the limit.
    pub backoff_max: Duration,
    /// How long a peer may accept no bytes before the connection counts as broken. Default 10 s,
    /// from 1 ms to 5 min.
    pub write_timeout: Duration,
    /// How long a peer may fall behind `progress_rate_min` once a frame or a bulk stream has begun,
    /// before the connection counts as broken. Default 10 s, from 1 ms to 5 min. Detects a peer
    /// that transfers one byte now and then, which the timeouts of single reads and writes do not.
    pub progress_timeout: Duration,
    /// How many bytes per second a peer must send or accept on average, while any are due. Default
    /// 16 KiB, at least 1 byte. If it is higher than the network's bandwidth, no large message
    /// arrives.
    pub progress_rate_min: ByteSize,
    /// The interval of keep-alives on a connection for messages. Default 1 s, from 1 ms to 5 min.
    pub keep_alive_interval: Duration,
    /// How long such a connection may be silent before it counts as broken. Default 15 s, from
    /// twice `keep_alive_interval` (of every peer) to 30 min. The member that has opened it
    /// replaces it after a third of this time, but waits for at least two keep-alives.
    pub idle_timeout: Duration,
    /// How long a bulk stream may make no progress, for either end. Default 10 s, from 1 ms to 1 h.
    pub bulk_idle_timeout: Duration,
    /// How long `finish` waits for the receiver, which may still have to install the received data.
    /// Default 10 min, from 1 ms to 24 h.
    pub bulk_answer_timeout: Duration,
}

impl Default for TcpTuning {
    fn default() -> Self {
        Self {
            queue_count_max: QUEUE_COUNT_MAX,
            queue_size_max: QUEUE_SIZE_MAX,
            handshake_count_max: 32,
            connect_timeout: Duration::from_secs(2),
            handshake_timeout: Duration::from_secs(5),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
            write_timeout: Duration::from_secs(10),
            progress_timeout: PROGRESS_TIMEOUT,
            progress_rate_min: PROGRESS_RATE_MIN,
            keep_alive_interval: Duration::from_secs(1),
            idle_timeout: Duration::from_secs(15),
            bulk_idle_timeout: Duration::from_secs(10),
            bulk_answer_timeout: Duration::from_mins(10),
        }
    }
}

impl TcpTuning {
    /// Returns how long the caller of a connection waits for the reply to a keep-alive. The called
    /// member waits longer, because callers of earlier versions send fewer of them.
    pub(super) fn reply_timeout(&self) -> Duration {
        (self.idle_timeout / 3).max(self.keep_alive_interval * 2)
    }
}

/// The default limits for slow peers.
pub(super) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const PROGRESS_RATE_MIN: ByteSize = ByteSize::kib(16);
