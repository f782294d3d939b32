//! Native commands: restores, time marks, limits by prefix, holds and deliveries.

use quorate_kv_api::{
    Caller, CommandResponse, GuardedRestoreRequest, KvError, NativeCommand, TxnResponse,
};

use crate::RequestError;
use crate::apply::execute::Execution;

impl Execution<'_, '_> {
    /// Executes a native command that its caller may make.
    pub(super) fn native(
        &mut self,
        caller: &Caller,
        command: &NativeCommand,
    ) -> Result<CommandResponse, RequestError> {
        command.validate()?;
        match command {
            NativeCommand::Restore(request) => {
                let request =
                    GuardedRestoreRequest { restore: request.clone(), ..Default::default() };
                return Ok(TxnResponse::from(self.restore(caller, &request)?).into());
            }
            NativeCommand::GuardedRestore(request) => {
                return Ok(TxnResponse::from(self.restore(caller, request)?).into());
            }
            NativeCommand::MarkTime(mark) => self.cluster.timeline.mark(mark, self.head),
            NativeCommand::SetLimits(request) => {
                self.cluster.accounts.set(&*self.changeset, &request.prefix, request.limits)?;
            }
            NativeCommand::HoldHistory(request) => {
                self.cluster.alarms.check_write()?;
                self.hold(caller, request)?;
            }
            NativeCommand::Delivery(request) => return self.delivery(caller, request),
            NativeCommand::ReleaseHistory(request) => {
                let revision = request.revision.min(self.head.revision);
                self.cluster.holds.release(&*self.changeset, self.head, revision)?;
            }
            _ => return Err(KvError::MalformedCommand.into()),
        }
        Ok(self.header().into())
    }
}
