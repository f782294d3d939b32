//! Code that the fuzz targets share.

use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::{
    Command, CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest,
};
use quorate_mvcc::{Store, TABLES};
use quorate_storage::memory::MemoryEngine;
use quorate_storage::{Direction, Engine, KeyRange};
use quorate_types::{
    CommandId, CommittedEntry, LogIndex, LogPosition, LoggedCommand, MemberId, Term,
};

/// Splits an input into pieces, each preceded by its length as two bytes. The last one may be
/// shorter than its length says.
pub fn pieces(mut input: &[u8]) -> Vec<&[u8]> {
    let mut pieces = Vec::new();
    while let Some((size, rest)) = input.split_first_chunk::<2>() {
        let size = usize::from(u16::from_be_bytes(*size)).min(rest.len());
        let (piece, rest) = rest.split_at(size);
        pieces.push(piece);
        input = rest;
    }
    pieces
}

/// Returns the input that [`pieces`] splits into these.
pub fn join<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut input = Vec::new();
    for piece in pieces {
        let size = u16::try_from(piece.len()).expect("pieces are small");
        input.extend_from_slice(&size.to_be_bytes());
        input.extend_from_slice(piece);
    }
    input
}

/// Returns an engine with a small store: several keys, one of them old and one with a lease, and a
/// compaction.
pub fn engine() -> MemoryEngine {
    let engine = MemoryEngine::new(TABLES);
    let mut store = open(&engine);
    let leased = PutRequest { lease: 7, ..PutRequest::new("b", "2") };
    let commands: [Command; 6] = [
        LeaseGrantRequest { id: 7, ttl: 60 }.into(),
        PutRequest::new("a", "1").into(),
        leased.into(),
        PutRequest::new("a", "3").into(),
        DeleteRangeRequest::key("b").into(),
        CompactionRequest { revision: 3, ..CompactionRequest::default() }.into(),
    ];
    let entries: Vec<CommittedEntry> = (1..)
        .zip(commands)
        .map(|(sequence, command)| {
            let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence };
            let payload = command.to_payload();
            let position = LogPosition::new(Term::new(1), LogIndex::new(sequence));
            CommittedEntry {
                position,
                commands: vec![LoggedCommand { id, floor: 1, payload }],
                membership: None,
            }
        })
        .collect();
    store.apply_entries(&entries, &mut Vec::new()).expect("memory does not fail");
    engine
}

/// Opens the store in the engine.
pub fn open(engine: &MemoryEngine) -> Store {
    Store::open(Arc::new(engine.clone())).expect("the engine holds a store")
}

/// Returns every row of every table.
pub fn dump(engine: &MemoryEngine) -> Vec<(&'static str, Bytes, Bytes)> {
    let view = engine.view().expect("a memory engine has views");
    let mut rows = Vec::new();
    for table in TABLES {
        for row in view.scan(*table, &KeyRange::all(), Direction::Forward) {
            let (key, value) = row.expect("memory can be read");
            rows.push((table.0, key, value));
        }
    }
    rows
}
