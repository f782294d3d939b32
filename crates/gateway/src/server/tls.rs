//! TLS between clients and the gateway.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use quorate_pki::Certificate;
use quorate_pki::server::{
    EXPIRY_INTERVAL, Pem, ReloadedTls, ServerFiles, ServerTls, warn_of_expiry,
};
use rustls::ServerConnection;
use tokio_rustls::TlsAcceptor;

use crate::login::attempts::CommonName;

/// The certificates of a gateway, as PEM files. Changed files are read again for new connections.
/// If they are invalid, the previous certificates stay in use and a warning with the reason is
/// logged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tls {
    files: ServerFiles,
    client_names: Vec<String>,
}

impl Tls {
    /// Sets the server certificate, followed by its intermediate certificates in the same file, and
    /// the file with its private key.
    pub fn new(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        let files = ServerFiles {
            certificate: Pem::from(certificate),
            key: Pem::from(key),
            allows_tls12: true,
            protocols: vec![b"h2".to_vec(), b"http/1.1".to_vec()],
            ..ServerFiles::default()
        };
        Self { files, client_names: Vec::new() }
    }

    /// Accepts only clients with a certificate that is signed by a certificate authority in this
    /// file.
    #[must_use]
    pub fn clients_of(mut self, authority: impl Into<PathBuf>) -> Self {
        self.files.authority = Some(Pem::from(authority));
        self
    }

    /// Refuses clients with a certificate that is listed in this file, a certificate revocation
    /// list. It has no effect without [`Self::clients_of`].
    #[must_use]
    pub fn without_revoked(mut self, revocations: impl Into<PathBuf>) -> Self {
        self.files.revocations = Some(Pem::from(revocations));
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
        self.files.allows_tls12 = false;
        self
    }
}

/// The certificates read last.
pub(crate) struct LoadedTls {
    tls: Tls,
    files: Arc<ReloadedTls<ServerTls>>,
    /// When the expiry was last checked.
    checked: Mutex<Option<Instant>>,
}

impl LoadedTls {
    pub(crate) fn read(tls: Tls) -> io::Result<Self> {
        let files = tls.files.clone().load(|_| Ok(())).map_err(io::Error::other)?;
        let loaded = Self { tls, files, checked: Mutex::default() };
        // This warns of an expiry before the first client comes.
        loaded.acceptor();
        Ok(loaded)
    }

    /// Returns the TLS configuration for the next connection.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        let latest = self.files.latest().expect("the files were loaded at the start");
        let mut checked = self.checked.lock();
        if checked.is_none_or(|at| at.elapsed() >= EXPIRY_INTERVAL) {
            *checked = Some(Instant::now());
            warn_of_expiry("the certificate of the gateway", latest.expiry);
        }
        latest.config.clone().into()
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
