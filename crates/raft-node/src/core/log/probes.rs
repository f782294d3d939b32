//! Appends to a follower whose acknowledgements are late, because its disk or its link is slow.

use std::collections::BTreeMap;

use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};

use crate::core::Core;

/// For each follower, the term and the preceding index of the probe that carried entries and has
/// not been acknowledged.
#[derive(Default)]
pub(crate) struct ProbeTable(BTreeMap<u64, (u64, u64)>);

impl<T, R> Core<T, R> {
    /// Removes the entries from a repeated probe. The crate repeats it at each response to a
    /// heartbeat, and the copies would fill the link while the follower writes the first one.
    pub(in crate::core) fn empty_repeated_probe(&mut self, message: &mut Message) {
        if message.get_msg_type() != MessageType::MsgAppend || message.get_entries().is_empty() {
            return;
        }
        let progress = self.raw.raft.prs().get(message.to);
        let probe = (message.term, message.index);
        if progress.is_some_and(|progress| progress.state == ProgressState::Probe)
            && self.probes.0.insert(message.to, probe) == Some(probe)
        {
            message.clear_entries();
        }
    }

    /// Notes the acknowledgement of a probe. If it does not cover the entries, they were lost or
    /// postponed, and the next probe has them again.
    pub(in crate::core) fn note_probe_response(&mut self, message: &Message) {
        if message.get_msg_type() == MessageType::MsgAppendResponse && !message.reject {
            self.probes.0.remove(&message.from);
        }
    }

    /// Removes the entries that this member has from an append that begins before its commit index.
    /// The crate would ignore the new entries too, and reject all appends that follow.
    pub(in crate::core) fn skip_known_entries(&self, message: &mut Message) {
        let log = &self.raw.raft.raft_log;
        if message.get_msg_type() != MessageType::MsgAppend || message.index >= log.committed {
            return;
        }
        let entries = message.get_entries();
        let Some(slot) = entries.iter().rposition(|it| log.match_term(it.index, it.term)) else {
            return;
        };
        (message.index, message.log_term) = (entries[slot].index, entries[slot].term);
        let new = message.take_entries().into_vec().split_off(slot + 1);
        message.set_entries(new.into());
    }
}
