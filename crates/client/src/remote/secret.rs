//! TLS between the holders of a client secret. Both sides derive the same key from it, and accept
//! only such raw public keys (RFC 7250). A side with several secrets proves the first one.

use std::sync::Arc;

use quorate_streams::tls::{KeyPurpose, derive_key};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::AlwaysResolvesServerRawPublicKeys;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, NamedGroup,
    ServerConfig, SignatureScheme,
};

/// Returns the settings of a member.
///
/// # Errors
///
/// If the secret is too short, or there is no suitable crypto provider.
pub fn server_config(secrets: &[Vec<u8>]) -> Result<ServerConfig, Error> {
    let (key, verifier) = own_key_and_verifier(secrets)?;
    Ok(ServerConfig::builder_with_provider(provider()?)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(key))))
}

pub(super) fn client_config(secrets: &[Vec<u8>]) -> Result<ClientConfig, Error> {
    let (key, verifier) = own_key_and_verifier(secrets)?;
    let mut config = ClientConfig::builder_with_provider(provider()?)
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(key)));
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Returns the algorithms, with P-384 as the last key exchange. `rustls` prefers it, but it takes
/// most of the time of a handshake, and all clients of a member reconnect together.
pub(super) fn provider() -> Result<Arc<CryptoProvider>, Error> {
    let mut provider = quorate_streams::crypto_provider()?;
    Arc::make_mut(&mut provider)
        .kx_groups
        .sort_by_key(|group| group.name() == NamedGroup::secp384r1);
    Ok(provider)
}

fn own_key_and_verifier(secrets: &[Vec<u8>]) -> Result<(Arc<CertifiedKey>, Arc<KnownKeys>), Error> {
    let keys = secrets.iter().map(|secret| certified_key(secret)).collect::<Result<Vec<_>, _>>()?;
    let public = keys.iter().flat_map(|key| key.cert.clone()).collect();
    let algorithms = provider()?.signature_verification_algorithms;
    let own = keys.into_iter().next().ok_or(Error::NoCertificatesPresented)?;
    Ok((Arc::new(own), Arc::new(KnownKeys { public, algorithms })))
}

fn certified_key(secret: &[u8]) -> Result<CertifiedKey, Error> {
    let key = derive_key(secret, KeyPurpose::Clients).map_err(Error::General)?;
    let provider = provider()?;
    let unsupported = || Error::General("a secret needs a crypto provider with Ed25519".into());
    let key = provider.key_provider.load_private_key(PrivateKeyDer::Pkcs8(key));
    let key = key.map_err(|_| unsupported())?;
    let public = key.public_key().ok_or_else(unsupported)?.to_vec();
    Ok(CertifiedKey::new(vec![public.into()], key))
}

/// Accepts some public keys.
#[derive(Debug)]
struct KnownKeys {
    public: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

type Signed = Result<HandshakeSignatureValid, Error>;

impl KnownKeys {
    fn check(&self, key: &[u8]) -> Result<(), Error> {
        let other = CertificateError::ApplicationVerificationFailure;
        if self.public.iter().any(|known| known[..] == *key) { Ok(()) } else { Err(other.into()) }
    }

    fn verify(&self, message: &[u8], key: &[u8], signature: &DigitallySignedStruct) -> Signed {
        self.check(key)?;
        let key = key.into();
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }
}

impl ServerCertVerifier for KnownKeys {
    fn verify_server_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(key).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Signed {
        Err(rustls::PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Signed {
        self.verify(message, key, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for KnownKeys {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(key).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Signed {
        Err(rustls::PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Signed {
        self.verify(message, key, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients and members of different versions must derive the same key. The value is from
    /// OpenSSL.
    #[test]
    fn the_key_of_a_secret_never_changes() {
        let key = certified_key(b"0123456789abcdef0123456789abcdef").unwrap();
        let public: String = key.cert[0].iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            public,
            "302a300506032b6570032100\
             ba45f95ffc8d7a583aed28516c2edaef078264d83eeaf86c237881c228bfd388"
        );
    }
}
