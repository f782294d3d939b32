//! Commands about the history: restores, time marks, holds and deliveries. Whether an alarm blocks
//! one depends on what it finds, so they check the alarms themselves.

use quorate_kv_api::delivery::{DeliveryRequest, ReleaseRequest};
use quorate_kv_api::{
    CommandResponse, GuardedRestoreRequest, HoldRequest, ResponseHeader, RestoreRequest,
    RestoreResponse, TimeMark,
};

use crate::RequestError;
use crate::apply::execute::{Execute, Execution};

impl Execute for RestoreRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<RestoreResponse, RequestError> {
        GuardedRestoreRequest { restore: self.clone(), ..Default::default() }.execute(execution)
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execute for GuardedRestoreRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<RestoreResponse, RequestError> {
        Ok(execution.restore(&execution.caller.clone(), self)?.into())
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execute for TimeMark {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        execution.cluster.timeline.mark(self, execution.head);
        execution.cluster.last_mark = execution.head.applied.index;
        Ok(execution.header())
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execute for HoldRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        execution.cluster.alarms.check_write()?;
        execution.hold(&execution.caller.clone(), self)?;
        Ok(execution.header())
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execute for DeliveryRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<CommandResponse, RequestError> {
        execution.delivery(&execution.caller.clone(), self)
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execute for ReleaseRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        let revision = self.revision.min(execution.head.revision);
        execution.cluster.holds.release(&*execution.changeset, execution.head, revision)?;
        Ok(execution.header())
    }

    fn changes_content(&self) -> bool {
        false
    }
}
