//! A transaction that is never committed. It finds out on which reads another request depends.

use quorate_kv_api::Compare;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::transactions::transact::AsyncTransaction;

impl AsyncTransaction {
    /// Begins such a transaction. It joins no group, so it sees only committed writes.
    pub(crate) async fn for_rehearsal(client: &Client) -> Result<Self, Error> {
        let mut tx = Self::new(client);
        tx.state.get_mut().attempts.is_alone = true;
        tx.begin().await?;
        Ok(tx)
    }

    /// Returns comparisons that hold while all that it has read is unchanged. Returns `None` if its
    /// revision could not serve it, so that it must be repeated.
    pub(crate) fn into_conditions(self) -> Option<Vec<Compare>> {
        let state = self.state.into_inner();
        assert!(!state.draft.has_sources(), "a rehearsal has no group");
        assert!(state.draft.ranges.is_empty(), "the comparisons of a range need more than this");
        let conditions = || state.draft.request(&self.client).grouped.request.txn.compare;
        (!state.attempt.is_outdated).then(conditions)
    }
}
