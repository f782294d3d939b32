//! Test of the memory that one request needs, on a member with real stores. It is a separate
//! process, so that no other memory is counted.

use std::fs;
use std::time::Instant;

use procfs_core::FromRead as _;
use procfs_core::process::Status;
use quorate::api::TxnRequest;
use quorate::settings::Limits;
use quorate::{Config, Node, Range, put};
use quorate_types::ByteSize;
use tempfile::TempDir;

/// Returns the peak memory of the process since the last call.
fn peak() -> ByteSize {
    let status = Status::from_file("/proc/self/status").expect("Linux tells it");
    let kib = status.vmhwm.expect("it is there");
    fs::write("/proc/self/clear_refs", "5").expect("the peak can be reset");
    ByteSize::kib(kib)
}

/// Puts keys and deletes them in one request; returns the growth of memory.
fn delete(keys: usize, value_len: usize, per_txn: usize) -> ByteSize {
    let folder = TempDir::new().expect("a temporary folder");
    let mut config = Config::new(folder.path()).named("memory");
    config = config.limits(Limits { txn_ops_max: 10_000, ..Limits::default() });
    config = config.request_timeout(std::time::Duration::from_mins(50));
    let node = Node::open(config).expect("opens");
    let value = vec![7; value_len];
    let keys: Vec<String> = (0..keys).map(|i| format!("key/{i:09}")).collect();
    for keys in keys.chunks(per_txn) {
        let success = keys.iter().map(|key| put(key.clone(), value.clone()).into()).collect();
        let txn = TxnRequest { success, ..TxnRequest::default() };
        node.client().txn_with(txn).wait().expect("fits");
    }
    peak();
    let before = peak();
    let begun = Instant::now();
    let deleted = node.delete_prefix("key/").wait().expect("deleted").deleted;
    let grown = ByteSize::new(peak().bytes().saturating_sub(before.bytes()));
    println!("{} keys of {value_len} bytes: {grown} more, {:?}", keys.len(), begun.elapsed());
    assert_eq!(deleted, keys.len() as i64);
    assert_eq!(node.range(Range::all().count_only()).wait().expect("read").count, 0);
    grown
}

#[test]
fn a_large_deletion_needs_little_memory() {
    for (keys, value_len, per_txn) in [(300, 1 << 20, 1), (400_000, 100, 5_000)] {
        let grown = delete(keys, value_len, per_txn);
        assert!(grown < ByteSize::mib(150), "{grown} for {keys} keys of {value_len} bytes");
    }
}
