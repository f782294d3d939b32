//! Transactions with a fence, and parts from another namespace.

use std::assert_matches;
use std::time::Duration;

use quorate::recipes::{Jobs, Mutex, RecipeError, Session};
use quorate::{Error, Range, add, nested, put, version};

use super::open;

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[test]
fn a_lost_fence_is_an_error_and_leaves_the_idempotency_key_unused() -> Outcome {
    let node = open();
    let session = Session::start(&node, Duration::from_hours(1)).wait()?;
    let [lost, held] = ["a", "b"].map(|name| Mutex::new(&session, name).lock().wait().unwrap());
    node.delete(lost.key().to_owned()).wait()?;
    let count = |guard| {
        let txn = node.txn().fenced(&held).fenced(guard).when(version("none").equals(1));
        txn.then(add("count", 1)).or_else(add("count", 10))
    };
    for result in
        [count(&lost).commit().wait().map(drop), count(&lost).run_once("a").wait().map(drop)]
    {
        assert_matches!(
            result,
            Err(Error::Recipe(RecipeError::RequirementFailed { index: 1, .. }))
        );
    }
    assert_eq!(node.get("count").wait()?, None);
    let outcome = count(&held).run_once("a").wait()?;
    assert_eq!(
        (outcome.succeeded, outcome.number(0), outcome.response.responses.len()),
        (false, Some(10), 1)
    );
    Ok(())
}

#[test]
fn a_fence_guards_reads_and_is_not_nested() -> Outcome {
    let node = open();
    let absent = || version("k").equals(0);
    node.txn().fenced(absent()).then(put("k", "")).commit().wait()?;
    let read = node.txn().fenced(absent()).then(Range::key("k")).commit().wait();
    assert_matches!(read, Err(Error::Recipe(RecipeError::RequirementFailed { .. })));
    let inner = nested(node.txn().fenced(absent()));
    let outer = node.txn().then(inner).commit().wait();
    assert_matches!(outer, Err(Error::Recipe(RecipeError::InvalidSetting { .. })));
    Ok(())
}

#[test]
fn parts_of_another_namespace_are_refused() -> Outcome {
    let node = open();
    let (a, b) = (node.namespaced("a/"), node.namespaced("b/"));
    let session = Session::start(&a, Duration::from_hours(1)).wait()?;
    let guard = Mutex::new(&session, "lock").lock().wait()?;
    let jobs = Jobs::new(&a, "jobs");
    let id = jobs.enqueue(&"".into()).wait()?;
    let before = node.list(Range::all()).wait()?;
    #[cfg_attr(not(feature = "serde"), expect(unused_mut, reason = "typed values add to it"))]
    let mut results = vec![
        b.txn().fenced(&guard).commit().wait().map(drop),
        b.txn().when(guard.held().as_condition()).commit().wait().map(drop),
        b.txn().then(jobs.cancelling(&id)).commit().wait().map(drop),
        node.txn().then(nested(b.txn().then(a.txn().then(put("k", ""))))).run().wait().map(drop),
        b.transact(async |tx| {
            tx.require(&guard);
            Ok(())
        })
        .wait()
        .map(drop),
        b.transact(async |tx| {
            tx.write(jobs.cancelling(&id));
            Ok(())
        })
        .wait()
        .map(drop),
    ];
    #[cfg(feature = "serde")]
    {
        let notes = a.typed::<u8>("notes/");
        results.extend([
            b.txn().then(notes.overwriting("1", &1)?).commit().wait().map(drop),
            b.txn().or_else(notes.deleting("1")).run_once("once").wait().map(drop),
            node.txn().when(notes.absent("1")).commit().wait().map(drop),
        ]);
    }
    for result in results {
        assert_matches!(result, Err(Error::Recipe(RecipeError::OtherNamespace)));
    }
    assert_eq!(node.list(Range::all()).wait()?, before);
    node.namespaced("a/").txn().fenced(&guard).then(jobs.cancelling(&id)).commit().wait()?;
    Ok(())
}
