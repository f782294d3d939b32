//! Where the addresses of the replicas come from.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::ops::Range;
use std::sync::Arc;

use quorate_streams::HttpAddress;
use quorate_supervisor::Listing;

use crate::address::{self, parts, with_ip};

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
    pub(crate) fn typical_address(&self) -> &str {
        match self {
            Self::Dns(address) | Self::StatefulSet(address) => address,
            Self::List(addresses) => addresses.first().map_or("", String::as_str),
            Self::Custom(_) => "",
        }
    }

    /// Returns the present replicas; an error is a text for people. It may block. `first` has the
    /// ordinals of the pods that create the cluster.
    pub(crate) fn list(&self, first: Range<u64>) -> Result<Listing, String> {
        match self {
            Self::Dns(name) => {
                let listing = Listing::unordered(resolve(name)?);
                let is_complete = listing.addresses().len() != SAMPLE_SIZE
                    || std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
                Ok(if is_complete { listing } else { listing.sample() })
            }
            Self::StatefulSet(service) => {
                let (set, _) = set_and_ordinal(&host_name())?;
                let pods = first.map(|ordinal| pod_address(service, &format!("{set}-{ordinal}")));
                let others = resolve(service).unwrap_or_default();
                Ok(Listing::ordered(pods.chain(others)).with_ordinals())
            }
            Self::List(addresses) => Ok(Listing::ordered(addresses)),
            Self::Custom(list) => {
                list().map_err(|error| format!("cannot list the replicas: {error}"))
            }
        }
    }

    /// Returns the address of this replica, which the configuration does not give. It may block.
    pub(crate) fn own_address(&self, listing: Result<&Listing, &String>) -> Result<String, String> {
        if let Self::StatefulSet(service) = self {
            return Ok(pod_address(service, &host_name()));
        }
        let interfaces = address::interface_ips();
        let listed = listing.iter().flat_map(|listing| listing.addresses());
        let own = Vec::from_iter(listed.filter(|it| ips_of(it).any(|ip| is_own(ip, &interfaces))));
        match (&own[..], self) {
            ([own], _) | ([own, ..], Self::Dns(_)) => Ok((*own).clone()),
            // A service lists a replica late, or only when that is ready.
            ([], Self::Dns(name)) => {
                let named = Vec::from_iter(ips_of(&format!("{}:0", host_name())));
                let is_v6 = listing.is_ok_and(|listing| {
                    listing.addresses().iter().any(|address| address.contains('['))
                });
                let best = interfaces
                    .into_iter()
                    .min_by_key(|ip| (ip.is_ipv6() != is_v6, !named.contains(ip)));
                best.map(|ip| with_ip(name, ip)).ok_or_else(|| {
                    listing
                        .err()
                        .cloned()
                        .unwrap_or(format!("{name} does not list this machine; {HINT}"))
                })
            }
            _ => Err(listing.err().cloned().unwrap_or_else(|| {
                let count = own.len();
                format!("{count} listed addresses are of this machine: set the replica's address")
            })),
        }
    }

    /// Returns whether the DNS could list this machine as `address`. It does not block.
    pub(crate) fn could_list(&self, address: &str) -> bool {
        let Self::Dns(name) = self else { return false };
        address::interface_ips().into_iter().any(|ip| with_ip(name, ip) == address)
    }

    /// Returns the default name of the service: its full DNS name, or else an empty one.
    pub(crate) fn service(&self) -> String {
        let (Self::Dns(address) | Self::StatefulSet(address)) = self else { return String::new() };
        let host = parts(address).1.rsplit_once(':').unwrap_or_default().0;
        full_name(host, &std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default())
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
    let ips = address::interface_ips();
    let is_v6_only =
        std::fs::read("/proc/sys/net/ipv6/bindv6only").is_ok_and(|it| it.starts_with(b"1"));
    let has_v6 =
        ips.iter().any(IpAddr::is_ipv6) && !(is_v6_only && ips.iter().any(IpAddr::is_ipv4));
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

/// Returns the IP addresses of a host, or its last good ones.
pub(crate) fn ips_of(address: &str) -> impl Iterator<Item = IpAddr> + use<> {
    quorate_streams::resolver::resolve(parts(address).1)
        .into_iter()
        .flatten()
        .map(|socket| socket.ip())
}

/// With `ip_nonlocal_bind`, any address can be bound. Some systems forbid listing the interfaces.
fn is_own(ip: IpAddr, interfaces: &[IpAddr]) -> bool {
    let may_be_unlisted = ip.is_loopback() || interfaces.is_empty();
    interfaces.contains(&ip) || (may_be_unlisted && UdpSocket::bind((ip, 0)).is_ok())
}

/// Completes a host name with the first search domain, which on Kubernetes has the namespace. That
/// needs no lookup, so an outage of the DNS changes no name.
fn full_name(host: &str, resolv_conf: &str) -> String {
    let parse = |text: &str| resolv_conf::Config::parse_with_errors(text.as_bytes()).0;
    let is_docker = parse(resolv_conf).nameservers.last() == Some(&DOCKER_DNS.into());
    // Line by line, because an empty `search` would hide the domains before it.
    // The parser skips a domain with a comma. That would rename a service that runs.
    let first_domain = |line: &str| {
        let config = parse(&line.replace(',', "%2C"));
        config.get_last_search_or_domain().next().map(|domain| domain.replace("%2C", ","))
    };
    let domain = if is_docker { None } else { resolv_conf.lines().rev().find_map(first_domain) };
    let domain = format!("{}.", domain.unwrap_or_default().trim_end_matches('.')).to_lowercase();
    let host = host.to_lowercase();
    let name = match host.split_once('.') {
        None => format!("{host}.{domain}"),
        Some((first, rest)) if domain.starts_with(&format!("{rest}.")) => {
            format!("{first}.{domain}")
        }
        Some(_) => host,
    };
    name.trim_end_matches('.').to_owned()
}

/// Route 53, and with it ECS, responds with at most so many of the records of a name.
const SAMPLE_SIZE: usize = 8;

/// Docker resolves short names itself, and passes on the domains of each machine.
const DOCKER_DNS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

const HINT: &str = "on Kubernetes, the headless service needs `publishNotReadyAddresses: true`, \
                    and a StatefulSet `podManagementPolicy: Parallel`; with `ordinals.start`, set \
    `first_ordinal`";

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
    fn each_spelling_of_a_service_gives_its_full_name() {
        let pod = "nameserver 10.96.0.10\r\n# search x\n\
                   search\tprod.svc.cluster.local. svc.cluster.local\n";
        for host in ["shop", "Shop.prod", "shop.prod.svc", "shop.prod.svc.cluster.local."] {
            assert_eq!(full_name(host, pod), "shop.prod.svc.cluster.local");
        }
        assert_eq!(full_name("shop.pro", pod), "shop.pro");
        for other in ["", "search .", "search host.example\nnameserver 127.0.0.11"] {
            assert_eq!(full_name("shop", other), "shop");
        }
    }

    #[test]
    fn the_last_line_with_a_domain_completes_the_name() {
        for (resolv_conf, expected) in [
            ("domain a.test", "shop.a.test"),
            ("domain a.test\nsearch B.test c.test", "shop.b.test"),
            ("search b.test\ndomain a.test", "shop.a.test"),
            ("search a.test\nsearch b.test # c.test", "shop.b.test"),
            ("domain a.test\nsearch", "shop.a.test"),
            ("; search a.test", "shop"),
            ("search a.test,b.test c.test", "shop.a.test,b.test"),
            ("unknown\noptions unknown ndots:x\nnameserver x\n  search a.test", "shop.a.test"),
            ("nameserver 127.0.0.11\nnameserver 10.0.0.1\nsearch a.test", "shop.a.test"),
        ] {
            assert_eq!(full_name("shop", resolv_conf), expected, "{resolv_conf:?}");
        }
    }

    #[test]
    fn a_replica_finds_its_own_address_only_if_that_is_unambiguous() {
        let own = |list: &[&str]| {
            Source::List(Vec::new()).own_address(Ok(&Listing::ordered(list.iter().copied())))
        };
        assert_eq!(own(&["192.0.2.1:1", "127.0.0.1:1"]).as_deref(), Ok("127.0.0.1:1"));
        assert!(own(&["127.0.0.1:1", "127.0.0.1:2"]).unwrap_err().starts_with("2 listed"));
        assert!(own(&["192.0.2.1:1"]).unwrap_err().starts_with("0 listed"));
    }
}
