//! The first command of a new cluster. It registers the members, each with its data folder.
//!
//! A member that lost its data is rejected by all members that know its former data folder. So the
//! folders are registered before the first write of a client: the leader that begins the log puts
//! the registration before all other commands. It waits for no member, because it knows the data
//! folders of its voters from their messages. Members that report theirs later register themselves.

use prost::Message as _;
use raft::eraftpb::Entry;

use crate::bootstrap::{BootstrapCommand, BootstrapMember};
use crate::core::Core;
use crate::wire::CommandBatch;

/// Whether this member has to write the first command of its cluster.
#[derive(Default)]
pub(crate) struct Bootstrap {
    command: Option<BootstrapCommand>,
    /// Whether this leader's log contains no command.
    is_due: bool,
}

impl<T, R> Core<T, R> {
    /// Sets the function that builds the command that registers the members of a new cluster. It is
    /// called with what is known of each voter if this member begins the log. Call this before the
    /// first input.
    pub fn set_bootstrap(&mut self, command: BootstrapCommand) {
        self.bootstrap.command = Some(command);
        self.look_for_commands();
    }

    /// Decides whether the registration is due. Must be called whenever this member may have become
    /// leader, before anything is proposed.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M162))]
    pub(in crate::core) fn look_for_commands(&mut self) {
        let is_kept = self.peers.target().is_some() || self.bootstrap.command.is_none();
        let is_due = !is_kept && self.leads() && self.has_no_commands();
        self.bootstrap.is_due = is_due;
    }

    /// Returns the entry that registers the members, if this leader begins the log.
    pub(in crate::core) fn bootstrap_entry(&mut self) -> Option<Entry> {
        let command = self.bootstrap.command.as_ref().filter(|_| self.bootstrap.is_due)?;
        let voters = self.membership_shown.voters();
        let known: Vec<BootstrapMember> =
            voters.map(|voter| self.peers.reported_by(voter)).collect();
        let Some(payload) = command(&known) else {
            // One of the members runs an early version. The state machine registers them later.
            self.bootstrap.is_due = false;
            return None;
        };
        let commands = vec![self.proposals.name_internal(payload)];
        let batch = CommandBatch::new(commands);
        Some(Entry { data: batch.encode_to_vec().into(), ..Entry::default() })
    }

    /// Whether the log contains only the empty entries that leaders write
    /// when they are elected.
    fn has_no_commands(&self) -> bool {
        let unstable = &self.raw.raft.raft_log.unstable.entries;
        self.raw.store().is_empty_but_for_terms()
            && unstable.iter().all(|entry| entry.data.is_empty())
    }

    /// Notes that the entry is in the log.
    pub(in crate::core) fn bootstrapped(&mut self) {
        self.bootstrap.is_due = false;
    }
}
