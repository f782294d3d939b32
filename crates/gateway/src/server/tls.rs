//! TLS between clients and the gateway.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection};
use tokio_rustls::TlsAcceptor;
use tracing::{info, warn};
use webpki::EndEntityCert;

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
        let provider = provider();
        let config = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?;
        let config = match &self.client_authority {
            None => config.with_no_client_auth(),
            Some(file) => {
                let mut roots = RootCertStore::empty();
                for root in certificates(file)? {
                    roots.add(root).map_err(|error| wrong(file, error))?;
                }
                let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider);
                // Certificate authorities without a revocation list are accepted.
                let clients =
                    clients.with_crls(self.revocations()?).allow_unknown_revocation_status();
                let clients = clients.build().map_err(|error| wrong(file, error))?;
                config.with_client_cert_verifier(clients)
            }
        };
        let config = config.with_single_cert(chain, key);
        let mut config = config.map_err(|error| wrong(&self.certificate, error))?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Arc::new(config).into())
    }

    /// Returns the certificate revocation lists, stored as PEM or DER.
    fn revocations(&self) -> io::Result<Vec<CertificateRevocationListDer<'static>>> {
        let Some(file) = &self.revocations else { return Ok(Vec::new()) };
        let text = fs::read(file).map_err(|error| wrong(file, error))?;
        let lists =
            CertificateRevocationListDer::pem_slice_iter(&text).collect::<Result<Vec<_>, _>>();
        let lists = lists.map_err(|error| wrong(file, error))?;
        Ok(if lists.is_empty() { vec![text.into()] } else { lists })
    }
}

/// Returns the cryptography of `ring`, which is also used between members.
#[expect(deprecated, reason = "what rustls advises builds a large library of C")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn certificates(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let found = CertificateDer::pem_file_iter(file).and_then(Iterator::collect);
    found.map_err(|error| wrong(file, error))
}

fn wrong(file: &Path, error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {error}", file.display()))
}

/// The certificates read last.
pub(crate) struct Credentials {
    tls: Tls,
    current: Mutex<(Vec<Option<SystemTime>>, TlsAcceptor)>,
}

impl Credentials {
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
}

impl Credentials {
    /// Returns whether a client with a valid certificate is accepted.
    pub(crate) fn admits(&self, connection: &ServerConnection) -> bool {
        let names = &self.tls.client_names;
        let Some([own, ..]) = connection.peer_certificates() else { return true };
        let Ok(own) = EndEntityCert::try_from(own) else { return false };
        let is_named = |name: &String| {
            let name = ServerName::try_from(name.as_str());
            name.is_ok_and(|name| own.verify_is_valid_for_subject_name(&name).is_ok())
        };
        names.is_empty() || names.iter().any(is_named)
    }
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.tls.fmt(f)
    }
}
