//! Changes to the v2 store.

use quorate_kv_api::{V2Request, V2Response};

use crate::RequestError;
use crate::apply::execute::{Execute, Execution};

impl Execute for V2Request {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<V2Response, RequestError> {
        let shared = execution.changeset.shared;
        let log_index = execution.head.applied.index;
        let changed = execution.v2.change(&shared.tables, self, log_index);
        shared.v2().count(self.action(), changed.is_err());
        let mut event = changed?;
        if !execution.room.is_wanted() {
            // No caller on this member waits for the response, and the event may be large.
            event = Default::default();
        }
        let header = execution.header();
        let index = execution.v2.head.index;
        Ok(V2Response { header, index, event })
    }
}
