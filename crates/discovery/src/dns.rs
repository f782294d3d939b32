//! SRV records that name the members of a cluster.

use std::collections::BTreeSet;
use std::net::{SocketAddr, ToSocketAddrs as _};

use crate::course::SearchRun;
use crate::discovery::JoiningMember;
use crate::dns_query::{self, SrvTarget};
use crate::error::DiscoveryError;

/// The location of the records.
#[derive(Clone, Debug)]
pub(crate) struct DnsLocation {
    /// Distinguishes the cluster from others with the same members.
    pub(crate) token: String,
    pub(crate) domain: String,
    /// The suffix of the service names; empty for none.
    pub(crate) suffix: String,
    /// The name servers to query; empty for those in the machine's configuration.
    pub(crate) servers: Vec<SocketAddr>,
}

/// The content of a record, with the addresses of its host.
#[derive(Clone)]
struct DnsRecord {
    scheme: &'static str,
    /// Host and port.
    endpoint: String,
    addresses: BTreeSet<SocketAddr>,
}

impl DnsLocation {
    pub(crate) fn of(domain: String) -> Self {
        let token = "etcd-cluster".to_owned();
        Self { token, domain, suffix: String::new(), servers: Vec::new() }
    }

    /// Looks up the records and identifies the joining member among them, by its address.
    pub(crate) fn find(
        &self,
        course: &mut SearchRun,
        joiner: &JoiningMember<'_>,
    ) -> Result<String, DiscoveryError> {
        let records = self.clone();
        let urls = joiner.urls.to_vec();
        let (found, own) = course.run(move || (records.look_up(), addresses_of(&urls)))?;
        let found = one_for_each_member(found?, joiner.urls);
        let members = describe(&found, &own, joiner)?;
        course.found(found.len(), found.len());
        Ok(members)
    }

    fn service(&self, service: &str) -> String {
        let suffix = if self.suffix.is_empty() { "" } else { "-" };
        format!("_{service}{suffix}{}._tcp.{}", self.suffix, self.domain)
    }

    /// Returns all records with a resolvable host, those for `https` first.
    fn look_up(&self) -> Result<Vec<DnsRecord>, DiscoveryError> {
        let services = [("https", "etcd-server-ssl"), ("http", "etcd-server")]
            .map(|(scheme, service)| (scheme, self.service(service)));
        let mut records = Vec::new();
        let mut trouble = Vec::new();
        for (scheme, service) in &services {
            let targets = dns_query::look_up(service, &self.servers).unwrap_or_else(|error| {
                trouble.push(error.to_string());
                Vec::new()
            });
            for SrvTarget { host, port } in targets {
                let endpoint = format!("{host}:{port}");
                match resolve(&host, port) {
                    Ok(found) => {
                        records.push(DnsRecord { scheme, endpoint, addresses: found.collect() });
                    }
                    Err(error) => trouble.push(format!("{endpoint}: {error}")),
                }
            }
        }
        if !records.is_empty() {
            return Ok(records);
        }
        let detail =
            if trouble.is_empty() { "no records found".to_owned() } else { trouble.join(", ") };
        let services = services.map(|(_, service)| service).join(" and ");
        Err(DiscoveryError::NoRecords { services, detail })
    }
}

/// Returns the addresses of a target. It is a full name, so it is resolved with its final dot,
/// which excludes search domains. The hosts file knows names only without that dot.
fn resolve(host: &str, port: u16) -> std::io::Result<impl Iterator<Item = SocketAddr> + use<>> {
    let is_domain = host.contains('.') && host.parse::<std::net::IpAddr>().is_err();
    if is_domain && let Ok(found) = (format!("{host}."), port).to_socket_addrs() {
        return Ok(found);
    }
    (host, port).to_socket_addrs()
}

/// Keeps one record for each member. If members have records of both kinds, those with the scheme
/// of the joining member's own URLs are kept, which all members of a cluster share. So each member
/// gets the same description of the cluster.
fn one_for_each_member(mut records: Vec<DnsRecord>, own_urls: &[String]) -> Vec<DnsRecord> {
    records.sort_by(|a, b| (b.scheme, &a.endpoint).cmp(&(a.scheme, &b.endpoint)));
    let mut distinct: Vec<DnsRecord> = Vec::new();
    for record in records {
        let is_same = |known: &DnsRecord| known.scheme == record.scheme && known.leads_to(&record);
        if !distinct.iter().any(is_same) {
            distinct.push(record);
        }
    }
    let is_encrypted = own_urls.iter().any(|url| url.starts_with("https://"));
    let own_scheme = if is_encrypted { "https" } else { "http" };
    let is_counted = |record: &&DnsRecord| {
        record.scheme == own_scheme || !has_record_of(own_scheme, record, &distinct)
    };
    distinct.iter().filter(is_counted).cloned().collect()
}

/// Returns whether the member of `record` also has a record with `scheme`. That may have another
/// port. Then members on a shared host are distinguished by their number: if there are as many
/// records of either kind, they are the same members.
fn has_record_of(scheme: &str, record: &DnsRecord, all: &[DnsRecord]) -> bool {
    let count = |scheme: &str| {
        all.iter().filter(|it| it.scheme == scheme && it.shares_host_with(record)).count()
    };
    all.iter().any(|other| other.scheme == scheme && other.leads_to(record))
        || count(scheme) == count(record.scheme)
}

impl DnsRecord {
    /// Returns whether both records lead to the same socket.
    fn leads_to(&self, other: &Self) -> bool {
        !self.addresses.is_disjoint(&other.addresses)
    }

    /// Returns whether the hosts of both records have an address in common.
    fn shares_host_with(&self, other: &Self) -> bool {
        self.addresses.iter().any(|own| other.addresses.iter().any(|it| it.ip() == own.ip()))
    }
}

/// Returns the addresses of the hosts in URLs, each with the scheme of its URL.
fn addresses_of(urls: &[String]) -> Vec<(String, SocketAddr)> {
    let mut found = Vec::new();
    for (scheme, endpoint) in urls.iter().filter_map(|url| url.split_once("://")) {
        // A host without an address cannot match a record, so errors are ignored.
        for address in endpoint.to_socket_addrs().into_iter().flatten() {
            found.push((scheme.to_owned(), address));
        }
    }
    found
}

/// Returns the members in etcd's format: this one with its name, the others with numbers.
fn describe(
    records: &[DnsRecord],
    own: &[(String, SocketAddr)],
    joiner: &JoiningMember<'_>,
) -> Result<String, DiscoveryError> {
    let mut number = 0;
    let mut members = Vec::new();
    let mut own_count = 0;
    let urls: Vec<String> =
        records.iter().map(|record| format!("{}://{}", record.scheme, record.endpoint)).collect();
    for (record, url) in records.iter().zip(&urls) {
        let mut matching = own.iter().filter(|(_, address)| record.addresses.contains(address));
        if matching.any(|(scheme, _)| scheme == record.scheme) {
            own_count += 1;
            members.push(format!("{}={url}", joiner.name));
            continue;
        }
        if number.to_string() == joiner.name {
            number += 1;
        }
        members.push(format!("{number}={url}"));
        number += 1;
    }
    if own_count == 1 {
        return Ok(members.join(","));
    }
    let name = joiner.name.to_owned();
    let own = joiner.urls.join(", ");
    Err(DiscoveryError::NotAmongRecords { name, urls: own, members: urls.join(", ") })
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use crate::discovery::Registration;

    struct Nothing;

    impl Registration for Nothing {
        fn is_begun(&mut self, _id: &str) -> bool {
            false
        }

        fn note(&mut self, _id: &str, _begins: bool) -> io::Result<()> {
            Ok(())
        }
    }

    fn record(scheme: &'static str, endpoint: &str) -> DnsRecord {
        let addresses = addresses_of(&[format!("http://{endpoint}")]);
        let addresses = addresses.into_iter().map(|(_, address)| address).collect();
        DnsRecord { scheme, endpoint: endpoint.to_owned(), addresses }
    }

    /// Returns the members that result from records, given as URLs.
    fn members_of(records: &[&str], name: &str, url: &str) -> Result<String, DiscoveryError> {
        let records = records.iter().map(|url| match url.split_once("://") {
            Some(("https", endpoint)) => record("https", endpoint),
            Some((_, endpoint)) => record("http", endpoint),
            None => panic!("{url} has no scheme"),
        });
        let urls = [url.to_owned()];
        let joiner = JoiningMember {
            name,
            urls: &urls,
            id: String::new(),
            size_max: 7,
            registration: &mut Nothing,
        };
        let records = one_for_each_member(records.collect(), &urls);
        describe(&records, &addresses_of(&urls), &joiner)
    }

    fn members(name: &str, url: &str) -> Result<String, DiscoveryError> {
        let records = ["https://127.0.0.1:1", "http://127.0.0.1:2", "http://127.0.0.1:3"];
        members_of(&records, name, url)
    }

    #[test]
    fn a_member_finds_itself_by_its_address() {
        let expected = "0=https://127.0.0.1:1,me=http://127.0.0.1:2,1=http://127.0.0.1:3";
        assert_eq!(members("me", "http://127.0.0.1:2").as_deref(), Ok(expected));
        let expected = "1=https://127.0.0.1:1,2=http://127.0.0.1:2,0=http://127.0.0.1:3";
        assert_eq!(members("0", "http://127.0.0.1:3").as_deref(), Ok(expected));
        for stranger in ["http://127.0.0.1:1", "http://127.0.0.1:4", "http://127.0.0.1"] {
            let error = members("me", stranger).expect_err("no record leads to it");
            assert!(matches!(error, DiscoveryError::NotAmongRecords { .. }), "{error}");
        }
    }
    #[test]
    fn records_of_both_kinds_give_each_member_once() {
        let check = |records: &[&str], url: &str, expected: &str| {
            let found = members_of(records, "me", url);
            assert_eq!(found.as_deref(), Ok(expected), "{records:?}");
        };
        let same_ports = [
            "http://127.0.0.2:1",
            "http://127.0.0.1:1",
            "https://127.0.0.1:1",
            "https://127.0.0.2:1",
        ];
        check(&same_ports, "http://127.0.0.2:1", "0=http://127.0.0.1:1,me=http://127.0.0.2:1");
        check(&same_ports, "https://127.0.0.1:1", "me=https://127.0.0.1:1,0=https://127.0.0.2:1");
        let other_ports = [
            "https://127.0.0.1:1",
            "https://127.0.0.2:1",
            "http://127.0.0.1:2",
            "http://127.0.0.2:2",
        ];
        check(&other_ports, "https://127.0.0.1:1", "me=https://127.0.0.1:1,0=https://127.0.0.2:1");
        check(&other_ports, "http://127.0.0.1:2", "me=http://127.0.0.1:2,0=http://127.0.0.2:2");
        // Members with records of one kind only are included, too.
        let some = ["https://127.0.0.1:1", "https://127.0.0.2:1", "http://127.0.0.1:1"];
        check(&some, "http://127.0.0.1:1", "0=https://127.0.0.2:1,me=http://127.0.0.1:1");
        // Two names of one host.
        let names = ["http://127.0.0.1:1", "http://localhost:1", "http://127.0.0.2:1"];
        check(&names, "http://localhost:1", "me=http://127.0.0.1:1,0=http://127.0.0.2:1");
    }
}
