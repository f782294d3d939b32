//! Authentication and encryption of connections between members.

use quorate_types::{ClusterId, MemberId};

use super::tls::CertSource;
#[cfg(feature = "tls-no-provider")]
use super::tls::{Issuer, SharedSecret, Tls};
use crate::TransportError;

/// How members authenticate and encrypt their connections: the same for all members of a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Security {
    /// No protection: everyone with access to a member, or to the network between two members, can
    /// read and change everything. For tests, and for networks that are protected otherwise.
    Insecure,
    /// TLS with certificates that the operator provides.
    #[cfg(feature = "tls-no-provider")]
    Tls(Tls),
    /// TLS with certificates that the members generate from a shared secret.
    #[cfg(feature = "tls-no-provider")]
    SharedSecret(SharedSecret),
}

/// The role in a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Side {
    Caller,
    Listener,
}

/// The identity that the other side claims, or is expected to have.
#[cfg_attr(not(feature = "tls-no-provider"), expect(dead_code, reason = "only TLS asks"))]
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerClaim<'a> {
    /// Both ids; `None` if the other side has none yet, or if they are not known.
    pub(super) ids: Option<(ClusterId, MemberId)>,
    /// The other side's address: `host:port`, or several separated by commas. `None` for an unknown
    /// peer.
    pub(super) address: Option<&'a str>,
}

impl Security {
    /// Returns the settings for TLS with certificates that the members generate, see
    /// [`SharedSecret`].
    #[cfg(feature = "tls-no-provider")]
    pub fn shared_secret(secret: impl Into<Vec<u8>>) -> Self {
        Self::SharedSecret(SharedSecret::new(secret))
    }

    /// Returns the same settings for a member that uses `own`, and also admits members that use
    /// `accepted`. Three rolling updates then change the secret: to `(old, new)`, to `(new, old)`,
    /// and to `new` alone.
    #[cfg(feature = "tls-no-provider")]
    pub fn shared_secrets(own: impl Into<Vec<u8>>, accepted: impl Into<Vec<u8>>) -> Self {
        let mut secret = SharedSecret::new(own);
        secret.accept(accepted.into());
        Self::SharedSecret(secret)
    }

    /// Loads or generates the TLS credentials for connections of `member`, or of a caller without
    /// ids; returns `None` without TLS.
    #[cfg_attr(
        not(feature = "tls-no-provider"),
        expect(unused_variables, reason = "only TLS asks")
    )]
    pub(super) fn open(
        &self,
        member: Option<(ClusterId, MemberId)>,
    ) -> Result<Option<CertSource>, TransportError> {
        match self {
            Self::Insecure => Ok(None),
            #[cfg(feature = "tls-no-provider")]
            Self::Tls(tls) => {
                tls.reload()?;
                Ok(Some(CertSource::Files(tls.clone())))
            }
            #[cfg(feature = "tls-no-provider")]
            Self::SharedSecret(secret) => {
                Ok(Some(CertSource::Secret(Issuer::new(secret.clone(), member)?)))
            }
        }
    }
}

#[cfg(feature = "tls-no-provider")]
impl From<Tls> for Security {
    fn from(tls: Tls) -> Self {
        Self::Tls(tls)
    }
}
