//! The results of idempotency keys belong to their users.

use quorate::Prefix;
use quorate::auth::{Access, Permission};
use quorate::error::KvError;
use quorate::limits::PrefixLimits;
use quorate::{Client, Cluster, Config, Error, MemoryData, Node, Range, add};
use quorate_kv_api::CommandResponse;
use quorate_kv_api::extended::{ExtendedRequest, ReceiptKey};

use super::contention::join_all;
use super::{RESPONDS, open, refusal};

fn user(node: &Node, name: &str, prefix: &'static str, access: Access) -> Client {
    let auth = node.auth();
    auth.add_role(name).wait().expect(RESPONDS);
    auth.add_user(name, None).wait().expect(RESPONDS);
    auth.grant_role(name, name).wait().expect(RESPONDS);
    auth.grant_partial(name, Permission::prefix(prefix, access)).wait().expect(RESPONDS);
    node.as_user(name)
}

/// Makes both kinds of calls with the same keys and requests as every other caller.
fn pay(db: &Client) -> Result<[i64; 2], Error> {
    let first = db.txn().then(add("/n/first", 1)).run_once("first").wait()?;
    let second = db.transact_once("second", (), async |tx| {
        Ok::<_, Error>((tx.read_and_add(add("/n/second", 1)).await?, "private".to_owned()))
    });
    Ok([first.number(0).expect(RESPONDS), second.wait()?.value.0])
}

#[test]
fn equal_keys_of_different_callers_do_not_collide() {
    // The second prefix includes the idempotency keys.
    for (prefix, position) in [("/n/", 0), ("/", 0), ("/", 2)] {
        let node = open();
        let mut callers =
            ["a", "b", "a,b"].map(|name| user(&node, name, prefix, Access::ReadWrite)).to_vec();
        callers.push(callers[0].as_user("b"));
        callers.push(node.restricted_to("/n/", Access::ReadWrite));
        callers.extend(
            ["/n", "/n/"]
                .map(|it| callers[0].restricted_to(Prefix::partial(it), Access::ReadWrite)),
        );
        callers.insert(position, node.client());
        for _ in 0..2 {
            for (number, db) in (1..).zip(&callers) {
                assert_eq!(pay(db).unwrap(), [number; 2], "{prefix} {}", db.backend().caller());
                // A compaction removes the users of revisions.
                let revision = node.put("later", "").wait().unwrap().header.revision;
                node.compact(revision).wait().unwrap();
            }
            node.auth().grant_role("a", "root").wait().unwrap();
        }
        let other = callers[1].transact_once("second", 1, async |_| Ok::<_, Error>(()));
        assert!(matches!(refusal(other.wait()), KvError::IdempotencyKeyReused { .. }));
    }
}

#[test]
fn no_other_user_reads_a_result_and_limits_count_it() {
    let node = open();
    let [owner, other] = ["a", "b"].map(|name| user(&node, name, "/", Access::ReadWrite));
    node.set_limits("/quorate/", PrefixLimits::default().keys(2)).wait().unwrap();
    pay(&owner).unwrap();
    let seen = format!("{:?}", other.list(Range::prefix("/")).wait().unwrap());
    assert!(!seen.contains("private"), "{seen}");
    assert!(matches!(refusal(owner.txn().run_once("third").wait()), KvError::LimitExceeded { .. }));
    assert_eq!(node.delete_prefix("!quorate/results/a/").wait().unwrap().deleted, 2);
    assert_eq!(pay(&owner).unwrap(), [2; 2]);
}

#[test]
fn a_new_user_does_not_inherit_the_results_of_a_deleted_one() {
    let node = open();
    let [first, other] = ["a", "ab"].map(|name| user(&node, name, "/", Access::ReadWrite));
    assert_eq!([pay(&first).unwrap(), pay(&other).unwrap()], [[1; 2], [2; 2]]);
    node.auth().delete_user("a").wait().unwrap();
    node.auth().delete_role("a").wait().unwrap();
    let second = user(&node, "a", "/", Access::ReadWrite);
    assert_eq!([pay(&second).unwrap(), pay(&other).unwrap()], [[3; 2], [2; 2]]);
}

#[test]
fn a_caller_that_may_only_read_keeps_no_result() {
    let node = open();
    for db in [user(&node, "a", "/", Access::Read), node.restricted_to("/", Access::Read)] {
        assert!(db.txn().run_once("key").wait().unwrap_err().is_permission_denied());
    }
}

#[test]
fn repetitions_at_once_all_get_the_first_result() {
    let node = open();
    let db = user(&node, "a", "stock", Access::ReadWrite);
    db.add("stock", 10).wait().unwrap();
    let taken = join_all((0..40).map(async |index| {
        let take = db.transact_once((index % 10).to_string(), (), async |tx| {
            db.after(std::time::Duration::from_millis(index)).await?;
            tx.read_and_add(add("stock", -1).at_least(0)).await
        });
        take.await.unwrap()
    }));
    assert!(taken.chunks(10).all(|round| *round == taken[..10]), "{taken:?}");
}

/// Sends a request as a remote client may, and returns whether it gets an earlier result.
fn is_repeated(
    db: &Client,
    key: &'static str,
    handle_constraints: Option<u32>,
) -> Result<bool, Error> {
    let receipt = ReceiptKey {
        key: key.into(),
        digest: vec![1; 20].into(),
        ttl_ms: 3_600_000,
        handle_constraints,
        ..ReceiptKey::default()
    };
    let request = ExtendedRequest { receipt: Some(receipt.into()), ..ExtendedRequest::default() };
    let response = db.backend().submit(request.into(), db.timeout()).wait()?;
    Ok(matches!(response.into_command(), Some(CommandResponse::Extended(it)) if it.is_repeated))
}

#[test]
fn a_connection_gets_the_results_of_another_user_only_with_a_grant() {
    let node = open();
    let [owner, connection] = ["a", "b"].map(|name| user(&node, name, "/", Access::ReadWrite));
    assert!(!is_repeated(&owner, "/k", Some(1)).unwrap());
    let as_owner = || is_repeated(&connection.as_user("a"), "/k", Some(1));
    assert!(as_owner().unwrap_err().is_permission_denied());
    let results = Permission::prefix("!quorate/results/", Access::ReadWrite);
    node.auth().grant("b", results).wait().unwrap();
    assert!(as_owner().unwrap());
}

#[test]
fn requests_of_release_0_1_2_and_later_ones_repeat_each_other() {
    let node = open();
    let db = user(&node, "a", "/", Access::ReadWrite);
    for (key, numbers) in [("/old", [None, Some(1)]), ("/new", [Some(1), None])] {
        assert_eq!(numbers.map(|it| is_repeated(&db, key, it).unwrap()), [false, true], "{key}");
    }
}

#[test]
fn a_user_needs_no_grant_for_its_results_while_a_member_is_late() {
    let hub = quorate::hub::Hub::new();
    let start = |name| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        let config = config.cluster(Cluster::of_names("new", ["a", "b", "late"]));
        Node::open(config.request_timeout(std::time::Duration::from_secs(60))).unwrap()
    };
    let nodes = ["a", "b"].map(start);
    let db = user(&nodes[0], "a", "/n/", Access::ReadWrite);
    assert_eq!(pay(&db).unwrap(), [1; 2]);
    let _late = start("late");
    assert_eq!(pay(&db).unwrap(), [1; 2]);
}
