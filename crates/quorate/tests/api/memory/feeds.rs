//! All values of a collection, and then their changes.

use quorate::auth::Access;
use quorate::error::KvError;
use quorate::limits::PrefixLimits;
use quorate::typed::{Feed, FeedUpdate};
use quorate::{Error, put};

use super::open;

/// Returns the updates up to the next revision that is reached.
fn next_batch(feed: &mut Feed<u32>) -> Vec<String> {
    let describe = |update: Result<FeedUpdate<u32>, Error>| match update {
        Ok(FeedUpdate::Reset) => Some("reset".to_owned()),
        Ok(FeedUpdate::Put(entry)) => Some(format!("{}={}", entry.name, entry.value)),
        Ok(FeedUpdate::Deleted { name, .. }) => Some(format!("-{name}")),
        Ok(FeedUpdate::Reached { .. }) => None,
        Err(Error::Malformed { key, .. }) => Some(format!("malformed {}", key.escape_ascii())),
        Err(error) => panic!("{error}"),
    };
    feed.map_while(describe).collect()
}

#[test]
fn a_feed_has_the_converted_values_and_then_their_changes() {
    let node = open();
    node.put("n/in/old", "\"many\"").wait().unwrap();
    node.put("n/out", "1").wait().unwrap();
    let values = node.typed::<u32>("n/").convert(|value| {
        if *value == "many" {
            *value = 99.into();
        }
    });
    let values = values.indexed("by/").unwrap().sorted_index("n", |number| *number);
    let mut feed = values.follow_prefix("in/");
    assert_eq!(next_batch(&mut feed), ["reset", "in/old=99"]);
    let txn = node.txn().then(put("n/in/a", "invalid")).then(put("n/in/b", "\"many\""));
    txn.then(put("n/out", "2")).commit().wait().unwrap();
    assert_eq!(next_batch(&mut feed), ["malformed n/in/a", "in/b=99"]);
    values.delete("in/a").wait().unwrap();
    assert_eq!(next_batch(&mut feed), ["-in/a"]);
    assert_eq!(values.list().wait().unwrap().len(), 3);
}

#[test]
fn a_feed_that_has_fallen_behind_the_history_begins_again() {
    let node = open();
    let values = node.typed::<u32>("n/");
    values.put("a", &1).wait().unwrap();
    let mut feed = values.follow();
    assert_eq!(next_batch(&mut feed), ["reset", "a=1"]);
    values.delete("a").wait().unwrap();
    values.put("b", &1).wait().unwrap();
    node.compact(values.put("b", &2).wait().unwrap().header.revision).wait().unwrap();
    assert_eq!(next_batch(&mut feed), ["reset", "b=2"]);
}

#[test]
fn a_feed_ends_with_an_error_that_does_not_pass() {
    let node = open();
    let denied = node.restricted_to("other/", Access::Read).typed::<u32>("n/").follow();
    assert!(matches!(&Vec::from_iter(denied)[..], [Err(error)] if error.is_permission_denied()));
    let mut feed = node.typed::<u32>("n/").follow();
    assert_eq!(next_batch(&mut feed), ["reset"]);
    drop(node);
    assert!(matches!(&Vec::from_iter(feed)[..], [Err(Error::Stopped(_))]));
}

#[test]
fn a_feed_ends_at_the_limit_of_watches() {
    let node = open();
    node.set_limits("n/", PrefixLimits::default().watches(1)).wait().unwrap();
    let values = node.typed::<u32>("n/");
    values.put("a", &1).wait().unwrap();
    let _only_one = values.watch().wait().unwrap();
    let updates = Vec::from_iter(values.follow().take(4));
    let [Ok(FeedUpdate::Reset), Ok(_), Err(refusal)] = &updates[..] else { panic!("{updates:?}") };
    assert!(matches!(refusal, Error::Refused(KvError::LimitExceeded { .. })));
}
