//! `delete` in a running cluster. A deletion of a prefix first shows its plan.

use bytes::Bytes;
use quorate::{Client, Range};

use super::{key_of, no_key, write_failure};
use crate::arguments::data::Delete;
use crate::failure::Failure;
use crate::report::{Field, Output, Record};

/// The keys that are equal up to the first slash after the prefix.
#[derive(Default)]
struct KeyGroup {
    start: Bytes,
    count: u64,
    size: u64,
}

pub(in crate::commands) fn delete(arguments: &Delete, out: &mut Output) -> Result<(), Failure> {
    let key = key_of(&arguments.name)?;
    let client = arguments.cluster.connect()?;
    let deletion = match (arguments.prefix, arguments.yes) {
        (true, false) => return plan(&client, &key, out),
        (true, true) => client.delete_prefix(key.clone()),
        (false, _) => client.delete(key.clone()),
    };
    let response = deletion.wait().map_err(write_failure)?;
    if response.deleted == 0 && !arguments.prefix {
        return Err(no_key(&key).advice("With --prefix, it is the start of keys."));
    }
    let record = Record::default().with("done", true).with("deleted", response.deleted);
    out.report(&record.with("revision", response.header.revision))
}

fn plan(client: &Client, prefix: &Bytes, out: &mut Output) -> Result<(), Failure> {
    let mut all = KeyGroup::default();
    let mut current = KeyGroup::default();
    let mut largest = Vec::new();
    for kv in client.scan(Range::prefix(prefix.clone())) {
        let kv = kv?;
        let slash = kv.key[prefix.len()..].iter().position(|byte| *byte == b'/');
        let start = &kv.key[..slash.map_or(kv.key.len(), |slash| prefix.len() + slash + 1)];
        if current.start != start {
            let next = KeyGroup { start: Bytes::copy_from_slice(start), ..KeyGroup::default() };
            keep_if_large(&mut largest, std::mem::replace(&mut current, next));
        }
        for group in [&mut all, &mut current] {
            group.count += 1;
            group.size += (kv.key.len() + kv.value.len()) as u64;
        }
    }
    keep_if_large(&mut largest, current);
    let rows = largest.into_iter().map(|group| {
        let record = Record::default().with_field("start", Field::Bytes(group.start));
        record.with("keys", group.count).with_field("size", Field::Size(group.size))
    });
    let record = Record::default()
        .with("done", false)
        .with("keys", all.count)
        .with_field("size", Field::Size(all.size))
        .with_field("largest", Field::Table(rows.collect()));
    out.say(&format!("{}\nNothing was changed. To do it, add --yes.", record.to_text()), &record)
}

/// Keeps the groups with the most bytes, the largest first.
fn keep_if_large(largest: &mut Vec<KeyGroup>, group: KeyGroup) {
    if group.count > 0 {
        largest.insert(largest.partition_point(|other| other.size >= group.size), group);
        largest.truncate(GROUPS_MAX);
    }
}

const GROUPS_MAX: usize = 10;
