//! The way of a command from its payload to its result.

use bytes::Bytes;
use quorate_kv_api::{
    AUTH_VERSION, Caller, CommandResponse, GUARDED_VERSION, KvError, NATIVE_VERSION, Proposal,
    TREE_VERSION,
};
use quorate_storage::KeyRange;

use super::execute::Execution;
use super::of_kind;
use crate::{Journal, Operation, RequestError, StoreError};

impl Execution<'_, '_> {
    /// Decodes, authorizes and executes a command. A refused one has no effect.
    pub(crate) fn apply(
        mut self,
        payload: &Bytes,
        journal: &mut Journal,
    ) -> Result<Result<CommandResponse, KvError>, StoreError> {
        let proposal = match Proposal::from_payload(payload) {
            Ok(proposal) => proposal,
            Err(refused) => return Ok(Err(refused)),
        };
        let before = *self.head;
        let result = match self.dispatch(&proposal) {
            Ok(response) => self.cluster.accounts.check().map(|()| response),
            Err(RequestError::Refused(cause)) => Err(cause),
            Err(RequestError::Failed(cause)) => return Err(cause),
        };
        self.end_command(result.is_ok());
        if result.is_ok()
            && self.changes() > 0
            && self.cluster.members().version() >= NATIVE_VERSION
        {
            let user = proposal.caller.user().unwrap_or_default();
            self.cluster.timeline.note_user(before.revision + 1, user);
        }
        journal.note(&self, &proposal, &result);
        assert_eq!(self.head.revision, before.revision, "the revision moves after the command");
        match result {
            Ok(_) => self.head.revision = self.revision(),
            Err(_) => self.changeset.take_back(before.revision)?,
        }
        self.head.check_after(&before);
        Ok(result)
    }

    /// Keeps what accounts and holds have counted for the changes so far, or undoes it.
    pub(super) fn end_command(&mut self, is_applied: bool) {
        self.cluster.accounts.end_command(is_applied);
        self.cluster.holds.end_command(is_applied, self.head.revision + 1);
    }

    /// Returns whether all members apply the rules of [`GUARDED_VERSION`].
    pub(super) fn is_guarded(&self) -> bool {
        self.cluster.members().version() >= GUARDED_VERSION
    }

    fn dispatch(&mut self, proposal: &Proposal) -> Result<CommandResponse, RequestError> {
        let command = &proposal.command;
        // A command that requires a newer cluster version is refused, even by members that support
        // it, so that members of different versions decide in the same way.
        if command.since > self.cluster.members().version() {
            let is_about_members = command.since < TREE_VERSION;
            let cause =
                if is_about_members { KvError::MembersNotKept } else { KvError::NotKnownToAll };
            return Err(cause.into());
        }
        if let Some(change) = &proposal.auth {
            // No alarm blocks this: root must be able to log in to clear one.
            self.authorize(&proposal.caller, Operation::Manage(change.api()))?;
            self.cluster.auth.change(change)?;
            return Ok(self.header().into());
        }
        if let Some(native) = &proposal.native {
            self.authorize(&proposal.caller, Operation::Native(native))?;
            return self.native(&proposal.caller, native);
        }
        let Some(kind) = &command.kind else { return Err(KvError::MalformedCommand.into()) };
        self.authorize(&proposal.caller, Operation::Command(kind))?;
        let executed = of_kind(kind);
        self.cluster.alarms.check(command, executed.changes_content())?;
        executed.execute(self)
    }

    pub(super) fn authorize(
        &self,
        caller: &Caller,
        operation: Operation<'_>,
    ) -> Result<(), RequestError> {
        // Earlier versions ignore the caller, and all members must decide alike. Until all are
        // updated there are no users, and the member that proposes a command checks it.
        if self.cluster.members().version() < AUTH_VERSION {
            return Ok(());
        }
        let first = |rows: &KeyRange| {
            let first = self.changeset.lease_keys_scan(rows)?.next().transpose()?;
            Ok(first.map(|(key, _)| key))
        };
        self.cluster.auth.state.authorize(caller, operation, &first)
    }
}
