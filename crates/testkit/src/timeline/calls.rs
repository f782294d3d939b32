//! Descriptions of clients' calls and their responses.

use quorate_kv_api::extended::{ExtendedRequest, visit_puts_mut};
use quorate_kv_api::jobs::JobRequest;
use quorate_kv_api::{
    Command, CommandResponse, DeleteRangeRequest, KeySpan, KeyValue, KvError, OpRequest,
    PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use super::{Outcome, words};
use crate::oracle::history::{Call, CallEnd, Record};
use crate::response::ReadData;

/// Returns the text of a call and its outcome.
pub(crate) fn describe_record(record: &Record) -> String {
    let call = describe_call(&record.call);
    let member = record.member + 1;
    let called = record.called;
    let end = match &record.ended {
        Some((at, ending)) => format!("ended at {at:?}: {}", describe_ending(ending).1),
        None => "without an end".to_owned(),
    };
    format!("{call}, called at {called:?} on member {member}, {end}")
}

/// Returns the text of a request.
pub(crate) fn describe_call(call: &Call) -> String {
    match call {
        Call::Write(payload) => Command::decode(payload)
            .map_or("bytes that are not a command".to_owned(), describe_command),
        Call::Range(read) if call.is_content_with_clock() => {
            format!("{} as lease read", describe_range(&read.range))
        }
        Call::Range(read) => describe_range(&read.range),
        Call::ReadTxn(txn) => describe_txn(txn),
        Call::Hash(revision) => format!("hash at {revision}"),
        Call::LeaseTimeToLive(request) => format!("time to live of lease {}", request.id),
        Call::Leases => "list the leases".to_owned(),
        Call::Alarms => "list the alarms".to_owned(),
        Call::Members => "list the members".to_owned(),
        Call::Watch(query) | Call::WatchNow(query) => {
            format!("watch {} from {}", describe_span(&query.span), query.from.revision)
        }
        Call::Collected(revision) => {
            format!("wait for garbage collection up to revision {revision}")
        }
        Call::V2(read) => format!("tree: read {}", read.path),
        Call::V2Wait(wait) => format!("tree: wait for {} from {}", wait.path, wait.index),
    }
}

/// Shows the options of puts as their values.
fn describe_extended(mut request: ExtendedRequest) -> String {
    let mut options = request.options.iter();
    visit_puts_mut(&mut request.txn, &mut |put| {
        let Some(options) = options.next() else { return };
        let value = options
            .addition
            .map_or_else(|| words::bytes(&put.value), |it| format!("old{:+}", it.delta));
        let ttl = options.ttl_ms.map(|ttl_ms| format!(" for {ttl_ms} ms")).unwrap_or_default();
        put.value = (value + &ttl).into();
    });
    let once = if request.receipt.is_some() { "once: " } else { "" };
    let first = if request.queue_rank_size().is_some() { "only the first item: " } else { "" };
    format!("{once}{first}{}", describe_txn(&request.txn))
}

pub(crate) fn describe_command(command: Command) -> String {
    match command {
        Command::Auth(change) => {
            change.steps.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
        }
        Command::Put(put) => describe_put(&put),
        Command::DeleteRange(delete) => describe_delete(&delete),
        Command::Txn(txn) => describe_txn(&txn),
        Command::Extended(request) => describe_extended(request),
        Command::Group(group) => {
            group.requests().cloned().map(describe_extended).collect::<Vec<_>>().join(" | ")
        }
        Command::Tick(tick) => format!("expiry clock to {} ms", tick.time_ms),
        Command::Job(JobRequest { folder, id, step: Some(step), .. }) => {
            format!("job {}{}: {step:?}", words::bytes(&folder), words::bytes(&id))
        }
        Command::V2(request) => {
            let action = request.action().name();
            let path = &request.path;
            format!("tree: {action} {path}={}", words::bytes(&request.value))
        }
        other => words::plain(&format!("{other:?}"), &[]),
    }
}

fn describe_put(put: &PutRequest) -> String {
    format!("put {}={}", words::long_bytes(&put.key), words::bytes(&put.value))
}

fn describe_delete(delete: &DeleteRangeRequest) -> String {
    format!("delete {}", describe_span(&delete.span()))
}

pub(crate) fn describe_range(range: &RangeRequest) -> String {
    let mut text = format!("read {}", describe_span(&range.span()));
    if range.revision > 0 {
        text.push_str(&format!(" at revision {}", range.revision));
    }
    if range.limit > 0 {
        text.push_str(&format!(" limit {}", range.limit));
    }
    if range.serializable {
        text.push_str(" local");
    }
    text
}

fn describe_span(span: &KeySpan) -> String {
    match span {
        KeySpan::Key(key) => words::long_bytes(key),
        KeySpan::From(start) => format!("{}..", words::bytes(start)),
        KeySpan::Range { start, end } => {
            format!("{}..{}", words::bytes(start), words::bytes(end))
        }
    }
}

pub(crate) fn describe_txn(txn: &TxnRequest) -> String {
    let branch = |ops: &[RequestOp]| {
        let texts: Vec<String> = ops.iter().map(describe_op).collect();
        if texts.is_empty() { "nothing".to_owned() } else { texts.join(", ") }
    };
    let then = branch(&txn.success);
    let or_else = branch(&txn.failure);
    match txn.compare.as_slice() {
        [] => format!("txn {then}"),
        compares => {
            let keys: Vec<String> = compares.iter().map(|c| words::bytes(&c.key)).collect();
            format!("txn if {} then {then} else {or_else}", keys.join(", "))
        }
    }
}

fn describe_op(op: &RequestOp) -> String {
    match &op.request {
        Some(OpRequest::Put(put)) => describe_put(put),
        Some(OpRequest::DeleteRange(delete)) => describe_delete(delete),
        Some(OpRequest::Range(range)) => describe_range(range),
        Some(OpRequest::Txn(txn)) => format!("({})", describe_txn(txn).trim_start_matches("txn ")),
        None => "an empty operation".to_owned(),
    }
}

/// Returns the outcome of a call, and the text of its response.
pub(super) fn describe_ending(ending: &CallEnd) -> (Outcome, String) {
    match ending {
        CallEnd::Reply(reply) => {
            let text = describe_result(&reply.result);
            (Outcome::Done, format!("{text} at index {}", reply.index))
        }
        CallEnd::Read(Ok(found)) => (Outcome::Done, describe_found(found)),
        CallEnd::Read(Err(cause)) | CallEnd::Refused(cause) => (Outcome::Done, refused(cause)),
        CallEnd::Failed => (Outcome::Failed, "failed without an effect".to_owned()),
        CallEnd::Unknown => (Outcome::Unknown, "the outcome is unknown".to_owned()),
        CallEnd::Lost => (Outcome::Unknown, "applied, the response is lost".to_owned()),
    }
}

/// Returns the text of a command's result.
pub(crate) fn describe_result(result: &Result<CommandResponse, KvError>) -> String {
    match result {
        Ok(response) => describe_response(response),
        Err(cause) => refused(cause),
    }
}

fn refused(cause: &KvError) -> String {
    format!("refused: {cause}")
}

pub(crate) fn describe_response(response: &CommandResponse) -> String {
    let text = match response {
        CommandResponse::LeaseGrant(granted) => {
            format!(", lease {} of {} s", granted.id, granted.ttl)
        }
        CommandResponse::LeaseKeepAlive(renewed) => format!(", {} s", renewed.ttl),
        CommandResponse::Alarm(alarms) => format!(", {} alarms", alarms.alarms.len()),
        CommandResponse::DeleteRange(deleted) => format!(", {} deleted", deleted.deleted),
        CommandResponse::Txn(txn) => {
            format!(", took {}", if txn.succeeded { "then" } else { "else" })
        }
        CommandResponse::Group(group) => {
            let committed = group.results.iter().filter_map(|result| result.revision()).count();
            format!(", {committed} of {} committed", group.results.len())
        }
        CommandResponse::Extended(it) if it.yielded.is_some() => ", yielded".to_owned(),
        CommandResponse::Extended(it) => return describe_response(&it.txn.clone().into()),
        _ => String::new(),
    };
    format!("revision {}{text}", response.header().revision)
}

fn describe_found(found: &ReadData) -> String {
    match found {
        ReadData::Range(range) => {
            let revision = range.header.revision;
            format!("revision {revision}: {}", describe_keys(&range.kvs, range.count))
        }
        ReadData::Txn(txn) => {
            let revision = txn.header.revision;
            format!("revision {revision}, {} responses", txn.responses.len())
        }
        ReadData::Watch(batch) => {
            format!("revision {}, {} events", batch.revision, batch.events.len())
        }
        other => words::plain(&format!("{other:?}"), &[]),
    }
}

pub(crate) fn describe_keys(kvs: &[KeyValue], count: i64) -> String {
    let pair = |kv: &KeyValue| format!("{}={}", words::bytes(&kv.key), words::bytes(&kv.value));
    let mut texts: Vec<String> = kvs.iter().take(KEYS_SHOWN).map(pair).collect();
    match kvs.len() {
        0 if count > 0 => texts.push(format!("{count} keys")),
        0 => texts.push("nothing".to_owned()),
        found if found > KEYS_SHOWN => texts.push(format!("and {} more", found - KEYS_SHOWN)),
        _ => {}
    }
    texts.join(" ")
}

/// Largest number of keys of a read that are shown.
const KEYS_SHOWN: usize = 8;

#[cfg(test)]
mod tests {
    use quorate_kv_api::{Compare, CompareResult, RangeResponse, ResponseHeader, TargetUnion};

    use super::*;

    fn write(command: impl Into<Command>) -> Call {
        Call::Write(command.into().to_payload())
    }

    #[test]
    fn calls_are_described_in_one_line() {
        let check = |call: Call, text: &str| assert_eq!(describe_call(&call), text);
        check(write(PutRequest::new("k", "v....")), "put k=v");
        check(write(DeleteRangeRequest::key("k")), "delete k");
        let range = RangeRequest { limit: 2, serializable: true, ..RangeRequest::key("a") };
        check(
            Call::Range(RangeRequest { range_end: "c".into(), ..range }.into()),
            "read a..c limit 2 local",
        );
        check(Call::Hash(7), "hash at 7");
        check(Call::Write("\u{7}".into()), "bytes that are not a command");
        let txn = TxnRequest {
            compare: vec![Compare::key("k", CompareResult::Equal, TargetUnion::Version(1))],
            success: vec![PutRequest::new("k", "w").into()],
            failure: vec![],
        };
        check(write(txn), "txn if k then put k=w else nothing");
    }

    #[test]
    fn responses_are_described_in_one_line() {
        let header = ResponseHeader { revision: 5, ..ResponseHeader::default() };
        let kv = KeyValue { key: "k".into(), value: "v".into(), ..KeyValue::default() };
        let range = RangeResponse { header, kvs: vec![kv], count: 1, more: false };
        let (outcome, text) = describe_ending(&CallEnd::Read(Ok(ReadData::Range(range))));
        assert_eq!((outcome, text.as_str()), (Outcome::Done, "revision 5: k=v"));
        assert_eq!(describe_ending(&CallEnd::Failed).0, Outcome::Failed);
    }
}
