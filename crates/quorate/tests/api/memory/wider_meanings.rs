//! A text or a number selects more than it names only on request.

use std::assert_matches;
use std::time::Duration;

use quorate::auth::Access;
use quorate::history::Keys;
use quorate::limits::PrefixLimits;
use quorate::recipes::{Election, Jobs, Mutex, RecipeError, RwLock, Semaphore, Session};
use quorate::{Error, Prefix, Range, Watch};

use super::open;

type Outcome = Result<(), Box<dyn std::error::Error>>;

fn assert_refused<T>(result: Result<T, Error>, remedy: &str) {
    let error = result.map(drop).expect_err(remedy);
    assert_matches!(error, Error::Recipe(RecipeError::InvalidSetting { .. }));
    assert!(error.to_string().contains(remedy), "{error}");
}

#[test]
fn a_prefix_that_ends_within_a_name_is_explicit() -> Outcome {
    let node = open();
    let good = node.put("users/1", "good").wait()?.header.revision;
    let later = node.put("users/12", "").wait()?.header.revision;
    for prefix in ["users/1", "users", "größé"] {
        assert_refused(node.restore(prefix, good).wait(), "Keys::prefix");
        assert_refused(node.undo(prefix, later).commit().wait(), "Keys::key");
        assert_refused(node.undo(prefix, later).plan().wait(), "Keys::key");
        assert_refused(node.set_limits(prefix, PrefixLimits::default()).wait(), "Prefix::partial");
        for db in [node.namespaced(prefix), node.restricted_to(prefix, Access::ReadWrite)] {
            assert_refused(db.namespaced("inner/").list(Range::all()).wait(), "Prefix::partial");
            assert_refused(db.put("users/13", "").wait(), "Prefix::partial");
            assert_refused(db.watch(Watch::all()).wait(), "Prefix::partial");
            assert_refused(db.transact(async |tx| tx.read("k").await).wait(), "Prefix::partial");
        }
    }
    assert_eq!(node.namespaced(Prefix::partial("users/1")).list(Range::all()).wait()?[0].key, "2");
    assert_eq!(node.restore(Keys::key("users/1"), good).wait()?.deleted, 0);
    assert_eq!(node.restore(Keys::prefix("users/1"), good).wait()?.deleted, 1);
    Ok(())
}

#[test]
fn a_page_of_zero_is_refused() {
    let node = open();
    assert_refused(node.list(Range::all().limit(0)).wait(), "limit");
    assert_refused(node.txn().then(Range::all().limit(-1)).commit().wait(), "limit");
    assert_refused(Jobs::new(&node, "jobs").dead("", 0).wait(), "limit");
    #[cfg(feature = "serde")]
    for query in [quorate::typed::PageQuery::first(0), quorate::typed::PageQuery::last(0)] {
        let values = node.typed::<u8>("v/");
        let indexed = values.clone().indexed("by/").unwrap().sorted_index("n", |it| *it);
        assert_refused(values.page(query.clone()).wait(), "PageQuery::all");
        assert_refused(indexed.find_range("n", .., query.clone()).wait(), "PageQuery::all");
        assert_refused(
            node.transact(async |tx| tx.page(&values, query).await).wait(),
            "PageQuery::all",
        );
    }
}

#[test]
fn locks_and_elections_count_only_their_own_name() -> Outcome {
    let node = open();
    let [inner, outer, third] =
        [(); 3].map(|()| Session::start(&node, Duration::from_hours(1)).wait().unwrap());
    let _below = (
        Election::new("planner/eu").campaign(&inner, "eu").wait()?,
        Mutex::new(&inner, "mutex/eu").lock().wait()?,
        Semaphore::new(&inner, "permits/eu", 3).acquire().wait()?,
        RwLock::new(&inner, "shared/eu").write().wait()?,
    );
    let planner = Election::new("planner");
    assert!(planner.leader(&node).wait()?.is_none());
    let _own = (
        planner.campaign(&outer, "all").wait()?,
        Mutex::new(&outer, "mutex").lock().wait()?,
        Semaphore::new(&outer, "permits", 1).acquire().wait()?,
        RwLock::new(&outer, "shared").write().wait()?,
    );
    assert_eq!(planner.leader(&node).wait()?.ok_or("it has a leader")?.value, "all");
    assert!(Mutex::new(&third, "mutex").try_lock().wait()?.is_none());
    assert!(Semaphore::new(&third, "permits", 1).try_acquire().wait()?.is_none());
    Ok(())
}
