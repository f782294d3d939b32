//! The client's side of TLS.

use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::version::TLS13;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ClientConnection, Connection, Error,
    RootCertStore,
};

use super::credentials::Proof;
use super::secret::{self, provider};

/// Returns the settings for credentials, or what is wrong with them.
pub(super) fn config(proof: &Proof) -> Result<Option<Arc<ClientConfig>>, String> {
    let (authority, own) = match proof {
        Proof::None => return Ok(None),
        Proof::Secret(secret) => {
            let config = secret::client_config(secret).map_err(|error| in_words(&error))?;
            return Ok(Some(Arc::new(config)));
        }
        Proof::Tls { authority, certificate_and_key } => (authority, certificate_and_key),
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(authority).flatten());
    if roots.is_empty() {
        return Err("the authority contains no certificate in PEM".to_owned());
    }
    let builder =
        ClientConfig::builder_with_provider(provider().map_err(|error| in_words(&error))?)
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .with_root_certificates(roots);
    let Some((certificate, key)) = own else {
        return Ok(Some(Arc::new(builder.with_no_client_auth())));
    };
    let chain = CertificateDer::pem_slice_iter(certificate).flatten().collect();
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| "the client's key is not in PEM")?;
    let config = builder.with_client_auth_cert(chain, key);
    let config = config.map_err(|error| format!("cannot use the client's certificate: {error}"))?;
    Ok(Some(Arc::new(config)))
}

/// Begins a handshake with the member at `address`.
pub(super) fn begin(config: &Arc<ClientConfig>, address: &str) -> Result<Box<Connection>, Error> {
    // The addresses of an application's dialer need not have a host. No certificate names this one.
    let unnamed = || ServerName::try_from("unnamed.invalid").expect("this is a host name");
    let host = quorate_streams::host_of(address).unwrap_or(address).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).unwrap_or_else(|_| unnamed());
    Ok(Box::new(ClientConnection::new(config.clone(), name)?.into()))
}

/// Describes the failure of a handshake.
pub(super) fn in_words(error: &Error) -> String {
    let words = match error {
        Error::General(words) => words,
        Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure) => {
            "the member has another client secret"
        }
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "the member's certificate is not signed by the client's authority",
        Error::InvalidCertificate(cause) => {
            return format!("the member's certificate is refused: {cause}");
        }
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError) => {
            "the client's certificate is not signed by the member's authority for clients"
        }
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the client's certificate has expired, or is not valid yet"
        }
        Error::AlertReceived(alert) => {
            return format!("the member refuses the client's credentials ({alert:?})");
        }
        other => return format!("the handshake of TLS failed: {other}"),
    };
    words.to_owned()
}
