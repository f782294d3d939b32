//! One table of tests for the listeners of members, of remote clients and of the gateway.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate::security::{Pem, Tls, TlsConfig};
use quorate::{ClientCredentials, Config, Connector, MemoryData, Node, RemoteClients, Security};
use quorate_gateway::Gateway;
use quorate_pki::{Certificate, Trust, certified_key, provider, read_bundle};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ClientConnection, Stream};
use tempfile::TempDir;

use super::{authorities, chains, check, credentials, loopback};
use crate::ports::free_port;
use crate::{TIMEOUT, WORKS};

#[derive(Clone, Copy, PartialEq, Debug)]
enum ListenerKind {
    Members,
    RemoteClients,
    Gateway,
}

const KINDS: [ListenerKind; 3] =
    [ListenerKind::Members, ListenerKind::RemoteClients, ListenerKind::Gateway];

#[test]
fn all_listeners_accept_and_refuse_the_same_chains() {
    let cases = chains::all();
    for kind in KINDS {
        let listener = Listener::open(kind, &cases.iter().map(authorities).collect::<String>());
        check(&format!("{kind:?}"), &cases, |case| {
            listener.visit(credentials(case)).is_some() == case.is_client
        });
    }
}

#[test]
fn all_listeners_follow_their_files() {
    for kind in KINDS {
        let listener = Listener::open(kind, "");
        let visit = |name| listener.visit(listener.credentials(name));
        assert_eq!(visit("plain.pem").as_deref(), Some("first"), "{kind:?}");
        run(&listener.folder, "cp second.pem own.pem");
        until(kind, || visit("plain.pem").as_deref() == Some("second"));
        run(&listener.folder, "$ca -revoke plain.pem; $ca -gencrl -out revoked.pem");
        until(kind, || visit("plain.pem").is_none());
        for (count, command) in [(1, "cp expired.pem own.pem"), (2, "echo damaged > own.pem")] {
            run(&listener.folder, command);
            let refusals = || listener.node.metrics().connections.expect(WORKS).tls_files_refused;
            until(kind, || kind == ListenerKind::Gateway || refusals() >= count);
            assert_eq!(visit("second.pem").as_deref(), Some("second"), "{kind:?}: {command}");
        }
        // The damaged certificate holds back no revocation.
        run(&listener.folder, "$ca -revoke first.pem; $ca -gencrl -out revoked.pem");
        until(kind, || visit("first.pem").is_none());
    }
}

#[test]
fn a_worker_follows_its_files() {
    let listener = Listener::open(ListenerKind::RemoteClients, "");
    assert!(listener.node.metrics().connections.unwrap().certificate_expiry.is_some());
    listener.node.auth().add_user("plain", None).wait().unwrap();
    run(&listener.folder, "cp expired.pem worker.pem");
    let [authority, own, key] = ["ca.pem", "worker.pem", "key"].map(|name| listener.path(name));
    let files = ClientCredentials::certificate_files(authority, own, key);
    let connector = Connector::new([&listener.address], files).timeout(TIMEOUT);
    let worker = connector.start(None).unwrap();
    let db = worker.client();
    let refused = worker.connected().wait().unwrap_err().to_string();
    assert!(refused.contains("expired"), "{refused}");
    run(&listener.folder, "cp plain.pem worker.pem");
    db.lease(Duration::from_secs(60)).wait().unwrap();
}

struct Listener {
    kind: ListenerKind,
    address: String,
    _gateway: Option<Gateway>,
    node: Node,
    folder: TempDir,
}

impl Listener {
    fn open(kind: ListenerKind, further_authorities: &str) -> Self {
        let folder = TempDir::new().expect(WORKS);
        let path = |name: &str| folder.path().join(name);
        fs::write(path("trusted.pem"), further_authorities).expect(WORKS);
        run(&folder, SETUP);
        let [certificate, key, authorities, revoked] =
            ["own.pem", "key", "trusted.pem", "revoked.pem"].map(|name| Pem::from(path(name)));
        let mut address = format!("127.0.0.1:{}", free_port());
        let config =
            Config::in_memory(&MemoryData::new()).at(&address).over_tcp(Security::Insecure);
        let config = match kind {
            ListenerKind::Members => {
                let revocations = Some(revoked);
                let files = TlsConfig {
                    authorities,
                    certificate,
                    key,
                    revocations,
                    ..TlsConfig::default()
                };
                config.over_tcp(Tls::new(files).into())
            }
            ListenerKind::RemoteClients => {
                let clients = RemoteClients::certificates(certificate, key, authorities);
                config.remote_clients(clients.without_revoked(revoked))
            }
            ListenerKind::Gateway => config,
        };
        let node = Node::open(config).expect(WORKS);
        let _gateway = (kind == ListenerKind::Gateway).then(|| {
            let tls = quorate_gateway::Tls::new(path("own.pem"), path("key"));
            let tls = tls.clients_of(path("trusted.pem")).without_revoked(path("revoked.pem"));
            let builder = Gateway::builder(&node).tls(tls).listen("https://127.0.0.1:0");
            let gateway = builder.serve().expect(WORKS);
            address = gateway.urls()[0].replace("https://", "");
            gateway
        });
        Self { kind, address, _gateway, node, folder }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn credentials(&self, name: &str) -> Arc<SingleCertAndKey> {
        let key = PrivateKeyDer::from_pem_file(self.path("key")).expect(WORKS);
        certified_key(read_bundle(&fs::read(self.path(name)).expect(WORKS)), key).expect(WORKS)
    }

    /// Returns the name in the listener's certificate, unless it refuses the caller with an alert.
    fn visit(&self, own: Arc<SingleCertAndKey>) -> Option<String> {
        let trust = Trust::new(read_bundle(&fs::read(self.path("ca.pem")).expect(WORKS)));
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect(WORKS)
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust.expect(WORKS)))
            .with_client_cert_resolver(own);
        let mut socket = TcpStream::connect(&self.address).expect(WORKS);
        socket.set_nodelay(true).expect(WORKS);
        socket.set_read_timeout(Some(TIMEOUT)).expect(WORKS);
        if self.kind == ListenerKind::RemoteClients {
            socket
                .write_all(b"QRTCLNT\x02")
                .and_then(|()| socket.read_exact(&mut [0]))
                .expect(WORKS);
        }
        let mut tls = ClientConnection::new(Arc::new(config), loopback()).expect(WORKS);
        while tls.is_handshaking() || tls.wants_write() {
            tls.complete_io(&mut socket).expect(WORKS);
        }
        let _closed = socket.shutdown(Shutdown::Write);
        let _ended = Stream::new(&mut tls, &mut socket).read(&mut [0]);
        tls.process_new_packets().ok()?;
        Certificate::parse(&tls.peer_certificates()?[0]).ok()?.common_name().map(str::to_owned)
    }
}

fn run(folder: &TempDir, script: &str) {
    let mut shell = Command::new("sh");
    let output =
        shell.args(["-ec", script]).env("ca", CA).current_dir(folder).output().expect(WORKS);
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
}

fn until(kind: ListenerKind, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "{kind:?} does not follow its files");
        std::thread::sleep(Duration::from_millis(50));
    }
}

const CA: &str = "openssl ca -config ca.conf -cert ca.pem -keyfile ca.key -md sha256 -crldays 1";

/// `plain.pem` has no extensions, as most recipes create it.
const SETUP: &str = r"
    openssl req -x509 -newkey ed25519 -nodes -subj /CN=listeners -keyout ca.key -out ca.pem
    openssl genpkey -algorithm ed25519 -out key
    sign() {
        openssl req -new -key key -subj /CN=$1 |
            openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -out $1.pem $2
    }
    echo subjectAltName=IP:127.0.0.1 > names
    sign plain; sign first '-extfile names'; sign second '-extfile names'
    sign expired '-extfile names -days -1'
    printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\n' > ca.conf; touch index
    $ca -gencrl -out revoked.pem
    cp first.pem own.pem; cat ca.pem >> trusted.pem";
