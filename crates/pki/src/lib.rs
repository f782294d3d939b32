//! Part of Quorate: verification of certificates, as in etcd. Applications use the crate `quorate`.
//!
//! Verification of the certificates that etcd accepts, for `rustls`.
//!
//! `rustls` follows the rules of the public web, and `Trust` those of Go. It checks the dates,
//! usages and constraints of trusted authorities, too, and also accepts:
//!
//! - a certificate that is itself trusted, or that is marked as an authority (`CA:TRUE`);
//! - certificates of X.509 version 1;
//! - revocation lists of version 1, or without `nextUpdate`;
//! - a bundle of authorities in which some cannot be read.
//!
//! `TokenKey` signs tokens with keys in the same formats.

#![warn(missing_debug_implementations)]

mod certificate;
mod chain;
mod names;
pub mod server;
mod token_key;
mod trust;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub use certificate::{Certificate, certified_key, read_bundle};
pub use quorate_streams::crypto_provider;
pub use token_key::TokenKey;
pub use trust::Trust;

/// Returns the algorithms that Quorate uses for TLS. By default they are those of `ring`: none of
/// them is post-quantum, and P-521 is missing.
///
/// # Panics
///
/// If no feature selects a provider, and the process has installed none.
pub fn provider() -> Arc<CryptoProvider> {
    crypto_provider().expect("a feature or the process has selected a provider")
}
