//! The registry of waiting callers, which the writer notifies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use parking_lot::Mutex;
use quorate_kv_api::{WatchPosition, WatchQuery};
use quorate_types::ByteSize;

use crate::StoreError;
use crate::keys::record::{HistoryRecord, Revision};
use crate::tables::meta::Head;
use crate::watch::Milestone;
use crate::watch::recent::{EventSet, RECENT_SIZE, RecentEvents};
use crate::watch::subscription::Subscription;
use crate::watch::waiters::{ASLEEP, Waiter, WaiterKey, WaiterSlot, Waiters, WakeFn};

/// The newest events and all waiting callers. `wake` callbacks are always called without holding
/// the lock.
pub(crate) struct Announcer {
    state: Mutex<AnnouncerState>,
}

struct AnnouncerState {
    /// All events up to this revision were delivered to the waiters and are in the engine.
    revision: i64,
    compact_revision: i64,
    collected: i64,
    /// The number of changes to alarms or members.
    cluster_changes: i64,
    /// Whether the store was dropped or has failed and will not change any more.
    is_closed: bool,
    /// The newest events; the last ones have the revision `revision`.
    recent: RecentEvents,
    waiters: Waiters,
    /// The waiters to wake with the next publication, because they match an event of a run that is
    /// being written in parts, or registered meanwhile. `None` if there is no such run.
    announced: Option<BTreeSet<WaiterSlot>>,
    milestones: BTreeMap<(Milestone, u64), WakeFn>,
    /// The number of the last registered waiter.
    next: u64,
}

/// The kind of a registered wait.
#[derive(Debug)]
pub(crate) enum WaitKind {
    Events(WaiterSlot),
    Milestone(Milestone, u64),
}

/// The source of the events at a position.
pub(crate) enum EventSource {
    /// There are no events yet.
    Nothing,
    /// These events, which start at the revision of the position.
    Recent(Vec<EventSet>),
    /// The table `history`, up to the announcer's revision.
    History,
}

/// The state of the announcer in relation to a position.
pub(crate) struct PositionState {
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    pub(crate) supply: EventSource,
}

/// The result of a registration.
pub(crate) enum WaitOutcome {
    Done(Subscription),
    /// There are events to read first. Returns the waiter.
    Late(Waiter),
}

impl Announcer {
    pub(crate) fn new(head: &Head) -> Self {
        let state = AnnouncerState {
            revision: head.revision,
            compact_revision: head.compact_revision,
            collected: -1,
            cluster_changes: 0,
            is_closed: false,
            recent: RecentEvents::new(RECENT_SIZE),
            waiters: Waiters::default(),
            announced: None,
            milestones: BTreeMap::new(),
            next: 0,
        };
        Self { state: Mutex::new(state) }
    }

    pub(crate) fn set_recent_size(&self, size_max: ByteSize) {
        self.state.lock().recent.set_size_max(size_max);
    }

    /// Records which waiters match events of a run that is too large for memory. They are woken
    /// when the run is published.
    pub(crate) fn announce(&self, records: &[(Revision, HistoryRecord)]) {
        for records in records.chunks(ANNOUNCED_MAX) {
            let mut state = self.state.lock();
            let AnnouncerState { waiters, announced, .. } = &mut *state;
            let announced = announced.get_or_insert_default();
            if waiters.is_empty() {
                continue;
            }
            for (at, record) in records {
                announced.extend(waiters.wanting(at.main, record));
            }
        }
    }

    /// Publishes the events of a run, which must already be in the engine. If the run was written
    /// in parts up to the revision `parted`, `moments` contains only the later ones.
    ///
    /// # Panics
    ///
    /// If the moments do not lead up to the head.
    pub(crate) fn publish(&self, head: &Head, parted: Option<i64>, moments: Vec<EventSet>) {
        let mut wakes = Vec::new();
        let mut state = self.state.lock();
        if let Some(parted) = parted {
            state.take_announced(&mut wakes);
            // The announced changes may have been rolled back.
            state.revision = state.revision.max(parted.min(head.revision));
            state.recent.clear();
        }
        for moment in moments {
            let last = state.revision;
            let next = moment.revision;
            assert!(next == last + 1, "revisions have no gaps: {next} comes after {last}");
            if !state.waiters.is_empty() {
                for (_, record) in moment.events() {
                    state.waiters.take(next, record, &mut wakes);
                }
            }
            state.revision = next;
            state.recent.push(moment);
        }
        let announced = state.revision;
        let revision = head.revision;
        assert!(announced == revision, "events up to {announced} do not make revision {revision}");
        state.compact_revision = head.compact_revision;
        state.take_reached(&mut wakes);
        drop(state);
        call(wakes);
    }

    /// Records that the whole state was replaced by another one at `head`, and wakes all waiters,
    /// which must ask again. The progress of garbage collection must be set again after this.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M06, M15))]
    pub(crate) fn reset(&self, head: &Head) {
        let mut state = self.state.lock();
        let announced = state.revision;
        state.revision = head.revision;
        state.compact_revision = head.compact_revision;
        state.collected = -1;
        state.recent.clear();
        let wakes = state.take_everybody(|from| from.max(announced + 1));
        drop(state);
        call(wakes);
    }

    /// Sets the revision up to which garbage is removed, after progress or after the store was
    /// opened or replaced.
    pub(crate) fn set_collected(&self, revision: i64) {
        self.reach(|state| state.collected = revision);
    }

    /// Records a change to alarms or members.
    pub(crate) fn cluster_changed(&self) {
        self.reach(|state| state.cluster_changes += 1);
    }

    /// Applies a change and wakes the callers that wait for the milestones it reaches.
    fn reach(&self, change: impl FnOnce(&mut AnnouncerState)) {
        let mut wakes = Vec::new();
        let mut state = self.state.lock();
        change(&mut state);
        state.take_reached(&mut wakes);
        drop(state);
        call(wakes);
    }

    /// Returns the number of changes to alarms or members.
    pub(crate) fn cluster_changes(&self) -> i64 {
        self.state.lock().cluster_changes
    }

    /// Returns the number of watches that wait for events.
    pub(crate) fn waiting_count(&self) -> usize {
        self.state.lock().waiters.count()
    }

    /// Records that the store will not change any more, and wakes all waiters.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        let announced = state.revision;
        let wakes = state.take_everybody(|from| from.max(announced + 1));
        drop(state);
        call(wakes);
    }

    /// Wakes all waiting watches without an event. They continue where they are.
    pub(crate) fn wake_watches(&self) {
        let mut state = self.state.lock();
        let next = state.revision + 1;
        let wakes = state.take_watches(|from| from.max(next));
        drop(state);
        call(wakes);
    }

    /// Wakes all waiting callers, which then check their conditions again.
    pub(crate) fn wake_everybody(&self) {
        let mut state = self.state.lock();
        let next = state.revision + 1;
        let wakes = state.take_everybody(|from| from.max(next));
        drop(state);
        call(wakes);
    }

    /// Returns the source of events from `position` on, with at most `moments_max` revisions from
    /// memory.
    pub(crate) fn outlook(&self, position: WatchPosition, moments_max: usize) -> PositionState {
        let state = self.state.lock();
        let supply = if position.revision > state.revision {
            EventSource::Nothing
        } else {
            match state.recent.since(position.revision, moments_max) {
                Some(moments) => EventSource::Recent(moments),
                None => EventSource::History,
            }
        };
        let AnnouncerState { revision, compact_revision, .. } = *state;
        PositionState { revision, compact_revision, supply }
    }

    /// Registers a waiter until a matching event occurs, unless there are already events after the
    /// position up to which it is complete.
    ///
    /// # Errors
    ///
    /// [`StoreError::Closed`].
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M36))]
    pub(crate) fn register(
        self: &Arc<Self>,
        query: &WatchQuery,
        waiter: Waiter,
    ) -> Result<WaitOutcome, StoreError> {
        let mut state = self.state.lock();
        let from = waiter.from;
        if from.revision <= state.revision {
            return Ok(WaitOutcome::Late(waiter));
        }
        if state.is_closed {
            return Err(StoreError::Closed);
        }
        let slot = (WaiterKey::of(&query.span), state.number());
        let woken = waiter.woken();
        state.waiters.insert(slot.clone(), waiter);
        // This waiter was not checked against the events announced so far.
        if let Some(announced) = &mut state.announced {
            announced.insert(slot.clone());
        }
        drop(state);
        Ok(WaitOutcome::Done(Subscription::new(self.clone(), WaitKind::Events(slot), from, woken)))
    }

    /// Registers a wait for a milestone; returns `None` if it is already reached.
    pub(crate) fn wait_for(
        self: &Arc<Self>,
        milestone: Milestone,
        wake: WakeFn,
    ) -> Option<Subscription> {
        let mut state = self.state.lock();
        if state.has_reached(milestone) {
            return None;
        }
        let number = state.number();
        let mut wake = Some(wake);
        if !state.is_closed {
            state.milestones.extend(wake.take().map(|wake| ((milestone, number), wake)));
        }
        drop(state);
        call(wake);
        let waiting = WaitKind::Milestone(milestone, number);
        let woken = Arc::new(AtomicI64::new(ASLEEP));
        Some(Subscription::new(self.clone(), waiting, WatchPosition::at(0), woken))
    }

    /// Cancels a wait if it is still registered.
    pub(crate) fn withdraw(&self, waiting: &WaitKind) {
        let mut state = self.state.lock();
        let wake = match waiting {
            WaitKind::Events(slot) => {
                if let Some(announced) = &mut state.announced {
                    announced.remove(slot);
                }
                state.waiters.remove(slot).map(Waiter::into_wake)
            }
            WaitKind::Milestone(milestone, number) => {
                state.milestones.remove(&(*milestone, *number))
            }
        };
        drop(state);
        // The closure may hold a subscription, and dropping that takes the lock.
        drop(wake);
    }

    /// Calls `read` with the announcer's revision while the lock is held.
    pub(crate) fn with_revision<T>(&self, read: impl FnOnce(i64) -> T) -> T {
        read(self.state.lock().revision)
    }
}

impl AnnouncerState {
    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn has_reached(&self, milestone: Milestone) -> bool {
        match milestone {
            Milestone::Revision(revision) => revision <= self.revision,
            Milestone::Swept(revision) => revision <= self.collected,
            Milestone::Cluster(changes) => changes <= self.cluster_changes,
        }
    }

    /// Removes the waits for all reached milestones.
    fn take_reached(&mut self, wakes: &mut Vec<WakeFn>) {
        if self.milestones.is_empty() {
            return;
        }
        for (first, last) in [
            (Milestone::Revision(i64::MIN), Milestone::Revision(self.revision)),
            (Milestone::Swept(i64::MIN), Milestone::Swept(self.collected)),
            (Milestone::Cluster(i64::MIN), Milestone::Cluster(self.cluster_changes)),
        ] {
            let reached = self.milestones.range((first, 0)..=(last, u64::MAX));
            let reached: Vec<(Milestone, u64)> = reached.map(|(waiting, _)| *waiting).collect();
            wakes.extend(reached.iter().filter_map(|waiting| self.milestones.remove(waiting)));
        }
    }

    /// Removes the waiters that match announced events, which may belong to the next revision.
    fn take_announced(&mut self, wakes: &mut Vec<WakeFn>) {
        let next = self.revision + 1;
        for slot in self.announced.take().unwrap_or_default() {
            if let Some(waiter) = self.waiters.remove(&slot) {
                let from = waiter.from.revision.max(next);
                wakes.push(waiter.rouse(from));
            }
        }
    }

    /// Removes all waiters. A complete watch that wants no event before `from` is asked to continue
    /// at `position(from)`.
    fn take_everybody(&mut self, position: impl Fn(i64) -> i64) -> Vec<WakeFn> {
        self.announced = None;
        let mut wakes: Vec<WakeFn> = std::mem::take(&mut self.milestones).into_values().collect();
        wakes.extend(self.take_watches(position));
        wakes
    }

    fn take_watches(&mut self, position: impl Fn(i64) -> i64) -> Vec<WakeFn> {
        let mut wakes = Vec::new();
        for waiter in self.waiters.take_all() {
            let next = position(waiter.from.revision);
            wakes.push(waiter.rouse(next));
        }
        wakes
    }
}

/// The number of records processed while holding the lock.
const ANNOUNCED_MAX: usize = 1000;

fn call(wakes: impl IntoIterator<Item = WakeFn>) {
    for wake in wakes {
        wake();
    }
}

#[cfg(test)]
mod tests {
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
        let Ok(WaitOutcome::Done(_ticket)) = announcer.register(&first, waiter) else {
            unreachable!()
        };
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
        let collected = [3, 0].map(|r| announcer.wait_for(Milestone::Swept(r), calls.wake()));
        assert!(tickets.iter().chain(&collected).all(Option::is_some));
        publish(&announcer, &[(2, "a"), (3, "a")]);
        assert_eq!(calls.count(), 2);
        announcer.set_collected(2);
        assert_eq!(calls.count(), 3);
        assert!(announcer.wait_for(Milestone::Swept(2), calls.wake()).is_none());
        announcer.reset(&head(9));
        assert_eq!(calls.count(), 5);
        assert!(announcer.wait_for(Milestone::Swept(2), calls.wake()).is_some());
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
}
