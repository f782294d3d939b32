//! Writes certificates of any form, including those that libraries refuse to write.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING as P256, EcdsaKeyPair, KeyPair as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::WORKS;

/// The content of a certificate besides its names and its key.
#[derive(Clone)]
pub(super) struct Form {
    pub(super) version: u8,
    pub(super) years: [u16; 2],
    /// The last number of the id below 2.5.29, whether it is critical, and the value.
    pub(super) extensions: Vec<(u8, bool, Vec<u8>)>,
    /// The last number of the signature algorithm that the certificate names; 2 is the true one.
    pub(super) algorithm: u8,
}

/// A name with its key.
pub(super) struct Subject {
    name: Vec<u8>,
    pub(super) key: PrivateKeyDer<'static>,
    pair: EcdsaKeyPair,
}

pub(super) const KEY_USAGE: u8 = 15;
pub(super) const NAMES: u8 = 17;
pub(super) const BASIC: u8 = 19;
pub(super) const CONSTRAINTS: u8 = 30;
pub(super) const POLICIES: u8 = 32;
pub(super) const PURPOSES: u8 = 37;
pub(super) const UNKNOWN: u8 = 99;

pub(super) const MAIL: u8 = 0x81;
pub(super) const HOST: u8 = 0x82;
pub(super) const URI: u8 = 0x86;
pub(super) const ADDRESS: u8 = 0x87;

pub(super) const TRUE: &[u8] = &[1, 1, 0xff];

impl Form {
    pub(super) fn authority() -> Self {
        let plain = Self { version: 3, years: [2000, 2049], extensions: vec![], algorithm: 2 };
        plain.with(BASIC, true, sequence(&[TRUE])).with(KEY_USAGE, true, vec![3, 2, 2, 0x84])
    }

    pub(super) fn leaf() -> Self {
        let plain = Self::authority().without(BASIC).without(KEY_USAGE);
        plain.named(&[]).with(PURPOSES, false, purposes(&[1, 2]))
    }

    pub(super) fn with(self, id: u8, is_critical: bool, value: Vec<u8>) -> Self {
        let mut form = self.without(id);
        form.extensions.push((id, is_critical, value));
        form
    }

    pub(super) fn without(mut self, id: u8) -> Self {
        self.extensions.retain(|extension| extension.0 != id);
        self
    }

    /// Sets the alternative names: these, and the address of the loopback interface.
    pub(super) fn named(self, names: &[u8]) -> Self {
        self.with(NAMES, false, sequence(&[&der(ADDRESS, &[127, 0, 0, 1]), names]))
    }

    pub(super) fn version_one(self) -> Self {
        Self { version: 1, extensions: Vec::new(), ..self }
    }
}

impl Subject {
    pub(super) fn new(name: &str) -> Self {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&P256, &random).expect(WORKS);
        let pair = EcdsaKeyPair::from_pkcs8(&P256, key.as_ref(), &random).expect(WORKS);
        let common_name = sequence(&[&der(6, &[0x55, 4, 3]), &der(12, name.as_bytes())]);
        let key = PrivateKeyDer::Pkcs8(key.as_ref().to_vec().into());
        Self { name: sequence(&[&der(0x31, &common_name)]), key, pair }
    }

    pub(super) fn issue(&self, subject: &Self, form: &Form) -> CertificateDer<'static> {
        let x962 = |rest: &[u8]| der(6, &[&[0x2a, 0x86, 0x48, 0xce, 0x3d], rest].concat());
        let bits = |bytes: &[u8]| der(3, &[&[0], bytes].concat());
        let algorithm = sequence(&[&x962(&[4, 3, form.algorithm])]);
        let time = |year: u16| der(0x17, format!("{:02}0101000000Z", year % 100).as_bytes());
        let curve = sequence(&[&x962(&[2, 1]), &x962(&[3, 1, 7])]);
        let extension = |(id, is_critical, value): &(u8, bool, Vec<u8>)| {
            let critical = if *is_critical { TRUE } else { &[] };
            sequence(&[&der(6, &[0x55, 29, *id]), critical, &der(4, value)])
        };
        let extensions: Vec<u8> = form.extensions.iter().flat_map(extension).collect();
        let signed = sequence(&[
            &if form.version == 1 { vec![] } else { der(0xa0, &[2, 1, form.version - 1]) },
            &[2, 1, 1],
            &algorithm,
            &self.name,
            &sequence(&[&time(form.years[0]), &time(form.years[1])]),
            &subject.name,
            &sequence(&[&curve, &bits(subject.pair.public_key().as_ref())]),
            &if extensions.is_empty() { vec![] } else { der(0xa3, &sequence(&[&extensions])) },
        ]);
        let signature = self.pair.sign(&SystemRandom::new(), &signed).expect(WORKS);
        sequence(&[&signed, &algorithm, &bits(signature.as_ref())]).into()
    }
}

/// Returns an extended key usage: 1 stands for servers, 2 for clients.
pub(super) fn purposes(numbers: &[u8]) -> Vec<u8> {
    let id = |number: &u8| der(6, &[0x2b, 6, 1, 5, 5, 7, 3, *number]);
    sequence(&[&numbers.iter().flat_map(id).collect::<Vec<u8>>()])
}

pub(super) fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let head = match u16::try_from(content.len()).expect(WORKS).to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&head, content].concat()
}

pub(super) fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    der(0x30, &parts.concat())
}

pub(super) fn pem(label: &str, bytes: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(bytes))
}
