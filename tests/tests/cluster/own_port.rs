//! Tests of members on connections that the application supplies.

mod hosts;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use quorate::error::TransportError;
use quorate::{
    ByteSize, ClientCredentials, Cluster, Config, Connector, Dialer, MemoryData, Node, Range,
    RemoteClients, Security,
};
use tempfile::TempDir;
use tokio::sync::Notify;

use self::hosts::{Host, Replica};
use super::group::{NAMES, quicken, wait_for};

#[test]
fn a_cluster_works_on_sockets_that_are_handed_over() {
    bootstrap_restart_and_join(&Host::unix());
}

#[test]
fn a_cluster_works_on_the_port_of_an_axum_service() {
    bootstrap_restart_and_join(&Host::http());
}

#[test]
fn a_cluster_works_inside_the_tls_of_the_application() {
    bootstrap_restart_and_join(&Host::https());
}

#[test]
fn beside_a_private_port_the_route_admits_only_callers_with_credentials() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for (members_prove, clients_prove) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        let config = |name: &str| {
            let security =
                if members_prove { Security::shared_secret(SECRET) } else { Security::Insecure };
            let private = format!("127.0.0.1:{}", crate::ports::free_port());
            Config::in_memory(&MemoryData::new()).named(name).at(private).over_tcp(security)
        };
        let (clients, credentials) = match clients_prove {
            true => {
                (RemoteClients::secret(CLIENT_SECRET), ClientCredentials::secret(CLIENT_SECRET))
            }
            false => (RemoteClients::insecure(), ClientCredentials::insecure()),
        };
        let node = Node::open(config("a").remote_clients(clients)).unwrap();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let public = format!("http://{}/quorate", listener.local_addr().unwrap());
        runtime.spawn(node.serve(listener, axum::Router::new(), std::future::pending()));
        // A member responds to the preface of each client that it considers; 0xFF is a refusal.
        let is_heard = |first: &[u8]| {
            let Ok(mut socket) = Dialer::default().dial(&public, WAIT_MAX) else { return false };
            socket.set_read_timeout(Some(WAIT_MAX)).unwrap();
            let mut response = [0];
            socket.write_all(first).and_then(|()| socket.read_exact(&mut response)).is_ok()
                && response != [0xFF]
        };
        assert_eq!(is_heard(b"QRTCLNT\0"), clients_prove);
        if clients_prove {
            Connector::new([&public], credentials).timeout(WAIT_MAX).connect().wait().unwrap();
        }
        let timeout = if members_prove { WAIT_MAX } else { Duration::from_secs(1) };
        let joined = Node::open(config("b").request_timeout(timeout).join(&public));
        assert_eq!(joined.is_ok(), members_prove, "{joined:?}");
    }
}

fn bootstrap_restart_and_join(host: &Host) {
    let folder = TempDir::new().expect("a temporary folder");
    let addresses = NAMES.map(|name| host.address(name));
    let members = NAMES.iter().zip(&addresses);
    let cluster = members.fold(Cluster::new("own"), |all, (name, at)| all.member(*name, at));
    let config = |name: &str| {
        let config = quicken(Config::new(folder.path().join(name)).named(name));
        // A leader that shuts down waits for a successor only so long.
        let config = config.election_timeout(Duration::from_secs(3));
        let config = config.log_keep_entries(0).flush_after_size(ByteSize::kib(64));
        let config = config.remote_clients(RemoteClients::secret(CLIENT_SECRET));
        config.over_tcp(Security::shared_secret(SECRET))
    };
    let start = |at: usize| host.start(config(NAMES[at]).cluster(cluster.clone()), &addresses[at]);
    let mut replicas = vec![start(0), start(1), start(2)];
    replicas[0].operator.put("first", "v").wait().expect("written");
    let leads = |it: &Replica| it.operator.status().wait().expect("a status").is_leader();
    let leader = wait_for("a leader", || replicas.iter().position(leads));
    let worker = Connector::new([&addresses[leader]], ClientCredentials::secret(CLIENT_SECRET));
    let worker = worker.dialer(host.dialer.clone()).timeout(WAIT_MAX).connect();
    let worker = worker.wait().expect("connects");

    // A leader that shuts down has a successor by then, and the worker finds it.
    replicas.remove(leader).stop();
    assert!(replicas.iter().any(leads));

    // The restarted member needs a snapshot.
    for number in 0..40 {
        worker.put(format!("k{number}"), vec![7; 50_000]).wait().expect("written");
    }
    let log_start = |it: &Replica| {
        let status = it.operator.status().wait().expect("a status");
        status.consensus.expect("it runs").log_start.index.get()
    };
    wait_for("a purged log", || replicas.iter().all(|it| log_start(it) > 30).then_some(()));
    replicas.push(start(leader));
    let count = |it: &Replica| it.operator.range(Range::all().count_only()).wait().expect("read");
    assert_eq!(count(&replicas[2]).count, 41);

    let address = host.address("d");
    let joined = host.start(config("d").at(&address).join(&addresses[0]), &address);
    assert_eq!(count(&joined).count, 41);

    let stranger = config("e").over_tcp(Security::shared_secret(SECRET.to_uppercase()));
    let stranger = host.configure(stranger.at(host.address("e")).join(&addresses[0]));
    let error = format!("{:?}", Node::open(stranger).expect_err("it has another secret"));
    assert!(error.contains("Untrusted"), "{error}");

    let others = NAMES.iter().zip(&addresses);
    let others = others.fold(Cluster::new("other"), |all, (name, at)| all.member(*name, at));
    let error = host.configure(config(NAMES[0]).cluster(others)).check_bootstrap();
    assert!(error.expect_err("they run").to_string().contains("members of another cluster"));
    replicas.into_iter().chain([joined]).for_each(Replica::stop);
}

#[test]
fn a_running_handler_keeps_the_member_during_the_shutdown() {
    let host = Host::http();
    let address = host.address("a");
    let config = Config::in_memory(&MemoryData::new()).at(&address).over_tcp(Security::Insecure);
    let node = Node::open(config).expect("opens");
    let (entered, has_entered) = mpsc::channel();
    let release = Arc::new(Notify::new());
    let (client, released) = (node.client(), release.clone());
    let handler = move || async move {
        entered.send(()).expect("the test waits");
        released.notified().await;
        format!("written: {}", client.put("k", "v").await.is_ok())
    };
    let app = axum::Router::new().route("/slow", axum::routing::get(handler));
    let replica = host.serve(node, app.fallback(async || "other"), &address);
    let plain = |path: &str| request(&address, path, "Connection: close\r\n");
    assert!(plain("/other").ends_with("other"));
    assert!(plain("/quorate").starts_with("HTTP/1.1 426"));
    std::thread::scope(|scope| {
        let slow = scope.spawn(|| plain("/slow"));
        has_entered.recv().expect("the handler runs");
        scope.spawn(|| replica.stop());
        wait_for("a refusal", || plain("/other").starts_with("HTTP/1.1 503").then_some(()));
        // The key and its response are the example of RFC 6455.
        let upgrade = "Connection: Upgrade\r\nUpgrade: WebSocket\r\nSec-WebSocket-Version: 13\r\n\
            Sec-WebSocket-Protocol: chat, quorate\r\n\
            Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
        assert!(request(&address, "/quorate", upgrade).contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="));
        let elsewhere = address.replace("/quorate", "/other/quorate");
        let error = Dialer::default().dial(&elsewhere, WAIT_MAX).expect_err("it is no route");
        assert!(error.to_string().contains("503 Service Unavailable"), "{error}");
        release.notify_one();
        assert!(slow.join().expect("no panic").ends_with("written: true"));
    });
}

/// Returns the response of the server at `address` to a `GET`; of an upgrade, only its head.
fn request(address: &str, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(hosts::authority(address)).expect("it listens");
    let request = format!("GET {path} HTTP/1.1\r\nHost: test\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut response = String::new();
    let mut byte = [0];
    while !(response.starts_with("HTTP/1.1 101") && response.ends_with("\r\n\r\n"))
        && stream.read(&mut byte).expect("read") == 1
    {
        response.push(char::from(byte[0]));
    }
    response
}

#[test]
fn a_member_without_tcp_or_after_its_end_takes_no_connection() {
    let socket = || std::os::unix::net::UnixStream::pair().expect("two sockets").0;
    let config = || Config::in_memory(&MemoryData::new());
    let refused = Node::open(config()).expect("opens").operator().accept(socket());
    assert!(matches!(refused, Err(TransportError::InvalidConfig { .. })));
    let node = Node::open(config().over_tcp(Security::Insecure).without_listener()).expect("opens");
    let operator = node.operator();
    operator.accept(socket()).expect("it runs");
    node.close().wait().expect("closes");
    assert!(matches!(operator.accept(socket()), Err(TransportError::Stopped)));
}

#[test]
fn addresses_must_suit_the_dialer() {
    let config = |address: &str| Config::new("data").at(address).over_tcp(Security::Insecure);
    let dialer = Dialer::new(|_, _| Err(std::io::ErrorKind::Unsupported.into()));
    for (address, by_default, by_custom) in [
        ("http://a:80/quorate", true, true),
        ("http://[::1]/shop/quorate,http://b/quorate", true, true),
        ("https://a/quorate", false, true),
        ("http://a:80/other", false, true),
        ("http://a:80/\r\nHost: b/quorate", false, false),
        ("https://a:80", false, false),
        ("", false, false),
    ] {
        assert_eq!(config(address).validate().is_ok(), by_default, "{address}");
        let custom = config(address).dialer(dialer.clone());
        assert_eq!(custom.validate().is_ok(), by_custom, "{address}");
    }
    let cluster = Cluster::parse("a=http://a:80/quorate").expect("the path is known");
    assert_eq!(cluster, Cluster::parse("a=HTTP://a:80/quorate").expect("the same"));
}

const SECRET: &str = "the members of this test share these words";
const CLIENT_SECRET: &str = "its workers know only these other words";
const WAIT_MAX: Duration = Duration::from_secs(30);
