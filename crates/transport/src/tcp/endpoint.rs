//! The state that all threads of one TCP transport share.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorate_streams::{Dialer, resolver};
use quorate_types::{MemberId, SplitMix64};

use super::clients::{ClientHandler, SilentCallers};
use super::config::{PEER_COUNT_MAX, TcpConfig};
use super::connection::{Connection, DialTimeout, SocketSet, dial};
use super::handshakes::PendingHandshakes;
use super::pages::PageHandler;
use super::peer::Peer;
use super::security::PeerClaim;
use super::stats::TcpCounters;
use super::tls::{CertSource, explain};
use super::wire::{Hello, HelloReply, REPLY_SIZE, ReplyCode, StreamKind};
use crate::mailbox::{MailBatch, Mailbox, WakeReason};
use crate::notices::NoticeLimit;
use crate::stop::StopFlag;
use crate::strangers::ContactLimit;
use crate::threads::ThreadGroup;
use crate::turns::KeyLocks;
use crate::{Inbox, PeerAddress, TlsFault, TransportError};

pub(super) struct Endpoint {
    pub(super) config: TcpConfig,
    /// The TLS credentials, if connections are encrypted.
    pub(super) tls: Option<CertSource>,
    pub(super) counters: TcpCounters,
    pub(super) stop: StopFlag,
    /// True between `start` and `stop`; read for every message.
    pub(super) running: AtomicBool,
    /// Incoming connections.
    pub(super) registry: Arc<SocketSet>,
    /// The peers that this member sends to and accepts connections from. Empty once stopped.
    peers: RwLock<HashMap<MemberId, Arc<Peer>>>,
    /// Writers and monitors of outgoing connections, and the notifier.
    pub(super) workers: ThreadGroup,
    /// Readers of incoming connections.
    pub(super) readers: ThreadGroup,
    /// Slots for incoming connections until their handshake is complete.
    pub(super) handshakes: Arc<PendingHandshakes>,
    /// The pages for HTTP requests, if there are any.
    pub(super) pages: OnceLock<PageHandler>,
    /// Takes the connections of remote clients, if this member serves them.
    pub(super) clients: OnceLock<ClientHandler>,
    /// Whether `clients` will be set.
    pub(super) expects_clients: AtomicBool,
    /// Whether no member stands behind it, so that it serves only contact requests.
    pub(super) is_vacant: AtomicBool,
    /// New connections before their first bytes; set by the first one after `clients`.
    pub(super) silent: Mutex<Option<Arc<SilentCallers>>>,
    pub(super) dialer: Dialer,
    /// Slots for the requests of unknown peers that this member handles.
    pub(super) strangers: Arc<ContactLimit>,
    /// Set if their connections stay open for further ones, and cloned by each that does.
    pub(super) kept_contacts: OnceLock<Arc<()>>,
    /// Slots for this member's own requests to members that may not know it.
    pub(super) contacts: Arc<ContactLimit>,
    /// Receives the responses to this member's own requests; set by `start`.
    pub(super) inbox: OnceLock<Weak<dyn Inbox>>,
    /// Incoming connections of peers: one for each peer and kind of stream.
    pub(super) turns: KeyLocks<(MemberId, StreamKind)>,
    /// Peers that the notifier reports to the inbox as unreachable. Never contains letters.
    pub(super) notices: Mailbox,
    notice_limit: NoticeLimit,
    pub(super) random: Mutex<SplitMix64>,
}

impl Endpoint {
    /// Fails if a certificate, key or other TLS setting cannot be used.
    pub(super) fn new(config: TcpConfig, dialer: Dialer) -> Result<Self, TransportError> {
        let tls = config.security.open(Some((config.cluster, config.member)))?;
        let seed = config.seed ^ config.member.get().rotate_left(32) ^ config.cluster.get();
        let registry = Arc::default();
        let handshakes =
            PendingHandshakes::new(Arc::clone(&registry), config.tuning.handshake_count_max);
        let peers = config.peers.iter().map(|(member, address)| {
            (*member, Arc::new(Peer::new(*member, address.clone(), &config)))
        });
        Ok(Self {
            peers: RwLock::new(peers.collect()),
            config,
            tls,
            counters: TcpCounters::default(),
            stop: StopFlag::new(),
            running: AtomicBool::new(false),
            handshakes: Arc::new(handshakes),
            pages: OnceLock::new(),
            clients: OnceLock::new(),
            expects_clients: false.into(),
            is_vacant: false.into(),
            silent: Mutex::new(None),
            dialer,
            registry,
            workers: ThreadGroup::default(),
            readers: ThreadGroup::default(),
            strangers: Arc::default(),
            kept_contacts: OnceLock::new(),
            contacts: Arc::default(),
            inbox: OnceLock::new(),
            turns: KeyLocks::new(),
            notices: Mailbox::new(1, 0),
            notice_limit: NoticeLimit::default(),
            random: Mutex::new(SplitMix64::new(seed)),
        })
    }

    /// Makes the notifier report to the inbox that messages to `peer` are being lost, at a limited
    /// rate.
    pub(super) fn report_lost(&self, peer: MemberId) {
        // Locked until the notice is recorded, so that no record of a removed peer remains.
        let peers = self.peers.read();
        if peers.contains_key(&peer) && self.notice_limit.admits(peer, Instant::now()) {
            self.notices.note_lost(peer);
        }
    }

    /// Runs the notifier thread, which calls the inbox so that no sender has to.
    pub(super) fn run_notifier(&self, inbox: &dyn Inbox) {
        let mut batch = MailBatch::default();
        while self.notices.wait(None) == WakeReason::Filled {
            self.notices.drain(&mut batch);
            for peer in batch.lost.drain(..) {
                if !self.stop.is_set() {
                    inbox.unreachable(peer);
                }
            }
        }
    }

    /// Connects to `peer` and does the handshake, on the first of its addresses that responds
    /// correctly. Another program may listen on the others.
    pub(super) fn open(&self, peer: &Peer, kind: StreamKind) -> Result<Connection, TransportError> {
        let mut failures = DialErrors::default();
        let counters = &self.counters;
        for (index, address) in peer.addresses() {
            match self.open_at(peer, address, kind) {
                Ok(connection) => {
                    peer.reached_at(index);
                    counters.connections_opened.add(1);
                    return Ok(connection);
                }
                Err(error) => failures.add(address, error),
            }
            if self.stop.is_set() || peer.is_closed() {
                break;
            }
        }
        counters.connections_failed.add(1);
        Err(failures.into_error(peer.member))
    }

    fn open_at(
        &self,
        peer: &Peer,
        address: &str,
        kind: StreamKind,
    ) -> Result<Connection, TransportError> {
        let timeout = DialTimeout::Each(self.config.tuning.connect_timeout);
        let mut connection = dial(&self.dialer, address.to_owned(), timeout, &self.stop)
            .and_then(|stream| peer.calls.add(stream))
            .map_err(|error| unreachable(peer.member, error))?;
        let deadline = Instant::now() + self.config.tuning.handshake_timeout;
        let ids = Some((self.config.cluster, peer.member));
        let claim = PeerClaim { ids, address: Some(&peer.address) };
        connection
            .secure_call(self.tls.as_ref(), &claim, self.config.pace(), deadline)
            .map_err(|error| self.not_greeted(peer.member, error))?;
        self.greet(&connection, peer.member, kind, deadline)?;
        Ok(connection)
    }

    /// Does the connecting side's part of the handshake.
    fn greet(
        &self,
        connection: &Connection,
        peer: MemberId,
        kind: StreamKind,
        deadline: Instant,
    ) -> Result<(), TransportError> {
        let config = &self.config;
        let hello = Hello { cluster: config.cluster, from: config.member, to: peer, kind };
        let mut bytes = [0; REPLY_SIZE];
        connection
            .write_all_by(&hello.encode(), deadline)
            .and_then(|()| connection.read_exact_by(&mut bytes, deadline))
            .map_err(|error| self.not_greeted(peer, error))?;
        let reply =
            HelloReply::decode(&bytes).map_err(|malformed| malformed_from(peer, malformed.0))?;
        let (kind, text) = match reply.code {
            ReplyCode::Welcome => return Ok(()),
            ReplyCode::OtherCertificate | ReplyCode::NotAllowed | ReplyCode::OtherSecurity => {
                return Err(distrusted(format!("member {peer}"), reply.code));
            }
            ReplyCode::ForeignCluster => {
                return Err(TransportError::ForeignCluster {
                    peer: format!("member {peer}"),
                    expected: config.cluster,
                    found: None,
                });
            }
            ReplyCode::WrongMember => {
                (io::ErrorKind::AddrNotAvailable, "another member uses this address".to_owned())
            }
            ReplyCode::UnknownCaller => {
                (io::ErrorKind::PermissionDenied, "the peer does not know this member".to_owned())
            }
            ReplyCode::UnsupportedVersion => {
                let text = format!("the peer uses protocol version {}", reply.version);
                (io::ErrorKind::Unsupported, text)
            }
        };
        Err(unreachable(peer, io::Error::new(kind, text)))
    }

    /// Returns the error for a failed handshake with `peer`.
    fn not_greeted(&self, peer: MemberId, error: io::Error) -> TransportError {
        match explain(&format!("member {peer}"), error) {
            Ok(TransportError::Untrusted { peer, fault: TlsFault::OtherCluster, .. }) => {
                let expected = self.config.cluster;
                TransportError::ForeignCluster { peer, expected, found: None }
            }
            Ok(error) => error,
            Err(error) => unreachable(peer, error),
        }
    }

    /// Checks the certificate of a caller that claims to be `peer`.
    pub(super) fn check(&self, connection: &Connection, peer: &Peer) -> Result<(), TlsFault> {
        let ids = Some((self.config.cluster, peer.member));
        connection.check(&PeerClaim { ids, address: Some(&peer.address) })
    }

    /// Returns whether `member` is a peer.
    pub(super) fn is_peer(&self, member: MemberId) -> bool {
        self.peers.read().contains_key(&member)
    }

    pub(super) fn peer(&self, member: MemberId) -> Option<Arc<Peer>> {
        self.peers.read().get(&member).cloned()
    }

    /// Queues a message.
    pub(super) fn send(self: &Arc<Self>, to: MemberId, message: Bytes) {
        match self.peer(to) {
            None => self.counters.dropped_away.add(1),
            Some(peer) if peer.address.is_empty() => {
                self.counters.dropped_unreachable.add(1);
                peer.note_failure(self, DialErrors::default().into_error(to));
                self.report_lost(to);
            }
            Some(peer) => peer.send(self, message),
        }
    }

    /// Replaces the peers with `named`. Peers with an unchanged address are not disturbed.
    pub(super) fn set_peers(&self, named: &[PeerAddress]) {
        let named: BTreeMap<_, _> = named.iter().map(|peer| (peer.member, &peer.address)).collect();
        // One lock for everything, so that concurrent calls take effect one after the other.
        let mut peers = self.peers.write();
        if self.stop.is_set() {
            return;
        }
        let known: Vec<_> = peers.keys().copied().collect();
        for member in known.iter().filter(|member| !named.contains_key(member)) {
            self.forget_in(&mut peers, *member);
        }
        let mut refused = Vec::new();
        for (member, address) in named {
            // Followers call each other only in an election, and the DNS may be down then.
            address.split(',').filter(|_| !self.dialer.is_custom()).for_each(resolver::refresh);
            if member != self.config.member {
                refused.extend(self.set_in(&mut peers, member, address.clone()).err());
            }
        }
        drop(peers);
        for error in refused {
            self.counters.peers_left_out.add(1);
            self.counters.note(error);
        }
    }

    /// Adds a peer or changes its address.
    pub(super) fn set_peer(&self, member: MemberId, address: String) -> Result<(), TransportError> {
        let mut peers = self.peers.write();
        if self.stop.is_set() {
            return Err(TransportError::Stopped);
        }
        self.set_in(&mut peers, member, address)
    }

    fn set_in(
        &self,
        peers: &mut HashMap<MemberId, Arc<Peer>>,
        member: MemberId,
        address: String,
    ) -> Result<(), TransportError> {
        let invalid = |found, expected| {
            Err(TransportError::InvalidConfig { field: "peers", found, expected })
        };
        if member == self.config.member {
            return invalid(member.to_string(), "members other than this one");
        }
        let before = peers.get(&member);
        if before.is_some_and(|peer| peer.address == address) {
            return Ok(());
        }
        if before.is_none() && peers.len() >= PEER_COUNT_MAX {
            return invalid((peers.len() + 1).to_string(), "at most 64");
        }
        let peer = Arc::new(Peer::new(member, address, &self.config));
        if let Some(before) = peers.insert(member, peer) {
            self.counters.dropped_away.add(before.close());
        }
        Ok(())
    }

    /// Removes a peer and closes its connections. Its threads end by themselves.
    pub(super) fn forget(&self, member: MemberId) {
        self.forget_in(&mut self.peers.write(), member);
    }

    /// Removes all peers.
    pub(super) fn forget_all(&self) {
        let mut peers = self.peers.write();
        let members: Vec<_> = peers.keys().copied().collect();
        for member in members {
            self.forget_in(&mut peers, member);
        }
    }

    fn forget_in(&self, peers: &mut HashMap<MemberId, Arc<Peer>>, member: MemberId) {
        if let Some(peer) = peers.remove(&member) {
            self.counters.dropped_away.add(peer.close());
            self.notice_limit.forget(member);
            self.turns.end(|(from, _)| *from == member);
        }
    }
}

/// Why a peer did not respond on any of its addresses.
#[derive(Default)]
struct DialErrors {
    /// The addresses that could not be reached, each with the reason.
    unreachable: Vec<String>,
    kind: Option<io::ErrorKind>,
    /// The first error other than `Unreachable`, which is more specific.
    other: Option<TransportError>,
}

impl DialErrors {
    fn add(&mut self, address: &str, error: TransportError) {
        match error {
            TransportError::Unreachable { cause: Some(cause), .. } => {
                self.kind = Some(cause.kind());
                self.unreachable.push(format!("{address}: {cause}"));
            }
            other => self.other = self.other.take().or(Some(other)),
        }
    }

    fn into_error(self, peer: MemberId) -> TransportError {
        if let Some(other) = self.other {
            return other;
        }
        let kind = self.kind.unwrap_or(io::ErrorKind::AddrNotAvailable);
        let text = match &self.unreachable[..] {
            [] => "it has no address".to_owned(),
            all => all.join("; "),
        };
        unreachable(peer, io::Error::new(kind, text))
    }
}

/// Returns the error for a reply of `peer` that refuses this member's certificate or its lack of
/// TLS.
pub(super) fn distrusted(peer: String, code: ReplyCode) -> TransportError {
    let fault = match code {
        ReplyCode::NotAllowed => TlsFault::NotAllowed,
        // Only a caller without TLS can read this reply.
        ReplyCode::OtherSecurity => TlsFault::PlaintextCaller,
        _ => TlsFault::OtherMember,
    };
    TransportError::Distrusted { peer, fault, cause: None }
}

/// Returns the error for a failed connection to `peer`.
pub(super) fn unreachable(peer: MemberId, error: io::Error) -> TransportError {
    TransportError::Unreachable { peer, cause: Some(Arc::new(error)) }
}

/// Returns the error for invalid data from `peer`.
pub(super) fn malformed_from(peer: MemberId, detail: String) -> TransportError {
    TransportError::MalformedFrame { peer: format!("member {peer}"), detail }
}
