//! Behaviour of seeded bugs that needs private parts of the parent module.

use super::*;

impl<T> Proposals<T> {
    /// M21: gives new ids to commands that were sent.
    pub(super) fn rename(&mut self, sequences: Vec<(u64, bool)>) -> Vec<(u64, bool)> {
        let mut renamed = Vec::new();
        for (sequence, is_urgent) in sequences {
            let Some(pending) = self.pending.remove(sequence) else { continue };
            self.deadlines.remove(pending.deadline, sequence);
            self.deadlines.add(pending.deadline, self.next_sequence);
            self.pending.push(self.next_sequence, pending);
            renamed.push((self.next_sequence, is_urgent));
            self.next_sequence += 1;
        }
        renamed
    }

    /// M101: exchanges the tickets of two callers with equal commands.
    pub(super) fn exchange(&mut self, completed: OpenProposal<T>) -> T {
        let mut waiting = self.pending.iter_mut().rev().map(|(_, other)| other);
        match waiting.find(|other| other.payload == completed.payload) {
            Some(newest) => std::mem::replace(&mut newest.ticket, completed.ticket),
            None => completed.ticket,
        }
    }
}
