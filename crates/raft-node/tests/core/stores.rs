//! The work of a member's log and state machine.

use quorate_raft_node::committed_entry;
use quorate_raft_node::core::{Append, CoreError, Fetch, Input};
use quorate_storage::LogStore;

use super::Cluster;

impl Cluster {
    pub(super) fn append(&mut self, index: usize, append: Append) -> Result<(), CoreError> {
        self.members[index].log.append(&append.batch, append.sync).expect("no fault");
        self.send(index, append.then_send);
        self.try_input(index, Input::Appended { number: append.number })
    }

    pub(super) fn apply(
        &mut self,
        index: usize,
        entries: Vec<quorate_storage::LogEntry>,
    ) -> Result<(), CoreError> {
        let Some(position) = entries.last().map(|entry| entry.position) else { return Ok(()) };
        let member = &mut self.members[index];
        if let Some(unapplied) = &mut member.unapplied {
            unapplied.extend(entries);
            return Ok(());
        }
        let mut responses = Vec::new();
        let before = member.state.target_membership();
        for entry in entries {
            member.state.apply(committed_entry(entry).expect("sound entries"), &mut responses);
        }
        let target =
            member.state.target_membership().filter(|target| before.as_ref() != Some(target));
        self.try_input(index, Input::Applied { position, responses, target })
    }

    pub(super) fn fetch(&mut self, index: usize, fetch: Fetch) -> Result<(), CoreError> {
        let Fetch { id, first, end, bytes_max } = fetch;
        let member = &mut self.members[index];
        member.fetches += 1;
        let entries = member.log.reader().entries(first, end, bytes_max).unwrap_or_default();
        self.try_input(index, Input::Fetched { id, entries })
    }
}
