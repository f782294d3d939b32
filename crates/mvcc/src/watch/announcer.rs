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
    /// The number of published revisions since a watch has read or waited.
    unwatched: usize,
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
            unwatched: 0,
            announced: None,
            milestones: BTreeMap::new(),
            next: 0,
        };
        Self { state: Mutex::new(state) }
    }

    pub(crate) fn set_recent_size(&self, size_max: ByteSize) {
        self.state.lock().recent.set_size_max(size_max);
    }

    pub(crate) fn recent_size(&self) -> ByteSize {
        self.state.lock().recent.size()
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
        state.unwatched = if state.waiters.is_empty() {
            state.unwatched.saturating_add(moments.len())
        } else {
            0
        };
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

    /// Returns whether the events of the next run are worth keeping in memory.
    pub(crate) fn is_watched(&self) -> bool {
        let state = self.state.lock();
        state.unwatched < state.recent.unwatched_max() || !state.waiters.is_empty()
    }

    /// Publishes a run without its events. Watches that have begun to wait since
    /// [`Self::is_watched`] are woken, and read the table `history`.
    pub(crate) fn publish_unwatched(&self, head: &Head) {
        let mut state = self.state.lock();
        let next = state.revision + 1;
        let mut wakes = state.take_watches(|from| from.max(next));
        state.recent.clear();
        (state.revision, state.compact_revision) = (head.revision, head.compact_revision);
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
        let mut state = self.state.lock();
        state.unwatched = 0;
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
            Milestone::Collected(revision) => revision <= self.collected,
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
            (Milestone::Collected(i64::MIN), Milestone::Collected(self.collected)),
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
mod tests;
