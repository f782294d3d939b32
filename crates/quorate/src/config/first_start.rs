//! The settings by which a member enters its cluster, and their validation.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::Limits;
use quorate_streams::HttpAddress;
use quorate_transport::tcp::Security;
use quorate_types::MemberId;

use crate::address;
use crate::config::cluster::Cluster;
use crate::config::identity::{Identity, MemberOrigin};
use crate::config::{Config, Network, check_name, within, wrong};
use crate::error::{ConfigError, OpenError};

/// How a member joins a cluster; see [`Config::join`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct JoinSettings {
    /// The address of any member of the cluster.
    pub via: String,
    /// Whether it stays a learner. Default: no.
    pub only_listens: bool,
    /// Whether it replaces the member that had the same address and has lost its data. That member
    /// is removed permanently. Default: no.
    pub takes_over: bool,
}

/// What the replica that opens a member gives it.
#[derive(Clone)]
pub(crate) struct ReplicaLink {
    /// The member to create if there are no data.
    pub(crate) identity: Identity,
    /// Returns the response to a contact request, if that comes from a replica.
    pub(crate) respond: Responder,
}

type Responder = Arc<dyn Fn(&[u8]) -> Option<Result<Bytes, String>> + Send + Sync>;

impl std::fmt::Debug for ReplicaLink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplicaLink").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl JoinSettings {
    /// Joins through the member at this address.
    pub(crate) fn via(address: String) -> Self {
        Self { via: address, only_listens: false, takes_over: false }
    }
}

impl Config {
    /// Returns the cluster to bootstrap: the described one, or this member alone.
    pub(crate) fn described_cluster(&self) -> Cluster {
        let alone = || Cluster::of_names(DEFAULT_TOKEN, [self.name.clone()]);
        self.cluster.clone().unwrap_or_else(alone)
    }

    /// Rejects the data of another member, or of a cluster with another token. The description may
    /// otherwise have changed: the replicated state takes precedence over it.
    pub(crate) fn check_identity(&self, found: &Identity, path: &Path) -> Result<(), OpenError> {
        let is_same_token = match (&self.cluster, &found.beginning) {
            (Some(described), MemberOrigin::Bootstrap(bootstrapped)) => {
                described.token == bootstrapped.token
            }
            _ => true,
        };
        if is_same_token && found.name == self.name {
            return Ok(());
        }
        let cluster = self.cluster.as_ref();
        let cluster = cluster.map(|cluster| format!(" of a cluster {:?}", cluster.token));
        let expected = format!("member {:?}{}", self.name, cluster.unwrap_or_default());
        Err(OpenError::ForeignData { path: path.to_owned(), found: found.describe(), expected })
    }

    /// Returns the configured address of the member, or its name.
    pub(crate) fn own_address(&self) -> String {
        self.given_address().unwrap_or(&self.name).to_owned()
    }

    /// Returns the configured address of the member, if there is one.
    pub(crate) fn given_address(&self) -> Option<&str> {
        let described =
            || self.described_address().or_else(|| own_address(&self.members_at, &self.name));
        self.address.as_ref().or_else(described).map(String::as_str)
    }

    pub(crate) fn described_address(&self) -> Option<&String> {
        own_address(&self.cluster, &self.name)
    }

    pub(crate) fn validate_joining(&self) -> Result<(), ConfigError> {
        let is_tcp = matches!(self.network, Network::Tcp(_));
        if let Some(address) = self.address.as_ref().filter(|address| !self.is_reached(address)) {
            return Err(self.unreached("address", address));
        }
        if self.is_without_listener && self.listen.is_some() {
            let found = "mutually exclusive with `without_listener`".to_owned();
            return Err(wrong("network (listen)", found, "only one of them".to_owned()));
        }
        if is_tcp && self.listen.is_none() && self.listen_address(&self.own_address()).is_some() {
            let count = address::each(&self.own_address()).count();
            let expected = "an address, because other members use several addresses";
            if count > 1 {
                return Err(wrong("network (listen)", "missing".to_owned(), expected.to_owned()));
            }
        }
        let Some(join) = &self.join else { return Ok(()) };
        if self.cluster.is_some() {
            let found = "mutually exclusive with `cluster`".to_owned();
            return Err(wrong("join", found, "only one of them".to_owned()));
        }
        if !self.is_reached(&join.via) {
            return Err(self.unreached("join", &join.via));
        }
        if is_tcp && self.address.is_none() {
            return Err(wrong("address", "missing".to_owned(), HOST_AND_PORT.to_owned()));
        }
        if matches!(self.network, Network::None) {
            let expected = "a hub or TCP to join a cluster".to_owned();
            return Err(wrong("network", format!("{:?}", self.network), expected));
        }
        Ok(())
    }

    /// Returns the error for `addresses` that the network cannot use.
    fn unreached(&self, field: &'static str, addresses: &str) -> ConfigError {
        let is_https = |it| HttpAddress::parse(it).is_some_and(|url| url.is_https);
        let needs_dialer = !self.dialer.is_custom() && address::each(addresses).any(is_https);
        let expected = if needs_dialer { "http, or a `dialer` for https" } else { HOST_AND_PORT };
        wrong(field, format!("{addresses:?}"), expected.to_owned())
    }

    /// Returns whether the network can use `addresses`, and is as secure as they require.
    fn is_reached(&self, addresses: &str) -> bool {
        let Network::Tcp(security) = &self.network else { return true };
        let is_custom = self.dialer.is_custom();
        addresses.split(',').all(|it| match (HttpAddress::parse(it), address::host_and_port(it)) {
            (Some(url), _) => is_custom || !url.is_https,
            (_, Some(_)) => *security != Security::Insecure || !it.starts_with(address::ENCRYPTED),
            _ => is_custom && !it.is_empty() && !it.contains(char::is_whitespace),
        })
    }

    #[cfg(feature = "discovery-no-provider")]
    pub(crate) fn validate_discovery(&self) -> Result<(), ConfigError> {
        if self.discovery.is_none() {
            return Ok(());
        }
        if self.cluster.is_some() || self.join.is_some() {
            let found = "mutually exclusive with `cluster` and `join`".to_owned();
            return Err(wrong("discovery", found, "only one of them".to_owned()));
        }
        let is_port = |address| address::host_and_port(address).is_some();
        if !self.address.as_ref().is_some_and(|it| it.split(',').all(is_port)) {
            let expected = format!("{HOST_AND_PORT} for discovery");
            return Err(wrong("address", format!("{:?}", self.address), expected));
        }
        if matches!(self.network, Network::None | Network::Hub(_)) {
            let expected = "TCP or a custom transport for discovery";
            return Err(wrong("network", format!("{:?}", self.network), expected.to_owned()));
        }
        Ok(())
    }

    pub(crate) fn validate_cluster(&self, cluster: &Cluster) -> Result<(), ConfigError> {
        if let Some(name) = &cluster.ambiguous {
            let found = format!("two members named {name:?}");
            return Err(wrong("cluster", found, "unique member names".to_owned()));
        }
        let count = cluster.members.len();
        within("cluster (number of members)", count, 1, MEMBERS_MAX)?;
        if !(1..=TOKEN_LEN_MAX).contains(&cluster.token.len())
            || cluster.token.contains(char::is_control)
        {
            let expected = format!("1 to {TOKEN_LEN_MAX} bytes without control characters");
            return Err(wrong("cluster (token)", format!("{:?}", cluster.token), expected));
        }
        let mut known = BTreeSet::new();
        for (name, addresses) in &cluster.members {
            check_name("cluster (member name)", name)?;
            self.validate_addresses(addresses)?;
            if let Some(twice) = address::each(addresses).find(|address| !known.insert(*address)) {
                let found = format!("duplicate address {twice:?}");
                return Err(wrong("cluster", found, "unique addresses".to_owned()));
            }
        }
        if !cluster.members.contains_key(&self.name) {
            let names: Vec<&str> = cluster.names().collect();
            let expected = format!("one of the members of `cluster`: {}", names.join(", "));
            return Err(wrong("name", format!("{:?}", self.name), expected));
        }
        let ids: BTreeSet<MemberId> = cluster.ids().into_values().collect();
        if ids.len() != count {
            let found = "members with equal ids".to_owned();
            return Err(wrong("cluster", found, "unique addresses".to_owned()));
        }
        if count > 1 && matches!(self.network, Network::None) {
            let expected = "a hub, TCP or a custom transport for several members";
            return Err(wrong("network", "None".to_owned(), expected.to_owned()));
        }
        Ok(())
    }

    /// Checks the addresses of a member of the cluster.
    pub(crate) fn validate_addresses(&self, addresses: &str) -> Result<(), ConfigError> {
        let field = "cluster (member address)";
        let count_max = Limits::MEMBER_URLS_MAX;
        let size_max = Limits::MEMBER_TEXT_MAX;
        let is_long = address::each(addresses).any(|address| address.len() > size_max);
        if is_long || addresses.contains(char::is_whitespace) {
            let expected = format!("an address without spaces of up to {size_max} bytes");
            return Err(wrong(field, format!("{addresses:?}"), expected));
        }
        if address::each(addresses).count() > count_max {
            let expected = format!("up to {count_max} addresses");
            return Err(wrong(field, format!("{addresses:?}"), expected));
        }
        if !self.is_reached(addresses) {
            return Err(self.unreached(field, addresses));
        }
        Ok(())
    }
}

/// Returns the address of a member in a description, if there is one.
fn own_address<'a>(described: &'a Option<Cluster>, name: &str) -> Option<&'a String> {
    described.as_ref()?.members.get(name).filter(|address| !address.is_empty())
}

/// With TLS, also `https://host:port`.
const HOST_AND_PORT: &str = "host:port or http://host:port";

/// The default token of a cluster of one member.
const DEFAULT_TOKEN: &str = "quorate";

/// With more members, every write waits for a larger quorum, for little benefit: seven members
/// tolerate the loss of three.
pub(crate) const MEMBERS_MAX: usize = 7;

/// The length allows for a discovery URL, which serves as a token.
const TOKEN_LEN_MAX: usize = 1_000;
