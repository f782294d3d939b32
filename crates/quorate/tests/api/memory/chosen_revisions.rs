//! Undoing chosen revisions.

use std::time::Duration;

use quorate::Prefix;
use quorate::auth::Access;
use quorate::error::KvError;
use quorate::history::{Keys, Revisions};
use quorate::limits::PrefixLimits;
use quorate::{Client, Range, put};

use super::open_three;
use crate::memory::{RESPONDS, refusal};

/// Makes one revision of each word: `k=v` puts, and `k` deletes a prefix. Returns those of the
/// words that begin with `!`.
fn play(client: &Client, script: &str) -> Revisions {
    let mut chosen = Vec::new();
    for word in script.split(' ') {
        let step = word.trim_start_matches('!').to_owned();
        let header = match step.split_once('=') {
            Some((key, value)) => {
                client.put(key.to_owned(), value.to_owned()).wait().expect(RESPONDS).header
            }
            None => client.delete_prefix(step).wait().expect(RESPONDS).header,
        };
        chosen.extend(word.starts_with('!').then_some(header.revision));
    }
    chosen.into_iter().collect()
}

fn content(client: &Client) -> String {
    let all = client.list(Range::prefix("")).wait().expect(RESPONDS);
    let words =
        all.iter().map(|kv| format!("{}={}", kv.key.escape_ascii(), kv.value.escape_ascii()));
    words.collect::<Vec<_>>().join(" ")
}

#[test]
fn only_keys_that_others_have_changed_since_are_in_conflict() {
    let (_hub, [a, _b, _c]) = open_three();
    for (script, conflicts, skipping, overwriting) in [
        ("a=1 !a b=1", "", "a=1 b=1", "a=1 b=1"),
        ("!a=1 b=1 !c=1", "", "b=1", "b=1"),
        ("a=1 !a=2 b=1 !a=3", "", "a=1 b=1", "a=1 b=1"),
        ("!b=1 a=1 !a=2", "", "a=1", "a=1"),
        ("a=1 !a=2 a=2", "", "a=1", "a=1"),
        ("a=1 !a a=1", "", "a=1", "a=1"),
        ("ka=1 kb=1 !k kb=2", "kb", "ka=1 kb=2", "ka=1 kb=1"),
        ("a=1 !a=2 a", "a", "", "a=1"),
        ("!a=1 a=2", "a", "a=2", ""),
        ("a=1 !a=2 a=3 !a=4", "a", "a=4", "a=1"),
    ] {
        let db = a.namespaced(format!("{script}/"));
        let undo = db.undo(Keys::all(), play(&db, script));
        let plan = undo.plan().wait().expect(RESPONDS);
        assert_eq!(plan.conflicts.concat(), conflicts.as_bytes(), "{script}");
        if !conflicts.is_empty() {
            let key = format!("{script}/{conflicts}").into_bytes();
            assert_eq!(refusal(undo.commit().wait()), KvError::UndoConflict { key, count: 1 });
        }
        let done = undo.clone().skip_conflicts().commit().wait().expect(RESPONDS);
        assert_eq!((done.put, done.deleted), (plan.put, plan.deleted), "{script}");
        assert_eq!(content(&db), skipping, "{script}");
        let done = undo.clone().overwrite_conflicts().commit().wait().expect(RESPONDS);
        assert_eq!(content(&db), overwriting, "{script}");
        let repeated = undo.commit().wait().expect(RESPONDS);
        assert_eq!(repeated.revision, done.revision, "{script}");
    }
}

#[test]
fn an_undo_of_many_pages_is_one_revision_that_can_be_undone() {
    let (_hub, [a, b, _c]) = open_three();
    for batch in 0..50 {
        let puts = (0..100).map(|number| put(format!("k/{batch}/{number}"), "v"));
        puts.fold(a.txn(), |txn, put| txn.then(put)).commit().wait().expect(RESPONDS);
    }
    let undo = b.undo("k/", play(&a, "other=1 !k/1 k/1/1=new !k/2 k/live=1 !k/3 !k/4 !other"));
    assert_eq!(undo.plan().wait().expect(RESPONDS).put, 4399);
    let done = undo.skip_conflicts().commit().wait().expect(RESPONDS);
    assert_eq!((done.put, done.skipped), (4399, 1));
    assert_eq!(a.undo("k/", done.revision).commit().wait().expect(RESPONDS).deleted, 4399);
}

#[test]
fn only_the_named_keys_are_overwritten() {
    let (_hub, [a, _b, _c]) = open_three();
    let db = a.namespaced("n/");
    let undo = db
        .undo(Keys::prefix("k"), play(&db, "ka=1 kb=1 kc=1 kd=1 !k ka=2 kc=2"))
        .overwrite(["kc", "ka"]);
    play(&db, "ka=3 kb=3");
    let unseen = KvError::UndoConflict { key: b"n/kb".into(), count: 1 };
    assert_eq!(refusal(undo.commit().wait()), unseen);
    undo.skip_conflicts().commit().wait().expect(RESPONDS);
    assert_eq!(content(&db), "ka=1 kb=3 kc=1 kd=1");
}

#[test]
fn a_leased_key_is_skipped_and_is_no_conflict() {
    let (_hub, [a, _b, _c]) = open_three();
    let lease = a.lease(Duration::from_mins(10)).wait().expect(RESPONDS).id();
    let chosen = play(&a, "k=1 !k");
    a.put_with(put("k", "held").lease(lease)).wait().expect(RESPONDS);
    assert_eq!(
        a.undo(Keys::prefix("k"), chosen.clone()).commit().wait().expect(RESPONDS).skipped,
        1
    );
    let leased = a.undo(Keys::key("k").including_leased(), chosen);
    assert_eq!(leased.plan().wait().expect(RESPONDS).conflicts, ["k"]);
}

#[test]
fn an_undo_needs_its_history_its_permissions_and_room() {
    let (_hub, [a, _b, _c]) = open_three();
    let chosen = play(&a, "k1=1 k2=1 !k");
    let reader =
        a.restricted_to(Prefix::partial("k"), Access::Read).undo(Keys::prefix("k"), chosen.clone());
    assert_eq!(reader.plan().wait().expect(RESPONDS).put, 2);
    assert!(reader.commit().wait().unwrap_err().is_permission_denied());
    assert_eq!(refusal(a.undo("", 4).commit().wait()), KvError::EmptyKey);
    a.set_limits(Prefix::partial("k"), PrefixLimits::default().keys(1)).wait().expect(RESPONDS);
    assert!(matches!(
        refusal(a.undo(Keys::prefix("k"), 4).commit().wait()),
        KvError::LimitExceeded { .. }
    ));
    a.compact(4).wait().expect(RESPONDS);
    for (revisions, expected) in [
        (chosen, KvError::Compacted { requested: 3, compact_revision: 4 }),
        ((i64::MIN..=i64::MAX).into(), KvError::FutureRevision { requested: i64::MAX, current: 4 }),
    ] {
        let undo = a.undo(Keys::prefix("k"), revisions);
        assert_eq!(refusal(undo.plan().wait()), expected);
        assert_eq!(refusal(undo.commit().wait()), expected);
    }
    assert_eq!(content(&a), "");
}
