//! Certificates that the operator provides.

use std::fmt;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crossbeam::channel;
use parking_lot::{Mutex, RwLock};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tracing::{Level, info, warn};

use super::credentials::{Credentials, PemParts};
use super::name::HostCheck;
use crate::counter::Counter;
use crate::events::defer;
use crate::{TlsFault, TransportError};

/// Settings for TLS with certificates that the operator provides.
///
/// A member's certificate must name the host of the address at which the other members reach it, as
/// with etcd, and must be valid for servers and clients alike. A certificate with names of the form
/// `quorate:CLUSTER/MEMBER`, with both ids, is valid for those members only.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TlsConfig {
    /// The authorities that sign the members' certificates: one, or the old and the new one during
    /// a change. Required.
    pub authorities: Pem,
    /// The member's certificate, followed by the intermediate certificates up to an authority.
    /// Required.
    pub certificate: Pem,
    /// The private key of the member's certificate. Required.
    pub key: Pem,
    /// The revocation lists of the authorities, as PEM or DER. Default none.
    pub revocations: Option<Pem>,
    /// If not empty, a member's certificate must contain one of these as a host name or as its
    /// common name. Default empty.
    pub allowed_names: Vec<String>,
}

/// The source of PEM data.
#[derive(Clone, PartialEq, Eq)]
pub enum Pem {
    /// A file, which is read again when it has changed.
    File(PathBuf),
    /// The data itself.
    Text(Vec<u8>),
}

/// TLS with certificates that the operator provides. Clones share the loaded certificates.
#[derive(Clone)]
pub struct Tls {
    shared: Arc<FileState>,
}

struct FileState {
    config: TlsConfig,
    callers: ClientConfigs,
    loaded: RwLock<Option<LoadedFiles>>,
    /// When the files were last checked for changes; `None` during a check.
    looked: Mutex<Option<Instant>>,
    failures: Counter,
}

/// Settings for the connecting side.
#[derive(Clone, PartialEq, Eq, Default)]
struct ClientConfigs {
    /// The certificate and key for outgoing connections, if they are other ones.
    own: Option<(Pem, Pem)>,
    accepts_any_host: bool,
}

#[derive(Clone)]
struct LoadedFiles {
    texts: FileTexts,
    credentials: Arc<Credentials>,
}

/// The contents of the files.
#[derive(Clone, PartialEq, Eq)]
struct FileTexts {
    authorities: Vec<u8>,
    certificate: Vec<u8>,
    key: Vec<u8>,
    as_client: Option<(Vec<u8>, Vec<u8>)>,
    revocations: Option<Vec<u8>>,
}

impl Tls {
    /// Creates the settings without reading any file: that happens when a member is opened.
    pub fn new(config: TlsConfig) -> Self {
        Self::with_callers(config, ClientConfigs::default())
    }

    /// Presents another certificate on outgoing connections, like etcd's `--peer-client-cert-file`.
    /// That of the [`TlsConfig`] then only has to be valid for servers. Certificates of incoming
    /// connections are then also accepted if they name no host at all.
    #[must_use]
    pub fn with_client_certificate(self, certificate: Pem, key: Pem) -> Self {
        let callers = ClientConfigs { own: Some((certificate, key)), ..self.shared.callers };
        Self::with_callers(self.config().clone(), callers)
    }

    /// Accepts incoming connections whose certificate does not name the host of their member, like
    /// etcd's `--peer-skip-client-san-verification`. Any trusted certificate with an allowed name
    /// can then speak for any member.
    #[must_use]
    pub fn with_any_client_host(self) -> Self {
        let callers = ClientConfigs { accepts_any_host: true, ..self.shared.callers.clone() };
        Self::with_callers(self.config().clone(), callers)
    }

    fn with_callers(config: TlsConfig, callers: ClientConfigs) -> Self {
        Self {
            shared: Arc::new(FileState {
                config,
                callers,
                loaded: RwLock::default(),
                looked: Mutex::new(Some(Instant::now())),
                failures: Counter::default(),
            }),
        }
    }

    /// Returns the configuration that this was created from.
    pub fn config(&self) -> &TlsConfig {
        &self.shared.config
    }

    /// Reads the files again, for all connections that are opened from now on; existing ones
    /// continue. Members do this automatically within seconds after a file has changed.
    ///
    /// # Errors
    ///
    /// [`TransportError::InvalidTls`] if a file cannot be read, or if the certificates and the key
    /// do not match. Then the certificates that were loaded before stay in use.
    pub fn reload(&self) -> Result<(), TransportError> {
        let texts = self.shared.read()?;
        if self.shared.loaded.read().as_ref().is_some_and(|loaded| loaded.texts == texts) {
            return Ok(());
        }
        let credentials = Arc::new(self.shared.credentials(&texts)?);
        let fault = credentials.own_fault();
        let mut loaded = self.shared.loaded.write();
        match fault {
            None => defer(Level::INFO, || info!("loaded the TLS certificates")),
            // A clock may be wrong, or a new certificate may follow soon. Other changes must take
            // effect nevertheless.
            Some(fault @ (TlsFault::Expired | TlsFault::NotYetValid))
                if loaded.as_ref().is_none_or(|it| it.texts.certificate == texts.certificate) =>
            {
                defer(Level::WARN, move || {
                    let fault = &fault as &dyn std::error::Error;
                    warn!(fault, "other members will refuse this member's certificate");
                });
            }
            Some(fault) => {
                let what = self.config().certificate.to_string();
                return Err(TransportError::InvalidTls { what, detail: fault.to_string() });
            }
        }
        *loaded = Some(LoadedFiles { texts, credentials });
        Ok(())
    }

    /// Returns how often files were replaced with ones that cannot be used.
    pub(in crate::tcp) fn failures(&self) -> u64 {
        self.shared.failures.read()
    }

    /// Returns the credentials for new connections. Checks the files for changes at a limited rate;
    /// threads that call this during the check get the loaded credentials.
    pub(super) fn current(&self) -> Result<Arc<Credentials>, TransportError> {
        let due = self.shared.looked.lock().take_if(|looked| looked.elapsed() >= LOOK_INTERVAL);
        if due.is_some() {
            self.look();
        }
        let loaded = self.shared.loaded.read();
        let credentials = loaded.as_ref().map(|loaded| loaded.credentials.clone());
        credentials.ok_or_else(|| invalid("the certificate", "it was not loaded"))
    }

    /// Reloads on a thread of its own, and waits for it briefly: the files may be on a volume that
    /// hangs.
    fn look(&self) {
        let tls = self.clone();
        let (running, ended) = channel::bounded::<()>(0);
        let body = move || {
            if let Err(error) = tls.reload() {
                tls.shared.failures.add(1);
                defer(Level::WARN, move || {
                    let error = &error as &dyn std::error::Error;
                    warn!(error, "cannot reload the TLS certificates, keeping the loaded ones");
                });
            }
            *tls.shared.looked.lock() = Some(Instant::now());
            drop(running);
        };
        match thread::Builder::new().name("quorate-tls-reload".to_owned()).spawn(body) {
            Ok(_) => {
                let _late = ended.recv_timeout(LOOK_TIMEOUT);
            }
            Err(_) => *self.shared.looked.lock() = Some(Instant::now()),
        }
    }
}

impl FileState {
    fn read(&self) -> Result<FileTexts, TransportError> {
        let config = &self.config;
        let as_client = match &self.callers.own {
            Some((certificate, key)) => Some((certificate.read()?, key.read()?)),
            None => None,
        };
        Ok(FileTexts {
            authorities: config.authorities.read()?,
            certificate: config.certificate.read()?,
            key: config.key.read()?,
            as_client,
            revocations: config.revocations.as_ref().map(Pem::read).transpose()?,
        })
    }

    fn credentials(&self, texts: &FileTexts) -> Result<Credentials, TransportError> {
        let config = &self.config;
        let authorities = quorate_pki::read_bundle(&texts.authorities);
        if authorities.is_empty() {
            return Err(invalid(&config.authorities, "it contains no certificate"));
        }
        let as_client = match (&self.callers.own, &texts.as_client) {
            (Some((certificate, key)), Some((certificate_text, key_text))) => {
                Some((certificate.chain(certificate_text)?, key.key(key_text)?))
            }
            _ => None,
        };
        let parts = PemParts {
            authorities,
            chain: config.certificate.chain(&texts.certificate)?,
            key: config.key.key(&texts.key)?,
            as_client,
            revocations: texts.revocations.clone(),
        };
        let credentials = Credentials::new(parts, config.allowed_names.clone());
        let mut credentials = credentials.map_err(|detail| invalid(&config.certificate, detail))?;
        if self.callers.accepts_any_host {
            credentials.caller_hosts = HostCheck::Never;
        }
        Ok(credentials)
    }
}

impl Pem {
    /// Decodes the certificates in `text`, which was read from here.
    fn chain(&self, text: &[u8]) -> Result<Vec<CertificateDer<'static>>, TransportError> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text).collect();
        let chain = chain.map_err(|error| invalid(self, error))?;
        if chain.is_empty() {
            return Err(invalid(self, "it contains no certificate"));
        }
        Ok(chain)
    }

    /// Decodes the key in `text`, which was read from here.
    fn key(&self, text: &[u8]) -> Result<PrivateKeyDer<'static>, TransportError> {
        PrivateKeyDer::from_pem_slice(text).map_err(|error| invalid(self, error))
    }

    fn read(&self) -> Result<Vec<u8>, TransportError> {
        match self {
            Self::File(path) => fs::read(path).map_err(|error| invalid(self, error)),
            Self::Text(text) => Ok(text.clone()),
        }
    }
}

fn invalid(what: impl fmt::Display, detail: impl fmt::Display) -> TransportError {
    TransportError::InvalidTls { what: what.to_string(), detail: detail.to_string() }
}

impl Default for Pem {
    fn default() -> Self {
        Self::Text(Vec::new())
    }
}

impl<P: Into<PathBuf>> From<P> for Pem {
    fn from(path: P) -> Self {
        Self::File(path.into())
    }
}

impl fmt::Display for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) if path.to_string_lossy().contains("-----BEGIN") => {
                f.write_str("a PEM text in place of a file name (see `Pem::Text`)")
            }
            Self::File(path) => write!(f, "{}", path.display()),
            // The text may be a private key.
            Self::Text(text) => write!(f, "a text of {} bytes", text.len()),
        }
    }
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl PartialEq for Tls {
    fn eq(&self, other: &Self) -> bool {
        self.config() == other.config() && self.shared.callers == other.shared.callers
    }
}

impl Eq for Tls {}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.config().fmt(f)
    }
}

/// The shortest interval between two checks of the files: short enough for an operator that
/// waits for a change to take effect, long enough that frequent connections cost nothing.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a connection waits for that check before it uses the loaded certificates.
const LOOK_TIMEOUT: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_taken_for_a_file_name_is_not_printed() {
        let pem = Pem::from("-----BEGIN PRIVATE KEY-----\nsecret".to_owned());
        let text = format!("{pem:?}: {}", pem.read().unwrap_err());
        assert!(text.contains("Pem::Text") && !text.contains("secret"), "{text}");
    }
}
