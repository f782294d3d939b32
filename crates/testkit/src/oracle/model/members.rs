//! The members of the cluster in the model.

use std::collections::{BTreeMap, BTreeSet};

use quorate_kv_api::{
    KvError, Member, MemberChangeKind, MembersChangeRequest, MembersFoundRequest, MembersResponse,
    ResponseHeader,
};

use super::{Model, Moment, Moments, header};

/// The present and the removed members.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Cluster {
    /// Ordered by id; empty until the bootstrap members are written to the log.
    pub(crate) members: Vec<Member>,
    /// Ids of all removed members.
    pub(crate) removed: BTreeSet<u64>,
    /// Log index of the last membership change.
    pub(crate) changed: u64,
    pub(crate) version: u32,
    /// Log index at which each member last published its own data.
    pub(crate) told_at: BTreeMap<u64, u64>,
}

impl Cluster {
    fn find(&self, id: u64) -> Result<usize, KvError> {
        let place = self.members.iter().position(|member| member.id == id);
        place.ok_or(KvError::MemberNotFound { member: id })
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
                let place = self.find(*id)?;
                self.leave(place);
            }
            MemberChangeKind::Promote(id) => {
                let place = self.find(*id)?;
                let member = &mut self.members[place];
                if !member.is_learner {
                    return Err(KvError::NotLearner { member: *id });
                }
                let replaced = member.replaces;
                (member.is_learner, member.is_joining, member.replaces) = (false, false, 0);
                member.since = index;
                if let Ok(place) = self.find(replaced) {
                    self.leave(place);
                }
            }
            MemberChangeKind::Demote(id) => {
                let place = self.find(*id)?;
                let member = &mut self.members[place];
                if !std::mem::replace(&mut member.is_learner, true) {
                    member.since = index;
                }
                member.is_joining = false;
            }
            MemberChangeKind::Move(moved) => {
                let place = self.find(moved.id)?;
                self.members[place].peer_urls = moved.peer_urls.clone();
            }
        }
        Ok(())
    }

    /// Removes a member for ever and cancels its pending replacement.
    fn leave(&mut self, place: usize) {
        let left = self.members.remove(place).id;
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
        let is_second = |place: &usize| addresses[..*place].contains(&addresses[*place]);
        match (0..addresses.len()).find(is_second) {
            Some(place) => Err(KvError::PeerAddressExists { address: addresses[place].clone() }),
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
        let is_told = |member: &&Member| member.data_id != 0;
        let told = members.iter().filter(is_told).map(|member| (member.id, self.index)).collect();
        let cluster = Cluster {
            members,
            told_at: told,
            changed: self.index,
            version: request.version,
            ..Cluster::default()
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
    pub(super) fn member_publish(&mut self, told: &Member, teller: u64) -> Result<(), KvError> {
        if told.id != teller {
            return Err(KvError::InvalidMember);
        }
        let mut cluster = self.cluster().clone();
        let place = cluster.find(told.id)?;
        let known = &mut cluster.members[place];
        let is_first = known.data_id == 0;
        let goes_on = known.data_id == told.data_id
            && (told.life > known.life
                || told.life == known.life && (known.birth == 0 || known.birth == told.birth));
        if !is_first && !goes_on {
            return Err(KvError::MemberDataLost { member: told.id });
        }
        *known = Member {
            name: told.name.clone(),
            client_urls: told.client_urls.clone(),
            data_id: told.data_id,
            life: told.life,
            birth: told.birth,
            version: told.version,
            ..known.clone()
        };
        cluster.told_at.insert(told.id, self.index);
        self.members.set(self.next_moment(), cluster);
        Ok(())
    }

    pub(super) fn raise_version(&mut self, version: u32) {
        let cluster = self.cluster();
        let is_known = cluster.members.iter().all(|member| member.version >= version);
        if is_known && !cluster.members.is_empty() && version > cluster.version {
            let cluster = Cluster { version, ..cluster.clone() };
            self.members.set(self.next_moment(), cluster);
        }
    }

    /// Returns the members as they were at these moments.
    pub(crate) fn clusters_during(
        &self,
        moments: Moments,
    ) -> impl Iterator<Item = (Moment, &Cluster)> {
        self.members.during(moments)
    }

    /// Returns the present members.
    pub(crate) fn cluster(&self) -> &Cluster {
        self.members.last()
    }
}

/// Largest number of members in a cluster.
const MEMBERS_MAX: usize = 32;
