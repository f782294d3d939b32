//! Credentials for the etcd that holds a discovery token.

use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_pki::server::Pem;
use quorate_pki::{Trust, certified_key, crypto_provider, read_bundle};
use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;

use crate::grpc::SetupError;

/// Credentials for the etcd of [`Discovery::token`](crate::Discovery::token). Files are PEM.
///
/// ```
/// use quorate_discovery::{Credentials, Discovery};
/// let credentials = Credentials::default().trusting("ca.pem").user("bootstrap", "secret");
/// let discovery = Discovery::token("t", ["https://etcd.example:2379"]).credentials(credentials);
/// assert!(!format!("{discovery:?}").contains("secret"));
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    authorities: Option<PathBuf>,
    certificate: Option<(PathBuf, PathBuf)>,
    pub(crate) user: Option<(String, String)>,
}

impl Credentials {
    /// Trusts the authorities in a file instead of those of the machine.
    #[must_use]
    pub fn trusting(self, authorities: impl Into<PathBuf>) -> Self {
        Self { authorities: Some(authorities.into()), ..self }
    }

    /// Presents a client certificate.
    #[must_use]
    pub fn certificate(self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { certificate: Some((certificate.into(), key.into())), ..self }
    }

    /// Authenticates as a user of that etcd.
    #[must_use]
    pub fn user(self, name: impl Into<String>, password: impl Into<String>) -> Self {
        Self { user: Some((name.into(), password.into())), ..self }
    }

    /// Reads the files, and returns the settings of TLS for gRPC.
    pub(crate) fn tls(&self) -> Result<ClientConfig, SetupError> {
        // The name may be the key itself.
        let shown = |file: &Path| Pem::from(file).to_string().into();
        let read =
            |file: &Path| std::fs::read(file).map_err(|it| SetupError::Read(shown(file), it));
        let provider = crypto_provider().map_err(|error| invalid("TLS", error))?;
        let verifier: Arc<dyn ServerCertVerifier> = match &self.authorities {
            Some(file) => {
                let trust = Trust::new(read_bundle(&read(file)?));
                Arc::new(trust.map_err(|error| invalid(file.display(), error))?)
            }
            None => {
                let trust = rustls_platform_verifier::Verifier::new(provider.clone());
                Arc::new(trust.map_err(|error| invalid("the machine's authorities", error))?)
            }
        };
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider supports them")
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match &self.certificate {
            Some((certificate, key)) => {
                let key = PrivateKeyDer::from_pem_slice(&read(key)?)
                    .map_err(|_| invalid(key.display(), "it contains no private key in PEM"))?;
                let own = certified_key(read_bundle(&read(certificate)?), key);
                config.with_client_cert_resolver(
                    own.map_err(|it| invalid(certificate.display(), it))?,
                )
            }
            None => config.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }
}

fn invalid(what: impl Display, cause: impl Display) -> SetupError {
    SetupError::Unusable(format!("{what}: {cause}"))
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}
