//! Checks of what actors observed. Every run also checks the guarantees of the cluster itself.

mod handed_out;
mod holders;
mod leases;
mod per_key;

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate::KeyValue;
use quorate::api::{OpResponse, TxnResponse};
use quorate_types::Instant;

use crate::actors::record::{CallRecord, RunHistory};
use crate::calls::{Query, Request, Response};
use crate::oracle::history::may_be_stale;
use quorate_kv_api::CommandResponse;

pub use self::handed_out::queue;
pub use self::holders::{elections, locks};
pub use self::leases::leases;
pub use self::per_key::linearizable;

/// A check of a history.
pub trait Checker: Send + Sync {
    /// Returns the name for reports.
    fn name(&self) -> &'static str;

    /// Checks the recorded history of a run.
    ///
    /// # Errors
    ///
    /// Returns a description of what is wrong, for a human reader.
    fn check(&self, history: &RunHistory) -> Result<(), String>;

    /// Returns whether a history has anything to check. A simulation of several seeds fails if none
    /// of them has.
    fn applies_to(&self, _history: &RunHistory) -> bool {
        true
    }
}

/// Returns all checks of this module: [`revisions`], [`values`] and [`linearizable`].
pub fn all() -> impl Checker {
    AllChecks(vec![Box::new(revisions()), Box::new(values()), Box::new(linearizable())])
}

struct AllChecks(Vec<Box<dyn Checker>>);

impl Checker for AllChecks {
    fn name(&self) -> &'static str {
        "all"
    }

    fn applies_to(&self, history: &RunHistory) -> bool {
        self.0.iter().any(|checker| checker.applies_to(history))
    }

    fn check(&self, history: &RunHistory) -> Result<(), String> {
        self.0.iter().try_for_each(|checker| {
            let named = |problem| format!("{}: {problem}", checker.name());
            checker.check(history).map_err(named)
        })
    }
}

/// Returns a check that time and revisions agree: a call that begins after a response must not
/// return an older revision than that response, and a change must return a newer one.
pub fn revisions() -> impl Checker {
    RevisionCheck
}

struct RevisionCheck;

impl Checker for RevisionCheck {
    fn name(&self) -> &'static str {
        "revisions"
    }

    fn applies_to(&self, history: &RunHistory) -> bool {
        history.calls.iter().any(|call| reported(call).is_some())
    }

    fn check(&self, history: &RunHistory) -> Result<(), String> {
        let mut moments: Vec<(Instant, bool, usize)> = Vec::new();
        for (position, call) in history.calls.iter().enumerate() {
            moments.push((call.called, false, position));
            if let Some((at, _)) = &call.ended {
                moments.push((*at, true, position));
            }
        }
        // Calls at the same time as responses come first: they overlap, so their order is not
        // checked.
        moments.sort_unstable();
        let mut newest = 0;
        let mut at_call = vec![0; history.calls.len()];
        for (_, ends, position) in moments {
            if !ends {
                at_call[position] = newest;
                continue;
            }
            let call = &history.calls[position];
            let Some((revision, changed)) = reported(call) else { continue };
            let fine = match changed {
                Some(true) => revision > at_call[position],
                Some(false) => revision >= at_call[position],
                None => true,
            };
            if !fine {
                return Err(format!(
                    "revision {} had been returned by another call before this one: {call:?}",
                    at_call[position]
                ));
            }
            newest = newest.max(revision);
        }
        Ok(())
    }
}

/// Returns the revision in the response to a call, and how it relates to the newest revision known
/// when the call began: `Some(true)` if the call made it, `Some(false)` if it must not be older,
/// `None` for a local read, which may be stale.
fn reported(call: &CallRecord) -> Option<(i64, Option<bool>)> {
    let response = call.ended.as_ref()?.1.as_ref().ok()?;
    let changed = match (&call.request, response) {
        (Request::Read(Query::Range(read)), _) if read.range.serializable => None,
        (Request::Read(Query::Watch(_) | Query::WatchNow(_)), _) => None,
        (Request::Read(Query::ReadTxn(txn)), _) if may_be_stale(txn) => None,
        (_, Response::Command(CommandResponse::Put(_))) => Some(true),
        (_, Response::Command(CommandResponse::DeleteRange(deleted))) => Some(deleted.deleted > 0),
        (_, Response::Command(CommandResponse::Txn(txn))) => Some(writes(txn)),
        _ => Some(false),
    };
    Some((response.header()?.revision, changed))
}

/// Returns whether a transaction wrote anything.
fn writes(txn: &TxnResponse) -> bool {
    txn.responses.iter().any(|response| match &response.response {
        Some(OpResponse::Put(_)) => true,
        Some(OpResponse::DeleteRange(deleted)) => deleted.deleted > 0,
        Some(OpResponse::Txn(nested)) => writes(nested),
        Some(OpResponse::Range(_)) | None => false,
    })
}

/// Returns a check that a key has only one value at one revision, in all reads of all members.
pub fn values() -> impl Checker {
    ValueCheck
}

struct ValueCheck;

impl Checker for ValueCheck {
    fn name(&self) -> &'static str {
        "values"
    }

    fn applies_to(&self, history: &RunHistory) -> bool {
        history.calls.iter().any(|it| matches!(it.ended, Some((_, Ok(Response::Range(_))))))
    }

    fn check(&self, history: &RunHistory) -> Result<(), String> {
        let mut known: BTreeMap<(Bytes, i64), &KeyValue> = BTreeMap::new();
        for call in &history.calls {
            let Some((_, Ok(Response::Range(range)))) = &call.ended else { continue };
            let Request::Read(Query::Range(request)) = &call.request else { continue };
            if request.range.keys_only {
                continue;
            }
            for kv in &range.kvs {
                let first = *known.entry((kv.key.clone(), kv.mod_revision)).or_insert(kv);
                if first != kv {
                    return Err(format!("{first:?} was also read as {kv:?} by {call:?}"));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
