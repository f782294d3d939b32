//! Random operations: each store must behave like a simple model, and so like the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_storage::conformance::{EngineUnderTest, LogUnderTest, TABLES};
use quorate_storage::memory::MemoryEngine;
use quorate_storage::{Direction, Engine, KeyRange, Table, View, WriteBatch};

use crate::buffer::BufferHarness;
use crate::harness::{MemoryEngineHarness, MemoryLogHarness};
use crate::log_steps::{LogModel, LogStep};

type Model = BTreeMap<(&'static str, Bytes), Bytes>;

#[derive(Clone, Debug)]
enum WriteOp {
    Put { table: Table, key: Bytes, value: Bytes },
    Delete { table: Table, key: Bytes },
    DeleteRange { table: Table, range: KeyRange },
}

#[derive(Clone, Debug)]
enum EngineStep {
    Write(Vec<WriteOp>),
    Flush,
    View,
    DropView,
    Restore(Vec<(u8, u8)>),
    Crash,
    Close,
}

fn key(number: u8) -> Bytes {
    // Some keys are prefixes of others, and one is empty.
    let mut key = vec![b'k'; usize::from(number % 4)];
    if number > 0 {
        key.push(number / 4);
    }
    key.into()
}

fn write_op() -> impl Strategy<Value = WriteOp> {
    let table = (0..TABLES.len()).prop_map(|index| TABLES[index]);
    (table, 0..24_u8, 0..24_u8, 0..8_u8).prop_map(|(table, number, other, kind)| match kind {
        0..=3 => WriteOp::Put { table, key: key(number), value: vec![other; 3].into() },
        4..=5 => WriteOp::Delete { table, key: key(number) },
        6 => WriteOp::DeleteRange { table, range: KeyRange::new(key(number), key(other)) },
        _ => WriteOp::DeleteRange { table, range: KeyRange { start: key(number), end: None } },
    })
}

fn engine_step() -> impl Strategy<Value = EngineStep> {
    prop_oneof![
        12 => prop::collection::vec(write_op(), 0..6).prop_map(EngineStep::Write),
        3 => Just(EngineStep::Flush),
        3 => Just(EngineStep::View),
        2 => Just(EngineStep::DropView),
        1 => prop::collection::vec((0..24_u8, 0..9_u8), 0..9).prop_map(EngineStep::Restore),
        1 => Just(EngineStep::Crash),
        1 => Just(EngineStep::Close),
    ]
}

fn apply(model: &mut Model, ops: &[WriteOp]) {
    for op in ops {
        match op {
            WriteOp::Put { table, key, value } => {
                model.insert((table.0, key.clone()), value.clone());
            }
            WriteOp::Delete { table, key } => {
                model.remove(&(table.0, key.clone()));
            }
            WriteOp::DeleteRange { table, range } => {
                model.retain(|(name, key), _| *name != table.0 || !range.contains(key));
            }
        }
    }
}

fn batch_of(ops: &[WriteOp]) -> WriteBatch {
    let mut batch = WriteBatch::new();
    for op in ops.iter().cloned() {
        match op {
            WriteOp::Put { table, key, value } => batch.put(table, key, value),
            WriteOp::Delete { table, key } => batch.delete(table, key),
            WriteOp::DeleteRange { table, range } => batch.delete_range(table, range),
        }
    }
    batch
}

fn assert_same(view: &dyn View, model: &Model) {
    for table in TABLES {
        for range in [KeyRange::all(), KeyRange::new(key(3), key(18))] {
            let expected =
                model.iter().filter(|((name, key), _)| *name == table.0 && range.contains(key));
            let expected: Vec<_> =
                expected.map(|((_, key), value)| (key.clone(), value.clone())).collect();
            let scan = |direction| -> Vec<_> {
                view.scan(table, &range, direction).collect::<Result<_, _>>().unwrap()
            };
            assert_eq!(scan(Direction::Forward), expected);
            let mut back = scan(Direction::Backward);
            back.reverse();
            assert_eq!(back, expected);
        }
        for number in 0..24 {
            let expected = model.get(&(table.0, key(number))).cloned();
            assert_eq!(view.get(table, &key(number)).unwrap(), expected);
        }
    }
}

fn restore(engine: &dyn Engine, numbers: &[(u8, u8)]) -> Model {
    let pairs = numbers.iter().map(|(number, value)| {
        ((TABLES[usize::from(number % 2)].0, key(number / 2)), Bytes::from(vec![*value]))
    });
    let model: Model = pairs.collect();
    let mut restore = engine.restore().unwrap();
    for table in TABLES {
        for ((_, key), value) in model.iter().filter(|((name, _), _)| *name == table.0) {
            restore.put(table, key, value).unwrap();
        }
    }
    restore.commit().unwrap();
    model
}

/// Runs the steps. After a crash, the content must be that after some batch since the last flush.
fn check_engine(harness: &mut dyn EngineUnderTest, steps: &[EngineStep]) {
    let mut engine = harness.open();
    // The content after each batch that a crash may return to, the durable one first.
    let mut contents: Vec<Model> = vec![Model::new()];
    let mut views: Vec<(Arc<dyn View>, Model)> = Vec::new();
    for step in steps {
        let newest = contents.last().unwrap().clone();
        match step {
            EngineStep::Write(ops) => {
                let mut next = newest;
                apply(&mut next, ops);
                engine.write(&batch_of(ops)).unwrap();
                contents.push(next);
            }
            EngineStep::Flush => {
                engine.flush().unwrap();
                contents = vec![newest];
            }
            EngineStep::View => views.push((engine.view().unwrap(), newest)),
            EngineStep::DropView => {
                if !views.is_empty() {
                    let (view, model) = views.remove(views.len() / 2);
                    assert_same(&*view, &model);
                }
            }
            EngineStep::Restore(numbers) => contents = vec![restore(&*engine, numbers)],
            EngineStep::Crash | EngineStep::Close => {
                views.clear();
                engine = match step {
                    EngineStep::Close => harness.close_and_reopen(engine),
                    _ => harness.crash(engine),
                };
                let view = engine.view().unwrap();
                let found = content_of(&*view);
                assert!(contents.contains(&found), "{found:?} is not the content after a batch");
                contents = vec![found];
            }
        }
        assert_same(&*engine.view().unwrap(), contents.last().unwrap());
    }
    for (view, model) in views {
        assert_same(&*view, &model);
    }
}

fn content_of(view: &dyn View) -> Model {
    let mut content = Model::new();
    for table in TABLES {
        for pair in view.scan(table, &KeyRange::all(), Direction::Forward) {
            let (key, value) = pair.unwrap();
            content.insert((table.0, key), value);
        }
    }
    content
}

/// An event in the history of a log.
#[derive(Clone, Debug)]
enum LogEvent {
    Change(LogStep),
    Crash,
    Close,
}

fn append_step(back_max: u8) -> impl Strategy<Value = LogStep> {
    let parts = (0..back_max, 1..9_u8, any::<bool>());
    parts.prop_map(|(back, count, sync)| LogStep::Append(back, count, sync))
}

fn log_step() -> impl Strategy<Value = LogStep> {
    prop_oneof![
        8 => append_step(2),
        2 => append_step(20),
        2 => any::<u8>().prop_map(LogStep::HardState),
        1 => Just(LogStep::Sync),
        2 => (0..20_u8).prop_map(LogStep::Purge),
        1 => (0..60_u8, 0..4_u8).prop_map(|(start, count)| LogStep::Reset(start, count)),
        1 => Just(LogStep::Begin),
    ]
}

fn log_event() -> impl Strategy<Value = LogEvent> {
    prop_oneof![
        16 => log_step().prop_map(LogEvent::Change),
        1 => Just(LogEvent::Crash),
        2 => Just(LogEvent::Close),
    ]
}

/// Applies the events. After a crash, the log must be in the state after some change since the last
/// sync.
fn check_log(harness: &mut dyn LogUnderTest, events: &[LogEvent]) {
    let mut log = harness.open();
    let mut models = vec![LogModel::default()];
    for (number, event) in events.iter().enumerate() {
        let mut next = models.last().unwrap().clone();
        let is_durable = match event {
            LogEvent::Change(step) => {
                step.run(&mut *log, &next, number).unwrap();
                step.run_on_model(&mut next, number);
                step.is_durable()
            }
            LogEvent::Close => {
                log = harness.close_and_reopen(log);
                assert_eq!(LogModel::of(&*log), next, "closing loses nothing here");
                true
            }
            LogEvent::Crash => {
                log = harness.crash(log);
                next = LogModel::of(&*log);
                let is_known = models.contains(&next);
                assert!(is_known, "event {number}: {:?} is none of the states", next.state);
                true
            }
        };
        if is_durable {
            models.clear();
        }
        assert_eq!(LogModel::of(&*log), next, "after event {number}");
        models.push(next);
    }
}

/// Generates a batch, and whether a flush follows it.
fn flushed_or_not() -> impl Strategy<Value = (Vec<WriteOp>, bool)> {
    (prop::collection::vec(write_op(), 1..6), any::<bool>())
}

fn cases(count: u32) -> ProptestConfig {
    ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(count) }
}

proptest! {
    #![proptest_config(cases(300))]

    #[test]
    fn the_memory_engine_behaves_like_the_model(
        kept in 0..6_usize,
        steps in prop::collection::vec(engine_step(), 1..60),
    ) {
        check_engine(&mut MemoryEngineHarness::new(kept), &steps);
    }

    #[test]
    fn the_buffer_behaves_like_the_model(
        kept in 0..3_usize,
        layer_size in prop_oneof![0..2_000_u64, 0..500_000_u64],
        in_background in any::<bool>(),
        steps in prop::collection::vec(engine_step(), 1..60),
    ) {
        check_engine(&mut BufferHarness::new(kept, layer_size, in_background), &steps);
    }

    #[test]
    fn a_crash_keeps_the_requested_number_of_batches(
        kept in 0..9_usize,
        batches in prop::collection::vec(flushed_or_not(), 1..20),
    ) {
        let engine = MemoryEngine::new(&TABLES);
        let mut contents = vec![Model::new()];
        for (ops, flush) in batches {
            let mut next = contents.last().unwrap().clone();
            apply(&mut next, &ops);
            contents.push(next);
            engine.write(&batch_of(&ops)).unwrap();
            if flush {
                engine.flush().unwrap();
                contents.drain(..contents.len() - 1);
            }
        }
        assert_eq!(engine.unflushed_batches(), contents.len() - 1);
        engine.crash_keeping(kept);
        let expected = &contents[kept.min(contents.len() - 1)];
        assert_same(&*engine.view().unwrap(), expected);
        let bytes = expected.iter().map(|((_, key), value)| key.len() + value.len());
        assert_eq!(engine.size_bytes(), bytes.sum::<usize>() as u64);
    }

    #[test]
    fn the_memory_log_behaves_like_the_model(
        kept in 0..6_usize,
        steps in prop::collection::vec(log_event(), 1..60),
    ) {
        check_log(&mut MemoryLogHarness::new(kept), &steps);
    }
}

#[cfg(feature = "durable")]
mod on_disk {
    use super::*;
    use crate::disk::{CrashEffect, FolderHarness, RaftEngineHarness};

    proptest! {
        #![proptest_config(cases(24))]

        #[cfg(feature = "rocksdb")]
        #[test]
        fn the_rocksdb_engine_behaves_like_the_model(
            steps in prop::collection::vec(engine_step(), 1..40),
        ) {
            check_engine(&mut FolderHarness::new(crate::rocks::open_engine), &steps);
        }

        #[cfg(feature = "rocksdb")]
        #[test]
        fn rocksdb_behind_a_buffer_behaves_like_the_model(
            steps in prop::collection::vec(engine_step(), 1..40),
        ) {
            check_engine(&mut FolderHarness::new(crate::rocks::open_buffered), &steps);
        }

        #[test]
        fn the_checkpoint_engine_agrees_with_the_model(
            steps in prop::collection::vec(engine_step(), 1..120),
        ) {
            check_engine(&mut FolderHarness::new(crate::checkpoint::open_engine), &steps);
        }

        #[test]
        fn the_raft_engine_log_behaves_like_the_model(
            mode in prop_oneof![
                Just(CrashEffect::Kept),
                Just(CrashEffect::Lost),
                Just(CrashEffect::Torn),
                Just(CrashEffect::OnlyLast),
            ],
            steps in prop::collection::vec(log_event(), 1..120),
        ) {
            check_log(&mut RaftEngineHarness::new(mode), &steps);
        }
    }
}
