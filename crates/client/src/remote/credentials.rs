//! How a remote client and a member prove who they are.

use std::fmt;
#[cfg(feature = "tls-no-provider")]
use std::path::PathBuf;

#[cfg(feature = "tls-no-provider")]
use quorate_streams::Pem;

use super::channel::Protection;

/// The credentials of a remote client. Their kind must be the one that the members are configured
/// with. They never admit a process as a member.
#[derive(Clone)]
#[must_use]
pub struct ClientCredentials {
    pub(super) proof: Proof,
    pub(super) login: Option<(String, String)>,
}

#[derive(Clone)]
pub(super) enum Proof {
    None,
    /// None either, but the client says that it is a replica.
    OfReplica,
    #[cfg(feature = "tls-no-provider")]
    Secret(Vec<Vec<u8>>),
    #[cfg(feature = "tls-no-provider")]
    Tls {
        authority: Pem,
        certificate_and_key: Option<[Pem; 2]>,
    },
}

impl ClientCredentials {
    /// Returns credentials without encryption, for tests and for networks that are protected
    /// otherwise.
    pub fn insecure() -> Self {
        Self { proof: Proof::None, login: None }
    }

    /// Returns those of a replica of the program `member`. Applications must not use it.
    #[doc(hidden)]
    pub fn of_plain_replica() -> Self {
        Self { proof: Proof::OfReplica, login: None }
    }

    /// Returns the user that logs in. Applications must not use it.
    #[doc(hidden)]
    pub fn login_user(&self) -> Option<&str> {
        self.login.as_ref().map(|(user, _)| user.as_str())
    }

    /// Reads the client's own certificate. Applications must not use it.
    #[doc(hidden)]
    #[cfg(feature = "tls-no-provider")]
    pub fn certificate_text(&self) -> Option<Vec<u8>> {
        match &self.proof {
            Proof::Tls { certificate_and_key: Some([Pem::Text(text), _]), .. } => {
                Some(text.clone())
            }
            Proof::Tls { certificate_and_key: Some([Pem::File(path), _]), .. } => {
                std::fs::read(path).ok()
            }
            _ => None,
        }
    }

    /// Returns credentials for TLS in which both sides prove that they know the client secret. It
    /// has at least 16 bytes, and must be random: `openssl rand -hex 32`.
    #[cfg(feature = "tls-no-provider")]
    pub fn secret(secret: impl Into<Vec<u8>>) -> Self {
        Self { proof: Proof::Secret(vec![secret.into()]), login: None }
    }

    /// Returns credentials as [`Self::secret`] does with `own`, which also trust members that use
    /// `accepted`. They serve while the secret is being changed.
    #[cfg(feature = "tls-no-provider")]
    pub fn secrets(own: impl Into<Vec<u8>>, accepted: impl Into<Vec<u8>>) -> Self {
        Self { proof: Proof::Secret(vec![own.into(), accepted.into()]), login: None }
    }

    /// Returns credentials for TLS with members whose certificates name their hosts and are signed
    /// by `authority`, a text in PEM. The client also needs [`Self::user`].
    #[cfg(feature = "tls-no-provider")]
    pub fn tls(authority: impl Into<Vec<u8>>) -> Self {
        let proof =
            Proof::Tls { authority: Pem::Text(authority.into()), certificate_and_key: None };
        Self { proof, login: None }
    }

    /// Returns credentials as [`Self::tls`] does, with a certificate whose common name is the user.
    /// All three are texts in PEM.
    #[cfg(feature = "tls-no-provider")]
    pub fn certificate(
        authority: impl Into<Vec<u8>>,
        certificate: impl Into<Vec<u8>>,
        key: impl Into<Vec<u8>>,
    ) -> Self {
        let certificate_and_key = Some([certificate.into(), key.into()].map(Pem::Text));
        Self {
            proof: Proof::Tls { authority: Pem::Text(authority.into()), certificate_and_key },
            login: None,
        }
    }

    /// Returns credentials as [`Self::certificate`] does, from files. They are read again for each
    /// connection, so a running client uses a renewed certificate.
    #[cfg(feature = "tls-no-provider")]
    pub fn certificate_files(
        authority: impl Into<PathBuf>,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        let certificate_and_key = Some([Pem::from(certificate), Pem::from(key)]);
        Self {
            proof: Proof::Tls { authority: Pem::from(authority), certificate_and_key },
            login: None,
        }
    }

    /// Checks the secret, or reads the certificates. Applications must not use this.
    ///
    /// # Errors
    ///
    /// Why they cannot be used.
    #[doc(hidden)]
    #[cfg(feature = "tls-no-provider")]
    pub fn check(&self) -> Result<(), quorate_streams::tls::TlsFileError> {
        super::tls::settings(&self.proof).map_or(Ok(()), |settings| settings.reload())
    }

    /// Logs in as a user. With [`Self::insecure`], the password is sent in plain text.
    pub fn user(mut self, name: impl Into<String>, password: impl Into<String>) -> Self {
        self.login = Some((name.into(), password.into()));
        self
    }

    pub(super) fn protection(&self) -> Protection {
        match self.proof {
            Proof::None | Proof::OfReplica => Protection::None,
            #[cfg(feature = "tls-no-provider")]
            Proof::Secret(_) => Protection::Secret,
            #[cfg(feature = "tls-no-provider")]
            Proof::Tls { .. } => Protection::Certificate,
        }
    }
}

impl fmt::Debug for ClientCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCredentials")
            .field("protection", &self.protection())
            .field("user", &self.login.as_ref().map(|(user, _)| user))
            .finish_non_exhaustive()
    }
}
