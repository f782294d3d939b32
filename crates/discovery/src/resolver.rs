//! The machine's settings for DNS, as `resolv.conf(5)` describes them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

/// The name servers, and the way to query them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Resolver {
    pub(crate) servers: Vec<SocketAddr>,
    pub(crate) timeout: Duration,
    pub(crate) attempts: usize,
    /// Whether queries begin with any server instead of the first one.
    pub(crate) rotates: bool,
    search: Vec<String>,
    /// A name with fewer dots is first tried with the domains of `search`.
    ndots: usize,
}

impl Resolver {
    /// Returns the default settings with `servers`, or those of the machine if there are none.
    pub(crate) fn new(servers: &[SocketAddr]) -> Self {
        if servers.is_empty() {
            let text = std::fs::read("/etc/resolv.conf").unwrap_or_default();
            return Self::parse(&String::from_utf8_lossy(&text));
        }
        Self { servers: servers.to_vec(), ..Self::parse("") }
    }

    /// Reads a configuration with the defaults and limits of the C library, which also skips what
    /// it does not understand.
    fn parse(text: &str) -> Self {
        let mut resolver = Self {
            servers: Vec::new(),
            timeout: Duration::from_secs(5),
            attempts: 2,
            rotates: false,
            search: Vec::new(),
            ndots: 1,
        };
        for line in text.lines() {
            let mut words = line.split_whitespace().take_while(|it| !it.starts_with(['#', ';']));
            match words.next() {
                Some("nameserver") => resolver.servers.extend(words.next().and_then(server)),
                Some("search" | "domain") => resolver.search = words.map(str::to_owned).collect(),
                Some("options") => words.for_each(|option| resolver.set(option)),
                _ => {}
            }
        }
        resolver.servers.truncate(3);
        if resolver.servers.is_empty() {
            resolver.servers.push((Ipv4Addr::LOCALHOST, PORT).into());
        }
        resolver
    }

    fn set(&mut self, option: &str) {
        let (name, value) = option.split_once(':').unwrap_or((option, ""));
        match (name, value.parse::<u16>()) {
            ("ndots", Ok(count)) => self.ndots = count.min(15).into(),
            ("timeout", Ok(time)) => self.timeout = Duration::from_secs(time.clamp(1, 30).into()),
            ("attempts", Ok(count)) => self.attempts = count.clamp(1, 5).into(),
            ("rotate", _) => self.rotates = true,
            _ => {}
        }
    }

    /// Returns the full names that `name` may stand for, in the order in which they are tried.
    pub(crate) fn candidates(&self, name: &str) -> Vec<String> {
        if let Some(absolute) = name.strip_suffix('.') {
            return vec![absolute.to_owned()];
        }
        let domains = self.search.iter().map(|it| it.trim_matches('.')).filter(|it| !it.is_empty());
        let mut names: Vec<String> = domains.map(|domain| format!("{name}.{domain}")).collect();
        let is_first = name.matches('.').count() >= self.ndots;
        names.insert(if is_first { 0 } else { names.len() }, name.to_owned());
        names
    }
}

/// Parses an IP address, which may have a zone: `fe80::1%eth0`.
fn server(text: &str) -> Option<SocketAddr> {
    text.split('%').next()?.parse::<IpAddr>().ok()?;
    (text, PORT).to_socket_addrs().ok()?.next()
}

const PORT: u16 = 53;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_and_options_are_read() {
        let resolver = Resolver::parse(
            "# nameserver 127.0.0.9\nnameserver 127.0.0.2\r\nnameserver\tfe80::1%lo \nnameserver\n\
             options rotate timeout:1 unknown attempts:9",
        );
        let servers: Vec<String> = resolver.servers.iter().map(ToString::to_string).collect();
        assert_eq!(servers, ["127.0.0.2:53", "[fe80::1%1]:53"]);
        assert_eq!((resolver.timeout.as_secs(), resolver.attempts, resolver.rotates), (1, 5, true));
    }

    #[test]
    fn short_names_are_first_tried_with_the_search_domains() {
        let resolver = Resolver::parse("domain old\nsearch ns.svc svc. . # x\noptions ndots:2");
        assert_eq!(resolver.candidates("a.b"), ["a.b.ns.svc", "a.b.svc", "a.b"]);
        assert_eq!(resolver.candidates("a.b.c"), ["a.b.c", "a.b.c.ns.svc", "a.b.c.svc"]);
        assert_eq!(resolver.candidates("a."), ["a"]);
    }
}
