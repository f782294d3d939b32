//! The description of a new cluster, and the ids derived from it.

use std::collections::BTreeMap;

use quorate_streams::HttpAddress;
use quorate_types::{ClusterId, MemberId};
use sha1_smol::Sha1;

use crate::address;
use crate::error::ParseClusterError;
use crate::ids::first_eight;

/// The members of a new cluster. All of them get the same description at bootstrap.
///
/// The ids are derived from this description alone, so all members compute the same ones. The id of
/// a member is the first eight bytes, big-endian, of the SHA-1 of its addresses in ascending order
/// (or of its name, if it has none) and the token. The id of the cluster is computed in the same
/// way from its member ids in ascending order, eight big-endian bytes each. This is etcd's rule.
///
/// ```
/// use quorate::Cluster;
/// let cluster = Cluster::new("etcd-cluster").member("default", "http://127.0.0.1:12380");
/// assert_eq!(cluster.member_id("default").unwrap().to_string(), "ddd67b312462fd7b");
/// assert_eq!(cluster.id().unwrap().to_string(), "a7ef944b95711739");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    pub(crate) token: String,
    /// Addresses by member name, in the form of [`address::joined`].
    pub(crate) members: BTreeMap<String, String>,
    /// A name that was given to several members, which makes the description invalid.
    pub(crate) ambiguous: Option<String>,
}

impl Cluster {
    /// Creates a cluster without members. The token distinguishes clusters that have the same
    /// member names and addresses.
    ///
    /// ```
    /// # use quorate::Cluster;
    /// assert_eq!(Cluster::new("orders").names().count(), 0);
    /// ```
    pub fn new(token: impl Into<String>) -> Self {
        Self { token: token.into(), members: BTreeMap::new(), ambiguous: None }
    }

    /// Creates a cluster of members that share a process and need no addresses.
    ///
    /// ```
    /// let cluster = quorate::Cluster::of_names("orders", ["a", "b"]);
    /// assert_eq!(cluster.names().collect::<Vec<_>>(), ["a", "b"]);
    /// ```
    pub fn of_names<N: Into<String>>(
        token: impl Into<String>,
        names: impl IntoIterator<Item = N>,
    ) -> Self {
        names.into_iter().fold(Self::new(token), |cluster, name| cluster.member(name, ""))
    }

    /// Parses the value of etcd's `--initial-cluster`: `name=URL` pairs, separated by commas. A
    /// repeated name has several URLs, which the other members try in turn. The token is etcd's
    /// default, `etcd-cluster`; see [`Self::with_token`].
    ///
    /// # Errors
    ///
    /// [`ParseClusterError`], with etcd's messages.
    ///
    /// ```
    /// use quorate::Cluster;
    /// let cluster = Cluster::parse("n1=http://10.0.0.1:1,n1=http://10.1.0.1:1,n2=http://h:1")?;
    /// let same = Cluster::new("etcd-cluster")
    ///     .member("n2", "http://h:1")
    ///     .member("n1", "http://10.1.0.1:1,http://10.0.0.1:1");
    /// assert_eq!(cluster, same);
    /// let error = Cluster::parse("n1=10.0.0.1:2380").unwrap_err();
    /// assert_eq!(
    ///     error.to_string(),
    ///     "URL scheme must be http, https, unix, or unixs: 10.0.0.1:2380"
    /// );
    /// # Ok::<(), quorate::error::ParseClusterError>(())
    /// ```
    pub fn parse(members: &str) -> Result<Self, ParseClusterError> {
        let mut urls: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for member in members.split(',').filter(|member| !member.is_empty()) {
            let (name, url) = member.split_once('=').unwrap_or((member, ""));
            urls.entry(name).or_default().push(read_url(url)?);
        }
        if urls.is_empty() {
            return Err(ParseClusterError::NoMember);
        }
        let add = |cluster: Self, (name, urls): (&str, Vec<String>)| {
            cluster.member(name, address::joined(urls.iter().map(String::as_str)))
        };
        Ok(urls.into_iter().fold(Self::new(ETCD_TOKEN), add))
    }

    /// Returns the same members as a cluster with another token.
    ///
    /// ```
    /// let cluster = quorate::Cluster::of_names("orders", ["a"]);
    /// assert_ne!(cluster.clone().with_token("invoices").id(), cluster.id());
    /// ```
    #[must_use]
    pub fn with_token(mut self, token: impl Into<String>) -> Self {
        self.token = token.into();
        self
    }

    /// Adds a member that is reached at `address`: a host name or IP address, a colon and a port,
    /// with or without `http://` or `https://` before it. Several addresses, separated by commas,
    /// are tried in turn. All members must get exactly the same text.
    ///
    /// Each member needs a unique name; [`Config::validate`](crate::Config::validate) rejects a
    /// cluster with duplicates.
    ///
    /// ```
    /// # use quorate::Cluster;
    /// let cluster = Cluster::new("orders").member("a", "10.0.0.1:2380");
    /// assert!(cluster.addresses("a").eq(["10.0.0.1:2380"]));
    /// ```
    #[must_use]
    pub fn member(mut self, name: impl Into<String>, address: impl Into<String>) -> Self {
        let name = name.into();
        let address = address::joined([address.into().as_str()]);
        if self.members.insert(name.clone(), address).is_some() {
            self.ambiguous = Some(name);
        }
        self
    }

    /// Returns the names of all members in ascending order.
    ///
    /// ```
    /// # use quorate::Cluster;
    /// assert!(Cluster::of_names("orders", ["a", "b"]).names().eq(["a", "b"]));
    /// ```
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.members.keys().map(String::as_str)
    }

    /// Returns the addresses of the member called `name`; none if it has no address or does not
    /// exist.
    ///
    /// ```
    /// let cluster = quorate::Cluster::new("orders").member("a", "a.example:2380");
    /// assert_eq!(cluster.addresses("a").collect::<Vec<_>>(), ["a.example:2380"]);
    /// ```
    pub fn addresses(&self, name: &str) -> impl Iterator<Item = &str> {
        self.members.get(name).into_iter().flat_map(|addresses| address::each(addresses))
    }

    /// Returns the id of the member called `name`; `None` if there is none.
    ///
    /// ```
    /// # use quorate::Cluster;
    /// let cluster = Cluster::of_names("orders", ["a"]);
    /// assert!(cluster.member_id("a").is_some() && cluster.member_id("b").is_none());
    /// ```
    pub fn member_id(&self, name: &str) -> Option<MemberId> {
        let addresses = self.members.get(name)?;
        let mut hasher = Sha1::new();
        if addresses.is_empty() {
            hasher.update(name.as_bytes());
        } else {
            address::each(addresses).for_each(|address| hasher.update(address.as_bytes()));
        }
        hasher.update(self.token.as_bytes());
        MemberId::from_u64(first_eight(&hasher.digest().bytes()))
    }

    /// Returns the id of the cluster; `None` if it has no members.
    ///
    /// ```
    /// # use quorate::Cluster;
    /// assert_ne!(Cluster::of_names("one", ["a"]).id(), Cluster::of_names("two", ["a"]).id());
    /// ```
    pub fn id(&self) -> Option<ClusterId> {
        let mut ids: Vec<u64> = self.ids().values().map(|id| id.get()).collect();
        ids.sort_unstable();
        if ids.is_empty() {
            return None;
        }
        let mut hasher = Sha1::new();
        for id in ids {
            hasher.update(&id.to_be_bytes());
        }
        ClusterId::from_u64(first_eight(&hasher.digest().bytes()))
    }

    /// Returns whether a member has more than one address.
    #[cfg(feature = "durable")]
    pub(crate) fn has_several_addresses(&self) -> bool {
        self.members.values().any(|addresses| address::each(addresses).count() > 1)
    }

    /// Returns all member ids by name.
    pub(crate) fn ids(&self) -> BTreeMap<&str, MemberId> {
        self.names().filter_map(|name| Some((name, self.member_id(name)?))).collect()
    }
}

/// Checks a peer URL by etcd's rules, and normalizes it as etcd does before it derives an id from
/// it. Unlike etcd, it accepts the path of a member on an HTTP server.
fn read_url(text: &str) -> Result<String, ParseClusterError> {
    let url = text.trim().to_owned();
    let Some((scheme, rest)) = url.split_once("://") else {
        return Err(ParseClusterError::InvalidScheme { url });
    };
    let scheme = scheme.to_ascii_lowercase();
    match scheme.as_str() {
        "unix" | "unixs" => return Ok(format!("{scheme}://{rest}")),
        "http" | "https" => {}
        _ => return Err(ParseClusterError::InvalidScheme { url }),
    }
    let normalized = format!("{scheme}://{rest}");
    if HttpAddress::parse(&normalized).is_some() {
        return Ok(normalized);
    }
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if address::host_and_port(host).is_none() {
        return Err(ParseClusterError::InvalidHost { url });
    }
    if host != rest {
        return Err(ParseClusterError::HasPath { url });
    }
    Ok(format!("{scheme}://{host}"))
}

/// The default token of etcd's clusters.
const ETCD_TOKEN: &str = "etcd-cluster";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_descriptions_are_parsed_as_in_etcd() {
        let check = |text: &str, expected: &str| {
            let error = Cluster::parse(text).expect_err("it is wrong");
            assert_eq!(error.to_string(), expected, "{text}");
        };
        check("", "no valid URLs given");
        check(",,", "no valid URLs given");
        check("n1", "URL scheme must be http, https, unix, or unixs: ");
        check("n1=", "URL scheme must be http, https, unix, or unixs: ");
        check("n1=a:1", "URL scheme must be http, https, unix, or unixs: a:1");
        check("n1=ftp://a:1", "URL scheme must be http, https, unix, or unixs: ftp://a:1");
        check("n1=http://a", "URL address does not have the form \"host:port\": http://a");
        check("n1=http://a:1/", "URL must not contain a path: http://a:1/");
        let cluster = Cluster::parse(",n=x=HTTP://a:1,n= http://b:1,,").expect_err("two signs");
        assert_eq!(cluster, ParseClusterError::InvalidScheme { url: "x=HTTP://a:1".to_owned() });
        let cluster = Cluster::parse(",n=HTTP://b:1,n= http://a:1,,").expect("etcd takes it");
        assert_eq!(cluster.members["n"], "http://a:1,http://b:1");
    }

    /// The ids that etcd 3.4.23 logged when it was started with the same description.
    #[test]
    fn ids_of_members_with_several_urls_match_etcd() {
        let members =
            "n1=http://127.0.0.1:23801,n1=http://127.0.0.1:23800,n2=http://127.0.0.1:23810";
        let cluster = Cluster::parse(members).expect("etcd takes it").with_token("orders");
        let id = |name| cluster.member_id(name).expect("a member").to_string();
        assert_eq!(id("n1"), "bcd202870c9a90a5");
        assert_eq!(id("n2"), "f7d6ffee8fac1395");
        assert_eq!(cluster.id().expect("it has members").to_string(), "26360e7cc430299a");
    }
}
