//! Tests of the announcer.

use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_kv_api::KeySpan;

use super::*;

fn head(revision: i64) -> Head {
    Head { revision, ..Head::FRESH }
}

fn announcer() -> Arc<Announcer> {
    Arc::new(Announcer::new(&head(1)))
}

/// Publishes the deletion of a key at each of these revisions.
fn publish(announcer: &Announcer, changes: &[(i64, &'static str)]) {
    let record = |&(main, key): &(i64, &'static str)| {
        (Revision::new(main, 0), HistoryRecord::delete(key.as_bytes(), Revision::new(1, 0)))
    };
    let records: Vec<_> = changes.iter().map(record).collect();
    let last = records.last().map_or(1, |(at, _)| at.main);
    announcer.publish(&head(last), None, EventSet::split(records));
}

#[derive(Clone, Default)]
struct Calls(Arc<AtomicUsize>);

impl Calls {
    fn wake(&self) -> WakeFn {
        let calls = self.0.clone();
        Box::new(move || {
            calls.fetch_add(1, Ordering::Relaxed);
        })
    }

    fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

fn query(key: &'static str, revision: i64) -> WatchQuery {
    WatchQuery::new(KeySpan::Key(key.into()), revision)
}

fn wait(announcer: &Arc<Announcer>, query: &WatchQuery, calls: &Calls) -> Option<Subscription> {
    let waiter = Waiter::new(query, query.from, calls.wake());
    match announcer.register(query, waiter).expect("the announcer is open") {
        WaitOutcome::Done(subscription) => Some(subscription),
        WaitOutcome::Late(_) => None,
    }
}

#[test]
fn waiter_position_follows_the_store_until_it_is_woken() {
    let announcer = announcer();
    let calls = Calls::default();
    let subscription = wait(&announcer, &query("a", 2), &calls).unwrap();
    assert_eq!(subscription.position(), WatchPosition::at(2));
    publish(&announcer, &[(2, "b"), (3, "c")]);
    assert_eq!((subscription.position(), calls.count()), (WatchPosition::at(4), 0));
    publish(&announcer, &[(4, "b"), (5, "a"), (6, "a")]);
    publish(&announcer, &[(7, "a")]);
    assert_eq!((subscription.position(), calls.count()), (WatchPosition::at(5), 1));
}

#[test]
fn waiters_with_missed_events_are_not_registered() {
    let announcer = announcer();
    let calls = Calls::default();
    assert!(wait(&announcer, &query("a", 1), &calls).is_none());
    publish(&announcer, &[(2, "b")]);
    assert!(wait(&announcer, &query("a", 2), &calls).is_none());
    assert!(wait(&announcer, &query("a", 3), &calls).is_some());
}

#[test]
fn events_before_a_future_position_do_not_wake() {
    let announcer = announcer();
    let calls = Calls::default();
    let from = WatchPosition { revision: 3, event: 2 };
    let subscription = wait(&announcer, &WatchQuery { from, ..query("a", 3) }, &calls).unwrap();
    publish(&announcer, &[(2, "a")]);
    assert_eq!((subscription.position(), calls.count()), (from, 0));
    publish(&announcer, &[(3, "a")]);
    assert_eq!((subscription.position(), calls.count()), (from, 1));
}

#[test]
fn dropped_subscriptions_are_not_woken() {
    let announcer = announcer();
    let calls = Calls::default();
    drop(wait(&announcer, &query("a", 2), &calls));
    drop(announcer.wait_for(Milestone::Revision(2), calls.wake()));
    publish(&announcer, &[(2, "a")]);
    assert_eq!((calls.count(), Arc::strong_count(&calls.0)), (0, 1));
}

#[test]
fn callbacks_may_use_the_announcer() {
    let announcer = announcer();
    let calls = Calls::default();
    let other = wait(&announcer, &query("b", 2), &calls);
    let inner = announcer.clone();
    let inner_calls = calls.clone();
    let wake = Box::new(move || {
        drop(other);
        assert!(wait(&inner, &query("a", 3), &inner_calls).is_some());
        inner_calls.wake()();
    });
    let first = query("a", 2);
    let waiter = Waiter::new(&first, first.from, wake);
    let Ok(WaitOutcome::Done(_ticket)) = announcer.register(&first, waiter) else { unreachable!() };
    publish(&announcer, &[(2, "a")]);
    assert_eq!(calls.count(), 1);
    assert!(announcer.state.lock().waiters.is_empty());
}

#[test]
fn callbacks_may_hold_other_subscriptions() {
    let announcer = announcer();
    let calls = Calls::default();
    let inner = wait(&announcer, &query("b", 2), &calls);
    let first = query("a", 2);
    let waiter = Waiter::new(&first, first.from, Box::new(move || drop(inner)));
    let outer = announcer.register(&first, waiter);
    assert!(matches!(&outer, Ok(WaitOutcome::Done(_))));
    drop(outer);
    assert!(announcer.state.lock().waiters.is_empty());
}

#[test]
fn compaction_does_not_affect_complete_waiters() {
    let announcer = announcer();
    let calls = Calls::default();
    let subscription = wait(&announcer, &query("a", 2), &calls).unwrap();
    publish(&announcer, &[(2, "b"), (3, "b")]);
    announcer.publish(&Head { compact_revision: 3, ..head(3) }, None, Vec::new());
    assert_eq!((subscription.position(), calls.count()), (WatchPosition::at(4), 0));
    assert_eq!(announcer.outlook(subscription.position(), 1).compact_revision, 3);
}

#[test]
fn reached_milestones_wake_their_waiters() {
    let announcer = announcer();
    let calls = Calls::default();
    assert!(announcer.wait_for(Milestone::Revision(1), calls.wake()).is_none());
    let tickets = [3, 2, 4].map(|r| announcer.wait_for(Milestone::Revision(r), calls.wake()));
    let collected = [3, 0].map(|r| announcer.wait_for(Milestone::Collected(r), calls.wake()));
    assert!(tickets.iter().chain(&collected).all(Option::is_some));
    publish(&announcer, &[(2, "a"), (3, "a")]);
    assert_eq!(calls.count(), 2);
    announcer.set_collected(2);
    assert_eq!(calls.count(), 3);
    assert!(announcer.wait_for(Milestone::Collected(2), calls.wake()).is_none());
    announcer.reset(&head(9));
    assert_eq!(calls.count(), 5);
    assert!(announcer.wait_for(Milestone::Collected(2), calls.wake()).is_some());
    assert!(announcer.state.lock().milestones.is_empty());
}

#[test]
fn replacing_the_state_wakes_all_waiters_at_their_position() {
    let announcer = announcer();
    let calls = Calls::default();
    let tickets = [2, 5, 50].map(|revision| wait(&announcer, &query("a", revision), &calls));
    publish(&announcer, &[(2, "b"), (3, "b")]);
    announcer.reset(&head(20));
    let positions = tickets.map(|subscription| subscription.unwrap().position().revision);
    assert_eq!((positions, calls.count()), ([4, 5, 50], 3));
    assert!(matches!(announcer.outlook(WatchPosition::at(3), 9).supply, EventSource::History));
    publish(&announcer, &[(21, "a")]);
}

#[test]
fn closing_wakes_all_waiters() {
    let announcer = announcer();
    let calls = Calls::default();
    let first = query("a", 2);
    let subscription = wait(&announcer, &first, &calls).unwrap();
    let milestone = announcer.wait_for(Milestone::Revision(9), calls.wake());
    announcer.close();
    assert_eq!((subscription.position(), calls.count()), (first.from, 2));
    let waiter = Waiter::new(&first, first.from, calls.wake());
    assert!(matches!(announcer.register(&first, waiter), Err(StoreError::Closed)));
    assert!(milestone.is_some());
    assert!(announcer.wait_for(Milestone::Revision(9), calls.wake()).is_some());
    assert_eq!(calls.count(), 3);
}

#[test]
fn events_are_kept_only_while_watches_read_or_wait() {
    let announcer = announcer();
    announcer.set_recent_size(ByteSize::kib(2));
    publish(&announcer, &[(2, "a"), (3, "a")]);
    assert!(!announcer.is_watched());
    // This watch begins while a run is applied without its events.
    let calls = Calls::default();
    let subscription = wait(&announcer, &query("a", 4), &calls).unwrap();
    assert!(announcer.is_watched());
    announcer.publish_unwatched(&head(5));
    assert_eq!((subscription.position(), calls.count()), (WatchPosition::at(4), 1));
    let source = |revision| announcer.outlook(WatchPosition::at(revision), 9).supply;
    assert!(matches!([source(3), source(4)], [EventSource::History, EventSource::History]));
    assert!(announcer.is_watched());
    publish(&announcer, &[(6, "a")]);
    assert!(matches!(source(6), EventSource::Recent(_)));
}
