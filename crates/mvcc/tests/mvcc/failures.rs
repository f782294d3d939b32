//! Disk failures, invalid tables and contract violations.

use std::assert_matches;
use std::io::ErrorKind;
use std::sync::Arc;

use quorate_kv_api::{
    KvError, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, TxnRequest,
};
use quorate_mvcc::{RequestError, StagedSnapshot, Store, StoreError};
use quorate_storage::{Engine, Table, WriteBatch};

use crate::harness::{TestStore, engine, entry, numbered, open};

const META: Table = Table("meta");
const LIVE: Table = Table("live");

#[test]
fn a_failed_write_stops_the_store() {
    let mut single = TestStore::new();
    single.apply(PutRequest::new("k", "1")).unwrap();
    single.engine.fail_next_write(ErrorKind::StorageFull);
    let put = |sequence| {
        let command = numbered(sequence, &PutRequest::new("k", "2").into());
        [entry(sequence, vec![command])]
    };
    let mut outcomes = Vec::new();
    let error = single.store.apply_entries(&put(2), &mut outcomes).unwrap_err();
    assert!(matches!(error, StoreError::Storage(_)) && error.is_outcome_unknown(), "{error}");
    let error = single.store.apply_entries(&put(3), &mut outcomes).unwrap_err();
    assert!(matches!(error, StoreError::Stopped { .. }), "{error}");
    assert_eq!(outcomes, []);

    single.engine.reopen();
    let mut store = open(&single.engine);
    store.apply_entries(&put(2), &mut outcomes).unwrap();
    assert_eq!(outcomes.len(), 1);
}

#[test]
fn a_failed_read_is_reported() {
    let single = TestStore::new();
    single.engine.corrupt_next_read();
    let error = single.store.reader().range(&RangeRequest::key("k")).unwrap_err();
    assert!(matches!(error, RequestError::Failed(StoreError::Storage(_))), "{error}");
    assert!(!error.is_outcome_unknown() && !error.is_retryable());
}

#[test]
fn a_failed_read_does_not_end_a_snapshot() {
    let mut single = TestStore::new();
    single.apply(PutRequest::new("k", "1")).unwrap();
    let mut source = single.store.snapshot().unwrap();
    let mut staged = StagedSnapshot::only_checking();
    staged.push_block(&source.next_block().unwrap().unwrap()).unwrap();
    single.engine.corrupt_next_read();
    source.next_block().unwrap_err();
    while let Some(block) = source.next_block().unwrap() {
        staged.push_block(&block).unwrap();
    }
    staged.finish().unwrap();
}

fn open_with(table: Table, key: &'static str, value: &'static [u8]) -> Result<Store, StoreError> {
    let engine = engine();
    open(&engine);
    let mut batch = WriteBatch::new();
    batch.put(table, key, value);
    engine.write(&batch).expect("memory does not fail");
    Store::open(Arc::new(engine))
}

#[test]
fn invalid_tables_are_refused() {
    let newer = open_with(META, "format", &[0, 0, 0, 13]).err();
    assert_matches!(newer, Some(StoreError::NewerFormat { found: 13, supported: 12 }));
    let others = [Table("sessions"), Table("leases")].map(|table| (table, "bad"));
    for (table, key) in [(META, "format"), (META, "head")].into_iter().chain(others) {
        let error = open_with(table, key, b"?").err();
        assert_matches!(error, Some(StoreError::Corrupt { .. }));
    }
    let engine = engine();
    let mut batch = WriteBatch::new();
    batch.put(LIVE, "k", "v");
    engine.write(&batch).unwrap();
    let error = Store::open(Arc::new(engine)).err();
    assert_matches!(error, Some(StoreError::Corrupt { table: "meta", .. }));
}

#[test]
fn corrupt_records_are_reported_with_their_key() {
    // The second record is well-formed, but its revision is greater than that of the store.
    for record in [&b"?"[..], b"\x01\x63\x00\x02\x01\x00v"] {
        let mut store = open_with(LIVE, "k", record).unwrap();
        let put = numbered(1, &PutRequest::new("k", "v").into());
        let error = store.apply_entries(&[entry(1, vec![put])], &mut Vec::new()).unwrap_err();
        assert!(
            matches!(&error, StoreError::Corrupt { table: "live", key, .. } if key == "k"),
            "{error}"
        );
    }
}

#[test]
fn inconsistent_lease_keys_are_reported() {
    let mut store = open_with(Table("lease_keys"), "\0\0\0\0\0\0\0\x07k", b"\x01").unwrap();
    let commands = vec![
        numbered(1, &LeaseGrantRequest { id: 7, ttl: 9 }.into()),
        numbered(2, &PutRequest::new("k", "v").into()),
        numbered(3, &LeaseRevokeRequest { id: 7 }.into()),
    ];
    let error = store.apply_entries(&[entry(1, commands)], &mut Vec::new()).unwrap_err();
    assert!(matches!(&error, StoreError::Corrupt { table: "lease_keys", .. }), "{error}");
}

#[test]
fn read_only_transactions_refuse_writes() {
    let single = TestStore::new();
    let txn =
        TxnRequest { failure: vec![PutRequest::new("k", "v").into()], ..TxnRequest::default() };
    let error = single.store.reader().txn(&txn).unwrap_err();
    assert!(matches!(error, RequestError::Refused(KvError::NotReadOnly)), "{error}");
}

#[test]
#[should_panic(expected = "grow: ")]
fn positions_must_ascend() {
    let mut store = open(&engine());
    let _never_returns =
        store.apply_entries(&[entry(2, vec![]), entry(1, vec![])], &mut Vec::new());
}
