//! The membership of the cluster as defined by the log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::generation::{Generation, GenerationRequest};
use quorate_kv_api::{
    COMMANDS_VERSION, CommandRow as _, KvError, Limits, Member, MemberChange, MemberChangeKind,
    MembersChangeRequest, MembersFoundRequest, MembersResponse, ResponseHeader,
};
use quorate_storage::WriteBatch;
use quorate_types::lineage::{ERAS_MAX, Lineage, LineageRecord};
use quorate_types::since;

use crate::members::id_series::IdSeriesList;
use crate::{META, StoreError};

/// The key of the members in the table `meta`.
pub(crate) const MEMBERS_KEY: &[u8] = b"members";

/// The current and removed members of the cluster. Empty until the membership is recorded; until
/// then the members are those of the bootstrap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Members {
    members: BTreeMap<u64, Member>,
    /// In the order of removal.
    removed: Vec<RemovedMember>,
    /// The voters of the bootstrap, before the first log entry.
    bootstrap_ids: Vec<u64>,
    /// The log index of the last membership change.
    changed: u64,
    version: u32,
    /// It is extended only when an era begins or ends.
    pub(crate) lineage: Lineage,
    pub(crate) generation: Generation,
    pub(crate) id_series: IdSeriesList,
    pub(crate) awaits_jump: bool,
}

/// A removed member. Its id is never reused.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RemovedMember {
    /// The member's id.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The log index of the removal.
    #[prost(uint64, tag = "2")]
    pub since: u64,
    /// Its peer addresses, as long as `is_notified` is set.
    #[prost(string, repeated, tag = "3")]
    pub peer_urls: Vec<String>,
    /// Whether other members still notify it of its removal. This ends after eight further
    /// removals.
    #[prost(bool, tag = "4")]
    pub is_notified: bool,
    /// Its data folder; 0 if unknown. As long as consensus still counts its vote, only the member
    /// with that folder may cast it. Recorded from [`since::REMOVED_FOLDERS`] on.
    #[prost(fixed64, tag = "5")]
    pub data_id: u64,
    /// Its last incarnation number.
    #[prost(uint64, tag = "6")]
    pub incarnation: u64,
    /// Its last boot id, which distinguishes incarnations with the same number.
    #[prost(fixed64, tag = "7")]
    pub boot_id: u64,
}

/// The record in the table.
#[derive(Clone, PartialEq, prost::Message)]
struct MembersRecord {
    #[prost(message, repeated, tag = "1")]
    members: Vec<Member>,
    #[prost(message, repeated, tag = "2")]
    removed: Vec<RemovedMember>,
    #[prost(uint64, tag = "3")]
    changed: u64,
    #[prost(uint32, tag = "4")]
    version: u32,
    #[prost(fixed64, repeated, tag = "5")]
    bootstrap_ids: Vec<u64>,
    #[prost(message, optional, tag = "6")]
    lineage: Option<LineageRecord>,
    #[prost(message, optional, tag = "7")]
    generation: Option<Generation>,
    #[prost(message, optional, tag = "8")]
    id_series: Option<IdSeriesList>,
    #[prost(bool, tag = "9")]
    awaits_jump: bool,
}

impl Members {
    /// Decodes the record of the table; a missing record means no recorded members.
    ///
    /// # Errors
    ///
    /// [`StoreError::Corrupt`]; [`StoreError::NewerVersion`] if this build does not support the
    /// version of the cluster.
    pub(crate) fn load(record: Option<Bytes>) -> Result<Self, StoreError> {
        let Some(record) = record else { return Ok(Self::default()) };
        let members = Self::decode(&record)
            .map_err(|detail| StoreError::corrupt(META, MEMBERS_KEY, detail))?;
        check_version(members.version)?;
        Ok(members)
    }

    fn decode(record: &[u8]) -> Result<Self, &'static str> {
        let MembersRecord {
            members,
            removed,
            changed,
            version,
            bootstrap_ids,
            lineage,
            generation,
            id_series,
            awaits_jump,
        } = MembersRecord::decode(record).map_err(|_| "record is not a list of members")?;
        let is_ascending = members.is_sorted_by(|one, other| one.id < other.id);
        if members.iter().any(|member| member.id == 0) || !is_ascending {
            return Err("members are not in ascending order");
        }
        let members = members.into_iter().map(|member| (member.id, member)).collect();
        let lineage = lineage.map(Lineage::from).unwrap_or_default();
        Ok(Self {
            members,
            removed,
            bootstrap_ids,
            changed,
            version,
            lineage,
            generation: generation.unwrap_or_default(),
            id_series: id_series.unwrap_or_default(),
            awaits_jump,
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let record = MembersRecord {
            members: self.members.values().cloned().collect(),
            removed: self.removed.clone(),
            changed: self.changed,
            version: self.version,
            bootstrap_ids: self.bootstrap_ids.clone(),
            lineage: self.lineage.tip().map(|_| self.lineage.record(ERAS_MAX)),
            generation: Some(self.generation).filter(|it| *it != Generation::default()),
            id_series: Some(self.id_series.clone()).filter(|all| *all != IdSeriesList::default()),
            awaits_jump: self.awaits_jump,
        };
        record.encode_to_vec()
    }

    /// Appends the record to a batch.
    pub(crate) fn write(&self, batch: &mut WriteBatch) {
        batch.put(META, MEMBERS_KEY, self.encode());
    }

    /// Returns whether the membership is recorded.
    pub fn are_kept(&self) -> bool {
        !self.members.is_empty()
    }

    /// Returns all members, sorted by id.
    pub fn list(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// Returns the response to a request for the members. Not for applications.
    pub fn response(&self, header: ResponseHeader) -> MembersResponse {
        let members = self.list().cloned().collect();
        MembersResponse { header, members, changed: self.changed(), version: self.version() }
    }

    /// Returns the member with an id.
    pub fn get(&self, id: u64) -> Option<&Member> {
        self.members.get(&id)
    }

    /// Returns the ids of the present and the removed members, if earlier ones may have been
    /// forgotten.
    pub(crate) fn remembered(&self) -> Option<BTreeSet<u64>> {
        let removed = self.removed.iter().map(|removed| removed.id);
        let is_full = self.version >= since::REMOVED_LIMIT && self.removed.len() >= REMOVED_MAX;
        is_full.then(|| self.members.keys().copied().chain(removed).collect())
    }

    /// Returns the last 1,024 removed members, the latest last.
    pub fn removed(&self) -> &[RemovedMember] {
        &self.removed
    }

    /// Returns the voters of the bootstrap, which are the initial configuration of a new member.
    pub fn bootstrap_members(&self) -> &[u64] {
        &self.bootstrap_ids
    }

    /// Returns the log index of the last membership change.
    pub fn changed(&self) -> u64 {
        self.changed
    }

    /// Returns the cluster version. Commands that need a later one are not proposed.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Returns the generation of the cluster. Not for applications.
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// Returns whether the revision has to jump before the next write. Not for applications.
    pub fn awaits_jump(&self) -> bool {
        self.awaits_jump
    }

    /// Records the bootstrap members, unless the membership is already recorded.
    pub(crate) fn found(
        &mut self,
        request: &MembersFoundRequest,
        index: u64,
    ) -> Result<(), StoreError> {
        if self.are_kept() || request.members.is_empty() {
            return Ok(());
        }
        check_version(request.version)?;
        let since = |member: &Member| (member.id, Member { since: index, ..member.clone() });
        self.members = request.members.iter().map(since).collect();
        self.bootstrap_ids = self.members.keys().copied().collect();
        (self.changed, self.version) = (index, request.version);
        Ok(())
    }

    /// Returns the membership of a new cluster that continues with the data of this one.
    pub(crate) fn succeeded_by(self, members: &[Member], index: u64, version_min: u32) -> Self {
        let mut removed = self.removed;
        removed
            .extend(self.members.into_keys().map(|id| RemovedMember { id, ..Default::default() }));
        for removed in &mut removed {
            // No notification of the removal: they belong to another cluster.
            *removed = RemovedMember { id: removed.id, since: index, ..Default::default() };
        }
        let since = |member: &Member| (member.id, Member { since: index, ..member.clone() });
        let members: BTreeMap<u64, Member> = members.iter().map(since).collect();
        let bootstrap_ids = members.keys().copied().collect();
        // All members run this build, which supports recorded membership.
        let version = self.version.max(since::MEMBERSHIP).max(version_min);
        let mut id_series = self.id_series;
        id_series.is_open = false;
        Self {
            id_series,
            awaits_jump: self.awaits_jump,
            members,
            removed,
            bootstrap_ids,
            changed: index,
            version,
            lineage: Lineage::default(),
            generation: Generation::default(),
        }
    }

    /// Lets a new cluster begin in a frozen generation, with a version that knows those.
    pub(crate) fn freeze(&mut self, generation: Generation) {
        self.generation = generation;
        self.version = self.version.max(GenerationRequest::SINCE);
    }

    /// Returns the membership of a cluster whose members all run this build.
    pub(crate) fn at_newest_version(self) -> Self {
        Self { version: COMMANDS_VERSION, ..self }
    }

    /// Applies a membership change: either all of its steps or none.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M133))]
    pub(crate) fn change(
        &mut self,
        request: &MembersChangeRequest,
        index: u64,
    ) -> Result<(), KvError> {
        if !self.are_kept() {
            return Err(KvError::MembersNotKept);
        }
        if request.after != self.changed {
            return Err(KvError::MembersChanged);
        }
        let mut changed = self.clone();
        for change in &request.changes {
            changed.step(change.kind.as_ref().ok_or(KvError::InvalidMember)?, index)?;
        }
        changed.check()?;
        assert!(changed.are_kept(), "members remain after the change at {index}");
        assert_eq!(changed.version, self.version, "a change keeps the cluster version");
        assert_eq!(
            changed.bootstrap_ids, self.bootstrap_ids,
            "a change keeps the bootstrap members"
        );
        let known = |it: &Self| it.members.len() + it.removed.len();
        let is_added = |it: &&MemberChange| matches!(it.kind, Some(MemberChangeKind::Add(_)));
        let added = request.changes.iter().filter(is_added).count();
        assert_eq!(known(&changed), known(self) + added, "every id stays known");
        if self.version >= since::REMOVED_LIMIT {
            changed.removed.drain(..changed.removed.len().saturating_sub(REMOVED_MAX));
        }
        changed.changed = index;
        *self = changed;
        Ok(())
    }

    fn step(&mut self, change: &MemberChangeKind, index: u64) -> Result<(), KvError> {
        match change {
            MemberChangeKind::Add(member) => self.add(member, index),
            MemberChangeKind::Remove(id) => self.remove(*id, index),
            MemberChangeKind::Promote(id) => self.promote(*id, index),
            MemberChangeKind::Demote(id) => {
                let member = self.member(*id)?;
                if !member.is_learner {
                    member.since = index;
                }
                // A pending promotion is cancelled, too.
                (member.is_learner, member.is_joining) = (true, false);
                Ok(())
            }
            MemberChangeKind::Move(moved) => {
                self.member(moved.id)?.peer_urls.clone_from(&moved.peer_urls);
                Ok(())
            }
        }
    }

    fn member(&mut self, id: u64) -> Result<&mut Member, KvError> {
        self.members.get_mut(&id).ok_or(KvError::MemberNotFound { member: id })
    }

    fn add(&mut self, added: &Member, index: u64) -> Result<(), KvError> {
        let was_removed = self.removed.iter().any(|removed| removed.id == added.id);
        if was_removed || self.members.contains_key(&added.id) {
            return Err(KvError::MemberExists { member: added.id });
        }
        if added.replaces != 0 {
            self.member(added.replaces)?;
        }
        // The member publishes the remaining attributes when it starts.
        let member = Member {
            is_learner: true,
            since: index,
            data_id: 0,
            incarnation: 0,
            boot_id: 0,
            version: 0,
            ..added.clone()
        };
        let replaced = self.members.insert(member.id, member);
        assert_eq!(replaced, None, "a new member has a new id");
        Ok(())
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M132))]
    fn remove(&mut self, id: u64, index: u64) -> Result<(), KvError> {
        let Some(member) = self.members.remove(&id) else {
            return Err(KvError::MemberNotFound { member: id });
        };
        assert_eq!(member.id, id, "members are stored by their id");
        for member in self.members.values_mut().filter(|member| member.replaces == id) {
            member.replaces = 0;
        }
        let mut removed = RemovedMember {
            id,
            since: index,
            peer_urls: member.peer_urls,
            is_notified: true,
            ..Default::default()
        };
        if self.version >= since::REMOVED_FOLDERS {
            (removed.data_id, removed.incarnation) = (member.data_id, member.incarnation);
            removed.boot_id = member.boot_id;
        }
        self.removed.push(removed);
        let forgotten = self.removed.len().saturating_sub(REMOVED_REACHED);
        for removed in &mut self.removed[..forgotten] {
            removed.peer_urls.clear();
            removed.is_notified = false;
        }
        Ok(())
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M131))]
    fn promote(&mut self, id: u64, index: u64) -> Result<(), KvError> {
        let member = self.member(id)?;
        if !member.is_learner {
            return Err(KvError::NotLearner { member: id });
        }
        (member.is_learner, member.is_joining, member.since) = (false, false, index);
        match std::mem::take(&mut member.replaces) {
            0 => Ok(()),
            replaced => self.remove(replaced, index),
        }
    }

    /// Checks the conditions that must hold after every change.
    fn check(&self) -> Result<(), KvError> {
        if self.members.values().all(|member| member.is_learner) {
            return Err(KvError::NoVoterLeft);
        }
        if self.members.len() > Limits::MEMBERS_MAX {
            return Err(KvError::TooManyMembers { limit: Limits::MEMBERS_MAX });
        }
        let mut addresses = BTreeSet::new();
        for address in self.members.values().flat_map(|member| &member.peer_urls) {
            if !addresses.insert(address) {
                return Err(KvError::PeerAddressExists { address: address.clone() });
            }
        }
        Ok(())
    }

    /// Updates the attributes that a member publishes about itself. Refuses an earlier incarnation,
    /// another data folder, and a copy of the folder.
    pub(crate) fn publish(&mut self, published: &Member) -> Result<(), KvError> {
        let known = self.member(published.id)?;
        let is_other_folder = known.data_id != 0 && known.data_id != published.data_id;
        let is_copy = published.incarnation == known.incarnation
            && known.boot_id != 0
            && published.boot_id != known.boot_id;
        if is_other_folder || is_copy || published.incarnation < known.incarnation {
            return Err(KvError::MemberDataLost { member: published.id });
        }
        known.boot_id = published.boot_id;
        known.name.clone_from(&published.name);
        known.client_urls.clone_from(&published.client_urls);
        (known.data_id, known.incarnation, known.version) =
            (published.data_id, published.incarnation, published.version);
        Ok(())
    }

    /// Raises the version if all members support it.
    pub(crate) fn raise_version(&mut self, version: u32) -> Result<(), StoreError> {
        let is_known = self.members.values().all(|member| member.version >= version);
        if self.are_kept() && is_known && version > self.version {
            check_version(version)?;
            self.version = version;
        }
        Ok(())
    }
}

/// Returns an error if this build does not support a version, because it could not apply what the
/// other members apply.
fn check_version(version: u32) -> Result<(), StoreError> {
    if version > COMMANDS_VERSION {
        return Err(StoreError::NewerVersion { needed: version, known: COMMANDS_VERSION });
    }
    Ok(())
}

/// The number of latest removed members that are still notified of their removal.
const REMOVED_REACHED: usize = 8;

/// The number of removed members that are remembered, with their sessions. No command of an earlier
/// one can still be in the log. Ids are random, so none is used again.
const REMOVED_MAX: usize = 1_024;

#[cfg(test)]
mod tests;
