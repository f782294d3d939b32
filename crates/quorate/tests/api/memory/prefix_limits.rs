//! Limits and usage by prefix.

use std::time::Duration;

use quorate::Prefix;
use quorate::auth::Access;
use quorate::error::KvError;
use quorate::limits::{LimitKind, PrefixLimits};
use quorate::{Client, Config, MemoryData, Watch, delete, put};

use super::{Node, open, open_three};
use crate::memory::{OPENED, RESPONDS, eventually, refusal};

fn used(client: &Client, prefix: &'static str) -> (u64, u64) {
    let usage = client.usage(prefix).wait().expect(RESPONDS).expect("the prefix is counted");
    (usage.keys, usage.bytes)
}

fn exceeded(prefix: &'static str, kind: LimitKind, limit: u64) -> KvError {
    KvError::LimitExceeded { prefix: prefix.into(), kind, limit }
}

#[test]
fn keys_and_bytes_are_limited_on_all_members() {
    let (_hub, [a, b, c]) = open_three();
    a.put("t/1", "old").wait().unwrap();
    let shop = b.namespaced("t/");
    shop.set_limits("", PrefixLimits::default().keys(2).bytes(20)).wait().unwrap();
    assert_eq!(used(&c, "t/"), (1, 6));
    let revision = shop.put("2", "").wait().unwrap().header.revision;
    let refused = refusal(c.txn().then(put("other", "")).then(put("t/3", "")).commit().wait());
    assert_eq!(refused, exceeded("t/", LimitKind::Keys, 2));
    assert_eq!((refused.grpc_code(), refused.is_retryable()), (8, false));
    assert_eq!(refused.etcd_message(), KvError::NoSpace.etcd_message());
    assert_eq!(refusal(a.put("t/2", "v".repeat(12)).wait()), exceeded("t/", LimitKind::Bytes, 20));
    assert_eq!(a.put("u", "").wait().unwrap().header.revision, revision + 1);

    a.txn().then(put("t/3", "v".repeat(11))).then(delete("t/2")).commit().wait().unwrap();
    assert_eq!(used(&shop, ""), (2, 20));
    a.set_limits("t/", PrefixLimits::default().keys(0).bytes(0)).wait().unwrap();
    a.put("t/3", "smaller").wait().unwrap();
    a.delete_prefix("t/").wait().unwrap();
    assert_eq!(refusal(a.restore("t/", revision).wait()), exceeded("t/", LimitKind::Keys, 0));
    a.remove_limits("t/").wait().unwrap();
    assert_eq!(a.restore("t/", revision).wait().unwrap().put, 2);
}

#[test]
fn usage_of_nested_prefixes_survives_a_restart_and_is_in_the_metrics() {
    let data = MemoryData::new();
    let node = Node::open(Config::in_memory(&data)).expect(OPENED);
    for prefix in ["", "t/", "t/a/", "t/b/"] {
        node.set_limits(Prefix::partial(prefix), PrefixLimits::default().keys(9)).wait().unwrap();
    }
    let lease = node.lease(Duration::from_mins(10)).wait().unwrap().id();
    node.put_with(put("t/a/leased", "v").lease(lease)).wait().unwrap();
    for key in ["t/a/1", "t/b/1", "t/c", "z"] {
        node.put(key, "a value of some size").wait().unwrap();
    }
    node.close().wait().unwrap();
    let node = Node::open(Config::in_memory(&data)).expect(OPENED);
    node.lease_revoke(lease).wait().unwrap();
    node.put("t/b/1", "").wait().unwrap();
    let all = node.namespaced("t/").list_usage("").wait().unwrap();
    let all: Vec<_> = all.into_iter().map(|it| (it.prefix, it.keys, it.bytes)).collect();
    assert_eq!(all, [("".into(), 3, 53), ("a/".into(), 1, 25), ("b/".into(), 1, 5)]);
    let page = node.metrics().render_prometheus();
    assert!(page.contains("quorate_prefix_keys{prefix=\"\"} 4\n"), "{page}");
    assert!(page.contains("quorate_prefix_keys_limit{prefix=\"t/a/\"} 9\n"));
}

#[test]
fn writes_beyond_the_rate_are_refused_and_others_go_on() {
    let node = open();
    node.set_limits("slow/", PrefixLimits::default().writes_per_second(1)).wait().unwrap();
    let stranger = node.restricted_to("other/", Access::ReadWrite);
    for _ in 0..3 {
        assert!(stranger.put("slow/k", "").wait().unwrap_err().is_permission_denied());
    }
    node.set_limits("closed/", PrefixLimits::default().writes_per_second(0)).wait().unwrap();
    let both = node.txn().then(put("slow/k", "")).then(put("closed/k", "")).commit().wait();
    assert_eq!(refusal(both), exceeded("closed/", LimitKind::WritesPerSecond, 0));
    // Neither kind of refusal has used up the first write.
    node.put("slow/k", "").wait().unwrap();
    let refused = eventually(|| node.put("slow/k", "").wait().err());
    assert!(refused.is_retryable());
    let refused = refusal::<()>(Err(refused));
    assert_eq!(refused, exceeded("slow/", LimitKind::WritesPerSecond, 1));
    assert_eq!(refused.etcd_message(), "etcdserver: too many requests");
    node.put("other/k", "").wait().unwrap();
    eventually(|| node.put("slow/k", "").wait().ok());
}

#[test]
fn a_transaction_is_one_write_for_each_of_its_prefixes() {
    let node = open();
    for prefix in ["a/", "a/b/", "c/"] {
        node.set_limits(Prefix::partial(prefix), PrefixLimits::default().writes_per_second(2))
            .wait()
            .unwrap();
    }
    let puts = ["a/b/1", "a/b/2", "a/b/3", "c/1", "c/2", "c/3"].map(|key| put(key, ""));
    for _ in 0..2 {
        puts.iter().fold(node.txn(), |txn, put| txn.then(put.clone())).commit().wait().unwrap();
    }
    let refused = eventually(|| node.put("c/1", "").wait().err());
    assert_eq!(refusal::<()>(Err(refused)), exceeded("c/", LimitKind::WritesPerSecond, 2));
}

#[test]
fn a_watch_returns_its_permit_when_it_ends() {
    let node = open();
    node.set_limits("w/", PrefixLimits::default().watches(1)).wait().unwrap();
    let first = node.namespaced("w/").watch(Watch::all()).wait().unwrap();
    node.set_limits("a/", PrefixLimits::default()).wait().unwrap();
    let second = node.watch(Watch::key("w/k")).wait();
    assert_eq!(refusal(second), exceeded("w/", LimitKind::Watches, 1));
    node.watch(Watch::all()).wait().unwrap();
    drop(first);
    node.watch(Watch::key("w/k")).wait().unwrap();
}

#[test]
fn tenants_read_their_usage_and_cannot_change_their_limits() {
    let node = open();
    node.set_limits("t/", PrefixLimits::default()).wait().unwrap();
    let tenant = node.restricted_to("t/", Access::ReadWrite);
    assert_eq!(used(&tenant.namespaced("t/"), ""), (0, 0));
    assert!(tenant.remove_limits("t/").wait().unwrap_err().is_permission_denied());
    assert!(tenant.list_usage("").wait().unwrap_err().is_permission_denied());
}

#[test]
fn prefixes_are_limited_in_size_and_number() {
    let node = open();
    let node = node.with_timeout(std::time::Duration::from_mins(5));
    let set = |prefix: String| node.set_limits(Prefix::partial(prefix), PrefixLimits::default());
    let too_long = refusal(set("p".repeat(1_025)).wait());
    assert_eq!(too_long, KvError::KeyTooLarge { size: 1_025, limit: 1_024 });
    (0..10_000).for_each(|number| set(format!("{number}/")).wait().unwrap());
    assert_eq!(refusal(set("more".into()).wait()), KvError::TooManyPrefixes { limit: 10_000 });
    set("7/".into()).wait().unwrap();
}
