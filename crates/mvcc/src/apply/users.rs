//! Commands about users, roles and the limits of prefixes. No alarm blocks them: root must be able
//! to log in to clear one.

use quorate_kv_api::{AuthChange, ResponseHeader, SetLimitsRequest};

use crate::RequestError;
use crate::apply::execute::{Execute, Execution};

impl Execute for AuthChange {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        execution.cluster.auth.change(self)?;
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
