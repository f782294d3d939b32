//! The certificate that a member presents, and the authorities that it trusts.

use std::sync::Arc;
use std::time::SystemTime;

use quorate_pki::server::server_config;
use quorate_pki::{Certificate, Trust, certified_key, crypto_provider};
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use rustls::version::TLS13;
use rustls::{ClientConfig, ClientConnection, Error, ServerConfig, ServerConnection};

use super::fault::fault_of;
use super::name::{HostCheck, check_allowed};
use crate::TlsFault;
use crate::tcp::security::Side;

/// A certificate, and the intermediate certificates up to an authority.
type CertChain = Vec<CertificateDer<'static>>;

/// Certificates and keys, decoded but not checked.
pub(super) struct PemParts {
    pub(super) trust: Trust,
    pub(super) chain: CertChain,
    pub(super) key: PrivateKeyDer<'static>,
    /// The certificate for outgoing connections, if it is another one.
    pub(super) as_client: Option<(CertChain, PrivateKeyDer<'static>)>,
}

/// Everything that new connections need.
pub(super) struct Credentials {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    client_chain: CertChain,
    server_chain: CertChain,
    trust: Arc<Trust>,
    allowed_names: Vec<String>,
    /// Whether the certificates of incoming connections must name the host of their member.
    pub(super) caller_hosts: HostCheck,
}

impl Credentials {
    /// Creates the credentials; an error names the part that cannot be used.
    pub(super) fn new(parts: PemParts, allowed_names: Vec<String>) -> Result<Self, String> {
        let PemParts { trust, chain, key, as_client } = parts;
        // Names are compared after the handshake, in the same way for both sides.
        let trust = Arc::new(trust.with_any_server_name());
        let caller_hosts = if as_client.is_some() { HostCheck::IfNamed } else { HostCheck::Always };
        let (client_chain, client_key) =
            as_client.unwrap_or_else(|| (chain.clone(), key.clone_key()));
        let unfit = |error| format!("invalid certificate or key: {error}");
        let client = client_config(trust.clone(), client_chain.clone(), client_key);
        let server = server_config(Some(trust.clone()), (chain.clone(), key), &[&TLS13]);
        Ok(Self {
            client: Arc::new(client.map_err(unfit)?),
            server: Arc::new(server.map_err(unfit)?),
            client_chain,
            server_chain: chain,
            trust,
            allowed_names,
            caller_hosts,
        })
    }

    /// Returns the reason for which members with the same authorities would refuse the own
    /// certificates.
    pub(super) fn own_fault(&self) -> Option<TlsFault> {
        let now = UnixTime::now();
        let (server, others) = self.server_chain.split_first()?;
        let as_server = self.trust.verify_server_cert(server, others, &no_name(), &[], now);
        let (client, others) = self.client_chain.split_first()?;
        let as_client = self.trust.verify_client_cert(client, others, now);
        let fault = as_server.err().or(as_client.err()).map(|error| fault_of(&error));
        fault.or(self.check_allowed(server).and(self.check_allowed(client)).err())
    }

    /// Returns when the first of the own certificates expires.
    pub(super) fn expiry(&self) -> Option<SystemTime> {
        let expiry = |chain: &CertChain| Certificate::parse(chain.first()?).ok()?.expiry();
        expiry(&self.server_chain).min(expiry(&self.client_chain))
    }

    /// Checks a valid certificate against the allowed names.
    pub(super) fn check_allowed(&self, certificate: &CertificateDer<'_>) -> Result<(), TlsFault> {
        check_allowed(certificate, &self.allowed_names)
    }

    /// Returns a new connection, before its handshake.
    pub(super) fn begin(&self, side: Side) -> Result<rustls::Connection, Error> {
        Ok(match side {
            Side::Caller => ClientConnection::new(self.client.clone(), no_name())?.into(),
            Side::Listener => ServerConnection::new(self.server.clone())?.into(),
        })
    }
}

fn client_config(
    trust: Arc<Trust>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::builder_with_provider(crypto_provider()?)
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(trust)
        .with_client_cert_resolver(certified_key(chain, key)?);
    // Each connection must be checked against the certificates that are valid at its time.
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(config)
}

/// Returns a placeholder for the server name that TLS requires. It has no effect.
fn no_name() -> ServerName<'static> {
    ServerName::try_from("member").expect("it is a name")
}
