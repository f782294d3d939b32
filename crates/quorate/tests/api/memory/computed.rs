//! Additions, times to live, next keys and idempotency keys.

use std::time::{Duration, Instant};

use quorate::Prefix;
use quorate::api::AlarmType;
use quorate::auth::Access;
use quorate::error::KvError;
use quorate::history::Keys;
use quorate::limits::PrefixLimits;
use quorate::recipes::RateLimit;
use quorate::{Client, IdempotencyKey, Range, Watch, add, put, put_next, put_with_ttl, version};

use super::{open, open_three};
use crate::memory::{RESPONDS, eventually, refusal};

const BRIEF: Duration = Duration::from_millis(300);
const LONG: Duration = Duration::from_hours(1);

fn await_expiry(db: &Client, range: impl Into<Range> + Clone) {
    eventually(|| db.get(range.clone()).wait().expect(RESPONDS).is_none().then_some(()));
}

#[test]
fn concurrent_additions_stop_at_their_bound() {
    let (_network, nodes) = open_three();
    nodes[0].put("stock", " 50\n").wait().unwrap();
    let sell = |index: usize| nodes[index % 3].add_with(add("stock", -1).at_least(0));
    let sales: Vec<_> = (0..60).map(sell).collect();
    let mut left: Vec<i64> = sales.into_iter().filter_map(|sale| sale.wait().ok()).collect();
    left.sort_unstable();
    assert!(left.into_iter().eq(0..50));
}

#[test]
fn a_refused_addition_names_its_cause_and_changes_nothing() {
    let node = open();
    let key = || b"n".to_vec();
    for (value, addition, cause) in [
        (
            "1",
            add("n", 2).at_most(2),
            KvError::OutOfBounds { key: key(), value: 1, delta: 2, bound: 2 },
        ),
        ("1", add("n", i64::MAX), KvError::Overflow { key: key(), value: 1, delta: i64::MAX }),
        ("1.5", add("n", 1), KvError::NotANumber { key: key() }),
        ("", add("n", 1), KvError::NotANumber { key: key() }),
    ] {
        let revision = node.put("n", value).wait().unwrap().header.revision;
        assert_eq!(refusal(node.txn().then(put("k", "")).then(addition).commit().wait()), cause);
        assert_eq!(node.range("k").wait().unwrap().header.revision, revision);
    }
}

#[test]
fn options_stay_with_their_puts_in_branches_and_namespaces() {
    let node = open();
    let db = node.namespaced("shop/");
    let inner = db.txn().when(version("a").equals(1)).then(add("x", 1)).or_else(add("y", 2));
    let txn = db.txn().or_else(add("z", 3)).then(put("a", "")).then(inner);
    let done = txn.then(put_next("log/", "1")).then(put_next("log/", "2")).commit().wait().unwrap();
    assert_eq!(done.nested(1).unwrap().number(0), Some(2));
    let last = db.put_next("log/", "3").wait().unwrap();
    let all = db.list(Range::all()).wait().unwrap();
    assert!(all.iter().map(|kv| &kv.value).eq(["", "1", "2", "3", "2"]));
    assert_eq!((&all[2].key, &all[3].key), (&done.kv(3).unwrap().key, &last));
}

#[test]
fn computed_puts_need_the_permissions_for_what_they_reveal_and_write() {
    let node = open();
    let writer = node.restricted_to("a/", Access::Write);
    assert!(writer.add("a/n", 0).wait().unwrap_err().is_permission_denied());
    writer.put_next("a/", "").wait().unwrap();
    let narrow = node.restricted_to(Prefix::partial("a/0"), Access::ReadWrite);
    assert!(narrow.put_next("a/", "").wait().unwrap_err().is_permission_denied());
    let once = |key| narrow.txn().then(put("a/0", "")).run_once(key).wait();
    once(IdempotencyKey::new("r")).unwrap();
    assert!(node.list(Range::prefix("/")).wait().unwrap().is_empty());
    once(IdempotencyKey::new("r").under("a/0/")).unwrap();
}

#[test]
fn a_put_replaces_the_time_to_live_and_an_addition_keeps_it() {
    let node = open();
    let mut deletions = node.watch(Watch::key("counted").without_puts()).wait().unwrap();
    let begun = Instant::now();
    let ttl = Duration::from_secs(2);
    let keys = ["permanent", "longer", "counted"];
    let puts = keys.into_iter().fold(node.txn(), |txn, key| txn.then(put_with_ttl(key, "1", ttl)));
    let later = node.txn().then(put("permanent", "")).then(put_with_ttl("longer", "", LONG));
    let both = [puts.commit(), later.then(add("counted", 1).ttl(LONG)).commit()];
    assert_eq!(both.map(|txn| txn.wait().unwrap().number(2)), [None, Some(2)]);
    deletions.next().unwrap().unwrap();
    assert!(begun.elapsed() >= ttl);
    assert_eq!(node.range(Range::all()).wait().unwrap().count, 2);
    for ttl in [Duration::ZERO, Duration::MAX] {
        let cause = refusal(node.put_with_ttl("k", "", ttl).wait());
        assert!(matches!(cause, KvError::InvalidTtl { .. }));
    }
}

#[test]
fn many_keys_expire_in_few_revisions_also_at_the_quota() {
    let node = open();
    let mut last = 0;
    for batch in 0..50 {
        let puts = (0..100).map(|it| put_with_ttl(format!("{batch}/{it}"), "", BRIEF));
        last = puts.fold(node.txn(), quorate::Txn::then).commit().wait().unwrap().header.revision;
    }
    assert!(node.leases().wait().unwrap().leases.is_empty());
    node.raise_alarm(node.member_id(), AlarmType::NoSpace).wait().unwrap();
    await_expiry(&node, Range::all());
    assert!(node.range("k").wait().unwrap().header.revision <= last + 55);
}

#[test]
fn a_restored_key_expires_again_and_a_refused_put_leaves_its_timer() {
    let node = open();
    node.set_limits(Prefix::partial("k"), PrefixLimits::default().bytes(2)).wait().unwrap();
    let revision = node.put_with_ttl("k", "v", BRIEF).wait().unwrap().header.revision;
    assert!(matches!(refusal(node.put("k", "long").wait()), KvError::LimitExceeded { .. }));
    await_expiry(&node, "k");
    assert_eq!(node.restore(Keys::prefix("k"), revision).wait().unwrap().put, 1);
    await_expiry(&node, "k");
}

#[test]
fn any_member_repeats_the_first_result_also_at_the_quota() {
    let (_network, nodes) = open_three();
    let pay = |index: usize, amount| {
        let txn = nodes[index].namespaced("bank/").txn().then(add("sum", amount));
        txn.then(put_next("log/", "")).run_once("payment").wait()
    };
    let first = pay(0, 5).unwrap();
    assert!(matches!(refusal(pay(1, 6)), KvError::IdempotencyKeyReused { .. }));
    for index in [1, 2] {
        let again = pay(index, 5).unwrap();
        assert!(again.is_repeated && !first.is_repeated);
        assert_eq!(
            (again.header.revision, &again.responses),
            (first.header.revision, &first.responses)
        );
        nodes[0].raise_alarm(nodes[0].member_id(), AlarmType::NoSpace).wait().unwrap();
    }
    assert_eq!(refusal(nodes[0].txn().run_once("new").wait()), KvError::NoSpace);
    assert_eq!(nodes[0].range("k").wait().unwrap().header.revision, first.header.revision);
}

#[test]
fn a_refused_addition_is_repeated_until_its_key_expires() {
    let node = open();
    let sell = |name, kept| {
        let key = IdempotencyKey::new(name).kept_for(kept);
        node.txn().then(add("stock", -1).at_least(0)).run_once(key).wait()
    };
    let cause = refusal(sell("kept", LONG));
    refusal(sell("brief", BRIEF));
    node.add("stock", 5).wait().unwrap();
    assert_eq!(eventually(|| sell("brief", BRIEF).ok()).number(0), Some(4));
    assert_eq!(refusal(sell("kept", LONG)), cause);
    assert_eq!(refusal(sell("", LONG)), KvError::EmptyKey);
}

#[test]
fn a_rate_limit_grants_its_permits_once_in_each_window() {
    let node = open();
    let century = LONG * 24 * 365 * 100;
    let acquire = |window, subject, count| {
        RateLimit::new(&node, "rate", 5, window).acquire(subject, count).wait()
    };
    let verdicts = [("a", 3), ("a", 3), ("a", 2), ("b", 6), ("b", 1)]
        .map(|(subject, count)| acquire(century, subject, count).unwrap())
        .map(|verdict| (verdict.is_allowed, verdict.remaining));
    assert_eq!(verdicts, [(true, 2), (false, 2), (true, 0), (false, 5), (true, 4)]);
    for _ in 0..2 {
        eventually(|| acquire(BRIEF, "c", 5).unwrap().is_allowed.then_some(()));
    }
    assert!(acquire(Duration::ZERO, "a", 1).unwrap_err().to_string().contains("window"));
}

#[test]
fn a_quorum_of_a_new_cluster_serves_them() {
    let hub = quorate::hub::Hub::new();
    let nodes = ["a", "b"].map(|name| {
        let config = quorate::Config::in_memory(&quorate::MemoryData::new()).named(name);
        let config = config.cluster(quorate::Cluster::of_names("t", ["a", "b", "c"]));
        quorate::Node::open(config.in_process(&hub).request_timeout(LONG)).unwrap()
    });
    nodes[0].put_with_ttl("brief", "", BRIEF).wait().unwrap();
    // This cluster knows no groups yet.
    let count =
        async |_| nodes[1].transact(async |tx| tx.read_and_add(add("n", 1)).await).await.unwrap();
    super::contention::join_all((0..20).map(count));
    assert_eq!(nodes[0].get("n").wait().unwrap().unwrap().version, 20);
    await_expiry(&nodes[0], "brief");
}
