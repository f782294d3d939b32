//! The settings of remote clients in a configuration file.

#[cfg(feature = "tls-no-provider")]
use std::path::PathBuf;

use serde::Deserialize;

use super::RemoteClients;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(in crate::config) enum WrittenClients {
    Insecure,
    #[cfg(feature = "tls-no-provider")]
    Secret(String),
    #[cfg(feature = "tls-no-provider")]
    Secrets {
        own: String,
        accepted: String,
    },
    #[cfg(feature = "tls-no-provider")]
    Tls {
        certificate: PathBuf,
        key: PathBuf,
        authority: Option<PathBuf>,
        revocations: Option<PathBuf>,
    },
}

impl WrittenClients {
    pub(in crate::config) fn read(self) -> RemoteClients {
        match self {
            Self::Insecure => RemoteClients::insecure(),
            #[cfg(feature = "tls-no-provider")]
            Self::Secret(secret) => RemoteClients::secret(secret),
            #[cfg(feature = "tls-no-provider")]
            Self::Secrets { own, accepted } => RemoteClients::secrets(own, accepted),
            #[cfg(feature = "tls-no-provider")]
            Self::Tls { certificate, key, authority, revocations } => {
                let file = super::Pem::File;
                let authority = authority.map(file);
                let clients = RemoteClients::of(super::ClientProof::Tls {
                    certificate: file(certificate),
                    key: file(key),
                    authority,
                });
                RemoteClients { revocations: revocations.map(file), ..clients }
            }
        }
    }
}
