//! TLS between clients and the gateway.

use crate::login::attempts::CommonName;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;
use quorate_pki::{Certificate, Trust, certified_key, crypto_provider, read_bundle};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, ServerConnection};
use tokio_rustls::TlsAcceptor;
use tracing::{info, warn};

/// The certificates of a gateway, as PEM files. Changed files are read again for new connections.
/// If they are invalid, the previous certificates stay in use and a warning with the reason is
/// logged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tls {
    certificate: PathBuf,
    key: PathBuf,
    client_authority: Option<PathBuf>,
    revocations: Option<PathBuf>,
    client_names: Vec<String>,
    allows_tls12: bool,
}

impl Tls {
    /// Sets the server certificate, followed by its intermediate certificates in the same file, and
    /// the file with its private key.
    pub fn new(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self {
            certificate: certificate.into(),
            key: key.into(),
            client_authority: None,
            revocations: None,
            client_names: Vec::new(),
            allows_tls12: true,
        }
    }

    /// Accepts only clients with a certificate that is signed by a certificate authority in this
    /// file.
    #[must_use]
    pub fn clients_of(mut self, authority: impl Into<PathBuf>) -> Self {
        self.client_authority = Some(authority.into());
        self
    }

    /// Refuses clients with a certificate that is listed in this file, a certificate revocation
    /// list. It has no effect without [`Self::clients_of`].
    #[must_use]
    pub fn without_revoked(mut self, revocations: impl Into<PathBuf>) -> Self {
        self.revocations = Some(revocations.into());
        self
    }

    /// Accepts only clients with a certificate for one of these host names or IP addresses. It has
    /// no effect without [`Self::clients_of`].
    #[must_use]
    pub fn clients_named<Name: Into<String>>(
        mut self,
        names: impl IntoIterator<Item = Name>,
    ) -> Self {
        self.client_names = names.into_iter().map(Into::into).collect();
        self
    }

    /// Refuses clients that do not support TLS 1.3. Default: TLS 1.2 is accepted, too.
    #[must_use]
    pub fn only_tls13(mut self) -> Self {
        self.allows_tls12 = false;
        self
    }

    fn files(&self) -> impl Iterator<Item = &Path> {
        let others = [&self.client_authority, &self.revocations].into_iter().flatten();
        [&self.certificate, &self.key].into_iter().chain(others).map(PathBuf::as_path)
    }

    /// Returns when each file was last modified.
    fn times(&self) -> Vec<Option<SystemTime>> {
        self.files().map(|file| fs::metadata(file).and_then(|it| it.modified()).ok()).collect()
    }

    fn read(&self) -> io::Result<TlsAcceptor> {
        let chain = certificates(&self.certificate)?;
        let key = PrivateKeyDer::from_pem_file(&self.key).map_err(|it| wrong(&self.key, it))?;
        let versions: &[_] = if self.allows_tls12 { &[&TLS13, &TLS12] } else { &[&TLS13] };
        let config =
            ServerConfig::builder_with_provider(crypto_provider().map_err(io::Error::other)?)
                .with_protocol_versions(versions)
                .map_err(io::Error::other)?;
        let config = match &self.client_authority {
            None => config.with_no_client_auth(),
            Some(file) => config.with_client_cert_verifier(Arc::new(self.trust(file)?)),
        };
        let own = certified_key(chain, key).map_err(|error| wrong(&self.certificate, error))?;
        let mut config = config.with_cert_resolver(own);
        if self.client_authority.is_some() {
            // A resumed session would outlive the certificate of its client, and its authority.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Arc::new(config).into())
    }

    fn trust(&self, authorities: &Path) -> io::Result<Trust> {
        let read = |file: &Path| fs::read(file).map_err(|error| wrong(file, error));
        let trust = Trust::new(read_bundle(&read(authorities)?));
        let trust = trust.map_err(|error| wrong(authorities, error))?;
        let Some(file) = &self.revocations else { return Ok(trust) };
        trust.without_revoked(&read(file)?).map_err(|error| wrong(file, error))
    }
}

fn certificates(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let found = CertificateDer::pem_file_iter(file).and_then(Iterator::collect);
    found.map_err(|error| wrong(file, error))
}

fn wrong(file: &Path, error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {error}", file.display()))
}

/// The certificates read last.
pub(crate) struct LoadedTls {
    tls: Tls,
    current: Mutex<(Vec<Option<SystemTime>>, TlsAcceptor)>,
}

impl LoadedTls {
    pub(crate) fn read(tls: Tls) -> io::Result<Self> {
        let times = tls.times();
        let current = Mutex::new((times, tls.read()?));
        Ok(Self { tls, current })
    }

    /// Returns the TLS configuration for the next connection.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        let times = self.tls.times();
        let mut current = self.current.lock();
        if current.0 != times {
            match self.tls.read() {
                Ok(acceptor) => {
                    info!("reloaded the certificates of the gateway");
                    current.1 = acceptor;
                }
                Err(error) => warn!(%error, "cannot reload certificates, keeping the old ones"),
            }
            // Invalid files are not read again until they change.
            current.0 = times;
        }
        current.1.clone()
    }

    /// Checks the names in the valid certificate of a client.
    pub(crate) fn check_names(&self, connection: &ServerConnection) -> io::Result<TlsStream> {
        let names = &self.tls.client_names;
        let Some([own, ..]) = connection.peer_certificates() else {
            return Ok(TlsStream { name: None });
        };
        let own = Certificate::parse(own).map_err(|error| io::Error::other(error.to_string()))?;
        if names.is_empty() || names.iter().any(|name| own.names_host(name)) {
            return Ok(TlsStream { name: own.common_name().map(|name| CommonName(name.into())) });
        }
        let subject = own.common_name().unwrap_or_default();
        Err(io::Error::other(format!("the certificate of {subject:?} must name one of {names:?}")))
    }
}

impl std::fmt::Debug for LoadedTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.tls.fmt(f)
    }
}

/// The result of a handshake.
pub(crate) struct TlsStream {
    pub(crate) name: Option<CommonName>,
}
