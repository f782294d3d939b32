//! Requests that wait for events or for a condition of the state.

use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::{Query, Response, ResponseHeader, V2Wait, WatchUpdate};
use quorate_mvcc::{
    Milestone, Reader, RequestError, Subscription, V2Subscription, WatchBatch, WatchQuery,
};
use quorate_raft_node::driver::{Abandoned, Signal};

use super::{Freshness, MemberBackend};
use crate::client::base::backend::Runtime as _;
use crate::client::base::pending::Pending;
use crate::error::Error;
use crate::member::Member;
use crate::member::gate::GatedRequest;
use crate::member::long_reads::{STEP_RECORDS, YIELDING_PART};
use crate::member::memory::watches::{SMALL_SIZE_MAX, WatchTurn, small_batch};
use crate::member::parked::{LongPoll, PollResult};

impl MemberBackend {
    /// Starts a request of `size` bytes, with the rest of its timeout, once the gate is open.
    pub(super) fn after_startup(
        &self,
        timeout: Duration,
        size: usize,
        start: impl FnOnce(&Self, Duration) -> Pending<Response> + Send + 'static,
    ) -> Pending<Response> {
        let backend = self.clone();
        let client = Self::client(&self.member, timeout);
        self.member.startup.hold(client, size, move |left| start(&backend, left))
    }

    /// Starts a read once the state is repaired.
    pub(super) fn after_repair(
        &self,
        usual: Freshness,
        query: Query,
        timeout: Duration,
    ) -> Pending<Response> {
        let backend = self.clone();
        let deadline = self.now() + timeout;
        let repaired = self.member.on_repair(timeout);
        Pending::steps(Arc::new(self.clone()), async move {
            repaired.await?;
            backend.query_with(usual, query, deadline.saturating_since(backend.now())).await
        })
    }

    /// Waits for the next events of a watch, or until the timeout.
    pub(super) fn next_events(
        &self,
        guard: GatedRequest,
        mut query: WatchQuery,
        timeout: Duration,
    ) -> Pending<Response> {
        let mut turn = WatchTurn::default();
        let mut subscription: Option<Subscription> = None;
        let attempt = move |member: &Member, signal: &Arc<Signal>, is_over: bool| {
            // The subscription has advanced with the store during the wait.
            if let Some(subscription) = subscription.take() {
                query.from = subscription.position();
            }
            if let Some(stopped) = member.stop_error() {
                return PollResult::Ended(Err(stopped));
            }
            let mut look = |reader: &Reader| {
                // Events that wait for memory keep their turn beyond the timeout.
                let batch = turn.read(member, reader, &query, signal)?;
                let Some(batch) = batch else { return Ok(WatchStep::Waiting(None)) };
                next_step(reader, &mut query, batch, is_over, signal.clone())
            };
            match member.reader().map(|reader| guard.pass(&reader, || look(&reader))) {
                Ok(Ok(WatchStep::Waiting(registered))) => {
                    subscription = registered;
                    PollResult::Waiting
                }
                Ok(Ok(WatchStep::More)) => PollResult::Again,
                Ok(Ok(WatchStep::Update(batch))) => {
                    PollResult::Ended(Ok(member.signed(watch_response(batch))))
                }
                Ok(Err(error)) => PollResult::Ended(Err(member.read_error(error))),
                Err(stopped) => PollResult::Ended(Err(stopped)),
            }
        };
        Pending::waiting(Box::new(LongPoll::new(self.member.clone(), timeout, attempt)))
    }

    /// Waits for the next event of the v2 store, or until the timeout.
    pub(super) fn v2_wait(
        &self,
        guard: GatedRequest,
        mut wait: V2Wait,
        timeout: Duration,
    ) -> Pending<Response> {
        let mut subscription: Option<V2Subscription> = None;
        let attempt = move |member: &Member, signal: &Arc<Signal>, is_over: bool| {
            // The subscription has advanced with the store during the wait.
            if let Some(subscription) = subscription.take() {
                wait.index = subscription.next();
            }
            if let Some(stopped) = member.stop_error() {
                return PollResult::Ended(Err(stopped));
            }
            let signal = signal.clone();
            let look = |reader: &Reader| {
                let news = reader.v2_update(&wait, STEP_RECORDS)?;
                let rest = V2Wait { index: news.next, ..wait.clone() };
                let is_ready = news.event.is_some() || is_over;
                let waiting = match is_ready || !news.is_whole() {
                    true => None,
                    false => reader.wait_for_v2(&rest, Arc::new(move || signal.fire()))?,
                };
                Ok((news, is_ready, waiting))
            };
            match member.reader().map(|reader| guard.pass(&reader, || look(&reader))) {
                Ok(Ok((news, true, _))) => PollResult::Ended(Ok(Response::V2Update(news.into()))),
                Ok(Ok((news, false, waiting))) => {
                    wait.index = news.next;
                    subscription = waiting;
                    if subscription.is_some() { PollResult::Waiting } else { PollResult::Again }
                }
                Ok(Err(error)) => PollResult::Ended(Err(member.read_error(error))),
                Err(stopped) => PollResult::Ended(Err(stopped)),
            }
        };
        Pending::waiting(Box::new(LongPoll::new(self.member.clone(), timeout, attempt)))
    }

    /// Waits until the state has reached a milestone.
    pub(super) fn reached(&self, milestone: Milestone, timeout: Duration) -> Pending<Response> {
        let mut subscription: Option<Subscription> = None;
        let attempt = move |member: &Member, signal: &Arc<Signal>, is_over: bool| {
            if let Some(stopped) = member.stop_error() {
                return PollResult::Ended(Err(stopped));
            }
            let signal = signal.clone();
            let wake = Box::new(move || signal.fire());
            match member.reader().map(|reader| reader.wait_for(milestone, wake)) {
                Ok(Some(_)) if is_over => PollResult::Ended(Err(Error::TimedOut)),
                Ok(Some(registered)) => {
                    subscription.replace(registered);
                    PollResult::Waiting
                }
                Ok(None) => PollResult::Ended(Ok(Response::Done)),
                Err(stopped) => PollResult::Ended(Err(stopped)),
            }
        };
        Pending::waiting(Box::new(LongPoll::new(self.member.clone(), timeout, attempt)))
    }

    /// Waits until the compacted data was removed from the tables and its space was reclaimed.
    pub(super) fn collected(
        &self,
        guard: GatedRequest,
        revision: i64,
        timeout: Duration,
    ) -> Pending<Response> {
        let own = self.now() + timeout / YIELDING_PART;
        let mut due = self.member.collection_due.lock();
        *due = Some(due.map_or(own, |other| other.min(own)));
        drop(due);
        self.member.housekeeping.nudge();
        let backend = self.clone();
        let deadline = self.now() + timeout;
        let client = Self::client(&self.member, timeout);
        let collected = self.reached(Milestone::Collected(revision), timeout);
        Pending::steps(client.runtime(), async move {
            backend.member.serve(|reader| guard.pass(reader, || Ok(Response::Done)))?;
            collected.await?;
            // Deletions take space themselves until they are merged with the data that they delete.
            backend.member.driver.flush().await.map_err(|Abandoned| backend.member.abandoned())?;
            while backend.member.reader()?.is_reclaiming() {
                if backend.now() >= deadline {
                    return Err(Error::TimedOut);
                }
                client.after(RECLAIM_POLL_INTERVAL).await?;
            }
            Ok(Response::Done)
        })
    }

    /// Returns the events of a watch that are available now.
    pub(super) fn watch_now(
        &self,
        guard: GatedRequest,
        query: WatchQuery,
        timeout: Duration,
    ) -> Pending<Response> {
        let guard = Arc::new(guard);
        let pool = self.member.memory.pools.responses.clone();
        self.stepped(Freshness::Local, timeout, move |reader| {
            let reader = reader.clone();
            let guard = guard.clone();
            let mut query = query.clone();
            let mut is_sparing = pool.is_tight();
            Ok(move |_| {
                let read = || match is_sparing {
                    true => small_batch(&reader, &query),
                    false => reader.watch_part(&query).map(Some),
                };
                let Some(batch) = guard.pass(&reader, read)? else {
                    // With this size, the next step waits for its turn.
                    is_sparing = false;
                    return Ok((None, SMALL_SIZE_MAX));
                };
                query.from = batch.next;
                Ok((batch.is_whole().then(|| watch_response(batch)), 0))
            })
        })
    }
}

/// How often to check whether the space was reclaimed. That takes as long as reading and writing
/// the remaining data.
const RECLAIM_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The next state of a watch.
enum WatchStep {
    Update(WatchBatch),
    /// No events so far, and there are more records to examine.
    More,
    /// For events, or else for memory.
    Waiting(Option<Subscription>),
}

/// Advances a watch past a batch. With `is_over`, does not wait for events and returns the position
/// instead.
fn next_step(
    reader: &Reader,
    query: &mut WatchQuery,
    batch: WatchBatch,
    is_over: bool,
    signal: Arc<Signal>,
) -> Result<WatchStep, RequestError> {
    if !batch.events.is_empty() || is_over {
        return Ok(WatchStep::Update(batch.so_far()));
    }
    query.from = batch.next;
    if !batch.is_whole() {
        return Ok(WatchStep::More);
    }
    let waiting = reader.wait_for_events(query, Box::new(move || signal.fire()))?;
    Ok(if waiting.is_some() { WatchStep::Waiting(waiting) } else { WatchStep::More })
}

fn watch_response(batch: WatchBatch) -> Response {
    let header = ResponseHeader::at(batch.revision);
    Response::Watch(WatchUpdate { header, batch })
}
