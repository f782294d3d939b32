//! Joining an existing cluster: the new member sends a join request to any member, which adds it to
//! the cluster.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::{KvError, Member as MemberRecord, MemberChangeKind, MembersResponse};
use quorate_raft_node::driver::JoinHandler;
use quorate_transport::{PeerAddress, TransportError, tcp};
use quorate_types::{ClusterId, MemberId};

use crate::address;
use crate::bootstrap::config::{Config, Network};
use crate::bootstrap::identity::{Beginning, Identity};
use crate::client::Client;
use crate::error::{Error, OpenError};
use crate::member::Member;
use crate::member::requests::MemberSeam;
use crate::operation::members::NewMember;

/// A join request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct JoinRequest {
    #[prost(string, tag = "1")]
    name: String,
    /// The address at which the other members will reach it.
    #[prost(string, tag = "2")]
    address: String,
    #[prost(bool, tag = "3")]
    only_listens: bool,
    /// Whether it replaces a member with this address that has lost its data.
    #[prost(bool, tag = "4")]
    takes_over: bool,
    /// Further addresses. Earlier versions ignore them.
    #[prost(string, repeated, tag = "5")]
    more_addresses: Vec<String>,
}

/// The response to a join request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct JoinAnswer {
    #[prost(fixed64, tag = "1")]
    cluster: u64,
    #[prost(fixed64, tag = "2")]
    member: u64,
    /// The voters before the first entry of the log.
    #[prost(fixed64, repeated, tag = "3")]
    founders: Vec<u64>,
    #[prost(message, repeated, tag = "4")]
    contacts: Vec<JoinContact>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct JoinContact {
    #[prost(fixed64, tag = "1")]
    member: u64,
    #[prost(string, tag = "2")]
    address: String,
    /// Further addresses, as in the request.
    #[prost(string, repeated, tag = "3")]
    more_addresses: Vec<String>,
}

/// How a member joins a cluster; see [`Config::join`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Join {
    /// The address of any member of the cluster.
    pub via: String,
    /// Whether it stays a learner. Default: no.
    pub only_listens: bool,
    /// Whether it replaces the member that had the same address and has lost its data. That member
    /// is removed permanently. Default: no.
    pub takes_over: bool,
}

impl Join {
    /// Joins through the member at this address.
    pub(crate) fn via(address: String) -> Self {
        Self { via: address, only_listens: false, takes_over: false }
    }
}

/// Sends the join request, and blocks until the response.
pub(crate) fn ask(config: &Config, join: &Join) -> Result<Identity, OpenError> {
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
    let answer = match &config.network {
        Network::Hub(hub) => hub.introduce(&join.via, request, TIMEOUT),
        Network::Tcp(security) => {
            tcp::introduce(&address::for_tcp(&join.via), request, security, TIMEOUT)
        }
        Network::None | Network::Custom(_) => Err(TransportError::Stopped),
    };
    let answer = answer.map_err(refused)?;
    let malformed = || {
        let detail = "malformed join response".to_owned();
        refused(TransportError::Refused { address: join.via.clone(), reason: detail })
    };
    JoinAnswer::decode(answer).ok().and_then(|answer| answer.identity(config)).ok_or_else(malformed)
}

impl JoinAnswer {
    fn identity(self, config: &Config) -> Option<Identity> {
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
        let own = PeerAddress { member: member_id, address: config.own_address() };
        let mut contacts = contacts?;
        contacts.push(own);
        let founders: Option<Vec<MemberId>> =
            self.founders.into_iter().map(MemberId::from_u64).collect();
        Some(Identity {
            name: config.name.clone(),
            cluster_id: ClusterId::from_u64(self.cluster)?,
            member_id,
            beginning: Beginning::Joined {
                founders: founders.filter(|founders| !founders.is_empty())?,
                contacts,
                predecessor: None,
            },
        })
    }
}

/// Returns the handler for join requests to a member.
pub(crate) fn join_handler(member: &Arc<Member>) -> JoinHandler {
    let member = Arc::downgrade(member);
    Box::new(move |request| {
        let request = JoinRequest::decode(request).map_err(|error| error.to_string())?;
        let member = Weak::upgrade(&member).ok_or("the member has stopped")?;
        let client = Client::new(MemberSeam::of(&member), TIMEOUT / 2);
        check_reachable(&member, &client)?;
        let (id, members) = take_in_soon(&client, &request).map_err(|error| reason(&error))?;
        let contacts = members.members.iter().map(|known| {
            let addresses = member.given.of(known);
            let (address, more_addresses) = split(address::each(&addresses));
            JoinContact { member: known.id, address, more_addresses }
        });
        let founders = member.reader().map_err(|error| error.to_string())?.members();
        let answer = JoinAnswer {
            cluster: member.cluster_id.get(),
            member: id,
            founders: founders.founders().to_vec(),
            contacts: contacts.collect(),
        };
        Ok(answer.encode_to_vec().into())
    })
}

/// Rejects new members that could not reach this one over TCP, because they would wait forever.
fn check_reachable(member: &Member, client: &Client) -> Result<(), String> {
    let until = client.now() + FOUNDED_WITHIN;
    while member.tcp.is_some() && client.now() < until {
        let reader = member.reader().map_err(|error| error.to_string())?;
        let members = reader.members();
        match members.get(member.member_id.get()) {
            Some(own) if member.given.of(own).is_empty() => {
                return Err(format!(
                    "member {:?} has no address for other members: configure one",
                    member.name
                ));
            }
            Some(_) => return Ok(()),
            None => drop(reader),
        }
        client.after(FOUNDED_POLL_INTERVAL).wait().map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Returns the reason for a rejected join request, with a remedy if there is one.
fn reason(error: &Error) -> String {
    match error {
        Error::Refused(KvError::PeerAddressExists { .. }) => format!(
            "{error}: if that member has lost its data, let this one rejoin in its place; \
             otherwise use another address"
        ),
        _ => error.to_string(),
    }
}

/// Adds the member, with retries: a new cluster needs a moment until its members can change, and
/// members that were just opened may be publishing their addresses.
fn take_in_soon(client: &Client, request: &JoinRequest) -> Result<(u64, MembersResponse), Error> {
    let until = client.now() + FOUNDED_WITHIN;
    loop {
        match take_in(client, request.clone()) {
            Err(Error::Refused(KvError::MembersNotKept | KvError::MembersChanged))
                if client.now() < until =>
            {
                client.after(FOUNDED_POLL_INTERVAL).wait()?;
            }
            done => return done,
        }
    }
}

/// Adds the member that sent the request. A repeated request gets the same id, because the first
/// response may have been lost.
fn take_in(client: &Client, request: JoinRequest) -> Result<(u64, MembersResponse), Error> {
    let known = client.members_to_change().wait()?;
    let asking = joined(&request.address, &request.more_addresses);
    // With a hub, members are reached by name and need no addresses.
    let is_his = |member: &&MemberRecord| match &member.peer_urls[..] {
        [] => member.name == request.address,
        addresses => address::each(&asking).any(|asking| addresses.iter().any(|it| it == asking)),
    };
    let before = known.members.iter().find(is_his).cloned();
    if let Some(before) = &before {
        if has_not_begun(client, before)? {
            return Ok((before.id, known));
        }
        if !request.takes_over {
            return Err(KvError::PeerAddressExists { address: asking }.into());
        }
    }
    let mut new = NewMember::at(asking).named(request.name);
    if request.only_listens {
        new = new.learner();
    }
    let new = new.into_member(client.seam().unique());
    let id = new.id;
    let mut changes = Vec::new();
    if request.takes_over {
        changes.extend(before.map(|before| MemberChangeKind::Remove(before.id)));
    }
    changes.push(MemberChangeKind::Add(new));
    let members = client.change(changes).wait()?;
    Ok((id, members))
}

/// Returns whether a member was added but never opened, so that no data folder has its id.
///
/// An unknown data folder is no proof of that. Bootstrap members vote before their folders are
/// recorded; an empty folder with the id of such a member could vote twice, and lose what the first
/// one has acknowledged. A learner may also have been opened if the leader has heard from it.
fn has_not_begun(client: &Client, member: &MemberRecord) -> Result<bool, Error> {
    if !member.is_learner || member.data_id != 0 {
        return Ok(false);
    }
    let consensus = client.status().wait()?.consensus.map_err(Error::Stopped)?;
    let id = MemberId::from_u64(member.id);
    let is_heard = id.zip(consensus.survey).is_some_and(|(id, survey)| survey.get(id).is_some());
    Ok(!is_heard)
}

/// Returns the first address, which earlier versions know, and the others.
fn split<'a>(mut addresses: impl Iterator<Item = &'a str>) -> (String, Vec<String>) {
    let first = addresses.next().unwrap_or_default().to_owned();
    (first, addresses.map(str::to_owned).collect())
}

fn joined(first: &str, more: &[String]) -> String {
    address::joined([first].into_iter().chain(more.iter().map(String::as_str)))
}

/// How long a new member waits for the response: twice as long as its cluster has to decide, which
/// takes three commits in a row, also on slow disks.
const TIMEOUT: Duration = Duration::from_secs(40);

/// Longer than bootstrap members that all run this version need to record their cluster.
const FOUNDED_WITHIN: Duration = Duration::from_secs(5);

/// How often to check whether they have.
const FOUNDED_POLL_INTERVAL: Duration = Duration::from_millis(20);
