//! Scans jump over long stretches of deleted rows, and miss no row that is put there.

use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::prelude::*;
use quorate_storage::buffer::{BufferOptions, BufferedEngine};
use quorate_storage::conformance::TABLES;
use quorate_storage::memory::MemoryEngine;
use quorate_storage::{Direction, Engine, KeyRange, View, WriteBatch};

/// Numbers of keys, from the first up to the end.
type Span = std::ops::Range<u16>;

#[derive(Clone, Debug)]
enum Step {
    Put(Span),
    Delete(Span),
    DeleteRange(Span),
    Flush,
    View,
    /// Scans the view with this age, so that old and new views record stretches in any order.
    Scan(usize, Span),
}

fn span() -> impl Strategy<Value = Span> {
    let len = prop_oneof![1..3_u16, 1..500_u16];
    (0..500_u16, len).prop_map(|(first, len)| first..first + len)
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => span().prop_map(Step::Put),
        5 => span().prop_map(Step::Delete),
        1 => span().prop_map(Step::DeleteRange),
        1 => Just(Step::Flush),
        6 => Just(Step::View),
        10 => (0..4_usize, prop_oneof![Just(0..1_000), span()])
            .prop_map(|(age, span)| Step::Scan(age, span)),
    ]
}

fn range(span: &Span) -> KeyRange {
    KeyRange::new(span.start.to_be_bytes().to_vec(), span.end.to_be_bytes().to_vec())
}

fn assert_same(view: &dyn View, model: &BTreeSet<u16>, span: &Span) {
    let keys = |direction| {
        let rows = view.scan(TABLES[0], &range(span), direction).map(|row| row.unwrap().0);
        rows.map(|key| u16::from_be_bytes([key[0], key[1]])).collect::<Vec<_>>()
    };
    let mut expected: Vec<u16> = model.range(span.clone()).copied().collect();
    assert_eq!(keys(Direction::Forward), expected);
    assert_eq!(view.count(TABLES[0], &range(span), usize::MAX).unwrap().count, expected.len());
    expected.reverse();
    assert_eq!(keys(Direction::Backward), expected);
}

fn check(engine: &dyn Engine, steps: &[Step]) {
    let mut model = BTreeSet::new();
    let mut views = vec![(engine.view().unwrap(), model.clone())];
    for step in steps {
        let mut batch = WriteBatch::new();
        match step {
            Step::Put(span) => {
                span.clone().for_each(|key| batch.put(TABLES[0], key.to_be_bytes(), ""));
                model.extend(span.clone());
            }
            Step::Delete(span) => {
                span.clone().for_each(|key| batch.delete(TABLES[0], key.to_be_bytes()));
                model.retain(|key| !span.contains(key));
            }
            Step::DeleteRange(span) => {
                batch.delete_range(TABLES[0], range(span));
                model.retain(|key| !span.contains(key));
            }
            Step::Flush => engine.flush().unwrap(),
            Step::View => views.push((engine.view().unwrap(), model.clone())),
            Step::Scan(age, span) => {
                let (view, model) = &views[views.len().saturating_sub(age + 1)];
                assert_same(&**view, model, span);
            }
        }
        engine.write(&batch).unwrap();
    }
    views.push((engine.view().unwrap(), model));
    views.iter().rev().for_each(|(view, model)| assert_same(&**view, model, &(0..1_000)));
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
    fn jumps_in_the_buffer_change_no_scan(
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
    fn jumps_in_rocksdb_change_no_scan(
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
