//! A store on a real engine, and a list of its changes that says what is right.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::{
    COMMANDS_VERSION, Command, CommandResponse, CompactionRequest, DeleteRangeRequest, KeySpan,
    Member, MembersFoundRequest, PutRequest, RangeRequest, RangeResponse, TxnRequest, prefix_end,
};
use quorate_mvcc::{FILTERED_TABLES, ReadLimits, Store, TABLES};
use quorate_storage::Engine;
use quorate_storage::buffer::{BufferOptions, BufferedEngine};
use quorate_storage::checkpoint::{CheckpointEngine, CheckpointOptions};
use quorate_storage::rocks::{RocksEngine, RocksOptions};
use quorate_types::{
    ByteSize, CommandId, CommittedEntry, LogIndex, LogPosition, LoggedCommand, MemberId, Term,
};
use tempfile::TempDir;

use super::counting::CountingEngine;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    RocksDb,
    Checkpoint,
}

pub(super) const KINDS: [Kind; 2] = [Kind::RocksDb, Kind::Checkpoint];

/// The number of keys in a cached count. It is small, so that few keys stand for many.
pub(super) const COUNTED_KEYS: usize = 64;

pub(super) struct Subject {
    pub(super) store: Store,
    /// The revision of each change of each key, and whether it is a put.
    versions: BTreeMap<Bytes, Vec<(i64, bool)>>,
    /// The revision of each change, in order.
    revisions: Vec<i64>,
    applied: u64,
    kind: Kind,
    folder: TempDir,
}

pub(super) fn key(prefix: &str, number: u64) -> Bytes {
    format!("{prefix}{number:05}").into()
}

pub(super) fn prefix(prefix: &'static str) -> RangeRequest {
    RangeRequest { range_end: prefix_end(prefix.as_bytes()), ..RangeRequest::key(prefix) }
}

fn open(kind: Kind, path: &Path) -> Store {
    let engine: Arc<dyn Engine> = if kind == Kind::RocksDb {
        let below = RocksEngine::open(path, TABLES, RocksOptions::default());
        let below = Arc::new(below.expect("the folder is intact"));
        let options = BufferOptions { spills_in_background: false, ..BufferOptions::default() };
        let buffered = BufferedEngine::new(below, TABLES, options).expect("RocksDB has views");
        Arc::new(buffered.with_filter(FILTERED_TABLES, RocksOptions::default().block_cache_size))
    } else {
        let engine = CheckpointEngine::open(path, TABLES, CheckpointOptions::default());
        Arc::new(engine.expect("the folder is intact"))
    };
    let limits = ReadLimits { counted_keys: COUNTED_KEYS, ..ReadLimits::default() };
    let store = Store::open(Arc::new(CountingEngine(engine))).expect("the engine is intact");
    // Watches have to read the engine.
    store.with_read_limits(limits).with_recent_events_size(ByteSize::new(0))
}

impl Subject {
    pub(super) fn new(kind: Kind) -> Self {
        let folder = tempfile::tempdir().expect("there is a temporary folder");
        let store = open(kind, folder.path());
        let versions = BTreeMap::new();
        let mut subject = Self { store, versions, revisions: Vec::new(), applied: 0, kind, folder };
        let members = vec![Member { id: 1, name: "a".into(), ..Member::default() }];
        subject.apply(MembersFoundRequest { members, version: COMMANDS_VERSION });
        subject
    }

    pub(super) fn restarted(self) -> Self {
        self.flush();
        drop(self.store);
        Self { store: open(self.kind, self.folder.path()), ..self }
    }

    pub(super) fn apply(&mut self, command: impl Into<Command>) -> CommandResponse {
        self.applied += 1;
        let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence: self.applied };
        let payload = command.into().to_payload();
        let commands = vec![LoggedCommand { id, floor: self.applied, payload }];
        let position = LogPosition::new(Term::new(1), LogIndex::new(self.applied));
        let entry = CommittedEntry { position, commands, membership: None };
        let mut outcomes = Vec::new();
        self.store.apply_entries(&[entry], &mut outcomes).expect("the disk works");
        outcomes.pop().expect("the command is new").result.expect("the command is valid")
    }

    pub(super) fn revision(&self) -> i64 {
        self.store.reader().revision()
    }

    /// Puts keys in transactions of a hundred. Each value differs from all before.
    pub(super) fn put(&mut self, keys: impl Iterator<Item = Bytes>) {
        for keys in keys.collect::<Vec<_>>().chunks(100) {
            let value = Bytes::from(format!("{:032}", self.applied));
            let put = |key: &Bytes| PutRequest::new(key.clone(), value.clone()).into();
            let success = keys.iter().map(put).collect();
            self.apply(TxnRequest { success, ..TxnRequest::default() });
            keys.iter().for_each(|key| self.note(key.clone(), true));
        }
    }

    pub(super) fn delete(&mut self, start: Bytes, end: Bytes) {
        let span = KeySpan::new(&start, &end);
        let deleted = self.keys_at(&span, self.revision());
        self.apply(DeleteRangeRequest { range_end: end, ..DeleteRangeRequest::key(start) });
        deleted.into_iter().for_each(|(key, _)| self.note(key, false));
    }

    fn note(&mut self, key: Bytes, is_put: bool) {
        let revision = self.revision();
        self.versions.entry(key).or_default().push((revision, is_put));
        self.revisions.push(revision);
    }

    pub(super) fn compact(&mut self, revision: i64) {
        self.apply(CompactionRequest { revision, physical: false });
    }

    pub(super) fn collect_garbage(&self) {
        while self.store.garbage_collector().step(1_000).expect("the disk works") {}
    }

    pub(super) fn flush(&self) {
        self.store.engine().flush().expect("the disk works");
    }

    /// Reads a range in steps, as a member does. A part does not count the keys beyond its limit.
    pub(super) fn range(&self, request: &RangeRequest, is_part: bool) -> RangeResponse {
        let reading = self.store.reader().ranging(request, is_part);
        let mut reading = reading.expect("the revision is readable");
        loop {
            if let Some(response) = reading.step(2_000).expect("the disk works") {
                return response;
            }
        }
    }

    /// Returns the changes of each key of a span.
    fn versions_of(&self, span: &KeySpan) -> impl Iterator<Item = (&Bytes, &Vec<(i64, bool)>)> {
        let (KeySpan::Key(start) | KeySpan::From(start) | KeySpan::Range { start, .. }) = span;
        self.versions.range(start.clone()..).take_while(|(key, _)| span.contains(key))
    }

    /// Returns the keys at a revision, each with the revision of its put.
    pub(super) fn keys_at(&self, span: &KeySpan, at: i64) -> Vec<(Bytes, i64)> {
        let found = self.versions_of(span).filter_map(|(key, versions)| {
            let (revision, is_put) = versions.iter().rfind(|(revision, _)| *revision <= at)?;
            is_put.then(|| (key.clone(), *revision))
        });
        found.collect()
    }

    /// Returns the number of changes of all keys after `after` up to `last`.
    pub(super) fn changes(&self, after: i64, last: i64) -> u64 {
        let end_of = |last| self.revisions.partition_point(|revision| *revision <= last);
        (end_of(last) - end_of(after)) as u64
    }

    /// Returns the number of changes of a span after `after`.
    pub(super) fn changes_of(&self, span: &KeySpan, after: i64) -> u64 {
        let all = self.versions_of(span).flat_map(|(_, versions)| versions);
        all.filter(|(revision, _)| *revision > after).count() as u64
    }
}
