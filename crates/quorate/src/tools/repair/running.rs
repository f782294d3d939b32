//! Running members of a cluster. There must be none when a new cluster is forced from the data of
//! one member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io, thread};

use quorate_kv_api::{Command, Member, MemberChangeKind, Proposal};
use quorate_raft_node::committed_entry;
use quorate_transport::TransportError;
use quorate_transport::tcp::{Presence, find_presence_with};
use quorate_types::MemberId;
use tracing::warn;

use super::RepairError;
use super::survivor::{Survivor, for_each_run};
use crate::address;
use crate::config::{Config, Network};
use crate::data::contact::Contactor;
use crate::error::{OpenError, StartError};

/// A running member of a cluster that is to be replaced by a new one.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct RunningMember {
    /// Its name; empty if unknown.
    pub name: String,
    /// Its id; `None` if unknown.
    pub member_id: Option<MemberId>,
    /// The address at which it responds. Empty with a hub, where members have no addresses.
    pub address: String,
    /// Whether it certainly belongs to the same cluster. A member confirms that only to callers
    /// with the same [`Security`](crate::Security) and protocol version.
    pub is_recognized: bool,
}

impl fmt::Display for RunningMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("member")?;
        if !self.name.is_empty() {
            write!(f, " {:?}", self.name)?;
        }
        if let Some(id) = self.member_id {
            write!(f, " ({id})")?;
        }
        if !self.address.is_empty() {
            write!(f, " at {}", self.address)?;
        }
        if !self.is_recognized {
            f.write_str(", cluster unknown")?;
        }
        Ok(())
    }
}

/// Possible addresses of other members, and what is known about the members.
type PeerCandidates = BTreeMap<String, (Option<MemberId>, String)>;

impl Survivor {
    /// Returns the running members of the same cluster, sorted by address. `config` says how they
    /// are reached. Blocks for [`ASKED_WITHIN`] if an address does not respond.
    pub(super) fn running_members(
        &self,
        config: &Config,
    ) -> Result<Vec<RunningMember>, RepairError> {
        let ids = (self.data.identity.cluster_id, self.data.identity.member_id);
        match &config.network {
            Network::Tcp(security) => self.ask(&self.candidates(config)?, &|address| {
                find_presence_with(&config.dialer, address, ids, security, ASKED_WITHIN)
            }),
            Network::Custom(make) => {
                let candidates = self.candidates(config)?;
                if candidates.is_empty() {
                    return Ok(Vec::new());
                }
                let contactor = Contactor::new(make, ids);
                if !contactor.is_supported() {
                    warn!(
                        "cannot look for running members: {}",
                        TransportError::ContactUnsupported
                    );
                    return Ok(Vec::new());
                }
                self.ask(&candidates, &|address| {
                    Ok(contactor.probe(address, ids.0, ASKED_WITHIN)?.unwrap_or(Presence::Absent))
                })
            }
            Network::Hub(hub) => {
                let identity = &self.data.identity;
                let members = self.store.reader().members();
                let name = |id: MemberId| {
                    let name = members.get(id.get()).map(|member| member.name.as_str());
                    name.or(identity.name_of(id)).unwrap_or_default().to_owned()
                };
                let running = hub.running_members(identity.cluster_id).into_iter();
                let running = running.map(|id| RunningMember {
                    name: name(id),
                    member_id: Some(id),
                    address: String::new(),
                    is_recognized: true,
                });
                Ok(running.collect())
            }
            Network::None => Ok(Vec::new()),
        }
    }

    /// Returns all possible addresses of the other members: those in the state, in the log after
    /// it, in the description of the cluster, and in `config`, which may have newer ones. Outdated
    /// addresses do no harm, because a peer says whether it belongs to the cluster.
    fn candidates(&self, config: &Config) -> Result<PeerCandidates, RepairError> {
        let identity = &self.data.identity;
        let mut found = PeerCandidates::new();
        let mut add = |id: Option<MemberId>, name: &str, addresses: &str| {
            // A transport of the application reaches a member without an address by its name.
            let is_named = addresses.is_empty() && matches!(config.network, Network::Custom(_));
            let addresses = if is_named { name } else { addresses };
            for address in address::each(&address::for_tcp(addresses)) {
                found.insert(address.to_owned(), (id, name.to_owned()));
            }
        };
        if let Some(join) = &config.join {
            add(None, "", &join.via);
        }
        if let Some(cluster) = &config.cluster {
            let others = cluster.members.iter().filter(|(name, _)| **name != identity.name);
            others.for_each(|(name, addresses)| add(None, name, addresses));
        }
        for peer in identity.peers() {
            let name = identity.name_of(peer.member).unwrap_or_default();
            add(Some(peer.member), name, &peer.address);
        }
        let members = self.store.reader().members();
        for member in members.list().cloned().chain(self.members_in_log()?) {
            let id = MemberId::from_u64(member.id);
            if id != Some(identity.member_id) {
                add(id, &member.name, &member.peer_urls.join(","));
            }
        }
        Ok(found)
    }

    /// Returns the members that were added or moved after the state, committed or not.
    fn members_in_log(&self) -> Result<Vec<Member>, RepairError> {
        let mut found = Vec::new();
        for_each_run(&*self.data.log, self.store.applied().index, |entries| {
            for entry in entries {
                let entry = committed_entry(entry);
                let entry = entry.map_err(|detail| RepairError::DamagedEntry { detail })?;
                for command in entry.commands {
                    // An unreadable command is rejected when it is applied.
                    let command =
                        Proposal::from_payload(&command.payload).ok().and_then(|it| it.command);
                    found.extend(command.map(members_in).into_iter().flatten());
                }
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Contacts all addresses at the same time.
    fn ask(
        &self,
        candidates: &PeerCandidates,
        find: &(dyn Fn(&str) -> Result<Presence, TransportError> + Sync),
    ) -> Result<Vec<RunningMember>, RepairError> {
        let presences = thread::scope(|scope| {
            let ask = |address| {
                let ask = move || find(address);
                thread::Builder::new().spawn_scoped(scope, ask)
            };
            let asking = candidates
                .keys()
                .map(|address| ask(address.as_str()))
                .collect::<io::Result<Vec<_>>>()?;
            let presences = asking.into_iter().map(|it| it.join().expect("asking does not panic"));
            Ok(presences.collect::<Vec<_>>())
        });
        let presences = presences.map_err(|error: io::Error| {
            OpenError::Start(StartError::Thread { thread: "quorate-asks", cause: Arc::new(error) })
        })?;
        let mut running = Vec::new();
        for ((address, (member_id, name)), presence) in candidates.iter().zip(presences) {
            let presence = presence.map_err(OpenError::Transport)?;
            if presence != Presence::Absent {
                running.push(RunningMember {
                    name: name.clone(),
                    member_id: *member_id,
                    address: address.clone(),
                    is_recognized: presence == Presence::Member,
                });
            }
        }
        Ok(running)
    }
}

/// Returns the members that a command adds or moves.
fn members_in(command: Command) -> Vec<Member> {
    match command {
        Command::MembersFound(request) => request.members,
        Command::MembersChange(request) => {
            let changes = request.changes.into_iter().filter_map(|change| match change.kind {
                Some(MemberChangeKind::Add(member) | MemberChangeKind::Move(member)) => {
                    Some(member)
                }
                _ => None,
            });
            changes.collect()
        }
        _ => Vec::new(),
    }
}

/// Long enough for a member on a busy machine, and short enough to wait for when machines are gone.
const ASKED_WITHIN: Duration = Duration::from_secs(10);
