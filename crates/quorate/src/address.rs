//! Addresses of a member: one, or several in one text, separated by commas.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

pub(crate) use quorate_streams::host_and_port;
pub(crate) use quorate_types::addresses::{each, first_and_rest, joined};

/// Converts the addresses of a text into the form that TCP can use. Others are left unchanged.
pub(crate) fn for_tcp(text: &str) -> String {
    let addresses: Vec<&str> =
        each(text).map(|address| host_and_port(address).unwrap_or(address)).collect();
    addresses.join(",")
}

/// The beginning of an address that requires TLS.
pub(crate) const ENCRYPTED: &str = "https://";

/// Returns whether two texts name the same addresses, after resolving host names if necessary.
pub(crate) fn are_same_addresses(one: &str, other: &str) -> bool {
    let one = for_tcp(one);
    let other = for_tcp(other);
    if joined([one.as_str()]) == joined([other.as_str()]) {
        return true;
    }
    // A simulated machine has one name.
    if quorate_runtime::threads::is_simulated() {
        return false;
    }
    let resolve = |addresses: &str| -> Vec<BTreeSet<SocketAddr>> {
        let resolved = each(addresses)
            .map(|address| address.to_socket_addrs().map(Iterator::collect).unwrap_or_default());
        resolved.collect()
    };
    let one = resolve(&one);
    let other = resolve(&other);
    let are_among = |indexes: &[BTreeSet<SocketAddr>], others: &[BTreeSet<SocketAddr>]| {
        indexes.iter().all(|index| others.iter().any(|other| !index.is_disjoint(other)))
    };
    one.len() == other.len() && are_among(&one, &other) && are_among(&other, &one)
}

/// Returns the host and port of an address, with the texts before and after them.
pub(crate) fn parts(address: &str) -> (&str, &str, &str) {
    let start = address.find("://").map_or(0, |index| index + 3);
    let end = address[start..].find('/').map_or(address.len(), |index| start + index);
    (&address[..start], &address[start..end], &address[end..])
}

/// Returns an address with another host.
pub(crate) fn with_ip(address: &str, ip: IpAddr) -> String {
    let (scheme, host_and_port, path) = parts(address);
    let port = host_and_port.rsplit(':').next().and_then(|port| port.parse().ok());
    format!("{scheme}{}{path}", SocketAddr::new(ip, port.unwrap_or(80)))
}

/// Returns the addresses of the interfaces that other machines can reach, those of IPv4 first.
pub(crate) fn interface_ips() -> Vec<IpAddr> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let mut ips =
        Vec::from_iter(interfaces.iter().map(|it| it.ip()).filter(|ip| !ip.is_loopback()));
    ips.sort_by_key(IpAddr::is_ipv6);
    ips
}

/// Returns where a member at `own` is reached while that name does not resolve. `listener` is
/// unspecified if the member takes connections at all addresses.
pub(crate) fn without_name(own: &str, listener: IpAddr) -> String {
    let Some(named) = each(own).find(|it| quorate_streams::resolver::name_in(it).is_some()) else {
        return String::new();
    };
    let ips = if listener.is_unspecified() { interface_ips() } else { vec![listener] };
    Vec::from_iter(ips.into_iter().take(IPS_MAX).map(|ip| with_ip(named, ip))).join(",")
}

/// A peer tries one after the other.
const IPS_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_urls_are_accepted() {
        let address = "http://127.0.0.1:2380";
        assert_eq!(host_and_port(address), Some("127.0.0.1:2380"));
        assert_eq!(host_and_port("http://a.example:2380/"), Some("a.example:2380"));
        assert_eq!(host_and_port("https://a.example:2380"), Some("a.example:2380"));
        assert_eq!(host_and_port("[::1]:2380"), Some("[::1]:2380"));
        for bad in ["", "host", ":2380", "unix://host:2380", "http://host:2380/x", "host:port"] {
            assert_eq!(host_and_port(bad), None, "{bad}");
        }
    }

    #[test]
    fn several_addresses_are_one_text() {
        assert_eq!(joined(["http://b:1,http://a:1", "", "c:1"]), "c:1,http://a:1,http://b:1");
        assert_eq!(for_tcp("c:1,http://a:1,https://b:1/"), "c:1,a:1,b:1");
        assert_eq!(for_tcp("http://a:1/quorate"), "http://a:1/quorate");
    }
}
