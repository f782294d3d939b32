//! The purpose of each file in a data folder; see `docs/disk_format.md`.

use std::fs;
use std::path::Path;

use crate::failure::Failure;
use crate::report::{Field, Record};
use crate::source::Kind;

/// Lists the files below a folder with their sizes and purposes.
pub(super) fn explain(folder: &Path, kind: Kind) -> Result<Vec<Record>, Failure> {
    let mut files = Vec::new();
    list(folder, "", &mut files)?;
    files.sort();
    let known = if kind == Kind::MemberFolder { OF_QUORATE } else { OF_ETCD };
    let explain = |(name, size): (String, u64)| {
        let purpose = known.iter().find(|(pattern, _)| matches(pattern, &name));
        let purpose = purpose.map_or("unknown: no member writes such a file", |found| found.1);
        let record = Record::default().with("file", name).with_field("size", Field::Size(size));
        record.with("purpose", purpose)
    };
    Ok(files.into_iter().map(explain).collect())
}

pub(super) fn engine(folder: &Path) -> Result<Option<&'static str>, Failure> {
    let has_checkpoints = quorate_storage::checkpoint::has_checkpoints(&folder.join("state"))?;
    Ok(has_checkpoints.map(|has| if has { "checkpoint" } else { "rocksdb" }))
}

fn list(folder: &Path, prefix: &str, files: &mut Vec<(String, u64)>) -> Result<(), Failure> {
    let failed = |error| Failure::io("list", folder, &error);
    for entry in fs::read_dir(folder).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        // A foreign folder such as `lost+found` may be unreadable.
        let is_listed = entry.path().is_dir()
            && prefix.matches('/').count() < DEPTH_MAX
            && list(&entry.path(), &format!("{name}/"), files).is_ok();
        if !is_listed {
            files.push((name, entry.metadata().map_or(0, |metadata| metadata.len())));
        }
    }
    Ok(())
}

/// Returns whether `name` matches a pattern in which `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == name };
    let Some(name) = name.strip_prefix(start) else { return false };
    (0..=name.len()).filter_map(|skipped| name.get(skipped..)).any(|name| matches(rest, name))
}

/// Links to folders may form a cycle.
const DEPTH_MAX: usize = 3;

/// The first matching pattern counts.
const OF_QUORATE: &[(&str, &str)] = &[
    ("LOCK", "locked while a member uses the folder"),
    ("IDENTITY", "the member and cluster that the folder belongs to"),
    ("IDENTITY-COPY", "shows which bit of IDENTITY has flipped"),
    ("WATERMARK", "a log record that is known to be durable; detects a lost log"),
    ("UNFINISHED", "names an incomplete operation; no member opens the folder"),
    ("REGISTRATION", "the id under which the member registered for discovery"),
    ("ADVERTISED", "the peer address that was last configured"),
    ("PEERS", "the engine and the other members, for the case that the state is lost"),
    ("SCRUB", "when all files were last verified, and how far the next reading has come"),
    ("BACKUP", "the revision, time and size of the member's newest backup"),
    ("RESERVE", "reserved space, which is released when the disk is full"),
    ("fixtures/*", "a self-signed certificate or key of --auto-tls"),
    ("replica", "what a replica knows of its cluster, also without data"),
    ("replica.lock", "locked while a replica uses the folder"),
    ("CONTINUE", "the order to continue from this replica after a lost quorum"),
    ("aside-*/*", "former data that the cluster has, or that are damaged beyond repair"),
    ("kept-*/*", "former data that may have writes which the cluster lacks"),
    ("*.new", "the replacement of a file, which was interrupted; ignored"),
    ("log/*LOCK", "locked while the Raft log is open"),
    ("log/*.raftlog", "Raft log: entries and votes"),
    ("log/*.rewrite", "Raft log: records that were copied from old files"),
    ("log/*.raftlog.reserved", "an old file of the Raft log, kept for reuse"),
    ("state-new/*", "the state for another engine; repeat convert-engine"),
    ("state-old/*", "the state before a conversion; repeat convert-engine"),
    ("state-damaged/*", "a damaged state; removed when a good one has replaced it"),
    ("state/LOCK", "locked while the state is open"),
    ("state/CURRENT-GENERATION", "names the engine and the current files of the state"),
    ("state/checkpoint-*", "the whole state at one log entry"),
    ("state/restore-*", "a snapshot that was being installed; removed at the next start"),
    ("state/ingest/*", "changes that were being added to RocksDB"),
    ("state/generation-*/*.sst", "RocksDB: sorted rows of a table"),
    ("state/generation-*/MANIFEST-*", "RocksDB: the list of its table files"),
    ("state/generation-*/CURRENT", "RocksDB: names the current manifest"),
    ("state/generation-*/OPTIONS-*", "RocksDB: the options that it was opened with"),
    ("state/generation-*/IDENTITY", "RocksDB: the id of the database"),
    ("state/generation-*/LOCK", "RocksDB: locked while it is open"),
    ("state/generation-*/LOG*", "RocksDB: diagnostic messages"),
    ("state/generation-*/*.log", "RocksDB: its write-ahead log, unused beside the Raft log"),
    ("state/generation-*/*.dbtmp", "RocksDB: a file that was being written; ignored"),
];

const OF_ETCD: &[(&str, &str)] = &[
    ("*snap/db", "the database: keys, history, leases and users"),
    ("*snap/*.snap.db", "a database that was received from the leader"),
    ("*snap/*.snap", "the members and the v2 store at one log entry; not imported"),
    ("*wal/*.wal", "write-ahead log"),
    ("*wal/*.tmp", "reserved space for the next file of the log"),
    ("*.broken", "a damaged file that etcd has set aside"),
    ("fixtures/*", "a self-signed certificate or key of --auto-tls"),
];
