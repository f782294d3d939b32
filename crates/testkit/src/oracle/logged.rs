//! Checks how often a leader writes a command into its log, and in which order.

use std::collections::BTreeMap;

use quorate_kv_api::Command;
use quorate_raft_node::committed_entry;
use quorate_raft_node::core::{Probe, Role};
use quorate_storage::LogBatch;
use quorate_types::lineage::Era;
use quorate_types::{CommandId, LogIndex};

use crate::violation::Violation;

/// The commands that a member wrote as leader of its present term and has not applied yet.
#[derive(Debug, Default)]
pub(crate) struct LeaderLog {
    term: u64,
    commands: BTreeMap<CommandId, LogIndex>,
}

impl LeaderLog {
    /// Checks what a member writes to its log. A retried command must not be written again while it
    /// is still in the log, and urgent commands come first.
    pub(crate) fn look(
        &mut self,
        member: u64,
        probe: &Probe,
        batch: &LogBatch,
    ) -> Result<(), Violation> {
        if probe.role != Role::Leader || probe.term.get() != self.term {
            *self = Self { term: probe.term.get(), ..Self::default() };
        }
        if probe.role != Role::Leader {
            return Ok(());
        }
        self.commands.retain(|_, index| *index > probe.applied.index);
        // Entries that are written together were proposed together.
        let mut passed = false;
        for entry in batch.entries.iter().filter(|entry| entry.position.term == probe.term) {
            let index = entry.position.index;
            let commands = committed_entry(entry.clone()).map(|entry| entry.commands);
            for command in commands.unwrap_or_default() {
                if Era::begun_by(entry.position, command.id, &command.payload).is_some() {
                    continue;
                }
                let before = self.commands.insert(command.id, index);
                Violation::unless(before.is_none(), "logged-once", || {
                    format!("leader {member} logs {:?} at {before:?} and at {index}", command.id)
                })?;
                let is_urgent = Command::is_urgent(&command.payload);
                Violation::unless(!(is_urgent && passed), "urgent-first", || {
                    format!("leader {member} logs {:?} at {index} behind others", command.id)
                })?;
                passed |= !is_urgent;
            }
        }
        Ok(())
    }
}
