//! Refuses encryption without a crypto provider. A replica would otherwise wait for ever.

use quorate_client::remote::channel::Protection;
use quorate_transport::tcp::Security;

use super::{Config, Network, wrong};
use crate::error::ConfigError;

impl Config {
    pub(super) fn validate_provider(&self) -> Result<(), ConfigError> {
        let Network::Tcp(security) = &self.network else { return Ok(()) };
        let is_plain = matches!(security, Security::Insecure)
            && self.remote_clients.iter().all(|clients| clients.protection() == Protection::None);
        match quorate_pki::crypto_provider() {
            Err(error) if !is_plain => {
                Err(wrong("network", error.to_string(), "a crypto provider".to_owned()))
            }
            _ => Ok(()),
        }
    }
}
