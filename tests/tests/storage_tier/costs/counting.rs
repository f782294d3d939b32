//! An engine that counts the rows that pass through it.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use quorate_storage::{
    ContentBound, Counted, Direction, Engine, KeyRange, Restore, Scan, StorageError, Table, View,
    WriteBatch, skipped_rows,
};

/// The work of the engine for one call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    /// Rows that were returned or counted, and one for each lookup and seek.
    pub(super) read: u64,
    /// Deleted rows that the write buffer or RocksDB has stepped over.
    pub(super) skipped: u64,
    pub(super) written: u64,
}

thread_local! {
    static READ: Cell<u64> = const { Cell::new(0) };
    static WRITTEN: Cell<u64> = const { Cell::new(0) };
}

/// Returns the result and the cost of a call that works on this thread.
pub(super) fn measure<T>(call: impl FnOnce() -> T) -> (T, Cost) {
    let skipped_before = skipped_rows();
    READ.set(0);
    WRITTEN.set(0);
    let result = call();
    let skipped = skipped_rows() - skipped_before;
    (result, Cost { read: READ.get(), skipped, written: WRITTEN.get() })
}

fn note_read(rows: usize) {
    READ.set(READ.get() + rows as u64);
}

pub(super) struct CountingEngine(pub(super) Arc<dyn Engine>);

impl Engine for CountingEngine {
    fn write(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        WRITTEN.set(WRITTEN.get() + batch.ops().len() as u64);
        self.0.write(batch)
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        note_read(1);
        self.0.get(table, key)
    }

    fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        Ok(Arc::new(CountingView(self.0.view()?)))
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.0.flush()
    }

    fn restore(&self) -> Result<Box<dyn Restore>, StorageError> {
        self.0.restore()
    }

    fn size_bytes(&self) -> u64 {
        self.0.size_bytes()
    }

    fn memory_bytes(&self) -> u64 {
        self.0.memory_bytes()
    }

    fn is_reclaiming(&self) -> bool {
        self.0.is_reclaiming()
    }
}

struct CountingView(Arc<dyn View>);

impl View for CountingView {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        note_read(1);
        self.0.get(table, key)
    }

    fn scan(&self, table: Table, range: &KeyRange, direction: Direction) -> Scan<'_> {
        note_read(1);
        Box::new(self.0.scan(table, range, direction).inspect(|_| note_read(1)))
    }

    fn count(&self, table: Table, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        self.0.count(table, range, max).inspect(|counted| note_read(1 + counted.count))
    }

    fn content_bound(&self) -> Result<ContentBound, StorageError> {
        self.0.content_bound()
    }
}
