//! Native commands and queries, and the limits of prefixes that this member enforces.

use std::time::Duration;

use quorate_kv_api::{Command, CommandKind, KeySpan, KvError, NativeCommand, Proposal};
use quorate_mvcc::{NativeQuery, NativeResponse, Operation};

use super::MemberSeam;
use crate::client::pending::Pending;
use crate::client::seam::{Response, Seam, WatchPermit};
use crate::error::Error;
use crate::member::admission::Rates;

impl MemberSeam {
    pub(super) fn write_native(
        &self,
        command: &NativeCommand,
        timeout: Duration,
    ) -> Result<Pending<Response>, Error> {
        command.validate()?;
        let mut command = command.clone();
        let counted = self.count_native(&mut command)?;
        let payload = Proposal::of_native(&command, self.caller());
        let size = payload.len() as u64;
        let limit = self.member.limits.request_bytes_max;
        if size > u64::from(limit) {
            return Err(KvError::RequestTooLarge { size, limit }.into());
        }
        self.caller().validate()?;
        if let Some(counted) = counted {
            self.check_write(&counted, timeout)?;
        }
        Ok(self.propose(command.name(), payload, timeout))
    }

    /// Returns the write that a native command counts as for the quota and for rates.
    fn count_native(&self, command: &mut NativeCommand) -> Result<Option<Command>, Error> {
        let member = &self.member;
        let counted = member.space_quota.count_native(&*member.reader()?, command);
        if let NativeCommand::GuardedRestore(request) = command {
            member.measure_room();
            // Counting a restore takes time, and one cannot be much larger than the state.
            let room = member.room.measured.lock().bytes();
            let room = room.filter(|room| room / 8 <= member.size());
            request.room = request.room.into_iter().chain(room).min();
        }
        counted.map_err(|error| member.read_error(error))
    }

    pub(super) fn read_native(&self, query: &NativeQuery) -> Result<NativeResponse, Error> {
        if let Some(stopped) = self.member.stop_error() {
            return Err(stopped);
        }
        let reader = self.member.reader()?;
        let operation = Operation::NativeQuery(query);
        let view = self.gate.pass(&reader, operation, || Ok(reader.query_view()?));
        view.and_then(|view| view.query(query)).map_err(|error| self.member.read_error(error))
    }

    /// Checks the old versions of the prefixes of a command, and counts it against their writes per
    /// second.
    pub(super) fn check_prefixes(&self, command: &CommandKind) -> Result<(), Error> {
        let Ok(reader) = self.member.reader() else { return Ok(()) };
        let Some(prefixes) = reader.limited_prefixes() else { return Ok(()) };
        let size = || self.member.size_for_quota();
        let share = self.member.space_quota.check_old_versions(&reader, command, size);
        let rates = Rates::of_command(&prefixes, command);
        if rates.is_empty() && share.is_ok() {
            return Ok(());
        }
        // A caller without the permission must not use up the writes of others. The state machine
        // refuses it, unless a grant is on its way to this member.
        let caller = self.caller();
        let is_denied =
            || reader.authorized(caller, Operation::Command(command), || Ok(())).is_err();
        if !caller.is_application() && is_denied() {
            return Ok(());
        }
        share.map_err(|error| self.member.read_error(error))?;
        Ok(self.member.admission.admit_write(&rates, self.now())?)
    }

    pub(super) fn admit_watch(&self, span: &KeySpan) -> Result<WatchPermit, KvError> {
        let of_member = self.begin_watch()?;
        let Some(prefixes) = self.member.reader().ok().and_then(|it| it.limited_prefixes()) else {
            return Ok(of_member);
        };
        Ok(WatchPermit::new((of_member, self.member.admission.admit_watch(&prefixes, span)?)))
    }
}
