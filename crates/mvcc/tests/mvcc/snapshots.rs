//! Snapshots: creating, staging, installing, and refusal of invalid ones.

use std::assert_matches;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv_api::{Command, DeleteRangeRequest, PutRequest, RangeRequest};
use quorate_mvcc::{ReadLimits, SnapshotReader, StagedSnapshot, Store, StoreError};
use quorate_types::ByteSize;

use crate::generate::{command, config};
use crate::harness::{TestStore, dump, engine, entry, hash, numbered, open};

pub(crate) fn blocks(mut snapshot: SnapshotReader) -> Vec<Bytes> {
    let mut blocks = Vec::new();
    let mut left = snapshot.size_max().expect("memory does not fail");
    while let Some(block) = snapshot.next_block().expect("memory does not fail") {
        left =
            left.checked_sub(block.len() as u64 + 16).expect("no stream is longer than its bound");
        blocks.push(block);
    }
    blocks
}

pub(crate) fn stage(store: &Store, blocks: &[Bytes]) -> Result<StagedSnapshot, StoreError> {
    let mut staged = StagedSnapshot::begin(store.engine())?;
    for block in blocks {
        staged.push_block(block)?;
    }
    staged.finish()?;
    Ok(staged)
}

proptest! {
    #![proptest_config(config(60))]

    #[test]
    fn snapshots_contain_the_whole_state(
        commands in prop::collection::vec(command(), 0..40),
        other in prop::collection::vec(command(), 0..10),
        later in prop::collection::vec(command(), 0..10),
        block_size in prop::sample::select(vec![0, 80, 300, 1 << 18]),
    ) {
        let mut from = TestStore::new();
        let snapshot_block_size = ByteSize::new(block_size);
        let limits = ReadLimits { snapshot_block_size, ..ReadLimits::default() };
        from.store = from.store.with_read_limits(limits);
        for command in commands {
            let _refused_or_not = from.apply(command);
        }
        let snapshot = from.store.snapshot().unwrap();
        let position = from.store.applied();
        let before = dump(&from.engine);
        let hash_before = hash(&from.store, 0);
        // Changes after the snapshot was taken are not part of it.
        for command in later {
            let _refused_or_not = from.apply(command);
        }
        prop_assert_eq!(snapshot.position(), position);
        let mut to = TestStore::new();
        for command in other {
            let _refused_or_not = to.apply(command);
        }
        let reader = to.store.reader();
        let staged = stage(&to.store, &blocks(snapshot)).unwrap();
        prop_assert_eq!(staged.position(), position);
        to.store.install(staged).unwrap();
        prop_assert_eq!(dump(&to.engine), before);
        prop_assert_eq!(hash(&to.store, 0), hash_before);
        prop_assert_eq!((to.store.applied(), reader.applied()), (position, position));
        // The installed state survives an immediate crash.
        to.engine.crash();
        prop_assert_eq!(open(&to.engine).applied(), position);
    }

    #[test]
    fn invalid_blocks_are_refused_without_effect(
        commands in prop::collection::vec(command(), 1..20),
        at in any::<prop::sample::Index>(),
        (index, byte) in (any::<prop::sample::Index>(), 1u8..),
        is_checked in any::<bool>(),
    ) {
        let mut from = TestStore::new();
        for command in commands {
            let _refused_or_not = from.apply(command);
        }
        let blocks = blocks(from.store.snapshot().unwrap());
        let mut to = TestStore::new();
        to.apply(PutRequest::new("mine", "v")).unwrap();
        let before = dump(&to.engine);

        // Changes one byte. With a correct checksum, this may only be detected at the end block.
        let at = at.index(blocks.len());
        let mut other = blocks[at].to_vec();
        let index = 4 + index.index(other.len() - 4);
        other[index] ^= byte;
        if is_checked {
            let checksum = crc32c::crc32c(&other[4..]);
            other[..4].copy_from_slice(&checksum.to_be_bytes());
        }
        let mut forged = blocks.clone();
        forged[at] = other.into();
        prop_assert!(stage(&to.store, &forged).is_err());
        prop_assert_eq!(dump(&to.engine), before);

        // After a refused block, the correct one is accepted.
        let mut staged = StagedSnapshot::begin(to.store.engine()).unwrap();
        for (number, block) in blocks.iter().enumerate() {
            if number == at && !is_checked {
                prop_assert!(staged.push_block(&forged[at]).is_err());
            }
            staged.push_block(block).unwrap();
        }
        to.store.install(staged).unwrap();
        prop_assert_eq!(dump(&to.engine), dump(&from.engine));
    }
}

/// Creates a store with a snapshot of several blocks. The value of a key is its number plus
/// `offset`.
fn large(offset: u8) -> TestStore {
    let mut single = TestStore::new();
    for number in 0..40u8 {
        let key = format!("key{number:03}");
        single
            .apply(PutRequest::new(key, vec![number + offset; 30_000]))
            .expect("puts are accepted");
    }
    single
}

#[test]
fn blocks_are_bounded() {
    let blocks = blocks(large(0).store.snapshot().unwrap());
    assert!(blocks.len() > 8, "{}", blocks.len());
    assert!(blocks.iter().all(|block| block.len() < 256 * 1024 + 30_100));
}

#[test]
fn malformed_blocks_are_refused_and_can_be_sent_again() {
    let blocks = blocks(large(0).store.snapshot().unwrap());
    let mut to = TestStore::new();
    let mut staged = StagedSnapshot::begin(to.store.engine()).unwrap();
    let malformed = |staged: &mut StagedSnapshot, block: &[u8]| {
        let number = staged.part().blocks;
        let error = staged.push_block(block).unwrap_err();
        assert!(
            matches!(error, StoreError::MalformedSnapshot { block, .. } if block == number),
            "{error}"
        );
    };
    for (number, block) in blocks.iter().enumerate() {
        malformed(&mut staged, b"");
        malformed(&mut staged, &block[..block.len() - 1]);
        for flipped in [0, 4, 5, 13, block.len() / 2, block.len() - 1] {
            let mut damaged = block.to_vec();
            damaged[flipped] ^= 0x10;
            malformed(&mut staged, &damaged);
        }
        malformed(&mut staged, &blocks[(number + 1) % blocks.len()]);
        assert!(staged.finish().is_err());
        staged.push_block(block).unwrap();
    }
    malformed(&mut staged, &blocks[0]);
    to.store.install(staged).unwrap();
    assert_eq!(to.value("key007"), Some(vec![7; 30_000].into()));
}

#[test]
fn an_incomplete_snapshot_is_not_installed() {
    let blocks = blocks(large(0).store.snapshot().unwrap());
    let mut to = TestStore::new();
    to.apply(PutRequest::new("mine", "v")).unwrap();
    let mut staged = StagedSnapshot::begin(to.store.engine()).unwrap();
    for block in &blocks[..blocks.len() - 1] {
        staged.push_block(block).unwrap();
    }
    let error = to.store.install(staged).unwrap_err();
    assert!(matches!(error, StoreError::IncompleteSnapshot { .. }) && error.is_retryable());
    assert_eq!(to.value("mine"), Some("v".into()));
    to.apply(PutRequest::new("mine", "w")).unwrap();
}

#[test]
fn snapshot_repeats_the_same_blocks_while_the_store_changes() {
    let mut from = large(0);
    let limits = ReadLimits { snapshot_block_size: ByteSize::new(1), ..ReadLimits::default() };
    from.store = from.store.with_read_limits(limits);
    let all = blocks(from.store.snapshot().unwrap());
    let mut snapshot = from.store.snapshot().unwrap();
    from.apply(PutRequest::new("key001", "changed")).unwrap();
    let to = TestStore::new();
    let mut staged = StagedSnapshot::begin(to.store.engine()).unwrap();
    for (number, block) in all.iter().enumerate() {
        // Reads a few blocks ahead, then returns to one block after the previous position.
        for ahead in &all[number..all.len().min(number + 3)] {
            assert_eq!(snapshot.next_block().unwrap().as_ref(), Some(ahead));
        }
        staged.push_block(block).unwrap();
        snapshot.go_back(staged.part().blocks);
        assert_eq!(snapshot.part(), staged.part());
    }
    assert_eq!(snapshot.next_block().unwrap(), None);
    let size: usize = all.iter().map(Bytes::len).sum();
    assert_eq!((snapshot.part().blocks, snapshot.part().size), (all.len() as u64, size as u64));
}

#[test]
fn blocks_of_two_snapshots_do_not_mix() {
    // The two snapshots differ only in values, so each block of one could belong to the other.
    let first = blocks(large(0).store.snapshot().unwrap());
    let second = blocks(large(1).store.snapshot().unwrap());
    assert_eq!(first[0], second[0]);
    let mixed: Vec<Bytes> = [&first[..3], &second[3..]].concat();
    let error = stage(&TestStore::new().store, &mixed).err();
    assert_matches!(error, Some(StoreError::MalformedSnapshot { .. }));
}

#[test]
fn installing_a_snapshot_clears_cached_versions() {
    let put = |single: &mut TestStore, keys: &[&'static str]| {
        for key in keys {
            single.apply(PutRequest::new(*key, "v")).expect("puts are accepted");
        }
    };
    let mut from = TestStore::new();
    put(&mut from, &["a", "b", "b", "c"]);
    from.apply(DeleteRangeRequest { key: "c".into(), ..DeleteRangeRequest::default() }).unwrap();
    let mut to = TestStore::new();
    // In this store, `b` has one version and `a` is absent, and both are cached.
    put(&mut to, &["b", "c", "a"]);
    to.apply(DeleteRangeRequest { key: "a".into(), ..DeleteRangeRequest::default() }).unwrap();
    let staged = stage(&to.store, &blocks(from.store.snapshot().unwrap())).unwrap();
    to.store.install(staged).unwrap();
    to.skip_to(from.next());
    for single in [&mut from, &mut to] {
        put(single, &["a", "b", "c"]);
    }
    assert_eq!(dump(&to.engine), dump(&from.engine));
}

#[test]
fn deduplication_survives_a_snapshot() {
    let mut from = open(&engine());
    let put = numbered(1, &Command::from(PutRequest::new("k", "v")));
    let mut membered = entry(1, vec![put.clone()]);
    membered.membership = Some(Bytes::from_static(b"members"));
    from.apply_entries(&[membered], &mut Vec::new()).unwrap();
    let snapshot = from.snapshot().unwrap();
    assert_eq!((snapshot.membership(), snapshot.revision()), (Bytes::from_static(b"members"), 2));
    let mut to = Store::open(Arc::new(engine())).unwrap();
    let staged = stage(&to, &blocks(snapshot)).unwrap();
    to.install(staged).unwrap();
    assert_eq!(to.membership(), "members");
    let mut outcomes = Vec::new();
    to.apply_entries(&[entry(1, vec![]), entry(2, vec![put])], &mut outcomes).unwrap();
    assert_eq!(outcomes, []);
    assert_eq!(to.reader().range(&RangeRequest::key("k")).unwrap().kvs[0].version, 1);
}
