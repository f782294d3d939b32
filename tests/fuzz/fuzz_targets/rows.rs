//! Fuzzes corrupted tables: random rows are added to those of a small store, or replace them. Reads
//! may fail, but nothing may panic.
#![no_main]

use std::sync::Arc;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_fuzz::{engine, pieces};
use quorate_kv_api::{KeySpan, RangeRequest};
use quorate_mvcc::{Reader, Store, TABLES, WatchQuery};
use quorate_storage::{Engine, WriteBatch};

fuzz_target!(|input: &[u8]| {
    let engine = engine();
    let mut batch = WriteBatch::new();
    for row in pieces(input).chunks_exact(3) {
        let [table, key, value] = row else { continue };
        let table = usize::from(table.first().copied().unwrap_or(0)) % TABLES.len();
        let key = Bytes::copy_from_slice(key);
        let value = Bytes::copy_from_slice(value);
        batch.put(TABLES[table], key, value);
    }
    engine.write(&batch).expect("memory does not fail");
    if let Ok(store) = Store::open(Arc::new(engine)) {
        read(&store.reader());
        let collector = store.garbage_collector();
        while matches!(collector.step(10), Ok(true)) {}
        read(&store.reader());
    }
});

fn read(reader: &Reader) {
    for revision in [0, 3, 4, reader.revision()] {
        let all = RangeRequest { range_end: "\0".into(), revision, ..RangeRequest::key("\0") };
        let _ = reader.range(&all);
        let _ = reader.hash(revision);
        let mut query = WatchQuery::new(KeySpan::From("\0".into()), revision);
        for _ in 0..100 {
            let Ok(batch) = reader.watch_now(&query) else { break };
            if batch.next == query.from {
                break;
            }
            query.from = batch.next;
        }
    }
    if let Ok(mut snapshot) = reader.snapshot() {
        while let Ok(Some(_)) = snapshot.next_block() {}
    }
}
