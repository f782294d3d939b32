//! Tests of the golden groups of jobs and indexes.

use std::assert_matches;
use std::time::Duration;

use quorate::recipes::RecipeError;
use quorate::typed::{Page, PageQuery};
use quorate::{Client, Error, KeyValue, Node, Range, STATE_FORMAT};

use super::folders::one_member;
use super::recipes::{self, NUMBER_COUNT, NUMBER_ENTRIES, STEP_COUNT, Visits};
use super::{copy_of, services};
use crate::cluster::replicas::fleet::{WAIT_MAX, eventually};

#[test]
fn groups_of_jobs_keep_their_order() {
    in_each_part(check_groups);
}

#[test]
fn indexes_serve_queries_without_a_build() {
    in_each_part(check_indexes);
}

#[test]
fn a_build_goes_on_from_its_cursor() {
    in_each_part(|db| {
        let visits = Visits::default();
        let numbers = recipes::numbers(db, &visits)?;
        let status = numbers.index_status().wait()?.remove(0);
        assert_eq!((status.is_ready, status.visited), (false, Some(STEP_COUNT)));
        db.remove_limits(NUMBER_ENTRIES).wait()?;
        // The task of the index remembers the refusal until its next step.
        eventually(|| numbers.ready().wait(), Result::is_ok)?;
        // The comparison of the function with the entries reads 48 values at each end.
        let visited = visits.lock().unwrap().clone();
        let again = visited.iter().find(|it| ("048".."212").contains(&it.as_str()));
        assert_eq!(again, None, "a value before the cursor was visited");
        assert_eq!(keys(db, NUMBER_ENTRIES)?.len() as u64, NUMBER_COUNT);
        for text in ["000".to_owned(), (NUMBER_COUNT - 1).to_string()] {
            assert_eq!(numbers.find_one("text", &text).wait()?.map(|entry| entry.name), Some(text));
        }
        Ok(())
    });
}

fn in_each_part(check: impl Fn(&Client) -> Result<(), Error>) {
    for format in 10..=STATE_FORMAT {
        let folder = copy_of(&format!("format-{format}-recipes"));
        let config = one_member(folder.path()).remove(0).request_timeout(WAIT_MAX);
        let node = Node::open(config).expect("opens");
        for part in services::PARTS {
            check(&node.namespaced(part)).expect(part);
        }
    }
}

/// Works on all jobs. The first one had a worker that has ended.
pub(super) fn check_groups(db: &Client) -> Result<(), Error> {
    let hooks = recipes::hooks(db).claim_ttl(Duration::from_mins(10));
    let enqueue = |hook: &str| hooks.enqueue_with(&hook.to_owned(), &recipes::options(hook)).wait();
    assert!(!enqueue("a3")?.is_new, "the unique key is free");
    assert!(enqueue("b3")?.is_new);
    assert_eq!(hooks.counts().wait()?.blocked, 4);
    for expected in [[("a1", 2), ("b1", 1)], [("a2", 1), ("b2", 1)], [("a3", 1), ("b3", 1)]] {
        let claim = || hooks.claim_within(WAIT_MAX).wait().map(|job| job.expect("a job is due"));
        let mut jobs = [claim()?, claim()?];
        jobs.sort_by(|first, second| first.payload().cmp(second.payload()));
        assert_eq!(jobs.each_ref().map(|job| (job.payload().as_str(), job.attempt())), expected);
        assert_eq!(hooks.counts().wait()?.ready, 0, "a group runs two jobs at once");
        jobs.iter().try_for_each(|job| job.acknowledge().wait())?;
    }
    assert!(enqueue("a3")?.is_new, "the unique key outlasts its job");
    Ok(())
}

/// Queries indexes that have a marked value, a duplicate, and a forgotten sibling.
pub(super) fn check_indexes(db: &Client) -> Result<(), Error> {
    let records = || -> Result<Vec<KeyValue>, Error> {
        let mut states = keys(db, "mails-by/%index/state/")?;
        states.retain(|kv| kv.key.ends_with(b"/"));
        Ok(states)
    };
    let marks = || keys(db, "mails-by/%index/marks/");
    let stored = records()?;
    assert_eq!((stored.len(), marks()?.len()), (4, 4), "a record and a mark for each index");

    let visits = Visits::default();
    let mails = recipes::mails(db, &visits)?;
    let names = |page: Page<String>| Vec::from_iter(page.entries.into_iter().map(|it| it.name));
    let find = |index, term| mails.find(index, term, PageQuery::first(10)).wait().map(names);
    assert_eq!(find("mail", "ann@one.example")?, ["ann"]);
    assert_eq!(find("mail", "marked@two.example")?, ["marked"]);
    assert_eq!(find("mail", "bob@two.example")?, ["bob", "twin"]);
    assert_eq!(find("domain", "two.example")?, ["bob", "marked", "twin"]);
    let long = mails.find_range("length", 16_u64.., PageQuery::first(10)).wait()?;
    assert_eq!(names(long), ["carol", "marked"]);
    let taken = mails.put("other", &"ann@one.example".to_owned()).wait();
    assert_matches!(taken, Err(Error::Recipe(RecipeError::NotUnique { .. })));

    let status = mails.index_status().wait()?;
    let states = status.iter().map(|it| (&*it.name, it.is_ready, it.duplicates.len()));
    assert_eq!(
        Vec::from_iter(states),
        [("mail", true, 1), ("domain", true, 0), ("length", true, 0), ("forgotten", false, 0)]
    );
    // Only the forgotten index keeps its mark.
    eventually(marks, |marks| marks.as_ref().is_ok_and(|marks| marks.len() == 1))?;
    assert_eq!(records()?, stored, "a build has begun");
    let visited = visits.lock().expect("no holder panics").clone();
    // The comparison of the function with the entries reads each of so few values once.
    let count = visited.iter().filter(|mail| mail.starts_with("carol")).count();
    assert_eq!(count, 1, "a query has read all values");
    mails.drop_index("forgotten").wait()?;
    assert_eq!((records()?.len(), marks()?.len()), (3, 0));
    Ok(())
}

fn keys(db: &Client, prefix: &'static str) -> Result<Vec<KeyValue>, Error> {
    db.list(Range::prefix(prefix)).wait()
}
