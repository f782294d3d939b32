//! Who may see and use the lease of another caller.

use std::time::Duration;

use quorate::auth::Access::{Read, ReadWrite};
use quorate::auth::Permission;
use quorate::backup::{self, Restore};
use quorate::{Client, Config, MemoryData, Node, put};

use super::permissions::user;
use super::{OPENED, RESPONDS, open};

fn grant(db: &Client) -> i64 {
    db.lease(Duration::from_mins(10)).wait().expect(RESPONDS).id()
}

/// Returns whether a caller can list, inspect, renew and attach to a lease. All four must agree.
#[track_caller]
fn can_use(db: &Client, lease: i64) -> bool {
    let listed = db.leases().wait().is_ok_and(|all| all.leases.iter().any(|it| it.id == lease));
    let inspected = db.lease_time_to_live(lease, false).wait().is_ok();
    let renewed = db.lease_keep_alive(lease).wait().is_ok();
    let attached = db.put_with(put("a/attached", "").lease(lease)).wait().is_ok();
    assert_eq!([inspected, renewed, attached], [listed; 3]);
    db.delete("a/attached").wait().expect(RESPONDS);
    listed
}

fn tenants(node: &Node) -> [Client; 2] {
    let permissions = [Permission::prefix("a/", ReadWrite), Permission::prefix("shown/", Read)];
    [node.restricted_to("a/", ReadWrite), user(node, "tenant", &permissions)]
}

#[test]
fn another_caller_reaches_a_lease_only_through_keys_that_it_may_write() {
    let node = open();
    for (tenant, other) in tenants(&node).iter().zip(["other", "shown/k"]) {
        let [own, foreign] = [grant(tenant), grant(&node)];
        assert!(can_use(tenant, own) && can_use(&node, own));
        assert!(!can_use(tenant, foreign));
        let neighbor = node.restricted_to("b/", ReadWrite);
        assert!(neighbor.lease_revoke(own).wait().unwrap_err().is_permission_denied());
        assert!(tenant.lease_revoke(foreign).wait().unwrap_err().is_permission_denied());

        node.put_with(put("a/k", "").lease(foreign)).wait().expect(RESPONDS);
        assert!(can_use(tenant, foreign));
        node.put_with(put(other, "").lease(foreign)).wait().expect(RESPONDS);
        assert!(!can_use(tenant, foreign));
        node.delete(other).wait().expect(RESPONDS);
        tenant.lease_revoke(foreign).wait().expect(RESPONDS);
    }
}

#[test]
fn owners_outlast_a_restore_and_leases_of_version_8_have_none() {
    let config = Config::in_memory(&MemoryData::new());
    let node = Node::open(config.clone().pretend_version(8)).expect(OPENED);
    let old = grant(&node);
    node.close().wait().expect(RESPONDS);
    let node = Node::open(config).expect(OPENED);
    while node.members().wait().expect(RESPONDS).version < 9 {
        std::thread::yield_now();
    }
    let leases = [old, grant(&node.restricted_to("a/", ReadWrite)), grant(&node)];
    let mut file = Vec::new();
    node.backup(&mut file).expect("memory takes everything");
    let config = Config::in_memory(&MemoryData::new());
    backup::restore(&file[..], &config, &Restore::default()).expect("the backup is whole");
    for node in [node, Node::open(config).expect(OPENED)] {
        let tenant = node.restricted_to("a/", ReadWrite);
        assert_eq!(leases.map(|lease| can_use(&tenant, lease)), [true, true, false]);
    }
}

#[test]
fn a_new_user_gets_no_lease_of_a_deleted_one_with_its_name() {
    let node = open();
    let [_, tenant] = tenants(&node);
    let lease = grant(&tenant);
    node.auth().delete_user("tenant").wait().expect(RESPONDS);
    node.auth().add_user("tenant", None).wait().expect(RESPONDS);
    node.auth().grant_role("tenant", "tenant0").wait().expect(RESPONDS);
    assert!(!can_use(&tenant, lease) && can_use(&node, lease));
}
