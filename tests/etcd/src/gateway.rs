//! A Quorate member that serves clients of etcd.

use quorate::{Config, MemoryData, Node};
use quorate_gateway::{AuthSettings, Builder, ClientLimits, Gateway};

/// A cluster of one member, in memory, behind a gateway on loopback.
pub struct TestServer {
    gateway: Gateway,
    node: Node,
}

impl TestServer {
    /// Opens an empty member.
    ///
    /// # Errors
    ///
    /// Returns an error if it cannot be opened, or if there is no free port.
    pub fn open() -> Result<Self, String> {
        Self::open_with(ClientLimits::default())
    }

    /// Opens an empty member with these limits for clients.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::open`].
    pub fn open_with(bounds: ClientLimits) -> Result<Self, String> {
        Self::serve(Config::in_memory(&MemoryData::new()), |builder| builder.limits(bounds))
    }

    /// Opens a member with this configuration, and with the v2 API.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::open`].
    pub fn open_as(config: Config) -> Result<Self, String> {
        let quick = AuthSettings::default().bcrypt_cost(4).map_err(|error| error.to_string())?;
        Self::serve(config, |builder| builder.with_v2().auth(quick))
    }

    fn serve(config: Config, with: impl FnOnce(Builder) -> Builder) -> Result<Self, String> {
        let node = Node::open(config);
        let node = node.map_err(|error| format!("cannot open quorate: {error}"))?;
        let gateway = with(Gateway::builder(&node)).listen("http://127.0.0.1:0").serve();
        let gateway = gateway.map_err(|error| format!("cannot open the gateway: {error}"))?;
        Ok(Self { gateway, node })
    }

    /// Returns the member.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns its URL for clients.
    pub fn url(&self) -> &str {
        &self.gateway.urls()[0]
    }
}
