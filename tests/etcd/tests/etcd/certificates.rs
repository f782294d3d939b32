//! Quorate and every etcd of this machine accept and refuse the same chains of certificates.

mod chains;
mod issuing;
mod listeners;

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Instant;

use quorate::{Config, MemoryData, Node};
use quorate_etcd_tests::etcd::{Binary, Etcd};
use quorate_gateway::{Gateway, Tls};
use quorate_pki::{Trust, provider};
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, ClientConnection, HandshakeKind, ServerConfig, ServerConnection, Stream,
};
use tempfile::TempDir;

use self::chains::Case;
use self::issuing::{Form, Subject, pem};
use crate::{TIMEOUT, WORKS, peers};

#[test]
fn clients_are_accepted_and_refused_as_by_etcd() {
    let cases = chains::all();
    let folder = TempDir::new().unwrap();
    let server = Subject::new("server");
    let certificate = server.issue(&server, &Form::leaf());
    let files = [
        ("cert-file", pem("CERTIFICATE", &certificate)),
        ("key-file", pem("PRIVATE KEY", server.key.secret_der())),
        ("trusted-ca-file", cases.iter().map(authorities).collect()),
    ];
    let path = |name: &str| folder.path().join(name);
    files.iter().for_each(|(name, text)| fs::write(path(name), text).unwrap());

    let node = Node::open(Config::in_memory(&MemoryData::new())).unwrap();
    let tls = Tls::new(path("cert-file"), path("key-file")).clients_of(path("trusted-ca-file"));
    let gateway = Gateway::builder(&node).tls(tls).listen("https://127.0.0.1:0").serve().unwrap();
    let url = &gateway.urls()[0];
    check("quorate", &cases, |case| {
        visit(url, &client(case, &certificate)).is_some() == case.is_client
    });
    // A resumed session would not be checked against the dates of its chain.
    let returning = client(&cases[0], &certificate);
    assert_eq!([(); 2].map(|()| visit(url, &returning)), [Some(HandshakeKind::Full); 2]);

    let flags = files.map(|(name, _)| format!("--{name}={}", path(name).display()));
    for peer in peers() {
        let flags = [&flags[0], &flags[1], &flags[2], "--client-cert-auth"];
        let etcd = Etcd::start_with(&peer, &flags).unwrap();
        let url = etcd.tls_url().unwrap();
        check(&peer.version.to_string(), &cases, |case| {
            case.is_stricter || visit(url, &client(case, &certificate)).is_some() == case.is_client
        });
    }
}

/// Members, discovery and the program `quorate` verify their servers with [`Trust`].
#[test]
fn servers_are_accepted_and_refused_as_by_etcd() {
    let cases = chains::all();
    check("quorate", &cases, |case| {
        let trust = Trust::new(case.trusted.clone()).unwrap();
        let (own, others) = case.presented.split_first().unwrap();
        let verified = trust.verify_server_cert(own, others, &loopback(), &[], UnixTime::now());
        verified.is_ok() == case.is_server
    });
    // Each case starts a process, and the other forms of leaves have no host or add nothing.
    let is_ordinary = |case: &Case| !case.name.starts_with(['v', 'C']);
    let cases: Vec<_> = cases.into_iter().filter(is_ordinary).collect();
    if let Some(peer) = peers().pop() {
        check(&peer.version.to_string(), &cases, |case| {
            case.is_stricter || is_accepted_by_etcdctl(&peer, case) == case.is_server
        });
    }
}

fn check(subject: &str, cases: &[Case], is_right: impl Fn(&Case) -> bool) {
    let wrong: Vec<_> = cases.iter().filter(|it| !is_right(it)).map(|it| &it.name).collect();
    assert!(wrong.is_empty(), "{subject}, of {} chains: {wrong:#?}", cases.len());
}

fn authorities(case: &Case) -> String {
    case.trusted.iter().map(|it| pem("CERTIFICATE", it)).collect()
}

fn credentials(case: &Case) -> Arc<SingleCertAndKey> {
    let key = provider().key_provider.load_private_key(case.own.key.clone_key()).expect(WORKS);
    Arc::new(CertifiedKey::new(case.presented.clone(), key).into())
}

fn loopback() -> ServerName<'static> {
    ServerName::try_from("127.0.0.1").expect(WORKS)
}

/// Returns a client with the chain of `case`.
fn client(case: &Case, server: &CertificateDer<'static>) -> Arc<ClientConfig> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect(WORKS)
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Trust::new(vec![server.clone()]).expect(WORKS)))
        .with_client_cert_resolver(credentials(case));
    Arc::new(config)
}

/// Returns the kind of the handshake, if the server sends a page.
fn visit(url: &str, client: &Arc<ClientConfig>) -> Option<HandshakeKind> {
    let mut connection = ClientConnection::new(client.clone(), loopback()).expect(WORKS);
    let mut socket = TcpStream::connect(url.trim_start_matches("https://")).expect(WORKS);
    socket.set_nodelay(true).expect(WORKS);
    socket.set_read_timeout(Some(TIMEOUT)).expect(WORKS);
    let mut stream = Stream::new(&mut connection, &mut socket);
    let mut status = [0; 12];
    let sent = stream.write_all(b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
    sent.and_then(|()| stream.read_exact(&mut status)).ok()?;
    connection.handshake_kind().filter(|_| status == *b"HTTP/1.1 200")
}

/// Returns whether `etcdctl` completes the handshake with a server that has the chain of `case`.
fn is_accepted_by_etcdctl(peer: &Binary, case: &Case) -> bool {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect(WORKS)
        .with_no_client_auth()
        .with_cert_resolver(credentials(case));
    config.alpn_protocols = vec![b"h2".to_vec()];
    let folder = TempDir::new().expect(WORKS);
    fs::write(folder.path().join("trusted"), authorities(case)).expect(WORKS);
    let listener = TcpListener::bind("127.0.0.1:0").expect(WORKS);
    listener.set_nonblocking(true).expect(WORKS);
    let mut child = Command::new(peer.path.with_file_name("etcdctl"))
        .arg(format!("--endpoints=https://{}", listener.local_addr().expect(WORKS)))
        .args(["--cacert=trusted", "--dial-timeout=60s", "--command-timeout=60s", "get", "k"])
        .current_dir(&folder)
        .env_clear()
        .stderr(Stdio::null())
        .spawn()
        .expect(WORKS);
    let deadline = Instant::now() + TIMEOUT;
    let mut accepted = listener.accept();
    while accepted.is_err() && Instant::now() < deadline {
        std::thread::sleep(std::time::Duration::from_millis(2));
        accepted = listener.accept();
    }
    let is_accepted = accepted.and_then(|(mut socket, _)| {
        socket.set_nonblocking(false)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let mut connection = ServerConnection::new(Arc::new(config)).expect(WORKS);
        Ok(Stream::new(&mut connection, &mut socket).read_exact(&mut [0]).is_ok())
    });
    child.kill().expect(WORKS);
    child.wait().expect(WORKS);
    is_accepted.expect("etcdctl connects")
}
