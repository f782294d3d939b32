//! Commands about users, roles and the limits of prefixes. No alarm blocks them: root must be able
//! to log in to clear one.

use quorate_kv_api::{
    Api, AuthAction, AuthChange, AuthStep, DeleteRangeRequest, ResponseHeader, SetLimitsRequest,
};
use quorate_types::since;

use crate::RequestError;
use crate::apply::execute::{Execute, Execution};
use crate::apply::idempotency::results_prefix;

impl Execute for AuthChange {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        let deletes = |step: &&AuthStep| step.action() == AuthAction::DeleteUser;
        let deleted = self.steps.iter().filter(deletes).filter(|_| self.api() == Api::V3);
        // This comes first, because only the keys are taken back if the change is refused.
        if execution.follows(since::DELETED_RESULTS) {
            for step in deleted.clone() {
                DeleteRangeRequest::prefix(results_prefix(&step.user)).execute(execution)?;
            }
        }
        if self.api() == Api::V2 && execution.follows(since::CLOSED_V2) {
            execution.cluster.auth.state.check_v2_manager(&execution.caller)?;
        }
        let version = execution.cluster.members().version();
        execution.cluster.auth.change(self, version)?;
        deleted.for_each(|step| execution.changeset.leases.disown(&step.user));
        Ok(execution.header())
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execute for SetLimitsRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        execution.cluster.accounts.set(&*execution.changeset, &self.prefix, self.limits)?;
        Ok(execution.header())
    }

    fn changes_content(&self) -> bool {
        false
    }
}
