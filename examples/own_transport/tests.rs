//! The transport passes the conformance suite, and the suite fails broken variants of it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use quorate::transport::conformance::{self, Check, FactoryNetwork, cluster, contact_requests};
use quorate::transport::{BulkSink, Inbox, PeerAddress, Transport, TransportError};
use quorate::{Cluster, Config, MemberId, MemoryData, Node, OpenError};

use crate::config;
use crate::switchboard::{Phone, Switchboard};

#[test]
fn cluster_bootstraps_grows_and_is_repaired() {
    crate::main().unwrap();
}

#[test]
fn transport_passes_the_suite() {
    conformance::run_all(&|| Box::new(network(|phone| Arc::new(phone))));
}

#[test]
fn bootstrap_beside_another_cluster_is_refused() {
    let board = Arc::new(Switchboard::default());
    let described = Cluster::new("new").member("a", "line-a").member("b", "line-b");
    let new = config(&board, "b").cluster(described);
    new.check_bootstrap().unwrap();
    let _other = Node::open(config(&board, "a")).unwrap();
    new.check_bootstrap().unwrap_err();
}

#[test]
fn member_moves_to_another_address() {
    let board = Arc::new(Switchboard::default());
    let described = Cluster::new("moving").member("a", "line-a").member("b", "line-b");
    let data = MemoryData::new();
    let a = Node::open(config(&board, "a").cluster(described.clone())).unwrap();
    let b = Node::open(config(&board, "b").data(&data).cluster(described)).unwrap();
    b.put("k", "v").wait().unwrap();
    drop(b);
    let _b = Node::open(config(&board, "new").named("b").data(&data)).unwrap();
    let moved = a.member_changes().find(|all| all.iter().any(|it| it.peer_urls == ["line-new"]));
    assert!(moved.is_some());
}

#[test]
fn join_without_contact_names_the_missing_method() {
    let board = Arc::new(Switchboard::default());
    let config = Config::in_memory(&MemoryData::new()).join("line-a");
    let config = config
        .over(move |cluster, member| broken(board.phone("b", cluster, member), Flaw::NoContact));
    let error = Node::open(config).unwrap_err();
    assert!(matches!(
        error,
        OpenError::NotTakenIn { cause: TransportError::ContactUnsupported, .. }
    ));
}

#[test]
fn suite_fails_broken_transports() {
    let cases: [(Flaw, Check); 9] = [
        (Flaw::IgnoresPeers, cluster::starts_with_set_peers_alone),
        (Flaw::IgnoresPeersBeforeStart, cluster::starts_with_set_peers_alone),
        (Flaw::NoBulk, cluster::starts_with_set_peers_alone),
        (Flaw::KeepsAddresses, cluster::follows_a_changed_address),
        (Flaw::SmallMessages, cluster::carries_the_largest_command),
        (Flaw::BlockingSend, cluster::never_blocks_a_sender),
        (Flaw::NoContact, cluster::lets_a_member_join),
        (Flaw::ContactNeedsStart, cluster::lets_a_member_join),
        (Flaw::NoContactOfMembers, contact_requests::of_members_who_are_unknown),
    ];
    conformance::shorten_waits(Duration::from_millis(300));
    for (flaw, check) in cases {
        let network = network(move |phone| broken(phone, flaw));
        assert!(catch_unwind(AssertUnwindSafe(|| check(&network))).is_err(), "{flaw:?} passes");
    }
}

/// Returns a network in which each transport has a new address.
fn network(wrap: impl Fn(Phone) -> Arc<dyn Transport> + Sync + 'static) -> FactoryNetwork {
    let board = Arc::new(Switchboard::default());
    let count = AtomicU64::new(0);
    FactoryNetwork::new(move |cluster, member| {
        let address = format!("line-{}", count.fetch_add(1, Ordering::Relaxed));
        (wrap(board.phone(&address, cluster, member)), address)
    })
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Flaw {
    /// As a transport does that needs its peers from elsewhere.
    IgnoresPeers,
    IgnoresPeersBeforeStart,
    NoBulk,
    KeepsAddresses,
    SmallMessages,
    BlockingSend,
    NoContact,
    ContactNeedsStart,
    NoContactOfMembers,
}

struct Broken {
    phone: Phone,
    flaw: Flaw,
    state: Mutex<BrokenState>,
    stopped: Condvar,
}

#[derive(Default)]
struct BrokenState {
    is_running: bool,
    peers: Vec<PeerAddress>,
    sent_size: usize,
}

fn broken(phone: Phone, flaw: Flaw) -> Arc<dyn Transport> {
    Arc::new(Broken { phone, flaw, state: Mutex::default(), stopped: Condvar::new() })
}

impl Transport for Broken {
    fn start(&self, inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        self.state.lock().is_running = true;
        self.phone.start(inbox)
    }

    fn send(&self, to: MemberId, message: Bytes) {
        let mut state = self.state.lock();
        state.sent_size += message.len();
        if self.flaw == Flaw::BlockingSend && state.sent_size > 1 << 20 {
            // As a write to a full socket does.
            self.stopped.wait_while(&mut state, |state| state.is_running);
        }
        if self.flaw != Flaw::SmallMessages || message.len() <= 4 << 20 {
            self.phone.send(to, message);
        }
    }

    fn open_bulk(
        &self,
        to: MemberId,
        header: Bytes,
        size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        match self.flaw {
            Flaw::NoBulk => Err(TransportError::Unreachable { peer: to, cause: None }),
            _ => self.phone.open_bulk(to, header, size_max),
        }
    }

    fn set_peers(&self, peers: &[PeerAddress]) {
        let mut state = self.state.lock();
        let kept = |peer: &PeerAddress| {
            let known = state.peers.iter().find(|known| known.member == peer.member);
            known.filter(|_| self.flaw == Flaw::KeepsAddresses).unwrap_or(peer).clone()
        };
        state.peers = peers.iter().map(kept).collect();
        match self.flaw {
            Flaw::IgnoresPeers => {}
            Flaw::IgnoresPeersBeforeStart if !state.is_running => {}
            _ => self.phone.set_peers(&state.peers),
        }
    }

    fn introduce(&self, to: Option<MemberId>, address: &str, request: Bytes) {
        if self.flaw != Flaw::NoContactOfMembers {
            self.phone.introduce(to, address, request);
        }
    }

    fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        let is_running = self.state.lock().is_running;
        match self.flaw {
            Flaw::NoContact => Err(TransportError::ContactUnsupported),
            Flaw::ContactNeedsStart if !is_running => Err(TransportError::Stopped),
            _ => self.phone.contact(address, request, timeout),
        }
    }

    fn stop(&self) {
        self.state.lock().is_running = false;
        self.stopped.notify_all();
        self.phone.stop();
    }
}
