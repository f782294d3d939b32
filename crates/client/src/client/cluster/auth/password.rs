//! Hashes of passwords.

#[cfg(feature = "password-hashes")]
use std::ops::RangeInclusive;
#[cfg(feature = "password-hashes")]
use std::str::FromStr;

use quorate_kv_api::Secret;
use thiserror::Error;

/// The salted bcrypt hash of a password, which is all that a cluster stores of it.
///
/// Hashing is slow on purpose: it blocks the calling thread for tens of milliseconds. An existing
/// hash, such as one from `htpasswd -B`, is read with `parse`. In `quorate-client`, both need the
/// feature `password-hashes`.
///
/// ```
/// let hash = quorate::auth::PasswordHash::new("secret")?;
/// assert!(hash.matches("secret") && !hash.matches("Secret"));
/// # Ok::<(), quorate::auth::PasswordError>(())
/// ```
#[derive(Clone, Debug)]
pub struct PasswordHash(Secret);

/// Why there is no [`PasswordHash`].
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum PasswordError {
    /// bcrypt would ignore the end of the password.
    #[error("password is longer than {PASSWORD_SIZE_MAX} bytes")]
    TooLong,
    /// The cost is not in [`PasswordHash::COSTS`].
    #[error("bcrypt cost {0} is not between 4 and 31")]
    InvalidCost(u32),
    /// The text is not a bcrypt hash.
    #[error("not a bcrypt hash")]
    Malformed,
    /// The operating system has no random numbers for the salt.
    #[error("cannot get random numbers for the salt")]
    NoRandomness,
}

#[cfg(feature = "password-hashes")]
impl PasswordHash {
    /// The cost of [`Self::new`], as in etcd.
    pub const COST_DEFAULT: u32 = 10;

    /// The valid costs. Each one doubles the time of the one before.
    pub const COSTS: RangeInclusive<u32> = 4..=31;

    /// Hashes a password of at most 72 bytes.
    ///
    /// # Errors
    ///
    /// [`PasswordError::TooLong`], [`PasswordError::NoRandomness`].
    pub fn new(password: impl AsRef<[u8]>) -> Result<Self, PasswordError> {
        Self::with_cost(password, Self::COST_DEFAULT)
    }

    /// Hashes a password with another cost.
    ///
    /// # Errors
    ///
    /// [`PasswordError::InvalidCost`], and those of [`Self::new`].
    pub fn with_cost(password: impl AsRef<[u8]>, cost: u32) -> Result<Self, PasswordError> {
        if password.as_ref().len() > PASSWORD_SIZE_MAX {
            return Err(PasswordError::TooLong);
        }
        check_cost(cost)?;
        let hash = bcrypt::hash(password, cost).map_err(|_| PasswordError::NoRandomness)?;
        Ok(Self(Secret::new(hash)))
    }

    /// Returns whether this is the hash of `password`. The comparison takes constant time.
    pub fn matches(&self, password: impl AsRef<[u8]>) -> bool {
        let hash = String::from_utf8_lossy(self.0.expose());
        bcrypt::verify(password, &hash).unwrap_or(false)
    }
}

#[cfg(feature = "password-hashes")]
impl FromStr for PasswordHash {
    type Err = PasswordError;

    fn from_str(hash: &str) -> Result<Self, PasswordError> {
        let parts = bcrypt::HashParts::from_str(hash).map_err(|_| PasswordError::Malformed)?;
        check_cost(parts.get_cost())?;
        Ok(Self(Secret::new(hash)))
    }
}

#[doc(hidden)]
impl From<PasswordHash> for Secret {
    fn from(hash: PasswordHash) -> Self {
        hash.0
    }
}

#[doc(hidden)]
impl From<Secret> for PasswordHash {
    fn from(stored: Secret) -> Self {
        Self(stored)
    }
}

impl PasswordError {
    /// Returns whether the same call may succeed later.
    pub fn is_retryable(&self) -> bool {
        *self == Self::NoRandomness
    }

    /// Returns `false`: nothing was sent to the cluster.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

#[cfg(feature = "password-hashes")]
fn check_cost(cost: u32) -> Result<(), PasswordError> {
    if PasswordHash::COSTS.contains(&cost) { Ok(()) } else { Err(PasswordError::InvalidCost(cost)) }
}

const PASSWORD_SIZE_MAX: usize = 72;

#[cfg(all(test, feature = "password-hashes"))]
mod tests {
    use super::*;

    #[test]
    fn invalid_input_is_refused() {
        assert!(PasswordHash::with_cost([b'a'; 72], 4).unwrap().matches([b'a'; 72]));
        assert_eq!(PasswordHash::new([b'a'; 73]).unwrap_err(), PasswordError::TooLong);
        assert_eq!(PasswordHash::with_cost("", 3).unwrap_err(), PasswordError::InvalidCost(3));
        assert_eq!("secret".parse::<PasswordHash>().unwrap_err(), PasswordError::Malformed);
    }
}
