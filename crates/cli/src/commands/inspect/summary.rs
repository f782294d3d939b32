//! The overview of a source: identity, revisions, members, leases, users, sizes and files.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate::backup::BackupInfo;
use quorate_kv_api::{AlarmMember, Member, Stored, StoredAuth};
use quorate_mvcc::{Exporter, TABLES};
use quorate_storage::{KeyRange, View};
use serde_json::Value;

use super::files;
use crate::arguments::Inspect;
use crate::commands::backups::made_at;
use crate::failure::Failure;
use crate::progress;
use crate::report::{Field, Output, Record};
use crate::source::{Kind, OpenSource};

/// A number of rows and their size in bytes.
#[derive(Clone, Copy, Default)]
struct TableUsage {
    rows: u64,
    size: u64,
}

/// Reports the files of a folder even if its content cannot be read.
pub(super) fn run(
    arguments: &Inspect,
    kind: Kind,
    opened: Result<OpenSource, Failure>,
    out: &mut Output,
) -> Result<(), Failure> {
    let mut record = Record::default().with("kind", kind.name());
    let mut result = Ok(());
    match opened.and_then(|opened| content(&opened, kind, arguments)) {
        Ok(content) => record = record.with_all(content),
        Err(failure) if arguments.source.is_dir() => result = Err(failure),
        Err(failure) => return Err(failure),
    }
    if arguments.source.is_dir() {
        record = record.with_field("files", Field::Table(files::explain(&arguments.source, kind)?));
    }
    out.report(&record)?;
    result
}

fn content(opened: &OpenSource, kind: Kind, arguments: &Inspect) -> Result<Record, Failure> {
    let _spinner = progress::spinner("counting");
    let reader = opened.content.reader();
    let mut exporter = reader.exporter()?;
    let cluster = Some(opened.content.cluster_id()).filter(|id| *id != BackupInfo::UNKNOWN_CLUSTER);
    let mut record = Record::default().with_id("cluster", cluster.map_or(0, |id| id.get()));
    if kind == Kind::MemberFolder {
        let (name, id) = opened.content.member();
        let log = opened.content.log_state();
        record = record
            .with_id("member", id.get())
            .with("name", name)
            .with("engine", files::engine(&arguments.source)?)
            .with("log_first", log.start.index.get() + 1)
            .with("log_last", log.last.get());
    }
    if let Some(info) = &opened.backup {
        record = record.with("made_at", made_at(info));
    }
    if let Kind::MemberFolder | Kind::Backup = kind {
        record = record
            .with("applied_term", reader.applied().term.get())
            .with("applied_index", reader.applied().index.get())
            .with("state_format", exporter.format()?)
            .with("cluster_version", reader.members().version());
    }
    let members = match &opened.etcd_members[..] {
        [] => reader.members().list().map(member).collect(),
        members => members.iter().map(etcd_member).collect(),
    };
    Ok(record
        .with("revision", reader.revision())
        .with("compact_revision", reader.compact_revision())
        .with_field("members", Field::Table(members))
        .with_field("alarms", Field::Table(reader.alarms().iter().map(alarm).collect()))
        .with_all(leases(&mut exporter)?)
        .with_all(users(&exporter.auth()?))
        .with_all(sizes(&*opened.content.view()?, arguments.depth)?))
}

fn member(member: &Member) -> Record {
    Record::default()
        .with_id("id", member.id)
        .with("name", &*member.name)
        .with("learner", member.is_learner)
        .with("peer_urls", member.peer_urls.clone())
        .with("client_urls", member.client_urls.clone())
}

fn etcd_member(description: &Bytes) -> Record {
    let json: Value = serde_json::from_slice(description).unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let texts = |name: &str| json[name].as_array().into_iter().flatten().map(text).collect();
    member(&Member {
        id: json["id"].as_u64().unwrap_or(0),
        name: text(&json["name"]),
        is_learner: json["isLearner"] == true,
        peer_urls: texts("peerURLs"),
        client_urls: texts("clientURLs"),
        ..Member::default()
    })
}

fn alarm(alarm: &AlarmMember) -> Record {
    let kind = format!("{:?}", alarm.alarm()).to_uppercase();
    Record::default().with_id("member", alarm.member_id).with("alarm", kind)
}

fn leases(exporter: &mut Exporter) -> Result<Record, Failure> {
    let mut count = 0_u64;
    let mut shown = Vec::new();
    exporter.restart(false);
    while let Some(records) = exporter.step()? {
        for record in records {
            let Stored::Lease(lease) = record else { continue };
            count += 1;
            if shown.len() < SHOWN_MAX {
                let remaining = Some(lease.remaining_ttl).filter(|seconds| *seconds > 0);
                let record =
                    Record::default().with_id("id", lease.id as u64).with("ttl", lease.ttl);
                shown.push(record.with("remaining_at_checkpoint", remaining));
            }
        }
    }
    Ok(Record::default().with("lease_count", count).with_field("first_leases", Field::Table(shown)))
}

fn users(auth: &StoredAuth) -> Record {
    let named = |name: &str| Record::default().with("name", name);
    let users = auth.users.iter().map(|user| {
        named(&user.name)
            .with("password", !user.options.no_password)
            .with("roles", user.roles.clone())
    });
    let roles = auth.roles.iter().map(|role| {
        let permissions: Vec<String> = role.permissions.iter().map(ToString::to_string).collect();
        named(&role.name).with("permissions", permissions)
    });
    Record::default()
        .with("authentication", auth.is_enabled)
        .with_field("users", Field::Table(users.collect()))
        .with_field("roles", Field::Table(roles.collect()))
}

/// Counts the rows of each table, and the current keys by prefix. Sizes are before compression.
fn sizes(view: &dyn View, depth: usize) -> Result<Record, Failure> {
    let mut tables = Vec::new();
    let mut prefixes: BTreeMap<Vec<u8>, TableUsage> = BTreeMap::new();
    let mut keys = 0;
    for table in TABLES {
        let mut total = TableUsage::default();
        for row in view.bulk_scan(*table, &KeyRange::all()) {
            let (key, record) = row?;
            total.add(key.len() + record.len());
            if table.0 == "live" {
                keys += 1;
                if prefixes.len() == PREFIXES_MAX {
                    // Keys are sorted, so the prefixes of earlier ones have mostly stopped growing.
                    let current = prefixes.split_off(prefix(&key, depth));
                    prefixes = largest(prefixes).into_iter().chain(current).collect();
                }
                let usage = prefixes.entry(prefix(&key, depth).to_vec()).or_default();
                usage.add(key.len() + record.len());
            }
        }
        tables.push(total.after(Record::default().with("table", table.0), "rows"));
    }
    let prefixes = largest(prefixes).into_iter().map(|(prefix, usage)| {
        usage.after(Record::default().with_field("prefix", Field::Bytes(prefix.into())), "keys")
    });
    Ok(Record::default()
        .with("key_count", keys)
        .with_field("tables", Field::Table(tables))
        .with_field("largest_prefixes", Field::Table(prefixes.collect())))
}

impl TableUsage {
    fn add(&mut self, size: usize) {
        self.rows += 1;
        self.size += size as u64;
    }

    fn after(self, record: Record, rows: &'static str) -> Record {
        record.with(rows, self.rows).with_field("size", Field::Size(self.size))
    }
}

fn largest(prefixes: BTreeMap<Vec<u8>, TableUsage>) -> Vec<(Vec<u8>, TableUsage)> {
    let mut prefixes: Vec<_> = prefixes.into_iter().collect();
    prefixes.sort_by_key(|(_, usage)| std::cmp::Reverse(usage.size));
    prefixes.truncate(SHOWN_MAX);
    prefixes
}

/// Returns a key up to its slash number `depth`, or its last one. A leading slash does not count.
fn prefix(key: &[u8], depth: usize) -> &[u8] {
    let bytes = key.iter().enumerate().take(PREFIX_SIZE_MAX).skip(1);
    let slashes = bytes.filter(|(_, byte)| **byte == b'/');
    &key[..slashes.take(depth).last().map_or(0, |(index, _)| index + 1)]
}

/// The number of leases, and of prefixes, that are listed.
const SHOWN_MAX: usize = 20;

/// These limit the memory if each key has a prefix of its own.
const PREFIXES_MAX: usize = 50_000;
const PREFIX_SIZE_MAX: usize = 256;
