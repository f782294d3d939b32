//! Permissions that a member checks outside the log, compared with the model.

use quorate::Error;
use quorate::error::StopCause;
use quorate_kv_api::{AuthInfo, AuthQuery, Caller, KvError};
use quorate_mvcc::{Operation, RequestError};
use quorate_types::since;

use super::World;
use crate::actors::stage::CallKind;
use crate::member::Ticket;
use crate::oracle::history::CallEnd;
use crate::timeline::describe_record;
use crate::violation::Violation;

/// A request with a caller other than the application.
pub(super) struct RestrictedCall {
    pub(super) caller: Caller,
    pub(super) request: CallKind,
}

impl World<'_> {
    /// Returns whether a member lets a call continue, and ends the call otherwise.
    pub(super) fn admits(&mut self, slot: usize, ticket: Ticket) -> Result<bool, Violation> {
        let Some(RestrictedCall { caller, request }) = self.restricted.get(&ticket) else {
            return Ok(true);
        };
        let Some(running) = &self.members[slot].running else { return Ok(true) };
        let reader = running.machine.kv.store().reader();
        let is_checked_later =
            reader.members().version() >= since::USERS || running.machine.awaits_repair();
        if matches!(request, CallKind::Command(_)) && is_checked_later {
            return Ok(true);
        }
        let operation = match request {
            CallKind::Command(command) => Operation::Apply(command),
            CallKind::Query(query) => Operation::of(query),
        };
        let found = match reader.authorized(caller, operation, || Ok(())) {
            Ok(()) => Ok(()),
            Err(RequestError::Refused(KvError::Auth(cause))) => Err(cause),
            Err(error) => return Err(Violation::new("state-readable", error.to_string())),
        };
        let moment = self.applied.moment(reader.applied().index);
        let expected = self.applied.model().allows(caller, request, moment);
        Violation::unless(found == expected, "permission", || {
            let call = describe_record(&self.history[ticket]);
            format!("found {found:?}, expected {expected:?}: {caller}: {call}")
        })?;
        let Err(cause) = found else { return Ok(true) };
        if let Some(completer) = self.callers.remove(&ticket) {
            completer.complete(Err(Error::Refused(cause.into())));
        }
        self.end_call(ticket, CallEnd::Failed);
        Ok(false)
    }

    /// Reads users and roles from an incarnation of a member, and compares them with the model.
    pub(super) fn query_auth(
        &self,
        slot: usize,
        incarnation: u64,
        caller: &Caller,
        query: &AuthQuery,
    ) -> Result<Result<AuthInfo, Error>, Violation> {
        let Some(running) = self.members[slot].process(incarnation) else {
            return Ok(Err(Error::Stopped(StopCause::Closed)));
        };
        let reader = running.machine.kv.store().reader();
        if let Err(repairing) = reader.check_intact() {
            return Ok(Err(Error::Store(repairing)));
        }
        let result = match reader.query_auth(caller, query) {
            Ok(info) => Ok(info),
            Err(RequestError::Refused(KvError::Auth(cause))) => Err(cause),
            Err(error) => return Err(Violation::new("state-readable", error.to_string())),
        };
        let mut found = result.clone();
        if let Ok(AuthInfo { permissions, .. }) = &mut found {
            // Those of one key have no defined order.
            for of_key in permissions.chunk_by_mut(|one, other| one.key == other.key) {
                of_key.sort_by_key(|permission| permission.range_end.clone());
            }
        }
        let moment = self.applied.moment(reader.applied().index);
        let expected = self.applied.model().query_users(caller, query, moment);
        Violation::unless(found == expected, "permission", || {
            format!("found {found:?}, expected {expected:?}: {caller}: {query:?}")
        })?;
        Ok(result.map_err(|cause| Error::Refused(cause.into())))
    }
}
