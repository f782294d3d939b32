//! Changes to the v2 store.

use quorate_kv_api::{TreeRequest, TreeResponse};

use crate::RequestError;
use crate::apply::execute::{Execute, Execution};

impl Execute for TreeRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<TreeResponse, RequestError> {
        let shared = execution.changeset.shared;
        let log_index = execution.head.applied.index;
        let changed = execution.tree.change(&shared.tables, self, log_index);
        shared.tree().count(self.action(), changed.is_err());
        let mut event = changed?;
        if !execution.room.is_wanted() {
            // No caller on this member waits for the response, and the event may be large.
            event = Default::default();
        }
        let header = execution.header();
        let index = execution.tree.head.index;
        Ok(TreeResponse { header, index, event })
    }
}
