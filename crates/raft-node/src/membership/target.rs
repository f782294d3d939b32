//! Cluster membership as recorded by the state machine.

use quorate_types::{DataId, LogIndex, MemberId};

/// The members that the state machine has recorded. Consensus brings its own membership to this
/// target, one safe step at a time.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TargetMembership {
    /// The last log entry that changed the set of members or a member's role.
    pub changed: LogIndex,
    /// All members, sorted by id.
    pub members: Vec<TargetMember>,
    /// Removed members, sorted by id.
    pub removed: Vec<RemovedPeer>,
}

/// A member in a [`TargetMembership`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TargetMember {
    /// Its id.
    pub id: MemberId,
    /// The peer address in the transport's format; empty if the transport needs none.
    pub address: String,
    /// Whether it is a voter; otherwise it is a learner.
    pub votes: bool,
    /// Its data folder and latest incarnation, once it has reported them.
    pub origin: Option<Origin>,
}

/// A peer that was a member and was removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemovedPeer {
    /// The id.
    pub id: MemberId,
    /// Its last peer address; `None` if it was removed so long ago that it is no longer notified of
    /// its removal.
    pub address: Option<String>,
    /// Its data folder and latest incarnation when it was removed, if known.
    pub origin: Option<Origin>,
}

/// The data folder and incarnation that a member's votes and acknowledgements belong to. A member
/// that returns with another folder or an earlier incarnation has lost some of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Origin {
    /// The data folder.
    pub data: DataId,
    /// The incarnation, counted in the data folder.
    pub incarnation: u64,
    /// The boot id: a random number drawn when the incarnation begins. It tells apart two copies of
    /// one folder, which may count equal incarnation numbers.
    pub boot_id: u64,
}

impl TargetMembership {
    /// Returns the member with this id.
    pub fn get(&self, id: MemberId) -> Option<&TargetMember> {
        let slot = self.members.binary_search_by_key(&id, |member| member.id).ok()?;
        Some(&self.members[slot])
    }

    /// Returns the known addresses of a current member, or of a removed one that is still notified.
    pub(crate) fn address(&self, id: MemberId) -> Option<&str> {
        match self.get(id) {
            Some(member) => Some(&member.address),
            None => self.removed(id)?.address.as_deref(),
        }
    }

    /// Whether `id` was a member and was removed.
    pub fn was_removed(&self, id: MemberId) -> bool {
        self.removed(id).is_some()
    }

    /// Returns the known data folder and incarnation of a current or removed member.
    pub fn origin(&self, id: MemberId) -> Option<Origin> {
        match self.get(id) {
            Some(member) => member.origin,
            None => self.removed(id)?.origin,
        }
    }

    fn removed(&self, id: MemberId) -> Option<&RemovedPeer> {
        self.removed.iter().find(|removed| removed.id == id)
    }

    /// Returns the ids of all voters if `vote` is true, otherwise of all learners.
    pub fn ids(&self, vote: bool) -> impl Iterator<Item = MemberId> + '_ {
        self.members.iter().filter(move |member| member.votes == vote).map(|member| member.id)
    }
}

impl Origin {
    /// Whether a member last seen as `self` may return as `later`: the same incarnation, or a later
    /// one on the same folder.
    pub(crate) fn may_become(&self, later: &Self) -> bool {
        self.data == later.data
            && (self.incarnation < later.incarnation
                || (self.incarnation, self.boot_id) == (later.incarnation, later.boot_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_folders_and_old_incarnations_are_detected() {
        let known = Origin { data: DataId::new(7), incarnation: 3, boot_id: 33 };
        for (data, incarnation, boot_id, expected) in [
            (7, 3, 33, true),
            (7, 4, 1, true),
            (7, 3, 34, false),
            (7, 2, 33, false),
            (8, 9, 33, false),
        ] {
            let later = Origin { data: DataId::new(data), incarnation, boot_id };
            assert_eq!(known.may_become(&later), expected, "{later:?}");
        }
    }
}
