//! Compares what clients observed with the applied log.
//!
//! Responses carry revisions, so no search is needed: one pass over time finds the moment of the
//! log that each response belongs to, and the model, which knows the state at every moment, returns
//! what a read must have found there. Calls need not be unique: any number of them may carry the
//! same bytes.

mod order;
pub(crate) mod reads;
mod writes;

use bytes::Bytes;
use quorate_kv_api::{
    Command, KvError, LeaseTimeToLiveRequest, Limits, OpRequest, Proposal, Read, RequestOp,
    TxnRequest, V2Read, V2Wait, WatchQuery,
};
use quorate_types::Instant;

use super::applied::AppliedLog;
use super::model::{check_command, check_path, check_range, check_txn};
use crate::response::{LogReply, ReadData};
use crate::timeline::describe_record;
use crate::violation::Violation;

/// One call of a client and its outcome.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    /// Position of the called member.
    pub(crate) member: usize,
    /// Incarnation of that member.
    pub(crate) incarnation: u64,
    /// Limits of the client's member.
    pub(crate) limits: Limits,
    pub(crate) call: Call,
    pub(crate) called: Instant,
    /// `None` while the client waits.
    pub(crate) ended: Option<(Instant, CallEnd)>,
}

/// The request of a client.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    /// A write: an encoded [`Command`].
    Write(Bytes),
    Range(Read),
    /// A transaction that contains only ranges.
    ReadTxn(TxnRequest),
    /// The hash over the history up to a revision; 0 means the current one.
    Hash(i64),
    LeaseTimeToLive(LeaseTimeToLiveRequest),
    Leases,
    Alarms,
    Members,
    /// The next events of a watch; none if the deadline passes first.
    Watch(WatchQuery),
    /// The events of a watch that are available now.
    WatchNow(WatchQuery),
    /// Waits until the garbage collection after compactions up to a revision has finished.
    Collected(i64),
    /// A node of the v2 store, and its children.
    V2(V2Read),
    /// The next event of the v2 store; none if the deadline passes first.
    V2Wait(V2Wait),
}

/// Outcome of a call.
#[derive(Clone, Debug)]
pub(crate) enum CallEnd {
    /// The state machine responded to a command.
    Reply(LogReply),
    /// A member responded to a read from its state.
    Read(Result<ReadData, KvError>),
    /// The client rejected the request as invalid, and sent nothing.
    Refused(KvError),
    /// It had no effect, and never will have.
    Failed,
    /// It may have had an effect, or may still have.
    Unknown,
    /// It was applied, but its response is lost.
    Lost,
}

impl Call {
    pub(crate) fn write(command: impl Into<Command>) -> Self {
        Self::Write(command.into().to_payload())
    }

    /// Returns whether the response may come from stale state.
    pub(crate) fn is_local(&self) -> bool {
        match self {
            Self::Range(read) => read.range.serializable,
            Self::ReadTxn(txn) => may_be_stale(txn),
            Self::V2(read) => read.serializable,
            Self::Watch(_) | Self::WatchNow(_) | Self::Collected(_) | Self::V2Wait(_) => true,
            Self::Write(_)
            | Self::Hash(_)
            | Self::LeaseTimeToLive(_)
            | Self::Leases
            | Self::Alarms
            | Self::Members => false,
        }
    }

    /// Returns whether a leader may serve it as a lease read.
    pub(crate) fn is_content_with_clock(&self) -> bool {
        matches!(self, Self::Range(read) if read.by_clock && !read.range.serializable)
    }

    /// Returns whether the call waits at its member until the state has reached some condition.
    pub(crate) fn is_parked(&self) -> bool {
        match self {
            Self::Range(read) => read.at_least.is_some(),
            Self::Watch(_) | Self::Collected(_) | Self::V2Wait(_) => true,
            _ => false,
        }
    }
}

/// Returns whether the response to a transaction without writes may be stale: it contains reads,
/// and all of them permit that.
pub(crate) fn may_be_stale(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure).peekable();
    let says_so =
        |op: &RequestOp| matches!(&op.request, Some(OpRequest::Range(range)) if range.serializable);
    ops.peek().is_some() && ops.all(says_so)
}

impl Record {
    pub(crate) fn ending(&self) -> Option<&CallEnd> {
        self.ended.as_ref().map(|(_, ending)| ending)
    }
}

/// Checks a whole history against the log that was applied.
pub(crate) fn check(history: &[Record], applied: &AppliedLog) -> Result<(), Violation> {
    history.iter().try_for_each(check_shape)?;
    let callers = writes::check(history, applied)?;
    order::check(history, applied, &callers)
}

/// Checks that a call is rejected as invalid exactly if the rules require it, and with the same
/// cause.
fn check_shape(record: &Record) -> Result<(), Violation> {
    let expected = match &record.call {
        Call::Write(payload) => match Proposal::decode(payload) {
            Some(Proposal { command: Some(command), .. }) => {
                check_command(&command, &record.limits)
            }
            Some(_) => Err(KvError::MalformedCommand),
            // Bytes that are no command are rejected by the state machine.
            None => Ok(()),
        },
        Call::Range(read) => check_range(&read.range),
        Call::ReadTxn(txn) => check_txn(txn, &record.limits),
        Call::V2(V2Read { path, .. }) | Call::V2Wait(V2Wait { path, .. }) => check_path(path),
        _ => Ok(()),
    };
    let reported = match record.ending() {
        // This depends on the quota of the member, and is checked when it happens.
        Some(CallEnd::Refused(KvError::NoSpace)) => Ok(()),
        Some(CallEnd::Refused(cause)) => Err(cause.clone()),
        _ => Ok(()),
    };
    Violation::unless(expected == reported, "refusal", || {
        let words = |result: &Result<(), KvError>| match result {
            Ok(()) => "a valid request".to_owned(),
            Err(cause) => format!("the error \"{cause}\""),
        };
        let found = words(&reported);
        let expected = words(&expected);
        format!("found {found}, expected {expected}: {}", describe_record(record))
    })
}

#[cfg(test)]
mod tests;
