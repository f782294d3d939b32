//! Appends that only tell a follower of a commit.
//!
//! The crate responds to each of them, although the leader has the acknowledgement of those entries
//! already. For a single caller, these responses are two of the eight messages of a command.

use raft::eraftpb::{Message, MessageType};

use crate::core::Core;

impl<T, R> Core<T, R> {
    /// Returns whether a message is a *notice*: it has no entries, follows the last entry that this
    /// member has from the same leader, and raises its commit index.
    pub(in crate::core) fn is_commit_notice(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        message.get_msg_type() == MessageType::MsgAppend
            && message.get_entries().is_empty()
            && (message.term, message.log_term) == (raft.term, raft.term)
            && message.index == raft.raft_log.last_index()
            && message.commit.min(message.index) > raft.raft_log.committed
    }

    /// Takes back the response to a notice, if that has raised the commit index above `before`.
    ///
    /// The acknowledgement of the entries may have been lost. The leader then sends an empty append
    /// after each heartbeat. Only the first of those can be a notice, so the next one is answered.
    pub(in crate::core) fn drop_response_to_notice(&mut self, before: u64) {
        let raft = &mut self.raw.raft;
        let accepts = |response: &Message| {
            response.get_msg_type() == MessageType::MsgAppendResponse && !response.reject
        };
        if raft.raft_log.committed > before && raft.msgs.last().is_some_and(accepts) {
            raft.msgs.pop();
        }
    }
}
