//! Ids of commands.

use crate::MemberId;

/// Identifies a command for all time: the member that received it from a caller, the incarnation of
/// that member, and the number of the command in that incarnation. With this id the state machine
/// applies a command only once, even if it was proposed twice.
///
/// A member that lost its data must not reuse an id. So both numbers start at random: the
/// incarnations of each data folder, and the sequences of each incarnation. Ids of members that
/// started to count at 1 are valid, too.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CommandId {
    /// The member that received the command from its caller.
    pub origin: MemberId,
    /// The incarnation of that member; it grows each time the member is opened.
    pub incarnation: u64,
    /// The number of the command in its incarnation.
    pub sequence: u64,
}

impl CommandId {
    /// The highest number of a first incarnation. Together with [`Self::FIRST_SEQUENCE_MAX`] it
    /// makes the probability that two data folders produce the same id less than 2^-50 for each
    /// command.
    pub const FIRST_INCARNATION_MAX: u64 = 1 << 31;

    /// The highest sequence of the first command of an incarnation. It separates the ids of two
    /// copies of one data folder, which count equal incarnation numbers.
    pub const FIRST_SEQUENCE_MAX: u64 = 1 << 38;

    /// The most incarnations that a member can have begun since the last one from which a command
    /// was applied.
    ///
    /// A member begins an incarnation each time it opens its log, which costs a sync: even at a
    /// thousand times a second this many take seven weeks. So this limit never rejects a correct
    /// member, and a single command cannot use up the numbers of all later incarnations.
    pub const INCARNATIONS_SKIPPED_MAX: u64 = 1 << 32;

    /// The most commands of one incarnation that can have been abandoned in a row without being
    /// applied: at a million a second this many take twelve days.
    pub(crate) const SEQUENCES_SKIPPED_MAX: u64 = 1 << 40;

    /// Whether a member can have assigned this id, given that it reported all its sequences below
    /// `floor` as finished at the same time. This needs no knowledge of other commands.
    ///
    /// ```
    /// use quorate_types::{CommandId, MemberId};
    /// let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence: 7 };
    /// assert!(id.is_possible(7));
    /// assert!(!id.is_possible(8), "the command itself is not finished");
    /// ```
    pub fn is_possible(&self, floor: u64) -> bool {
        (1..u64::MAX).contains(&self.incarnation)
            && (1..u64::MAX).contains(&self.sequence)
            && floor <= self.sequence
    }

    /// Whether this id is valid when `incarnation` is the latest incarnation of the member from
    /// which a command was applied (0 if there is none), and all its sequences below `floor` are
    /// finished. An id of an earlier incarnation is always valid: it may just be late.
    pub fn can_follow(&self, incarnation: u64, floor: u64) -> bool {
        let finished = if self.incarnation == incarnation { floor } else { 0 };
        self.incarnation.saturating_sub(incarnation) <= Self::INCARNATIONS_SKIPPED_MAX
            && self.sequence.saturating_sub(finished) <= Self::SEQUENCES_SKIPPED_MAX
    }
}

// Ids stay valid even if the first commands of a member were all abandoned.
const _: () = assert!(2 * CommandId::FIRST_INCARNATION_MAX <= CommandId::INCARNATIONS_SKIPPED_MAX);
const _: () = assert!(2 * CommandId::FIRST_SEQUENCE_MAX <= CommandId::SEQUENCES_SKIPPED_MAX);

#[cfg(test)]
mod tests {
    use super::*;

    fn id(incarnation: u64, sequence: u64) -> CommandId {
        CommandId { origin: MemberId::new(1), incarnation, sequence }
    }

    #[test]
    fn impossible_ids_are_detected() {
        assert!(id(1, 1).is_possible(0) && id(1, 1).is_possible(1));
        for (id, floor) in [
            (id(0, 1), 1),
            (id(1, 0), 0),
            (id(1, 5), 6),
            (id(u64::MAX, 1), 1),
            (id(1, u64::MAX), 1),
        ] {
            assert!(!id.is_possible(floor), "{id:?}");
        }
    }

    #[test]
    fn incarnations_and_sequences_grow_by_limited_steps() {
        assert!(
            id(3, 9).can_follow(3, 9) && id(4, 1).can_follow(3, 900) && id(1, 1).can_follow(3, 1)
        );
        assert!(id(3 + CommandId::INCARNATIONS_SKIPPED_MAX, 1).can_follow(3, 1));
        assert!(!id(4 + CommandId::INCARNATIONS_SKIPPED_MAX, 1).can_follow(3, 1));
        assert!(id(3, 9 + CommandId::SEQUENCES_SKIPPED_MAX).can_follow(3, 9));
        assert!(!id(3, 10 + CommandId::SEQUENCES_SKIPPED_MAX).can_follow(3, 9));
        assert!(!id(4, 1 + CommandId::SEQUENCES_SKIPPED_MAX).can_follow(3, 9));
    }
}
