//! The queue of this process's transactions for one contended key.
//!
//! Closures run in the tasks of their callers. Any of those may be slow, dropped or no longer
//! polled, so a background task takes an overdue turn away, and keeps a commit going.

mod state;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_types::{Instant, Task};

use self::state::LaneState;
use super::commit::{CommitVerdict, leave_turn};
use super::draft::TxnDraft;
use crate::client::Client;
use crate::client::backend::TaskKind;
use crate::client::background::POLL_INTERVAL;
use crate::client::error::Error;
use crate::client::recipes::local::ScopedKey;

/// The lanes of a process. Lock it before a lane.
#[derive(Default)]
pub(crate) struct LaneTable(Mutex<BTreeMap<ScopedKey, Arc<Lane>>>);

struct Lane {
    key: ScopedKey,
    state: Mutex<LaneState>,
}

/// The position of a transaction in a lane. It keeps it over its attempts.
pub(super) struct LaneSeat {
    client: Client,
    lane: Arc<Lane>,
    ticket: u64,
}

impl LaneSeat {
    /// Enters the lane of a key that has conflicted at `revision`.
    pub(super) fn new(client: &Client, key: Bytes, revision: i64) -> Self {
        let key = ScopedKey::new(client, key);
        let mut lanes = client.local.lanes.0.lock();
        let is_new = !lanes.contains_key(&key);
        let create = |key: &ScopedKey| Arc::new(Lane { key: key.clone(), state: Mutex::default() });
        let seat = Self::enter(client, lanes.entry(key).or_insert_with_key(create), revision);
        drop(lanes);
        if is_new {
            let task = LaneTask { client: client.clone(), lane: seat.lane.clone() };
            client.runtime.spawn(TaskKind::Own, Box::new(task)).detach();
        }
        seat
    }

    /// Enters the lane of a key if transactions are queueing to change that key.
    pub(super) fn if_contended(client: &Client, key: &Bytes) -> Option<Self> {
        let lanes = Some(client.local.lanes.0.lock()).filter(|lanes| !lanes.is_empty())?;
        let lane = lanes.get(&ScopedKey::new(client, key.clone()))?;
        let is_contended = lane.state.lock().changes_key;
        is_contended.then(|| Self::enter(client, lane, 0))
    }

    fn enter(client: &Client, lane: &Arc<Lane>, revision: i64) -> Self {
        let ticket = lane.state.lock().enter(client.now(), client.timeout, revision);
        Self { client: client.clone(), lane: lane.clone(), ticket }
    }

    /// Waits until the closure may run, which took `took` before. Returns the draft to continue,
    /// and the newest revision that the lane has seen.
    pub(super) async fn turn(
        &self,
        is_alone: bool,
        took: Duration,
    ) -> Result<(Option<Arc<TxnDraft>>, i64), Error> {
        poll_fn(|context| {
            self.update(|state, now| {
                state.poll_turn(self.ticket, context.waker(), is_alone, took, now)
            })
        })
        .await
    }

    /// Passes the draft on, and waits for its commit; `None` if the turn was taken away.
    pub(super) async fn commit(
        &self,
        draft: Arc<TxnDraft>,
        is_last: bool,
    ) -> Option<CommitVerdict> {
        self.update(|state, _| {
            state.changes_key = draft.writes.contains_key(&self.lane.key.key);
            state.pass_on(self.ticket, &self.client, draft, is_last)
        })?;
        let verdict = poll_fn(|context| {
            let poll = || self.lane.state.lock().poll_verdict(self.ticket, context.waker());
            if let Poll::Ready(verdict) = poll() {
                return Poll::Ready(verdict);
            }
            self.lane.drive(&self.client, Some(context.waker())).into_iter().for_each(Waker::wake);
            poll()
        });
        Some(verdict.await)
    }

    /// Lets the earlier transactions commit without this one.
    pub(super) fn wait_for_next_draft(&self) {
        self.update(|state, _| state.step_back(self.ticket));
    }

    /// Leaves the lane, and keeps further readers of its key from queueing.
    pub(super) fn leave_without_writing(self) {
        self.lane.state.lock().changes_key = false;
    }

    fn update<T>(&self, change: impl FnOnce(&mut LaneState, Instant) -> T) -> T {
        let now = self.client.now();
        let mut state = self.lane.state.lock();
        let result = change(&mut state, now);
        let wakers = state.settle(now);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        result
    }
}

impl Drop for LaneSeat {
    fn drop(&mut self) {
        self.update(|state, _| state.leave(self.ticket));
    }
}

impl Lane {
    /// Polls the commit in flight, with the last waker if none is given. Returns those to call.
    fn drive(&self, client: &Client, waker: Option<&Waker>) -> Vec<Waker> {
        loop {
            let Some((mut work, waker)) = self.state.lock().borrow_commit(waker) else {
                return Vec::new();
            };
            let polled = work.as_mut().poll(&mut Context::from_waker(&waker));
            let now = client.now();
            let mut state = self.state.lock();
            if let Poll::Ready(verdict) = polled {
                state.end_commit(verdict, now);
                return state.settle(now);
            }
            if !state.return_commit(work) {
                return Vec::new();
            }
        }
    }
}

/// Looks after a lane, and removes it when it is no longer used.
struct LaneTask {
    client: Client,
    lane: Arc<Lane>,
}

impl Task for LaneTask {
    fn step(&mut self, now: Instant) -> Option<Instant> {
        let mut wakers = self.lane.drive(&self.client, None);
        let mut lanes = self.client.local.lanes.0.lock();
        let mut state = self.lane.state.lock();
        state.end_overdue(now);
        wakers.extend(state.settle(now));
        let idle_waiter = state.take_idle_waiter();
        let is_unused = state.is_unused(now);
        if is_unused {
            lanes.remove(&self.lane.key);
        }
        drop((state, lanes));
        idle_waiter.into_iter().for_each(|waiter| leave_turn(&self.client, waiter));
        wakers.into_iter().for_each(|waker| self.client.runtime.wake(waker));
        (!is_unused).then_some(now + POLL_INTERVAL)
    }
}

/// When the runtime stops, a commit in the table would keep its own client alive.
impl Drop for LaneTask {
    fn drop(&mut self) {
        let mut lanes = self.client.local.lanes.0.lock();
        if lanes.get(&self.lane.key).is_some_and(|lane| Arc::ptr_eq(lane, &self.lane)) {
            lanes.remove(&self.lane.key);
        }
    }
}
