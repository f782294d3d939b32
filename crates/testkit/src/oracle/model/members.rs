//! The members of the cluster in the model.

use std::collections::{BTreeMap, BTreeSet};

use quorate_kv_api::{
    KvError, Member, MemberChangeKind, MembersChangeRequest, MembersFoundRequest, MembersResponse,
    ResponseHeader,
};

use super::{Model, Moment, Moments, header};

/// The present and the removed members.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct ModelCluster {
    /// Ordered by id; empty until the bootstrap members are written to the log.
    pub(crate) members: Vec<Member>,
    /// Ids of all removed members.
    pub(crate) removed: BTreeSet<u64>,
    /// Log index of the last membership change.
    pub(crate) changed: u64,
    pub(crate) version: u32,
    /// Log index at which each member last published its own data.
    pub(crate) published_at: BTreeMap<u64, u64>,
}

impl ModelCluster {
    fn find(&self, id: u64) -> Result<usize, KvError> {
        let position = self.members.iter().position(|member| member.id == id);
        position.ok_or(KvError::MemberNotFound { member: id })
    }

    fn carry_out(&mut self, change: &MemberChangeKind, index: u64) -> Result<(), KvError> {
        match change {
            MemberChangeKind::Add(new) => {
                let is_used = self.removed.contains(&new.id) || self.find(new.id).is_ok();
                if is_used {
                    return Err(KvError::MemberExists { member: new.id });
                }
                if new.replaces != 0 {
                    self.find(new.replaces)?;
                }
                self.members.push(Member {
                    id: new.id,
                    name: new.name.clone(),
                    peer_urls: new.peer_urls.clone(),
                    client_urls: new.client_urls.clone(),
                    is_learner: true,
                    since: index,
                    is_joining: new.is_joining,
                    replaces: new.replaces,
                    ..Member::default()
                });
                self.members.sort_by_key(|member| member.id);
            }
            MemberChangeKind::Remove(id) => {
                let position = self.find(*id)?;
                self.leave(position);
            }
            MemberChangeKind::Promote(id) => {
                let position = self.find(*id)?;
                let member = &mut self.members[position];
                if !member.is_learner {
                    return Err(KvError::NotLearner { member: *id });
                }
                let replaced = member.replaces;
                (member.is_learner, member.is_joining, member.replaces) = (false, false, 0);
                member.since = index;
                if let Ok(position) = self.find(replaced) {
                    self.leave(position);
                }
            }
            MemberChangeKind::Demote(id) => {
                let position = self.find(*id)?;
                let member = &mut self.members[position];
                if !std::mem::replace(&mut member.is_learner, true) {
                    member.since = index;
                }
                member.is_joining = false;
            }
            MemberChangeKind::Move(moved) => {
                let position = self.find(moved.id)?;
                self.members[position].peer_urls = moved.peer_urls.clone();
            }
        }
        Ok(())
    }

    /// Removes a member for ever and cancels its pending replacement.
    fn leave(&mut self, position: usize) {
        let left = self.members.remove(position).id;
        self.removed.insert(left);
        self.members.iter_mut().filter(|member| member.replaces == left).for_each(|member| {
            member.replaces = 0;
        });
    }

    /// Rejects memberships that no change may lead to.
    fn check(&self) -> Result<(), KvError> {
        if !self.members.iter().any(|member| !member.is_learner) {
            return Err(KvError::NoVoterLeft);
        }
        if self.members.len() > MEMBERS_MAX {
            return Err(KvError::TooManyMembers { limit: MEMBERS_MAX });
        }
        let addresses: Vec<&String> =
            self.members.iter().flat_map(|member| &member.peer_urls).collect();
        let is_second = |position: &usize| addresses[..*position].contains(&addresses[*position]);
        match (0..addresses.len()).find(is_second) {
            Some(position) => {
                Err(KvError::PeerAddressExists { address: addresses[position].clone() })
            }
            None => Ok(()),
        }
    }

    /// Returns the response to a request for the members, without the header.
    pub(crate) fn response(&self) -> MembersResponse {
        let Self { members, changed, version, .. } = self.clone();
        MembersResponse { header: ResponseHeader::default(), members, changed, version }
    }
}

impl Model {
    pub(super) fn members_found(&mut self, request: &MembersFoundRequest) {
        if !self.cluster().members.is_empty() || request.members.is_empty() {
            return;
        }
        let mut members = request.members.clone();
        members.sort_by_key(|member| member.id);
        members.iter_mut().for_each(|member| member.since = self.index);
        // The leader that begins the log knows what most members would publish.
        let is_published = |member: &&Member| member.data_id != 0;
        let published =
            members.iter().filter(is_published).map(|member| (member.id, self.index)).collect();
        let cluster = ModelCluster {
            members,
            published_at: published,
            changed: self.index,
            version: request.version,
            ..ModelCluster::default()
        };
        self.members.set(self.next_moment(), cluster);
    }

    pub(super) fn members_change(
        &mut self,
        request: &MembersChangeRequest,
    ) -> Result<MembersResponse, KvError> {
        let mut cluster = self.cluster().clone();
        if cluster.members.is_empty() {
            return Err(KvError::MembersNotKept);
        }
        if cluster.changed != request.after {
            return Err(KvError::MembersChanged);
        }
        for change in &request.changes {
            let kind = change.kind.as_ref().ok_or(KvError::InvalidMember)?;
            cluster.carry_out(kind, self.index)?;
        }
        cluster.check()?;
        cluster.changed = self.index;
        let response = MembersResponse { header: header(self.revision), ..cluster.response() };
        self.members.set(self.next_moment(), cluster);
        Ok(response)
    }

    /// Applies the data that a member publishes about itself; other members cannot do that for it.
    pub(super) fn member_publish(
        &mut self,
        published: &Member,
        sender: u64,
    ) -> Result<(), KvError> {
        if published.id != sender {
            return Err(KvError::InvalidMember);
        }
        let mut cluster = self.cluster().clone();
        let position = cluster.find(published.id)?;
        let known = &mut cluster.members[position];
        let is_first = known.data_id == 0;
        let is_same_boot = known.boot_id == 0 || known.boot_id == published.boot_id;
        let is_same_run = published.incarnation == known.incarnation && is_same_boot;
        let is_later_run = published.incarnation > known.incarnation;
        let goes_on = known.data_id == published.data_id && (is_later_run || is_same_run);
        if !is_first && !goes_on {
            return Err(KvError::MemberDataLost { member: published.id });
        }
        *known = Member {
            name: published.name.clone(),
            client_urls: published.client_urls.clone(),
            data_id: published.data_id,
            incarnation: published.incarnation,
            boot_id: published.boot_id,
            version: published.version,
            ..known.clone()
        };
        cluster.published_at.insert(published.id, self.index);
        self.members.set(self.next_moment(), cluster);
        Ok(())
    }

    pub(super) fn raise_version(&mut self, version: u32) {
        let cluster = self.cluster();
        let is_known = cluster.members.iter().all(|member| member.version >= version);
        if is_known && !cluster.members.is_empty() && version > cluster.version {
            let cluster = ModelCluster { version, ..cluster.clone() };
            self.members.set(self.next_moment(), cluster);
        }
    }

    /// Returns the members as they were at these moments.
    pub(crate) fn clusters_during(
        &self,
        moments: Moments,
    ) -> impl Iterator<Item = (Moment, &ModelCluster)> {
        self.members.during(moments)
    }

    /// Returns the present members.
    pub(crate) fn cluster(&self) -> &ModelCluster {
        self.members.last()
    }
}

/// Largest number of members in a cluster.
const MEMBERS_MAX: usize = 32;
