//! Restores, holds and limits give the same state however the log is cut into runs and parts.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv_api::delivery::{DeliveryRequest, DeliveryStep, ReleaseRequest};
use quorate_kv_api::{
    COMMANDS_VERSION, Command, GuardedRestoreRequest, HoldRequest, KvError, PrefixLimits,
    PutRequest, RangeRequest, Response, RestoreRequest, SetLimitsRequest, TimeMark, ViewQuery,
};
use quorate_mvcc::{CommandOutcome, Store};
use quorate_types::{ByteSize, LoggedCommand};

use crate::generate::{command, config, key, range_end};
use crate::harness::{Row, bootstrap, dump, engine, entry, id, open};

const WORKS: &str = "memory does not fail";

fn native() -> impl Strategy<Value = Command> {
    let restore = (key(), range_end(), 0..12_i64, prop::option::of(0..12_i64)).prop_map(
        |(key, range_end, revision, unchanged_since)| {
            Command::Restore(RestoreRequest { key, range_end, revision, unchanged_since })
        },
    );
    let limits =
        (0..4_u64, 0..30_u64).prop_map(|(n, size)| PrefixLimits::default().keys(n).bytes(size));
    let prefix = prop_oneof![Just(Bytes::new()), key()];
    let limit = (prefix, prop::option::weighted(0.8, limits))
        .prop_map(|(prefix, limits)| Command::SetLimits(SetLimitsRequest { prefix, limits }));
    let hold = (key(), 0..5_u64)
        .prop_map(|(key, revisions_max)| Command::HoldHistory(HoldRequest { key, revisions_max }));
    let mark = (-1..12_i64, any::<u64>()).prop_map(|(revision, time_us)| {
        Command::MarkTime(TimeMark { revision, time_us, after: 0, size: time_us })
    });
    let release =
        (0..12_i64).prop_map(|revision| Command::ReleaseHistory(ReleaseRequest { revision }));
    prop_oneof![3 => restore, 2 => limit, 1 => hold, 1 => mark, 3 => delivery(), 1 => release]
}

fn delivery() -> impl Strategy<Value = Command> {
    let step = prop_oneof![(0..12_i64).prop_map(DeliveryStep::Seek), Just(DeliveryStep::Claim(5))];
    let prefix = prop_oneof![Just(Bytes::new()), key()];
    (key(), prefix, 0..5_u64, prop::option::of(step)).prop_map(
        |(folder, prefix, revisions_max, step)| {
            Command::Delivery(DeliveryRequest { folder, prefix, revisions_max, step })
        },
    )
}

fn payload() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        3 => command().prop_map(|command| command.to_payload()),
        1 => native().prop_map(|command| command.to_payload()),
    ]
}

/// Applies the commands in runs of `run` entries. Returns the outcomes and the final rows.
fn play(payloads: &[Bytes], run: usize, part_size: ByteSize) -> (Vec<CommandOutcome>, Vec<Row>) {
    let engine = engine();
    let mut store = open(&engine).with_part_size(part_size);
    let logged = |(index, payload): (u64, &Bytes)| {
        entry(index, vec![LoggedCommand { id: id(index), floor: 1, payload: payload.clone() }])
    };
    let entries: Vec<_> = (1..).zip(payloads).map(logged).collect();
    let mut outcomes = Vec::new();
    for entries in entries.chunks(run) {
        store.apply_entries(entries, &mut outcomes).expect(WORKS);
        check_readers(&store);
    }
    while store.garbage_collector().step(7).expect(WORKS) {}
    (outcomes, dump(&engine))
}

/// Checks that readers see the newest revision, and a usage that agrees with its keys.
fn check_readers(store: &Store) {
    let reader = store.reader();
    let all = RangeRequest { range_end: "\0".into(), ..RangeRequest::key("\0") };
    let all = reader.range(&all).expect(WORKS);
    assert_eq!(all.header.revision, reader.revision());
    let query = ViewQuery::Usage { prefix: Bytes::new(), with_nested: true };
    let Ok(Response::Usage(found)) = reader.query_view().expect(WORKS).read(&query) else {
        panic!("the usage can be read");
    };
    for usage in found {
        let kvs = all.kvs.iter().filter(|kv| kv.key.starts_with(&usage.prefix));
        let sizes: Vec<u64> = kvs.map(|kv| (kv.key.len() + kv.value.len()) as u64).collect();
        assert_eq!((usage.keys, usage.bytes), (sizes.len() as u64, sizes.iter().sum()));
    }
}

/// The limit of a part was reached only while the command was rolled back. Readers then kept their
/// view from before that run.
#[test]
fn a_part_that_only_undoes_changes_does_not_hide_later_runs() {
    let limits = Some(PrefixLimits::default().keys(0));
    let limit = Command::SetLimits(SetLimitsRequest { prefix: "a".into(), limits });
    let put = |key| Command::from(PutRequest::new(key, "v"));
    let payloads = [
        bootstrap(COMMANDS_VERSION).to_payload(),
        limit.to_payload(),
        put("a").to_payload(),
        put("b").to_payload(),
    ];
    for part_size in (0..2_000).step_by(50) {
        let (outcomes, _) = play(&payloads, 1, ByteSize::new(part_size));
        assert!(outcomes[2].result.is_err() && outcomes[3].result.is_ok());
    }
}

#[test]
fn every_command_waits_for_the_cluster_version_of_its_row() {
    for command in Command::of_each_row().into_iter().filter(|command| command.since() > 0) {
        let waits = |version| {
            let start = (version > 0).then(|| bootstrap(version).to_payload());
            let payloads: Vec<_> = start.into_iter().chain([command.to_payload()]).collect();
            let result = play(&payloads, 1, ByteSize::mib(32)).0.pop().unwrap().result;
            matches!(result, Err(KvError::NotKnownToAll | KvError::MembersNotKept))
        };
        assert!(waits(command.since() - 1) && !waits(command.since()), "{command:?}");
    }
}

#[test]
fn restores_that_are_in_flight_together_share_the_room() {
    let put = |value| Command::from(PutRequest::new("k", value)).to_payload();
    let restore = |revision, restored_size| {
        let restore = RestoreRequest { key: "k".into(), revision, ..Default::default() };
        let request =
            GuardedRestoreRequest { restore, room: Some(300), restored_size, ..Default::default() };
        Command::GuardedRestore(request).to_payload()
    };
    let start = bootstrap(COMMANDS_VERSION).to_payload();
    let payloads = [start, put("1"), put("2"), restore(2, 0), restore(3, 0), restore(3, 259)];
    let (outcomes, _) = play(&payloads, 1, ByteSize::mib(32));
    let refusals: Vec<_> = outcomes[3..].iter().map(|it| it.result.clone().err()).collect();
    assert_eq!(refusals, [None, Some(KvError::NoSpace), None]);
}

proptest! {
    #![proptest_config(config(500))]

    #[test]
    fn runs_and_parts_change_nothing(
        mut payloads in prop::collection::vec(payload(), 1..50),
        run in 1..8_usize,
        part_size in 0..4_000_u64,
    ) {
        payloads.insert(0, bootstrap(COMMANDS_VERSION).to_payload());
        let whole = play(&payloads, 1, ByteSize::mib(32));
        prop_assert_eq!(play(&payloads, run, ByteSize::new(part_size)), whole);
    }
}
