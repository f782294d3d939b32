//! `get`, `put`, `list` and `watch` in a running cluster.

pub(super) mod deleting;
pub(super) mod internal;

use std::ffi::OsStr;
use std::io::Read as _;

use bytes::Bytes;
use quorate::history::At;
use quorate::{ByteSize, Client, Error, Range, mod_revision};

use self::internal::KeyFilter;
use super::inspect::attributes;
use crate::arguments::data::{Get, KeyChoice, List, Put, Watch};
use crate::failure::Failure;
use crate::report::{Field, Output, Record};
use crate::terminal::escaped;

pub(super) fn get(arguments: &Get, out: &mut Output) -> Result<(), Failure> {
    let key = key_of(&arguments.name)?;
    let client = arguments.cluster.connect()?;
    let (range, _) = as_of(&client, Range::key(key.clone()), arguments.at)?;
    let kv = client.get(range).wait()?.ok_or_else(|| no_key(&key))?;
    out.value(&kv.value, &attributes(&kv).with_field("value", Field::Bytes(kv.value.clone())))
}

pub(super) fn put(arguments: &Put, out: &mut Output) -> Result<(), Failure> {
    let key = key_of(&arguments.name)?;
    let value = if arguments.value == "-" { standard_input()? } else { bytes_of(&arguments.value) };
    let client = arguments.cluster.connect()?;
    let put = match arguments.permanent {
        true => quorate::put(key.clone(), value).into(),
        false => quorate::put_keeping_expiry(key.clone(), value),
    };
    let is_unchanged = arguments.if_revision.map(|it| mod_revision(key.clone()).equals(it));
    let txn = client.txn().when_all(is_unchanged).then(put);
    let response = txn.commit().wait().map_err(write_failure)?;
    if !response.succeeded {
        let failure = Failure::new("the key has another revision, so nothing was stored");
        return Err(failure.advice("`quorate get --json` shows it as mod_revision."));
    }
    let revision = response.header.revision;
    // The value is stored, also if the user may not read it.
    let expiry = client.describe_expiry(key).wait().unwrap_or(None);
    let mut text = format!("stored in revision {revision}");
    if let Some(expiry) = &expiry {
        text += &format!("; its {expiry} goes on, which --permanent would end");
    }
    out.say(&text, &Record::default().with("revision", revision).with("kept_expiry", expiry))
}

pub(super) fn list(arguments: &List, out: &mut Output) -> Result<(), Failure> {
    let client = arguments.cluster.connect()?;
    let (range, revision) = chosen_range(&client, &arguments.keys)?;
    let mut filter = KeyFilter::new(arguments.keys.internal);
    for kv in client.scan(range) {
        let kv = kv?;
        if Some(filter.shown()) == arguments.limit {
            break;
        }
        if filter.shows(&kv, &|key| exists(&client, key, revision))? {
            let record = Record::default()
                .with_field("key", Field::Bytes(kv.key))
                .with("mod_revision", kv.mod_revision)
                .with_field("size", Field::Size(kv.value.len() as u64));
            out.row(&record.with_field("value", Field::Excerpt(kv.value)))?;
        }
    }
    out.remark(&filter.summary(revision))
}

pub(super) fn watch(arguments: &Watch, out: &mut Output) -> Result<(), Failure> {
    let client = arguments.subject.cluster.connect()?;
    let prefix = arguments.subject.prefix.as_deref().unwrap_or_default();
    let keys = match arguments.subject.exact {
        true => quorate::Watch::key(key_of(prefix)?),
        false => quorate::Watch::prefix(bytes_of(prefix)),
    };
    let revision = client.revision_at(arguments.after.unwrap_or(At::Now)).wait()?;
    let watcher = client.watch(keys.from_revision(revision + 1).fragmented(PART_SIZE)).wait()?;
    out.remark(&format!("watching the changes after revision {revision}"))?;
    for response in watcher {
        for event in response?.events {
            let record = Record::default()
                .with("revision", event.kv.mod_revision)
                .with("change", if event.is_delete() { "delete" } else { "put" })
                .with_field("key", Field::Bytes(event.kv.key));
            out.row(&record.with_field("value", Field::Excerpt(event.kv.value)))?;
        }
        out.flush()?;
    }
    Ok(())
}

/// Returns the chosen keys, and the revision at which they are read.
pub(super) fn chosen_range(client: &Client, keys: &KeyChoice) -> Result<(Range, i64), Failure> {
    as_of(client, Range::prefix(bytes_of(keys.prefix.as_deref().unwrap_or_default())), keys.at)
}

/// Returns whether a key exists at a revision. One that the user may not read does not.
pub(super) fn exists(client: &Client, key: Bytes, revision: i64) -> Result<bool, Failure> {
    match client.range(Range::key(key).revision(revision).count_only()).wait() {
        Err(error) if error.is_permission_denied() => Ok(false),
        found => Ok(found?.count > 0),
    }
}

fn as_of(client: &Client, range: Range, at: Option<At>) -> Result<(Range, i64), Failure> {
    let revision = client.revision_at(at.unwrap_or(At::Now)).wait()?;
    Ok((range.revision(revision), revision))
}

pub(super) fn bytes_of(text: &OsStr) -> Bytes {
    Bytes::copy_from_slice(text.as_encoded_bytes())
}

/// An unset variable in a script must not select a key, or all of them.
fn key_of(text: &OsStr) -> Result<Bytes, Failure> {
    if text.is_empty() { Err(Failure::usage("the key is empty")) } else { Ok(bytes_of(text)) }
}

fn no_key(key: &[u8]) -> Failure {
    let failure = Failure::new(format!("there is no key \"{}\"", escaped(key)));
    failure.advice("`quorate list` shows the keys, and `quorate history` when one was deleted.")
}

/// Converts the error of a request that changes something.
pub(super) fn write_failure(error: Error) -> Failure {
    match error.is_outcome_unknown() {
        true => Failure::from(error).advice("It may have been done; `quorate history` shows it."),
        false => error.into(),
    }
}

fn standard_input() -> Result<Bytes, Failure> {
    let mut value = Vec::new();
    let read = std::io::stdin().take(VALUE_SIZE_MAX.bytes() + 1).read_to_end(&mut value);
    read.map_err(|error| Failure::io("read", "standard input".as_ref(), &error))?;
    // The command before it in a script may have failed.
    if value.is_empty() {
        let failure = Failure::new("standard input is empty, so nothing was stored");
        return Err(failure.advice("For an empty value, give '' in place of the dash."));
    }
    if value.len() as u64 > VALUE_SIZE_MAX.bytes() {
        return Err(Failure::new(format!("the value has more than {VALUE_SIZE_MAX}")));
    }
    Ok(value.into())
}

/// No cluster takes more. Most have a far lower limit, which their refusal names.
const VALUE_SIZE_MAX: ByteSize = ByteSize::mib(32);

/// One revision may delete millions of keys.
const PART_SIZE: ByteSize = ByteSize::mib(1);
