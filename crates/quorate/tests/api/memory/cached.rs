//! Prefixes in memory, and reads of a stated staleness.

use std::time::Duration;

use quorate::auth::{Access, Permission};
use quorate::{Error, Range, put};

use super::{open, open_three};
use crate::memory::eventually;

#[test]
fn a_cached_prefix_follows_whole_revisions() {
    let (_hub, [a, b, _c]) = open_three();
    a.put("n/p/first", "1").wait().unwrap();
    let cached = b.namespaced("n/").cached("p/").wait().unwrap();
    let old = cached.view().unwrap();
    let large = "v".repeat(100_000);
    let puts = (0..10).map(|n| put(format!("n/p/{n}"), large.clone()));
    puts.fold(a.txn(), |txn, put| txn.then(put)).commit().wait().unwrap();
    let length = eventually(|| Some(cached.view().unwrap().len()).filter(|length| *length > 1));
    assert_eq!((length, old.len()), (11, 1));

    a.delete_prefix("n/p/").wait().unwrap();
    let outside = a.put("outside", "").wait().unwrap().header.revision;
    assert!(eventually(|| cached.at_least(outside).wait().ok()).is_empty());
    assert_eq!((cached.revision(), cached.get("first").unwrap()), (outside, None));
}

#[test]
fn values_that_cannot_be_parsed_are_listed() {
    let node = open();
    let parse = |value: &[u8]| {
        assert_ne!(value, b"panic", "the parser is tested");
        String::from_utf8_lossy(value).parse::<u32>()
    };
    let cached = node.cached_with("s/", parse).wait().unwrap();
    let after = |key, value| {
        let revision = node.put(key, value).wait().unwrap().header.revision;
        let view = eventually(|| cached.at_least(revision).wait().ok());
        (
            view.get("a").unwrap().copied(),
            view.invalid().map(|it| it.1.to_owned()).collect::<Vec<_>>(),
        )
    };
    assert_eq!(after("s/a", "1"), (Some(1), vec![]));
    assert_eq!(after("s/a", "panic"), (Some(1), vec!["the parser panicked".to_owned()]));
    assert_eq!(after("s/a", "2"), (Some(2), vec![]));
}

#[test]
fn compacting_the_changes_of_other_keys_loads_nothing_again() {
    let node = open();
    node.put("p/k", "v").wait().unwrap();
    let cached = node.cached("p/").wait().unwrap();
    let value = cached.get("k").unwrap().unwrap();
    for _ in 0..3 {
        let revision = [(); 3].map(|()| node.put("other", "").wait().unwrap().header.revision)[2];
        node.compact(revision).wait().unwrap();
        eventually(|| cached.at_least(revision).wait().ok());
    }
    assert!(std::sync::Arc::ptr_eq(&value, &cached.get("k").unwrap().unwrap()));
}

#[test]
fn a_cache_reports_a_lost_permission_and_releases_its_watch() {
    let node = open();
    let auth = node.auth();
    auth.add_role("r").wait().unwrap();
    auth.grant("r", Permission::prefix("p/", Access::Read)).wait().unwrap();
    auth.add_user("u", None).wait().unwrap();
    auth.grant_role("u", "r").wait().unwrap();
    assert!(node.as_user("u").cached("q/").wait().unwrap_err().is_permission_denied());
    let cached = node.as_user("u").cached("p/").wait().unwrap();
    auth.revoke_role("u", "r").wait().unwrap();
    assert!(eventually(|| cached.failure()).is_permission_denied());
    assert!(cached.get("k").unwrap_err().is_permission_denied());
    drop(cached);

    drop(node.cached("p/").wait().unwrap());
    eventually(|| (node.metrics().watches == 0).then_some(()));
}

#[test]
fn a_member_without_a_quorum_serves_nothing_staler_than_allowed() {
    let (_hub, [a, b, c]) = open_three();
    a.put("p/k", "v").wait().unwrap();
    let cached = a.cached("p/").wait().unwrap();
    let within = |staleness| Range::key("p/k").max_staleness(staleness);
    let hour = Duration::from_hours(1);
    a.get(within(hour)).wait().unwrap();
    drop((b, c));
    let second = Duration::from_secs(1);
    eventually(|| (cached.age() > 2 * second).then_some(()));
    let hurried = a.with_timeout(second / 10);
    assert!(
        cached.get("k").unwrap().is_some() && hurried.get(within(hour)).wait().unwrap().is_some()
    );
    assert!(matches!(hurried.get(within(second)).wait(), Err(Error::TimedOut)));
}
