//! Several transactions in one command. Each is authorized, checked and applied as if it were a
//! command of its own, and gets its own revision.
//!
//! For the crates of this workspace; applications must not use this module.

use crate::extended::{ExtendedRequest, ExtendedResponse, Turn, TurnWait};
use crate::{CommandRequest, KeyVisitor, KvError, Limits, ResponseHeader};

/// The most transactions in a group. It keeps the state machine busy for some milliseconds.
pub const GROUP_COUNT_MAX: usize = 1_024;

/// Transactions that are applied in their order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupRequest {
    /// The transactions.
    #[prost(message, repeated, tag = "1")]
    pub transactions: Vec<GroupedTxn>,
    /// The one turn of all of them.
    #[prost(message, required, tag = "2")]
    pub turn: Turn,
}

/// A transaction that may have read what earlier ones of its group write.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupedTxn {
    /// The transaction, without a turn.
    #[prost(message, required, tag = "1")]
    pub request: ExtendedRequest,
    /// For each of its first comparisons, the index of the transaction whose write it has read. The
    /// revision of that one replaces the mod revision in the comparison, unless that is 0.
    #[prost(uint32, repeated, tag = "2")]
    pub sources: Vec<u32>,
}

/// The response to a [`GroupRequest`].
#[derive(Clone, PartialEq, Debug, Default)]
pub struct GroupResponse {
    /// The header, with the revision after the last transaction.
    pub header: ResponseHeader,
    /// One result for each transaction.
    pub results: Vec<GroupedResult>,
    /// Why all transactions were skipped.
    pub yielded: Option<TurnWait>,
}

/// What has become of one transaction of a group.
#[derive(Clone, PartialEq, Debug)]
pub enum GroupedResult {
    /// Its comparisons have chosen a branch.
    Executed(Box<ExtendedResponse>),
    /// It was refused.
    Refused(KvError),
    /// One of its sources was not committed, or the group has yielded.
    Skipped,
}

impl GroupedResult {
    /// Returns the revision of a transaction whose comparisons have held.
    pub fn revision(&self) -> Option<i64> {
        match self {
            Self::Executed(response) if response.txn.succeeded => Some(response.header.revision),
            _ => None,
        }
    }
}

impl GroupRequest {
    /// Returns the requests of all transactions.
    pub fn requests(&self) -> impl Iterator<Item = &ExtendedRequest> + Clone {
        self.transactions.iter().map(|grouped| &grouped.request)
    }
}

impl CommandRequest for GroupRequest {
    fn check(&self, limits: &Limits) -> Result<(), KvError> {
        if self.transactions.len() > GROUP_COUNT_MAX {
            let count = self.transactions.len() as u64;
            return Err(KvError::TooManyOperations { count, limit: GROUP_COUNT_MAX as u32 });
        }
        self.requests().try_for_each(|request| request.check(limits))
    }

    fn space_cost(&self) -> u64 {
        self.requests().map(CommandRequest::space_cost).sum()
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        self.transactions.iter_mut().for_each(|grouped| grouped.request.visit_keys(visit));
    }

    fn since(&self) -> u32 {
        self.requests().map(CommandRequest::since).max().unwrap_or(0)
    }
}
