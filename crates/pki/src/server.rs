//! The accepting side of TLS: for members, remote clients and the gateway. Applications must not
//! use this module.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

pub use quorate_streams::Pem;
pub use quorate_streams::tls::ReloadedTls;
use quorate_streams::tls::{PemTexts, TlsFileError};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::version::TLS13;
use rustls::{Error, ServerConfig, SupportedProtocolVersion};
use tracing::warn;

use crate::{Certificate, Trust, certified_key, crypto_provider};

/// The files and rules of a listener for clients.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ServerFiles {
    /// Its certificate, followed by the intermediate ones.
    pub certificate: Pem,
    /// Its private key.
    pub key: Pem,
    /// The authorities of clients. Without them, no client presents a certificate.
    pub authority: Option<Pem>,
    /// The revocation lists of those authorities.
    pub revocations: Option<Pem>,
    /// Whether clients without a certificate are admitted in spite of an authority.
    pub admits_anonymous: bool,
    /// Whether TLS 1.2 is accepted, too.
    pub allows_tls12: bool,
    /// The protocols for ALPN.
    pub protocols: Vec<Vec<u8>>,
}

/// What the files have given.
#[derive(Debug)]
pub struct ServerTls {
    /// The settings of a connection.
    pub config: Arc<ServerConfig>,
    /// When the certificate expires.
    pub expiry: Option<SystemTime>,
}

impl ServerFiles {
    /// Reads the files. `check` may refuse their contents, now and after each change.
    ///
    /// # Errors
    ///
    /// If one of them cannot be used.
    pub fn load(
        mut self,
        check: impl Fn(&PemTexts) -> Result<(), TlsFileError> + Send + Sync + 'static,
    ) -> Result<Arc<ReloadedTls<ServerTls>>, TlsFileError> {
        self.revocations.take_if(|_| self.authority.is_none());
        let trusted = self.authority.iter().chain(&self.revocations).cloned().collect();
        let own = vec![self.certificate.clone(), self.key.clone()];
        let files = ReloadedTls::new(trusted, own, move |texts, former| {
            check(texts)?;
            self.build(texts, former)
        });
        files.reload().map(|()| files)
    }

    fn build(
        &self,
        texts: &PemTexts,
        former: Option<&PemTexts>,
    ) -> Result<ServerTls, TlsFileError> {
        let file = &self.certificate;
        let chain = texts.chain(file)?;
        let own = Certificate::parse(&chain[0]).map_err(|error| TlsFileError::new(file, error))?;
        let is_new = former.is_some_and(|former| former.text(file) != texts.text(file));
        if is_new && !own.fields.validity().is_valid() {
            return Err(TlsFileError::new(
                file,
                "the certificate has expired, or is not valid yet",
            ));
        }
        let expiry = own.expiry();
        let load = |authority| Trust::load(texts, authority, self.revocations.as_ref());
        let mut trust = self.authority.as_ref().map(load).transpose()?;
        trust.iter_mut().for_each(|trust| trust.is_mandatory = !self.admits_anonymous);
        let versions = if self.allows_tls12 { rustls::ALL_VERSIONS } else { &[&TLS13] };
        let config = server_config(trust.map(Arc::new), (chain, texts.key(&self.key)?), versions);
        let unusable = |error| TlsFileError::new(format!("{file} with {}", self.key), error);
        let mut config = config.map_err(unusable)?;
        config.alpn_protocols.clone_from(&self.protocols);
        Ok(ServerTls { config: Arc::new(config), expiry })
    }
}

/// Returns the settings of a listener.
///
/// # Errors
///
/// As [`certified_key`].
pub fn server_config(
    trust: Option<Arc<Trust>>,
    (chain, key): (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>),
    versions: &[&'static SupportedProtocolVersion],
) -> Result<ServerConfig, Error> {
    let own = certified_key(chain, key)?;
    let builder =
        ServerConfig::builder_with_provider(crypto_provider()?).with_protocol_versions(versions)?;
    let Some(trust) = trust else {
        return Ok(builder.with_no_client_auth().with_cert_resolver(own));
    };
    let mut config = builder.with_client_cert_verifier(trust).with_cert_resolver(own);
    // A resumed session would outlive the certificate of its client, and its authority.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Logs a warning during the last month of a certificate. Call it once in [`EXPIRY_INTERVAL`].
pub fn warn_of_expiry(certificate: &str, expiry: Option<SystemTime>) {
    let left = expiry.map(|it| it.duration_since(SystemTime::now()).unwrap_or_default());
    if let Some(left) = left.filter(|left| *left < WARNING_TIME) {
        let days_left = left.as_secs() / 86_400;
        let state = if left.is_zero() { "has expired" } else { "expires soon" };
        warn!(days_left, "{certificate} {state}: renew its file");
    }
}

/// The time between two warnings of an expiry.
pub const EXPIRY_INTERVAL: Duration = Duration::from_hours(24);

/// Enough time to request a new certificate.
const WARNING_TIME: Duration = Duration::from_secs(30 * 86_400);
