//! Addresses of a member: one, or several in one text, separated by commas.

use std::collections::BTreeSet;
use std::net::{SocketAddr, ToSocketAddrs as _};

pub(crate) use quorate_streams::host_and_port;

/// Returns the individual addresses of a text.
pub(crate) fn each(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').filter(|address| !address.is_empty())
}

/// Joins several addresses into one text, which does not depend on their order.
pub(crate) fn joined<'a>(addresses: impl IntoIterator<Item = &'a str>) -> String {
    let mut addresses: Vec<&str> = addresses.into_iter().flat_map(each).collect();
    addresses.sort_unstable();
    addresses.join(",")
}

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
    if quorate_types::threads::is_simulated() {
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
