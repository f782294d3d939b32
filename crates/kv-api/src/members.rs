//! Membership of a cluster as stored in the replicated state.
//!
//! [`Member`] has etcd's field numbers for the fields that etcd has. The commands are never sent to
//! clients.

use crate::{CommandRequest, CommandRow as _, KvError, Limits, ResponseHeader};

/// The newest command version that this build supports, and so the highest version of a cluster
/// that it can join. [`since`](quorate_types::since) has the rules of each version.
pub const COMMANDS_VERSION: u32 = 9;

/// The lowest cluster version at which this build writes data: that of the release before it. Below
/// it, a member still applies the log and serves reads, and the members can change.
pub const COMMANDS_VERSION_MIN: u32 = 8;

/// A member of a cluster: etcd's `Member` with additional fields.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Member {
    /// The member's id, which is never reused.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The name; empty until the member has started.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The addresses for other members; empty if the transport needs none.
    #[prost(string, repeated, tag = "3")]
    pub peer_urls: Vec<String>,
    /// The addresses for clients.
    #[prost(string, repeated, tag = "4")]
    pub client_urls: Vec<String>,
    /// Whether the member is a learner: it receives the log and does not vote.
    #[prost(bool, tag = "5")]
    pub is_learner: bool,
    /// The id of the member's data folder; 0 until the member has started.
    #[prost(fixed64, tag = "100")]
    pub data_id: u64,
    /// The incarnation number, which increases each time the member is opened.
    #[prost(uint64, tag = "101")]
    pub incarnation: u64,
    /// The newest command version that the member supports.
    #[prost(uint32, tag = "102")]
    pub version: u32,
    /// The log index of the last change of the member's role.
    #[prost(uint64, tag = "103")]
    pub since: u64,
    /// Whether the member is promoted to a voter as soon as it has caught up.
    #[prost(bool, tag = "104")]
    pub is_joining: bool,
    /// The member to remove when this one becomes a voter; 0 for none.
    #[prost(fixed64, tag = "105")]
    pub replaces: u64,
    /// The boot id, a random number drawn each time the member is opened. It distinguishes two
    /// copies of one data folder that have the same incarnation number.
    #[prost(fixed64, tag = "106")]
    pub boot_id: u64,
}

impl KvError {
    /// Returns the refusal that names a member below [`COMMANDS_VERSION_MIN`], if there is one.
    #[doc(hidden)]
    pub fn of_old_member(members: &[Member]) -> Option<Self> {
        let Member { id, name, version, .. } =
            members.iter().min_by_key(|member| member.version)?;
        match *version {
            0 => Some(Self::MemberNotStarted { member: *id, name: name.clone() }),
            1..COMMANDS_VERSION_MIN => {
                Some(Self::MemberNotUpdated { member: *id, name: name.clone() })
            }
            _ => None,
        }
    }
}

/// Records the bootstrap members, once. The leader proposes it while the replicated state has no
/// membership.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MembersFoundRequest {
    /// All bootstrap members, with name and addresses.
    #[prost(message, repeated, tag = "1")]
    pub members: Vec<Member>,
    /// The cluster version from this entry on.
    #[prost(uint32, tag = "2")]
    pub version: u32,
}

/// Changes the membership. Either all changes are applied or none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MembersChangeRequest {
    /// The log index of the last membership change known to the caller when it checked whether this
    /// one is safe. The request is refused if there has been another change since.
    #[prost(uint64, tag = "1")]
    pub after: u64,
    /// The changes, in the order in which they are applied.
    #[prost(message, repeated, tag = "2")]
    pub changes: Vec<MemberChange>,
}

/// One step of a [`MembersChangeRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberChange {
    /// The change; `None` is refused.
    #[prost(oneof = "MemberChangeKind", tags = "1, 2, 3, 4, 5")]
    pub kind: Option<MemberChangeKind>,
}

/// The kind of a [`MemberChange`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum MemberChangeKind {
    /// Adds a member as a learner. With `is_joining` it becomes a voter as soon as it has caught
    /// up.
    #[prost(message, tag = "1")]
    Add(Member),
    /// Removes the member with this id permanently.
    #[prost(fixed64, tag = "2")]
    Remove(u64),
    /// Promotes the learner with this id to a voter.
    #[prost(fixed64, tag = "3")]
    Promote(u64),
    /// Demotes the voter with this id to a learner.
    #[prost(fixed64, tag = "4")]
    Demote(u64),
    /// Replaces the peer addresses of the member with this id.
    #[prost(message, tag = "5")]
    Move(Member),
}

/// Publishes a member's own attributes. Each member proposes it when it is opened.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberPublishRequest {
    /// The member: its id, name, client addresses, data folder, incarnation, boot id and version.
    #[prost(message, optional, tag = "1")]
    pub member: Option<Member>,
}

/// Raises the cluster version. The leader proposes it once all members support the commands of that
/// version.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct VersionRequest {
    /// The new version.
    #[prost(uint32, tag = "1")]
    pub version: u32,
}

/// The current membership, or the membership after a change. It has the fields that etcd's
/// responses about members share.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MembersResponse {
    /// The response header.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// All members, sorted by id.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
    /// The log index of the last membership change.
    #[prost(uint64, tag = "100")]
    pub changed: u64,
    /// The cluster version.
    #[prost(uint32, tag = "101")]
    pub version: u32,
}

impl MemberChangeKind {
    /// Returns the id of the member to change.
    pub fn member(&self) -> u64 {
        match self {
            Self::Add(member) | Self::Move(member) => member.id,
            Self::Remove(id) | Self::Promote(id) | Self::Demote(id) => *id,
        }
    }
}

impl From<MemberChangeKind> for MemberChange {
    fn from(kind: MemberChangeKind) -> Self {
        Self { kind: Some(kind) }
    }
}

impl Member {
    fn check(&self) -> Result<(), KvError> {
        let texts = || [&self.name].into_iter().chain(&self.peer_urls).chain(&self.client_urls);
        let count = self.peer_urls.len().max(self.client_urls.len());
        let is_text = |text: &String| {
            text.len() <= Limits::MEMBER_TEXT_MAX && !text.contains(char::is_control)
        };
        let fits = self.id != 0 && count <= Limits::MEMBER_URLS_MAX && texts().all(is_text);
        if fits { Ok(()) } else { Err(KvError::InvalidMember) }
    }
}

impl CommandRequest for MembersFoundRequest {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        self.members.iter().try_for_each(Member::check)
    }
}

impl CommandRequest for MembersChangeRequest {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        if self.changes.is_empty() {
            return Err(KvError::InvalidMember);
        }
        self.changes.iter().try_for_each(|change| match &change.kind {
            Some(MemberChangeKind::Add(member) | MemberChangeKind::Move(member)) => member.check(),
            Some(other) if other.member() != 0 => Ok(()),
            _ => Err(KvError::InvalidMember),
        })
    }

    fn since(&self) -> u32 {
        Self::SINCE
    }
}

impl CommandRequest for MemberPublishRequest {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        self.member.as_ref().ok_or(KvError::InvalidMember)?.check()
    }

    fn since(&self) -> u32 {
        Self::SINCE
    }
}

impl CommandRequest for VersionRequest {
    fn since(&self) -> u32 {
        Self::SINCE
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;

    #[test]
    fn invalid_members_are_refused_before_the_proposal() {
        let member = Member { id: 7, peer_urls: vec!["h:1".into()], ..Member::default() };
        let check = |member: Member| {
            let changes = vec![MemberChangeKind::Add(member).into()];
            Command::from(MembersChangeRequest { after: 0, changes }).validate(&Limits::default())
        };
        assert_eq!(check(member.clone()), Ok(()));
        for wrong in [
            Member { id: 0, ..member.clone() },
            Member { name: "a\nb".into(), ..member.clone() },
            Member { name: "n".repeat(Limits::MEMBER_TEXT_MAX + 1), ..member.clone() },
            Member { peer_urls: vec!["h:1".into(); Limits::MEMBER_URLS_MAX + 1], ..member },
        ] {
            assert_eq!(check(wrong), Err(KvError::InvalidMember));
        }
        let nothing = Command::from(MembersChangeRequest::default());
        assert_eq!(nothing.validate(&Limits::default()), Err(KvError::InvalidMember));
    }
}
