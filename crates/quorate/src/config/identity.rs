//! The identity of a member.

use quorate_kv_api::Member;
use quorate_raft_node::Membership;
use quorate_transport::PeerAddress;
use quorate_types::{ClusterId, MemberId};

use crate::address;
use crate::config::cluster::Cluster;

/// The identity of a member, with the way in which it entered its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) name: String,
    pub(crate) cluster_id: ClusterId,
    pub(crate) member_id: MemberId,
    pub(crate) beginning: MemberOrigin,
}

/// How a member entered its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MemberOrigin {
    /// It bootstrapped the cluster together with all members of this description, from which the
    /// ids are derived.
    Bootstrap(Cluster),
    /// It joined an existing cluster, or continues with the content of another one. The members are
    /// in the state.
    Joined {
        /// The voters before the first entry of the log.
        bootstrap_ids: Vec<MemberId>,
        /// The members at that time, which know the current members. Includes this member if its
        /// cluster was described to it.
        contacts: Vec<PeerAddress>,
        /// The cluster that provided the content, if this is a bootstrap member of a cluster with
        /// the content of another one.
        predecessor: Option<Predecessor>,
    },
}

/// The cluster that provided the content of a new one, and the reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Predecessor {
    /// One member was forced to continue alone.
    Forced(ClusterId),
    /// A backup was restored.
    Restored(ClusterId),
}

impl Identity {
    /// Returns the identity of the bootstrap member called `name`; `None` if the cluster has no
    /// such member.
    pub(crate) fn bootstrap(name: &str, cluster: Cluster) -> Option<Self> {
        let cluster_id = cluster.id()?;
        let member_id = cluster.member_id(name)?;
        let beginning = MemberOrigin::Bootstrap(cluster);
        Some(Self { name: name.to_owned(), cluster_id, member_id, beginning })
    }

    /// Returns the voters that apply until the state has a membership.
    pub(crate) fn membership(&self) -> Membership {
        Membership::of_voters(match &self.beginning {
            MemberOrigin::Bootstrap(cluster) => cluster.ids().into_values().collect(),
            MemberOrigin::Joined { bootstrap_ids, .. } => bootstrap_ids.clone(),
        })
    }

    /// Returns the other members that apply until the state has them, in the form of the transport.
    pub(crate) fn peers(&self) -> Vec<PeerAddress> {
        let mut peers = self.given_peers();
        peers.iter_mut().for_each(|peer| peer.address = address::for_tcp(&peer.address));
        peers
    }

    fn given_peers(&self) -> Vec<PeerAddress> {
        match &self.beginning {
            MemberOrigin::Bootstrap(cluster) => {
                let others = cluster.ids().into_iter().filter(|(name, _)| *name != self.name);
                let peer = |(name, member): (&str, MemberId)| {
                    let address = cluster.members[name].clone();
                    PeerAddress { member, address }
                };
                others.map(peer).collect()
            }
            MemberOrigin::Joined { contacts, .. } => {
                let others = contacts.iter().filter(|contact| contact.member != self.member_id);
                others.cloned().collect()
            }
        }
    }

    /// Returns the bootstrap members as the state records them; empty if this member joined later.
    pub(crate) fn bootstrap_members(&self) -> Vec<Member> {
        let MemberOrigin::Bootstrap(cluster) = &self.beginning else { return Vec::new() };
        let member = |(name, id): (&str, MemberId)| Member {
            id: id.get(),
            name: name.to_owned(),
            peer_urls: address::each(&cluster.members[name]).map(str::to_owned).collect(),
            ..Member::default()
        };
        let mut bootstrap_ids: Vec<Member> = cluster.ids().into_iter().map(member).collect();
        bootstrap_ids.sort_by_key(|member| member.id);
        bootstrap_ids
    }

    /// Returns the address of this member that was given to the other members when it entered the
    /// cluster.
    pub(crate) fn own_address(&self) -> Option<&str> {
        match &self.beginning {
            MemberOrigin::Bootstrap(cluster) => cluster.members.get(&self.name).map(String::as_str),
            MemberOrigin::Joined { contacts, .. } => {
                let own = contacts.iter().find(|contact| contact.member == self.member_id);
                own.map(|own| own.address.as_str())
            }
        }
    }

    /// Returns the identity of the same member for a state that contains the members from the
    /// start, as in a cluster that continues with the content of another one.
    pub(crate) fn succeeding(self, predecessor: Predecessor) -> Self {
        let MemberOrigin::Bootstrap(cluster) = &self.beginning else { return self };
        let ids = cluster.ids();
        let contact = |(name, member): (&&str, &MemberId)| PeerAddress {
            member: *member,
            address: cluster.members[*name].clone(),
        };
        let contacts = ids.iter().map(contact).collect();
        let bootstrap_ids = self.membership().voters().collect();
        let predecessor = Some(predecessor);
        Self { beginning: MemberOrigin::Joined { bootstrap_ids, contacts, predecessor }, ..self }
    }

    /// Returns the name of a bootstrap member.
    pub(crate) fn name_of(&self, member: MemberId) -> Option<&str> {
        let MemberOrigin::Bootstrap(cluster) = &self.beginning else { return None };
        cluster.ids().into_iter().find_map(|(name, id)| (id == member).then_some(name))
    }

    /// Returns whether the member began its cluster by force. Version 0.1.0 did not record that:
    /// for its data, this is also true if a backup was restored as a cluster of this member alone.
    pub(crate) fn was_forced(&self) -> bool {
        let MemberOrigin::Joined { bootstrap_ids, contacts, predecessor } = &self.beginning else {
            return false;
        };
        match predecessor {
            Some(Predecessor::Forced(_)) => true,
            Some(Predecessor::Restored(_)) => false,
            None => {
                let is_contact = contacts.iter().any(|contact| contact.member == self.member_id);
                is_contact && bootstrap_ids[..] == [self.member_id]
            }
        }
    }

    pub(crate) fn describe(&self) -> String {
        let token = match &self.beginning {
            MemberOrigin::Bootstrap(cluster) => format!(" {:?}", cluster.token),
            MemberOrigin::Joined { .. } => String::new(),
        };
        format!(
            "member {:?} ({}) of cluster{token} ({})",
            self.name, self.member_id, self.cluster_id
        )
    }
}
