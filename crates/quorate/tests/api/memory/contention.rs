//! Transactions and locks for which many tasks contend.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate::auth::Access;
use quorate::recipes::{Mutex, RecipeError, Session, Transacted};
use quorate::{Client, Error, add, put, put_next, version};
use quorate_kv_api::CommandRow as _;
use quorate_kv_api::group::GroupRequest;

use super::{open, open_three};
use crate::memory::{RESPONDS, eventually};

/// Runs futures at once on this thread.
pub(super) fn join_all<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let mut running: Vec<_> = futures.into_iter().map(|it| (Box::pin(it), Poll::Pending)).collect();
    pollster::block_on(poll_fn(|context| {
        for (future, output) in running.iter_mut().filter(|it| it.1.is_pending()) {
            *output = future.as_mut().poll(context);
        }
        if running.iter().all(|it| it.1.is_ready()) { Poll::Ready(()) } else { Poll::Pending }
    }));
    let ready = |(_, output)| if let Poll::Ready(output) = output { Some(output) } else { None };
    running.into_iter().filter_map(ready).collect()
}

/// Counts up. It yields after its read, so that those in one [`join_all`] conflict.
async fn count(
    db: &Client,
    also: impl Fn(&mut quorate::recipes::AsyncTransaction),
) -> Result<Transacted<i64>, Error> {
    let is_first = AtomicBool::new(true);
    let counted = db.transact(async |tx| {
        let number = tx.read_and_add(add("a/count", 1)).await?;
        if is_first.swap(false, Ordering::Relaxed) {
            db.after(Duration::from_millis(1)).await?;
        }
        also(tx);
        Ok(number)
    });
    counted.await
}

fn total(db: &Client) -> i64 {
    db.add("a/count", 0).wait().expect(RESPONDS)
}

/// A new cluster has groups once all members have started. A worker learns of that a little later.
fn await_groups(db: &Client) {
    eventually(|| (db.backend().cluster_version() >= GroupRequest::SINCE).then_some(()));
}

/// The last runs of conflicting transactions see the same one only if they share a command.
fn applied_revision(db: &Client) -> i64 {
    db.status().wait().expect(RESPONDS).revision
}

#[test]
fn callers_share_commands_and_each_gets_its_own_number_and_revision() {
    let (_network, nodes) = open_three();
    nodes.iter().for_each(|node| await_groups(node));
    total(&nodes[0]);
    let runs = Cell::new(0);
    let seen = vec![Cell::new(0); 600];
    let counted = join_all((0..600).map(async |index| {
        let node = &nodes[index % 3];
        let counted = count(node, |tx| {
            runs.set(runs.get() + 1);
            seen[index].set(applied_revision(node));
            tx.write(put_next("log/", ""));
        });
        counted.await
    }));
    let (numbers, revisions): (BTreeSet<i64>, BTreeSet<i64>) =
        counted.into_iter().map(Result::unwrap).map(|it| (it.value, it.revision)).unzip();
    assert!(numbers.into_iter().eq(1..=600));
    assert_eq!(revisions.len(), 600);
    let commands = BTreeSet::from_iter(seen.iter().map(Cell::get)).len();
    assert!(commands < 400 && runs.get() < 3_000, "{commands} and {runs:?}");
    assert_eq!(nodes[0].delete_prefix("log/").wait().unwrap().deleted, 600);
}

#[test]
fn transfers_between_many_contended_keys_share_commands() {
    let node = open();
    await_groups(&node);
    let readers = Cell::new(0);
    let transfers = join_all((0..600).map(async |index| {
        let is_first = Cell::new(true);
        let transfer = node.transact(async |tx| {
            tx.read_and_add(add(format!("{}", index % 20), 1)).await?;
            // They conflict only if all have read before the first one commits.
            readers.set(readers.get() + u32::from(is_first.replace(false)));
            while readers.get() < 600 {
                node.after(Duration::from_millis(100)).await?;
            }
            tx.read_and_add(add(format!("{}", index / 30), -1))
                .await
                .map(|_| applied_revision(&node))
        });
        transfer.await.map(|it| (it.revision, it.value)).unwrap()
    }));
    let (revisions, seen): (BTreeSet<i64>, BTreeSet<i64>) = transfers.into_iter().unzip();
    assert!(revisions.len() == 600 && seen.len() < 400, "{} commands", seen.len());
    assert!(node.list(quorate::Range::all()).wait().unwrap().iter().all(|kv| kv.value == "0"));
}

#[test]
fn a_transaction_within_a_closure_does_not_queue_behind_it() {
    let node = open();
    let inner = |_: &mut _| {
        let runs = Cell::new(0);
        let read = node.transact(async |tx| {
            runs.set(runs.get() + 1);
            tx.read("a/count").await
        });
        assert!(read.wait().is_ok() && runs.get() == 1);
    };
    assert_eq!(join_all((0..20).map(|_| count(&node, inner))).iter().flatten().count(), 20);
}

#[test]
fn a_refusal_hits_only_its_own_caller() {
    let node = open();
    let handles = [node.client(), node.restricted_to("a/", Access::ReadWrite)];
    let results = join_all((0..40).map(|index| {
        count(&handles[index % 2], move |tx| match index % 8 {
            0 | 1 => tx.write(put("outside", "")),
            2 => tx.require(version("a/missing").equals(1)),
            3 => tx.write(put("a/leased", "").lease(7)),
            4 => tx.write(add("a/stock", -1).at_least(0)),
            _ => {}
        })
    }));
    for (index, result) in results.iter().enumerate() {
        assert_eq!(result.is_err(), (1..=4).contains(&(index % 8)), "{index}: {result:?}");
    }
    let failed = RecipeError::RequirementFailed { index: 0, key: b"a/missing".into() };
    assert!(matches!(&results[2], Err(Error::Recipe(cause)) if *cause == failed));
    assert_eq!(total(&node), 20);
}

#[test]
fn a_requirement_sees_the_writes_of_earlier_callers() {
    let node = open();
    let results = join_all((0..40).map(|index| {
        count(&node, move |tx| {
            let key = format!("seat/{}", index / 2);
            tx.require(version(key.clone()).equals(0));
            tx.write(put(key, ""));
        })
    }));
    assert_eq!((results.iter().flatten().count(), total(&node)), (20, 20));
}

#[test]
fn callers_that_are_no_longer_polled_hold_no_other_up() {
    let node = open();
    let mut stalled = Vec::new();
    for polls in 1..6 {
        join_all((0..8).map(|_| count(&node, |_| {}))).into_iter().for_each(|it| _ = it.unwrap());
        let mut call = Box::pin(count(&node, |_| {}));
        (0..polls).find(|_| {
            node.sleep(Duration::from_millis(2));
            call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
        });
        stalled.push(call);
    }
    assert!((40..=45).contains(&total(&node)));
}

#[test]
fn a_slow_process_commits_beside_a_busy_one() {
    let (_network, nodes) = open_three();
    total(&nodes[0]);
    let is_done = AtomicBool::new(false);
    let slow = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                nodes[0]
                    .transact(async |tx| tx.read_and_add(add("a/count", 1)).await)
                    .wait()
                    .unwrap();
            }
        });
        let slow =
            pollster::block_on(count(&nodes[1], |_| nodes[1].sleep(Duration::from_millis(100))));
        is_done.store(true, Ordering::Relaxed);
        slow
    });
    slow.unwrap();
}

#[test]
fn tasks_of_one_session_get_a_mutex_in_their_order() {
    let node = open();
    let session = Session::start(&node, Duration::from_secs(60)).wait().unwrap();
    let mutex = Mutex::new(&session, "lock");
    let numbers = join_all((0..20).map(async |index| {
        let guard = mutex.lock().await?;
        assert!(mutex.try_lock().await?.is_none());
        let counted = count(&node, |tx| tx.require(guard.held())).await?;
        if index % 2 == 0 {
            guard.unlock().await?;
        }
        Ok::<i64, Error>(counted.value)
    }));
    assert!(numbers.into_iter().map(Result::unwrap).eq(1..=20));
    let _guard = pollster::block_on(mutex.lock()).unwrap();
    let mut waiting = mutex.lock();
    assert!(waiting.wait_timeout(Duration::from_millis(1)).is_none());
    session.close().wait().unwrap();
    assert!(matches!(waiting.wait(), Err(Error::Recipe(RecipeError::SessionLost { .. }))));
}
