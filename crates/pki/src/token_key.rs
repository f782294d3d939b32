//! Keys that sign and verify JSON Web Tokens, with the algorithms of RFC 7518.

use ring::hmac;
use ring::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::Signer;
use rustls::{Error, SignatureScheme};
use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo};
use x509_parser::signature_value::EcdsaSigValue;

/// A key for one algorithm. A token cannot select another one.
pub struct TokenKey(KeyKind);

enum KeyKind {
    Shared(hmac::Key),
    Pair { public: UnparsedPublicKey<Vec<u8>>, signer: Option<Box<dyn Signer>> },
}

impl TokenKey {
    /// Reads the keys of an algorithm such as `RS256`. For `HS256`, `HS384` and `HS512`, `private`
    /// is the secret itself. Other keys are PEM, and `public` may be a certificate. Without a
    /// private key, tokens can only be verified.
    ///
    /// # Errors
    ///
    /// [`Error::General`] if the algorithm is not supported, or the keys are missing, malformed, or
    /// do not belong together.
    pub fn new(method: &str, private: Option<&[u8]>, public: Option<&[u8]>) -> Result<Self, Error> {
        let wrong = |text: &str| Error::General(text.to_owned());
        if let Some(algorithm) = shared_algorithm(method) {
            let secret =
                private.filter(|it| !it.is_empty()).ok_or(wrong("the secret is missing"))?;
            return Ok(Self(KeyKind::Shared(hmac::Key::new(algorithm, secret))));
        }
        let (scheme, algorithm) = pair_algorithm(method).ok_or(wrong(UNKNOWN_METHOD))?;
        let public = public.map(|pem| read_public(pem).ok_or(wrong("the public key is not PEM")));
        let mut public = public.transpose()?;
        let mut signer = None;
        if let Some(pem) = private {
            let key = PrivateKeyDer::from_pem_slice(pem);
            let key = key.map_err(|_| wrong("the private key is not PEM"))?;
            let key = crate::crypto_provider()?.key_provider.load_private_key(key)?;
            let own = key.public_key().and_then(|info| key_of_info(&info));
            if public.is_some() && public != own {
                return Err(wrong("the public key does not belong to the private key"));
            }
            public = own;
            let chosen = key.choose_scheme(&[scheme]);
            signer = Some(chosen.ok_or(wrong("the private key does not suit the method"))?);
        }
        let public = UnparsedPublicKey::new(algorithm, public.ok_or(wrong("a key is missing"))?);
        Ok(Self(KeyKind::Pair { public, signer }))
    }

    /// Returns the signature of a message; `None` without a private key.
    pub fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let signer = match &self.0 {
            KeyKind::Shared(key) => return Some(hmac::sign(key, message).as_ref().to_vec()),
            KeyKind::Pair { signer, .. } => signer.as_ref()?,
        };
        let signed = signer.sign(message).ok()?;
        let size = match signer.scheme() {
            SignatureScheme::ECDSA_NISTP256_SHA256 => 32,
            SignatureScheme::ECDSA_NISTP384_SHA384 => 48,
            _ => return Some(signed),
        };
        // TLS has the two numbers in DER, and tokens have them with a fixed size.
        let (_, numbers) = EcdsaSigValue::from_der(&signed).ok()?;
        let fixed = |number: &[u8]| [&vec![0; size], number].concat().split_off(number.len());
        Some([fixed(numbers.r.as_ref()), fixed(numbers.s.as_ref())].concat())
    }

    /// Returns whether `signature` belongs to `message`. Secrets are compared in constant time.
    pub fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        match &self.0 {
            KeyKind::Shared(key) => hmac::verify(key, message, signature).is_ok(),
            KeyKind::Pair { public, .. } => public.verify(message, signature).is_ok(),
        }
    }
}

impl std::fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenKey").finish_non_exhaustive()
    }
}

fn shared_algorithm(method: &str) -> Option<hmac::Algorithm> {
    match method {
        "HS256" => Some(hmac::HMAC_SHA256),
        "HS384" => Some(hmac::HMAC_SHA384),
        "HS512" => Some(hmac::HMAC_SHA512),
        _ => None,
    }
}

fn pair_algorithm(method: &str) -> Option<(SignatureScheme, &'static dyn VerificationAlgorithm)> {
    Some(match method {
        "RS256" => (SignatureScheme::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => (SignatureScheme::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => (SignatureScheme::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => (SignatureScheme::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256),
        "PS384" => (SignatureScheme::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384),
        "PS512" => (SignatureScheme::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512),
        "ES256" => (SignatureScheme::ECDSA_NISTP256_SHA256, &signature::ECDSA_P256_SHA256_FIXED),
        "ES384" => (SignatureScheme::ECDSA_NISTP384_SHA384, &signature::ECDSA_P384_SHA384_FIXED),
        "EdDSA" => (SignatureScheme::ED25519, &signature::ED25519),
        _ => return None,
    })
}

fn read_public(text: &[u8]) -> Option<Vec<u8>> {
    let (_, pem) = parse_x509_pem(text).ok()?;
    match pem.label.as_str() {
        "CERTIFICATE" => key_of_info(pem.parse_x509().ok()?.public_key().raw),
        "RSA PUBLIC KEY" => Some(pem.contents),
        _ => key_of_info(&pem.contents),
    }
}

fn key_of_info(der: &[u8]) -> Option<Vec<u8>> {
    Some(SubjectPublicKeyInfo::from_der(der).ok()?.1.subject_public_key.data.to_vec())
}

const UNKNOWN_METHOD: &str =
    "the method must be EdDSA, ES256, ES384, or HS, PS or RS with 256, 384 or 512";
