//! Applications that carry the connections of their members.

use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use axum::Router;
use axum::serve::Listener;
use quorate::{Config, Dialer, Node, Operator, Socket};
use rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, StreamOwned};
use tempfile::TempDir;
use tokio::net::{TcpListener, UnixListener};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::ports::free_port;

pub(super) struct Host {
    runtime: Runtime,
    kind: HostKind,
    pub(super) dialer: Dialer,
}

enum HostKind {
    Unix(TempDir),
    Http,
    Https(TlsAcceptor),
}

/// A running member with its server.
pub(super) struct Replica {
    pub(super) operator: Operator,
    stop: Box<dyn FnOnce() + Send>,
}

impl Replica {
    pub(super) fn stop(self) {
        (self.stop)();
    }
}

impl Host {
    pub(super) fn unix() -> Self {
        let dialer = Dialer::new(|path, _| Ok(UnixStream::connect(path)?.into()));
        Self::new(HostKind::Unix(TempDir::new().expect("a temporary folder")), dialer)
    }

    pub(super) fn http() -> Self {
        Self::new(HostKind::Http, Dialer::default())
    }

    pub(super) fn https() -> Self {
        let key = rcgen::KeyPair::generate().expect("a key");
        let names = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("a name");
        let certificate = names.self_signed(&key).expect("signed").der().clone();
        let mut roots = RootCertStore::empty();
        roots.add(certificate.clone()).expect("a certificate");
        #[expect(deprecated, reason = "the members use the same")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let client = ClientConfig::builder_with_provider(provider.clone());
        let client = client.with_safe_default_protocol_versions().expect("ring has them");
        let client = client.with_root_certificates(roots).with_no_client_auth();
        let client = Arc::new(client);
        let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
        let server = ServerConfig::builder_with_provider(provider);
        let server = server.with_safe_default_protocol_versions().expect("ring has them");
        let server =
            server.with_no_client_auth().with_single_cert(vec![certificate], key).expect("its key");
        let dialer = Dialer::new(move |address, timeout| {
            let tcp = TcpStream::connect(authority(address))?;
            let name = ServerName::try_from("localhost").expect("a name");
            let tls = ClientConnection::new(client.clone(), name).map_err(std::io::Error::other)?;
            Socket::relay(StreamOwned::new(tls, tcp.try_clone()?), tcp)?.upgrade(address, timeout)
        });
        Self::new(HostKind::Https(Arc::new(server).into()), dialer)
    }

    fn new(kind: HostKind, dialer: Dialer) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build();
        Self { runtime: runtime.expect("a runtime"), kind, dialer }
    }

    /// Returns an unused address.
    pub(super) fn address(&self, name: &str) -> String {
        match &self.kind {
            HostKind::Unix(folder) => folder.path().join(name).display().to_string(),
            HostKind::Http => format!("http://127.0.0.1:{}/quorate", free_port()),
            HostKind::Https(_) => format!("https://127.0.0.1:{}/quorate", free_port()),
        }
    }

    pub(super) fn configure(&self, config: Config) -> Config {
        let config = config.dialer(self.dialer.clone());
        if matches!(self.kind, HostKind::Unix(_)) { config.without_listener() } else { config }
    }

    /// Opens a member, and only then the server through which it is reached.
    pub(super) fn start(&self, config: Config, address: &str) -> Replica {
        self.serve(Node::open(self.configure(config)).expect("opens"), Router::new(), address)
    }

    pub(super) fn serve(&self, node: Node, app: Router, address: &str) -> Replica {
        let _entered = self.runtime.enter();
        let operator = node.operator();
        let (stop, stopped) = oneshot::channel::<()>();
        let stopped = async { drop(stopped.await) };
        let bind = || self.runtime.block_on(TcpListener::bind(authority(address))).expect("free");
        let server = match &self.kind {
            HostKind::Http => tokio::spawn(node.serve(bind(), app, stopped)),
            HostKind::Https(tls) => {
                tokio::spawn(node.serve(TlsListener(bind(), tls.clone()), app, stopped))
            }
            HostKind::Unix(_) => {
                let _absent = std::fs::remove_file(address);
                let listener = UnixListener::bind(address).expect("free");
                let accepting = tokio::spawn(hand_over(listener, node.operator()));
                tokio::spawn(async move {
                    stopped.await;
                    node.close().await.inspect(|()| accepting.abort())
                })
            }
        };
        let runtime = self.runtime.handle().clone();
        let stop = move || {
            drop(stop);
            runtime.block_on(server).expect("no panic").expect("closes");
        };
        Replica { operator, stop: Box::new(stop) }
    }
}

async fn hand_over(listener: UnixListener, operator: Operator) {
    while let Ok((stream, _)) = listener.accept().await {
        let _stopped = operator.accept(stream.into_std().expect("a socket"));
    }
}

struct TlsListener(TcpListener, TlsAcceptor);

impl Listener for TlsListener {
    type Io = TlsStream<tokio::net::TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            let (stream, address) = Listener::accept(&mut self.0).await;
            let _closed = stream.set_nodelay(true);
            if let Ok(stream) = self.1.accept(stream).await {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// Returns `host:port` of a URL.
pub(super) fn authority(address: &str) -> &str {
    address.split('/').nth(2).expect("a URL")
}
