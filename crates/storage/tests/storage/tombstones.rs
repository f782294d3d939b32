//! Scans copy the ranges that consist mostly of deleted rows, and miss no later change there.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_storage::buffer::{BufferOptions, BufferedEngine};
use quorate_storage::conformance::TABLES;
use quorate_storage::memory::MemoryEngine;
use quorate_storage::{Direction, Engine, KeyRange, View, WriteBatch, skipped_rows};

/// Numbers of keys, from the first up to the end.
type Span = std::ops::Range<u16>;

type Model = BTreeMap<u16, Bytes>;

#[derive(Clone, Debug)]
enum Step {
    /// With the size of the values.
    Put(Span, usize),
    /// Deletes the keys that are no multiple of the number.
    Delete(Span, u16),
    DeleteRange(Span),
    Flush,
    /// Replaces all rows by those of a span.
    Restore(Span),
    View,
    /// Scans the view with this age, so that old and new views make copies in any order. It ends
    /// after the number of rows.
    Scan(usize, Span, Direction, usize),
}

fn span() -> impl Strategy<Value = Span> {
    let len = prop_oneof![1..3_u16, 1..500_u16];
    (0..500_u16, len).prop_map(|(first, len)| first..first + len)
}

fn step() -> impl Strategy<Value = Step> {
    let size = prop_oneof![8 => Just(2), 1 => Just(200), 1 => Just(5_000)];
    let kept = prop_oneof![Just(1_000), 2..60_u16];
    let direction = prop_oneof![Just(Direction::Forward), Just(Direction::Backward)];
    let scanned = prop_oneof![Just(0..1_000), span()];
    let limit = prop_oneof![Just(usize::MAX), 1..30_usize];
    prop_oneof![
        8 => (span(), size).prop_map(|(span, size)| Step::Put(span, size)),
        12 => (span(), kept).prop_map(|(span, kept)| Step::Delete(span, kept)),
        2 => span().prop_map(Step::DeleteRange),
        2 => Just(Step::Flush),
        1 => span().prop_map(Step::Restore),
        12 => Just(Step::View),
        20 => (0..4_usize, scanned, direction, limit)
            .prop_map(|(age, span, direction, limit)| Step::Scan(age, span, direction, limit)),
    ]
}

/// Returns the keys of a span. One that reaches 1,000 has no end.
fn range(span: &Span) -> KeyRange {
    let end = (span.end < 1_000).then(|| span.end.to_be_bytes().to_vec().into());
    KeyRange { start: span.start.to_be_bytes().to_vec().into(), end }
}

fn assert_same(view: &dyn View, model: &Model, span: &Span, direction: Direction, limit: usize) {
    let rows = view.scan(TABLES[0], &range(span), direction).take(limit).map(Result::unwrap);
    let found = rows.map(|(key, value)| (u16::from_be_bytes([key[0], key[1]]), value));
    let stored = model.range(span.clone()).map(|(key, value)| (*key, value.clone()));
    let mut expected = Vec::from_iter(stored);
    if direction == Direction::Backward {
        expected.reverse();
    }
    assert!(found.eq(expected.iter().take(limit).cloned()), "{span:?}, {direction:?}");
    if limit == usize::MAX {
        assert_eq!(view.count(TABLES[0], &range(span), limit).unwrap().count, expected.len());
    }
}

fn check(engine: &dyn Engine, steps: &[Step]) {
    let mut model = Model::new();
    let mut views = vec![(engine.view().unwrap(), model.clone())];
    for (number, step) in steps.iter().enumerate() {
        let mut batch = WriteBatch::new();
        match step {
            Step::Put(span, size) => {
                let value = Bytes::from(vec![number as u8; *size]);
                span.clone().for_each(|key| batch.put(TABLES[0], key.to_be_bytes(), &value));
                model.extend(span.clone().map(|key| (key, value.clone())));
            }
            Step::Delete(span, kept) => {
                for key in span.clone().filter(|key| key % kept > 0) {
                    batch.delete(TABLES[0], key.to_be_bytes());
                    model.remove(&key);
                }
            }
            Step::DeleteRange(span) => {
                batch.delete_range(TABLES[0], range(span));
                model.retain(|key, _| !span.contains(key));
            }
            Step::Flush => engine.flush().unwrap(),
            Step::Restore(span) => {
                let mut restore = engine.restore().unwrap();
                span.clone()
                    .for_each(|key| restore.put(TABLES[0], &key.to_be_bytes(), b"").unwrap());
                restore.commit().unwrap();
                model = span.clone().map(|key| (key, Bytes::new())).collect();
            }
            Step::View => views.push((engine.view().unwrap(), model.clone())),
            Step::Scan(age, span, direction, limit) => {
                let (view, model) = &views[views.len().saturating_sub(age + 1)];
                assert_same(&**view, model, span, *direction, *limit);
            }
        }
        engine.write(&batch).unwrap();
    }
    views.push((engine.view().unwrap(), model));
    for (view, model) in views.iter().rev() {
        assert_same(&**view, model, &(0..1_000), Direction::Forward, usize::MAX);
        assert_same(&**view, model, &(0..1_000), Direction::Backward, usize::MAX);
    }
}

#[test]
fn a_scan_of_an_older_view_serves_later_ones() {
    let engine = buffered(Arc::new(MemoryEngine::new(&TABLES)), u64::MAX);
    let write = |keys: Span, value: Option<&str>| {
        let mut batch = WriteBatch::new();
        for key in keys.map(u16::to_be_bytes) {
            match value {
                Some(value) => batch.put(TABLES[0], key, value),
                None => batch.delete(TABLES[0], key),
            }
        }
        engine.write(&batch).unwrap();
    };
    let count =
        |view: &dyn View| view.scan(TABLES[0], &KeyRange::all(), Direction::Forward).count();
    write(0..900, Some("old"));
    write(10..890, None);
    let older = engine.view().unwrap();
    write(500..503, Some("new"));
    write(0..1, None);
    assert_eq!(count(&*older), 20);
    write(600..601, Some("new"));
    let before = skipped_rows();
    assert_eq!(count(&*engine.view().unwrap()), 23);
    assert_eq!(skipped_rows(), before);
}

#[test]
fn a_copy_that_outgrows_its_share_goes() {
    let engine = buffered(Arc::new(MemoryEngine::new(&TABLES)), 400_000);
    let below = MemoryEngine::new(&TABLES);
    let mut batch = WriteBatch::new();
    (0..100_u16).for_each(|key| batch.delete(TABLES[0], key.to_be_bytes()));
    engine.write(&batch).unwrap();
    let view = engine.view().unwrap();
    assert_eq!(view.scan(TABLES[0], &KeyRange::all(), Direction::Backward).count(), 0);
    for key in 0..1_000_u16 {
        let mut batch = WriteBatch::new();
        batch.put(TABLES[0], key.to_be_bytes(), [0; 1_000]);
        engine.write(&batch).unwrap();
        below.write(&batch).unwrap();
    }
    engine.flush().unwrap();
    assert!(engine.memory_bytes() <= below.memory_bytes() + 100_000);
}

#[test]
fn long_values_are_found_through_a_copy_and_a_list_that_never_fits_spares_it() {
    // The copies get 500 kB.
    let engine = buffered(Arc::new(MemoryEngine::new(&TABLES)), 2_000_000);
    let (short, long) = (0..400, 1_000..3_000);
    let mut batch = WriteBatch::new();
    short
        .clone()
        .step_by(2)
        .for_each(|key: u16| batch.put(TABLES[0], key.to_be_bytes(), [0; 9_000]));
    long.clone().step_by(2).for_each(|key: u16| batch.put(TABLES[0], key.to_be_bytes(), [0; 900]));
    engine.write(&batch).unwrap();
    engine.flush().unwrap();
    batch.clear();
    (1..3_000_u16).step_by(2).for_each(|key| batch.delete(TABLES[0], key.to_be_bytes()));
    engine.write(&batch).unwrap();
    let scan = |span: &Span| {
        let (view, before) = (engine.view().unwrap(), skipped_rows());
        let rows = view.scan(TABLES[0], &range(span), Direction::Forward);
        let size: usize = rows.map(|row| row.unwrap().1.len()).sum();
        (size, skipped_rows() - before)
    };
    assert_eq!(scan(&short), (200 * 9_000, 200));
    for _ in 0..3 {
        assert_eq!(scan(&long).0, 1_000 * 900);
        assert_eq!(scan(&short), (200 * 9_000, 0));
    }
}

fn buffered(below: Arc<dyn Engine>, layer_size: u64) -> BufferedEngine {
    let layer_size = quorate_types::ByteSize::new(layer_size);
    let options = BufferOptions { layer_size, spills_in_background: false };
    BufferedEngine::new(below, &TABLES, options).unwrap()
}

fn cases(count: u32) -> ProptestConfig {
    ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(count) }
}

proptest! {
    #![proptest_config(cases(200))]

    #[test]
    fn copies_in_the_buffer_change_no_scan(
        layer_size in prop_oneof![20_000..200_000_u64, Just(u64::MAX)],
        steps in prop::collection::vec(step(), 1..80),
    ) {
        check(&buffered(Arc::new(MemoryEngine::new(&TABLES)), layer_size), &steps);
    }
}

#[cfg(feature = "rocksdb")]
proptest! {
    #![proptest_config(cases(24))]

    #[test]
    fn copies_and_jumps_in_rocksdb_change_no_scan(
        layer_size in prop::option::of(0..200_000_u64),
        steps in prop::collection::vec(step(), 1..80),
    ) {
        use quorate_storage::rocks::{RocksEngine, RocksOptions};
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path(), &TABLES, RocksOptions::default()).unwrap();
        match layer_size {
            Some(layer_size) => check(&buffered(Arc::new(engine), layer_size), &steps),
            None => check(&engine, &steps),
        }
    }
}
