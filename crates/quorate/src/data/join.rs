//! Joining an existing cluster: the new member sends a join request to any member, which adds it to
//! the cluster.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_transport::{PeerAddress, TransportError};
use quorate_types::{ClusterId, MemberId};

use crate::address;
use crate::config::Config;
use crate::config::first_start::JoinSettings;
use crate::config::identity::{Identity, MemberOrigin};
use crate::data::contact::ContactSender;
use crate::error::OpenError;

/// A join request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct JoinRequest {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// The address at which the other members will reach it.
    #[prost(string, tag = "2")]
    pub(crate) address: String,
    #[prost(bool, tag = "3")]
    pub(crate) only_listens: bool,
    /// Whether it replaces a member with this address that has lost its data.
    #[prost(bool, tag = "4")]
    pub(crate) takes_over: bool,
    /// Further addresses. Earlier versions ignore them.
    #[prost(string, repeated, tag = "5")]
    pub(crate) more_addresses: Vec<String>,
}

/// The response to a join request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct JoinResponse {
    #[prost(fixed64, tag = "1")]
    pub(crate) cluster: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) member: u64,
    /// The voters before the first entry of the log.
    #[prost(fixed64, repeated, tag = "3")]
    pub(crate) bootstrap_ids: Vec<u64>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) contacts: Vec<JoinContact>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct JoinContact {
    #[prost(fixed64, tag = "1")]
    pub(crate) member: u64,
    #[prost(string, tag = "2")]
    pub(crate) address: String,
    /// Further addresses, as in the request.
    #[prost(string, repeated, tag = "3")]
    pub(crate) more_addresses: Vec<String>,
}

/// Sends the join request, and blocks until the response.
pub(crate) fn ask(config: &Config, join: &JoinSettings) -> Result<Identity, OpenError> {
    let (address, more_addresses) = split(address::each(&config.own_address()));
    let request = JoinRequest {
        name: config.name.clone(),
        address,
        more_addresses,
        only_listens: join.only_listens,
        takes_over: join.takes_over,
    };
    let request: Bytes = request.encode_to_vec().into();
    let refused = |source| OpenError::NotTakenIn { via: join.via.clone(), cause: source };
    let response = ContactSender::new(config).send(&join.via, request, TIMEOUT);
    let response = response.map_err(refused)?;
    let malformed = || {
        let detail = "malformed join response".to_owned();
        refused(TransportError::Refused { address: join.via.clone(), reason: detail })
    };
    JoinResponse::decode(response)
        .ok()
        .and_then(|response| response.identity_of(&config.name, &config.own_address()))
        .ok_or_else(malformed)
}

impl JoinResponse {
    /// Returns the identity of the member that has joined with this name and address.
    pub(crate) fn identity_of(self, name: &str, address: &str) -> Option<Identity> {
        let contacts = self.contacts.into_iter().filter(|contact| contact.member != self.member);
        let contacts: Option<Vec<PeerAddress>> = contacts
            .map(|contact| {
                let address = joined(&contact.address, &contact.more_addresses);
                Some(PeerAddress { member: MemberId::from_u64(contact.member)?, address })
            })
            .collect();
        let member_id = MemberId::from_u64(self.member)?;
        // The address at the time of joining, which is compared with the configured address at
        // later openings.
        let own = PeerAddress { member: member_id, address: address.to_owned() };
        let mut contacts = contacts?;
        contacts.push(own);
        let bootstrap_ids: Option<Vec<MemberId>> =
            self.bootstrap_ids.into_iter().map(MemberId::from_u64).collect();
        Some(Identity {
            name: name.to_owned(),
            cluster_id: ClusterId::from_u64(self.cluster)?,
            member_id,
            beginning: MemberOrigin::Joined {
                bootstrap_ids: bootstrap_ids.filter(|bootstrap_ids| !bootstrap_ids.is_empty())?,
                contacts,
                predecessor: None,
            },
        })
    }
}

/// Returns the first address, which earlier versions know, and the others.
pub(crate) fn split<'a>(mut addresses: impl Iterator<Item = &'a str>) -> (String, Vec<String>) {
    let first = addresses.next().unwrap_or_default().to_owned();
    (first, addresses.map(str::to_owned).collect())
}

pub(crate) fn joined(first: &str, more: &[String]) -> String {
    address::joined([first].into_iter().chain(more.iter().map(String::as_str)))
}

/// How long a new member waits for the response: twice as long as its cluster has to decide, which
/// takes three commits in a row, also on slow disks.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(40);
