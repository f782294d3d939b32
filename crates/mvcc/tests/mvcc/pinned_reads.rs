//! Missing keys and the states of indexes are read by shortcuts. A transaction takes none, so its
//! ranges say what is right.

use quorate_kv_api::{
    Command, CompactionRequest, DeleteRangeRequest, OpResponse, PutRequest, RangeRequest,
    RangeResponse, SortOrder, TxnRequest, prefix_end,
};
use quorate_mvcc::{Reader, StagedSnapshot, Store};
use quorate_types::SplitMix64;

use crate::concurrency::{apply, meddling};
use crate::harness::{TestStore, open};

const PREFIXES: [&str; 3] = ["a/%index/state/", "b/%index/state/", "a/%index/state/%index/state/"];

fn prefix(prefix: &'static str) -> RangeRequest {
    RangeRequest { range_end: prefix_end(prefix.as_bytes()), ..RangeRequest::key(prefix) }
}

fn any_key(random: &mut SplitMix64) -> String {
    // Most changes are elsewhere, so that states stay for a while.
    let folder = PREFIXES.get(random.below(12) as usize).unwrap_or(&"other/");
    format!("{folder}{}", random.below(4))
}

fn any_command(random: &mut SplitMix64, revision: i64) -> Command {
    let delete = DeleteRangeRequest::key(any_key(random));
    let size = if random.below(40) == 0 { 20_000 } else { 4 };
    let put = PutRequest::new(any_key(random), format!("{revision:0size$}"));
    match random.below(40) {
        0 => CompactionRequest { revision: revision - 3, physical: false }.into(),
        1 => DeleteRangeRequest::prefix("a/").into(),
        2..6 => {
            TxnRequest { success: vec![delete.into(), put.into()], ..Default::default() }.into()
        }
        6..20 => delete.into(),
        _ => put.into(),
    }
}

fn any_read(random: &mut SplitMix64, revision: i64) -> RangeRequest {
    let states = prefix(PREFIXES[random.below(3) as usize]);
    let request = match random.below(10) {
        0 => RangeRequest { limit: 1, ..states },
        1 => RangeRequest { count_only: true, ..states },
        2 => RangeRequest { limit: 2, sort_order: SortOrder::Descend.into(), ..states },
        3 => RangeRequest { keys_only: true, min_mod_revision: revision - 9, ..states },
        4 => RangeRequest { range_end: "c".into(), ..states },
        5 | 6 => states,
        _ => RangeRequest::key(any_key(random)),
    };
    let pinned = (revision + 1 - random.below(8) as i64).max(0);
    RangeRequest { revision: if random.below(4) == 0 { 0 } else { pinned }, ..request }
}

fn in_txn(reader: &Reader, request: &RangeRequest) -> Option<RangeResponse> {
    let txn = TxnRequest { success: vec![request.clone().into()], ..TxnRequest::default() };
    match reader.txn(&txn).ok()?.responses.pop()?.response {
        Some(OpResponse::Range(found)) => Some(found),
        other => panic!("a range has the response {other:?}"),
    }
}

fn install(source: &Store, target: &mut Store) {
    let mut snapshot = source.snapshot().expect("memory does not fail");
    let mut staged = StagedSnapshot::begin(target.engine()).expect("memory does not fail");
    while let Some(block) = snapshot.next_block().expect("memory does not fail") {
        staged.push_block(&block).expect("the block is intact");
    }
    target.install(staged).expect("the snapshot is complete");
}

#[test]
fn shortcuts_change_no_result_through_deletions_restarts_and_snapshots() {
    for seed in 0..20 {
        let mut random = SplitMix64::new(seed);
        let mut leader = TestStore::new();
        let mut follower = TestStore::new();
        for _ in 0..400 {
            let command = any_command(&mut random, leader.store.reader().revision());
            let _may_be_refused = leader.apply(command);
            match random.below(50) {
                0 => leader.store = open(&leader.engine),
                1..4 => {
                    install(&leader.store, &mut follower.store);
                    follower.skip_to(leader.next());
                }
                // It goes its own way, so that a snapshot may also lead back.
                4..30 => {
                    for _ in 0..2 {
                        let revision = follower.store.reader().revision();
                        let _may_be_refused = follower.apply(any_command(&mut random, revision));
                    }
                }
                _ => {}
            }
            for reader in [leader.store.reader(), follower.store.reader()] {
                for _ in 0..6 {
                    let request = any_read(&mut random, reader.revision());
                    let expected = in_txn(&reader, &request);
                    assert_eq!(reader.range(&request).ok(), expected, "seed {seed}: {request:?}");
                }
            }
        }
    }
}

#[test]
fn a_part_of_the_states_ends_at_its_limit() {
    let mut single = TestStore::new();
    for name in ["x", "y", "z"] {
        single.apply(PutRequest::new(format!("{}{name}", PREFIXES[0]), "")).unwrap();
    }
    for _ in 0..2 {
        let request = RangeRequest { limit: 1, ..prefix(PREFIXES[0]) };
        let part = single.store.reader().range_part(&request).unwrap();
        assert_eq!((part.kvs.len(), part.count, part.more), (1, 1, true));
    }
}

#[test]
fn a_state_is_seen_as_soon_as_the_engine_has_it() {
    let (engine, mut store) = meddling();
    let states = prefix(PREFIXES[0]);
    for index in 1..=3 {
        let reader = store.reader();
        assert_eq!(reader.range(&states).unwrap().count, index as i64 - 1);
        let states = states.clone();
        let hook = move || assert_eq!(reader.range(&states).unwrap().count, index as i64);
        *engine.after_write.lock().unwrap() = Some(Box::new(hook));
        apply(&mut store, index, PutRequest::new(format!("{}{index}", PREFIXES[0]), ""));
    }
}
