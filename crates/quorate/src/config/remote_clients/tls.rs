//! The member's side of TLS with remote clients.

use std::sync::Arc;

use quorate_client::remote::secret;
use quorate_pki::server::{ServerFiles, ServerTls};
use quorate_streams::tls::{PemTexts, ReloadedTls, TlsFileError, weakness};
use quorate_transport::tcp::{Pem, Security};
use rustls::RootCertStore;

use super::{ClientProof, RemoteClients};
use crate::config::credentials::validate_secret;
use crate::config::{Network, wrong};
use crate::error::ConfigError;

impl RemoteClients {
    /// Reads the files, and returns the settings of TLS.
    pub(crate) fn load_tls(
        &self,
        network: &Network,
    ) -> Result<Option<Arc<ReloadedTls<ServerTls>>>, ConfigError> {
        let loaded = match self.proof.clone() {
            ClientProof::None => return Ok(None),
            ClientProof::Secret(secrets) => {
                let settings =
                    ReloadedTls::new(Vec::new(), Vec::new(), move |_, _| with_secret(&secrets));
                settings.reload().map(|()| settings)
            }
            ClientProof::Tls { certificate, key, authority } => {
                let both = authority.clone().zip(match network {
                    Network::Tcp(Security::Tls(tls)) => Some(tls.config().authorities.clone()),
                    _ => None,
                });
                let revocations = self.revocations.clone();
                let files = ServerFiles {
                    certificate,
                    key,
                    authority,
                    revocations,
                    admits_anonymous: true,
                    ..ServerFiles::default()
                };
                files.load(move |texts| {
                    let Some((clients, members)) = &both else { return Ok(()) };
                    check_apart(texts.text(clients), members)
                        .map_err(|it| TlsFileError::new(clients, it))
                })
            }
        };
        loaded.map(Some).map_err(|error| invalid(error, "usable credentials"))
    }

    pub(crate) fn warn_of_weak_secret(&self) {
        if let ClientProof::Secret(secrets) = &self.proof
            && let Some(weakness) = secrets.iter().find_map(|it| weakness(it))
        {
            tracing::warn!(
                "the secret of remote clients is easy to guess, because {weakness}: use the output \
                 of `openssl rand -hex 32`"
            );
        }
    }

    /// Checks the credentials of clients at a port with those of `members`.
    pub(super) fn check_beside(&self, members: &Security) -> Result<(), ConfigError> {
        if let ClientProof::Secret(secrets) = &self.proof {
            secrets.iter().try_for_each(|it| validate_secret("remote_clients", it))?;
        }
        let has_authority = matches!(self.proof, ClientProof::Tls { authority: Some(_), .. });
        if self.revocations.is_some() && !has_authority {
            return Err(invalid("revocation lists", "an authority for clients beside them"));
        }
        self.check_apart_from(members)
    }

    /// Refuses credentials with which a client could become a member.
    fn check_apart_from(&self, members: &Security) -> Result<(), ConfigError> {
        match (&self.proof, members) {
            (ClientProof::Secret(secrets), Security::SharedSecret(members))
                if members.accepted().iter().chain([members]).any(|of_members| {
                    secrets.iter().any(|it| it.trim_ascii() == of_members.as_bytes().trim_ascii())
                }) =>
            {
                Err(invalid("the secret of the members", "another secret for clients"))
            }
            (ClientProof::Tls { authority: Some(authority), .. }, Security::Tls(members)) => {
                check_apart(&read(authority)?, &members.config().authorities)
            }
            _ => Ok(()),
        }
    }
}

fn check_apart(clients: &[u8], members: &Pem) -> Result<(), ConfigError> {
    let clients = quorate_pki::read_bundle(clients);
    let members = roots(members)?;
    // A certificate contains the names of its subject and its issuer, and its key.
    let is_named = |part: &[u8]| {
        let mut all = clients.iter().flat_map(|der| der.windows(part.len().max(1)));
        all.any(|window| window == part)
    };
    let mut members = members.roots.iter();
    if members.any(|it| is_named(&it.subject) || is_named(&it.subject_public_key_info)) {
        let found = "an authority that admits members, or is signed or named like one";
        return Err(invalid(found, "a separate authority for clients"));
    }
    Ok(())
}

fn with_secret(secrets: &[Vec<u8>]) -> Result<ServerTls, TlsFileError> {
    let mut config =
        secret::server_config(secrets).map_err(|it| TlsFileError::new("the secret", it))?;
    // Each connection proves its credentials again.
    config.send_tls13_tickets = 0;
    Ok(ServerTls { config: Arc::new(config), expiry: None })
}

fn roots(authorities: &Pem) -> Result<RootCertStore, ConfigError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(quorate_pki::read_bundle(&read(authorities)?));
    Ok(roots)
}

fn read(pem: &Pem) -> Result<Vec<u8>, ConfigError> {
    let texts = PemTexts::read(std::slice::from_ref(pem));
    Ok(texts.map_err(|error| invalid(error, "a readable file"))?.text(pem).to_vec())
}

fn invalid(found: impl ToString, expected: &str) -> ConfigError {
    wrong("remote_clients", found.to_string(), expected.to_owned())
}
