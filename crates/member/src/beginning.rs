//! Determines from the flags how a member with a new data folder enters its cluster, and the
//! addresses of members.

use quorate::Cluster;
use quorate::discovery::Discovery;

use crate::discovery;
use crate::given::{BadValue, FlagValues};
use crate::urls::urls;

/// The data that a new member gets about its cluster.
pub(crate) struct StartMode {
    /// Addresses of this member for the others, separated by commas.
    pub(crate) address: String,
    pub(crate) way: EntryMethod,
}

/// The addresses of members, as far as the flags contain them. A member with data uses them, too.
pub(crate) struct FlagAddresses {
    /// This member; `None` if only the default is known.
    pub(crate) own: Option<String>,
    /// All members.
    pub(crate) members: Option<Cluster>,
}

/// The ways to enter a cluster.
pub(crate) enum EntryMethod {
    /// All members bootstrap it.
    Found(Cluster),
    /// A member of the cluster is reached at any of these addresses.
    Join(Vec<String>),
    /// A discovery service returns the other members.
    Discover(Discovery),
}

impl StartMode {
    pub(crate) fn read(given: &FlagValues) -> Result<Self, BadValue> {
        let name = given.text("name");
        let token = given.text("initial-cluster-token");
        let described = described(given)?;
        let address = address(given, described.as_ref())?;
        let discovery = discovery::read(given)?;
        let way = match (given.text("initial-cluster-state"), described, discovery) {
            ("new", None, None) => EntryMethod::Found(Cluster::new(token).member(name, &address)),
            ("new", Some(cluster), None) => EntryMethod::Found(cluster),
            ("new", None, Some(discovery)) => EntryMethod::Discover(discovery),
            ("existing", Some(cluster), None) => EntryMethod::Join(join_via(given, &cluster)?),
            ("existing", None, None) => {
                return Err(
                    given.wrong("initial-cluster", "it must contain the members of the cluster")
                );
            }
            ("existing", None, Some(dns)) if given.has("discovery-srv") => {
                EntryMethod::Join(join_via(given, &discovery::members_in_dns(given, &dns)?)?)
            }
            ("existing", _, Some(_)) => {
                let why = "an existing cluster is joined by --initial-cluster, not discovered";
                return Err(given.wrong("initial-cluster-state", why));
            }
            ("new", Some(_), Some(_)) => {
                return Err(given.wrong("initial-cluster", "the members are discovered"));
            }
            _ => return Err(given.wrong("initial-cluster-state", "expected new or existing")),
        };
        Ok(Self { address, way })
    }
}

impl FlagAddresses {
    /// Reads the flags for a member with data. They may be outdated, so errors are only warnings.
    pub(crate) fn read(given: &FlagValues) -> Self {
        let ignore = |error: &BadValue| tracing::warn!("{error}; it is ignored");
        let flag = "initial-advertise-peer-urls";
        let own = urls(given, flag).inspect_err(ignore).ok().map(|urls| urls.join(","));
        Self {
            own: own.filter(|own| given.has(flag) && !own.is_empty()),
            members: described(given).inspect_err(ignore).ok().flatten(),
        }
    }
}

fn described(given: &FlagValues) -> Result<Option<Cluster>, BadValue> {
    let Some(members) = given.some_text("initial-cluster") else { return Ok(None) };
    let cluster = Cluster::parse(members).map_err(|error| given.wrong("initial-cluster", error))?;
    Ok(Some(cluster.with_token(given.text("initial-cluster-token"))))
}

/// Returns the address of this member for the others: its own flag, or its address in the
/// description of the cluster.
fn address(given: &FlagValues, described: Option<&Cluster>) -> Result<String, BadValue> {
    let flag = "initial-advertise-peer-urls";
    let own = urls(given, flag)?;
    let described = described.map(|cluster| cluster.addresses(given.text("name")));
    match described.map(Iterator::collect::<Vec<&str>>) {
        Some(described) if !given.has(flag) && !described.is_empty() => Ok(described.join(",")),
        _ => Ok(own.join(",")),
    }
}

/// Returns the addresses of the other members.
fn join_via(given: &FlagValues, cluster: &Cluster) -> Result<Vec<String>, BadValue> {
    let others = cluster.names().filter(|other| *other != given.text("name"));
    let join_via: Vec<String> =
        others.flat_map(|other| cluster.addresses(other)).map(str::to_owned).collect();
    if join_via.is_empty() {
        return Err(given.wrong("initial-cluster", "it contains no existing member"));
    }
    Ok(join_via)
}
