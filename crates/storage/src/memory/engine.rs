//! The memory engine and its views.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::RwLock;

use super::fault::{FaultPoint, FaultSwitch};
use crate::btree::Content;
use crate::latch::FailureLatch;
use crate::{
    ContentBound, Counted, Direction, Engine, KeyRange, Restore, Scan, StorageError, Table, View,
    WriteBatch,
};

/// An [`Engine`] in memory. It is a handle: clones share one content.
///
/// [`MemoryEngine::crash`] discards what was written but not flushed. Using a table that the engine
/// was not created with is a bug of the caller and panics, except in [`Restore::put`].
#[derive(Clone, Debug)]
pub struct MemoryEngine {
    shared: Arc<EngineDisk>,
}

#[derive(Debug)]
struct EngineDisk {
    tables: Vec<Table>,
    current: RwLock<MemoryState>,
    /// How often the engine crashed or was reopened; identifies views and restores that began
    /// before that. Changes only while `current` is locked for writing.
    incarnation: AtomicU64,
    latch: FailureLatch,
    faults: FaultSwitch,
    /// Whether it stands for an engine whose memory can run out.
    is_scarce: AtomicBool,
    /// The largest size of such an engine after a write or a restore.
    size_max: AtomicU64,
    /// See [`Engine::take_size_peak`].
    size_peak: AtomicU64,
}

#[derive(Clone, Debug)]
struct MemoryState {
    content: Content,
    /// The content that survives a crash.
    flushed: Content,
    /// The batches that lead from `flushed` to `content`.
    unflushed: Vec<WriteBatch>,
}

impl MemoryState {
    fn durable(content: Content) -> Self {
        Self { flushed: content.clone(), content, unflushed: Vec::new() }
    }
}

impl EngineDisk {
    fn incarnation(&self) -> u64 {
        self.incarnation.load(Ordering::Acquire)
    }

    fn size_of(&self, content: &Content) -> u64 {
        let rows = content.bound();
        let overhead = if self.is_scarce.load(Ordering::Relaxed) { ROW_OVERHEAD } else { 0 };
        rows.bytes + rows.records * overhead
    }

    fn note_size(&self, content: &Content) {
        if self.is_scarce.load(Ordering::Relaxed) {
            let size = self.size_of(content);
            self.size_max.fetch_max(size, Ordering::Relaxed);
            self.size_peak.fetch_max(size, Ordering::Relaxed);
        }
    }

    /// Refuses an `action` of a view or a restore that began before a crash.
    fn check_incarnation(
        &self,
        incarnation: u64,
        action: &'static str,
    ) -> Result<(), StorageError> {
        if self.incarnation() == incarnation {
            return Ok(());
        }
        let source = io::Error::other("it began before a crash");
        let cause = Arc::new(StorageError::io(action, ENGINE_PATH, source));
        Err(StorageError::Stopped { cause })
    }
}

impl MemoryEngine {
    /// Creates an empty engine with these tables.
    pub fn new(tables: &[Table]) -> Self {
        let shared = EngineDisk {
            tables: tables.to_vec(),
            current: RwLock::new(MemoryState::durable(Content::new(tables))),
            incarnation: AtomicU64::new(0),
            latch: FailureLatch::default(),
            faults: FaultSwitch::default(),
            is_scarce: AtomicBool::new(false),
            size_max: AtomicU64::new(0),
            size_peak: AtomicU64::new(0),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Returns an independent engine with the same content. Applications must not use it.
    pub fn fork(&self) -> Self {
        let copy = Self::new(&self.shared.tables);
        *copy.shared.current.write() = self.shared.current.read().clone();
        copy
    }

    /// Makes the engine count its rows as the checkpoint engine does, whose memory can run out. A
    /// fork does not inherit that. Applications must not use it.
    pub fn make_scarce(&self) {
        self.shared.is_scarce.store(true, Ordering::Relaxed);
        self.shared.note_size(&self.shared.current.read().content);
    }

    /// Returns the largest size since [`Self::make_scarce`]. Applications must not use it.
    pub fn size_max(&self) -> u64 {
        self.shared.size_max.load(Ordering::Relaxed)
    }

    /// Returns how many batches a crash could discard: those written since the last flush.
    pub fn unflushed_batches(&self) -> usize {
        self.shared.current.read().unflushed.len()
    }

    /// Discards all batches that were not flushed, as a power failure would, and restarts the
    /// engine.
    ///
    /// The engine works again afterwards, even if it had stopped. Existing views and restores fail
    /// with [`StorageError::Stopped`].
    pub fn crash(&self) {
        self.crash_keeping(0);
    }

    /// Does the same as [`MemoryEngine::crash`], but keeps the first `batches` of the unflushed
    /// batches (all of them if there are fewer), as if they had reached the disk. They are durable
    /// from then on.
    pub fn crash_keeping(&self, batches: usize) {
        let mut current = self.shared.current.write();
        let mut content = current.content.clone();
        if batches < current.unflushed.len() {
            content = current.flushed.clone();
            current.unflushed[..batches].iter().for_each(|batch| content.apply(batch));
        }
        *current = MemoryState::durable(content);
        self.shared.incarnation.fetch_add(1, Ordering::Release);
        self.shared.latch.clear();
    }

    /// Closes the engine properly and reopens it: everything is durable then. Existing views and
    /// restores fail as after [`MemoryEngine::crash`].
    ///
    /// An engine that stopped after a failure works again, but loses what was not flushed; call
    /// [`MemoryEngine::crash_keeping`] instead to keep some of it.
    pub fn reopen(&self) {
        if self.shared.latch.is_stopped() {
            self.crash();
        } else {
            self.crash_keeping(usize::MAX);
        }
    }

    /// Makes the next write fail with `kind`; its batch is not applied.
    pub fn fail_next_write(&self, kind: io::ErrorKind) {
        self.shared.faults.fail_next_write(kind);
    }

    /// Makes the next flush, or commit of a restore, fail with `kind`. A crash may still keep the
    /// batches.
    pub fn fail_next_flush(&self, kind: io::ErrorKind) {
        self.shared.faults.fail_next_sync(kind);
    }

    /// Makes the next read of a value, or step of a scan, fail with [`StorageError::Corrupt`].
    pub fn corrupt_next_read(&self) {
        self.shared.faults.corrupt_next_read();
    }

    /// Cancels a [`MemoryEngine::corrupt_next_read`] that has not taken effect yet.
    pub fn forget_damage(&self) {
        self.shared.faults.forget_read();
    }

    /// Cancels all requested failures that have not taken effect yet.
    pub fn forget_failures(&self) {
        self.shared.faults.forget();
    }

    /// Triggers a requested failure of a write or flush, after which the engine stops.
    fn check(&self, operation: FaultPoint) -> Result<(), StorageError> {
        self.shared.latch.check()?;
        let result = self.shared.faults.check(operation, ENGINE_PATH);
        result.map_err(|cause| self.shared.latch.stop(cause))
    }
}

impl Engine for MemoryEngine {
    fn write(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        let mut current = self.shared.current.write();
        self.check(FaultPoint::Write)?;
        if !batch.is_empty() {
            current.content.apply(batch);
            current.unflushed.push(batch.clone());
            self.shared.note_size(&current.content);
        }
        Ok(())
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let current = self.shared.current.read();
        self.shared.latch.check()?;
        self.shared.faults.check(FaultPoint::Read, ENGINE_PATH)?;
        current.content.get(table, key)
    }

    fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        let current = self.shared.current.read();
        self.shared.latch.check()?;
        let shared = Arc::clone(&self.shared);
        Ok(Arc::new(MemoryView {
            incarnation: shared.incarnation(),
            shared,
            content: current.content.clone(),
        }))
    }

    fn flush(&self) -> Result<(), StorageError> {
        let mut current = self.shared.current.write();
        self.check(FaultPoint::Sync)?;
        let flushed = MemoryState::durable(current.content.clone());
        let _old = std::mem::replace(&mut *current, flushed);
        // Readers do not wait while the old content is freed.
        drop(current);
        Ok(())
    }

    fn restore(&self) -> Result<Box<dyn Restore>, StorageError> {
        self.shared.latch.check()?;
        Ok(Box::new(MemoryRestore {
            engine: self.clone(),
            incarnation: self.shared.incarnation(),
            content: Content::new(&self.shared.tables),
            begun: Vec::new(),
        }))
    }

    fn size_bytes(&self) -> u64 {
        self.shared.size_of(&self.shared.current.read().content)
    }

    fn memory_bytes(&self) -> u64 {
        self.size_bytes()
    }

    fn keys_in_memory(&self, table: Table) -> Option<ContentBound> {
        self.shared.is_scarce.load(Ordering::Relaxed).then(|| {
            let content = &self.shared.current.read().content;
            let size = content.btree(content.index_of(table)).size();
            ContentBound { records: size.rows, bytes: size.key_bytes }
        })
    }

    fn take_size_peak(&self) -> u64 {
        self.shared.size_peak.swap(0, Ordering::Relaxed)
    }

    fn is_reclaiming(&self) -> bool {
        false
    }
}

/// A copy of the content, whose reads can be made to fail.
#[derive(Debug)]
struct MemoryView {
    shared: Arc<EngineDisk>,
    incarnation: u64,
    content: Content,
}

impl MemoryView {
    fn check(&self) -> Result<(), StorageError> {
        self.shared.faults.check(FaultPoint::Read, ENGINE_PATH)?;
        self.shared.check_incarnation(self.incarnation, "read")
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M16))]
    fn shown(&self) -> Result<&Content, StorageError> {
        self.check()?;
        Ok(&self.content)
    }
}

impl View for MemoryView {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.shown()?.get(table, key)
    }

    fn scan(&self, table: Table, range: &KeyRange, direction: Direction) -> Scan<'_> {
        let mut rows = match self.shown() {
            Ok(content) => Some(content.scan(table, range, direction)),
            Err(error) => return Box::new(std::iter::once(Err(error))),
        };
        Box::new(std::iter::from_fn(move || {
            let row = rows.as_mut()?.next()?;
            Some(self.check().inspect_err(|_| rows = None).and(row))
        }))
    }

    fn count(&self, table: Table, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        self.shown()?.count(table, range, max)
    }

    fn content_bound(&self) -> Result<ContentBound, StorageError> {
        self.shown()?.content_bound()
    }
}

struct MemoryRestore {
    engine: MemoryEngine,
    incarnation: u64,
    content: Content,
    /// The tables begun so far, the present one last.
    begun: Vec<Table>,
}

impl Restore for MemoryRestore {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        if self.begun.last() != Some(&table) {
            if !self.engine.shared.tables.contains(&table) {
                return Err(disorder(format!("unknown table {}", table.0)));
            }
            if self.begun.contains(&table) {
                return Err(disorder(format!("table {} occurs twice", table.0)));
            }
            self.begun.push(table);
        }
        if !self.content.append(self.content.index_of(table), key, value) {
            return Err(disorder(format!("keys of table {} are not ascending", table.0)));
        }
        Ok(())
    }

    fn commit(self: Box<Self>) -> Result<(), StorageError> {
        let Self { engine, incarnation, content, .. } = *self;
        let mut current = engine.shared.current.write();
        engine.shared.latch.check()?;
        engine.shared.check_incarnation(incarnation, "restore")?;
        engine.check(FaultPoint::Sync)?;
        engine.shared.note_size(&content);
        *current = MemoryState::durable(content);
        Ok(())
    }
}

fn disorder(detail: String) -> StorageError {
    StorageError::Corrupt { path: ENGINE_PATH.into(), offset: 0, detail }
}

/// Stands for a path in errors.
const ENGINE_PATH: &str = "memory-engine";

/// The memory of a row besides its key and value, about as in the checkpoint engine.
const ROW_OVERHEAD: u64 = 100;

#[cfg(test)]
mod tests {
    use super::*;

    const LIVE: Table = Table("live");

    fn put(engine: &MemoryEngine, key: &'static str, value: &'static str) {
        let mut batch = WriteBatch::new();
        batch.put(LIVE, key, value);
        engine.write(&batch).unwrap();
    }

    #[test]
    fn a_flush_drops_the_batches_and_leaves_views_unchanged() {
        let engine = MemoryEngine::new(&[LIVE]);
        put(&engine, "key", "old");
        let view = engine.view().unwrap();
        for _ in 0..100 {
            put(&engine, "key", "new");
        }
        engine.flush().unwrap();
        assert_eq!(view.get(LIVE, b"key").unwrap().unwrap(), "old");
        assert_eq!(engine.unflushed_batches(), 0);
        assert_eq!(engine.size_bytes(), 6);
    }

    #[test]
    fn a_crash_ends_views_and_restores() {
        let engine = MemoryEngine::new(&[LIVE]);
        put(&engine, "key", "1");
        let view = engine.view().unwrap();
        let restore = engine.restore().unwrap();
        engine.crash_keeping(1);
        assert!(matches!(view.get(LIVE, b"key"), Err(StorageError::Stopped { .. })));
        let mut scan = view.scan(LIVE, &KeyRange::all(), Direction::Backward);
        assert!(matches!(scan.next(), Some(Err(StorageError::Stopped { .. }))));
        assert!(scan.next().is_none());
        assert!(matches!(restore.commit(), Err(StorageError::Stopped { .. })));
        assert_eq!(engine.get(LIVE, b"key").unwrap().unwrap(), "1");
    }

    #[test]
    fn a_requested_failure_stops_the_engine_until_it_is_reopened() {
        let engine = MemoryEngine::new(&[LIVE]);
        put(&engine, "key", "1");
        engine.flush().unwrap();
        put(&engine, "key", "2");
        engine.fail_next_flush(io::ErrorKind::StorageFull);
        assert!(matches!(engine.flush(), Err(StorageError::Io { action: "sync", .. })));
        assert!(matches!(engine.flush(), Err(StorageError::Stopped { .. })));
        assert!(matches!(engine.get(LIVE, b"key"), Err(StorageError::Stopped { .. })));
        engine.reopen();
        assert_eq!(engine.get(LIVE, b"key").unwrap().unwrap(), "1");
    }

    #[test]
    fn a_requested_corruption_occurs_once() {
        let engine = MemoryEngine::new(&[LIVE]);
        engine.corrupt_next_read();
        assert!(matches!(engine.get(LIVE, b"key"), Err(StorageError::Corrupt { .. })));
        assert_eq!(engine.get(LIVE, b"key").unwrap(), None);
        engine.corrupt_next_read();
        engine.forget_damage();
        assert_eq!(engine.get(LIVE, b"key").unwrap(), None);
        engine.fail_next_write(io::ErrorKind::Other);
        engine.forget_failures();
        put(&engine, "key", "1");
    }

    #[test]
    #[should_panic(expected = "the engine was opened without the table lost")]
    fn an_unknown_table_panics() {
        let _ = MemoryEngine::new(&[LIVE]).get(Table("lost"), b"key");
    }
}
