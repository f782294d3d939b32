//! Whether and how a member serves remote clients.

#[cfg(feature = "tls-no-provider")]
mod tls;
#[cfg(feature = "serde")]
pub(super) mod written;

use std::fmt;

use quorate_client::ClientCredentials;
use quorate_client::remote::channel::Protection;
#[cfg(feature = "tls-no-provider")]
use quorate_transport::tcp::Pem;

use super::client_limits::ClientLimits;
use super::{Config, Network, check_name, wrong};
use crate::error::ConfigError;

/// The credentials that a member expects of remote clients, and their limits; see
/// [`Config::remote_clients`].
#[derive(Clone)]
#[must_use]
pub struct RemoteClients {
    proof: ClientProof,
    pub(crate) limits: ClientLimits,
    /// Whether a client without credentials needs a user while authentication is enabled.
    pub(crate) heeds_users: bool,
    #[cfg(feature = "tls-no-provider")]
    revocations: Option<Pem>,
}

#[derive(Clone)]
enum ClientProof {
    None,
    #[cfg(feature = "tls-no-provider")]
    Secret(Vec<Vec<u8>>),
    #[cfg(feature = "tls-no-provider")]
    Tls {
        certificate: Pem,
        key: Pem,
        authority: Option<Pem>,
    },
}

impl RemoteClients {
    /// Serves every process that reaches the port, without encryption and with all permissions.
    pub fn insecure() -> Self {
        Self::of(ClientProof::None)
    }

    /// Does the same until authentication is enabled, and then serves only users and replicas. For
    /// the program `member`; applications must not use it.
    #[doc(hidden)]
    pub fn insecure_until_users() -> Self {
        Self { heeds_users: true, ..Self::insecure() }
    }

    /// Serves the clients that know `secret`, with encryption and all permissions. It has at least
    /// 16 bytes, must be random, and must differ from the secret of the members.
    #[cfg(feature = "tls-no-provider")]
    pub fn secret(secret: impl Into<Vec<u8>>) -> Self {
        Self::of(ClientProof::Secret(vec![secret.into()]))
    }

    /// Does what [`Self::secret`] does with `own`, and also serves clients that use `accepted` and
    /// accept `own`; see [`Security::shared_secrets`](crate::Security::shared_secrets).
    #[cfg(feature = "tls-no-provider")]
    pub fn secrets(own: impl Into<Vec<u8>>, accepted: impl Into<Vec<u8>>) -> Self {
        Self::of(ClientProof::Secret(vec![own.into(), accepted.into()]))
    }

    /// Serves users with passwords over TLS. The certificate names the hosts that clients dial.
    /// Changed files are read again, and apply to new connections.
    #[cfg(feature = "tls-no-provider")]
    pub fn tls(certificate: Pem, key: Pem) -> Self {
        Self::of(ClientProof::Tls { certificate, key, authority: None })
    }

    /// Serves the same clients as [`Self::tls`], and those with a certificate of `authority`, whose
    /// common name is their user. The authority must not be one that admits members.
    #[cfg(feature = "tls-no-provider")]
    pub fn certificates(certificate: Pem, key: Pem, authority: Pem) -> Self {
        Self::of(ClientProof::Tls { certificate, key, authority: Some(authority) })
    }

    /// Refuses new connections with the certificates in revocation lists, as PEM or DER. It needs
    /// [`Self::certificates`].
    #[cfg(feature = "tls-no-provider")]
    pub fn without_revoked(self, revocations: Pem) -> Self {
        Self { revocations: Some(revocations), ..self }
    }

    /// Sets the limits of clients.
    pub fn limits(mut self, limits: ClientLimits) -> Self {
        self.limits = limits;
        self
    }

    fn of(proof: ClientProof) -> Self {
        Self {
            proof,
            limits: ClientLimits::default(),
            heeds_users: false,
            #[cfg(feature = "tls-no-provider")]
            revocations: None,
        }
    }

    /// Returns the credentials that these settings admit, unless they need certificates.
    pub(crate) fn credentials(&self) -> Option<ClientCredentials> {
        match &self.proof {
            ClientProof::None if self.heeds_users => Some(ClientCredentials::of_plain_replica()),
            ClientProof::None => Some(ClientCredentials::insecure()),
            #[cfg(feature = "tls-no-provider")]
            ClientProof::Secret(all) => {
                Some(ClientCredentials::secrets(all.first()?.clone(), all.last()?.clone()))
            }
            #[cfg(feature = "tls-no-provider")]
            ClientProof::Tls { .. } => None,
        }
    }

    pub(crate) fn protection(&self) -> Protection {
        match self.proof {
            ClientProof::None => Protection::None,
            #[cfg(feature = "tls-no-provider")]
            ClientProof::Secret(_) => Protection::Secret,
            #[cfg(feature = "tls-no-provider")]
            ClientProof::Tls { .. } => Protection::Certificate,
        }
    }
}

impl fmt::Debug for RemoteClients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteClients")
            .field("protection", &self.protection())
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}

impl Config {
    /// Serves [remote clients](crate::connect) on the port of the members, which needs
    /// [`Self::over_tcp`]. By default, a member serves none.
    ///
    /// ```
    /// use quorate::{Config, RemoteClients, Security};
    /// let config = Config::new("data").at("127.0.0.1:2380").over_tcp(Security::Insecure);
    /// config.remote_clients(RemoteClients::insecure()).validate()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn remote_clients(mut self, clients: RemoteClients) -> Self {
        self.remote_clients = Some(clients);
        self
    }

    /// Sets the zone of the member; by default it has none. Remote clients of the same zone prefer
    /// it for local reads.
    ///
    /// ```
    /// quorate::Config::new("data").zone("eu-west-1a").validate()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = Some(zone.into());
        self
    }

    pub(super) fn validate_remote_clients(&self) -> Result<(), ConfigError> {
        if let Some(zone) = &self.zone {
            check_name("zone", zone)?;
        }
        self.remote_clients.iter().try_for_each(|clients| clients.limits.validate())?;
        match (&self.remote_clients, &self.network) {
            (None, _) => Ok(()),
            (_, Network::Custom(_)) if quorate_runtime::threads::is_simulated() => Ok(()),
            #[cfg(feature = "tls-no-provider")]
            (Some(clients), Network::Tcp(security)) => clients.check_beside(security),
            #[cfg(not(feature = "tls-no-provider"))]
            (Some(_), Network::Tcp(_)) => Ok(()),
            (Some(_), other) => {
                Err(wrong("network", format!("{other:?}"), "TCP for remote clients".to_owned()))
            }
        }
    }
}
