//! Addresses: `host:port`, or the URL of a member's route on an HTTP server.
//!
//! The path tells them apart: `http://host:port` is how etcd writes a member's own port.

use crate::UPGRADE_PATH;

/// The parts of `http[s]://host[:port][/prefix]/quorate`. Applications must not use it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HttpAddress<'a> {
    /// Whether the scheme is `https`.
    pub is_https: bool,
    /// The host and the port, as they were written.
    pub authority: &'a str,
    /// The host, without the brackets of an IPv6 address.
    pub host: &'a str,
    /// The port, or that of the scheme.
    pub port: u16,
    /// The whole path.
    pub path: &'a str,
}

impl<'a> HttpAddress<'a> {
    /// Returns the parts of `address`, or `None` if it is no such URL.
    pub fn parse(address: &'a str) -> Option<Self> {
        let (is_https, rest) = match address.split_once("://")? {
            ("http", rest) => (false, rest),
            ("https", rest) => (true, rest),
            _ => return None,
        };
        // The parts become lines of a request.
        if !rest.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#@,".contains(&byte)) {
            return None;
        }
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok().filter(|port| *port != 0)?),
            None => (authority, if is_https { 443 } else { 80 }),
        };
        let is_valid = without_brackets(host) != host || !host.contains([':', '[', ']']);
        let host = without_brackets(host);
        (is_valid && !host.is_empty() && path.ends_with(UPGRADE_PATH)).then_some(Self {
            is_https,
            authority,
            host,
            port,
            path,
        })
    }
}

/// Returns `host:port` of an address that names a member's own port. Applications must not use it.
pub fn host_and_port(address: &str) -> Option<&str> {
    let schemes = ["http://", "https://"];
    let address = schemes.iter().find_map(|it| address.strip_prefix(it)).unwrap_or(address);
    let address = address.strip_suffix('/').unwrap_or(address);
    let (host, port) = address.rsplit_once(':')?;
    let is_host = !host.is_empty() && !host.contains(['/', ',']);
    (is_host && port.parse::<u16>().is_ok()).then_some(address)
}

/// Returns the host of an address, without the brackets of an IPv6 address. Applications must not
/// use it.
pub fn host_of(address: &str) -> Option<&str> {
    let address = address.trim();
    let address = host_and_port(address).unwrap_or(address);
    match HttpAddress::parse(address) {
        Some(url) => Some(url.host),
        None => address.rsplit_once(':').map(|(host, _)| without_brackets(host)),
    }
}

fn without_brackets(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}
