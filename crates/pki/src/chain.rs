//! Finds and verifies the chain of a certificate.
//!
//! The rules are those of RFC 5280, section 6.1, as Go applies them: a trusted certificate is
//! checked like every other one of the chain. `webpki` checks only its name and key.

use std::collections::HashSet;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, DistinguishedName};
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{ParsedExtension, X509Extension, X509Version};

use crate::{Certificate, names};

/// The side of a connection for which a certificate is presented.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CertUsage {
    Server,
    Client,
}

/// One verification.
pub(crate) struct ChainSearch<'a> {
    pub(crate) authorities: &'a [CertificateDer<'a>],
    /// The subject of each authority.
    pub(crate) subjects: &'a [DistinguishedName],
    pub(crate) intermediates: &'a [Certificate<'a>],
    pub(crate) algorithms: &'a [&'a dyn SignatureVerificationAlgorithm],
    pub(crate) usage: CertUsage,
    pub(crate) now: UnixTime,
}

impl ChainSearch<'_> {
    /// Accepts a certificate that is trusted, or has a valid chain up to a trusted one.
    pub(crate) fn verify(&self, certificate: &Certificate<'_>) -> Result<(), CertificateError> {
        self.check(certificate)?;
        if self.authorities.contains(certificate.der) {
            return Ok(());
        }
        let mut issuers_left = ISSUERS_MAX;
        self.extend(&[certificate], &mut issuers_left)
    }

    /// Tries each issuer of the last certificate of `chain`. There can be several: a renewed
    /// authority beside the expired one, or one that two others have signed.
    fn extend(
        &self,
        chain: &[&Certificate<'_>],
        issuers_left: &mut u32,
    ) -> Result<(), CertificateError> {
        let last = chain.last().expect("a chain begins with the certificate of the peer");
        let name = last.fields.issuer().as_raw();
        let named = self.authorities.iter().zip(self.subjects).filter(|it| it.1.as_ref() == name);
        let trusted: Vec<_> = named.filter_map(|(der, _)| Certificate::parse(der).ok()).collect();
        let presented = self.intermediates.iter().filter(|it| it.fields.subject().as_raw() == name);
        let issuers = trusted.iter().map(|it| (it, true)).chain(presented.map(|it| (it, false)));
        let mut refusal = CertificateError::UnknownIssuer;
        for (issuer, is_trusted) in issuers {
            if *issuers_left == 0 {
                break;
            }
            let is_cycle = chain.iter().any(|it| it.der == issuer.der);
            if is_cycle || !may_issue(issuer, is_trusted, chain.len() - 1) {
                continue;
            }
            *issuers_left -= 1;
            let mut longer = chain.to_vec();
            longer.push(issuer);
            let verified = self.check_signature(last, issuer).and_then(|()| match is_trusted {
                true => self.check_issuers(&longer),
                false => self.extend(&longer, issuers_left),
            });
            match verified {
                Ok(()) => return Ok(()),
                Err(CertificateError::UnknownIssuer) => {}
                Err(cause) => refusal = cause,
            }
        }
        Err(refusal)
    }

    /// Reports a wrong signature as an unknown issuer. It usually means that another authority with
    /// the same name has signed: operators give a new authority the name of the old one.
    fn check_signature(
        &self,
        subject: &Certificate<'_>,
        issuer: &Certificate<'_>,
    ) -> Result<(), CertificateError> {
        let id = subject.signature_algorithm().ok_or(CertificateError::BadEncoding)?;
        let mut algorithms = self.algorithms.to_vec();
        algorithms.retain(|it| it.signature_alg_id().as_ref() == id);
        if algorithms.is_empty() {
            return Err(CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: id.to_vec(),
                supported_algorithms: Vec::new(),
            });
        }
        let signed = subject.fields.tbs_certificate.as_ref();
        let is_signed =
            has_signed(issuer, &algorithms, signed, &subject.fields.signature_value.data);
        if is_signed { Ok(()) } else { Err(CertificateError::UnknownIssuer) }
    }

    /// Checks the issuers of a chain whose signatures lead to a trusted certificate. So an unknown
    /// peer cannot have long lists of names compared.
    fn check_issuers(&self, chain: &[&Certificate<'_>]) -> Result<(), CertificateError> {
        for (index, issuer) in chain.iter().enumerate().skip(1) {
            self.check(issuer)?;
            let constraints = issuer.fields.name_constraints();
            let constraints = constraints.map_err(|_| CertificateError::BadEncoding)?;
            let names: Vec<_> = chain[..index].iter().flat_map(|it| it.names()).collect();
            if constraints.is_some_and(|it| !names::are_allowed(&names, it.value)) {
                // `rustls` has no error for name constraints, which are a critical extension.
                return Err(CertificateError::UnhandledCriticalExtension);
            }
        }
        Ok(())
    }

    /// Checks what must hold for every certificate of a chain.
    fn check(&self, certificate: &Certificate<'_>) -> Result<(), CertificateError> {
        let fields = &certificate.fields;
        let now = i64::try_from(self.now.as_secs()).unwrap_or(i64::MAX);
        if now < fields.validity().not_before.timestamp() {
            return Err(CertificateError::NotValidYet);
        }
        if now > fields.validity().not_after.timestamp() {
            return Err(CertificateError::Expired);
        }
        if fields.version().0 > X509Version::V3.0 || fields.signature != fields.signature_algorithm
        {
            return Err(CertificateError::BadEncoding);
        }
        let mut seen = HashSet::new();
        for extension in fields.extensions() {
            if fields.version() != X509Version::V3 || !seen.insert(extension.oid.as_bytes()) {
                return Err(CertificateError::BadEncoding);
            }
            if !self.check_extension(extension)? && extension.critical {
                return Err(CertificateError::UnhandledCriticalExtension);
            }
        }
        Ok(())
    }

    /// Checks an extension, and returns whether it may be critical.
    fn check_extension(&self, extension: &X509Extension<'_>) -> Result<bool, CertificateError> {
        let malformed = Err(CertificateError::BadEncoding);
        match extension.parsed_extension() {
            ParsedExtension::ExtendedKeyUsage(usages) => {
                let is_named = match self.usage {
                    CertUsage::Server => usages.server_auth,
                    CertUsage::Client => usages.client_auth,
                };
                (is_named || usages.any).then_some(true).ok_or(CertificateError::InvalidPurpose)
            }
            ParsedExtension::SubjectAlternativeName(it) => {
                if !it.general_names.iter().all(names::is_well_formed) {
                    return malformed;
                }
                Ok(it.general_names.iter().any(names::is_known))
            }
            ParsedExtension::NameConstraints(it) => {
                let bases = || names::bases(&it.permitted_subtrees, &it.excluded_subtrees);
                if bases().next().is_none() || !bases().all(names::is_well_formed_base) {
                    return malformed;
                }
                Ok(bases().all(names::is_known))
            }
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::CRLDistributionPoints(_) => Ok(true),
            ParsedExtension::ParseError { .. }
                if PARSED_BY_GO.contains(&extension.oid.to_id_string().as_str()) =>
            {
                malformed
            }
            _ => Ok(false),
        }
    }
}

/// Returns whether a certificate may issue others, with `intermediates` between it and the peer's.
fn may_issue(issuer: &Certificate<'_>, is_trusted: bool, intermediates: usize) -> bool {
    let fields = &issuer.fields;
    let is_authority = match fields.basic_constraints() {
        Ok(Some(it)) => {
            let length_max = it.value.path_len_constraint;
            it.value.ca && length_max.is_none_or(|max| intermediates <= max as usize)
        }
        // Versions before 3 cannot say what they are. Only the operator can make them authorities.
        Ok(None) => {
            is_trusted && fields.version() != X509Version::V3 && fields.subject() == fields.issuer()
        }
        Err(_) => false,
    };
    is_authority && fields.key_usage().is_ok_and(|it| it.is_none_or(|it| it.value.key_cert_sign()))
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

/// The most signatures that a peer can have checked, as in Go. It also limits a chain's length.
const ISSUERS_MAX: u32 = 100;

/// The extensions that must be well-formed even if they are not critical.
const PARSED_BY_GO: [&str; 10] = [
    "2.5.29.14",         // subject key identifier
    "2.5.29.15",         // key usage
    "2.5.29.17",         // subject alternative name
    "2.5.29.19",         // basic constraints
    "2.5.29.30",         // name constraints
    "2.5.29.31",         // distribution points of revocation lists
    "2.5.29.32",         // certificate policies
    "2.5.29.35",         // authority key identifier
    "2.5.29.37",         // extended key usage
    "1.3.6.1.5.5.7.1.1", // authority information access
];
