//! Chooses the cryptography of TLS, for all crates of Quorate.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, Error};

/// Returns the provider that a feature names, or else that of the process. It supports TLS 1.3.
/// Applications must not use it.
///
/// It never installs a provider, because a process can do that only once.
///
/// # Errors
///
/// [`Error::General`] if there is no such provider.
pub fn crypto_provider() -> Result<Arc<CryptoProvider>, Error> {
    if let Some(provider) = BUILT_IN.first() {
        return Ok(Arc::new(provider()));
    }
    let provider =
        CryptoProvider::get_default().ok_or_else(|| Error::General(NO_PROVIDER.into()))?;
    ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|_| Error::General("the crypto provider of the process lacks TLS 1.3".into()))?;
    Ok(provider.clone())
}

/// `ring` comes last, because default features select it.
const BUILT_IN: &[fn() -> CryptoProvider] = &[
    #[cfg(feature = "aws-lc-rs")]
    rustls::crypto::aws_lc_rs::default_provider,
    #[cfg(feature = "ring")]
    #[expect(deprecated, reason = "the application has chosen it")]
    rustls::crypto::ring::default_provider,
];

const NO_PROVIDER: &str = "the process has no crypto provider: call rustls's \
    `CryptoProvider::install_default` first, or enable Quorate's feature `tls` or `tls-aws-lc-rs`";
