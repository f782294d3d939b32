//! History, differences and restores.

use std::time::{Duration, SystemTime};

use quorate::Prefix;
use quorate::auth::{Access, Permission};
use quorate::backup::{self, Format, Restore};
use quorate::error::KvError;
use quorate::history::{At, Change, ChangeKind, History, Keys};
use quorate::limits::PrefixLimits;
use quorate::settings::AutoCompaction;
use quorate::{ByteSize, Client, Config, MemoryData, Range, Watch, put};

use super::{Node, open, open_three};
use crate::memory::{OPENED, RESPONDS, eventually, refusal};

fn write(client: &Client, key: &str, value: &str) -> i64 {
    client.put(key.to_owned(), value.to_owned()).wait().expect(RESPONDS).header.revision
}

/// Returns each change as `key: before -> after`.
fn lines(history: History) -> Vec<String> {
    let text = |kv: Option<quorate::KeyValue>| {
        kv.map_or("-".to_owned(), |kv| kv.value.escape_ascii().to_string())
    };
    let line = |it: Change| {
        format!("{}: {} -> {}", it.key.escape_ascii(), text(it.before), text(it.after))
    };
    history.map(|change| line(change.expect(RESPONDS))).collect()
}

fn time_of(client: &Client, revision: i64) -> SystemTime {
    eventually(|| client.history("").after(revision - 1).next()?.expect(RESPONDS).time)
}

fn add_user(node: &Node, name: &str) -> Client {
    let auth = node.auth();
    auth.add_user(name, None).wait().expect(RESPONDS);
    auth.grant_role(name, "root").wait().expect(RESPONDS);
    node.as_user(name)
}

#[test]
fn history_has_the_values_before_and_after_each_change() {
    let (_hub, [a, b, _c]) = open_three();
    let first = write(&a, "c/1", "a long first value");
    write(&a, "other", "x");
    let second = write(&a, "c/1", "two");
    write(&a, "c/10", "ten");
    a.delete_prefix("c/").wait().unwrap();
    let all = [
        "c/1: - -> a long first value",
        "c/1: a long first value -> two",
        "c/10: - -> ten",
        "c/1: two -> -",
        "c/10: ten -> -",
    ];
    assert_eq!(lines(b.history("c/")), all);
    assert!(lines(b.history("c/").newest_first()).iter().rev().eq(all));
    assert_eq!(lines(b.history(Keys::key("c/1"))), [all[0], all[1], all[3]]);
    assert_eq!(lines(b.history("c/").after(first).until(second)), [all[1]]);
    assert_eq!(lines(b.namespaced("c/").history("10")), ["10: - -> ten", "10: ten -> -"]);
    let kinds: Vec<_> = b.history(Keys::key("c/1")).map(|it| it.unwrap().kind()).collect();
    assert_eq!(kinds, [ChangeKind::Created, ChangeKind::Updated, ChangeKind::Deleted]);

    a.compact(second).wait().unwrap();
    assert_eq!(lines(b.history("c/")), all[2..]);
    let compacted = KvError::Compacted { requested: first, compact_revision: second };
    assert_eq!(refusal(b.history("c/").after(first).next().unwrap()), compacted);
    assert_eq!(refusal(b.diff("c/", At::Now, first).next().unwrap()), compacted);
    assert_eq!(refusal(b.restore("c/", first).wait()), compacted);
}

#[test]
fn changes_have_their_user_and_time() {
    let node = open();
    let [ann, bob] = ["ann", "bob"].map(|name| add_user(&node, name));
    let begun = SystemTime::now();
    let good = [&ann, &ann, &*node, &bob].map(|client| write(client, "k", "good"))[3];
    let noted = time_of(&node, good);
    assert!(noted >= begun && noted <= SystemTime::now());
    let bad = write(&ann, "k", "bad");
    assert!(time_of(&node, bad) > noted);

    let users: Vec<_> = node.history("k").map(|it| it.unwrap().user.unwrap_or_default()).collect();
    assert_eq!(users, ["ann", "ann", "", "bob", "ann"]);
    assert_eq!(lines(node.history("k").after(noted)), ["k: good -> bad"]);
    assert_eq!(node.history("k").after(SystemTime::UNIX_EPOCH).count(), 5);
    assert_eq!(node.history("k").until(SystemTime::UNIX_EPOCH).count(), 0);
    let too_early = refusal(node.restore(Keys::prefix("k"), SystemTime::UNIX_EPOCH).wait());
    assert!(matches!(too_early, KvError::UnknownTime { oldest: Some(it) } if it <= noted));
    node.restore(Keys::prefix("k"), noted).wait().unwrap();
    assert_eq!(node.get("k").wait().unwrap().unwrap().value, "good");
}

#[test]
fn a_restore_is_one_revision_of_ordinary_changes() {
    let node = open();
    for key in ["p/deleted", "p/same", "p/updated"] {
        write(&node, key, "old");
    }
    let good = write(&node, "outside", "old");
    node.delete("p/deleted").wait().unwrap();
    for (key, value) in [("p/new", "new"), ("p/same", "old"), ("p/updated", "new")] {
        write(&node, key, value);
    }
    let seen = write(&node, "outside", "new");
    let plan = node.diff("p/", At::Now, good).map(|it| it.map(|it| (it.kind(), it.key)).unwrap());
    let expected = [
        (ChangeKind::Created, "p/deleted".into()),
        (ChangeKind::Deleted, "p/new".into()),
        (ChangeKind::Updated, "p/updated".into()),
    ];
    assert_eq!(plan.collect::<Vec<_>>(), expected);

    let mut watcher = node.watch(Watch::all()).wait().unwrap();
    let restored = node.restore_if_unchanged("p/", good, seen).wait().unwrap();
    assert_eq!((restored.revision, restored.put, restored.deleted), (seen + 1, 2, 1));
    assert_eq!(watcher.next().unwrap().unwrap().events.len(), 3);
    assert_eq!(node.diff("", good, At::Now).count(), 1, "only the key outside differs");
    let again = node.restore_if_unchanged("p/", good, seen).wait();
    assert_eq!(refusal(again), KvError::ChangedSince { revision: seen });
    assert_eq!(node.restore("p/", good).wait().unwrap().revision, seen + 1);
}

#[test]
fn a_key_does_not_come_back_without_its_lease() {
    let node = open();
    let [kept, ended] = [(); 2].map(|()| node.lease(Duration::from_mins(10)).wait().unwrap().id());
    let both = node.txn().then(put("l/a", "").lease(kept)).then(put("l/b", "").lease(ended));
    let good = both.commit().wait().unwrap().header.revision;
    node.delete("l/a").wait().unwrap();
    node.lease_revoke(ended).wait().unwrap();
    let plan = node.diff("l/", At::Now, good).map(|it| it.unwrap().has_lease_ended);
    assert_eq!(plan.collect::<Vec<_>>(), [false, true]);
    let restored = node.restore("l/", good).wait().unwrap();
    assert_eq!((restored.put, restored.skipped), (0, 2));
    let restored = node.restore(Keys::prefix("l/").including_leased(), good).wait().unwrap();
    assert_eq!((restored.put, restored.skipped), (1, 1));
    assert_eq!(node.lease_time_to_live(kept, true).wait().unwrap().keys, ["l/a"]);
}

#[test]
fn many_keys_and_large_values_span_pages() {
    let node = open();
    let node = node.with_timeout(Duration::from_mins(5));
    for batch in 0..120 {
        let puts = (0..100).map(|n| put(format!("many/{batch:03}/{n:02}"), "a value of some size"));
        puts.fold(node.txn(), |txn, put| txn.then(put)).commit().wait().unwrap();
    }
    let large = "v".repeat(1 << 20);
    let good = [0, 1, 2, 3, 4].map(|n| write(&node, &format!("many/large/{n}"), &large))[4];
    let before = node.list(Range::prefix("many/")).wait().unwrap();
    node.delete_prefix("many/").wait().unwrap();
    assert_eq!(node.history("many/").newest_first().map(Result::unwrap).count(), 2 * 12_005);
    assert_eq!(node.diff("many/", At::Now, good).map(Result::unwrap).count(), 12_005);
    assert_eq!(node.restore("many/", good).wait().unwrap().put, 12_005);
    let after = node.list(Range::prefix("many/")).wait().unwrap();
    assert!(
        after
            .iter()
            .map(|kv| (&kv.key, &kv.value))
            .eq(before.iter().map(|kv| (&kv.key, &kv.value)))
    );
}

#[test]
fn invalid_and_forbidden_requests_are_refused() {
    let node = open();
    let now = write(&node, "a/k", "v");
    assert_eq!(refusal(node.namespaced("a/").restore("", now).wait()), KvError::EmptyKey);
    let compacted = KvError::Compacted { requested: 0, compact_revision: 1 };
    assert_eq!(refusal(node.restore(Keys::all(), 0).wait()), compacted);
    let future = KvError::FutureRevision { requested: i64::MAX, current: now };
    assert_eq!(refusal(node.restore("a/", i64::MAX).wait()), future);
    assert_eq!(refusal(node.history("a/").until(i64::MAX).next().unwrap()), future);
    assert_eq!(refusal(node.history("a/").after(i64::MAX).next().unwrap()), future);
    assert_eq!(node.history("a/").after(i64::MIN).count(), 1);

    let [reader, writer] = [Access::Read, Access::Write].map(|it| node.restricted_to("a/", it));
    assert_eq!(lines(reader.history("a/")).len(), 1);
    assert!(reader.history("").next().unwrap().unwrap_err().is_permission_denied());
    assert!(writer.diff("a/", 1, now).next().unwrap().unwrap_err().is_permission_denied());
    for client in [reader, writer] {
        assert!(client.restore("a/", 1).wait().unwrap_err().is_permission_denied());
    }
    node.auth().add_role("a").wait().unwrap();
    node.auth().grant("a", Permission::prefix("a/", Access::ReadWrite)).wait().unwrap();
    node.auth().add_user("a", None).wait().unwrap();
    node.auth().grant_role("a", "a").wait().unwrap();
    assert_eq!(
        node.as_user("a").namespaced("a/").restore(Keys::all(), 1).wait().unwrap().deleted,
        1
    );
}

#[test]
fn history_is_kept_for_its_duration_and_size() {
    let day = Duration::from_hours(24);
    for (duration, size) in [(Duration::from_secs(1), ByteSize::gib(1)), (day, ByteSize::kib(10))] {
        let config = Config::in_memory(&MemoryData::new()).keep_history(duration, size);
        let node = Node::open(config).expect(OPENED);
        let first = write(&node, "k", "first");
        let noted = write(&node, "k", "second");
        eventually(|| node.revision_at(SystemTime::now()).wait().ok().filter(|it| *it >= noted));
        let last = write(&node, "k", &"v".repeat(20_000));
        eventually(|| node.get(Range::key("k").revision(first)).wait().err());
        if duration == day {
            assert_eq!(node.history("k").next().unwrap().unwrap().revision, last);
        }
    }
    let config = Config::new("data").keep_history(day, ByteSize::gib(1));
    let both = config.auto_compaction(AutoCompaction::Revisions(5));
    assert_eq!(both.validate().unwrap_err().field, "auto_compaction");
    let short = Config::new("data").keep_history(Duration::ZERO, ByteSize::gib(1));
    assert_eq!(short.validate().unwrap_err().field, "keep_history");
}

#[test]
fn times_users_and_limits_survive_backups_of_both_formats() {
    let node = open();
    node.set_limits(Prefix::partial("k"), PrefixLimits::default().keys(2)).wait().unwrap();
    write(&add_user(&node, "ann"), "k1", "v");
    let last = write(&add_user(&node, "bob"), "k2", "v");
    time_of(&node, last);
    let changes: Vec<_> = node.history("k").map(Result::unwrap).collect();
    for format in [Format::Quorate, Format::Etcd] {
        let mut file = Vec::new();
        node.backup_source().write(&mut file, backup::Options::new().format(format)).unwrap();
        let config = Config::in_memory(&MemoryData::new());
        backup::restore(&file[..], &config, &Restore::default()).unwrap();
        let copy = Node::open(config).expect(OPENED);
        assert_eq!(copy.usage("k").wait().unwrap(), node.usage("k").wait().unwrap());
        assert!(matches!(refusal(copy.put("k3", "").wait()), KvError::LimitExceeded { .. }));
        write(&copy, "k1", "by the application");
        let found: Vec<_> = copy.history("k").map(Result::unwrap).collect();
        assert_eq!((&found[..2], &found[2].user), (&changes[..], &None), "{format:?}");
    }
}
