//! What a replica records beside its member's data; see `docs/disk_format.md`.

use quorate_kv_api::generation::Generation;
use quorate_types::lineage::Era;

use crate::report::KnownMember;

/// What a replica records beside its member's data.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReplicaNote {
    /// The cluster that it knows to exist; 0 for none.
    #[prost(fixed64, tag = "1")]
    pub cluster: u64,
    /// The clusters that this one has continued.
    #[prost(fixed64, repeated, tag = "2")]
    pub predecessors: Vec<u64>,
    /// The replicas with which it has agreed to bootstrap.
    #[prost(message, repeated, tag = "3")]
    pub(crate) pact: Vec<KnownMember>,
    /// Whether its data have diverged. They are then never deleted.
    #[prost(bool, tag = "4")]
    pub(crate) is_diverged: bool,
    /// The last applied term of diverged data, which are not opened again.
    #[prost(uint64, tag = "6")]
    pub(crate) term: u64,
    /// The last index of their log.
    #[prost(uint64, tag = "7")]
    pub(crate) index: u64,
    /// The tip of diverged or rejected data.
    #[prost(message, optional, tag = "8")]
    pub(crate) tip: Option<Era>,
    /// The members and then this replica, for a start during an outage of the DNS.
    #[prost(message, repeated, tag = "9")]
    pub addresses: Vec<NotedAddress>,
    /// The service that has these addresses.
    #[prost(string, tag = "10")]
    pub service: String,
    /// The latest generation of the archive that it knows its cluster to be in.
    #[prost(message, required, tag = "11")]
    pub generation: Generation,
    /// Whether its data are those of a restore that has not ended.
    #[prost(bool, tag = "12")]
    pub is_restoring: bool,
    /// The entry up to which it has the log of the last predecessor; 0 if that is unknown.
    #[prost(uint64, tag = "13")]
    pub(crate) continued_index: u64,
}

/// An address, with the last good records of its name.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NotedAddress {
    /// The address with the name.
    #[prost(string, tag = "1")]
    pub address: String,
    /// IP addresses with ports.
    #[prost(string, repeated, tag = "2")]
    pub records: Vec<String>,
}

impl ReplicaNote {
    /// Adds clusters that this one has continued, and forgets the oldest ones beyond the limit.
    pub(crate) fn add_predecessors(&mut self, clusters: impl IntoIterator<Item = u64>) {
        self.predecessors.extend(clusters);
        self.predecessors.drain(..self.predecessors.len().saturating_sub(PREDECESSORS_MAX));
    }
}

/// A replica that has missed more recoveries than this counts as one of a second cluster.
const PREDECESSORS_MAX: usize = 16;
