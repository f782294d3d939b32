//! The queue of this process's transactions for some contended keys.
//!
//! Closures run in the tasks of their callers. Any of those may be slow, dropped or no longer
//! polled, so a background task takes an overdue turn away, and keeps a commit going.

mod state;
mod table;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_types::Instant;

use self::state::LaneState;
use self::table::LaneTable;
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::transactions::transact::commit::{CommitVerdict, leave_turn};
use crate::client::transactions::transact::draft::TxnDraft;
use crate::client::transactions::transact::group::TxnGroupView;
use crate::client::transactions::transact::request::PreparedTxn;

/// How long a closure may keep others waiting, unless it is known to be slower.
pub(super) const TXN_TURN_MIN: Duration = Duration::from_millis(250);

/// Nothing reports that a caller is no longer polled, so a lane looks for that this often.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(20);

/// What a turn begins with.
pub(super) enum TxnTurnStart {
    /// The view of a group.
    Continued(Arc<TxnGroupView>),
    /// No group.
    First {
        /// The keys that the next transactions will probably read.
        keys: Vec<Bytes>,
        /// A revision that was current after all their calls began, which saves asking a quorum.
        confirmed: Option<i64>,
    },
}

/// What a transaction asks of its turn.
#[derive(Clone, Copy)]
pub(super) struct TxnTurnRequest {
    /// Whether it joins no group.
    pub(super) is_alone: bool,
    /// Whether it joins only a group that can serve every read.
    pub(super) needs_complete_view: bool,
    /// How long its closure may keep others waiting.
    pub(super) allowed: Duration,
    /// How long it waits while the lane commits nothing.
    pub(super) timeout: Duration,
    /// Whether it can run without a turn. If not, `timeout` restarts each time the lane yields.
    pub(super) is_optional: bool,
}

/// What a turn ends with.
pub(super) struct TxnTurnEnd<'a> {
    /// The view on which the closure has run.
    pub(super) view: Arc<TxnGroupView>,
    pub(super) draft: &'a TxnDraft,
    pub(super) txn: PreparedTxn,
    /// Whether no further transaction may join.
    pub(super) is_last: bool,
}

struct Lane {
    /// Older lanes have lower numbers.
    number: u64,
    state: Mutex<LaneState>,
}

/// The position of a transaction in a lane. It keeps it over its attempts.
pub(super) struct LaneSeat {
    client: Client,
    lane: Arc<Lane>,
    ticket: u64,
}

impl LaneSeat {
    fn enter(client: &Client, lane: &Arc<Lane>) -> Self {
        let ticket = lane.state.lock().enter(client.now(), client.timeout);
        Self { client: client.clone(), lane: lane.clone(), ticket }
    }

    /// Waits until the closure may run, which will probably read the `expected` keys.
    pub(super) async fn turn(
        &self,
        request: TxnTurnRequest,
        expected: Vec<Bytes>,
    ) -> Result<TxnTurnStart, Error> {
        self.lane.state.lock().expect_reads(self.ticket, expected);
        poll_fn(|context| {
            self.update(|state, now| state.poll_turn(self.ticket, context.waker(), request, now))
        })
        .await
        .map_err(|error| self.client.with_stop_cause(error))
    }

    /// Joins the group, and waits for its commit; `None` if the turn was taken away.
    pub(super) async fn commit(&self, end: TxnTurnEnd<'_>) -> Option<CommitVerdict> {
        self.update(|state, now| state.pass_on(self.ticket, &self.client, end, now))?;
        let verdict = poll_fn(|context| {
            let poll = || self.lane.state.lock().poll_verdict(self.ticket, context.waker());
            if let Poll::Ready(verdict) = poll() {
                return Poll::Ready(verdict);
            }
            self.lane.drive(&self.client, Some(context.waker())).into_iter().for_each(Waker::wake);
            poll()
        });
        Some(match verdict.await {
            CommitVerdict::Failed(error) => {
                CommitVerdict::Failed(self.client.with_stop_cause(error))
            }
            other => other,
        })
    }

    /// Lets the earlier transactions commit without this one.
    pub(super) fn wait_for_next_txn_group(&self) {
        self.update(|state, _| state.step_back(self.ticket));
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
            if let Poll::Ready((verdicts, took)) = polled {
                state.end_commit(verdicts, took, now);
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

impl LaneTask {
    async fn run(self) {
        while self.supervise(self.client.now())
            && self.client.after(SUPERVISION_INTERVAL).await.is_ok()
        {}
    }

    /// Returns whether the lane is still in use.
    fn supervise(&self, now: Instant) -> bool {
        let mut wakers = self.lane.drive(&self.client, None);
        let mut lanes = self.client.local.part::<LaneTable>().0.lock();
        let mut state = self.lane.state.lock();
        state.end_overdue(now);
        wakers.extend(state.settle(now));
        let idle_waiter = state.take_idle_waiter();
        let is_unused = state.is_unused(now);
        lanes.forget(&self.lane, if is_unused { Instant::MAX } else { state.recent_since() });
        drop((state, lanes));
        idle_waiter.into_iter().for_each(|waiter| leave_turn(&self.client, waiter));
        wakers.into_iter().for_each(|waker| self.client.runtime.wake(waker));
        !is_unused
    }
}

/// Without this task, a commit whose callers have left would hold the others up for ever.
impl Drop for LaneTask {
    fn drop(&mut self) {
        self.client.local.part::<LaneTable>().0.lock().forget(&self.lane, Instant::MAX);
        let wakers = self.lane.state.lock().stop();
        wakers.into_iter().for_each(Waker::wake);
    }
}
