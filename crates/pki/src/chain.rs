//! Verifies the chain of a certificate that `webpki` refuses for its form alone.
//!
//! The rules are those of RFC 5280, section 6.1. Chains with name constraints or unknown critical
//! extensions are refused, because those are not evaluated here.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::ParsedExtension;

use crate::Certificate;

/// The side of a connection for which a certificate is presented.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Usage {
    Server,
    Client,
}

/// The conditions of one verification.
pub(crate) struct Chain<'a> {
    pub(crate) authorities: &'a [CertificateDer<'a>],
    pub(crate) intermediates: &'a [CertificateDer<'a>],
    pub(crate) algorithms: &'a [&'a dyn SignatureVerificationAlgorithm],
    pub(crate) usage: Usage,
    pub(crate) now: UnixTime,
}

impl<'a> Chain<'a> {
    /// Follows the issuers of a certificate up to a trusted one.
    pub(crate) fn verify(&self, mut der: &'a CertificateDer<'a>) -> Result<(), CertificateError> {
        for authorities_below in 0..LENGTH_MAX {
            let certificate = Certificate::parse(der)?;
            self.check(&certificate)?;
            if self.authorities.contains(der) {
                return Ok(());
            }
            let presented = self.intermediates.iter().take(LENGTH_MAX as usize);
            let candidates = self.authorities.iter().chain(presented);
            let issuers =
                candidates.filter(|it| self.has_issued(it, &certificate, authorities_below));
            // A bundle may have an expired authority beside its renewal.
            let issuer = issuers
                .min_by_key(|it| Certificate::parse(it).and_then(|it| self.check(&it)).is_err());
            der = issuer.ok_or(CertificateError::UnknownIssuer)?;
        }
        Err(CertificateError::UnknownIssuer)
    }

    /// Checks what must hold for every certificate of a chain.
    fn check(&self, certificate: &Certificate<'_>) -> Result<(), CertificateError> {
        let now = i64::try_from(self.now.as_secs()).unwrap_or(i64::MAX);
        let validity = certificate.fields.validity();
        if now < validity.not_before.timestamp() {
            return Err(CertificateError::NotValidYet);
        }
        if now > validity.not_after.timestamp() {
            return Err(CertificateError::Expired);
        }
        for extension in certificate.fields.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::ExtendedKeyUsage(usages) => {
                    let is_named = match self.usage {
                        Usage::Server => usages.server_auth,
                        Usage::Client => usages.client_auth,
                    };
                    if !is_named && !usages.any {
                        return Err(CertificateError::InvalidPurpose);
                    }
                }
                ParsedExtension::BasicConstraints(_)
                | ParsedExtension::KeyUsage(_)
                | ParsedExtension::SubjectAlternativeName(_) => {}
                ParsedExtension::ParseError { .. } => return Err(CertificateError::BadEncoding),
                other
                    if extension.critical
                        || matches!(other, ParsedExtension::NameConstraints(_)) =>
                {
                    return Err(CertificateError::UnhandledCriticalExtension);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns whether `der` may issue certificates, and has signed `subject`.
    fn has_issued(
        &self,
        der: &CertificateDer<'_>,
        subject: &Certificate<'_>,
        authorities_below: u32,
    ) -> bool {
        let Ok(issuer) = Certificate::parse(der) else { return false };
        let is_authority = match issuer.fields.basic_constraints() {
            Ok(Some(it)) => {
                it.value.ca
                    && it.value.path_len_constraint.is_none_or(|max| authorities_below <= max)
            }
            // Version 1 cannot say what it is. Only the operator can make it an authority.
            Ok(None) => issuer.may_be_root() && self.authorities.contains(der),
            Err(_) => false,
        };
        let usage = issuer.fields.key_usage();
        let may_sign = usage.is_ok_and(|usage| usage.is_none_or(|it| it.value.key_cert_sign()));
        let signed = subject.fields.tbs_certificate.as_ref();
        is_authority
            && may_sign
            && issuer.fields.subject().as_raw() == subject.fields.issuer().as_raw()
            && has_signed(&issuer, self.algorithms, signed, &subject.fields.signature_value.data)
    }
}

/// Returns whether the key of `signer` has signed `message` with one of `algorithms`.
pub(crate) fn has_signed(
    signer: &Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = signer.public_key();
    let Ok(key) = RawPublicKeyEntity::try_from(&key) else { return false };
    algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
}

/// The most certificates in a chain. It limits the signatures that a peer can have checked.
const LENGTH_MAX: u32 = 6;
