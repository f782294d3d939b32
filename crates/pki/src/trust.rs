//! The verifier of certificates.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_streams::Pem;
use quorate_streams::tls::{PemTexts, TlsFileError};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use tracing::warn;
use x509_parser::prelude::{CertificateRevocationList, FromDer as _, X509Name};

use crate::certificate::{Certificate, SUPPORTED_KEYS};
use crate::chain::{CertUsage, ChainSearch, has_signed};

/// Trusted authorities and revoked certificates. It verifies servers and clients, and logs each
/// refusal with the certificate, the cause and the remedy, at most once a second.
#[derive(Debug)]
pub struct Trust {
    authorities: Vec<CertificateDer<'static>>,
    /// The subject of each authority.
    subjects: Vec<DistinguishedName>,
    /// Issuers, as in [`decoded`], and serial numbers.
    revoked: BTreeSet<(String, Vec<u8>)>,
    algorithms: WebPkiSupportedAlgorithms,
    checks_server_names: bool,
    /// Whether a client must present a certificate.
    pub(crate) is_mandatory: bool,
    warned_at: Mutex<Option<Instant>>,
}

impl Trust {
    /// Trusts `authorities`. Unreadable ones are skipped with a warning.
    ///
    /// # Errors
    ///
    /// Fails if none is left.
    pub fn new(mut authorities: Vec<CertificateDer<'static>>) -> Result<Self, Error> {
        let mut subjects = Vec::new();
        authorities.retain(|authority| {
            let subject = Certificate::parse(authority)
                .map(|it| subjects.push(it.fields.subject().as_raw().to_vec().into()));
            subject.inspect_err(|error| warn!(%error, "skipped an unreadable authority")).is_ok()
        });
        if authorities.is_empty() {
            return Err(Error::General("no readable authority".to_owned()));
        }
        let algorithms = crate::crypto_provider()?.signature_verification_algorithms;
        Ok(Self {
            authorities,
            subjects,
            revoked: BTreeSet::new(),
            algorithms,
            checks_server_names: true,
            is_mandatory: true,
            warned_at: Mutex::default(),
        })
    }

    /// Refuses the certificates in revocation lists, given as PEM or DER. As in etcd, the lists are
    /// trusted because the operator provides them: their signatures and dates are not checked.
    ///
    /// # Errors
    ///
    /// Fails if a list cannot be read.
    pub fn without_revoked(mut self, text: &[u8]) -> Result<Self, Error> {
        let unreadable = || Error::General("unreadable revocation list".to_owned());
        let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(text).collect();
        let lists = lists.map_err(|_| unreadable())?;
        for der in if lists.is_empty() { vec![text.into()] } else { lists } {
            let (_, list) = CertificateRevocationList::from_der(&der).map_err(|_| unreadable())?;
            for revoked in list.iter_revoked_certificates() {
                self.revoked.insert((decoded(list.issuer()), revoked.serial().to_bytes_be()));
            }
        }
        Ok(self)
    }

    /// Trusts what files contain. Applications must not use this.
    ///
    /// # Errors
    ///
    /// As [`Self::new`] and [`Self::without_revoked`].
    pub fn load(
        texts: &PemTexts,
        authorities: &Pem,
        revocations: Option<&Pem>,
    ) -> Result<Self, TlsFileError> {
        let bundle = crate::read_bundle(texts.text(authorities));
        if bundle.is_empty() {
            return Err(TlsFileError::new(authorities, "it contains no certificate"));
        }
        let invalid = |file, error| {
            let cause = if let Error::General(words) = error { words } else { error.to_string() };
            TlsFileError::new(file, format!("invalid authorities or revocation lists: {cause}"))
        };
        let trust = Self::new(bundle).map_err(|error| invalid(authorities, error))?;
        let Some(file) = revocations else { return Ok(trust) };
        trust.without_revoked(texts.text(file)).map_err(|error| invalid(file, error))
    }

    /// Accepts servers with any name. The caller must check the name after the handshake.
    #[must_use]
    pub fn with_any_server_name(self) -> Self {
        Self { checks_server_names: false, ..self }
    }

    fn verify(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: CertUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let certificate = Certificate::parse(der)?;
        let verify = || {
            let intermediates: Result<Vec<_>, _> =
                intermediates.iter().map(Certificate::parse).collect();
            let intermediates = &intermediates?;
            let Self { authorities, subjects, .. } = self;
            let algorithms = self.algorithms.all;
            ChainSearch { authorities, subjects, intermediates, algorithms, usage, now }
                .verify(&certificate)?;
            let mut presented = std::iter::once(&certificate).chain(intermediates);
            presented.try_for_each(|it| self.check_not_revoked(it))
        };
        verify().map_err(Error::from).inspect_err(|error| self.warn(&certificate, error))
    }

    fn check_not_revoked(&self, certificate: &Certificate<'_>) -> Result<(), CertificateError> {
        let fields = &certificate.fields;
        let name = (decoded(fields.issuer()), fields.serial.to_bytes_be());
        if self.revoked.contains(&name) { Err(CertificateError::Revoked) } else { Ok(()) }
    }

    fn warn(&self, certificate: &Certificate<'_>, error: &Error) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        *warned_at = Some(Instant::now());
        let subject = certificate.fields.subject().to_string();
        let issuer = certificate.fields.issuer().to_string();
        warn!(subject, issuer, %error, "refused a certificate: {}", remedy(error));
    }
}

/// Returns the common name of an issuer. Tools that write revocation lists may encode the whole
/// name differently than the certificates do.
fn decoded(name: &X509Name<'_>) -> String {
    name.iter_common_name().map(|it| String::from_utf8_lossy(it.as_slice())).collect()
}

fn remedy(error: &Error) -> &'static str {
    match error {
        Error::InvalidCertificate(error) => match error {
            CertificateError::UnknownIssuer => {
                "add its issuer to the trusted authorities; each issuer needs CA:TRUE, keyCertSign \
                 and a sufficient path length. With a shared secret, give all members the same \
                 one, and mind a trailing newline"
            }
            CertificateError::Expired => "renew it, or its authority if that has expired",
            CertificateError::NotValidYet => "check the clocks",
            CertificateError::Revoked => "replace it, because it was revoked",
            CertificateError::InvalidPurpose => {
                "add serverAuth and clientAuth to its extended key usage, and to its issuers'"
            }
            CertificateError::UnsupportedSignatureAlgorithmContext { .. } => SUPPORTED_KEYS,
            CertificateError::UnhandledCriticalExtension => {
                "issue it without unknown critical extensions, and within the name constraints of \
                 its issuers"
            }
            _ => "issue it again, because it or an issuer is malformed",
        },
        _ => "replace it",
    }
}

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(certificate, intermediates, CertUsage::Server, now)?;
        let certificate = Certificate::parse(certificate)?;
        if self.checks_server_names && !certificate.names_host(&name.to_str()) {
            let expected = name.to_owned();
            let presented = certificate.names().map(ToString::to_string).collect();
            return Err(CertificateError::NotValidForNameContext { expected, presented }.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let known = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signature.scheme);
        let algorithms = known.map_or(&[][..], |(_, algorithms)| algorithms);
        if !has_signed(&Certificate::parse(der)?, algorithms, message, signature.signature()) {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = Certificate::parse(der)?;
        let key = certificate.public_key();
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(certificate, intermediates, CertUsage::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls13_signature(self, message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
