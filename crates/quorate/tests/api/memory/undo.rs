//! Restores beside locks, elections, deliveries and users.

use std::time::Duration;

use quorate::auth::Access;
use quorate::history::{At, Keys};
use quorate::recipes::{
    Barrier, Delivery, DoubleBarrier, Election, Instance, Mutex, Queue, ServiceRegistry, Session,
};
use quorate::{Client, Range, put};

use super::deliveries::take;
use super::open;
use crate::memory::{RESPONDS, eventually};

fn now(client: &Client) -> i64 {
    client.revision_at(At::Now).wait().expect(RESPONDS)
}

fn session(client: &Client) -> Session {
    Session::start(client, Duration::from_mins(10)).wait().expect(RESPONDS)
}

/// Lets one session hold a lock while another one waits, and both finish. Returns the locks, and
/// the revision at which both had a key.
fn finished_contest(client: &Client) -> ([Mutex; 2], i64) {
    let locks = [(); 2].map(|()| Mutex::new(&session(client), "q/lock"));
    let first = locks[0].lock().wait().expect(RESPONDS);
    let mut second = locks[1].lock();
    eventually(|| {
        assert!(second.wait_timeout(Duration::from_millis(1)).is_none());
        (client.list(Range::prefix("q/")).wait().expect(RESPONDS).len() == 2).then_some(())
    });
    let revision = now(client);
    first.unlock().wait().expect(RESPONDS);
    second.wait().expect(RESPONDS).unlock().wait().expect(RESPONDS);
    (locks, revision)
}

#[test]
fn a_released_lock_does_not_come_back() {
    let node = open();
    let (locks, revision) = finished_contest(&node);
    let restored = node.restore("q/", revision).wait().unwrap();
    assert_eq!((restored.put, restored.skipped), (0, 2));
    let guards = locks.each_ref().map(|lock| lock.try_lock().wait().unwrap());
    assert_eq!(guards.each_ref().map(Option::is_some), [true, false]);

    let restored = node.restore(Keys::all(), 1).wait().unwrap();
    assert_eq!((restored.deleted, restored.skipped), (0, 1));
    assert!(!guards[0].as_ref().unwrap().is_lost());
}

#[test]
fn keys_of_a_lock_that_come_back_together_make_one_holder() {
    let node = open();
    let (locks, revision) = finished_contest(&node);
    assert_eq!(
        node.restore(Keys::prefix("q/").including_leased(), revision).wait().unwrap().put,
        2
    );
    let guards = locks.each_ref().map(|lock| lock.try_lock().wait().unwrap());
    assert_eq!(guards.iter().flatten().count(), 1);
}

#[test]
fn holders_notice_that_their_keys_are_gone() {
    let node = open();
    let session = session(&node);
    let guard = Mutex::new(&session, "q/lock").lock().wait().unwrap();
    let leadership = Election::new("q/leader").campaign(&session, "a").wait().unwrap();
    let instance = Instance::new("a", "here");
    let registry = ServiceRegistry::new("q/services");
    let registration = registry.register(&session, "shop", &instance).wait().unwrap();
    let inside = DoubleBarrier::new(&session, "q/round", 1).enter().wait().unwrap();
    let are_lost =
        || [guard.is_lost(), leadership.is_lost(), registration.is_lost(), inside.is_lost()];
    let mut losses = [guard.lost(), leadership.lost(), registration.lost(), inside.lost()];
    assert!(losses.iter_mut().all(|lost| lost.wait_timeout(Duration::from_millis(1)).is_none()));
    assert_eq!(are_lost(), [false; 4]);

    node.restore(Keys::prefix("q/").including_leased(), 1).wait().unwrap();
    assert_eq!(are_lost(), [true; 4]);
    losses.into_iter().for_each(|lost| lost.wait().unwrap());
    assert!(!session.is_lost());
}

#[test]
fn an_unlock_is_no_loss() {
    let node = open();
    let session = session(&node);
    let guard = Mutex::new(&session, "lock").lock().wait().unwrap();
    let mut lost = guard.lost();
    guard.unlock().wait().unwrap();
    assert!(lost.wait_timeout(Duration::from_millis(20)).is_none());
    session.close().wait().unwrap();
    lost.wait().unwrap();
}

#[test]
fn a_key_returns_to_a_lease_only_with_the_permission_of_a_put() {
    let node = open();
    let [one, other] = ["a/", "b/"].map(|it| node.restricted_to(it, Access::ReadWrite));
    let lease = one.lease(Duration::from_mins(10)).wait().unwrap().id();
    let good = one.put_with(put("a/k", "").lease(lease)).wait().unwrap().header.revision;
    one.delete("a/k").wait().unwrap();
    node.put_with(put("b/lock", "").lease(lease)).wait().unwrap();
    assert_eq!(one.restore("a/", good).wait().unwrap().skipped, 1);
    let refused = one.restore(Keys::prefix("a/").including_leased(), good).wait();
    assert!(refused.unwrap_err().is_permission_denied());
    other.lease_keep_alive(lease).wait().unwrap();
}

#[test]
fn a_restored_value_is_delivered() {
    let node = open();
    let good = node.put("orders/0", "good").wait().unwrap().header.revision;
    let delivery = || Delivery::new(&node, "deliveries/billing", "orders/");
    delivery().create().wait().unwrap();
    node.put("orders/0", "bad").wait().unwrap();
    take(delivery(), 1).unwrap();
    let restored = node.restore(Keys::all().including_leased(), good).wait().unwrap();
    assert_eq!((restored.put, restored.deleted, restored.skipped), (1, 0, 1));
    assert_eq!(delivery().lag().wait().unwrap().changes, 1);
    assert_eq!(take(delivery(), 1).unwrap(), ["orders/0"]);

    let before = now(&node);
    delivery().remove().wait().unwrap();
    assert_eq!(node.restore(Keys::all(), before).wait().unwrap().put, 0);
}

#[test]
fn only_the_items_of_queues_are_restored() {
    let node = open();
    let queue = Queue::new(&node, "jobs");
    queue.add("first").wait().unwrap();
    let before = now(&node);
    queue.take().wait().unwrap();
    let _inside = DoubleBarrier::new(&session(&node), "round", 1).enter().wait().unwrap();
    let restored = node.restore(Keys::all(), before).wait().unwrap();
    assert_eq!((restored.put, restored.deleted, restored.skipped), (1, 0, 3));
    assert_eq!(queue.take().wait().unwrap(), "first");
}

#[test]
fn a_barrier_stays_as_it_is() {
    let node = open();
    let barrier = Barrier::new(&node, "gate");
    barrier.hold().wait().unwrap();
    let closed = now(&node);
    assert_eq!(node.restore(Keys::all(), 1).wait().unwrap().skipped, 1);
    assert!(barrier.release().wait().unwrap());
    assert_eq!(node.restore(Keys::all(), closed).wait().unwrap().skipped, 1);
    assert!(!barrier.release().wait().unwrap());
}
