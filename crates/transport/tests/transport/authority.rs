//! Generates valid and invalid certificates.

use quorate_transport::tcp::{Pem, TlsConfig};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber, date_time_ymd,
};

/// An authority that signs certificates.
pub(crate) struct Authority {
    signer: Issuer<'static, KeyPair>,
    pub(crate) pem: String,
}

/// A certificate with its key.
pub(crate) struct TestCert {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let key = KeyPair::generate().expect("there are random numbers");
        let mut own = CertificateParams::default();
        own.distinguished_name.push(DnType::CommonName, name);
        own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        own.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = own.self_signed(&key).expect("it can be signed");
        let pem = pem("CERTIFICATE", certificate.der());
        Self { signer: Issuer::new(own, key), pem }
    }

    /// Returns a certificate for a member on this machine; `change` can modify it.
    pub(crate) fn issue(&self, change: impl FnOnce(&mut CertificateParams)) -> TestCert {
        let mut own = CertificateParams::new(["127.0.0.1".to_owned()]).expect("it is an address");
        own.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        change(&mut own);
        let key = KeyPair::generate().expect("there are random numbers");
        let certificate = own.signed_by(&key, &self.signer).expect("it can be signed");
        TestCert {
            certificate: pem("CERTIFICATE", certificate.der()),
            key: pem("PRIVATE KEY", key.serialized_der()),
        }
    }

    /// Returns the settings of a member on this machine that trusts this authority only.
    pub(crate) fn member(&self) -> TlsConfig {
        self.issue(|_| ()).trusting(&[self])
    }

    /// Returns a revocation list that contains this serial number.
    pub(crate) fn revoke(&self, serial: u64) -> Pem {
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2021, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&self.signer).expect("it can be signed");
        Pem::Text(pem("X509 CRL", list.der()).into_bytes())
    }
}

/// Encodes bytes as PEM (RFC 7468).
fn pem(what: &str, der: &[u8]) -> String {
    let mut text = format!("-----BEGIN {what}-----\n");
    for (position, three) in der.chunks(3).enumerate() {
        let bits = three.iter().fold(0, |bits, byte| bits << 8 | usize::from(*byte));
        let bits = bits << (8 * (3 - three.len()));
        for digit in 0..4 {
            let index = bits >> (18 - 6 * digit) & 63;
            text.push(if digit > three.len() { '=' } else { char::from(BASE64[index]) });
        }
        if position % 16 == 15 {
            text.push('\n');
        }
    }
    format!("{text}\n-----END {what}-----\n")
}

const BASE64: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

impl TestCert {
    pub(crate) fn trusting(&self, authorities: &[&Authority]) -> TlsConfig {
        let authorities: String = authorities.iter().map(|authority| &*authority.pem).collect();
        TlsConfig {
            authorities: Pem::Text(authorities.into_bytes()),
            certificate: Pem::Text(self.certificate.clone().into_bytes()),
            key: Pem::Text(self.key.clone().into_bytes()),
            ..TlsConfig::default()
        }
    }
}
