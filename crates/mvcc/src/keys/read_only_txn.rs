//! Read-only transactions.

use quorate_kv_api::{
    KvError, OpRequest, OpResponse, RangeRequest, RequestOp, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse,
};

use crate::RequestError;
use crate::budget::Budget;
use crate::keys::range::Walk;
use crate::keys::response::{FoundKeys, ResponseRoom, respond};
use crate::keys::source::ViewSource;
use crate::keys::txn::{CompareScan, check_range};
use crate::tables::meta::Head;

/// An incremental read-only transaction on one consistent view.
pub struct TxnReading {
    source: ViewSource,
    head: Head,
    request: TxnRequest,
    /// The number of successful compares.
    held: usize,
    /// The current compare.
    comparing: Option<CompareScan>,
    /// The result of the compares, once it is known.
    succeeded: Option<bool>,
    /// The current range.
    walk: Option<Walk>,
    room: ResponseRoom,
    responses: Vec<ResponseOp>,
}

impl TxnReading {
    pub(crate) fn new(
        source: ViewSource,
        head: Head,
        request: &TxnRequest,
    ) -> Result<Self, RequestError> {
        if !request.is_read_only() {
            return Err(KvError::NotReadOnly.into());
        }
        Ok(Self {
            source,
            head,
            request: request.clone(),
            held: 0,
            comparing: None,
            succeeded: None,
            walk: None,
            room: ResponseRoom::new(true),
            responses: Vec::new(),
        })
    }

    /// Returns the memory of the response so far, in bytes. Not for applications.
    pub fn response_size(&self) -> u64 {
        self.walk.as_ref().map_or(self.room.used(), Walk::response_size)
    }

    /// Reads about `records_max` records, or fewer if they are large. Returns the response when
    /// finished; `step` must not be called after that.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`KvError::FutureRevision`], [`KvError::Compacted`] or
    /// [`KvError::ResponseTooLarge`]; [`RequestError::Failed`].
    pub fn step(&mut self, records_max: usize) -> Result<Option<TxnResponse>, RequestError> {
        let mut budget = Budget::new(records_max);
        while !budget.is_spent() {
            let Some(succeeded) = self.succeeded else {
                self.compare(&mut budget)?;
                continue;
            };
            let ops = if succeeded { &self.request.success } else { &self.request.failure };
            let Some(op) = ops.get(self.responses.len()) else {
                let header = ResponseHeader::at(self.head.revision);
                let responses = std::mem::take(&mut self.responses);
                return Ok(Some(TxnResponse { header, succeeded, responses }));
            };
            // A read-only transaction contains only ranges.
            let RequestOp { request: Some(OpRequest::Range(range)) } = op else {
                return Err(KvError::NotReadOnly.into());
            };
            let mut walk = match self.walk.take() {
                Some(walk) => walk,
                None => Walk::new(&self.head, range, FoundKeys::new(range, self.room))?,
            };
            if !walk.step(&self.source, &mut budget)? {
                self.walk = Some(walk);
                continue;
            }
            let found = walk.into_found();
            self.room = found.room()?;
            let response = OpResponse::Range(respond(range, self.head.revision, found));
            self.responses.push(response.into());
        }
        Ok(None)
    }

    /// Continues with the compares. When all are done, checks all ranges of the selected branch
    /// before any of them is read.
    fn compare(&mut self, budget: &mut Budget) -> Result<(), RequestError> {
        if let Some(compare) = self.request.compare.get(self.held) {
            let comparing = self.comparing.get_or_insert_with(|| CompareScan::new(compare));
            let Some(holds) = comparing.step(&self.source, compare, budget)? else { return Ok(()) };
            self.comparing = None;
            if holds {
                self.held += 1;
                return Ok(());
            }
        }
        let succeeded = self.held == self.request.compare.len();
        let ops = if succeeded { &self.request.success } else { &self.request.failure };
        for range in ops.iter().filter_map(range_of) {
            check_range(&self.head, range)?;
        }
        self.succeeded = Some(succeeded);
        Ok(())
    }
}

fn range_of(op: &RequestOp) -> Option<&RangeRequest> {
    match &op.request {
        Some(OpRequest::Range(range)) => Some(range),
        _ => None,
    }
}
