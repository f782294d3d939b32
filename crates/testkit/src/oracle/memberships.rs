//! The voters at each position of the log, and the invariants between successive memberships.

use std::collections::BTreeSet;

use quorate_raft_node::Membership;
use quorate_storage::{EntryKind, LogBatch};
use quorate_types::MemberId;

use super::consensus::RaftDisk;
use crate::violation::Violation;

/// The memberships in the order of the log, recorded from the first member that applied each.
#[derive(Debug)]
pub(crate) struct Memberships {
    /// Each with the index of its entry; the bootstrap members with 0.
    known: Vec<(u64, Membership)>,
    /// Membership changes that leaders proposed, by index and term.
    proposed: BTreeSet<(u64, u64)>,
}

impl Memberships {
    /// Creates the memberships of a new cluster, in which all bootstrap members vote.
    pub(crate) fn bootstrapped(bootstrap_count: usize) -> Self {
        let voters = Membership::of_voters((1..=bootstrap_count as u64).map(MemberId::new));
        Self { known: vec![(0, voters)], proposed: BTreeSet::new() }
    }

    /// Returns the last membership that any member has applied.
    pub(crate) fn last(&self) -> &Membership {
        &self.known.last().expect("it begins with the bootstrap members").1
    }

    /// Returns the index of the entry that changed it.
    pub(crate) fn last_index(&self) -> u64 {
        self.known.last().expect("it begins with the bootstrap members").0
    }

    /// Returns the number of changes in the log up to `index`.
    pub(crate) fn changes_until(&self, index: u64) -> usize {
        self.known.partition_point(|(since, _)| *since <= index) - 1
    }

    /// Returns all memberships in force between two applied indexes of a member.
    pub(crate) fn between(&self, first: u64, last: u64) -> impl Iterator<Item = &Membership> {
        let positions = self.changes_until(first)..=self.changes_until(last.max(first));
        self.known[positions].iter().map(|(_, membership)| membership)
    }

    /// Records that a member uses a new membership since an entry. Returns whether it is the first
    /// one to do so.
    pub(crate) fn applied(
        &mut self,
        member: u64,
        index: u64,
        membership: &Membership,
    ) -> Result<bool, Violation> {
        let (last, before) = self.known.last().expect("it begins with the bootstrap members");
        if index > *last {
            Violation::unless(share_majorities(before, membership), "majorities-meet", || {
                format!(
                    "{membership:?} of entry {index} has a quorum without any member of {before:?}"
                )
            })?;
            self.known.push((index, membership.clone()));
            return Ok(true);
        }
        self.check(member, index, membership).map(|()| false)
    }

    /// Checks that a member that has applied the log up to `index` uses the membership of that
    /// position.
    pub(crate) fn check(
        &self,
        member: u64,
        index: u64,
        membership: &Membership,
    ) -> Result<(), Violation> {
        let expected = &self.known[self.changes_until(index)].1;
        Violation::unless(membership == expected, "membership", || {
            format!("member {member} at {index} uses {membership:?}, others {expected:?}")
        })
    }

    /// Checks what a leader adds to its log: it must not propose a membership change while another
    /// one is not applied.
    pub(crate) fn proposed(
        &mut self,
        member: u64,
        applied: u64,
        batch: &LogBatch,
        own: &RaftDisk,
    ) -> Result<(), Violation> {
        let changes = batch.entries.iter().filter(|entry| entry.kind == EntryKind::Membership);
        for change in changes {
            let index = change.position.index.get();
            let term = change.position.term.get();
            let mut open = self.proposed.range((applied + 1, 0)..(index, 0));
            let known = |(index, term): &&(u64, u64)| {
                own.issued.holds(*index, *term)
                    || batch.entries.iter().any(|entry| {
                        (entry.position.index.get(), entry.position.term.get()) == (*index, *term)
                    })
            };
            let open = open.find(known);
            Violation::unless(open.is_none(), "one-change", || {
                format!(
                    "leader {member} changes the members at {index}, and has not applied {open:?}"
                )
            })?;
            self.proposed.insert((index, term));
        }
        Ok(())
    }
}

/// Returns whether every quorum of one membership shares a member with every quorum of the other.
fn share_majorities(one: &Membership, other: &Membership) -> bool {
    let mut all = one.members();
    all.extend(other.members());
    all.sort_unstable();
    all.dedup();
    let slot = |member: MemberId| all.iter().position(|known| *known == member);
    (0..1_u32 << all.len()).all(|chosen| {
        let is_chosen = |member| slot(member).is_some_and(|slot| chosen >> slot & 1 == 1);
        !(one.has_majority(is_chosen) && other.has_majority(|member| !is_chosen(member)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(ids: &[u64]) -> Membership {
        Membership::of_voters(ids.iter().copied().map(MemberId::new))
    }

    #[test]
    fn quorums_overlap_if_one_voter_is_added_or_removed() {
        for (one, other, expected) in [
            (&[1, 2, 3][..], &[1, 2, 3, 4][..], true),
            (&[1, 2], &[1], true),
            (&[1], &[1, 2], true),
            (&[1, 2, 3], &[1, 4, 5], false),
            (&[1, 2, 3], &[1, 2, 3, 4, 5], false),
        ] {
            assert_eq!(
                share_majorities(&voters(one), &voters(other)),
                expected,
                "{one:?} {other:?}"
            );
        }
    }

    #[test]
    fn all_members_use_the_same_membership_at_one_index() {
        let mut memberships = Memberships::bootstrapped(3);
        assert_eq!(memberships.applied(1, 7, &voters(&[1, 2, 3, 4])), Ok(true));
        assert_eq!(memberships.applied(2, 7, &voters(&[1, 2, 3, 4])), Ok(false));
        assert_eq!(memberships.check(3, 6, &voters(&[1, 2, 3])), Ok(()));
        assert!(memberships.check(3, 7, &voters(&[1, 2, 3])).is_err());
        assert!(memberships.applied(1, 9, &voters(&[5])).is_err());
        assert_eq!((memberships.changes_until(6), memberships.changes_until(7)), (0, 1));
        assert_eq!(memberships.between(6, 8).count(), 2);
    }
}
