//! The way of a command from its payload to its result.

use bytes::Bytes;
use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::{Caller, Command, CommandResponse, KvError, Limits, Proposal, with_commands};
use quorate_types::since;

use super::execute::{Execute as _, Execution};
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
        let Proposal { command, since, caller, tag, full, proposed_ms } = proposal;
        // Earlier versions ignore the tag, and all members must decide alike.
        let tag = if self.follows(since::RECEIPTS) { tag } else { None };
        if let Some(tag) = &tag {
            if let Some(settled) = self.cluster.receipts.settled(tag) {
                return Ok(settled);
            }
            // Every member keeps the response.
            self.room = self.room.for_storing();
        }
        self.caller = caller;
        // Earlier versions ignore the mark, too.
        self.full = full.filter(|_| self.has_reserve());
        let version = self.cluster.members().version();
        self.room = self.room.at_cluster_version(version);
        let members = self.cluster.members();
        let is_open = members.generation.is_open() && !members.awaits_jump();
        let clock = self.cluster.expiry.clock();
        let result = match command {
            Some(Command::Group(group)) if since <= version && is_open => {
                Ok(self.group(group, journal)?.into())
            }
            other => self.run(other.as_ref(), since, journal)?,
        };
        if version >= since::DOWNTIME {
            self.cluster.expiry.note_proposal(&clock, proposed_ms);
        }
        if let Some(tag) = &tag {
            self.cluster.receipts.record(tag, self.head.applied.index.get(), &result, version);
        }
        Ok(result)
    }

    /// Executes one command or one transaction of a group, and ends its revision.
    pub(super) fn run(
        &mut self,
        command: Option<&Command>,
        since: u32,
        journal: &mut Journal,
    ) -> Result<Result<CommandResponse, KvError>, StoreError> {
        let before = *self.head;
        if self.follows(since::APPENDED_TIMERS) {
            self.cluster.expiry.append_timers_from(before.revision + 1);
        }
        let executed = self.dispatch(command, since).and_then(|response| {
            let command = command.expect("an unknown command is refused");
            self.check_limits(command)?;
            let mut used = self.check_room(command)?;
            let growth = self.growth;
            self.settle(Some(command))?;
            // The steps of a job may have come from the reserve, and end with that job.
            used.repay(u64::try_from(growth - self.growth).unwrap_or(0));
            self.cluster.reserve.used = used;
            Ok(response)
        });
        let result = match executed {
            Ok(response) => Ok(response),
            Err(RequestError::Refused(cause)) => Err(cause),
            Err(RequestError::Failed(cause)) => return Err(cause),
            Err(other) => unreachable!("no other kind of request error exists: {other}"),
        };
        self.end_command(result.is_ok());
        if result.is_ok() && self.changes() > 0 && self.follows(since::REVISION_USERS) {
            let user = self.caller.user().unwrap_or_default();
            self.cluster.timeline.note_user(before.revision + 1, user);
        }
        if let Some(command) = command {
            journal.note(self, command, &result);
        }
        assert_eq!(self.head.revision, before.revision, "the revision moves after the command");
        match result {
            Ok(_) => self.head.revision = self.revision(),
            Err(_) => self.changeset.take_back(before.revision)?,
        }
        if let Some(head) = self.jumped.take() {
            *self.head = head;
        }
        self.head.check_after(&before);
        self.reset_changes();
        self.write_deferred(result.is_ok())?;
        self.cluster.indexes.end_command(result.is_ok());
        let has_other_effect = result.is_ok() && command.is_some_and(writes_without_revision);
        if self.head.revision != before.revision || has_other_effect {
            self.cluster.last_write = self.head.applied.index;
        }
        Ok(result)
    }

    /// Keeps what accounts, timers and holds have noted for the changes so far, or undoes it.
    pub(super) fn end_command(&mut self, is_applied: bool) {
        if !is_applied {
            self.jobs = Default::default();
        }
        self.cluster.accounts.end_command(is_applied);
        self.cluster.expiry.end_command(is_applied);
        self.cluster.holds.end_command(is_applied, self.head.revision + 1);
    }

    /// Returns whether the cluster follows a rule of [`since`] at this entry.
    pub(super) fn follows(&self, rule: u32) -> bool {
        self.cluster.members().version() >= rule
    }

    fn dispatch(
        &mut self,
        command: Option<&Command>,
        since: u32,
    ) -> Result<CommandResponse, RequestError> {
        // A command that requires a newer cluster version is refused, even by members that support
        // it, so that members of different versions decide in the same way.
        if since > self.cluster.members().version() {
            let is_about_members = since < since::V2_STORE;
            let cause =
                if is_about_members { KvError::MembersNotKept } else { KvError::NotKnownToAll };
            return Err(cause.into());
        }
        let command = command.ok_or(KvError::MalformedCommand)?;
        self.check_generation(command)?;
        match command {
            Command::Extended(ExtendedRequest { receipt: Some(receipt), .. }) => {
                self.authorize_once(command, receipt)?;
            }
            _ => self.authorize(&self.caller, Operation::Apply(command))?,
        }
        // The checks of transactions and of earlier commands depend on the limits of a member.
        if command.since() >= since::HISTORY_COMMANDS && !matches!(command, Command::Extended(_)) {
            command.request().check(&Limits::default())?;
        }
        execute(command, self)
    }

    /// Refuses a command that changes data, unless the generation of the cluster is open and its
    /// revision has jumped.
    fn check_generation(&self, command: &Command) -> Result<(), KvError> {
        let has_replayed = self.cluster.replay_end.is_some_and(|end| self.head.revision >= end);
        let members = self.cluster.members();
        let is_early = members.awaits_jump() && !matches!(command, Command::Jump(_));
        let is_open = members.generation.is_open() && !has_replayed && !is_early;
        if is_open || command.leaves_data_unchanged() { Ok(()) } else { Err(KvError::Frozen) }
    }

    pub(super) fn authorize(
        &self,
        caller: &Caller,
        operation: Operation<'_>,
    ) -> Result<(), RequestError> {
        // Earlier versions ignore the caller, and all members must decide alike. Until all are
        // updated there are no users, and the member that proposes a command checks it.
        if !self.follows(since::USERS) {
            return Ok(());
        }
        self.cluster.auth.state.authorize(caller, operation, &*self.changeset)
    }
}

/// Returns whether a caller would miss the effect of a command although it makes no revision.
fn writes_without_revision(command: &Command) -> bool {
    matches!(
        command,
        Command::LeaseGrant(_)
            | Command::SessionGrant(_)
            | Command::LeaseRevoke(_)
            | Command::Auth(_)
            | Command::V2(_)
            | Command::SetLimits(_)
            | Command::HoldHistory(_)
            | Command::Delivery(_)
    )
}

macro_rules! define_execution {
    ($($(#[$doc:meta])* $name:ident($request:ident) -> $response:ident:
        $level:ident($number:literal), $since:literal, $urgency:ident;)*) => {
        /// Executes a command, unless an alarm or the lack of room blocks it.
        fn execute(
            command: &Command,
            execution: &mut Execution<'_, '_>,
        ) -> Result<CommandResponse, RequestError> {
            match command {
                $(Command::$name(request) => {
                    if request.changes_content() {
                        execution.cluster.alarms.check_intact()?;
                    }
                    execution.check_room_ahead(command)?;
                    request.execute(execution).map(Into::into)
                })*
            }
        }
    };
}

with_commands!(define_execution);
