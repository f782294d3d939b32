//! Native commands and queries, and the limits of prefixes that this member enforces.

use std::time::Duration;

use quorate_kv_api::{Command, CommandKind, KeySpan, KvError, NativeCommand, Proposal, PutRequest};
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
        let payload = Proposal::of_native(command, self.caller());
        let size = payload.len() as u64;
        let limit = self.member.limits.request_bytes_max;
        if size > u64::from(limit) {
            return Err(KvError::RequestTooLarge { size, limit }.into());
        }
        self.caller().validate()?;
        if let Some(key) = command.written_key() {
            // Its size is unknown before it is applied, so it counts as a put of its first key.
            self.check_write(&Command::from(PutRequest::new(key.clone(), "")), timeout)?;
        }
        Ok(self.propose(command.name(), payload, timeout))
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

    /// Counts a command against the writes per second of its prefixes.
    pub(super) fn check_rates(&self, command: &CommandKind) -> Result<(), Error> {
        let Ok(reader) = self.member.reader() else { return Ok(()) };
        let Some(prefixes) = reader.limited_prefixes() else { return Ok(()) };
        let rates = Rates::of_command(&prefixes, command);
        if rates.is_empty() {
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
