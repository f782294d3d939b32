//! Where the addresses of the replicas come from.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::sync::Arc;

use quorate_streams::HttpAddress;

use crate::address::{self, parts, with_ip};
use crate::replica::exchange::REPLICAS_MAX;

/// The replicas that a source knows at one time.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use]
pub struct Listing {
    pub(crate) addresses: Vec<String>,
    pub(crate) is_ordered: bool,
    pub(crate) wanted: Option<usize>,
}

impl Listing {
    /// Lists replicas in an order that is the same for all of them and at all times. The first ones
    /// create the cluster. Addresses beyond the first 2,048 are ignored.
    pub fn ordered(addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut seen = BTreeSet::new();
        let addresses = addresses.into_iter().map(Into::<String>::into);
        let addresses = addresses.filter(|address| seen.insert(address.clone()));
        Self { addresses: addresses.take(REPLICAS_MAX).collect(), is_ordered: true, wanted: None }
    }

    /// Lists the replicas that exist at present. Those with the lowest addresses create the
    /// cluster, and only while all listed ones respond, and each one that they hear of is listed.
    pub fn unordered(addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let sorted: BTreeSet<String> = addresses.into_iter().map(Into::into).collect();
        Self { is_ordered: false, ..Self::ordered(sorted) }
    }

    /// States how many replicas the platform wants. If those are fewer than the voters, the largest
    /// odd number of them votes. Zero means that the number is unknown.
    pub fn wanted(mut self, count: usize) -> Self {
        self.wanted = Some(count).filter(|count| *count > 0);
        self
    }
}

/// A source of addresses.
#[derive(Clone)]
pub(crate) enum Source {
    Dns(String),
    /// The address of the headless service.
    StatefulSet(String),
    List(Vec<String>),
    Custom(Arc<dyn Fn() -> io::Result<Listing> + Send + Sync>),
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Dns(name) => write!(f, "Dns({name})"),
            Self::StatefulSet(service) => write!(f, "StatefulSet({service})"),
            Self::List(addresses) => write!(f, "List({addresses:?})"),
            Self::Custom(_) => f.write_str("Custom"),
        }
    }
}

impl Source {
    /// Returns an address of the kind that all replicas have; empty if only a listing shows that.
    #[cfg(feature = "axum")]
    pub(crate) fn typical_address(&self) -> &str {
        match self {
            Self::Dns(address) | Self::StatefulSet(address) => address,
            Self::List(addresses) => addresses.first().map_or("", String::as_str),
            Self::Custom(_) => "",
        }
    }

    /// Returns the present replicas; an error is a text for people. It may block.
    pub(crate) fn list(&self, voters: usize) -> Result<Listing, String> {
        match self {
            Self::Dns(name) => Ok(Listing::unordered(resolve(name)?)),
            Self::StatefulSet(service) => {
                let (set, _) = set_and_ordinal(&host_name())?;
                let pods =
                    (0..voters).map(|ordinal| pod_address(service, &format!("{set}-{ordinal}")));
                let others = resolve(service).unwrap_or_default();
                Ok(Listing::ordered(pods.chain(others)))
            }
            Self::List(addresses) => Ok(Listing::ordered(addresses)),
            Self::Custom(list) => {
                list().map_err(|error| format!("cannot list the replicas: {error}"))
            }
        }
    }

    /// Returns the address of this replica, which the configuration does not give. It may block.
    pub(crate) fn own_address(&self, voters: usize) -> Result<String, String> {
        if let Self::StatefulSet(service) = self {
            return Ok(pod_address(service, &host_name()));
        }
        let listing = self.list(voters);
        let listed = listing.iter().flat_map(|listing| &listing.addresses);
        let own: Vec<&String> = listed.filter(|address| is_of_this_machine(address)).collect();
        match (&own[..], self) {
            ([own], _) | ([own, ..], Self::Dns(_)) => Ok((*own).clone()),
            // A service lists only replicas that are ready, unless it is configured otherwise.
            ([], Self::Dns(name)) => {
                let (_, host_and_port, _) = parts(name);
                let port = host_and_port.rsplit(':').next().unwrap_or_default();
                let found = (host_name(), port.parse().unwrap_or(0)).to_socket_addrs();
                let own = found.into_iter().flatten().find(|own| !own.ip().is_loopback());
                own.map(|own| with_ip(name, own.ip())).ok_or_else(|| {
                    listing.err().unwrap_or(format!("{name} does not list this machine; {HINT}"))
                })
            }
            _ => Err(listing.as_ref().err().cloned().unwrap_or_else(|| {
                let count = own.len();
                format!("{count} listed addresses are of this machine: set the replica's address")
            })),
        }
    }

    /// Returns what may be wrong with the platform if replicas do not find each other.
    pub(crate) fn hint(&self) -> Option<&'static str> {
        matches!(self, Self::Dns(_) | Self::StatefulSet(_)).then_some(HINT)
    }
}

/// Returns the name of this machine, without its domain.
pub(crate) fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    name.split('.').next().unwrap_or_default().to_owned()
}

/// Returns the name of a pod's StatefulSet, and its number.
pub(crate) fn set_and_ordinal(pod: &str) -> Result<(String, u32), String> {
    let parts = pod.rsplit_once('-').and_then(|(set, it)| Some((set.to_owned(), it.parse().ok()?)));
    parts.ok_or_else(|| format!("the host name {pod:?}"))
}

/// Returns the address that stands for all of this machine. That of IPv6 includes those of IPv4,
/// unless the machine is configured otherwise.
pub(crate) fn any_address(port: &str) -> String {
    let own = (host_name(), 0).to_socket_addrs().into_iter().flatten();
    let has_v6 = own.into_iter().any(|own| own.is_ipv6() && !own.ip().is_loopback());
    if has_v6 { format!("[::]:{port}") } else { format!("0.0.0.0:{port}") }
}

/// Returns whether an address has a host and a port.
pub(crate) fn has_port(text: &str) -> bool {
    let is_known = address::host_and_port(text).is_some() || HttpAddress::parse(text).is_some();
    is_known && address::host_and_port(parts(text).1).is_some()
}

fn pod_address(service: &str, pod: &str) -> String {
    let (scheme, host_and_port, path) = parts(service);
    format!("{scheme}{pod}.{host_and_port}{path}")
}

/// Returns the address once for each record of its host. Of a host with both kinds of records, only
/// those of IPv4 count, so that no replica is listed twice.
fn resolve(address: &str) -> Result<Vec<String>, String> {
    let found = parts(address).1.to_socket_addrs();
    let found: Vec<SocketAddr> =
        found.map_err(|error| format!("cannot resolve {address}: {error}; {HINT}"))?.collect();
    let has_v4 = found.iter().any(SocketAddr::is_ipv4);
    let found = found.into_iter().filter(|socket| socket.is_ipv4() == has_v4);
    Ok(found.map(|socket| with_ip(address, socket.ip())).collect())
}

fn is_of_this_machine(address: &str) -> bool {
    let is_local = |ip: IpAddr| UdpSocket::bind((ip, 0)).is_ok();
    parts(address).1.to_socket_addrs().into_iter().flatten().any(|socket| is_local(socket.ip()))
}

const HINT: &str = "on Kubernetes, the headless service needs `publishNotReadyAddresses: true`, \
                    and a StatefulSet `podManagementPolicy: Parallel`";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_keep_their_scheme_and_path() {
        assert_eq!(pod_address("peers:2380", "shop-1"), "shop-1.peers:2380");
        assert_eq!(pod_address("http://peers:80/quorate", "a-0"), "http://a-0.peers:80/quorate");
        assert_eq!(
            resolve("http://127.0.0.1:80/quorate").unwrap(),
            ["http://127.0.0.1:80/quorate"]
        );
        assert_eq!(set_and_ordinal("my-shop-12"), Ok(("my-shop".to_owned(), 12)));
        assert!(set_and_ordinal("shop").is_err() && set_and_ordinal("shop-x7").is_err());
        assert!(has_port("peers:1") && has_port("http://peers:1/quorate") && !has_port("peers"));
    }

    #[test]
    fn a_replica_finds_its_own_address_only_if_that_is_unambiguous() {
        let own =
            |list: &[&str]| Source::List(list.iter().map(|&it| it.into()).collect()).own_address(3);
        assert_eq!(own(&["192.0.2.1:1", "127.0.0.1:1"]).as_deref(), Ok("127.0.0.1:1"));
        assert!(own(&["127.0.0.1:1", "127.0.0.1:2"]).unwrap_err().starts_with("2 listed"));
        assert!(own(&["192.0.2.1:1"]).unwrap_err().starts_with("0 listed"));
    }
}
