//! Compares what remote clients were reported with the applied log.
//!
//! The copies of a request are calls at members, which the other checkers cover. These checks are
//! about what a client makes of them.

use std::collections::BTreeMap;

use quorate::Error;
use quorate_kv_api::{Command, Query, Response, ResponseHeader};

use super::applied::AppliedLog;
use super::model::Model;
use crate::actors::remote::{RemoteCall, RemoteRecords};
use crate::actors::stage::CallKind;
use crate::violation::Violation;

pub(crate) fn check(records: &RemoteRecords, applied: &AppliedLog) -> Result<(), Violation> {
    let mut sequences: BTreeMap<u128, u64> = BTreeMap::new();
    let mut seen: BTreeMap<u128, i64> = BTreeMap::new();
    let mut ends_seen = 0;
    for call in &records.calls {
        for earlier in &records.ends[ends_seen..call.ended_before] {
            let earlier = &records.calls[*earlier];
            let highest = seen.entry(earlier.client).or_default();
            *highest = revision_of(earlier).unwrap_or(0).max(*highest);
        }
        ends_seen = call.ended_before;
        match &call.request {
            // A renewal has no tag.
            CallKind::Command(Command::LeaseKeepAlive(_) | Command::Renew(_)) => {}
            CallKind::Command(command) => {
                let sequence = sequences.entry(call.client).or_default();
                *sequence += 1;
                check_write(call, (command, *sequence), applied.model())?;
            }
            CallKind::Query(query) => {
                check_read(call, query, seen.get(&call.client).copied().unwrap_or(0))?;
            }
        }
    }
    // A watch has got all its events and no others, however often it has moved.
    let watches = records.calls.iter().filter_map(|call| match (&call.request, &call.ended) {
        (CallKind::Query(Query::Watch(query)), Some((_, Ok(Response::Watch(update))))) => {
            Some((query, &update.batch))
        }
        _ => None,
    });
    super::watch::check_batches(watches, applied)
}

fn check_write(
    call: &RemoteCall,
    (command, sequence): (&Command, u64),
    model: &Model,
) -> Result<(), Violation> {
    let executions = model.receipts().executions(call.client, sequence);
    let detail = || {
        let reported = &call.ended;
        format!("found {reported:?}, and the log has {executions:?}: write {sequence}, {command:?}")
    };
    Violation::unless(executions.len() <= 1, "remote-once", detail)?;
    let applied = executions.first().and_then(|result| result.as_ref().ok());
    match &call.ended {
        None => Ok(()),
        Some((_, Ok(reported))) => {
            let expected = applied.map(|it| without_member(it.clone().into()));
            Violation::unless(
                expected == Some(without_member(reported.clone())),
                "remote-result",
                detail,
            )
        }
        Some((at, Err(error)))
            if error.is_outcome_unknown() || matches!(error, Error::ResponseLost) =>
        {
            Violation::unless(*at >= call.called + call.timeout, "remote-unknown", detail)
        }
        Some((_, Err(_))) => Violation::unless(applied.is_none(), "remote-result", detail),
    }
}

/// Checks that a read is not served from a revision before one that its client has `seen`.
fn check_read(call: &RemoteCall, query: &Query, seen: i64) -> Result<(), Violation> {
    let is_read = matches!(query, Query::Range(_) | Query::ReadTxn(_));
    let Some(revision) = revision_of(call).filter(|_| is_read) else { return Ok(()) };
    Violation::unless(revision >= seen, "remote-order", || {
        format!("found revision {revision}, expected {seen} at least: {query:?}")
    })
}

fn revision_of(call: &RemoteCall) -> Option<i64> {
    Some(call.ended.as_ref()?.1.as_ref().ok()?.header()?.revision)
}

/// Removes the fields that depend on the member that has responded.
fn without_member(mut response: Response) -> Response {
    if let Some(header) = response.header_mut() {
        *header = ResponseHeader::at(header.revision);
    }
    response
}
