//! Large responses at the members where no caller waits for them.

use quorate_kv_api::protocol::{Command, CommandResponse};
use quorate_kv_api::receipts::{RECEIPTS_VERSION, WriteTag};
use quorate_kv_api::{
    Caller, DeleteRangeRequest, OpResponse, PutRequest, RangeRequest, TxnRequest,
};
use quorate_types::{LoggedCommand, MemberId};

use crate::harness::{Row, TestStore, bootstrap, dump, entry, id};

/// Reads and deletes values for a remote client of member 1. Returns the keys in the response.
fn take_all(member: u64, count: usize, reads: bool) -> (usize, Vec<Row>) {
    let mut test = TestStore::new();
    test.store = test.store.responding_only(MemberId::new(member));
    test.apply(bootstrap(RECEIPTS_VERSION)).expect("it is the first command");
    for key in 0..count {
        test.apply(PutRequest::new(format!("a{key}"), vec![0; 100_000])).expect("it is valid");
    }
    let read = RangeRequest { range_end: "b".into(), count_only: !reads, ..RangeRequest::key("a") };
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: !reads };
    let txn = TxnRequest { success: vec![read.into(), delete.into()], ..TxnRequest::default() };
    let tag = WriteTag { client_low: 1, sequence: 1, floor: 1, ..WriteTag::default() };
    let payload = Command::from(txn).to_tagged_payload(&Caller::default(), Some(&tag));
    let entry = entry(test.next(), vec![LoggedCommand { id: id(test.next()), floor: 1, payload }]);
    let mut outcomes = Vec::new();
    test.store.apply_entries(&[entry], &mut outcomes).expect("memory does not fail");
    let Ok(CommandResponse::Txn(txn)) = &outcomes[0].result else { panic!("{outcomes:?}") };
    let listed = txn.responses.iter().map(|op| match &op.response {
        Some(OpResponse::Range(range)) => range.kvs.len(),
        Some(OpResponse::DeleteRange(deleted)) => deleted.prev_kvs.len(),
        _ => 0,
    });
    (listed.sum(), dump(&test.engine))
}

#[test]
fn only_the_member_of_the_caller_builds_a_response_that_is_too_large_for_a_receipt() {
    for (count, reads) in [20, 21, 50].into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let (own, expected) = take_all(1, count, reads);
        let (other, rows) = take_all(2, count, reads);
        assert_eq!((own, other), (count, count.min(21)));
        assert!(rows == expected, "the members store the same");
    }
}
