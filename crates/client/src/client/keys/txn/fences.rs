//! Makes the store refuse a transaction whose fence is lost.
//!
//! A failed comparison would not do: the other branch would run, and an idempotency key would keep
//! the failure as its result. So each branch ends with a nested transaction for each fence, which
//! reads a revision that the store never reaches unless the fence holds.

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, HALT_REVISION, TxnDetails};
use quorate_kv_api::{Compare, KvError, RequestOp, TxnRequest};

use super::TxnOutcome;
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::{Range, TxnOp};

/// What it takes to hide the fences of a request in its result.
pub(super) struct SentFences {
    keys: Vec<Bytes>,
    /// The application's operations for success, and for failure.
    op_counts: [usize; 2],
}

impl SentFences {
    /// Adds the fences to a request. Its idempotency key must not cover them, because the next
    /// holder repeats the request with its own.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M524))]
    pub(super) fn add_to(request: &mut ExtendedRequest, fences: Vec<Compare>) -> Self {
        let TxnRequest { compare, success, failure } = &mut request.txn;
        let op_counts = [success.len(), failure.len()];
        let keys = Vec::from_iter(fences.iter().map(|fence| fence.key.clone()));
        if !fences.is_empty() {
            // The limits count only what the application has added.
            request.details = Some(Box::new(TxnDetails {
                reads: (compare.len() + fences.len()) as u32,
                writes: success.len().max(failure.len()) as u32,
                requirements: compare.len() as u32,
                ..TxnDetails::default()
            }));
        }
        for (revision, fence) in (1..).map(|number| HALT_REVISION - number).zip(fences) {
            let halt = TxnOp::from(Range::key(fence.key.clone()).revision(revision)).request;
            let check =
                TxnRequest { compare: vec![fence], success: Vec::new(), failure: vec![halt] };
            let check = RequestOp::from(check);
            if !compare.is_empty() {
                failure.push(check.clone());
            }
            success.push(check);
        }
        Self { keys, op_counts }
    }

    /// Returns the result as the application sees it.
    pub(super) fn hidden_in(&self, result: Result<TxnOutcome, Error>) -> Result<TxnOutcome, Error> {
        let mut outcome = result.map_err(|error| self.explained(error))?;
        let count = self.op_counts[usize::from(!outcome.succeeded)];
        outcome.response.responses.truncate(count);
        Ok(outcome)
    }

    fn explained(&self, error: Error) -> Error {
        if let Error::Refused(KvError::FutureRevision { requested, .. }) = error
            && let Ok(index) = usize::try_from((HALT_REVISION - 1).saturating_sub(requested))
            && let Some(key) = self.keys.get(index)
        {
            return RecipeError::RequirementFailed { index, key: key.to_vec() }.into();
        }
        error
    }
}
