//! Verification of the certificates that etcd accepts, for `rustls`.
//!
//! `rustls` follows the rules of the public web, and [`Trust`] those of Go. It checks the dates,
//! usages and constraints of trusted authorities, too, and also accepts:
//!
//! - a certificate that is itself trusted, or that is marked as an authority (`CA:TRUE`);
//! - certificates of X.509 version 1;
//! - revocation lists of version 1, or without `nextUpdate`;
//! - a bundle of authorities in which some cannot be read.
//!
//! [`TokenKey`] signs tokens with keys in the same formats.

#![warn(missing_debug_implementations)]

mod certificate;
mod chain;
mod names;
mod token_key;
mod trust;

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};

pub use certificate::{Certificate, certified_key, read_bundle};
pub use token_key::TokenKey;
pub use trust::Trust;

/// Returns the algorithms of `ring`. None of them is post-quantum, and P-521 is missing.
#[expect(deprecated, reason = "what rustls advises builds a large library of C")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
