//! The certificate that a member presents, and the authorities that it trusts.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName, UnixTime,
};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, ClientConnection, Error, RootCertStore, ServerConfig,
    ServerConnection,
};

use super::fault::fault_of;
use super::name::check_allowed;
use super::verifiers::{Clients, Servers};
use crate::TlsFault;
use crate::tcp::security::Side;

/// Certificates and a key, decoded but not checked.
pub(super) struct Parts {
    pub(super) authorities: Vec<CertificateDer<'static>>,
    /// The member's own certificate, and the intermediate certificates up to an authority.
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) revocations: Vec<CertificateRevocationListDer<'static>>,
}

/// Everything that new connections need.
pub(super) struct Credentials {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    chain: Vec<CertificateDer<'static>>,
    servers: Arc<Servers>,
    clients: Arc<Clients>,
    allowed_names: Vec<String>,
}

impl Credentials {
    /// Creates the credentials; an error names the part that cannot be used.
    pub(super) fn new(parts: Parts, allowed_names: Vec<String>) -> Result<Self, String> {
        let Parts { authorities, chain, key, revocations } = parts;
        let mut trusted = RootCertStore::empty();
        for authority in authorities {
            trusted.add(authority).map_err(|error| format!("invalid authority: {error}"))?;
        }
        let trusted = Arc::new(trusted);
        let provider = provider();
        let refused = |error| format!("invalid authorities or revocation lists: {error}");
        // An authority without a revocation list has revoked nothing.
        let servers =
            WebPkiServerVerifier::builder_with_provider(trusted.clone(), provider.clone())
                .with_crls(revocations.clone())
                .allow_unknown_revocation_status()
                .build()
                .map_err(refused)?;
        let servers = Arc::new(Servers(servers));
        let clients = WebPkiClientVerifier::builder_with_provider(trusted, provider.clone())
            .with_crls(revocations)
            .allow_unknown_revocation_status()
            .build()
            .map_err(refused)?;
        let clients = Arc::new(Clients(clients));
        let unfit = |error| format!("invalid certificate or key: {error}");
        let client = client_config(&provider, servers.clone(), chain.clone(), key.clone_key());
        let server = server_config(&provider, clients.clone(), chain.clone(), key);
        Ok(Self {
            client: Arc::new(client.map_err(unfit)?),
            server: Arc::new(server.map_err(unfit)?),
            chain,
            servers,
            clients,
            allowed_names,
        })
    }

    /// Returns the reason for which members with the same authorities would refuse the own
    /// certificate.
    pub(super) fn own_fault(&self) -> Option<TlsFault> {
        let (own, others) = self.chain.split_first()?;
        let now = UnixTime::now();
        let as_server = self.servers.verify_server_cert(own, others, &no_name(), &[], now);
        let as_client = self.clients.verify_client_cert(own, others, now);
        let fault = as_server.err().or(as_client.err()).map(|error| fault_of(&error));
        fault.or(self.check_allowed(own).err())
    }

    /// Returns when the own certificate expires.
    pub(super) fn expiry(&self) -> Option<SystemTime> {
        let (own, others) = self.chain.split_first()?;
        // A verification at the end of time fails, and the error contains the expiry date.
        let end = UnixTime::since_unix_epoch(Duration::from_secs(u64::MAX));
        let judged = self.clients.verify_client_cert(own, others, end);
        let Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) =
            judged
        else {
            return None;
        };
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(not_after.as_secs()))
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

/// Returns the algorithms of `ring`. None of them is post-quantum.
#[expect(deprecated, reason = "what rustls advises builds a large library of C")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn client_config(
    provider: &Arc<CryptoProvider>,
    servers: Arc<Servers>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(servers)
        .with_client_auth_cert(chain, key)?;
    // Each connection must be checked against the certificates that are valid at its time.
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(config)
}

fn server_config(
    provider: &Arc<CryptoProvider>,
    clients: Arc<Clients>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(clients)
        .with_single_cert(chain, key)?;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Returns a placeholder for the server name that TLS requires. It has no effect: see [`Servers`].
fn no_name() -> ServerName<'static> {
    ServerName::try_from("member").expect("it is a name")
}
