//! Transactions with closures beyond the limits of etcd's.

use quorate::api::DeleteRangeRequest;
use quorate::error::KvError;
use quorate::recipes::Jobs;
use quorate::settings::Limits;
use quorate::{Client, Config, Error, MemoryData, Node, Range, add, delete_prefix, put, put_next};

use super::{open, refusal};

fn enqueue(db: &Client, count: u32) -> Result<(), Error> {
    let jobs = Jobs::new(db, "jobs");
    db.transact(async |tx| (0..count).try_for_each(|_| tx.enqueue(&jobs, &"".into())))
        .wait()
        .map(drop)
}

#[test]
fn the_limit_counts_what_the_application_has_written() {
    for (txn_ops_max, limit) in [(128, 1_000), (20, 20), (256, 1_000), (1_200, 1_200)] {
        let config = Config::in_memory(&MemoryData::new());
        let node = Node::open(config.limits(Limits { txn_ops_max, ..Limits::default() })).unwrap();
        enqueue(&node, limit).unwrap();
        let count = u64::from(limit) + 1;
        assert_eq!(refusal(enqueue(&node, limit + 1)), KvError::TooManyOperations { count, limit });
    }
}

#[test]
fn a_large_prefix_is_one_read_that_notices_a_deletion() {
    let node = open();
    let key = |number: u32| format!("rows/{number:020000}");
    (0..100).for_each(|it| _ = node.put(key(it), "").wait().unwrap());
    let counted = node.transact(async |tx| {
        let count = tx.read_prefix("rows/").await?.len();
        node.delete(key(7)).await?;
        tx.write(put("count", count.to_string()));
        Ok::<_, Error>(count)
    });
    assert_eq!(counted.wait().unwrap().value, 99);
}

#[test]
fn only_later_writes_remain_of_a_deleted_prefix() {
    for deletion in [
        delete_prefix("list/"),
        DeleteRangeRequest { range_end: "\0".into(), ..delete_prefix("l") },
    ] {
        let node = open();
        ["list/", "list/a", "list/n", "list/z"]
            .into_iter()
            .for_each(|key| _ = node.put(key, "5").wait().unwrap());
        let replaced = node.transact(async |tx| {
            tx.write(put("list/early", ""));
            tx.write(deletion.clone());
            tx.write(put("list/a", "1"));
            tx.write(add("list/n", 2));
            tx.write(put_next("list/", "0"));
            Ok::<_, Error>((tx.read("list/z").await?, tx.read_prefix("list/").await?.len()))
        });
        assert_eq!(replaced.wait().unwrap().value, (None, 2));
        assert_eq!(
            Vec::from_iter(node.scan(Range::all()).map(|kv| kv.unwrap().value)),
            ["0", "1", "2"]
        );
    }
}
