//! The settings for logins.

use std::time::Duration;

use quorate::auth::{PasswordError, PasswordHash};
use thiserror::Error;

use super::jwt::Jwt;

/// How a gateway identifies its clients while [authentication](quorate::auth::Auth::enable) is
/// enabled. All gateways of a cluster should have the same settings.
///
/// ```
/// use std::time::Duration;
/// let settings = quorate_gateway::AuthSettings::default()
///     .token_ttl(Duration::from_secs(60))?
///     .bcrypt_cost(12)?
///     .users_by_certificate();
/// # Ok::<(), quorate_gateway::AuthSettingsError>(())
/// ```
#[derive(Clone, Debug)]
pub struct AuthSettings {
    pub(super) token_ttl: Duration,
    pub(super) bcrypt_cost: u32,
    pub(super) jwt: Option<Jwt>,
    pub(super) uses_certificates: bool,
}

/// Why [`AuthSettings`] are invalid.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum AuthSettingsError {
    /// The time to live of tokens is less than a second.
    #[error("tokens must live for at least a second")]
    TtlTooShort,
    /// The cost of bcrypt is invalid.
    #[error(transparent)]
    Cost(PasswordError),
    /// The method or the keys of [`Jwt`] cannot be used.
    #[error("cannot use the keys for tokens: {0}")]
    Keys(String),
}

impl Default for AuthSettings {
    fn default() -> Self {
        Self {
            token_ttl: Duration::from_mins(5),
            bcrypt_cost: PasswordHash::COST_DEFAULT,
            jwt: None,
            uses_certificates: false,
        }
    }
}

impl AuthSettings {
    /// Sets how long a token lives: a simple one after its last use at a member, a [`Jwt`] after it
    /// was issued. Default 5 min. With a short time, clients log in often.
    ///
    /// # Errors
    ///
    /// [`AuthSettingsError::TtlTooShort`].
    pub fn token_ttl(self, token_ttl: Duration) -> Result<Self, AuthSettingsError> {
        if token_ttl.as_secs() == 0 {
            return Err(AuthSettingsError::TtlTooShort);
        }
        Ok(Self { token_ttl, ..self })
    }

    /// Sets the cost with which new passwords are hashed, from 4 to 31. Default 10. Each step
    /// doubles the time of a login, and that of guessing a password from a backup.
    ///
    /// # Errors
    ///
    /// [`AuthSettingsError::Cost`].
    pub fn bcrypt_cost(self, bcrypt_cost: u32) -> Result<Self, AuthSettingsError> {
        if !PasswordHash::COSTS.contains(&bcrypt_cost) {
            return Err(AuthSettingsError::Cost(PasswordError::InvalidCost(bcrypt_cost)));
        }
        Ok(Self { bcrypt_cost, ..self })
    }

    /// Issues signed tokens, which survive restarts. Default: simple tokens, which members keep in
    /// memory.
    #[must_use]
    pub fn jwt(self, jwt: Jwt) -> Self {
        Self { jwt: Some(jwt), ..self }
    }

    /// Takes the common name of a client's certificate as its user, if the client sends no token or
    /// password. It needs [`Tls::clients_of`](crate::Tls::clients_of). As in etcd, it does not
    /// apply to the JSON API.
    #[must_use]
    pub fn users_by_certificate(self) -> Self {
        Self { uses_certificates: true, ..self }
    }
}

impl AuthSettingsError {
    /// Returns `false`: the settings must be corrected.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: nothing was started.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}
