//! Contended transactions have the effects of the same calls one after the other.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate::history::Keys;
use quorate::limits::PrefixLimits;
use quorate::recipes::Transacted;
use quorate::{Client, Error, Node, add, create_revision, delete, put, put_next};

use super::contention::join_all;
use super::{RESPONDS, open};

/// Draws a number, which decides what else the transaction does.
async fn call(db: &Client, lease: i64) -> Result<Transacted<Vec<(Bytes, Bytes)>>, Error> {
    let is_first = Cell::new(true);
    let called = db.transact(async |tx| {
        let number = tx.read_and_add(add("count", 1)).await?;
        if is_first.replace(false) {
            db.after(Duration::from_millis(1)).await?;
        }
        if number % 9 == 0 {
            assert_eq!(tx.read_prefix("log/").await?.len() as i64, number - 1);
        }
        let seen = tx.read_prefix("o/").await?;
        tx.write(put_next("log/", ""));
        match number % 7 {
            0 => tx.write(delete("o/owner")),
            1 => tx.write(put("o/owner", "1").lease(lease)),
            2 => _ = tx.read_and_add(add("o/owner", 1)).await?,
            3 => tx.write(put("o/owner", "5")),
            4 => tx.write(add("o/sum", number)),
            5 => tx.write(put(format!("o/{number}"), "")),
            _ => tx.require(create_revision("o/owner").greater(0)),
        }
        Ok(seen)
    });
    called.await
}

#[test]
fn results_and_history_equal_those_of_single_calls() {
    let [single, grouped] = [1, 80].map(|at_once| {
        let node = open();
        let grant = quorate::api::LeaseGrantRequest { id: 7, ttl: 3_600 };
        let lease = node.lease_grant_with(grant).wait().unwrap().id;
        let rounds =
            (0..80 / at_once).flat_map(|_| join_all((0..at_once).map(|_| call(&node, lease))));
        let mut results: Vec<_> = rounds.map(Result::unwrap).collect();
        results.sort_by_key(|it| it.revision);
        let changes = node.history(Keys::all()).map(Result::unwrap);
        (results, changes.map(|it| (it.revision, it.key, it.after)).collect::<Vec<_>>())
    });
    assert_eq!(single, grouped);
}

#[test]
fn each_run_sees_what_its_caller_has_written_before() {
    let node = open();
    join_all((0..20).map(async |caller| {
        for number in 0..10 {
            let key = format!("orders/{caller}/{number}");
            node.after(Duration::from_millis(caller)).await.unwrap();
            node.put(key.clone(), "").await.unwrap();
            let checked = node.transact(async |tx| {
                tx.read_and_add(add("invoice", 1)).await?;
                assert!(tx.read(&key).await?.is_some(), "{key} is missing");
                node.after(Duration::from_millis(1)).await
            });
            checked.await.unwrap();
        }
    }));
}

#[test]
fn limits_count_each_transaction() {
    let node = open();
    let fill = |node: &Node| {
        let counted = join_all((0..60).map(async |_| {
            let counted = node.transact(async |tx| {
                let number = tx.read_and_add(add("count", 1)).await?;
                tx.write(put(format!("limited/{number}"), ""));
                node.after(Duration::from_millis(1)).await
            });
            counted.await
        }));
        counted.iter().flatten().count() as u64
    };
    node.set_limits("limited/", PrefixLimits::default().keys(25)).wait().unwrap();
    assert_eq!(fill(&node), 25);
    node.set_limits("limited/", PrefixLimits::default().writes_per_second(5)).wait().unwrap();
    let begun = std::time::Instant::now();
    assert!(fill(&node) <= 5 * (2 + begun.elapsed().as_secs()));
}

#[test]
fn blocking_closures_get_their_own_revisions() {
    let node = open();
    let append = || {
        let done = node.transact(async |tx| {
            let text = [&tx.read("text").await?.unwrap_or_default()[..], b"x"].concat();
            node.sleep(Duration::from_millis(1));
            tx.write(quorate::put("text", text.clone()));
            Ok::<_, Error>(text.len() as i64)
        });
        done.wait().map(|it| (it.value, it.revision)).expect(RESPONDS)
    };
    let done: BTreeSet<_> = std::thread::scope(|scope| {
        let threads = [(); 8].map(|()| scope.spawn(|| [(); 20].map(|()| append())));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(done.into_iter().eq((1..=160).map(|size| (size, size + 1))));
}
