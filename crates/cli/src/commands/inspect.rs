//! The command `inspect`.

mod files;
mod log;
mod summary;

use std::ffi::OsStr;

use bytes::Bytes;
use quorate_kv_api::{KeyValue, RangeRequest, prefix_end};
use quorate_mvcc::{Reader, WatchQuery};

use crate::arguments::{Inspect, InspectSubject};
use crate::failure::Failure;
use crate::progress;
use crate::report::{Field, Output, Record};
use crate::source::{Kind, OpenSource, Scratch};
use crate::terminal::escaped;

pub(super) fn run(arguments: &Inspect, scratch: &Scratch, out: &mut Output) -> Result<(), Failure> {
    let kind = Kind::of(&arguments.source)?;
    let open = || OpenSource::new(&arguments.source, kind, scratch);
    let key = |text: &OsStr| parse_key(text, arguments.hex);
    let at = |revision: &Option<i64>, request| RangeRequest {
        revision: revision.unwrap_or(0),
        ..request
    };
    match &arguments.subject {
        None => summary::run(arguments, kind, open(), out),
        Some(InspectSubject::Keys { prefix, revision }) => {
            let request = at(revision, with_prefix(key(prefix.as_deref().unwrap_or_default())?));
            for_each_page(&open()?.content.reader(), request, |page| {
                let size = |kv: &KeyValue| attributes(kv).with("value_size", kv.value.len());
                page.iter().try_for_each(|kv| out.row(&size(kv)))
            })
        }
        Some(InspectSubject::Get { key: text, revision }) => {
            let request = at(revision, RangeRequest::key(key(text)?));
            get(&open()?.content.reader(), &request, out)
        }
        Some(InspectSubject::History { key: text, prefix }) => {
            let keys =
                if *prefix { with_prefix(key(text)?) } else { RangeRequest::key(key(text)?) };
            history(&open()?.content.reader(), &keys, out)
        }
        Some(InspectSubject::Log { from }) if kind == Kind::MemberFolder => {
            log::list(&open()?.content, *from, out)
        }
        Some(InspectSubject::Log { .. }) => {
            let failure = Failure::usage(format!("a {} has no log of Quorate", kind.name()));
            Err(failure.advice("`history --prefix ''` lists the changes of all keys."))
        }
        Some(InspectSubject::Hash { revision }) => hash(&open()?.content.reader(), *revision, out),
    }
}

/// Returns a request for the keys that start with `prefix`.
pub(super) fn with_prefix(prefix: Bytes) -> RangeRequest {
    let range_end = prefix_end(&prefix);
    let key = if prefix.is_empty() { Bytes::from_static(b"\0") } else { prefix };
    RangeRequest { key, range_end, ..RangeRequest::default() }
}

/// Reads a range of any size in little memory.
pub(super) fn for_each_page(
    reader: &Reader,
    mut request: RangeRequest,
    mut visit: impl FnMut(&[KeyValue]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    request.limit = PAGE_LEN;
    loop {
        let page = reader.range_part(&request)?.kvs;
        let Some(last) = page.last() else { return Ok(()) };
        request.key = [&last.key[..], b"\0"].concat().into();
        visit(&page)?;
    }
}

fn get(reader: &Reader, request: &RangeRequest, out: &mut Output) -> Result<(), Failure> {
    let Some(kv) = reader.range(request)?.kvs.pop() else {
        let failure = Failure::new(format!("there is no key \"{}\"", escaped(&request.key)));
        return Err(failure.advice("`history` shows deleted keys, and `keys` those that exist."));
    };
    out.value(&kv.value, &attributes(&kv).with_field("value", Field::Bytes(kv.value.clone())))
}

fn history(reader: &Reader, keys: &RangeRequest, out: &mut Output) -> Result<(), Failure> {
    let mut query = WatchQuery::new(keys.span(), reader.compact_revision().max(1));
    query.fragment_bytes = Some(4 << 20);
    while query.from.revision <= reader.revision() {
        let batch = reader.watch_part(&query)?;
        for event in batch.events {
            let change = if event.is_delete() { "delete" } else { "put" };
            let record = attributes(&event.kv).with("change", change);
            out.row(&record.with_field("value", Field::Bytes(event.kv.value)))?;
        }
        query.from = batch.next;
    }
    Ok(())
}

fn hash(reader: &Reader, revision: Option<i64>, out: &mut Output) -> Result<(), Failure> {
    let spinner = progress::spinner("hashing");
    let hash = reader.hash(revision.unwrap_or(0))?;
    drop(spinner);
    let record = Record::default().with("hash", hash.hash).with("revision", hash.revision);
    out.report(&record.with("compact_revision", hash.compact_revision))
}

pub(super) fn attributes(kv: &KeyValue) -> Record {
    Record::default()
        .with_field("key", Field::Bytes(kv.key.clone()))
        .with("create_revision", kv.create_revision)
        .with("mod_revision", kv.mod_revision)
        .with("version", kv.version)
        .with_id("lease", kv.lease as u64)
}

fn parse_key(text: &OsStr, is_hex: bool) -> Result<Bytes, Failure> {
    let bytes = text.as_encoded_bytes();
    if !is_hex {
        return Ok(Bytes::copy_from_slice(bytes));
    }
    let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
    let byte = |pair: &[u8]| Some(digit(pair.first()?)? << 4 | digit(pair.get(1)?)?);
    let key: Option<Bytes> = bytes.chunks(2).map(byte).collect();
    key.ok_or_else(|| Failure::usage("with --hex, a key has two hexadecimal digits for each byte"))
}

/// Each of these keys may have a value of megabytes.
const PAGE_LEN: i64 = 64;
