//! Joining an existing cluster: the new member sends a join request to any member, which adds it to
//! the cluster.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_supervisor::internal::JoinResponse;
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

/// Sends the join request, and blocks until the response.
pub(crate) fn ask(config: &Config, join: &JoinSettings) -> Result<Identity, OpenError> {
    let (address, more_addresses) = address::first_and_rest(address::each(&config.own_address()));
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
        .and_then(|response| joined_identity(response, &config.name, &config.own_address()))
        .ok_or_else(malformed)
}

/// Returns the identity of the member that has joined with this name and address.
pub(crate) fn joined_identity(
    response: JoinResponse,
    name: &str,
    address: &str,
) -> Option<Identity> {
    let contacts =
        response.contacts.into_iter().filter(|contact| contact.member != response.member);
    let contacts: Option<Vec<PeerAddress>> = contacts
        .map(|contact| {
            let address = joined(&contact.address, &contact.more_addresses);
            Some(PeerAddress { member: MemberId::from_u64(contact.member)?, address })
        })
        .collect();
    let member_id = MemberId::from_u64(response.member)?;
    // The address at the time of joining, which is compared with the configured address at
    // later openings.
    let own = PeerAddress { member: member_id, address: address.to_owned() };
    let mut contacts = contacts?;
    contacts.push(own);
    let bootstrap_ids: Option<Vec<MemberId>> =
        response.bootstrap_ids.into_iter().map(MemberId::from_u64).collect();
    Some(Identity {
        name: name.to_owned(),
        cluster_id: ClusterId::from_u64(response.cluster)?,
        member_id,
        beginning: MemberOrigin::Joined {
            bootstrap_ids: bootstrap_ids.filter(|bootstrap_ids| !bootstrap_ids.is_empty())?,
            contacts,
            predecessor: None,
        },
    })
}

pub(crate) fn joined(first: &str, more: &[String]) -> String {
    address::joined([first].into_iter().chain(more.iter().map(String::as_str)))
}

/// How long a new member waits for the response: twice as long as its cluster has to decide, which
/// takes three commits in a row, also on slow disks.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(40);
