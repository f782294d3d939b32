//! Users, restricted handles and the audit. Several cases were vulnerabilities of etcd.

use std::time::Duration;

use quorate::Prefix;
use quorate::auth::Access::{Read, ReadWrite, Write};
use quorate::auth::{AuditOutcome, AuthError, Missed, Permission};
use quorate::error::KvError;
use quorate::recipes::{Election, Mutex, Queue, Session};
use quorate::{Client, Config, Error, MemoryData, Range, Watch, delete, nested, put, version};

use super::{Node, open, open_three};
use crate::memory::RESPONDS;

/// Adds a user with one role for each permission, and returns its handle.
pub(super) fn user(node: &Client, name: &str, permissions: &[Permission]) -> Client {
    let auth = node.auth();
    auth.add_user(name, None).wait().expect(RESPONDS);
    for (number, permission) in permissions.iter().enumerate() {
        let role = format!("{name}{number}");
        auth.add_role(&role).wait().expect(RESPONDS);
        auth.grant_partial(&role, permission.clone()).wait().expect(RESPONDS);
        auth.grant_role(name, &role).wait().expect(RESPONDS);
    }
    node.as_user(name)
}

/// Returns the cause of a refusal.
#[track_caller]
fn refused<T: std::fmt::Debug>(result: Result<T, Error>) -> AuthError {
    match result {
        Err(Error::Refused(KvError::Auth(cause))) => cause,
        other => panic!("{other:?}"),
    }
}

fn lacks(missing: Permission) -> AuthError {
    AuthError::KeysDenied { missing: Box::new(missing) }
}

/// GHSA-rfx7-8w68-q57q.
#[test]
fn nested_transactions_need_permissions_in_all_branches() {
    let node = open();
    let app = user(&node, "app", &[Permission::prefix("app/", ReadWrite)]);
    for (inner, access) in [
        (nested(app.txn().then(put("secret", ""))), Write),
        (nested(app.txn().or_else(delete("secret"))), Write),
        (nested(app.txn().then(Range::key("secret"))), Read),
        (nested(app.txn().when(version("secret").equals(1))), Read),
    ] {
        let txn = app.txn().then(put("app/k", "")).then(nested(app.txn().or_else(inner)));
        assert_eq!(refused(txn.commit().wait()), lacks(Permission::key("secret", access)));
    }
    assert_eq!(node.get("app/k").wait().unwrap(), None);
}

/// GHSA-x35m-3gp4-4fh5, CVE-2023-32082.
#[test]
fn previous_values_and_leases_reveal_nothing() {
    let node = open();
    let app = user(&node, "app", &[Permission::prefix("app/", Write)]);
    let lease = app.lease(Duration::from_mins(10)).wait().unwrap().id();
    app.put_with(put("app/own", "").lease(lease)).wait().unwrap();
    app.lease_keep_alive(lease).wait().unwrap();
    node.put_with(put("secret", "").lease(lease)).wait().unwrap();
    let in_txn = |put| refused(app.txn().then(put).commit().wait());
    assert_eq!(in_txn(put("app/k", "").prev_kv()), lacks(Permission::key("app/k", Read)));
    let denied = |access| AuthError::LeaseDenied { lease, access };
    assert_eq!(in_txn(put("app/k", "").lease(lease)), denied(Write));
    assert_eq!(refused(app.lease_keep_alive(lease).wait()), denied(Write));
    assert_eq!(refused(app.lease_revoke(lease).wait()), denied(Write));
    assert_eq!(refused(app.lease_time_to_live(lease, true).wait()), denied(Read));
    assert_eq!(app.lease_time_to_live(lease, false).wait().unwrap().granted_ttl, 600);
}

/// GHSA-xg4h-6gfc-h4m8.
#[test]
fn permission_for_one_key_permits_no_watch_from_that_key() {
    let node = open();
    let app = user(&node, "app", &[Permission::key("a", Read)]);
    app.watch(Watch::key("a")).wait().unwrap();
    for watch in [Watch::between("a", "\0"), Watch::between("a", "\0").from_revision(1)] {
        assert_eq!(refused(app.watch(watch).wait()), lacks(Permission::between("a", "\0", Read)));
    }
}

#[test]
fn ranges_of_several_roles_join_and_a_gap_is_refused() {
    let node = open();
    let ranges = [("c", "e"), ("a", "c"), ("e", ""), ("f", "g")];
    let app = user(&node, "app", &ranges.map(|(start, end)| Permission::between(start, end, Read)));
    app.range(Range::between("a", "e\0")).wait().unwrap();
    let text = refused(app.range(Range::between("a", "g")).wait()).to_string();
    assert_eq!(text, r#"permission denied: the caller may not read keys ["a", "g")"#);
}

/// etcd #8494, #8256.
#[test]
fn role_for_all_keys_reads_all_and_nothing_is_open_after_a_restart() {
    let data = MemoryData::new();
    let node = Node::open(Config::in_memory(&data)).unwrap();
    user(&node, "app", &[Permission::prefix("", Read)]);
    enable(&node);
    node.close().wait().unwrap();
    let node = Node::open(Config::in_memory(&data)).unwrap();
    assert!(node.auth().is_enabled().wait().unwrap());
    node.as_user("app").range(Range::all().local()).wait().unwrap();
    assert!(refused(node.as_user("app").put("k", "").wait()).is_denial());
}

/// etcd #11651.
#[test]
fn all_members_decide_a_write_alike_while_its_permission_changes() {
    let (_hub, nodes) = open_three();
    let nodes = nodes.each_ref().map(|node| node.with_timeout(Duration::from_mins(2)));
    user(&nodes[0], "app", &[Permission::prefix("", Write)]);
    let mut written = 0;
    for round in 0..50 {
        let write = nodes[1].as_user("app").put(format!("{round}"), "");
        nodes[0].auth().revoke_role("app", "app0").wait().unwrap();
        written += i64::from(write.wait().is_ok());
        assert!(refused(nodes[2].as_user("app").put("late", "").wait()).is_denial());
        nodes[0].auth().grant_role("app", "app0").wait().unwrap();
    }
    assert_eq!(nodes.map(|node| node.range(Range::all()).wait().unwrap().count), [written; 3]);
}

#[test]
fn local_read_never_sees_what_was_written_after_the_revocation() {
    let node = open();
    let app = user(&node, "app", &[Permission::key("k", Read)]);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for _ in 0..300 {
                let revoked = node.auth().revoke_role("app", "app0");
                node.put("k", "secret").wait().unwrap();
                revoked.wait().unwrap();
                node.delete("k").wait().unwrap();
                node.auth().grant_role("app", "app0").wait().unwrap();
            }
        });
        while !writer.is_finished() {
            assert_eq!(app.range(Range::key("k").local()).wait().map_or(0, |it| it.count), 0);
        }
    });
}

#[test]
fn watch_and_session_end_with_their_permission_and_others_continue() {
    let node = open();
    let [app, other] =
        ["app", "other"].map(|it| user(&node, it, &[Permission::prefix("", ReadWrite)]));
    let mut watchers = [&app, &other].map(|it| it.watch(Watch::key("k")).wait().unwrap());
    assert!(watchers.iter_mut().all(|it| it.next_timeout(Duration::from_millis(1)).is_none()));
    let session = Session::start(&app, Duration::from_secs(15)).wait().unwrap();
    app.put_with(put("own", "").lease(session.lease())).wait().unwrap();
    node.auth().delete_role("app0").wait().unwrap();
    assert_eq!(refused(watchers[0].next().unwrap()), lacks(Permission::key("k", Read)));
    node.put("k", "").wait().unwrap();
    assert_eq!(watchers[1].next().unwrap().unwrap().events.len(), 1);
    session.lost().wait().unwrap();
}

#[test]
fn recipes_need_only_their_own_keys() {
    let node = open();
    let app = node.restricted_to("app/", ReadWrite).namespaced("app/");
    let [one, two] =
        [(); 2].map(|()| Session::start(&app, Duration::from_mins(10)).wait().unwrap());
    let held = Mutex::new(&one, "lock").lock().wait().unwrap();
    let mut second = Mutex::new(&two, "lock").lock();
    assert!(second.wait_timeout(Duration::from_millis(50)).is_none());
    drop(held);
    drop(second.wait().unwrap());
    drop(Election::new("leader").campaign(&one, "one").wait().unwrap());
    let queue = Queue::new(&app, "queue");
    queue.add("item").wait().unwrap();
    assert_eq!(queue.take().wait().unwrap(), "item");
    let outside = Session::start(&node.restricted_to("app/", ReadWrite), Duration::from_mins(10))
        .wait()
        .unwrap();
    assert!(refused(Mutex::new(&outside, "other").lock().wait()).is_denial());
}

#[test]
fn restricted_handle_cannot_widen_itself_or_administer() {
    let node = open();
    enable(&node);
    let app = node.namespaced("ns/").restricted_to("app/", ReadWrite);
    app.put("app/k", "").wait().unwrap();
    for wider in [app.as_user("root"), app.restricted_to("", ReadWrite)] {
        assert_eq!(refused(wider.get("k").wait()), lacks(Permission::key("ns/k", Read)));
        assert_eq!(refused(wider.compact(1).wait()), AuthError::NotRoot);
        assert_eq!(refused(wider.hash(0).wait()), AuthError::NotRoot);
        assert_eq!(refused(wider.auth().disable().wait()), AuthError::NotRoot);
        assert_eq!(refused(wider.auth().users().wait()), AuthError::NotRoot);
    }
    assert_eq!(refused(node.restricted_to("", Read).v2().get("/").wait()), AuthError::NotRoot);
    let unknown = refused(node.as_user("").members().wait());
    assert_eq!(unknown, AuthError::UnknownCaller { user: String::new() });
}

fn enable(node: &Client) {
    assert_eq!(refused(node.auth().enable().wait()), AuthError::NoRootUser);
    user(node, "root", &[]);
    assert_eq!(refused(node.auth().enable().wait()), AuthError::NoRootRole);
    node.auth().grant_role("root", "root").wait().expect(RESPONDS);
    node.auth().enable().wait().expect(RESPONDS);
}

#[test]
fn root_cannot_be_locked_out() {
    let node = open();
    enable(&node);
    let auth = node.auth();
    for change in
        [auth.delete_user("root"), auth.delete_role("root"), auth.revoke_role("root", "root")]
    {
        assert_eq!(refused(change.wait()), AuthError::RootRequired);
    }
}

#[test]
fn size_of_a_role_is_limited() {
    let node = open();
    node.auth().add_role("r").wait().unwrap();
    let grant = |key: Vec<u8>| node.auth().grant("r", Permission::key(key, Read)).wait();
    assert_eq!(refused(grant(Vec::new())), AuthError::InvalidPermission);
    assert!(matches!(grant(vec![1; 70_000]), Err(Error::Refused(KvError::RequestTooLarge { .. }))));
    let full = refused((0..20).try_for_each(|byte| grant(vec![byte; 60_000])));
    assert!(matches!(full, AuthError::LimitReached { .. }));
}

#[test]
fn audit_has_changes_and_refusals_in_order_and_ends_with_the_member() {
    let node = open();
    let app = user(&node, "app", &[Permission::prefix("a", Write)]);
    let audit = node.audit();
    app.txn().then(put("a1", "")).then(put("a2", "")).commit().wait().unwrap();
    let denied = [refused(app.put("b", "").wait()), refused(app.get("a1").wait())];
    node.auth().delete_user("app").wait().unwrap();
    drop(node);
    let records: Vec<_> = audit.map(Result::unwrap).collect();
    let found =
        records.iter().map(|it| (it.caller.user(), it.request, it.revision, it.outcome.clone()));
    let [write, read] = denied.map(AuditOutcome::Denied);
    let keys = vec!["a1".into(), "a2".into()];
    let expected = [
        (Some("app"), "Txn", 2, AuditOutcome::Changed { keys, count: 2 }),
        (Some("app"), "Put", 2, write),
        (Some("app"), "Range", 2, read),
        (None, "Auth", 2, AuditOutcome::Administered(r#"V3: DeleteUser user "app""#.into())),
    ];
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

#[test]
fn slow_reader_of_the_audit_learns_what_it_missed() {
    let node = open();
    let mut audit = node.audit();
    for _ in 0..40 {
        refused(node.restricted_to(Prefix::partial("a"), Read).get(vec![b'b'; 1 << 20]).wait());
    }
    drop(node);
    assert_eq!((audit.next(), audit.count()), (Some(Err(Missed(25))), 15));
}

#[test]
fn a_role_gets_a_prefix_that_ends_within_a_name_only_on_request() {
    let node = open();
    let auth = node.auth();
    auth.add_role("r").wait().expect(RESPONDS);
    let refused = auth.grant("r", Permission::prefix("tenants/1", Read)).wait().unwrap_err();
    assert!(refused.to_string().contains("grant_partial"), "{refused}");
    auth.grant("r", Permission::key("tenants/1", Read)).wait().expect(RESPONDS);
    auth.grant_partial("r", Permission::prefix("tenants/1", Read)).wait().expect(RESPONDS);
}
