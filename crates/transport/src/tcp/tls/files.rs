//! Certificates that the operator provides.

use std::fmt;
use std::sync::Arc;

use quorate_pki::Trust;
use quorate_streams::Pem;
use quorate_streams::tls::{PemTexts, ReloadedTls, TlsFileError};
use tracing::{Level, warn};

use super::credentials::{Credentials, PemParts};
use super::name::HostCheck;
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

/// TLS with certificates that the operator provides. Clones share the loaded certificates.
#[derive(Clone)]
pub struct Tls {
    shared: Arc<TlsSettings>,
    files: Arc<ReloadedTls<Credentials>>,
}

struct TlsSettings {
    config: TlsConfig,
    callers: ClientConfigs,
}

/// Settings for the connecting side.
#[derive(Clone, PartialEq, Eq, Default)]
struct ClientConfigs {
    /// The certificate and key for outgoing connections, if they are other ones.
    own: Option<(Pem, Pem)>,
    accepts_any_host: bool,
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
        let trusted =
            [&config.authorities].into_iter().chain(&config.revocations).cloned().collect();
        let mut own = vec![config.certificate.clone(), config.key.clone()];
        own.extend(callers.own.clone().into_iter().flat_map(<[Pem; 2]>::from));
        let shared = Arc::new(TlsSettings { config, callers });
        let settings = shared.clone();
        let files =
            ReloadedTls::new(trusted, own, move |texts, former| settings.checked(texts, former));
        Self { shared, files }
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
        self.files.reload().map_err(invalid)
    }

    /// Returns how often files were replaced with ones that cannot be used.
    pub(in crate::tcp) fn failures(&self) -> u64 {
        self.files.failure_count()
    }

    /// Returns the credentials for new connections.
    pub(super) fn current(&self) -> Result<Arc<Credentials>, TransportError> {
        self.files.current().map_err(invalid)
    }
}

impl TlsSettings {
    /// Returns the credentials, unless other members would refuse them.
    fn checked(
        &self,
        texts: &PemTexts,
        former: Option<&PemTexts>,
    ) -> Result<Credentials, TlsFileError> {
        let credentials = self.credentials(texts)?;
        let own = &self.config.certificate;
        match credentials.own_fault() {
            None => {}
            // A clock may be wrong, or a new certificate may follow soon. Other changes must take
            // effect nevertheless.
            Some(fault @ (TlsFault::Expired | TlsFault::NotYetValid))
                if former.is_none_or(|former| former.text(own) == texts.text(own)) =>
            {
                defer(Level::WARN, move || {
                    let fault = &fault as &dyn std::error::Error;
                    warn!(fault, "other members will refuse this member's certificate");
                });
            }
            Some(fault) => return Err(TlsFileError::new(own, fault)),
        }
        Ok(credentials)
    }

    fn credentials(&self, texts: &PemTexts) -> Result<Credentials, TlsFileError> {
        let config = &self.config;
        let as_client = match &self.callers.own {
            Some((certificate, key)) => Some((texts.chain(certificate)?, texts.key(key)?)),
            None => None,
        };
        let parts = PemParts {
            trust: Trust::load(texts, &config.authorities, config.revocations.as_ref())?,
            chain: texts.chain(&config.certificate)?,
            key: texts.key(&config.key)?,
            as_client,
        };
        let credentials = Credentials::new(parts, config.allowed_names.clone());
        let mut credentials =
            credentials.map_err(|it| TlsFileError::new(&config.certificate, it))?;
        if self.callers.accepts_any_host {
            credentials.caller_hosts = HostCheck::Never;
        }
        Ok(credentials)
    }
}

fn invalid(TlsFileError { what, detail }: TlsFileError) -> TransportError {
    TransportError::InvalidTls { what, detail }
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
