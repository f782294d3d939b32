//! Appends that only announce a commit.
//!
//! The `raft` crate acknowledges them, too, which is a quarter of the messages of an entry. But the
//! follower has acknowledged that index before. If that message was lost, the leader sends an
//! append after each heartbeat, and one that commits nothing new is always acknowledged.

use raft::eraftpb::{Message, MessageType};

use crate::core::Core;

impl<T, R> Core<T, R> {
    /// Returns whether a message only commits entries, at the end of what its sender has appended.
    pub(in crate::core) fn is_commit_notice(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        message.get_msg_type() == MessageType::MsgAppend
            && message.get_entries().is_empty()
            && message.term == raft.term
            && message.log_term == raft.term
            && message.index == raft.raft_log.last_index()
            && message.commit.min(message.index) > raft.raft_log.committed
            && !self.repairs.is_damaged()
    }

    /// Removes the response to the notice that the crate has just handled, unless it is a refusal.
    pub(in crate::core) fn omit_acknowledgement(&mut self) {
        let messages = &mut self.raw.raft.msgs;
        messages.pop_if(|it| it.get_msg_type() == MessageType::MsgAppendResponse && !it.reject);
    }
}
