//! Communication between members over TCP.
//!
//! Every member has one connection to each peer for its own messages, on which it only sends, and
//! another one for a bulk stream. Each connection begins with a handshake that contains the
//! version, the cluster and both members. Frames with a length and a checksum follow. Lost messages
//! are not sent again; broken connections are reopened with exponential backoff.
//! `docs/wire_format.md` specifies every byte.
//!
//! Only known peers are accepted, each with one connection for messages and one for a bulk stream;
//! a newer connection replaces the older one. Connections in their handshake have a small number of
//! slots, and learn nothing about the cluster. An unknown peer may send one request, see
//! [`contact`].
//!
//! [`Security`] selects how members authenticate each other: with TLS, where both sides present a
//! certificate, or not at all, and then every caller is trusted.
//!
//! ```
//! use quorate_transport::tcp::{Security, TcpConfig, TcpTransport};
//! use quorate_types::{ClusterId, MemberId};
//!
//! let (cluster, member) = (ClusterId::new(7), MemberId::new(1));
//! let config = TcpConfig::new(cluster, member, "127.0.0.1:0", Security::Insecure);
//! let transport = TcpTransport::bind(config)?;
//! transport.set_peer(MemberId::new(2), "peer.example:2380")?;
//! assert_ne!(transport.local_addr().port(), 0);
//! # Ok::<(), quorate_transport::TransportError>(())
//! ```

mod accept;
mod bulk;
mod clients;
mod config;
mod connection;
mod contact;
mod endpoint;
mod frames;
mod handshakes;
mod line;
mod listeners;
mod pace;
mod pages;
mod peer;
mod presence;
mod security;
mod shortcut;
mod stats;
#[cfg(feature = "tls-no-provider")]
mod tls;
#[cfg(not(feature = "tls-no-provider"))]
#[path = "without_tls.rs"]
mod tls;
mod tuning;
mod wire;

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_streams::{Dialer, Socket};
use quorate_types::MemberId;

pub use config::{HANDSHAKE_COUNT_MAX, PEER_COUNT_MAX, TcpConfig};
pub use contact::{ContactCaller, KeptContact, contact, contact_with};
#[doc(hidden)]
pub use presence::{Presence, find_presence, runs_other_cluster};
pub use presence::{find_presence_with, runs_other_cluster_with};
pub use security::Security;
pub use stats::TcpStats;
#[cfg(feature = "tls-no-provider")]
pub use tls::{Pem, SharedSecret, Tls, TlsConfig};
pub use tuning::TcpTuning;
#[doc(hidden)]
pub use wire::WIRE_VERSION;

use self::endpoint::Endpoint;
use self::listeners::{AcceptThread, PeerListener};
use self::peer::WORKER_COUNT_MAX;
use self::tls::CertSource;
use crate::mailbox::size;
use crate::{BulkSink, Inbox, PeerAddress, Transport, TransportError};

/// The TCP transport of one member. Dropping it stops it.
pub struct TcpTransport {
    shared: Arc<Endpoint>,
    local_addr: SocketAddr,
    lifecycle: Mutex<Lifecycle>,
}

impl std::fmt::Debug for TcpTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TcpTransport").finish_non_exhaustive()
    }
}

enum Lifecycle {
    Bound(Vec<PeerListener>),
    Running(Vec<AcceptThread>),
    Stopped,
}

impl TcpTransport {
    /// Binds the listeners, but accepts no connection before `start`; callers wait in the backlog
    /// until then.
    ///
    /// # Errors
    ///
    /// [`TransportError::InvalidConfig`] if a setting is outside its range,
    /// [`TransportError::InvalidTls`] if a certificate, key or other TLS setting cannot be used,
    /// [`TransportError::Listen`] if the address cannot be used.
    pub fn bind(config: TcpConfig) -> Result<Self, TransportError> {
        Self::on_streams(config, Dialer::default(), true)
    }

    /// Creates a transport that connects through `dialer`. Unless it `listens`, it ignores
    /// [`TcpConfig::listen`], and gets connections only from [`Self::accept`]. Applications must
    /// not use it.
    ///
    /// # Errors
    ///
    /// Those of [`Self::bind`].
    #[doc(hidden)]
    pub fn on_streams(
        config: TcpConfig,
        dialer: Dialer,
        listens: bool,
    ) -> Result<Self, TransportError> {
        config.validate()?;
        let shared = Arc::new(Endpoint::new(config, dialer)?);
        let listeners =
            if listens { PeerListener::bind_all(&shared.config.listen)? } else { Vec::new() };
        let local_addr = listeners.first().map_or(([0; 4], 0).into(), |first| first.address);
        Ok(Self { shared, local_addr, lifecycle: Mutex::new(Lifecycle::Bound(listeners)) })
    }

    /// Takes a connection that the application has accepted, without blocking. Applications must
    /// not use it.
    ///
    /// # Errors
    ///
    /// [`TransportError::Stopped`] before `start` and after `stop`.
    #[doc(hidden)]
    pub fn accept(&self, socket: Socket) -> Result<(), TransportError> {
        let inbox = self.shared.inbox.get().and_then(Weak::upgrade).filter(|_| self.is_running());
        let inbox = inbox.ok_or(TransportError::Stopped)?;
        // A caller that has disconnected already is not an error.
        if socket.set_nonblocking(false).is_ok() {
            accept::take(&self.shared, socket, &inbox);
        }
        Ok(())
    }

    /// Returns the address that the member listens on, with the actual port; the first of several
    /// addresses.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Adds a peer or changes its address, as [`Transport::set_peers`] does for all of them.
    ///
    /// # Errors
    ///
    /// [`TransportError::InvalidConfig`] if `member` is this member or there are
    /// [`PEER_COUNT_MAX`], [`TransportError::Stopped`] after `stop`.
    pub fn set_peer(
        &self,
        member: MemberId,
        address: impl Into<String>,
    ) -> Result<(), TransportError> {
        self.shared.set_peer(member, address.into())
    }

    /// Removes a peer, drops all messages queued for it, and closes its connections.
    pub fn remove_peer(&self, member: MemberId) {
        self.shared.forget(member);
    }

    /// Responds to HTTP `GET` requests with the JSON text that `pages` returns for their path. With
    /// TLS, callers need the certificate of a member. Only the first call has an effect.
    #[doc(hidden)]
    pub fn serve_pages(&self, pages: impl Fn(&str) -> Option<String> + Send + Sync + 'static) {
        self.shared.pages.get_or_init(|| Box::new(pages));
    }

    /// Closes the connections of remote clients without a refusal until [`Self::serve_clients`] is
    /// called, so that they try again. Applications must not use it.
    #[doc(hidden)]
    pub fn expect_clients(&self) {
        self.shared.expects_clients.store(true, Ordering::Relaxed);
    }

    /// Closes the connections of members without a refusal, because this transport only stands in
    /// for one that is about to open. Applications must not use it.
    #[doc(hidden)]
    pub fn serve_only_contacts(&self) {
        self.shared.is_vacant.store(true, Ordering::Relaxed);
    }

    /// Takes further contact requests on the connection of the first. Applications must not use it.
    #[doc(hidden)]
    pub fn keep_contacts(&self) {
        self.shared.kept_contacts.get_or_init(Arc::default);
    }

    /// Passes the connections of remote clients to `serve`, in blocking mode and after their
    /// preface. It must not block. Only the first call has an effect. Applications must not use it.
    #[doc(hidden)]
    pub fn serve_clients(&self, serve: impl Fn(Socket) + Send + Sync + 'static) {
        self.shared.clients.get_or_init(|| Box::new(serve));
    }

    /// Returns the counters of this transport.
    pub fn stats(&self) -> TcpStats {
        let tls = self.shared.tls.as_ref();
        TcpStats {
            certificate_expiry: tls.and_then(CertSource::certificate_expiry),
            tls_files_refused: tls.map_or(0, CertSource::failures),
            ..self.shared.counters.read()
        }
    }

    /// Starts the threads. After an error, some of them are running, and `accepting` contains the
    /// accepting threads among them.
    fn run(
        &self,
        listeners: Vec<PeerListener>,
        inbox: &Arc<dyn Inbox>,
        accepting: &mut Vec<AcceptThread>,
    ) -> Result<(), TransportError> {
        let failed = |error| accept::listen_error(&self.shared.config.listen, error);
        self.shared.inbox.get_or_init(|| Arc::downgrade(inbox));
        let shared = Arc::clone(&self.shared);
        let notified = Arc::clone(inbox);
        let name = format!("quorate-tcp-{}-notifier", self.shared.config.member);
        let body = move || shared.run_notifier(notified.as_ref());
        self.shared.workers.spawn(name, WORKER_COUNT_MAX, body).map_err(failed)?;
        for listener in listeners {
            accepting.push(listener.open(&self.shared, inbox)?);
        }
        Ok(())
    }

    fn is_running(&self) -> bool {
        self.shared.running.load(Ordering::Relaxed)
    }
}

impl Transport for TcpTransport {
    /// See [`Transport::start`]. The address was bound by [`TcpTransport::bind`], so
    /// [`TransportError::Listen`] means that a thread could not be started.
    fn start(&self, inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        let mut lifecycle = self.lifecycle.lock();
        let listeners = match std::mem::replace(&mut *lifecycle, Lifecycle::Stopped) {
            Lifecycle::Bound(listeners) => listeners,
            Lifecycle::Running(accepting) => {
                *lifecycle = Lifecycle::Running(accepting);
                return Err(TransportError::AlreadyStarted);
            }
            Lifecycle::Stopped => return Err(TransportError::Stopped),
        };
        let mut accepting = Vec::new();
        let started = self.run(listeners, &inbox, &mut accepting);
        *lifecycle = Lifecycle::Running(accepting);
        if let Err(error) = started {
            drop(lifecycle);
            self.stop();
            return Err(error);
        }
        self.shared.running.store(true, Ordering::SeqCst);
        Ok(())
    }

    fn send(&self, to: MemberId, message: Bytes) {
        let counters = &self.shared.counters;
        counters.sent.add(1);
        if size(&message) > self.shared.config.message_size_max.bytes() {
            counters.refused_too_large.add(1);
        } else if self.is_running() {
            self.shared.send(to, message);
        } else {
            counters.dropped_away.add(1);
        }
    }

    fn open_bulk(
        &self,
        to: MemberId,
        header: Bytes,
        size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        if !self.is_running() {
            return Err(TransportError::Stopped);
        }
        if size(&header) > self.shared.config.message_size_max.bytes() {
            let detail = format!("the header of {} bytes is too long", header.len());
            return Err(TransportError::Bulk { peer: to, detail });
        }
        let away = TransportError::Unreachable { peer: to, cause: None };
        let peer = self.shared.peer(to).filter(|peer| !peer.address.is_empty()).ok_or(away)?;
        bulk::open(&self.shared, &peer, &header, size_max)
    }

    /// See [`Transport::set_peers`]. A peer without an address may connect to this member, but not
    /// the other way round. If there are more than [`PEER_COUNT_MAX`], some are left out and
    /// counted in [`TcpStats::peers_left_out`].
    fn set_peers(&self, peers: &[PeerAddress]) {
        self.shared.set_peers(peers);
    }

    fn introduce(&self, to: Option<MemberId>, address: &str, request: Bytes) {
        if self.is_running() && !address.is_empty() {
            contact::contact_member(&self.shared, to, address, request);
        }
    }

    fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: std::time::Duration,
    ) -> Result<Bytes, TransportError> {
        contact_with(&self.shared.dialer, address, request, &self.shared.config.security, timeout)
    }

    /// See [`Transport::stop`]; when called from within an [`Inbox`] call, it does not wait for
    /// that call.
    fn stop(&self) {
        let shared = &self.shared;
        shared.running.store(false, Ordering::SeqCst);
        shared.stop.set();
        let lifecycle = std::mem::replace(&mut *self.lifecycle.lock(), Lifecycle::Stopped);
        shared.workers.close();
        shared.readers.close();
        shared.registry.close_all();
        if let Some(silent) = shared.silent.lock().take() {
            silent.close();
        }
        shared.turns.close();
        shared.notices.close();
        shared.forget_all();
        if let Lifecycle::Running(accepting) = lifecycle {
            accepting.iter().for_each(AcceptThread::end);
        }
        shared.workers.join();
        shared.readers.join();
    }
}

impl Drop for TcpTransport {
    fn drop(&mut self) {
        self.stop();
    }
}
