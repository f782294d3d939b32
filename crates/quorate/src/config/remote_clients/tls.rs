//! The member's side of TLS with remote clients.

use std::sync::Arc;

use quorate_client::remote::secret;
use quorate_transport::tcp::{Pem, Security, SharedSecret};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};

use super::{ClientProof, RemoteClients};
use crate::config::wrong;
use crate::error::ConfigError;

impl RemoteClients {
    /// Reads the files, and returns the settings of TLS.
    pub(crate) fn server_config(&self) -> Result<Option<Arc<ServerConfig>>, ConfigError> {
        let mut config = match &self.proof {
            ClientProof::None => return Ok(None),
            ClientProof::Secret(secret) if secret.len() < secret::SECRET_SIZE_MIN => {
                return Err(invalid(format!("{} bytes", secret.len()), "a secret of at least 16"));
            }
            ClientProof::Secret(secret) => secret::server_config(secret)
                .map_err(|error| invalid(error, "a crypto provider"))?,
            ClientProof::Tls { certificate, key, authority } => {
                with_certificate(certificate, key, authority.as_ref())?
            }
        };
        // Each connection proves its credentials again.
        config.send_tls13_tickets = 0;
        Ok(Some(Arc::new(config)))
    }

    /// Refuses credentials with which a client could become a member.
    pub(super) fn check_apart_from(&self, members: &Security) -> Result<(), ConfigError> {
        match (&self.proof, members) {
            (ClientProof::Secret(secret), Security::SharedSecret(members))
                if SharedSecret::new(secret.clone()) == *members =>
            {
                Err(invalid("the secret of the members", "another secret for clients"))
            }
            (ClientProof::Tls { authority: Some(authority), .. }, Security::Tls(members)) => {
                let clients = quorate_pki::read_bundle(&read(authority)?);
                let members = roots(&members.config().authorities)?;
                // A certificate contains the names of its subject and its issuer, and its key.
                let is_named = |part: &[u8]| {
                    let mut all = clients.iter().flat_map(|der| der.windows(part.len().max(1)));
                    all.any(|window| window == part)
                };
                let mut members = members.roots.iter();
                if members.any(|it| is_named(&it.subject) || is_named(&it.subject_public_key_info))
                {
                    let found = "an authority that admits members, or is signed or named like one";
                    return Err(invalid(found, "a separate authority for clients"));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

fn with_certificate(
    certificate: &Pem,
    key: &Pem,
    authority: Option<&Pem>,
) -> Result<ServerConfig, ConfigError> {
    let provider =
        quorate_pki::crypto_provider().map_err(|error| invalid(error, "a crypto provider"))?;
    let verifier = match authority {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(authority) => {
            WebPkiClientVerifier::builder_with_provider(roots(authority)?.into(), provider.clone())
                .allow_unauthenticated()
                .build()
                .map_err(|error| invalid(error, "an authority in PEM"))?
        }
    };
    let chain = quorate_pki::read_bundle(&read(certificate)?);
    let key = PrivateKeyDer::from_pem_slice(&read(key)?)
        .map_err(|error| invalid(error, "a private key in PEM"))?;
    let key = quorate_pki::certified_key(chain, key)
        .map_err(|error| invalid(error, "a certificate in PEM and its key"))?;
    Ok(ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider has TLS 1.3")
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(key))
}

fn roots(authorities: &Pem) -> Result<RootCertStore, ConfigError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(quorate_pki::read_bundle(&read(authorities)?));
    Ok(roots)
}

fn read(pem: &Pem) -> Result<Vec<u8>, ConfigError> {
    match pem {
        Pem::Text(text) => Ok(text.clone()),
        Pem::File(path) => std::fs::read(path)
            .map_err(|error| invalid(format!("{pem}: {error}"), "a readable file")),
    }
}

fn invalid(found: impl ToString, expected: &str) -> ConfigError {
    wrong("remote_clients", found.to_string(), expected.to_owned())
}
