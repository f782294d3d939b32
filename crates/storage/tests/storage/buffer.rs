//! The write buffer.

use std::io;
use std::sync::{Arc, mpsc};
use std::thread;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_storage::buffer::{BufferOptions, BufferedEngine};
use quorate_storage::conformance::{EngineUnderTest, TABLES, engine_suite};
use quorate_storage::memory::MemoryEngine;
use quorate_storage::{
    Direction, Engine, KeyRange, Restore, StorageError, Table, View, WriteBatch,
};
use quorate_types::ByteSize;

use crate::harness::MemoryEngineHarness;

/// A buffer in front of the memory engine.
pub(crate) struct BufferHarness {
    below: MemoryEngineHarness,
    options: BufferOptions,
}

impl BufferHarness {
    pub(crate) fn new(kept: usize, layer_size: u64, spills_in_background: bool) -> Self {
        let options = BufferOptions { layer_size: ByteSize::new(layer_size), spills_in_background };
        Self { below: MemoryEngineHarness::new(kept), options }
    }
}

impl EngineUnderTest for BufferHarness {
    fn open(&mut self) -> Arc<dyn Engine> {
        let engine = BufferedEngine::new(self.below.open(), &TABLES, self.options).unwrap();
        Arc::new(engine.with_filter(&TABLES, ByteSize::new(64)))
    }

    fn close_and_reopen(&mut self, engine: Arc<dyn Engine>) -> Arc<dyn Engine> {
        drop(engine);
        let below = self.below.open();
        self.below.close_and_reopen(below);
        self.open()
    }

    fn crash(&mut self, engine: Arc<dyn Engine>) -> Arc<dyn Engine> {
        drop(engine);
        let below = self.below.open();
        self.below.crash(below);
        self.open()
    }

    fn fail_next_flush(&mut self) -> bool {
        self.below.fail_next_flush()
    }
}

/// An engine that reports the size of each batch, and then waits for a permit to write it.
struct GatedEngine {
    engine: MemoryEngine,
    sizes: mpsc::Sender<usize>,
    permits: Mutex<mpsc::Receiver<()>>,
}

impl Engine for GatedEngine {
    fn write(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        self.sizes.send(batch.ops().len()).unwrap();
        let _permitted_or_open = self.permits.lock().recv();
        self.engine.write(batch)
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.engine.get(table, key)
    }

    fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        self.engine.view()
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.engine.flush()
    }

    fn restore(&self) -> Result<Box<dyn Restore>, StorageError> {
        self.engine.restore()
    }

    fn size_bytes(&self) -> u64 {
        self.engine.size_bytes()
    }

    fn memory_bytes(&self) -> u64 {
        0
    }

    fn is_reclaiming(&self) -> bool {
        false
    }
}

/// Returns a buffer in front of a [`GatedEngine`] engine, the sizes, and the sender of permits.
/// Dropping that opens the gate.
fn gated() -> (BufferedEngine, mpsc::Receiver<usize>, mpsc::Sender<()>) {
    let (sizes, reported) = mpsc::channel();
    let (permit, permits) = mpsc::channel();
    let below =
        GatedEngine { engine: MemoryEngine::new(&TABLES), sizes, permits: Mutex::new(permits) };
    let options = BufferOptions { layer_size: LAYER_SIZE, ..BufferOptions::default() };
    (BufferedEngine::new(Arc::new(below), &TABLES, options).unwrap(), reported, permit)
}

fn put(engine: &dyn Engine, key: u32) -> Result<(), StorageError> {
    let mut batch = WriteBatch::new();
    batch.put(TABLES[0], key.to_be_bytes(), [7; VALUE_SIZE]);
    engine.write(&batch)
}

fn count(engine: &dyn Engine) -> usize {
    engine.view().unwrap().count(TABLES[0], &KeyRange::all(), usize::MAX).unwrap().count
}

const VALUE_SIZE: usize = 10_000;

/// Ten values fill a layer.
const LAYER_SIZE: ByteSize = ByteSize::new(10 * VALUE_SIZE as u64);

#[test]
fn the_buffer_conforms_with_layers_of_any_size() {
    for layer_size in [0, 700, 1 << 30] {
        for (kept, in_background) in [(0, false), (1, true), (usize::MAX, false)] {
            engine_suite(&|| Box::new(BufferHarness::new(kept, layer_size, in_background)));
        }
    }
}

#[test]
fn overwritten_rows_do_not_reach_the_engine_below() {
    let (engine, sizes, permit) = gated();
    drop(permit);
    (0..9).try_for_each(|number| put(&engine, number % 3)).unwrap();
    engine.flush().unwrap();
    assert_eq!(sizes.try_iter().collect::<Vec<_>>(), [3]);
}

#[test]
fn rows_that_come_and_go_within_a_layer_leave_no_tombstones() {
    let (engine, sizes, permit) = gated();
    drop(permit);
    let engine = engine.with_filter(&TABLES, ByteSize::kib(4));
    for (put_keys, deleted) in [(0..5, 1..5), (5..9, 0..8_u32)] {
        put_keys.into_iter().try_for_each(|key| put(&engine, key)).unwrap();
        let mut batch = WriteBatch::new();
        deleted.for_each(|key| batch.delete(TABLES[0], key.to_be_bytes()));
        engine.write(&batch).and_then(|()| engine.flush()).unwrap();
    }
    assert_eq!((sizes.try_iter().collect::<Vec<_>>(), count(&engine)), (vec![1, 2], 1));
}

#[test]
fn a_filter_is_built_over_stored_keys_and_again_when_they_have_changed() {
    let below = MemoryEngine::new(&TABLES);
    (0..100).try_for_each(|key| put(&below, key)).unwrap();
    let options = BufferOptions { layer_size: LAYER_SIZE, spills_in_background: false };
    let engine = BufferedEngine::new(Arc::new(below.clone()), &TABLES, options).unwrap();
    let engine = engine.with_filter(&TABLES, ByteSize::kib(2));
    let get = |key: u32| engine.get(TABLES[0], &key.to_be_bytes());
    let mut lookups = 0;
    for oldest in 0..5_000_u32 {
        let mut batch = WriteBatch::new();
        batch.delete(TABLES[0], oldest.to_be_bytes());
        put(&engine, oldest + 100).and_then(|()| engine.write(&batch)).unwrap();
        assert!([1, 30, 60].iter().all(|age| get(oldest + age).unwrap().is_some()));
        below.corrupt_next_read();
        lookups += usize::from(get(u32::MAX - oldest).is_err());
        let _ends_the_fault = below.get(TABLES[0], b"");
    }
    // A fifth of the time goes to new filters. A single one would pass most of the 5,000.
    assert!(lookups < 1_500, "{lookups} absent keys were looked up");
    assert_eq!(count(&engine), 100);
}

#[cfg(feature = "mutants")]
#[test]
fn the_use_of_an_incomplete_filter_is_found() {
    use quorate_types::mutants::{Mutant, Selection, select};

    let selected = select(Selection::of(Mutant::M487));
    let test = a_filter_is_built_over_stored_keys_and_again_when_they_have_changed;
    assert!(std::panic::catch_unwind(test).is_err() && selected.hits() > 0);
}

#[test]
fn a_view_shows_whole_batches_while_the_writer_goes_on() {
    let options = BufferOptions { layer_size: LAYER_SIZE, ..BufferOptions::default() };
    let below = Arc::new(MemoryEngine::new(&TABLES));
    let engine = BufferedEngine::new(below, &TABLES, options).unwrap();
    thread::scope(|scope| {
        // Batch `n` adds the key `n`, and gives all keys the value `n`.
        let writer = scope.spawn(|| {
            for number in 0..400_u32 {
                let mut batch = WriteBatch::new();
                (0..=number)
                    .for_each(|it| batch.put(TABLES[0], it.to_le_bytes(), number.to_le_bytes()));
                engine.write(&batch).unwrap();
            }
        });
        while !writer.is_finished() {
            let view = engine.view().unwrap();
            let rows = view.scan(TABLES[0], &KeyRange::all(), Direction::Forward);
            let rows: Vec<_> = rows.map(Result::unwrap).collect();
            let last = (rows.len() as u32).wrapping_sub(1).to_le_bytes();
            assert!(rows.is_sorted() && rows.iter().all(|(_, value)| value[..] == last));
        }
    });
    assert_eq!(count(&engine), 400);
}

#[test]
fn memory_is_bounded_while_a_spill_stalls() {
    let (engine, sizes, permit) = gated();
    (0..10).try_for_each(|key| put(&engine, key)).unwrap();
    assert_eq!(sizes.recv(), Ok(10));
    (10..24).try_for_each(|key| put(&engine, key)).unwrap();
    assert_eq!(count(&engine), 24);
    thread::scope(|scope| {
        let writer = scope.spawn(|| (24..100).try_for_each(|key| put(&engine, key)));
        while count(&engine) < 25 {
            thread::yield_now();
        }
        assert!(engine.memory_bytes() < 3 * LAYER_SIZE.bytes());
        drop(permit);
        writer.join().unwrap().unwrap();
    });
    assert_eq!(sizes.recv(), Ok(15), "the writer waited at one and a half layers");
    assert_eq!(count(&engine), 100);
}

#[test]
fn a_batch_of_many_short_rows_waits_for_a_spill() {
    let (engine, sizes, permit) = gated();
    (0..19).try_for_each(|key| put(&engine, key)).unwrap();
    assert_eq!(sizes.recv(), Ok(10));
    let mut batch = WriteBatch::new();
    (0..200_u8).for_each(|key| batch.put(TABLES[0], [key], ""));
    thread::scope(|scope| {
        let writer = scope.spawn(|| engine.write(&batch).and_then(|()| put(&engine, 19)));
        while count(&engine) < 219 {
            thread::yield_now();
        }
        // A writer that does not wait gets the time to add its next row to the same layer.
        thread::sleep(std::time::Duration::from_millis(50));
        drop(permit);
        writer.join().unwrap().unwrap();
    });
    engine.flush().unwrap();
    assert_eq!(sizes.try_iter().collect::<Vec<_>>(), [209, 1]);
}

#[test]
fn a_failed_spill_stops_the_engine() {
    let below = MemoryEngine::new(&TABLES);
    let options = BufferOptions { layer_size: LAYER_SIZE, ..BufferOptions::default() };
    let engine = BufferedEngine::new(Arc::new(below.clone()), &TABLES, options).unwrap();
    below.fail_next_write(io::ErrorKind::StorageFull);
    assert!((0..100).try_for_each(|key| put(&engine, key)).is_err());
    let Err(StorageError::Stopped { cause }) = engine.flush() else { panic!("it is stopped") };
    assert!(matches!(*cause, StorageError::Io { .. }), "{cause}");
}

#[test]
fn a_scan_ends_with_an_error_of_the_engine_below() {
    let below = MemoryEngine::new(&TABLES);
    put(&below, 1).unwrap();
    let options = BufferOptions::default();
    let engine = BufferedEngine::new(Arc::new(below.clone()), &TABLES, options).unwrap();
    put(&engine, 2).unwrap();
    let view = engine.view().unwrap();
    below.corrupt_next_read();
    let rows: Vec<_> = view.scan(TABLES[0], &KeyRange::all(), Direction::Forward).collect();
    assert!(matches!(rows[..], [Err(StorageError::Corrupt { .. })]), "{rows:?}");
}
