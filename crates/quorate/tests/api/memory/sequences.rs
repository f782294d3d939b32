//! The operations of a closure on one key give what single requests would give in sequence.

use std::time::Duration;

use bytes::Bytes;
use quorate::api::TxnOp;
use quorate::error::KvError;
use quorate::{Client, Error, Range, add, delete, delete_prefix, put, put_with_ttl};
use quorate_types::SplitMix64;

use super::contention::join_all;
use super::{RESPONDS, eventually, open, refusal};

const KEY: &str = "stock/tea";

#[derive(Clone, Debug)]
enum Step {
    Write(TxnOp),
    Read,
    List,
    ReadAndAdd(i64),
}

/// What the reads have returned, and the value and the lease at the end.
type Outcome = Result<(Vec<Option<Bytes>>, Option<(Bytes, i64)>), KvError>;

fn draw(random: &mut SplitMix64, lease: i64) -> Step {
    let mut pick = |all: &[i64]| all[random.draw() as usize % all.len()];
    let delta = pick(&[-3, -1, 1, 2, 2, i64::MAX, i64::MIN]);
    let bound = pick(&[0, 3, 6]);
    Step::Write(match pick(&[0, 0, 0, 1, 1, 2, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]) {
        0 => add(KEY, delta).into(),
        1 => add(KEY, delta).at_least(bound).into(),
        2 => add(KEY, delta).at_most(bound).into(),
        3 => put(KEY, bound.to_string()).into(),
        4 => put(KEY, "4").lease(lease).into(),
        5 => put(KEY, "text").into(),
        6 => delete(KEY).into(),
        7 => delete_prefix("stock/").into(),
        8 => put(KEY, "2").keep_lease().into(),
        9 => put(KEY, "").keep_value().into(),
        10 => return Step::Read,
        11 => return Step::List,
        _ => return Step::ReadAndAdd(delta),
    })
}

async fn one_by_one(db: &Client, steps: &[Step]) -> Result<Vec<Option<Bytes>>, Error> {
    let mut seen = Vec::new();
    for step in steps {
        match step {
            Step::Write(op) => _ = db.txn().then(op.clone()).commit().await?,
            Step::Read | Step::List => seen.push(db.get(KEY).await?.map(|kv| kv.value)),
            Step::ReadAndAdd(delta) => {
                let added = db.transact(async |tx| tx.read_and_add(add(KEY, *delta)).await);
                seen.push(Some(added.await?.value.to_string().into()));
            }
        }
    }
    Ok(seen)
}

async fn at_once(db: &Client, steps: &[Step]) -> Result<Vec<Option<Bytes>>, Error> {
    let done = db.transact(async |tx| {
        let mut seen = Vec::new();
        for step in steps {
            match step {
                Step::Write(op) => tx.write(op.clone()),
                Step::Read => seen.push(tx.read(KEY).await?),
                Step::List => seen.push(tx.read_prefix("stock/").await?.pop().map(|it| it.1)),
                Step::ReadAndAdd(delta) => {
                    seen.push(Some(tx.read_and_add(add(KEY, *delta)).await?.to_string().into()));
                }
            }
        }
        Ok::<_, Error>(seen)
    });
    Ok(done.await?.value)
}

fn outcome(db: &Client, seen: Result<Vec<Option<Bytes>>, Error>) -> Outcome {
    let stored = db.get(KEY).wait().expect(RESPONDS).map(|kv| (kv.value, kv.lease));
    match seen {
        Ok(seen) => Ok((seen, stored)),
        refused => Err(refusal(refused)),
    }
}

#[test]
fn random_sequences_give_the_results_and_errors_of_single_requests() {
    let node = open();
    let db = node.namespaced("shop/");
    let lease = db.lease(Duration::from_hours(1)).wait().unwrap().id();
    let mut random = SplitMix64::new(1);
    for round in 0..1_500 {
        let reset = || {
            let first: TxnOp = match round % 5 {
                0 => delete(KEY).into(),
                1 => put(KEY, "-5").into(),
                _ => put(KEY, "3").lease(lease).into(),
            };
            db.txn().then(first).commit().wait().unwrap().header.revision
        };
        let steps = Vec::from_iter((0..1 + round % 4).map(|_| draw(&mut random, lease)));
        reset();
        let expected = outcome(&db, pollster::block_on(one_by_one(&db, &steps)));
        let before = reset();
        let found = outcome(&db, pollster::block_on(at_once(&db, &steps)));
        assert_eq!(found, expected, "{steps:?}");
        let after = db.range(Range::key(KEY)).wait().unwrap().header.revision;
        assert!(after <= before + i64::from(found.is_ok()), "{steps:?}");
    }
}

#[test]
fn several_additions_to_one_key_conflict_with_nothing() {
    let node = open();
    node.add(KEY, 100).wait().unwrap();
    let runs = std::cell::Cell::new(0);
    let orders = join_all((0..40).map(async |_| {
        let order = node.transact(async |tx| {
            runs.set(runs.get() + 1);
            tx.write(add(KEY, -2).at_least(0));
            tx.write(add(KEY, -1).at_least(0));
            node.add(KEY, 0).await
        });
        order.await
    }));
    assert_eq!((orders.iter().flatten().count(), runs.get()), (33, 40));
    assert_eq!(node.add(KEY, 0).wait().unwrap(), 1);
}

#[test]
fn additions_keep_the_first_time_to_live() {
    let node = open();
    let (brief, long) = (Duration::from_millis(200), Duration::from_hours(1));
    let written = node.transact(async |tx| {
        tx.write(add("brief/added", 1));
        tx.write(add("brief/added", 1).ttl(brief));
        tx.write(add("brief/added", 1).ttl(long));
        tx.write(put_with_ttl("brief/put", "1", brief));
        tx.write(add("brief/put", 1).ttl(long));
        tx.write(add("permanent", 1).ttl(brief));
        tx.write(put("permanent", "1"));
        Ok::<_, Error>(())
    });
    written.wait().unwrap();
    eventually(|| node.list(Range::prefix("brief/")).wait().unwrap().is_empty().then_some(()));
    assert!(node.get("permanent").wait().unwrap().is_some());
}
