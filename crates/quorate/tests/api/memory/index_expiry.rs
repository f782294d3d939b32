//! A write that leaves a value as it is still changes when that value and its entries end.

#![cfg(feature = "serde")]

use std::time::Duration;

use quorate::error::KvError;
use quorate::history::Keys;
use quorate::typed::Indexed;
use quorate::{Client, Error, KeyValue, Range, put};

use super::{RESPONDS, eventually, open, refusal};

const BRIEF: Duration = Duration::from_secs(2);

fn users(db: &Client) -> Indexed<String> {
    let users = db.typed::<String>("users/").indexed("by/").expect("the prefixes differ");
    users.unique("mail", String::clone).index("size", |mail| mail.len().to_string())
}

fn entries(db: &Client) -> Vec<KeyValue> {
    db.list(Range::between("by/a", "by/z")).wait().expect(RESPONDS)
}

/// Waits until all that has got the time to live `BRIEF` so far has expired.
fn outlast(db: &Client) {
    db.put_with_ttl("last", "", BRIEF).wait().expect(RESPONDS);
    eventually(|| db.get("last").wait().expect(RESPONDS).is_none().then_some(()));
}

#[test]
fn a_value_that_becomes_permanent_keeps_its_entries() {
    let node = open();
    let users = users(&node);
    let mail = |name: &str| format!("{name}@example.com");
    users.put_with_ttl("later", &mail("later"), BRIEF).wait().unwrap();
    users.put("later", &mail("later")).wait().unwrap();
    let at_once = node.transact(async |tx| {
        tx.put_with_ttl(&users, "at once", &mail("at once"), BRIEF).await?;
        tx.put(&users, "at once", &mail("at once")).await
    });
    at_once.wait().unwrap();
    let lease = node.lease(Duration::from_hours(1)).wait().unwrap().id();
    node.put_with(put("users/leased", "\"leased\"").lease(lease)).wait().unwrap();
    users.reindex().wait().unwrap();
    users.put("leased", &"leased".to_owned()).wait().unwrap();
    node.lease_revoke(lease).wait().unwrap();
    outlast(&node);
    assert_eq!(entries(&node).len(), 6);
}

#[test]
fn a_put_leaves_permanent_entries_as_they_are() {
    let node = open();
    let mail = "a@example.com".to_owned();
    users(&node).put("a", &mail).wait().unwrap();
    let before = entries(&node);
    users(&node).put("a", &mail).wait().unwrap();
    users(&node).reindex().wait().unwrap();
    assert_eq!(entries(&node), before);
}

#[test]
fn a_build_gives_old_entries_the_end_of_their_values() {
    let node = open();
    users(&node).put_with_ttl("a", &"a".to_owned(), BRIEF).wait().unwrap();
    // Without the state of the index, this put gets no mark.
    node.delete_prefix("by/%").wait().unwrap();
    node.put("users/a", "\"a\"").wait().unwrap();
    users(&node).reindex().wait().unwrap();
    outlast(&node);
    assert_eq!(entries(&node).len(), 2);
}

#[test]
fn a_restore_and_an_undo_make_an_equal_value_permanent_again() -> Result<(), Error> {
    let node = open();
    let long = Duration::from_hours(1);
    let permanent = node.txn().then(put("a", "1")).then(put("b", "1")).commit().wait()?;
    node.put_with_ttl("a", "1", BRIEF).wait()?;
    assert_eq!(node.restore(Keys::prefix("a"), permanent.header.revision).wait()?.put, 1);
    let mistake = node.put_with_ttl("b", "1", BRIEF).wait()?.header.revision;
    let undo = node.undo(Keys::all(), mistake);
    assert_eq!((undo.plan().wait()?.put, undo.commit().wait()?.put), (1, 1));
    assert_eq!(undo.commit().wait()?.put, 0);
    // A value that expires at both revisions is equal.
    let first = node.put_with_ttl("c", "1", long).wait()?.header.revision;
    let second = node.put_with_ttl("c", "1", long).wait()?.header.revision;
    assert_eq!(node.diff("c", first, second).count(), 0);
    let third = node.put("c", "1").wait()?.header.revision;
    assert_eq!(node.diff("c", first, third).count(), 1);
    outlast(&node);
    assert_eq!(node.range(Range::all()).wait()?.count, 3);
    Ok(())
}

#[test]
fn an_undo_conflicts_with_a_later_put_that_only_changes_the_expiry() -> Result<(), Error> {
    let node = open();
    let long = Duration::from_hours(1);
    let first = node.put_with_ttl("confirmed", "1", long).wait()?.header.revision;
    node.put("expiring", "1").wait()?;
    let last = node.put("repeated", "1").wait()?.header.revision;
    node.put("confirmed", "1").wait()?;
    node.put_with_ttl("expiring", "1", long).wait()?;
    node.put("repeated", "1").wait()?;
    let undo = node.undo(Keys::all(), first..=last);
    assert_eq!(undo.plan().wait()?.conflicts, ["confirmed", "expiring"]);
    let refused = refusal(undo.commit().wait());
    assert_eq!(refused, KvError::UndoConflict { key: b"confirmed".to_vec(), count: 2 });
    assert_eq!(undo.skip_conflicts().commit().wait()?.deleted, 1);
    Ok(())
}

#[test]
fn an_undo_conflicts_with_a_change_of_the_expiry_between_its_revisions() -> Result<(), Error> {
    let node = open();
    let long = Duration::from_hours(1);
    let first = node.put_with_ttl("confirmed", "1", long).wait()?.header.revision;
    node.put("repeated", "1").wait()?;
    let put_both = |value| node.txn().then(put("confirmed", value)).then(put("repeated", value));
    put_both("1").commit().wait()?;
    let last = put_both("2").commit().wait()?.header.revision;
    let undo = node.undo(Keys::all(), [first, first + 1, last]);
    assert_eq!(undo.plan().wait()?.conflicts, ["confirmed"]);
    let refused = refusal(undo.commit().wait());
    assert_eq!(refused, KvError::UndoConflict { key: b"confirmed".to_vec(), count: 1 });
    Ok(())
}
