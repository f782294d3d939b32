//! The content of certificates.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, Error, InconsistentKeys};
use tracing::warn;
use x509_parser::asn1_rs::Any;
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};

use crate::names;

/// A certificate of any version of X.509: parsed, but not verified.
#[derive(Debug)]
pub struct Certificate<'a> {
    pub(crate) der: &'a CertificateDer<'a>,
    pub(crate) fields: X509Certificate<'a>,
}

impl<'a> Certificate<'a> {
    /// Parses a certificate.
    ///
    /// # Errors
    ///
    /// [`CertificateError::BadEncoding`].
    pub fn parse(der: &'a CertificateDer<'a>) -> Result<Self, CertificateError> {
        match X509Certificate::from_der(der) {
            Ok(([], fields)) => Ok(Self { der, fields }),
            _ => Err(CertificateError::BadEncoding),
        }
    }

    /// Returns the last common name of the subject, which is the one that Go uses.
    pub fn common_name(&self) -> Option<&str> {
        str::from_utf8(self.fields.subject().iter_common_name().last()?.as_slice()).ok()
    }

    /// Returns whether the certificate is for a host name or an IP address.
    pub fn names_host(&self, host: &str) -> bool {
        self.names().any(|name| names::is_for_host(name, host))
    }

    /// Returns whether the certificate names any host.
    pub fn has_hosts(&self) -> bool {
        self.names().any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_)))
    }

    /// Returns the URIs among the subject alternative names.
    pub fn uris(&self) -> impl Iterator<Item = &str> {
        self.names().filter_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        })
    }

    /// Returns when the certificate expires.
    pub fn expiry(&self) -> Option<SystemTime> {
        let seconds = u64::try_from(self.fields.validity().not_after.timestamp()).ok()?;
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
    }

    /// Returns the encoded identifier of the algorithm that the issuer has signed with.
    pub(crate) fn signature_algorithm(&self) -> Option<&'a [u8]> {
        let (_, whole) = Any::from_der(self.der).ok()?;
        let (rest, _signed) = Any::from_der(whole.data).ok()?;
        Some(Any::from_der(rest).ok()?.1.data)
    }

    pub(crate) fn public_key(&self) -> SubjectPublicKeyInfoDer<'_> {
        self.fields.public_key().raw.into()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &GeneralName<'a>> {
        let names = self.fields.subject_alternative_name().ok().flatten();
        names.into_iter().flat_map(|names| &names.value.general_names)
    }
}

/// Returns the certificates of a PEM text. Damaged sections are skipped with a warning.
pub fn read_bundle(text: &[u8]) -> Vec<CertificateDer<'static>> {
    let text = String::from_utf8_lossy(text);
    let mut certificates = Vec::new();
    for (index, section) in text.split(BEGIN).skip(1).enumerate() {
        match CertificateDer::from_pem_slice(format!("{BEGIN}{section}").as_bytes()) {
            Ok(certificate) => certificates.push(certificate),
            Err(error) => warn!(number = index + 1, %error, "skipped an unreadable authority"),
        }
    }
    certificates
}

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";

/// Combines a chain of certificates with the key of the first one, for a server or a client.
///
/// # Errors
///
/// Fails if the key is of an unsupported kind, or does not belong to the certificate.
pub fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<SingleCertAndKey>, Error> {
    let unsupported = |_| Error::General(format!("unsupported private key: {SUPPORTED_KEYS}"));
    let key = crate::crypto_provider()?.key_provider.load_private_key(key).map_err(unsupported)?;
    let own = Certificate::parse(chain.first().ok_or(Error::NoCertificatesPresented)?)?;
    if key.public_key().is_some_and(|public| public != own.public_key()) {
        return Err(InconsistentKeys::KeyMismatch.into());
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

pub(crate) const SUPPORTED_KEYS: &str =
    "use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519, and SHA-256 or a longer hash";
