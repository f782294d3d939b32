//! The client's side of TLS.

use std::sync::Arc;

use quorate_streams::Pem;
use quorate_streams::tls::{NEWLINE_HINT, PemTexts, ReloadedTls, TlsFileError, ends_with_newline};
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ClientConnection, Connection, Error,
};

use super::credentials::Proof;
use super::secret::{self, provider};

/// Returns the settings for credentials, without reading a file.
pub(super) fn settings(proof: &Proof) -> Option<Arc<ReloadedTls<ClientConfig>>> {
    match proof.clone() {
        Proof::None | Proof::OfReplica => None,
        Proof::Secret(secret) => Some(ReloadedTls::new(Vec::new(), Vec::new(), move |_, _| {
            secret::client_config(&secret).map_err(|error| unusable("the client secret", error))
        })),
        Proof::Tls { authority, certificate_and_key: own } => {
            let files = own.iter().flatten().cloned().collect();
            Some(ReloadedTls::new(vec![authority.clone()], files, move |texts, _| {
                config(texts, &authority, own.as_ref())
            }))
        }
    }
}

fn config(
    texts: &PemTexts,
    authority: &Pem,
    own: Option<&[Pem; 2]>,
) -> Result<ClientConfig, TlsFileError> {
    let provider = provider().map_err(|error| unusable("TLS", error))?;
    let named = |part: &str, error| TlsFileError::new(format!("the client's {part}"), error);
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| unusable("TLS", error))?
        .dangerous()
        .with_custom_certificate_verifier(
            verifier(texts, authority).map_err(|it| named("authority", it))?,
        );
    let mut config = match own {
        None => builder.with_no_client_auth(),
        Some([certificate, key]) => {
            let chain = texts.chain(certificate).map_err(|it| named("certificate", it))?;
            let key = texts.key(key).map_err(|it| named("key", it))?;
            let key = provider.key_provider.load_private_key(key);
            let key = key.map_err(|error| unusable("the client's key", error))?;
            // The check of `rustls` would refuse certificates of version 1.
            let is_certified =
                |public: &[u8]| chain[0].windows(public.len()).any(|it| it == public);
            if key.public_key().is_some_and(|public| !is_certified(&public)) {
                return Err(TlsFileError::new("the client's certificate", "it has another key"));
            }
            let own = SingleCertAndKey::from(CertifiedKey::new(chain, key));
            builder.with_client_cert_resolver(Arc::new(own))
        }
    };
    // Each connection must be checked against the certificates that are valid at its time.
    config.resumption = Resumption::disabled();
    Ok(config)
}

#[cfg(feature = "etcd-certificates")]
fn verifier(
    texts: &PemTexts,
    authority: &Pem,
) -> Result<Arc<dyn ServerCertVerifier>, TlsFileError> {
    Ok(Arc::new(quorate_pki::Trust::load(texts, authority, None)?))
}

#[cfg(not(feature = "etcd-certificates"))]
fn verifier(
    texts: &PemTexts,
    authority: &Pem,
) -> Result<Arc<dyn ServerCertVerifier>, TlsFileError> {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject as _;
    let mut roots = rustls::RootCertStore::empty();
    roots
        .add_parsable_certificates(CertificateDer::pem_slice_iter(texts.text(authority)).flatten());
    let provider = provider().map_err(|error| unusable("TLS", error))?;
    let builder =
        rustls::client::WebPkiServerVerifier::builder_with_provider(roots.into(), provider);
    Ok(builder.build().map_err(|_| TlsFileError::new(authority, "it contains no certificate"))?)
}

fn unusable(what: &str, error: Error) -> TlsFileError {
    match error {
        Error::General(words) => TlsFileError::new(what, words),
        other => TlsFileError::new(what, other),
    }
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
pub(super) fn in_words(error: &Error, proof: &Proof) -> String {
    let words = match error {
        Error::General(words) => words,
        Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure) => {
            let is_own = matches!(proof, Proof::Secret(all) if ends_with_newline(&all[0]));
            let whose = if is_own { "this client's" } else { "perhaps the member's" };
            return format!("the member has another client secret: {whose} {NEWLINE_HINT}");
        }
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "the member's certificate is not signed by the client's authority",
        #[cfg(not(feature = "etcd-certificates"))]
        Error::InvalidCertificate(CertificateError::Other(cause)) => {
            return format!(
                "the member's certificate needs the feature etcd-certificates: {cause}"
            );
        }
        Error::InvalidCertificate(cause) => {
            return format!("the member's certificate is refused: {cause}");
        }
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError) => {
            "the client's certificate is not signed by the member's authority for clients"
        }
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the client's certificate has expired, or is not valid yet"
        }
        Error::AlertReceived(AlertDescription::CertificateRevoked) => {
            "the client's certificate was revoked"
        }
        Error::AlertReceived(alert) => {
            return format!("the member refuses the client's credentials ({alert:?})");
        }
        other => return format!("the handshake of TLS failed: {other}"),
    };
    words.to_owned()
}
