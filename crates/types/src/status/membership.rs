//! Voters and learners, as a value that the state machine stores for consensus.

use bytes::Bytes;
use prost::Message as _;

use crate::MemberId;

/// The members of a cluster at one position of the log.
///
/// Encoded as a protobuf message (see `docs/wire_format.md`), stored by the state machine beside
/// its applied position and sent with every snapshot. Lists are sorted and without duplicates.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Membership {
    /// Members that vote.
    #[prost(fixed64, repeated, tag = "1")]
    voters: Vec<u64>,
    /// Members that receive the log but do not vote.
    #[prost(fixed64, repeated, tag = "2")]
    learners: Vec<u64>,
    /// The voters of the outgoing configuration during joint consensus (Raft thesis, section 4.3).
    #[prost(fixed64, repeated, tag = "3")]
    voters_outgoing: Vec<u64>,
    /// Members that become learners when the outgoing configuration is left.
    #[prost(fixed64, repeated, tag = "4")]
    learners_next: Vec<u64>,
    /// Whether the outgoing configuration is left automatically.
    #[prost(bool, tag = "5")]
    auto_leave: bool,
}

impl Membership {
    /// Creates a membership of voters only, given in any order.
    #[doc(hidden)]
    pub fn of_voters(voters: impl IntoIterator<Item = MemberId>) -> Self {
        let mut voters: Vec<u64> = voters.into_iter().map(MemberId::get).collect();
        voters.sort_unstable();
        voters.dedup();
        Self { voters, ..Self::default() }
    }

    /// Creates a membership from its voters, learners, outgoing voters and future learners, each in
    /// any order. Not for applications.
    #[doc(hidden)]
    pub fn from_lists(mut lists: [Vec<u64>; 4], auto_leave: bool) -> Self {
        lists.iter_mut().for_each(|list| list.sort_unstable());
        let [voters, learners, voters_outgoing, learners_next] = lists;
        Self { voters, learners, voters_outgoing, learners_next, auto_leave }
    }

    /// Returns the arguments of [`Self::from_lists`]. Not for applications.
    #[doc(hidden)]
    pub fn to_lists(&self) -> ([Vec<u64>; 4], bool) {
        let Self { voters, learners, voters_outgoing, learners_next, auto_leave } = self.clone();
        ([voters, learners, voters_outgoing, learners_next], auto_leave)
    }

    /// Returns the voters in ascending order.
    pub fn voters(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.voters.iter().filter_map(|id| MemberId::from_u64(*id))
    }

    /// Returns the learners in ascending order, including those that still vote in the outgoing
    /// configuration.
    pub fn learners(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.learners.iter().chain(&self.learners_next).filter_map(|id| MemberId::from_u64(*id))
    }

    /// Returns the voters of the outgoing configuration. While there are any, decisions need a
    /// quorum of them and a quorum of [`Self::voters`].
    pub fn leaving(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.voters_outgoing.iter().filter_map(|id| MemberId::from_u64(*id))
    }

    /// Whether the cluster is in joint consensus, between two configurations.
    pub fn is_joint(&self) -> bool {
        !self.voters_outgoing.is_empty()
    }

    /// Whether a vote of `member` counts.
    pub fn has_voter(&self, member: MemberId) -> bool {
        self.voters.contains(&member.get()) || self.voters_outgoing.contains(&member.get())
    }

    /// Whether the members for which `present` is true form a quorum.
    #[doc(hidden)]
    pub fn has_majority(&self, present: impl Fn(MemberId) -> bool) -> bool {
        let is_majority = |voters: &[u64]| {
            let voting = voters.iter().filter_map(|id| MemberId::from_u64(*id));
            voting.filter(|id| present(*id)).count() > voters.len() / 2
        };
        is_majority(&self.voters) && (!self.is_joint() || is_majority(&self.voters_outgoing))
    }

    /// Returns every member in any role, in ascending order.
    pub fn members(&self) -> Vec<MemberId> {
        let mut all = self.voters.clone();
        all.extend(&self.learners);
        all.extend(&self.voters_outgoing);
        all.extend(&self.learners_next);
        all.sort_unstable();
        all.dedup();
        all.into_iter().filter_map(MemberId::from_u64).collect()
    }

    /// Whether there are no voters.
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    /// Returns the encoded form; equal memberships have equal bytes.
    #[doc(hidden)]
    pub fn encode(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Decodes the encoded form.
    ///
    /// # Errors
    ///
    /// A description of what is wrong: the bytes are not a membership, or one that no cluster can
    /// have.
    #[doc(hidden)]
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let membership = <Self as prost::Message>::decode(bytes).map_err(|e| e.to_string())?;
        if membership.voters.is_empty() {
            return Err("a membership without voters".to_owned());
        }
        match membership.contradiction() {
            Some(detail) => Err(format!("a membership with {detail}")),
            None => Ok(membership),
        }
    }

    /// Returns the first contradiction between the lists, which no membership change can produce.
    fn contradiction(&self) -> Option<&'static str> {
        let voters = &self.voters;
        let outgoing = &self.voters_outgoing;
        let learners = &self.learners;
        let next = &self.learners_next;
        let lists = [voters, learners, outgoing, next];
        if lists.iter().any(|list| list.contains(&0)) {
            return Some("the member id 0");
        }
        if !lists.iter().all(|list| list.is_sorted_by(|one, other| one < other)) {
            return Some("ids out of order");
        }
        let votes = |id: &u64| voters.contains(id) || outgoing.contains(id);
        if learners.iter().any(votes) {
            return Some("a learner that is also a voter");
        }
        if !next.iter().all(|id| outgoing.contains(id) && !voters.contains(id)) {
            return Some("a future learner that is not an outgoing voter");
        }
        (self.auto_leave && outgoing.is_empty()).then_some("no outgoing configuration to leave")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_form_survives_and_ignores_order() {
        let ids = [3, 1, 2, 1].map(MemberId::new);
        let membership = Membership::of_voters(ids);
        assert_eq!(membership, Membership::of_voters([1, 2, 3].map(MemberId::new)));
        assert_eq!(Membership::decode(&membership.encode()).expect("own bytes"), membership);
    }

    #[test]
    fn rejects_invalid_bytes() {
        assert!(Membership::decode(&[0xff]).is_err());
        assert!(Membership::decode(&[]).is_err());
    }

    #[test]
    fn rejects_contradictory_memberships() {
        let lists = |[voters, learners, voters_outgoing, learners_next]: [&[u64]; 4]| {
            let membership = Membership {
                voters: voters.to_vec(),
                learners: learners.to_vec(),
                voters_outgoing: voters_outgoing.to_vec(),
                learners_next: learners_next.to_vec(),
                auto_leave: false,
            };
            Membership::decode(&membership.encode())
        };
        assert!(lists([&[1, 2], &[5], &[1, 2, 3], &[3]]).is_ok());
        for wrong in [
            [&[0][..], &[], &[], &[]],
            [&[2, 1], &[], &[], &[]],
            [&[1, 1], &[], &[], &[]],
            [&[1], &[1], &[], &[]],
            [&[1], &[2], &[2], &[]],
            [&[1, 3], &[], &[3], &[3]],
            [&[1], &[], &[], &[2]],
        ] {
            assert!(lists(wrong).is_err(), "{wrong:?}");
        }
        let leaves = Membership { auto_leave: true, ..Membership::of_voters([MemberId::new(1)]) };
        assert!(Membership::decode(&leaves.encode()).is_err());
    }
}
