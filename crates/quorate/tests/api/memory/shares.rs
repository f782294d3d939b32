//! What all callers share, and how much of it one tenant gets.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use quorate::Prefix;
use quorate::auth::{Access, Permission};
use quorate::error::KvError;
use quorate::limits::{LimitKind, PrefixLimits};
use quorate::recipes::RecipeError;
use quorate::{ByteSize, Client, Error, Node, add, put, version};
use quorate_kv_api::extended::{ExtendedRequest, TxnDetails};
use quorate_kv_api::indexes::{IndexLayout, KeptIndex, TRACKED_MAX};

use super::contention::join_all;
use super::{RESPONDS, open, refusal};

/// Uses up the rate of a prefix. Returns the number of puts that it still had room for.
fn writes_left(db: &Client) -> usize {
    let puts = Vec::from_iter((0..RATE + 50).map(|_| db.put("filler", "")));
    puts.into_iter().filter_map(|put| put.wait().ok()).count()
}

const RATE: u64 = 100;

fn limited_shop(node: &Node) -> Client {
    let limits = PrefixLimits::default().writes_per_second(RATE);
    node.set_limits("shop/", limits).wait().expect(RESPONDS);
    node.namespaced("shop/").with_timeout(Duration::from_mins(2))
}

#[test]
fn a_transaction_counts_once_for_a_rate_however_often_it_conflicts() {
    let node = open();
    let db = limited_shop(&node);
    let begun = node.now();
    let invoice = async |_| db.transact(async |tx| tx.read_and_add(add("n", 1)).await).await;
    for result in join_all((0..80).map(invoice)) {
        result.unwrap();
    }
    let left = writes_left(&db) as u128;
    let regained = (node.now() - begun).as_millis() / 10 + 1;
    assert!(left <= 20 + regained, "{left} writes are left, and {regained} were regained");
}

#[test]
fn a_transaction_that_misses_its_requirement_counts_too() {
    let node = open();
    let db = limited_shop(&node);
    let fenced = async |_| {
        let fenced = db.transact(async |tx| {
            tx.require(version("lock").greater(0));
            tx.write(put("k", ""));
            Ok::<_, Error>(())
        });
        fenced.await.unwrap_err()
    };
    let is_limited = |error: &Error| match error {
        Error::Refused(KvError::LimitExceeded { kind: LimitKind::WritesPerSecond, .. }) => true,
        Error::Recipe(RecipeError::RequirementFailed { .. }) => false,
        other => panic!("{other}"),
    };
    assert!(super::attempts().any(|()| join_all((0..60).map(fenced)).iter().any(is_limited)));
}

#[test]
fn a_transaction_that_reads_many_keys_gets_its_turn() {
    let node = open();
    let db = node.with_timeout(Duration::from_mins(2));
    let key = |number: u64| format!("accounts/{number:03}/a-name-of-ordinary-length");
    let is_done = Cell::new(false);
    let runs = Cell::new(0);
    let work = async |task: u64| {
        // The small ones change the keys that the large one reads last.
        for number in (task..).step_by(7).take_while(|_| task > 0 && !is_done.get()) {
            let deposit =
                db.transact(async |tx| tx.read_and_add(add(key(300 + number % 300), 1)).await);
            deposit.await.unwrap();
        }
        if task > 0 {
            return;
        }
        let report = db.transact(async |tx| {
            runs.set(runs.get() + 1);
            for number in 0..600 {
                tx.read(key(number)).await?;
            }
            db.after(Duration::from_millis(50)).await?;
            tx.write(put("report", ""));
            Ok::<_, Error>(())
        });
        report.await.inspect_err(|_| is_done.set(true)).unwrap();
        is_done.set(true);
    };
    join_all((0..4).map(work));
    assert!(runs.get() <= 20, "it takes {} runs", runs.get());
}

#[test]
fn the_leases_of_a_tenant_leave_room_for_the_keys_of_others() {
    let config = crate::memory::with_operator().space_quota(ByteSize::mib(1));
    let node = Node::open(config).unwrap();
    let tenant = node.restricted_to("a/", Access::ReadWrite);
    let grant_many = |_| {
        let grants = Vec::from_iter((0..200).map(|_| tenant.lease(Duration::from_hours(1))));
        grants.into_iter().find_map(|grant| grant.wait().err())
    };
    let refused = (0..1_000).find_map(grant_many).unwrap();
    assert_eq!(refusal::<()>(Err(refused)), KvError::NoSpace);
    node.put("b/k", vec![0; 50_000]).wait().unwrap();
    node.lease(Duration::from_hours(1)).wait().unwrap();
    assert_eq!(node.alarms().wait().unwrap().alarms, []);
}

#[cfg(feature = "serde")]
#[test]
fn the_marks_of_a_writer_without_the_index_count_for_the_limits() {
    let node = open();
    let numbers = node.typed::<u32>("t/n/").indexed("t/by/").unwrap().index("it", u32::to_string);
    (0..20).for_each(|number| _ = numbers.put(&number.to_string(), &number).wait().unwrap());
    let keys = || node.usage("t/").wait().unwrap().unwrap().keys;
    node.set_limits("t/", PrefixLimits::default()).wait().unwrap();
    let limit = keys() + 5;
    node.set_limits("t/", PrefixLimits::default().keys(limit)).wait().unwrap();
    // Each put adds a mark, and the first one two flags.
    let results =
        Vec::from_iter((0..20).map(|number| node.put(format!("t/n/{number}"), "7").wait()));
    assert_eq!((results.iter().flatten().count(), keys()), (3, limit));
    // A deletion always passes, although the value of this entry gets a mark.
    node.set_limits("t/", PrefixLimits::default().bytes(0)).wait().unwrap();
    node.delete("t/by/it/19/19").wait().unwrap();
    node.delete_prefix("t/n/").wait().unwrap();
}

/// Records indexes, many in one request, as the first puts of their collections would.
fn record_indexes(db: &Client, prefix: &str, numbers: Range<usize>) -> Result<(), Error> {
    let key = |number, part| Bytes::from(format!("{prefix}{number:05}/{part}/"));
    let mut request = ExtendedRequest::default();
    let mut details = TxnDetails::default();
    for number in numbers {
        let [values, entries, marks, record] = ["v", "e", "m", "r"].map(|part| key(number, part));
        request.txn.success.push(put(record.clone(), "").into());
        let layout = Some(IndexLayout { values, entries, marks });
        details.indexes.push(KeptIndex { record, ops: Vec::new(), layout });
    }
    request.details = Some(Box::new(details));
    db.backend().submit(request.into(), Duration::from_mins(2)).wait().map(drop)
}

#[test]
fn a_restricted_caller_gets_only_as_many_indexes_as_it_leaves() {
    let node = open();
    let auth = node.auth();
    auth.add_user("one", None).wait().unwrap();
    for (role, prefix) in [("all", "one/"), ("part", "one/1")] {
        auth.add_role(role).wait().unwrap();
        auth.grant_partial(role, Permission::prefix(prefix, Access::ReadWrite)).wait().unwrap();
        auth.grant_role("one", role).wait().unwrap();
    }
    let user = node.as_user("one");
    let half = TRACKED_MAX / 2;
    for first in (0..half).step_by(1_000) {
        record_indexes(&user, "one/", first..first + 1_000).unwrap();
    }
    let narrowed = user.restricted_to(Prefix::partial("one/9"), Access::ReadWrite);
    for db in [&user, &narrowed, &node.restricted_to("one/", Access::ReadWrite)] {
        let refused = refusal(record_indexes(db, "one/9", 0..1));
        assert_eq!(refused, KvError::TooManyPrefixes { limit: half });
    }
    // It keeps those that it has, and the others get theirs.
    record_indexes(&user, "one/", 0..1).unwrap();
    record_indexes(&node.restricted_to("two/", Access::ReadWrite), "two/", 0..10).unwrap();
    record_indexes(&node, "one/9", 0..1).unwrap();
    node.delete_prefix("one/0").wait().unwrap();
    record_indexes(&user, "one/9", 1..2).unwrap();
}
