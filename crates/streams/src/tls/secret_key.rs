//! The keys that are derived from a shared secret. All versions must derive the same ones.

use ring::hkdf::{HKDF_SHA256, Salt};
use rustls::pki_types::PrivatePkcs8KeyDer;

use super::secret::check_secret;

/// What a derived key is used for. The key of one purpose reveals nothing of the other.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum KeyPurpose {
    /// The authority that signs the certificates of members.
    MemberAuthority,
    /// The key that remote clients and their members prove to each other.
    Clients,
}

impl KeyPurpose {
    fn label(self) -> &'static [u8] {
        match self {
            Self::MemberAuthority => b"authority of members, version 1",
            Self::Clients => b"key of clients, version 1",
        }
    }
}

/// Derives an Ed25519 key from a secret, with HKDF-SHA-256.
///
/// # Errors
///
/// Why the secret cannot be used. The message does not contain the secret.
pub fn derive_key(
    secret: &[u8],
    purpose: KeyPurpose,
) -> Result<PrivatePkcs8KeyDer<'static>, String> {
    check_secret(secret)
        .map_err(|(found, expected)| format!("found {found}, expected {expected}"))?;
    let mut key = [ED25519_KEY_HEAD, &[0; 32]].concat();
    Salt::new(HKDF_SHA256, b"quorate")
        .extract(secret)
        .expand(&[purpose.label()], HKDF_SHA256)
        .and_then(|material| material.fill(&mut key[ED25519_KEY_HEAD.len()..]))
        .expect("HKDF-SHA-256 yields 32 bytes");
    Ok(key.into())
}

/// The bytes before the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410, section 7).
const ED25519_KEY_HEAD: &[u8] = &[
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];
