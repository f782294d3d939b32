//! Certificates that members generate from a shared secret.
//!
//! The key of an authority is derived from the secret. It is the same on every member, and each
//! member signs its own certificate with it. So a valid certificate proves knowledge of the secret,
//! and nothing has to be created, stored or renewed by hand.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use quorate_streams::tls::{KeyPurpose, NEWLINE_HINT, derive_key, ends_with_newline, weakness};
use quorate_types::{ClusterId, MemberId};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer as Signer,
    KeyPair, KeyUsagePurpose, PKCS_ED25519, SanType, date_time_ymd,
};
use rustls::pki_types::PrivateKeyDer;
use tracing::warn;

use super::credentials::{Credentials, PemParts};
use super::name::member_uri;
use crate::TransportError;

/// A secret that the members of a cluster share: at least 16 bytes of a random generator, such as
/// the output of `openssl rand -hex 32`. Anyone with the secret can join the cluster, and read and
/// write everything. After one connection, a caller can test guesses offline.
///
/// The cluster token is not a secret: it appears in logs, in error messages and in the
/// documentation that it was copied from. A member logs a warning when it is opened with a secret
/// that is easy to guess.
#[derive(Clone, PartialEq, Eq)]
pub struct SharedSecret(SecretPair);

#[derive(Clone, PartialEq, Eq)]
struct SecretPair {
    own: Vec<u8>,
    /// A further one that peers may use.
    accepted: Option<Vec<u8>>,
}

impl SharedSecret {
    /// Creates a secret from these bytes. Short ones are refused when a member is opened.
    pub fn new(secret: impl Into<Vec<u8>>) -> Self {
        Self(SecretPair { own: secret.into(), accepted: None })
    }

    pub(in crate::tcp) fn accept(&mut self, further: Vec<u8>) {
        self.0.accepted = Some(further);
    }

    /// Returns the client secret of replicas without data. It does not reveal this one.
    /// Applications must not use it.
    #[doc(hidden)]
    pub fn for_replicas(&self) -> Vec<u8> {
        let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &self.0.own);
        ring::hmac::sign(&key, b"clients among replicas, version 1").as_ref().to_vec()
    }

    /// Returns the secret, for comparing it with that of clients. Applications must not use it.
    #[doc(hidden)]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0.own
    }

    /// Returns the further secret that peers may use. Applications must not use it.
    #[doc(hidden)]
    pub fn accepted(&self) -> Option<Self> {
        self.0.accepted.clone().map(Self::new)
    }

    /// Returns the key of the authority that all members share.
    fn authority_key(&self) -> Result<KeyPair, String> {
        let key = derive_key(&self.0.own, KeyPurpose::MemberAuthority)?;
        KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ED25519)
            .map_err(|error| error.to_string())
    }
}

impl fmt::Debug for SharedSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharedSecret of {} bytes", self.0.own.len())
    }
}

/// Generates the certificates of one member.
pub(in crate::tcp) struct Issuer {
    secret: SharedSecret,
    /// The member that the certificates name; `None` for a caller without ids.
    member: Option<(ClusterId, MemberId)>,
    issued: Mutex<IssuedCert>,
}

struct IssuedCert {
    at: SystemTime,
    credentials: Arc<Credentials>,
}

impl Issuer {
    pub(in crate::tcp) fn new(
        secret: SharedSecret,
        member: Option<(ClusterId, MemberId)>,
    ) -> Result<Self, TransportError> {
        let issued = Mutex::new(issue(&secret, member)?);
        if let (Some((_, member)), Some(weakness)) = (member, weakness(&secret.0.own)) {
            warn!(
                %member,
                "the shared secret is easy to guess, because {weakness}: an attacker could join \
                 the cluster, and read and write everything; change it to the output of \
                 `openssl rand -hex 32`"
            );
        }
        if member.is_some() && ends_with_newline(&secret.0.own) {
            warn!("the shared secret {NEWLINE_HINT}: all members need the same bytes");
        }
        Ok(Self { secret, member, issued })
    }

    /// Returns a current certificate. A new one is generated once a day, and also if the clock was
    /// set back.
    pub(super) fn current(&self) -> Result<Arc<Credentials>, TransportError> {
        let mut issued = self.issued.lock();
        if !issued.at.elapsed().is_ok_and(|age| age < RENEWAL_INTERVAL) {
            *issued = issue(&self.secret, self.member)?;
        }
        Ok(issued.credentials.clone())
    }
}

fn issue(
    secret: &SharedSecret,
    member: Option<(ClusterId, MemberId)>,
) -> Result<IssuedCert, TransportError> {
    let at = SystemTime::now();
    let credentials = secret
        .authority_key()
        .and_then(|key| {
            let accepted = secret.accepted().map(|further| further.authority_key()).transpose()?;
            certify(key, accepted, member, at).map_err(|error| error.to_string())
        })
        .and_then(|parts| Credentials::new(parts, Vec::new()))
        .map_err(|detail| TransportError::InvalidTls {
            what: "the shared secret".to_owned(),
            detail,
        })?;
    Ok(IssuedCert { at, credentials: Arc::new(credentials) })
}

fn authority_of(key: &KeyPair) -> CertificateParams {
    let mut authority = CertificateParams::default();
    // The name distinguishes authorities of different secrets, and reveals nothing of the secret.
    let name: String = key.public_key_raw().iter().map(|byte| format!("{byte:02x}")).collect();
    authority.distinguished_name.push(DnType::CommonName, name);
    authority.not_before = date_time_ymd(1970, 1, 1);
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    authority
}

fn certify(
    key: KeyPair,
    accepted: Option<KeyPair>,
    member: Option<(ClusterId, MemberId)>,
    now: SystemTime,
) -> Result<PemParts, Box<dyn std::error::Error>> {
    let mut authorities = Vec::new();
    for key in accepted.iter().chain([&key]) {
        authorities.push(authority_of(key).self_signed(key)?.der().clone());
    }
    let signer = Signer::new(authority_of(&key), key);
    let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let now = date_time_ymd(1970, 1, 1) + since_epoch;
    let mut own = CertificateParams::default();
    own.not_before = now - CLOCK_DIFFERENCE_MAX;
    own.not_after = now + RENEWAL_INTERVAL + CLOCK_DIFFERENCE_MAX;
    own.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    own.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    if let Some((cluster, member)) = member {
        own.subject_alt_names = vec![SanType::URI(member_uri(cluster, member).try_into()?)];
    }
    let key = KeyPair::generate_for(&PKCS_ED25519)?;
    let chain = vec![own.signed_by(&key, &signer)?.der().clone()];
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    Ok(PemParts { trust: quorate_pki::Trust::new(authorities)?, chain, key, as_client: None })
}

/// How long a certificate is used. A stolen one expires soon, and does not contain the secret.
const RENEWAL_INTERVAL: Duration = Duration::from_hours(24);

/// The largest tolerated difference between the clocks of two members. Members need the correct
/// time for nothing else.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(7 * 86_400);

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Members of different versions must derive the same keys. The values are from OpenSSL.
    #[test]
    fn what_a_secret_yields_never_changes() {
        let secret = SharedSecret::new("0123456789abcdef0123456789abcdef");
        assert_eq!(
            hex(secret.authority_key().unwrap().public_key_raw()),
            "32455208074fc0754a3bfd963256b48f9b9e9c6218ce7c5e16c314618f7a6a05"
        );
        assert_eq!(
            hex(&secret.for_replicas()),
            "19d55984e4eb5833a610ffac501719041f460bfa885d390613eaaaa4d18c8426"
        );
    }
}
