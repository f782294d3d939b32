//! Indexes beside writers that lack them.

#![cfg(feature = "serde")]

use std::time::Duration;

use quorate::auth::Access;
use quorate::history::{At, Keys};
use quorate::limits::PrefixLimits;
use quorate::typed::{Indexed, PageQuery};
use quorate::{Client, Config, Error, MemoryData, Node, Range, put};

use super::{RESPONDS, eventually, open};

fn numbers(db: &Client) -> Indexed<u32> {
    let numbers = db.with_timeout(Duration::from_mins(2)).typed::<u32>("n/").indexed("by/");
    numbers.expect("the prefixes differ").index("rest", |it| (it % 3).to_string())
}

fn drop_rest(db: &Client) {
    let without = db.typed::<u32>("n/").indexed("by/").expect("the prefixes differ");
    without.drop_index("rest").wait().expect(RESPONDS);
}

fn fill(db: &Client, count: u32, value: fn(u32) -> u32) {
    let puts = Vec::from_iter((0..count).map(|it| db.typed("n/").put(&it.to_string(), &value(it))));
    puts.into_iter().for_each(|put| drop(put.wait().expect(RESPONDS)));
}

fn count(db: &Client, prefix: &'static str) -> i64 {
    db.range(Range::prefix(prefix).count_only()).wait().expect(RESPONDS).count
}

#[track_caller]
fn check(db: &Client) {
    let found = numbers(db).find("rest", "1", PageQuery::all()).wait().expect(RESPONDS);
    let mut all = numbers(db).page(PageQuery::all().skip_malformed()).wait().expect(RESPONDS);
    all.entries.retain(|it| it.value % 3 == 1);
    assert_eq!((found.entries, found.malformed), (all.entries, all.malformed));
}

/// Uses the index until only its record and one flag are left of its state.
fn settle(db: &Client) {
    eventually(|| numbers(db).ready().wait().ok().filter(|()| count(db, "by/%") == 2));
}

#[test]
fn a_query_is_complete_after_any_write_and_after_a_restart() {
    let data = MemoryData::new();
    let node = Node::open(Config::in_memory(&data)).unwrap();
    fill(&node, 1_200, |it| it);
    let before = node.revision_at(At::Now).wait().unwrap();
    check(&node);
    node.close().wait().unwrap();
    let node = Node::open(Config::in_memory(&data)).unwrap();
    let changes: [&dyn Fn(); 6] = [
        &|| fill(&node, 5, |_| 1),
        &|| fill(&node, 1_200, |it| it + 1),
        &|| _ = node.restore(Keys::all(), before).wait().unwrap(),
        &|| _ = node.delete_prefix("by/rest/1/").wait().unwrap(),
        &|| _ = node.delete_prefix("n/11").wait().unwrap(),
        &|| _ = node.delete_prefix("by/").wait().unwrap(),
    ];
    for change in changes {
        change();
        check(&node);
    }
    fill(&node, 5, |_| 2);
    settle(&node);
    assert_eq!(count(&node, "by/rest/"), count(&node, "n/"));
    let early = numbers(&node).find("rest", "1", PageQuery::first(1).revision(before)).wait();
    assert_eq!(early.unwrap().entries[0].name, "1");
    drop_rest(&node);
    fill(&node, 5, |it| it);
    assert_eq!(count(&node, "by/"), 0);
}

#[test]
fn a_command_with_too_many_marks_makes_the_index_build_again() {
    let node = open();
    let name = |number: u32| format!("{number:030000}");
    (0..300).for_each(|it| _ = numbers(&node).put(&name(it), &it).wait().unwrap());
    node.delete_prefix("by/rest/").wait().unwrap();
    assert_eq!(count(&node, "by/%index/marks/"), 0);
    check(&node);
}

#[test]
fn duplicates_and_malformed_values_are_reported_and_stop_nothing() {
    let node = open();
    fill(&node, 600, |it| it % 599);
    node.put("n/bad", "{").wait().unwrap();
    let unique = numbers(&node).unique("it", u32::to_string);
    let names = || {
        Vec::from_iter(
            unique
                .find("it", "0", PageQuery::first(9))
                .wait()
                .unwrap()
                .entries
                .into_iter()
                .map(|it| it.name),
        )
    };
    assert_eq!(names(), ["0", "599"]);
    check(&node);
    let status = unique.index_status().wait().unwrap().remove(1);
    assert_eq!((&*status.duplicates[0].name, &*status.malformed[0].name), ("599", "bad"));
    eventually(|| (node.work_report().problems().len() == 3).then_some(()));
    assert!(matches!(unique.find_one("it", "none").wait(), Err(Error::Malformed { .. })));
    unique.put("599", &0).wait().unwrap();
    unique.delete("0").wait().unwrap();
    assert_eq!(unique.put("new", &0).wait().unwrap_err().http_status(), 409);
    unique.put("bad", &1_000).wait().unwrap();
    eventually(|| node.work_report().problems().is_empty().then_some(()));
    assert_eq!(names(), ["599"]);
    assert!(!numbers(&node).index_status().wait().unwrap()[1].is_declared);
}

#[test]
fn a_put_that_lacks_the_index_conflicts_with_a_find() {
    let node = open();
    let numbers = numbers(&node);
    for round in 0..3 {
        let counted = node.transact(async |tx| {
            let found = tx.find(&numbers, "rest", "1").await?.len();
            if found == round {
                node.put(format!("n/{round}"), "1").await?;
            }
            tx.write(put("count", found.to_string()));
            Ok::<_, Error>(found)
        });
        assert_eq!(counted.wait().unwrap().value, round + 1);
        settle(&node);
    }
}

#[test]
fn entries_end_with_their_values_and_no_earlier() {
    let node = open();
    let ttl = Duration::from_secs(1);
    let lease = node.lease(Duration::from_mins(10)).wait().unwrap().id();
    node.put_with(put("n/leased", "1").lease(lease)).wait().unwrap();
    node.typed("n/").put_with_ttl("plain", &1, ttl).wait().unwrap();
    for name in ["stays", "ends"] {
        numbers(&node).put_with_ttl(name, &1, ttl).wait().unwrap();
    }
    numbers(&node).put("stays", &1).wait().unwrap();
    node.lease_revoke(lease).wait().unwrap();
    eventually(|| (count(&node, "n/") == 1 && count(&node, "by/rest/") <= 1).then_some(()));
    check(&node);
}

#[test]
fn an_index_without_a_record_serves_at_once_and_catches_up() {
    let data = MemoryData::new();
    let node = Node::open(Config::in_memory(&data)).unwrap();
    fill(&node, 300, |_| 0);
    node.txn().then(put("n/a", "1")).then(put("by/rest/1/a", "a")).commit().wait().unwrap();
    check(&node.restricted_to("", Access::Read));
    settle(&node);
    assert_eq!(count(&node, "by/rest/"), 301);
    fill(&node, 5, |_| 1);
    node.close().wait().unwrap();
    let node = Node::open(Config::in_memory(&data)).unwrap();
    eventually(|| numbers(&node).ready().wait().ok().filter(|()| count(&node, "by/rest/1/") == 6));
}

#[test]
fn a_refused_build_says_why_and_goes_on_later() {
    let node = open();
    fill(&node, 600, |it| it);
    node.set_limits("by/", PrefixLimits::default().keys(300)).wait().unwrap();
    let refused = numbers(&node).ready().wait().unwrap_err().to_string();
    assert!(refused.contains("not ready") && refused.contains("300"), "{refused}");
    node.set_limits("by/", PrefixLimits::default().keys(900)).wait().unwrap();
    check(&node);
    node.set_limits("by/", PrefixLimits::default().keys(0)).wait().unwrap();
    drop_rest(&node);
    assert_eq!(count(&node, "by/"), 0);
}

#[test]
fn restored_entries_do_not_pass_for_a_complete_index() {
    let node = open();
    fill(&node, 600, |_| 0);
    settle(&node);
    let built = node.revision_at(At::Now).wait().unwrap();
    drop_rest(&node);
    fill(&node, 600, |_| 1);
    node.restore(Keys::prefix("by/"), built).wait().unwrap();
    check(&node);
    let other = node.typed::<u32>("other/").indexed("by/").unwrap().index("rest", u32::to_string);
    assert!(other.put("a", &1).wait().unwrap_err().to_string().contains("belongs to"));
}

#[test]
fn a_unique_index_holds_while_it_catches_up() {
    let node = open();
    let unique = numbers(&node).unique("it", u32::to_string);
    unique.put("0", &0).wait().unwrap();
    fill(&node, 1_500, |it| it);
    assert_eq!(unique.put("twin", &999).wait().unwrap_err().http_status(), 409);
}
