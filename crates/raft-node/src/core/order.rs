//! Invariants between the positions of a member.

use quorate_types::LogIndex;

use super::Core;

impl<T, R> Core<T, R> {
    /// Stops the member if its positions contradict each other: its next messages and writes could
    /// be wrong.
    ///
    /// The log starts no later than the applied index; that is at most the commit index, which is
    /// at most the last index of the log. While a snapshot replaces both, the log is ahead of the
    /// state.
    pub(super) fn check_order(&self) {
        let raft = &self.raw.raft;
        let start = self.raw.store().start();
        let committed = LogIndex::new(raft.raft_log.committed);
        let last = LogIndex::new(raft.raft_log.last_index());
        let applied = self.applied;
        assert!(committed <= last, "committed to {committed} of a log that ends at {last}");
        assert!(applied.index <= committed, "{applied} is applied, {committed} committed");
        assert!(applied.term.get() <= raft.term, "{applied} is applied in term {}", raft.term);
        assert!(raft.term >= self.standing.term, "term {} after {}", raft.term, self.standing.term);
        if !self.appends.replacing() {
            assert!(
                start.index <= applied.index,
                "the log starts after {start}, the state ends at {applied}"
            );
        }
    }
}
