//! What a new member needs to know of its cluster. A replica gets it in a verdict, and a fixed
//! member as the response to its join request.

use quorate_types::addresses;

/// The response to a join request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct JoinResponse {
    /// The id of the cluster.
    #[prost(fixed64, tag = "1")]
    pub cluster: u64,
    /// The id of the new member.
    #[prost(fixed64, tag = "2")]
    pub member: u64,
    /// The voters before the first entry of the log.
    #[prost(fixed64, repeated, tag = "3")]
    pub bootstrap_ids: Vec<u64>,
    /// The present members.
    #[prost(message, repeated, tag = "4")]
    pub contacts: Vec<JoinContact>,
}

/// A member in a [`JoinResponse`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct JoinContact {
    /// Its id.
    #[prost(fixed64, tag = "1")]
    pub member: u64,
    /// Its first address.
    #[prost(string, tag = "2")]
    pub address: String,
    /// Further addresses. Earlier versions ignore them.
    #[prost(string, repeated, tag = "3")]
    pub more_addresses: Vec<String>,
}

impl JoinContact {
    /// Describes a member whose addresses are separated by commas.
    pub(crate) fn new(member: u64, address: &str) -> Self {
        let (address, more_addresses) = addresses::first_and_rest(addresses::each(address));
        Self { member, address, more_addresses }
    }
}
