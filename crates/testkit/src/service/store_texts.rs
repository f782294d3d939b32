//! Shows keys, values and commands as what they mean, for the reports of services.

mod terms;

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, HALT_REVISION, PutOptions};
use quorate_kv_api::jobs::{self, JobRequest, JobStep, StateMark};
use quorate_kv_api::{
    Command, CommandResponse, Compare, CompareResult, KeySpan, KeyValue, KvError, OpRequest,
    OpResponse, PutRequest, RequestOp, TargetUnion, TxnRequest, bookkeeping, indexes, kept,
    prefix_end,
};

use crate::timeline::calls::{describe_command, describe_response};
use crate::timeline::words::{self, long_bytes};

/// Returns a key as text. That of an entry in a sorted index shows its term.
pub(super) fn key(key: &[u8]) -> String {
    terms::entry(key).unwrap_or_else(|| long_bytes(key))
}

pub(super) fn span(span: &KeySpan) -> String {
    match span {
        KeySpan::Key(own) => key(own),
        KeySpan::Range { start, end } if *end == prefix_end(start) => format!("{}*", key(start)),
        KeySpan::Range { start, end } => format!("{}..{}", key(start), key(end)),
        KeySpan::From(start) => format!("{}..", key(start)),
    }
}

/// Returns what has happened to a key. `is_result` says that it keeps the result of a request.
pub(super) fn change(kv: &KeyValue, is_result: bool) -> String {
    let name = key(&kv.key);
    let is_deleted = kv.version == 0;
    if let Some(text) = change_of_job(kv, is_deleted) {
        return text;
    }
    let lease = if kv.lease == 0 { String::new() } else { format!(" (lease {})", kv.lease) };
    match (is_result || is_result_of_closure(&kv.value), is_deleted) {
        (true, true) => format!("the result of the idempotency key {name} is forgotten"),
        (true, false) => format!("the idempotency key {name} keeps {}", result(&kv.value)),
        (false, true) => format!("{name} is deleted"),
        (false, false) => format!("{name} = {}{lease}", value(&kv.key, &kv.value)),
    }
}

fn change_of_job(kv: &KeyValue, is_deleted: bool) -> Option<String> {
    let (kind, job) = job_of(&kv.key)?;
    let (attempts, reason, mark) = state_of_job(&kv.value);
    let reason = if reason.is_empty() { String::new() } else { format!(": {}", text(reason)) };
    let has_expired = matches!(mark, StateMark::Expired | StateMark::ExpiredAgain);
    let event = match (kind, is_deleted) {
        (jobs::PAYLOAD, false) => format!("is added: {}", text(&kv.value)),
        (jobs::PAYLOAD, true) => "is done or removed".to_owned(),
        (jobs::READY, false) if has_expired => "is ready, because its claim has expired".to_owned(),
        (jobs::READY, false) => format!("is ready after {attempts} attempts"),
        (jobs::TAKEN, false) => format!("is claimed for attempt {attempts}"),
        (jobs::LATER, false) => format!("waits after {attempts} attempts{reason}"),
        (_, false) => format!("is dead after {attempts} attempts{reason}"),
        (_, true) => format!("is no longer {}", kind.trim_end_matches('/')),
    };
    Some(format!("{job} {event}"))
}

/// Returns the number of attempts, the last error, and the mark.
fn state_of_job(value: &[u8]) -> (u32, &[u8], StateMark) {
    let (state, mark) = StateMark::split(bookkeeping::unmarked(value));
    let (attempts, reason) = state.split_at(state.len().min(ATTEMPTS_SIZE));
    (long_bytes(attempts).parse().unwrap_or(0), reason, mark)
}

/// Returns the kind of a key of a job, and the name of that job.
pub(super) fn job_of(key: &[u8]) -> Option<(&'static str, String)> {
    let kinds = [jobs::PAYLOAD, jobs::READY, jobs::TAKEN, jobs::LATER, jobs::DEAD];
    let (kind, (folder, id)) =
        kinds.into_iter().find_map(|kind| Some((kind, jobs::split(key, kind)?)))?;
    let is_id = id.iter().all(|byte| byte.is_ascii_digit() || *byte == b'-');
    is_id.then(|| (kind, job(folder, id)))
}

fn job(folder: &[u8], id: &[u8]) -> String {
    format!("job {} of {}", long_bytes(id), queue(folder))
}

fn queue(folder: &[u8]) -> String {
    long_bytes(folder).trim_end_matches('/').to_owned()
}

/// Returns whether a change only says that a job has left a state; another one says where it went.
pub(super) fn is_implied(kv: &KeyValue) -> bool {
    kv.version == 0 && job_of(&kv.key).is_some_and(|(kind, _)| kind != jobs::PAYLOAD)
}

fn is_result_of_closure(value: &[u8]) -> bool {
    bookkeeping::is_marked(value) && kept::is_of_application(value) && json_in(value).is_some()
}

fn json_in(result: &[u8]) -> Option<serde_json::Value> {
    serde_json::from_slice(bookkeeping::unmarked(result).get(DIGEST_SIZE..)?).ok()
}

/// Leaves the digest of the request out. A closure keeps JSON, and a command its response.
fn result(value: &[u8]) -> String {
    match json_in(value) {
        Some(json) => format!("the result {}", words::cut(&json.to_string(), VALUE_LENGTH_MAX)),
        None => "the response".to_owned(),
    }
}

fn value(key: &[u8], value: &[u8]) -> String {
    let is_text = str::from_utf8(value).is_ok_and(|text| !text.contains(char::is_control));
    if indexes::is_bookkeeping(key) && !is_text {
        "(the state of an index)".to_owned()
    } else if is_result_of_closure(value) {
        format!("({})", result(value))
    } else if bookkeeping::is_marked(value) {
        format!("{} (kept by a recipe)", text(bookkeeping::unmarked(value))).trim().to_owned()
    } else {
        text(value)
    }
}

/// Returns bytes as text, or else their size.
fn text(bytes: &[u8]) -> String {
    let is_binary = |letter: char| letter.is_control() && !letter.is_whitespace();
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(is_binary) => words::cut(text, VALUE_LENGTH_MAX),
        _ if bytes.len() <= BINARY_SIZE_MAX => {
            bytes.iter().fold("0x".to_owned(), |digits, byte| digits + &format!("{byte:02x}"))
        }
        _ => format!("({} bytes)", bytes.len()),
    }
}

pub(super) fn pairs(kvs: &[KeyValue], count: i64) -> String {
    let pair = |kv: &KeyValue| match job_of(&kv.key) {
        Some((jobs::PAYLOAD, job)) => format!("{job}: {}", text(&kv.value)),
        Some((jobs::TAKEN, _)) => format!("attempt {} at", state_of_job(&kv.value).0),
        Some((kind, job)) => format!("{job} is {}", kind.trim_end_matches('/')),
        None => format!("{}={}", key(&kv.key), value(&kv.key, &kv.value)),
    };
    match kvs.len() {
        0 if count > 0 => format!("{count} keys"),
        0 => "nothing".to_owned(),
        1..=PAIRS_MAX => Vec::from_iter(kvs.iter().map(pair)).join(" "),
        all => format!("{} and {} more", pairs(&kvs[..PAIRS_MAX], 0), all - PAIRS_MAX),
    }
}

pub(super) fn command(command: &Command) -> String {
    match command {
        Command::Put(request) => put(request, None),
        Command::DeleteRange(request) => format!("delete {}", span(&request.span())),
        Command::Txn(request) => txn(request),
        Command::Extended(request) => extended(request),
        Command::Group(group) => Vec::from_iter(group.requests().map(extended)).join(" | "),
        Command::Job(request) => job_step(request),
        other => describe_command(other.clone()),
    }
}

pub(super) fn txn(request: &TxnRequest) -> String {
    branches(request, &mut [].iter())
}

fn extended(request: &ExtendedRequest) -> String {
    let text = branches(&request.txn, &mut request.options.iter());
    match &request.receipt {
        Some(receipt) if receipt.only_repeats => format!("look for {}", key(&receipt.key)),
        Some(receipt) => format!("once for {}: {text}", key(&receipt.key)),
        None => text,
    }
}

/// Leaves the upkeep of indexes out. `options` has those of the puts that are still to come.
fn branches(request: &TxnRequest, options: &mut std::slice::Iter<'_, PutOptions>) -> String {
    let mut branch = |ops: &[RequestOp]| {
        let texts = ops.iter().map(|own| op(own, options)).filter(|text| !text.is_empty());
        Vec::from_iter(texts).join(", ")
    };
    let [then, otherwise] = [&request.success, &request.failure].map(|ops| branch(ops));
    let own = request.compare.iter().filter(|own| !is_of_index(&own.key));
    let conditions = Vec::from_iter(own.map(condition)).join(" and ");
    if request.failure.iter().any(is_halt) {
        return format!("only if {conditions}");
    }
    // The effects come first, because a long line loses its middle.
    let mut text = if then.is_empty() { "nothing".to_owned() } else { then };
    if !conditions.is_empty() {
        text += &format!(" if {conditions}");
    }
    if !otherwise.is_empty() {
        text += &format!(", else {otherwise}");
    }
    text
}

/// Returns whether a key has the state of an index, or is an entry of a sorted one.
fn is_of_index(key: &[u8]) -> bool {
    indexes::is_bookkeeping(key) || terms::entry(key).is_some()
}

/// Returns whether an operation is the one by which an insert refuses its command.
fn is_halt(op: &RequestOp) -> bool {
    matches!(&op.request, Some(OpRequest::Range(read)) if read.revision == HALT_REVISION)
}

pub(super) fn refusal(cause: &KvError) -> String {
    match cause {
        KvError::FutureRevision { requested: HALT_REVISION, .. } => {
            "REFUSED: the name or a unique term is taken, or an index has changed".to_owned()
        }
        _ => format!("REFUSED: {cause}"),
    }
}

fn op(op: &RequestOp, options: &mut std::slice::Iter<'_, PutOptions>) -> String {
    let unless_hidden = |key: &Bytes, text: String| match is_of_index(key) {
        true => String::new(),
        false => text,
    };
    match &op.request {
        Some(OpRequest::Put(own)) => unless_hidden(&own.key, put(own, options.next())),
        Some(OpRequest::DeleteRange(own)) => match job_of(&own.key) {
            Some((jobs::PAYLOAD, job)) => format!("finish {job}"),
            Some(_) => String::new(),
            None => unless_hidden(&own.key, format!("delete {}", span(&own.span()))),
        },
        Some(OpRequest::Range(own)) => {
            unless_hidden(&own.key, format!("read {}", span(&own.span())))
        }
        Some(OpRequest::Txn(nested)) => format!("({})", branches(nested, options)),
        None => String::new(),
    }
}

fn put(request: &PutRequest, options: Option<&PutOptions>) -> String {
    let name = key(&request.key);
    if is_result_of_closure(&request.value) {
        return format!("keep {} in {name}", result(&request.value));
    }
    let mut text = match (options.and_then(|own| own.addition), queue_of_new_job(&request.key)) {
        (Some(addition), _) => format!("add {} to {name}", addition.delta),
        (_, Some((jobs::PAYLOAD, queue))) => format!("enqueue {} in {queue}", text(&request.value)),
        (_, Some(_)) => return String::new(),
        _ => format!("put {name}={}", value(&request.key, &request.value)),
    };
    if let Some(ttl_ms) = options.and_then(|own| own.ttl_ms) {
        text += &format!(" for {ttl_ms} ms");
    }
    if request.lease != 0 {
        text += &format!(" with lease {}", request.lease);
    }
    text
}

/// Returns the kind and the queue of a key that the store completes with the id of a new job.
fn queue_of_new_job(key: &[u8]) -> Option<(&'static str, String)> {
    [jobs::PAYLOAD, jobs::READY, jobs::LATER].into_iter().find_map(|kind| {
        let folder = key.strip_suffix(kind.as_bytes());
        Some((kind, queue(folder.or(jobs::split(key, kind).map(|(folder, _)| folder))?)))
    })
}

pub(super) fn condition(compare: &Compare) -> String {
    if let Some((jobs::TAKEN, _)) = job_of(&compare.key) {
        return "the claim holds".to_owned();
    }
    let name = span(&KeySpan::new(&compare.key, &compare.range_end));
    let sign = match compare.result() {
        CompareResult::Equal => "==",
        CompareResult::Greater => ">",
        CompareResult::Less => "<",
        CompareResult::NotEqual => "!=",
    };
    match &compare.target_union {
        Some(TargetUnion::Value(own)) => format!("{name} {sign} {}", value(&compare.key, own)),
        Some(TargetUnion::Version(number)) => format!("version({name}) {sign} {number}"),
        Some(TargetUnion::CreateRevision(number)) => format!("create({name}) {sign} {number}"),
        Some(TargetUnion::ModRevision(number)) => format!("mod({name}) {sign} {number}"),
        Some(TargetUnion::Lease(number)) => format!("lease({name}) {sign} {number}"),
        None => format!("{name} {sign} 0"),
    }
}

fn job_step(request: &JobRequest) -> String {
    let job = job(&request.folder, &request.id);
    match &request.step {
        Some(JobStep::Claim(ms)) => {
            format!("claim a job of {} for {ms} ms", queue(&request.folder))
        }
        Some(JobStep::Withdraw(())) => format!("withdraw a claim of {}", queue(&request.folder)),
        Some(JobStep::Extend(ms)) => format!("renew the claim of {job} for {ms} ms"),
        Some(JobStep::Retry(ms)) => format!("retry {job} in {ms} ms: {}", request.reason),
        Some(JobStep::Postpone(ms) | JobStep::Defer(ms) | JobStep::Sleep(ms)) => {
            format!("postpone {job} by {ms} ms")
        }
        Some(JobStep::Bury(reason)) => format!("give {job} up: {reason}"),
        Some(JobStep::Release(())) | None => format!("release {job}"),
    }
}

/// `conditions` are those of the request.
pub(super) fn response(response: &CommandResponse, conditions: &[String]) -> String {
    let mut failed = None;
    let txn = match response {
        CommandResponse::Extended(own) if own.is_repeated => {
            return "REPEATED: the kept result, without an effect".to_owned();
        }
        CommandResponse::Extended(own) => match (&own.refusal, &own.yielded) {
            (Some(cause), _) => return refusal(cause),
            (_, Some(_)) => return "REFUSED: it must wait for its turn".to_owned(),
            _ => {
                failed = own.failed_comparison.and_then(|index| conditions.get(index as usize));
                &own.txn
            }
        },
        CommandResponse::Txn(txn) => txn,
        other => return describe_response(other),
    };
    let mut text = match txn.succeeded {
        true => format!("revision {}", txn.header.revision),
        false => {
            let failed = failed.map_or("a condition", String::as_str);
            format!("REFUSED: {failed} fails at revision {}", txn.header.revision)
        }
    };
    for own in &txn.responses {
        if let Some(OpResponse::Range(found)) = &own.response
            && found.kvs.iter().any(|kv| !indexes::is_bookkeeping(&kv.key))
        {
            // A claim also returns what its worker needs to name and to resume the job.
            let is_claim = found.kvs.first().is_some_and(|kv| job_of(&kv.key).is_some());
            let shown = if is_claim { &found.kvs[..found.kvs.len().min(2)] } else { &found.kvs };
            text += &format!(", {}", pairs(shown, found.count));
        }
    }
    text
}

/// The digits at the start of the state of a job.
const ATTEMPTS_SIZE: usize = 6;

/// That of SHA-1.
const DIGEST_SIZE: usize = 20;

/// A report shortens its lines further, around what its message names.
const VALUE_LENGTH_MAX: usize = 1_000;
const BINARY_SIZE_MAX: usize = 16;
const PAIRS_MAX: usize = 8;
