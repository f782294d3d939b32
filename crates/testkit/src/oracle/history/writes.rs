//! Checks that every change was requested, and that every response is right.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::{Command, CommandResponse, KvError};
use quorate_types::Instant;

use crate::oracle::applied::AppliedLog;
use crate::oracle::history::{Call, CallEnd, Record};
use crate::oracle::model::Moment;
use crate::response::LogReply;
use crate::timeline::{describe_call, describe_record, describe_result, difference};
use crate::violation::Violation;

/// Calls with the same bytes that got no response, and how often the command was applied.
#[derive(Clone, Debug, Default)]
struct OpenCalls {
    /// Calls with an unknown outcome, ordered by time.
    unknown: Vec<(Instant, usize)>,
    /// Number of calls that were reported as applied without a response.
    lost: usize,
    /// Number of calls that were reported as failed without effect.
    failed: usize,
    /// Number of applied commands.
    applied: usize,
}

/// The calls that requested the commands of the log, and their times.
#[derive(Debug)]
pub(super) struct CommandCalls(Vec<(Instant, usize)>);

impl CommandCalls {
    /// Returns the last moment that can have been reached by this time: no command before it was
    /// called later.
    pub(super) fn last_moment(&self, at: Instant) -> Moment {
        self.0.partition_point(|(called, _)| *called <= at)
    }

    /// Returns the call that the moment after this one depends on.
    pub(super) fn missing_after(&self, moment: Moment) -> Option<usize> {
        self.0.get(moment).map(|(_, call)| *call)
    }
}

/// Checks all writes of a history: each call with a response is one command that was applied, and
/// every other command belongs to one of the calls with an unknown outcome. So no call is applied
/// twice, no command was never requested, and a failed call has no effect.
pub(super) fn check(history: &[Record], applied: &AppliedLog) -> Result<CommandCalls, Violation> {
    let mut callers: Vec<Option<(Instant, usize)>> = vec![None; applied.commands().len()];
    let mut rest: BTreeMap<&Bytes, OpenCalls> = BTreeMap::new();
    for (number, record) in history.iter().enumerate() {
        let Call::Write(payload) = &record.call else { continue };
        let caller = (record.called, number);
        match record.ending() {
            Some(CallEnd::Reply(reply)) => {
                let position = check_response(payload, reply, applied)
                    .map_err(|violation| violation.about(number))?;
                let before = callers[position].replace(caller);
                Violation::unless(before.is_none(), "answer-true", || {
                    let reported = "found two calls with the response to one command, expected one";
                    format!("{reported}: {}", describe_record(record))
                })?;
            }
            Some(CallEnd::Failed | CallEnd::Refused(_)) => {
                rest.entry(payload).or_default().failed += 1;
            }
            Some(CallEnd::Unknown | CallEnd::Lost | CallEnd::Read(_)) | None => {
                let calls = rest.entry(payload).or_default();
                calls.unknown.push(caller);
                calls.lost += usize::from(matches!(record.ending(), Some(CallEnd::Lost)));
            }
        }
    }
    rest.values_mut().for_each(|calls| calls.unknown.sort_unstable());
    for (command, caller) in applied.commands().iter().zip(&mut callers) {
        if caller.is_none() && command.outcome.is_some() {
            let calls = rest.entry(&command.payload).or_default();
            calls.applied += 1;
            // It needs no call, but it counts for calls of the maintenance whose response was lost.
            if begins_cluster(&command.payload) {
                continue;
            }
            let applied = calls.applied;
            let unknown = calls.unknown.len();
            let times = |allowed: usize| {
                let what = describe_call(&Call::Write(command.payload.clone()));
                format!("found it applied {applied} times, expected {allowed} at most: {what}")
            };
            let asked = unknown + calls.failed;
            Violation::unless(applied <= asked, "nothing-invented", || times(asked))?;
            Violation::unless(applied <= unknown, "failed-without-effect", || times(unknown))?;
            // It is unknown which of these calls it was; as many as were applied must have been
            // made by then.
            *caller = Some(calls.unknown[calls.applied - 1]);
        }
    }
    rest.iter().try_for_each(|(payload, calls)| {
        Violation::unless(calls.applied >= calls.lost, "answer-lost", || {
            let what = describe_call(&Call::Write((*payload).clone()));
            let applied = calls.applied;
            let lost = calls.lost;
            format!("found it applied {applied} times, expected {lost} at least: {what}")
        })
    })?;
    Ok(in_order_of_log(callers))
}

/// Returns whether a command is one that the first leader of a cluster writes by itself.
fn begins_cluster(payload: &Bytes) -> bool {
    matches!(Command::decode(payload), Some(Command::MembersFound(_)))
}

/// Moves the time of each command to the latest call among it and the commands before it, because
/// commands are applied in the order of the log.
fn in_order_of_log(callers: Vec<Option<(Instant, usize)>>) -> CommandCalls {
    let mut latest = (Instant::ZERO, 0);
    let latest_of_all = callers.into_iter().map(|caller| {
        latest = caller.map_or(latest, |caller| caller.max(latest));
        latest
    });
    CommandCalls(latest_of_all.collect())
}

/// Checks a response; returns the position of its command among those of the log.
fn check_response(
    payload: &Bytes,
    reply: &LogReply,
    applied: &AppliedLog,
) -> Result<usize, Violation> {
    let asked = || describe_call(&Call::Write(payload.clone()));
    let Some((position, command)) = applied.command(reply.id) else {
        let reported = describe_result(&reply.result);
        let detail =
            format!("found {reported}, expected no response: {} was never applied", asked());
        return Err(Violation::new("answer-true", detail));
    };
    Violation::unless(command.payload == *payload, "answer-true", || {
        let other = describe_call(&Call::Write(command.payload.clone()));
        format!("found the response to {other}, expected that to {}", asked())
    })?;
    let result = command.outcome.as_ref().map(|outcome| &outcome.result);
    let is_true = result.is_some_and(|result| is_same(reply, result));
    Violation::unless(is_true, "answer-true", || match result {
        Some(result) => format!("{}: response to {}", difference(&reply.result, result), asked()),
        None => format!("found {}, expected none: {}", describe_result(&reply.result), asked()),
    })?;
    Ok(position)
}

/// Returns whether a response is the result of its command. An early one may have an older header.
fn is_same(reply: &LogReply, result: &Result<CommandResponse, KvError>) -> bool {
    match (&reply.result, result) {
        (Ok(CommandResponse::LeaseKeepAlive(early)), Ok(CommandResponse::LeaseKeepAlive(late)))
            if reply.is_early =>
        {
            (early.id, early.ttl) == (late.id, late.ttl)
                && early.header.revision <= late.header.revision
        }
        _ => reply.result == *result,
    }
}
