//! Random commands: compared with the model, in runs of various lengths, retried, and with crashes.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv_api::{Command, PutRequest, RangeRequest};
use quorate_mvcc::{CommandOutcome, RangeReading, ReadLimits, RequestError, Store};
use quorate_types::{ByteSize, CommittedEntry, LogIndex};

use crate::generate::{any_command, command, config, range, read_txn};
use crate::harness::{dump, engine, entry, hash, id, numbered, open};
use crate::model::Model;

/// Splits entries into runs of the given lengths and applies them.
fn apply_in_runs(
    store: &mut Store,
    entries: &[CommittedEntry],
    lengths: &[usize],
) -> Vec<CommandOutcome> {
    let mut outcomes = Vec::new();
    let mut rest = entries;
    for &length in lengths.iter().cycle() {
        if rest.is_empty() {
            break;
        }
        let (run, later) = rest.split_at(length.min(rest.len()));
        store.apply_entries(run, &mut outcomes).expect("memory does not fail");
        rest = later;
    }
    outcomes
}

/// Packs commands into entries of the given lengths, starting at index 1.
pub(crate) fn pack(commands: &[Command], lengths: &[usize]) -> Vec<CommittedEntry> {
    let mut entries = Vec::new();
    let mut packed = 0;
    for &length in lengths.iter().cycle() {
        if packed == commands.len() {
            break;
        }
        let portion = &commands[packed..(packed + length).min(commands.len())];
        let portion = (packed as u64 + 1..)
            .zip(portion)
            .map(|(sequence, command)| numbered(sequence, command));
        entries.push(entry(entries.len() as u64 + 1, portion.collect()));
        packed = (packed + length).min(commands.len());
    }
    entries
}

fn lengths() -> impl Strategy<Value = Vec<usize>> {
    prop::collection::vec(1usize..6, 1..4)
}

fn check_reads(store: &Store, model: &Model, ranges: &[RangeRequest]) {
    for request in ranges {
        let found = match store.reader().range(request) {
            Ok(response) => Ok(response),
            Err(RequestError::Refused(cause)) => Err(cause),
            Err(failure) => panic!("memory does not fail: {failure}"),
        };
        assert_eq!(found, model.range(request), "{request:?}");
    }
}

fn check_hashes(store: &Store, model: &Model) {
    for revision in model.compacted().max(1)..=model.revision() {
        assert_eq!(hash(store, revision), model.hash(revision), "at revision {revision}");
    }
}

proptest! {
    #![proptest_config(config(400))]

    #[test]
    fn responses_equal_the_model(
        commands in prop::collection::vec(command(), 0..40),
        (per_entry, per_run) in (lengths(), lengths()),
        ranges in prop::collection::vec(range(), 12),
        txns in prop::collection::vec(read_txn(), 4),
    ) {
        let engine = engine();
        let mut model = Model::new();
        let mut completed = 0;
        let mut rest = &pack(&commands, &per_entry)[..];
        for length in per_run.into_iter().cycle() {
            let (run, later) = rest.split_at(length.min(rest.len()));
            // Reopened for each run, so that only the tables persist.
            let mut store = open(&engine);
            let mut outcomes = Vec::new();
            store.apply_entries(run, &mut outcomes).expect("memory does not fail");
            for outcome in outcomes {
                let command = &commands[completed];
                completed += 1;
                prop_assert_eq!(outcome.id, id(completed as u64));
                prop_assert_eq!(outcome.result, model.apply(command), "{:?}", command);
            }
            prop_assert_eq!(store.reader().revision(), model.revision());
            check_reads(&store, &model, &ranges);
            rest = later;
            if rest.is_empty() {
                check_hashes(&store, &model);
                for txn in &txns {
                    let found = store.reader().txn(txn).map_err(|error| error.to_string());
                    let expected = model.read_txn(txn);
                    let expected = expected.map_err(|cause| RequestError::from(cause).to_string());
                    prop_assert_eq!(found, expected, "{:?}", txn);
                }
                break;
            }
        }
        prop_assert_eq!(completed, commands.len());
    }

    #[test]
    fn lengths_of_entries_and_runs_do_not_change_results(
        commands in prop::collection::vec(any_command(), 1..40),
        first in (lengths(), lengths()),
        second in (lengths(), lengths()),
    ) {
        let mut results = Vec::new();
        for (per_entry, per_run) in [first, second] {
            let engine = engine();
            let mut store = open(&engine);
            let mut entries = pack(&commands, &per_entry);
            // The applied position must be equal at the end.
            entries.push(entry(1000, vec![]));
            let outcomes = apply_in_runs(&mut store, &entries, &per_run);
            let mut rows = dump(&engine);
            // This record contains log indexes.
            rows.retain(|(_, key, _)| key != "members");
            results.push((outcomes, rows, hash(&store, 0)));
        }
        prop_assert_eq!(&results[0], &results[1]);
    }

    #[test]
    fn cached_versions_do_not_change_results(
        commands in prop::collection::vec(any_command(), 1..60),
        (per_entry, per_run) in (lengths(), lengths()),
    ) {
        let entries = pack(&commands, &per_entry);
        let mut results = Vec::new();
        // Cache sizes: none, one row, and all keys.
        for size in [Some(0), Some(1_000), None] {
            let engine = engine();
            let mut store = open(&engine);
            if let Some(size) = size {
                store = store.with_headers_size(ByteSize::new(size));
            }
            let outcomes = apply_in_runs(&mut store, &entries, &per_run);
            results.push((outcomes, dump(&engine), hash(&store, 0)));
        }
        prop_assert_eq!(&results[0], &results[1]);
        prop_assert_eq!(&results[0], &results[2]);
    }

    /// Ranges are counted before, during and after other reads, while keys are created and deleted.
    #[test]
    fn cached_counts_do_not_change_results(
        commands in prop::collection::vec(command(), 1..60),
        per_run in lengths(),
        ranges in prop::collection::vec(range(), 6),
    ) {
        let limits = ReadLimits { counted_keys: 2, ..ReadLimits::default() };
        let mut store = open(&engine()).with_read_limits(limits);
        let mut model = Model::new();
        let mut under_way = Vec::new();
        let entries = pack(&commands, &[1]);
        let mut rest = &entries[..];
        for length in per_run.into_iter().cycle() {
            let (run, later) = rest.split_at(length.min(rest.len()));
            let mut outcomes = Vec::new();
            store.apply_entries(run, &mut outcomes).expect("memory does not fail");
            let applied = &commands[commands.len() - rest.len()..];
            for (outcome, command) in outcomes.into_iter().zip(applied) {
                prop_assert_eq!(outcome.result, model.apply(command));
            }
            for (mut ranging, expected) in under_way.drain(..) {
                let found = loop {
                    let stepped = RangeReading::step(&mut ranging, 1).expect("it can be read");
                    if let Some(response) = stepped {
                        break response;
                    }
                };
                prop_assert_eq!(Ok(found), expected);
            }
            for request in &ranges {
                if let Ok(ranging) = store.reader().ranging(request, false) {
                    under_way.push((ranging, model.range(request)));
                }
            }
            check_reads(&store, &model, &ranges);
            rest = later;
            if rest.is_empty() {
                break;
            }
        }
    }

    #[test]
    fn retried_commands_are_applied_once(
        commands in prop::collection::vec(command(), 1..30),
        deliveries in prop::collection::vec(any::<prop::sample::Index>(), 60),
        per_run in lengths(),
    ) {
        // Each command occurs at least once, in random order with repetitions.
        let mut order: Vec<usize> = deliveries.iter().map(|d| d.index(commands.len())).collect();
        order.extend(0..commands.len());
        let mut finished = vec![false; commands.len()];
        let mut firsts = Vec::new();
        let mut entries = Vec::new();
        for (number, at) in order.into_iter().enumerate() {
            let floor = finished.iter().position(|done| !done).unwrap_or(finished.len());
            let mut command = numbered(at as u64 + 1, &commands[at]);
            command.floor = floor as u64 + 1;
            entries.push(entry(number as u64 + 1, vec![command]));
            if !finished[at] {
                finished[at] = true;
                firsts.push(at);
            }
        }
        let engine = engine();
        let mut store = open(&engine);
        let outcomes = apply_in_runs(&mut store, &entries, &per_run);
        prop_assert_eq!(outcomes.len(), commands.len());
        let mut model = Model::new();
        for (outcome, at) in outcomes.into_iter().zip(firsts) {
            prop_assert_eq!(outcome.id, id(at as u64 + 1));
            prop_assert_eq!(outcome.result, model.apply(&commands[at]));
        }
        check_hashes(&store, &model);
    }

    #[test]
    fn replay_after_crashes_restores_everything(
        commands in prop::collection::vec(command(), 1..40),
        per_run in lengths(),
        crashes in prop::collection::vec((1usize..8, any::<bool>(), 0usize..6), 1..6),
    ) {
        let entries = pack(&commands, &[2, 1, 3]);
        let calm = engine();
        let mut store = open(&calm);
        apply_in_runs(&mut store, &entries, &[1]);

        let engine = engine();
        for (count, flush, kept) in crashes {
            let mut store = open(&engine);
            let end = entries.len().min(store.applied().index.get() as usize + count);
            apply_in_runs(&mut store, &entries[..end], &per_run);
            if flush {
                quorate_storage::Engine::flush(&engine).expect("memory does not fail");
            }
            drop(store);
            engine.crash_keeping(kept);
        }
        let mut store = open(&engine);
        apply_in_runs(&mut store, &entries, &per_run);
        prop_assert_eq!(store.applied().index, LogIndex::new(entries.len() as u64));
        prop_assert_eq!(dump(&engine), dump(&calm));
    }

    #[test]
    fn malformed_commands_are_refused(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
        let mut store = open(&engine());
        let mut entry = entry(1, vec![numbered(1, &quorate_kv_api::HashMarkRequest {}.into())]);
        entry.commands[0].payload = Bytes::from(bytes);
        let mut outcomes = Vec::new();
        store.apply_entries(&[entry], &mut outcomes).expect("memory does not fail");
        prop_assert_eq!(outcomes.len(), 1);
    }
}

#[test]
fn reads_of_keys_with_many_versions() {
    let mut commands = Vec::new();
    for round in 0..120u32 {
        for key in ["a", "a\0", "b"] {
            commands.push(Command::from(PutRequest::new(key, round.to_string())));
        }
    }
    let mut store = open(&engine());
    apply_in_runs(&mut store, &pack(&commands, &[7]), &[3]);
    let mut model = Model::new();
    for command in &commands {
        model.apply(command).expect("puts are accepted");
    }
    let at = |revision, range_end: &'static str| RangeRequest {
        revision,
        range_end: range_end.into(),
        ..RangeRequest::key("a")
    };
    let ranges: Vec<_> =
        (1..=model.revision()).flat_map(|revision| [at(revision, ""), at(revision, "c")]).collect();
    check_reads(&store, &model, &ranges);
}

#[test]
fn too_deeply_nested_commands_are_refused() {
    use quorate_kv_api::{KvError, TxnRequest};
    let mut txn = TxnRequest::default();
    for _ in 0..200 {
        txn = TxnRequest { success: vec![txn.into()], ..TxnRequest::default() };
    }
    let mut store = open(&engine());
    let entry = entry(1, vec![numbered(1, &Command::from(txn))]);
    let mut outcomes = Vec::new();
    store.apply_entries(&[entry], &mut outcomes).unwrap();
    assert_eq!(outcomes[0].result, Err(KvError::MalformedCommand));
}
