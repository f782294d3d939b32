//! What the route `/quorate` exposes of a member.

use quorate_client::remote::channel::Protection;
use quorate_streams::HttpAddress;
use quorate_transport::tcp::Security;

use super::{Config, Network};
use crate::address;

/// What a configuration says about the route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RouteExposure {
    /// Whether others reach the member through it.
    pub(crate) is_needed: bool,
    /// Whether members or clients connect without credentials.
    pub(crate) admits_anyone: bool,
    /// Whether members or clients connect with credentials.
    pub(crate) has_credentials: bool,
}

impl Config {
    /// Returns the exposure of a member with the addresses `own`.
    pub(crate) fn route_exposure(&self, own: &str) -> RouteExposure {
        let is_named = address::each(own).any(|it| HttpAddress::parse(it).is_some());
        let members = match &self.network {
            Network::Tcp(security) => Some(*security != Security::Insecure),
            _ => None,
        };
        let clients = self.remote_clients.as_ref().map(|it| it.protection() != Protection::None);
        let protected = [members, members.and(clients)];
        RouteExposure {
            is_needed: is_named || self.is_without_listener,
            admits_anyone: protected.contains(&Some(false)),
            has_credentials: protected.contains(&Some(true)),
        }
    }
}
