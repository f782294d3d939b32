//! JSON Web Tokens with etcd's claims.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use quorate::ClusterId;
use quorate_kv_api::{Api, Credentials};
use quorate_pki::TokenKey;
use serde::Deserialize;
use serde_json::json;

use super::settings::AuthSettingsError;

/// The method and keys of JSON Web Tokens, as in etcd's `--auth-token jwt`.
#[derive(Clone, Debug)]
pub struct Jwt {
    method: String,
    key: Arc<TokenKey>,
}

/// Times are seconds since 1970.
#[derive(Deserialize)]
struct Claims {
    username: String,
    revision: u64,
    exp: Option<f64>,
    nbf: Option<f64>,
    /// A restored cluster has another id, and its auth revision may be earlier than that of a
    /// token.
    #[serde(rename = "quorate_cluster")]
    cluster: Option<String>,
}

impl Jwt {
    /// Reads the keys for a method: `RS256`, `PS256` or `HS256`, the same with 384 or 512, `ES256`,
    /// `ES384` or `EdDSA`. Keys are PEM, and the secret of `HS` methods is `private_key` itself.
    /// With only a public key, the gateway accepts tokens of another issuer and issues none.
    ///
    /// ```
    /// use quorate_gateway::{AuthSettings, Jwt};
    /// # let secret = [7; 32];
    /// let settings = AuthSettings::default().jwt(Jwt::new("HS256", Some(&secret), None)?);
    /// # Ok::<(), quorate_gateway::AuthSettingsError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthSettingsError::Keys`].
    pub fn new(
        method: &str,
        private_key: Option<&[u8]>,
        public_key: Option<&[u8]>,
    ) -> Result<Self, AuthSettingsError> {
        match TokenKey::new(method, private_key, public_key) {
            Ok(key) => Ok(Self { method: method.to_owned(), key: Arc::new(key) }),
            Err(rustls::Error::General(cause)) => Err(AuthSettingsError::Keys(cause)),
            Err(cause) => Err(AuthSettingsError::Keys(cause.to_string())),
        }
    }

    /// Returns a token; `None` without a private key.
    pub(super) fn issue(
        &self,
        cluster: ClusterId,
        user: &str,
        revision: u64,
        expiry: Duration,
    ) -> Option<String> {
        let header = json!({ "alg": self.method, "typ": "JWT" });
        let mut claims = json!({ "username": user, "revision": revision, "exp": expiry.as_secs() });
        claims["quorate_cluster"] = json!(cluster.to_string());
        let message = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let signature = BASE64.encode(self.key.sign(message.as_bytes())?);
        Some(format!("{message}.{signature}"))
    }

    /// Returns the credentials of a valid token. Nothing is parsed before the signature is
    /// verified, and the header, which could name another method, is never read.
    pub(super) fn verify(&self, own: ClusterId, token: &str, now: Duration) -> Option<Credentials> {
        let (message, signature) = token.rsplit_once('.')?;
        if !self.key.verifies(message.as_bytes(), &BASE64.decode(signature).ok()?) {
            return None;
        }
        let claims = BASE64.decode(message.split_once('.')?.1).ok()?;
        let Claims { username, revision, exp, nbf, cluster } =
            serde_json::from_slice(&claims).ok()?;
        if cluster.is_some_and(|cluster| cluster != own.to_string()) {
            return None;
        }
        let valid = nbf.unwrap_or(0.0)..exp.unwrap_or(f64::INFINITY);
        valid
            .contains(&now.as_secs_f64())
            .then(|| Credentials::password(Api::V3, username, revision))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: ClusterId = ClusterId::new(1);
    const EXPIRY: Duration = Duration::from_secs(100);

    #[test]
    fn expired_altered_and_unsigned_tokens_are_refused() {
        let jwt = Jwt::new("HS256", Some(b"secret"), None).unwrap();
        let token = jwt.issue(OWN, "a", 3, EXPIRY).unwrap();
        assert_eq!(
            jwt.verify(OWN, &token, EXPIRY / 2),
            Some(Credentials::password(Api::V3, "a", 3))
        );
        assert_eq!(jwt.verify(OWN, &token, EXPIRY), None);
        assert_eq!(jwt.verify(ClusterId::new(2), &token, EXPIRY / 2), None);
        let parts: Vec<&str> = token.split('.').collect();
        let root = BASE64.encode(r#"{"username":"root","revision":3}"#);
        let none = BASE64.encode(r#"{"alg":"none"}"#);
        for forged in [[parts[0], &root, parts[2]], [&none, &root, ""], ["", "", ""]] {
            assert_eq!(jwt.verify(OWN, &forged.join("."), EXPIRY / 2), None);
        }
    }

    #[test]
    fn public_key_verifies_and_cannot_sign() {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let private = pair.serialize_pem().into_bytes();
        let public = pair.public_key_pem().into_bytes();
        let issuer = Jwt::new("ES256", Some(&private), Some(&public)).unwrap();
        let verifier = Jwt::new("ES256", None, Some(&public)).unwrap();
        // One signature in a hundred has a number with a leading zero.
        for revision in 0..1_000 {
            assert!(
                verifier
                    .verify(OWN, &issuer.issue(OWN, "a", revision, EXPIRY).unwrap(), EXPIRY / 2)
                    .is_some()
            );
        }
        assert_eq!(verifier.issue(OWN, "a", 1, EXPIRY), None);
        let confused =
            Jwt::new("HS256", Some(&public), None).unwrap().issue(OWN, "root", 1, EXPIRY);
        assert_eq!(verifier.verify(OWN, &confused.unwrap(), EXPIRY / 2), None);
        for method in ["RS256", "none", ""] {
            assert!(Jwt::new(method, Some(&private), None).is_err());
        }
    }
}
