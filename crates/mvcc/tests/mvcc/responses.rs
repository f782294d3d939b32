//! Large responses at the members where no caller waits for them.

use quorate_kv_api::receipts::WriteTag;
use quorate_kv_api::{
    Caller, Command, CommandResponse, DeleteRangeRequest, KvError, OpResponse, PutRequest,
    RangeRequest, SortOrder, SortTarget, TxnRequest,
};
use quorate_types::{LoggedCommand, MemberId, since};

use crate::harness::{Row, TestStore, bootstrap, dump, entry, id};

/// Reads and deletes values for a remote client of member 1. Returns the keys in the response.
fn take_all(member: u64, count: usize, reads: bool) -> (usize, Vec<Row>) {
    let mut test = TestStore::new();
    test.store = test.store.responding_only(MemberId::new(member));
    test.apply(bootstrap(since::RECEIPTS)).expect("it is the first command");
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

/// Reads 5 MB so often that all of it exceeds the limit of a response. Returns whether the command
/// is applied, at a member with its caller and at one without.
fn reads_often(version: u32, request: &RangeRequest) -> [bool; 2] {
    [1, 2].map(|member| {
        let mut test = TestStore::new();
        test.store = test.store.responding_only(MemberId::new(member));
        test.apply(bootstrap(version)).expect("it is the first command");
        for key in 0..50 {
            test.apply(PutRequest::new(format!("a{key}"), vec![0; 100_000])).expect("it is valid");
        }
        let mut success = vec![request.clone().into(); 250];
        success.push(PutRequest::new("done", "").into());
        match test.apply(TxnRequest { success, ..TxnRequest::default() }) {
            Err(KvError::ResponseTooLarge { .. }) => false,
            other => other.map(|_| true).expect("nothing else is wrong"),
        }
    })
}

#[test]
fn keys_that_a_command_reads_and_drops_take_space_only_up_to_cluster_version_7() {
    let first = RangeRequest { range_end: "b".into(), limit: 1, ..RangeRequest::key("a") };
    let sorted = |target: SortTarget| RangeRequest {
        sort_order: SortOrder::Descend as i32,
        sort_target: target as i32,
        ..first.clone()
    };
    let filtered = RangeRequest { min_mod_revision: 50, limit: 0, ..first.clone() };
    for request in [sorted(SortTarget::Key), sorted(SortTarget::Value), filtered] {
        assert_eq!(reads_often(7, &request), [false; 2], "{request:?}");
        assert_eq!(reads_often(8, &request), [true; 2], "{request:?}");
    }
    assert_eq!(reads_often(7, &first), [true; 2]);
    assert_eq!(reads_often(8, &RangeRequest { limit: 49, ..sorted(SortTarget::Mod) }), [false; 2]);
}
