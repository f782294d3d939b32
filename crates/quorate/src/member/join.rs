//! Adds the members that ask to join the cluster.

use std::sync::{Arc, Weak};
use std::time::Duration;

use prost::Message as _;
use quorate_kv_api::{KvError, Member as MemberRecord, MemberChangeKind, MembersResponse};
use quorate_raft_node::driver::JoinHandler;
use quorate_types::MemberId;

use crate::address;
use crate::client::Client;
use crate::client::cluster::members::NewMember;
use crate::config::first_start::ReplicaLink;
use crate::data::contact;
use crate::data::join::{JoinRequest, TIMEOUT, joined};
use crate::error::Error;
use crate::member::Member;
use crate::member::requests::MemberBackend;
use quorate_supervisor::internal::{JoinContact, JoinResponse};

/// Returns the handler for join requests, probes, inquiries and the reports of replicas.
pub(crate) fn join_handler(member: &Arc<Member>, replica: Option<ReplicaLink>) -> JoinHandler {
    let cluster = member.cluster_id;
    let member = Arc::downgrade(member);
    Box::new(move |request| {
        if let Some(response) = contact::respond_to_probe(&request, cluster) {
            return Ok(response);
        }
        if let Some(response) = replica.as_ref().and_then(|it| (it.respond)(&request)) {
            return response;
        }
        let member = Weak::upgrade(&member).ok_or("the member has stopped")?;
        if let Some(response) = member.respond_to_inquiry(&request) {
            return Ok(response);
        }
        let request = JoinRequest::decode(request).map_err(|error| error.to_string())?;
        let client = MemberBackend::client(&member, TIMEOUT / 2);
        check_reachable(&member, &client)?;
        let (id, members) = take_in_soon(&client, &request).map_err(|error| reason(&error))?;
        let contacts = members.members.iter().map(|known| {
            let addresses = member.given.of(known);
            let (address, more_addresses) = address::first_and_rest(address::each(&addresses));
            JoinContact { member: known.id, address, more_addresses }
        });
        let bootstrap_ids = member.reader().map_err(|error| error.to_string())?.members();
        let response = JoinResponse {
            cluster: member.cluster_id.get(),
            member: id,
            bootstrap_ids: bootstrap_ids.bootstrap_members().to_vec(),
            contacts: contacts.collect(),
        };
        Ok(response.encode_to_vec().into())
    })
}

/// Rejects new members that could not reach this one over TCP, because they would wait forever.
fn check_reachable(member: &Member, client: &Client) -> Result<(), String> {
    let until = client.now() + BOOTSTRAP_TIMEOUT;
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
        client.after(BOOTSTRAP_POLL_INTERVAL).wait().map_err(|error| error.to_string())?;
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
    let until = client.now() + BOOTSTRAP_TIMEOUT;
    loop {
        match take_in(client, request.clone()) {
            Err(Error::Refused(KvError::MembersNotKept | KvError::MembersChanged))
                if client.now() < until =>
            {
                client.after(BOOTSTRAP_POLL_INTERVAL).wait()?;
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
    let new = new.into_member(client.runtime().unique());
    let id = new.id;
    let mut changes = Vec::new();
    if request.takes_over {
        changes.extend(before.map(|before| MemberChangeKind::Remove(before.id)));
    }
    changes.push(MemberChangeKind::Add(new));
    let members = client.change_membership(changes).wait()?;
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
    let is_heard =
        id.zip(consensus.health_report).is_some_and(|(id, report)| report.get(id).is_some());
    Ok(!is_heard)
}

/// Longer than bootstrap members that all run this version need to record their cluster.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(5);

/// How often to check whether they have.
const BOOTSTRAP_POLL_INTERVAL: Duration = Duration::from_millis(20);
