//! The URLs in flags.

use std::net::SocketAddr;

use socket2::{Domain, Socket, Type};
use tracing::warn;

use crate::given::{BadValue, FlagValues};

/// Returns the URLs of a flag.
pub(crate) fn urls(given: &FlagValues, name: &str) -> Result<Vec<String>, BadValue> {
    let urls = given.list(name);
    for url in &urls {
        host_and_port(url).map_err(|why| given.wrong(name, why))?;
    }
    Ok(urls)
}

/// Returns the URLs of a flag for clients, which may be those of unix sockets.
pub(crate) fn client_urls(given: &FlagValues, name: &str) -> Result<Vec<String>, BadValue> {
    let urls = given.list(name);
    for url in urls.iter().filter(|it| !it.starts_with("unix://") && !it.starts_with("unixs://")) {
        host_and_port(url).map_err(|why| given.wrong(name, why))?;
    }
    Ok(urls)
}

/// Returns the URLs that the cluster reports to clients. Without a flag for them, they follow from
/// those that the member listens at.
pub(crate) fn advertised_to_clients(given: &FlagValues) -> Result<Vec<String>, BadValue> {
    if given.has("advertise-client-urls") || !given.has("listen-client-urls") {
        return client_urls(given, "advertise-client-urls");
    }
    let mut urls = client_urls(given, "listen-client-urls")?;
    for url in &mut urls {
        if let Some(address) = socket_address(url).filter(|it| it.ip().is_unspecified()) {
            let host = own_host(given).ok_or_else(|| BadValue(NOT_ADVERTISED.to_owned()))?;
            let scheme = url.split(':').next().unwrap_or_default();
            *url = format!("{scheme}://{host}:{}", address.port());
        }
    }
    if !urls.iter().all(|url| is_local(url)) {
        urls.retain(|url| !is_local(url));
    }
    warn!("--advertise-client-urls is missing, using {}", urls.join(","));
    Ok(urls)
}

/// Returns the URLs to listen at for `url`, which is one of `all`. As in etcd, `0.0.0.0` and `[::]`
/// both stand for all addresses of IPv4 and IPv6, unless another URL names one at that port.
pub(crate) fn listened_at(url: &str, all: &[String]) -> Vec<String> {
    let Some(own) = socket_address(url).filter(|it| it.ip().is_unspecified()) else {
        return vec![url.to_owned()];
    };
    let is_rival = |other: SocketAddr| {
        own.port() != 0 && other.port() == own.port() && other.is_ipv4() != own.is_ipv4()
    };
    let has_rival = all.iter().filter_map(|url| socket_address(url)).any(is_rival);
    let hosts: &[&str] =
        match Socket::new(Domain::IPV6, Type::STREAM, None).and_then(|it| it.only_v6()) {
            Ok(false) if !has_rival => &["[::]"],
            Ok(true) if !has_rival => &["0.0.0.0", "[::]"],
            // Or the system has no IPv6.
            _ => return vec![url.to_owned()],
        };
    let scheme = url.split(':').next().unwrap_or_default();
    hosts.iter().map(|host| format!("{scheme}://{host}:{}", own.port())).collect()
}

/// Returns the name by which other machines know this one.
fn own_host(given: &FlagValues) -> Option<String> {
    let peer_urls = given.list("initial-advertise-peer-urls");
    if let Some(url) = peer_urls.iter().find(|url| !is_local(url)) {
        return Some(host_and_port(url).ok()?.rsplit_once(':')?.0.to_owned());
    }
    // etcd refuses such flags, but starts with such a file.
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    Some(name.trim().to_owned()).filter(|name| given.is_from_file && name != "localhost")
}

/// Returns whether a URL is useless on other machines.
fn is_local(url: &str) -> bool {
    let is_local =
        |address: SocketAddr| address.ip().is_loopback() || address.ip().is_unspecified();
    url.starts_with("unix")
        || url.contains("//localhost:")
        || socket_address(url).is_some_and(is_local)
}

fn socket_address(url: &str) -> Option<SocketAddr> {
    host_and_port(url).ok()?.parse().ok()
}

/// Returns a URL without its scheme.
pub(crate) fn host_and_port(url: &str) -> Result<&str, String> {
    let rest = ["http://", "https://"].iter().find_map(|scheme| url.strip_prefix(scheme));
    let rest = rest.ok_or_else(|| format!("URL scheme must be http or https: {url}"))?;
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    if rest.contains('/') {
        return Err(format!("URL must not contain a path: {url}"));
    }
    match rest.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(rest),
        _ => Err(format!("URL address does not have the form \"host:port\": {url}")),
    }
}

/// The text of etcd.
const NOT_ADVERTISED: &str =
    "--advertise-client-urls is required when --listen-client-urls is set explicitly";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::given::Invocation;

    fn advertised(listen: &str, peer: &str) -> String {
        let words = ["", "--listen-client-urls", listen, "--initial-advertise-peer-urls", peer];
        let read = FlagValues::read(words.into_iter().map(str::to_owned), std::iter::empty());
        let Ok(Invocation::Run(given)) = read else { panic!("{read:?}") };
        advertised_to_clients(&given).map_or_else(|error| error.0, |urls| urls.join(","))
    }

    #[test]
    fn other_machines_are_never_sent_to_localhost() {
        assert_eq!(advertised("http://0.0.0.0:1", ""), NOT_ADVERTISED);
        assert_eq!(advertised("https://[::]:1", "http://a:2"), "https://a:1");
        assert_eq!(advertised("http://127.0.0.1:1,http://a:1,unix://s", ""), "http://a:1");
        assert_eq!(advertised("http://127.0.0.1:1", ""), "http://127.0.0.1:1");
    }
}
