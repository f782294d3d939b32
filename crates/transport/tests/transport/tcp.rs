//! TCP: conformance, restarts and addresses.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{assert_matches, thread};

use bytes::Bytes;
use crossbeam::channel::{self, Receiver};
use quorate_transport::conformance::{Network, Recorder};
use quorate_transport::tcp::{Security, TcpConfig, TcpTransport, contact};
use quorate_transport::{BulkSource, Inbox, PeerAddress, Transport, TransportError};
use quorate_types::{ByteSize, ClusterId, MemberId};

crate::suite::run_conformance!(crate::tcp::TcpNetwork::new(
    quorate_transport::tcp::Security::Insecure
));

pub(crate) const WAIT_MAX: Duration = Duration::from_secs(30);

/// A network of members on loopback that know each other's addresses.
pub(crate) struct TcpNetwork {
    security: Security,
    members: Mutex<BTreeMap<MemberId, MemberAddress>>,
}

impl TcpNetwork {
    pub(crate) fn new(security: Security) -> Self {
        Self { security, members: Mutex::default() }
    }
}

/// The address of a member, which all its runs use, and those runs.
struct MemberAddress {
    address: SocketAddr,
    runs: Vec<Arc<TcpTransport>>,
}

impl Network for TcpNetwork {
    fn cluster(&self) -> ClusterId {
        cluster()
    }

    fn join(&self, cluster: ClusterId, member: MemberId) -> Arc<dyn Transport> {
        let mut members = self.members.lock().expect("no check panicked");
        let listen = members.get(&member).map(|known| known.address.to_string());
        let mut config = config(member);
        config.cluster = cluster;
        config.security = self.security.clone();
        config.listen = listen.unwrap_or(config.listen);
        config.peers = members
            .iter()
            .filter(|(id, _)| **id != member)
            .map(|(id, known)| (*id, known.address.to_string()))
            .collect();
        let transport = Arc::new(bind(config));
        let address = transport.local_addr();
        for (_, known) in members.iter().filter(|(id, _)| **id != member) {
            for run in &known.runs {
                // Stopped transports return an error here.
                let _ = run.set_peer(member, address.to_string());
            }
        }
        let known = members.entry(member).or_insert(MemberAddress { address, runs: Vec::new() });
        known.runs.push(Arc::clone(&transport));
        transport
    }

    fn join_unknown(&self, member: MemberId) -> Arc<dyn Transport> {
        let mut members = self.members.lock().expect("no check panicked");
        let mut config = config(member);
        config.security = self.security.clone();
        config.peers = members.iter().map(|(id, p)| (*id, p.address.to_string())).collect();
        let transport = Arc::new(bind(config));
        let known = MemberAddress { address: transport.local_addr(), runs: Vec::new() };
        members.insert(member, known);
        transport
    }

    fn create(&self, member: MemberId) -> Arc<dyn Transport> {
        let config =
            TcpConfig::new(cluster(), member, config(member).listen, self.security.clone());
        let transport = Arc::new(bind(config));
        let known = MemberAddress { address: transport.local_addr(), runs: Vec::new() };
        self.members.lock().expect("no check panicked").insert(member, known);
        transport
    }

    fn address(&self, member: MemberId) -> String {
        self.members.lock().expect("no check panicked")[&member].address.to_string()
    }

    fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        contact(address, request, &self.security, timeout)
    }

    fn bulk_size_max(&self) -> ByteSize {
        ByteSize::mib(16)
    }

    fn message_size_max(&self) -> ByteSize {
        ByteSize::mib(1)
    }

    fn refused_too_large(&self) -> u64 {
        let members = self.members.lock().expect("no check panicked");
        let runs = members.values().flat_map(|known| &known.runs);
        runs.map(|run| run.stats().refused_too_large).sum()
    }
}

/// Returns the cluster of the test that runs on this thread. Another test may get a port as soon as
/// one test has released it, and their members must not accept each other.
pub(crate) fn cluster() -> ClusterId {
    static COUNT: AtomicU64 = AtomicU64::new(1);
    thread_local! {
        static CLUSTER: ClusterId = {
            let process = u64::from(std::process::id());
            ClusterId::new((process << 32) + COUNT.fetch_add(2, Ordering::Relaxed))
        };
    }
    CLUSTER.with(|cluster| *cluster)
}

/// Returns a configuration with limits that are low enough, and backoff that is short enough, for
/// tests.
pub(crate) fn config(member: MemberId) -> TcpConfig {
    let mut config = TcpConfig::new(cluster(), member, "127.0.0.1:0", Security::Insecure);
    config.message_size_max = ByteSize::mib(1);
    config.tuning.queue_count_max = 1_024;
    config.tuning.queue_size_max = ByteSize::mib(4);
    config.bulk_size_max = ByteSize::mib(16);
    config.tuning.backoff_min = Duration::from_millis(5);
    config.tuning.backoff_max = Duration::from_millis(50);
    config
}

/// Binds a transport. Another test may use a previously used port for a moment.
fn bind(config: TcpConfig) -> TcpTransport {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        match TcpTransport::bind(config.clone()) {
            Ok(transport) => return transport,
            Err(TransportError::Listen { cause: source, .. })
                if source.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline =>
            {
                thread::yield_now();
            }
            Err(error) => panic!("cannot listen: {error}"),
        }
    }
}

/// A started member.
pub(crate) struct Member {
    pub(crate) id: MemberId,
    pub(crate) transport: TcpTransport,
    pub(crate) recorder: Arc<Recorder>,
}

impl Member {
    pub(crate) fn start(config: TcpConfig) -> Self {
        let id = config.member;
        let transport = bind(config);
        let recorder = Arc::new(Recorder::new());
        transport.start(recorder.clone()).expect("threads can be started");
        Self { id, transport, recorder }
    }

    pub(crate) fn address(&self) -> String {
        self.transport.local_addr().to_string()
    }

    pub(crate) fn send_until_arrived(&self, to: &Member, text: &'static str) {
        to.recorder.wait_while_doing(
            text,
            || self.transport.send(to.id, Bytes::from_static(text.as_bytes())),
            |seen| seen.messages.iter().any(|(_, message)| message == text),
        );
    }
}

/// Returns the configuration of a member that accepts some peers but does not know their addresses.
pub(crate) fn config_with_peers(member: MemberId, peers: &[u64]) -> TcpConfig {
    let mut config = config(member);
    let nowhere = || "127.0.0.1:1".to_owned();
    config.peers = peers.iter().map(|peer| (MemberId::new(*peer), nowhere())).collect();
    config
}

/// Starts members 1 and 2; the first knows the address of the second. The second has member 9 as a
/// peer, too.
pub(crate) fn pair() -> [Member; 2] {
    let second = Member::start(config_with_peers(MemberId::new(2), &[1, 9]));
    let mut config = config(MemberId::new(1));
    config.peers.insert(second.id, second.address());
    [Member::start(config), second]
}

/// Waits until `done`, which checks counters, returns true.
pub(crate) fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_MAX;
    while !done() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        thread::yield_now();
    }
}

#[test]
fn a_restarted_peer_is_reached_on_the_same_port() {
    let [first, second] = pair();
    first.send_until_arrived(&second, "before");
    let listen = second.address();
    drop(second);
    first.recorder.wait("the loss to be told", |seen| !seen.unreachable.is_empty());
    let mut config = config_with_peers(MemberId::new(2), &[1]);
    config.listen = listen;
    let second = Member::start(config);
    first.send_until_arrived(&second, "after");
    let stats = first.transport.stats();
    assert!(stats.connections_opened >= 2 && stats.connections_lost >= 1, "{stats:?}");
}

#[test]
fn a_peer_that_never_ran_is_reported_unreachable() {
    // The port of a connected socket: it is taken, so no other test gets it, but nothing listens on
    // it.
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let listening = listener.local_addr().expect("it is bound");
    let taken = TcpStream::connect(listening).expect("it listens");
    let address = taken.local_addr().expect("it is connected").to_string();
    let mut config = config(MemberId::new(1));
    config.peers.insert(MemberId::new(2), address);
    let member = Member::start(config);
    member.recorder.wait_while_doing(
        "the peer to be told unreachable",
        || member.transport.send(MemberId::new(2), Bytes::from_static(b"lost")),
        |seen| seen.unreachable.contains_key(&MemberId::new(2)),
    );
    let stats = member.transport.stats();
    assert!(stats.dropped_unreachable >= 1 && stats.connections_failed >= 1, "{stats:?}");
    assert!(matches!(stats.last_error, Some(TransportError::Unreachable { .. })), "{stats:?}");
}

#[test]
fn a_peer_can_change_its_address_and_be_removed() {
    let [first, second] = pair();
    first.send_until_arrived(&second, "here");
    let moved = Member::start(config_with_peers(second.id, &[1]));
    first.transport.set_peer(second.id, moved.address()).expect("it is known");
    first.send_until_arrived(&moved, "there");
    assert!(second.recorder.seen().messages.iter().all(|(_, message)| message == "here"));

    first.transport.remove_peer(second.id);
    let before = first.transport.stats().dropped_away;
    first.transport.send(second.id, Bytes::from_static(b"gone"));
    assert_eq!(first.transport.stats().dropped_away, before + 1);
    first.transport.set_peer(second.id, moved.address()).expect("it may come back");
    first.send_until_arrived(&moved, "back");
}

fn named(member: MemberId, address: &str) -> PeerAddress {
    PeerAddress { member, address: address.to_owned() }
}

#[test]
fn only_changed_peers_are_reconnected() {
    let [first, second] = pair();
    first.send_until_arrived(&second, "here");
    let stream = first.transport.open_bulk(second.id, Bytes::new(), 0).expect("it is there");
    let opened = first.transport.stats().connections_opened;
    first.transport.set_peers(&[named(second.id, &second.address()), named(first.id, "itself")]);
    first.send_until_arrived(&second, "still here");
    assert_eq!(first.transport.stats().connections_opened, opened);

    let moved = Member::start(config_with_peers(second.id, &[1]));
    first.transport.set_peers(&[named(second.id, &moved.address())]);
    second.recorder.wait("the stream to break", |seen| seen.bulk.len() == 1);
    stream.finish().expect_err("the old address is given up");
    first.send_until_arrived(&moved, "there");
    let stats = first.transport.stats();
    assert_eq!((stats.connections_opened, stats.connections_failed), (opened + 1, 0));
}

#[test]
fn a_peer_without_an_address_can_only_connect_itself() {
    let [first, second] = pair();
    second.transport.set_peers(&[named(first.id, "")]);
    first.send_until_arrived(&second, "I call");
    second.transport.send(first.id, Bytes::from_static(b"and you?"));
    second.recorder.wait("the loss to be told", |seen| seen.unreachable.contains_key(&first.id));
    let error = second.transport.open_bulk(first.id, Bytes::new(), 0).err().expect("nowhere to");
    assert_matches!(error, TransportError::Unreachable { .. });
    let stats = second.transport.stats();
    assert_eq!((stats.dropped_unreachable, stats.connections_failed), (1, 0));
    second.transport.set_peers(&[named(first.id, &first.address())]);
    first.transport.set_peers(&[named(second.id, &second.address())]);
    second.send_until_arrived(&first, "now I know");
}

#[test]
fn invalid_peers_do_not_disturb_the_others() {
    let [first, second] = pair();
    first.send_until_arrived(&second, "before");
    let good = named(second.id, &second.address());
    let bad = (100..170).map(|id| named(MemberId::new(id), "not an address"));
    first.transport.set_peers(&bad.chain([good.clone()]).collect::<Vec<_>>());
    let stats = first.transport.stats();
    assert_eq!((stats.peers_left_out, stats.connections_opened), (7, 1));
    assert!(matches!(stats.last_error, Some(TransportError::InvalidConfig { .. })), "{stats:?}");
    let bad = MemberId::new(100);
    first.recorder.wait_while_doing(
        "the failure to be told",
        || first.transport.send(bad, Bytes::from_static(b"lost")),
        |seen| seen.unreachable.contains_key(&bad),
    );
    first.send_until_arrived(&second, "meanwhile");
    first.transport.set_peers(&[good]);
    first.send_until_arrived(&second, "after");
    assert_eq!(first.transport.stats().connections_opened, 1);
}

#[test]
fn backoff_limits_attempts_to_reach_an_absent_peer() {
    let mut config = config_with_peers(MemberId::new(1), &[2]);
    config.tuning.backoff_min = Duration::from_mins(5);
    config.tuning.backoff_max = config.tuning.backoff_min;
    let member = Member::start(config);
    let away = MemberId::new(2);
    member.recorder.wait_while_doing(
        "the loss to be told several times",
        || (0..999).for_each(|_| member.transport.send(away, Bytes::from_static(b"lost"))),
        |seen| seen.unreachable.get(&away) >= Some(&3),
    );
    assert_eq!(member.transport.stats().connections_failed, 1);
}

#[test]
fn removing_a_peer_ends_its_handshake() {
    // The operating system accepts the connection, but nothing responds.
    let deaf = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let mut config = config(MemberId::new(1));
    config.tuning.handshake_timeout = Duration::from_mins(5);
    let address = deaf.local_addr().expect("it is bound").to_string();
    config.peers.insert(MemberId::new(2), address);
    let member = Member::start(config);
    member.transport.send(MemberId::new(2), Bytes::from_static(b"hello?"));
    let (mut stream, _) = deaf.accept().expect("the member calls");
    member.transport.set_peers(&[]);
    stream.set_read_timeout(Some(WAIT_MAX)).expect("the timeout is valid");
    let mut said = Vec::new();
    stream.read_to_end(&mut said).expect("the member hangs up");
    assert!(said.is_empty() || said.len() == 40, "a handshake and nothing else");
    assert!(member.transport.stats().last_error.is_none(), "nothing has failed");
}

#[test]
fn another_member_at_the_address_receives_nothing() {
    let [first, second] = pair();
    first.transport.set_peer(MemberId::new(3), second.address()).expect("there is room");
    first.recorder.wait_while_doing(
        "the refusal",
        || first.transport.send(MemberId::new(3), Bytes::from_static(b"misled")),
        |seen| seen.unreachable.contains_key(&MemberId::new(3)),
    );
    assert!(second.transport.stats().refused_wrong_member >= 1);
    assert!(second.recorder.seen().messages.is_empty());
}

#[test]
fn an_address_in_use_cannot_be_bound() {
    let [_, second] = pair();
    let mut other = config(MemberId::new(3));
    other.listen = second.address();
    let error = TcpTransport::bind(other).expect_err("the port is taken");
    assert_matches!(error, TransportError::Listen { .. });
    let mut invalid = config(MemberId::new(3));
    invalid.tuning.queue_count_max = 0;
    let error = TcpTransport::bind(invalid).expect_err("there must be a queue");
    assert_matches!(error, TransportError::InvalidConfig { .. });
}

#[test]
fn a_member_is_not_its_own_peer() {
    let [first, second] = pair();
    let error = first.transport.set_peer(first.id, second.address()).expect_err("that is itself");
    assert_matches!(error, TransportError::InvalidConfig { field: "peers", .. });
}

#[test]
fn a_member_has_a_limited_number_of_peers() {
    let transport = TcpTransport::bind(config(MemberId::new(1))).expect("loopback has ports");
    for id in 0..64 {
        transport.set_peer(MemberId::new(100 + id), "127.0.0.1:1").expect("there is room");
    }
    let error = transport.set_peer(MemberId::new(2), "127.0.0.1:1").expect_err("it is full");
    assert_matches!(error, TransportError::InvalidConfig { field: "peers", .. });
    transport.stop();
    let error = transport.set_peer(MemberId::new(100), "127.0.0.1:2").expect_err("it is stopped");
    assert_matches!(error, TransportError::Stopped);
}

#[test]
fn host_names_are_resolved() {
    let [first, second] = pair();
    let port = second.transport.local_addr().port();
    first.transport.set_peer(second.id, format!("localhost:{port}")).expect("it is known");
    first.send_until_arrived(&second, "by name");
}

/// An inbox that blocks messages of one peer until it is released.
struct BlockingInbox {
    peer: MemberId,
    room: Receiver<()>,
    recorder: Arc<Recorder>,
}

impl Inbox for BlockingInbox {
    fn message(&self, from: MemberId, message: Bytes) {
        if from == self.peer {
            let _result = self.room.recv();
        }
        self.recorder.message(from, message);
    }

    fn bulk(
        &self,
        from: MemberId,
        header: Bytes,
        source: &mut dyn BulkSource,
    ) -> Result<(), TransportError> {
        self.recorder.bulk(from, header, source)
    }

    fn unreachable(&self, peer: MemberId) {
        self.recorder.unreachable(peer);
    }
}

#[test]
fn an_inbox_that_blocks_one_peer_receives_from_others() {
    let receiver = bind(config_with_peers(MemberId::new(2), &[1, 3]));
    let (release, room) = channel::bounded(0);
    let recorder = Arc::new(Recorder::new());
    let peer = MemberId::new(1);
    let inbox = BlockingInbox { peer, room, recorder: recorder.clone() };
    receiver.start(Arc::new(inbox)).expect("threads can be started");
    let sender = |id| {
        let mut config = config(MemberId::new(id));
        config.peers.insert(MemberId::new(2), receiver.local_addr().to_string());
        Member::start(config)
    };
    let flooding = sender(1);
    let quiet = sender(3);
    let filler = Bytes::from(vec![7; 32 * 1024]);
    // What does not fit into the sockets waits in the sender's queue, which drops the oldest
    // messages.
    flooding.recorder.wait_while_doing(
        "the loss to be told",
        || (0..64).for_each(|_| flooding.transport.send(MemberId::new(2), filler.clone())),
        |seen| seen.unreachable.contains_key(&MemberId::new(2)),
    );
    recorder.wait_while_doing(
        "the quiet peer",
        || quiet.transport.send(MemberId::new(2), Bytes::from_static(b"quiet")),
        |seen| seen.messages.iter().any(|(from, _)| *from == quiet.id),
    );
    assert!(recorder.seen().messages.iter().all(|(from, _)| *from == quiet.id));
    drop(release);
    recorder.wait("the other peer", |seen| seen.messages.iter().any(|(from, _)| *from == peer));
}

#[test]
fn a_removed_peer_is_disconnected() {
    let [first, second] = pair();
    first.send_until_arrived(&second, "known");
    second.transport.remove_peer(first.id);
    first.recorder.wait("the loss to be told", |seen| !seen.unreachable.is_empty());
    first.transport.send(second.id, Bytes::from_static(b"unknown"));
    wait_until("the refusal", || second.transport.stats().refused_unknown >= 1);
    assert!(second.recorder.seen().messages.iter().all(|(_, message)| message == "known"));
}

#[test]
fn a_bulk_header_that_is_too_long_is_refused() {
    let [first, second] = pair();
    let header = Bytes::from(vec![0; (1 << 20) + 1]);
    let error = first.transport.open_bulk(second.id, header, 0).err().expect("it is too long");
    assert_matches!(error, TransportError::Bulk { .. });
}

#[test]
fn a_member_listens_on_all_its_addresses() {
    let addresses = [0, 1].map(|_| format!("127.0.0.1:{}", crate::ports::free_port()));
    let mut config = config(MemberId::new(1));
    config.listen = addresses.join(",");
    let transport = bind(config);
    transport.start(Arc::new(Recorder::default())).expect("it was not started");
    for address in &addresses {
        TcpStream::connect(address).expect("the member listens on it");
    }
    transport.stop();
    assert!(addresses.iter().all(|address| TcpStream::connect(address).is_err()));
}
