//! The part of a member's status that handles read without a lock.

use quorate_types::Term;

/// A term, and whether the member is its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// The latest term that the member has seen.
    pub term: Term,
    /// Whether it is the leader of that term.
    pub leads: bool,
}

impl Leadership {
    /// Packs both into one word, so that they are read together. Terms grow by one with each
    /// election, so the highest bit is never needed.
    pub(super) fn pack(self) -> u64 {
        self.term.get() << 1 | u64::from(self.leads)
    }

    pub(super) fn unpack(word: u64) -> Self {
        Self { term: Term::new(word >> 1), leads: word & 1 == 1 }
    }
}
