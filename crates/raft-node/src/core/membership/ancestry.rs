//! Tells a later incarnation of a member from one that began on an old copy of its folder.
//!
//! The copy repeats the numbers of the incarnations that it has missed, with other boot ids. So a
//! member that knows its earlier boot ids sends a byte of each. A peer that has recorded another
//! one ignores it: their logs may have different entries with the same index and term.
//!
//! A copy of a running member may have missed no incarnation. A quorum of such copies would repeat
//! the terms that it has missed. So the first election after the start of a quorum skips terms, and
//! the other members see that the new entries contradict theirs.

use raft::StateRole;
use raft::eraftpb::MessageType;

use crate::core::Core;
use crate::membership::target::Origin;
use crate::wire::Sender;

impl<T, R> Core<T, R> {
    /// Sets the incarnations and boot ids with which this member's folder was opened before. Call
    /// this before the first poll.
    #[doc(hidden)]
    pub fn set_earlier_starts(&mut self, starts: &[(u64, u64)]) {
        self.peers.sender_mut().into_iter().for_each(|sender| sender.set_ancestry(starts));
        self.skips_terms = !starts.is_empty();
    }

    /// Raises the term of a candidate that has known no leader since its start. That is safe,
    /// because nothing of its term has been written or sent yet.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M421))]
    pub(in crate::core) fn skip_terms(&mut self) {
        let raft = &mut self.raw.raft;
        self.skips_terms &= raft.leader_id == raft::INVALID_ID;
        if raft.state != StateRole::Candidate || !std::mem::take(&mut self.skips_terms) {
            return;
        }
        let term = raft.term + TERMS_SKIPPED_MIN + self.random.below(TERMS_SKIPPED_MIN);
        raft.term = term;
        for message in &mut raft.msgs {
            if message.get_msg_type() == MessageType::MsgRequestVote {
                message.term = term;
            }
        }
    }
}

impl Sender {
    fn set_ancestry(&mut self, starts: &[(u64, u64)]) {
        let bits = starts.iter().filter_map(|(incarnation, boot_id)| {
            Some(u128::from(mark(*boot_id)) << self.shift_of(*incarnation)?)
        });
        let ancestry = bits.fold(0, |all, bits| all | bits);
        self.ancestry_near = ancestry as u64;
        self.ancestry_far = (ancestry >> 64) as u64;
    }

    /// Returns whether its folder had another boot id in the incarnation that is `known`.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M420))]
    pub(super) fn has_missed(&self, known: Origin) -> bool {
        let ancestry = u128::from(self.ancestry_far) << 64 | u128::from(self.ancestry_near);
        let sent = self.shift_of(known.incarnation()).map_or(0, |shift| (ancestry >> shift) as u8);
        sent != 0 && sent != mark(known.boot_id())
    }

    /// Returns the first bit of the byte of an earlier incarnation, if it has one.
    fn shift_of(&self, incarnation: u64) -> Option<u64> {
        let between = self.incarnation.checked_sub(incarnation)?.checked_sub(1)?;
        (between < size_of::<u128>() as u64).then(|| 8 * between)
    }
}

/// Returns the byte of a boot id. 0 stands for an unknown one.
fn mark(boot_id: u64) -> u8 {
    1 + (boot_id % 255) as u8
}

/// More than the elections between two starts of a member.
const TERMS_SKIPPED_MIN: u64 = 1_000;

#[cfg(test)]
mod tests {
    use quorate_types::DataId;

    use super::*;

    #[test]
    fn only_another_boot_id_of_a_recorded_start_is_refused() {
        let mut sender = Sender { incarnation: 30, ..Sender::default() };
        sender.set_ancestry(&[(13, 130), (14, 140), (27, 270), (29, 290), (30, 300), (31, 310)]);
        let has_missed = |incarnation, boot_id| {
            sender.has_missed(Origin { data: DataId::new(1), life: incarnation, birth: boot_id })
        };
        assert!((0..40).all(|incarnation| !has_missed(incarnation, incarnation * 10)));
        let missed: Vec<u64> = (0..40).filter(|incarnation| has_missed(*incarnation, 1)).collect();
        assert_eq!(missed, [14, 27, 29]);
    }
}
