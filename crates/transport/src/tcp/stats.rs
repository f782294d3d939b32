//! Counters of the connections of one member.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use quorate_types::Throttle;
use tracing::{Level, debug, warn};

use super::line::is_timeout;
use crate::counter::Counter;
use crate::events::defer;
use crate::{TlsFault, TransportError};

/// Counters of one [`TcpTransport`](super::TcpTransport) since its creation.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TcpStats {
    /// Calls of `send`.
    pub sent: u64,
    /// Messages passed completely to the operating system. It is not known whether they arrived.
    pub written: u64,
    /// Messages passed to the inbox.
    pub delivered: u64,
    /// Messages dropped as the oldest of a full queue.
    pub dropped_queue_full: u64,
    /// Messages dropped because the receiver is not or no longer a peer, or because they were sent
    /// before `start` or after `stop`.
    pub dropped_away: u64,
    /// Messages dropped because the peer could not be reached or the connection broke.
    pub dropped_unreachable: u64,
    /// Messages not sent because they are longer than allowed.
    pub refused_too_large: u64,
    /// Connections opened to peers.
    pub connections_opened: u64,
    /// Attempts to connect that failed or that the peer refused.
    pub connections_failed: u64,
    /// Connections to peers that broke later.
    pub connections_lost: u64,
    /// Peers that [`set_peers`](crate::Transport::set_peers) left out because there were too many.
    pub peers_left_out: u64,
    /// Connections accepted from peers, after the handshake.
    pub connections_accepted: u64,
    /// Callers refused because they belong to another cluster.
    pub refused_foreign: u64,
    /// Callers refused because they are not peers of this member.
    pub refused_unknown: u64,
    /// Callers refused because they expected another member at this address.
    pub refused_wrong_member: u64,
    /// Callers refused because they use another version of the protocol.
    pub refused_version: u64,
    /// Callers disconnected during their handshake to make room for newer ones, and requests of
    /// unknown peers refused because too many were being handled.
    pub refused_busy: u64,
    /// Requests of unknown peers that were passed to the inbox.
    pub contact_requests: u64,
    /// Callers that did not complete their handshake in time.
    pub handshakes_timed_out: u64,
    /// Callers and peers that this member disconnected because of TLS, by cause.
    pub untrusted: BTreeMap<TlsFault, u64>,
    /// Callers and peers that disconnected this member because of TLS, by cause.
    pub distrusted: BTreeMap<TlsFault, u64>,
    /// How often a TLS file was replaced with one that cannot be used.
    pub tls_files_refused: u64,
    /// When the member's own certificate expires, by the wall clock; `None` without TLS, and with
    /// generated certificates, which members renew themselves.
    pub certificate_expiry: Option<SystemTime>,
    /// Connections closed because of invalid bytes: wrong magic, checksum, length or kind.
    pub malformed: u64,
    /// The latest error of a connection that was refused, failed or was closed.
    pub last_error: Option<TransportError>,
}

#[derive(Default)]
pub(super) struct TcpCounters {
    pub(super) sent: Counter,
    pub(super) written: Counter,
    pub(super) delivered: Counter,
    pub(super) dropped_queue_full: Counter,
    pub(super) dropped_away: Counter,
    pub(super) dropped_unreachable: Counter,
    pub(super) refused_too_large: Counter,
    pub(super) connections_opened: Counter,
    pub(super) connections_failed: Counter,
    pub(super) connections_lost: Counter,
    pub(super) peers_left_out: Counter,
    pub(super) connections_accepted: Counter,
    pub(super) refused_foreign: Counter,
    pub(super) refused_unknown: Counter,
    pub(super) refused_wrong_member: Counter,
    pub(super) refused_version: Counter,
    pub(super) refused_busy: Counter,
    pub(super) contacts: Counter,
    pub(super) handshakes_timed_out: Counter,
    pub(super) malformed: Counter,
    untrusted: Mutex<BTreeMap<TlsFault, u64>>,
    distrusted: Mutex<BTreeMap<TlsFault, u64>>,
    pub(super) last_error: Mutex<Option<TransportError>>,
    throttle: LogThrottle,
}

/// Limits the rate of logged errors, so that a caller that connects again and again does not flood
/// the log.
struct LogThrottle {
    begun: Instant,
    errors: Throttle,
}

impl Default for LogThrottle {
    fn default() -> Self {
        Self { begun: Instant::now(), errors: Throttle::new(Duration::from_secs(60)) }
    }
}

impl TcpCounters {
    pub(super) fn read(&self) -> TcpStats {
        TcpStats {
            sent: self.sent.read(),
            written: self.written.read(),
            delivered: self.delivered.read(),
            dropped_queue_full: self.dropped_queue_full.read(),
            dropped_away: self.dropped_away.read(),
            dropped_unreachable: self.dropped_unreachable.read(),
            refused_too_large: self.refused_too_large.read(),
            connections_opened: self.connections_opened.read(),
            connections_failed: self.connections_failed.read(),
            connections_lost: self.connections_lost.read(),
            peers_left_out: self.peers_left_out.read(),
            connections_accepted: self.connections_accepted.read(),
            refused_foreign: self.refused_foreign.read(),
            refused_unknown: self.refused_unknown.read(),
            refused_wrong_member: self.refused_wrong_member.read(),
            refused_version: self.refused_version.read(),
            refused_busy: self.refused_busy.read(),
            contact_requests: self.contacts.read(),
            handshakes_timed_out: self.handshakes_timed_out.read(),
            untrusted: self.untrusted.lock().clone(),
            distrusted: self.distrusted.lock().clone(),
            // The TLS source has these values.
            tls_files_refused: 0,
            certificate_expiry: None,
            malformed: self.malformed.read(),
            last_error: self.last_error.lock().clone(),
        }
    }

    /// Counts a caller that took too long for its handshake. One that just disconnected is not
    /// counted.
    pub(super) fn note_handshake(&self, error: &io::Error) {
        if is_timeout(error) {
            self.handshakes_timed_out.add(1);
        }
    }

    /// Records `error` and logs it, unless another one was logged less than a minute ago. The mere
    /// absence of a peer is no warning: the member reports one that lasts.
    pub(super) fn note(&self, error: TransportError) {
        let now = quorate_types::Instant::ZERO + self.throttle.begun.elapsed();
        let logged = error.clone();
        if error.is_retryable() {
            defer(Level::DEBUG, move || debug!(error = &logged as &dyn Error, "a peer is absent"));
        } else if let Some(left_out) = self.throttle.errors.pass(now) {
            defer(Level::WARN, move || {
                let error = &logged as &dyn Error;
                warn!(error, left_out, "a connection was refused, so its peer takes no part");
            });
        }
        self.remember(error);
    }

    /// Records `error` as the latest; counts it if it is about malformed bytes or TLS.
    pub(super) fn remember(&self, error: TransportError) {
        match &error {
            TransportError::MalformedFrame { .. } => self.malformed.add(1),
            TransportError::Untrusted { fault, .. } => {
                *self.untrusted.lock().entry(*fault).or_default() += 1;
            }
            TransportError::Distrusted { fault, .. } => {
                *self.distrusted.lock().entry(*fault).or_default() += 1;
            }
            _ => {}
        }
        *self.last_error.lock() = Some(error);
    }
}
