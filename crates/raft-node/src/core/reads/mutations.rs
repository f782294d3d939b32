//! Behaviour of seeded bugs that needs private parts of the parent module.

use super::*;

impl<T> ReadQueue<T> {
    /// M17b: starts the contexts at a number unique to this member.
    pub(crate) fn count_contexts_from(&mut self, first: u64) {
        self.next_context = first;
    }

    /// M153: dates rounds by when their responses arrive.
    pub(crate) fn date_rounds(&mut self, now: Instant) {
        self.rounds.values_mut().for_each(|round| round.sent = now);
    }

    /// M17b: whether a round would contain any read.
    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }
}
