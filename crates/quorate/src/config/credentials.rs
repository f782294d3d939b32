//! Refuses credentials that cannot be used. A replica would otherwise wait for ever.

use quorate_client::remote::channel::Protection;
use quorate_transport::tcp::Security;

use super::{Config, Network, wrong};
use crate::error::{ConfigError, OpenError};

impl Config {
    pub(super) fn validate_credentials(&self) -> Result<(), ConfigError> {
        let Network::Tcp(security) = &self.network else { return Ok(()) };
        if let Security::SharedSecret(secret) = security {
            validate_secret("security", secret.as_bytes())?;
            secret
                .accepted()
                .iter()
                .try_for_each(|it| validate_secret("security (accepted secret)", it.as_bytes()))?;
        }
        let is_plain = matches!(security, Security::Insecure)
            && self.remote_clients.iter().all(|clients| clients.protection() == Protection::None);
        match quorate_pki::crypto_provider() {
            Err(error) if !is_plain => {
                Err(wrong("network", error.to_string(), "a crypto provider".to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Reads the certificates that a member will need.
    pub(crate) fn check_certificates(&self) -> Result<(), OpenError> {
        if let Network::Tcp(Security::Tls(tls)) = &self.network {
            tls.reload().map_err(OpenError::Transport)?;
        }
        Ok(self
            .remote_clients
            .iter()
            .try_for_each(|clients| clients.load_tls(&self.network).map(drop))?)
    }
}

pub(super) fn validate_secret(field: &'static str, secret: &[u8]) -> Result<(), ConfigError> {
    let invalid = |(found, expected)| wrong(field, found, format!("a secret of {expected}"));
    quorate_streams::tls::check_secret(secret).map_err(invalid)
}
