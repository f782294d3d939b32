//! The background work of a replica in an assignment: it takes its share, and gives up the rest.
//!
//! What it owns follows from the keys with its lease, so requests with unknown outcomes do no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::{KvError, TxnResponse};
use quorate_types::errors::StopCause;

use super::health::ShardHealth;
use super::layout::ShardLayout;
use super::{Assignment, OWNERS, REPLICAS, Shard, ShardRoute};
use crate::client::base::background::{RETRY_INTERVAL, before, in_background, unless};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::wait_line::WaitLine;
use crate::client::base::work_report::WorkReporter;
use crate::client::keys::request::{self, delete, put, version};
use crate::client::keys::watch::Watch;
use crate::client::locks::changes::ChangeFeed;
use crate::client::locks::session::Session;
use crate::client::work::runner::MONITOR_INTERVAL;
use crate::client::work::stop::{WorkGuard, WorkStop};

pub(super) struct Participant {
    pub(super) assignment: Assignment,
    replica: String,
    state: Mutex<ParticipantState>,
    waiters: WaitLine,
    stop: WorkStop,
    pub(super) entry: WorkReporter,
    pub(super) health: Mutex<ShardHealth>,
}

#[derive(Default)]
struct ParticipantState {
    session: Option<Session>,
    owners: BTreeMap<u32, Arc<str>>,
    owned: BTreeMap<u32, Shard>,
    /// The shards that `next` has not returned.
    unreported: BTreeSet<u32>,
    /// The error of the last attempt to join or to take shards.
    failure: Option<Error>,
    is_leaving: bool,
    /// Lets a shutdown wait for the handover, while there is another replica.
    guard: Option<WorkGuard>,
    left: Option<Result<(), Error>>,
}

impl Participant {
    /// Tries once to enter, and then goes on in the background.
    pub(super) async fn join(assignment: Assignment, replica: String) -> Result<Arc<Self>, Error> {
        let participant = Self::new(assignment, replica);
        let session = match participant.enter().await {
            Err(error) if error.is_retryable() => {
                participant.state.lock().failure = Some(error);
                None
            }
            entered => Some(entered?),
        };
        Ok(participant.run(session))
    }

    pub(super) fn start(assignment: Assignment, replica: String) -> Arc<Self> {
        Self::new(assignment, replica).run(None)
    }

    fn new(assignment: Assignment, replica: String) -> Arc<Self> {
        let waiters = WaitLine::default();
        let stop = WorkStop::new(&assignment.client);
        let entry = WorkReporter::new(assignment.client.work_entry(KIND, &assignment.name));
        let (state, health) = Default::default();
        Arc::new(Self { assignment, replica, state, waiters, stop, entry, health })
    }

    fn run(self: Arc<Self>, session: Option<Session>) -> Arc<Self> {
        let running = RunningParticipant(self.clone());
        in_background(&self.assignment.client, async move {
            let left = unless(running.0.monitor(), running.0.take_part(session)).await;
            running.0.state.lock().left = left;
            running.0.state.lock().guard = None;
            // After a shutdown, `next` waits for the end of the member, as a runner does.
            running.0.asked_to_leave().await;
            drop(running);
        });
        self
    }

    /// Returns whether another replica has joined, as far as this one knows.
    pub(super) fn has_others(&self) -> bool {
        self.state.lock().guard.is_some()
    }

    /// Reports what has become of the work on the shards.
    pub(super) fn report(&self) {
        let state = self.state.lock();
        let is_dropped = |shard: &&Shard| {
            shard.is_unused() && !shard.is_revoked() && !state.unreported.contains(&shard.number())
        };
        let dropped = state.owned.values().filter(is_dropped).map(Shard::number).collect();
        drop(state);
        let faults = self.health.lock().faults(dropped, self.assignment.client.now());
        self.entry.report(faults);
    }

    async fn monitor(&self) {
        while self.assignment.client.after(MONITOR_INTERVAL).await.is_ok() {
            self.report();
        }
        // The member has stopped, and drops this work.
        pending().await
    }

    pub(super) fn owner(&self, number: u32) -> Option<Arc<str>> {
        self.known_route(number).map(|route| match route {
            ShardRoute::Here(_) => self.replica.as_str().into(),
            ShardRoute::There(owner) => owner,
        })
    }

    pub(super) async fn route(&self, number: u32) -> Result<ShardRoute, Error> {
        let Assignment { client, session_ttl, handover_timeout, .. } = &self.assignment;
        let deadline = client.now() + *session_ttl + *handover_timeout + client.timeout();
        let mut pause = Duration::ZERO;
        while client.now() < deadline {
            let known = self.waiters.until(|| self.known_route(number));
            if let Some(route) = before(client, client.now() + pause, known).await? {
                return Ok(route);
            }
            // A replica that leaves, or has no lease, does not follow the owners.
            let owner = client.get(self.assignment.key(OWNERS, number)).await?;
            if let Some(owner) = owner.filter(|it| it.value != self.replica) {
                return Ok(ShardRoute::There(String::from_utf8_lossy(&owner.value).into()));
            }
            let replicas = request::Range::prefix(self.assignment.key(REPLICAS, "")).count_only();
            if self.stop.has_begun() && client.range(replicas).await?.count == 0 {
                break;
            }
            pause = RETRY_INTERVAL.min(pause + HANDOVER_INTERVAL);
        }
        Err(Error::TimedOut)
    }

    /// The own name also stands in the keys of revoked shards, and in those of a former process.
    fn known_route(&self, number: u32) -> Option<ShardRoute> {
        let state = self.state.lock();
        let here = state.owned.get(&number).filter(|it| !it.is_revoked()).cloned();
        let there = || state.owners.get(&number).filter(|it| ***it != self.replica).cloned();
        here.map(ShardRoute::Here).or_else(|| there().map(ShardRoute::There))
    }

    pub(super) fn owned(&self, numbers: Range<u32>) -> Vec<Shard> {
        let state = self.state.lock();
        let shards = state.owned.range(numbers).map(|(_, shard)| shard);
        shards.filter(|shard| !shard.is_revoked()).cloned().collect()
    }

    pub(super) fn failure(&self) -> Option<Error> {
        self.state.lock().failure.clone()
    }

    pub(super) async fn next(&self) -> Option<Shard> {
        let take = || {
            let mut state = self.state.lock();
            while let Some(number) = state.unreported.pop_first() {
                if let Some(shard) = state.owned.get(&number).filter(|it| !it.is_revoked()) {
                    return Some(Some(shard.clone()));
                }
            }
            state.is_leaving.then_some(None)
        };
        self.waiters.until(take).await
    }

    /// Begins to leave. Without shards in use, the request is sent before this returns.
    pub(super) fn leave(&self) {
        self.state.lock().is_leaving = true;
        self.revoke_all();
        let session = self.state.lock().session.take();
        if let Some(session) = session.filter(|_| self.may_all_move()) {
            let _abandoned = session.close();
        }
    }

    pub(super) async fn left(&self) -> Result<(), Error> {
        let left = self.waiters.until(|| self.state.lock().left.clone()).await;
        left.map_err(|error| self.assignment.client.with_stop_cause(error))
    }

    async fn enter(&self) -> Result<Session, Error> {
        let Assignment { client, count, session_ttl, .. } = &self.assignment;
        let session = Session::start(client, *session_ttl).await?;
        let key = session.key_under(&self.assignment.key(REPLICAS, ""));
        client.put_with(put(key, count.to_string()).lease(session.lease())).await?;
        self.follow(&ShardLayout::read(&self.assignment).await?, &session);
        self.state.lock().session = Some(session.clone());
        Ok(session)
    }

    async fn take_part(&self, mut entered: Option<Session>) -> Result<(), Error> {
        let mut closed = Ok(());
        loop {
            let session = match entered.take() {
                Some(session) => session,
                None => match unless(self.leaving(), self.enter()).await {
                    Some(Ok(session)) => session,
                    Some(Err(error)) => {
                        unless(self.leaving(), self.pause_after(error)).await;
                        continue;
                    }
                    None => return closed,
                },
            };
            let share = unless(session.lost(), self.keep_share(&session));
            unless(self.leaving(), share).await;
            self.revoke_all();
            unless(self.stop.overdue(Duration::ZERO), self.handover(|| self.may_all_move())).await;
            self.forget_all();
            closed = match session.close().await {
                Err(Error::Refused(KvError::LeaseNotFound { .. })) => Ok(()),
                other => other,
            };
        }
    }

    async fn leaving(&self) {
        let shutdown = async {
            self.stop.begun().await;
            // The only replica keeps its shards for the handlers that still run.
            self.waiters.until(|| self.state.lock().guard.is_some().then_some(())).await;
        };
        unless(shutdown, self.asked_to_leave()).await;
    }

    async fn asked_to_leave(&self) {
        self.waiters.until(|| self.state.lock().is_leaving.then_some(())).await;
    }

    /// Waits for a condition of the shards that are revoked by now.
    async fn handover(&self, is_over: impl Fn() -> bool) {
        while !is_over() {
            let is_any = self.state.lock().owned.values().any(Shard::is_revoked);
            if !is_any || self.assignment.client.after(HANDOVER_INTERVAL).await.is_err() {
                return pending().await;
            }
        }
    }

    /// Takes and gives up shards until the key of this replica is gone.
    async fn keep_share(&self, session: &Session) {
        loop {
            let result = match ShardLayout::read(&self.assignment).await {
                Ok(layout) if layout.replicas.contains(&session.lease()) => {
                    self.act_or_wait(&layout, session).await
                }
                Ok(_) | Err(Error::Recipe(_)) => return,
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                self.pause_after(error).await;
            }
        }
    }

    async fn act_or_wait(&self, layout: &ShardLayout, session: &Session) -> Result<(), Error> {
        self.follow(layout, session);
        let requests = self.send_moves(layout, session.lease());
        if requests.is_empty() {
            self.state.lock().failure = None;
            self.entry.set_refusal(None);
            let watch =
                Watch::prefix(self.assignment.key("", "")).from_revision(layout.revision + 1);
            let mut changes = ChangeFeed::of(&self.assignment.client, watch).await?;
            unless(self.handover(|| !self.movable().is_empty()), changes.next())
                .await
                .transpose()?;
        }
        for request in requests {
            request.await?;
        }
        Ok(())
    }

    /// Updates the owners, and revokes the shards that are lost or beyond the share.
    fn follow(&self, layout: &ShardLayout, session: &Session) {
        let name = |value| Arc::from(String::from_utf8_lossy(value));
        let owners = layout.owners.iter().map(|(number, kv)| (*number, name(&kv.value))).collect();
        let mut state = self.state.lock();
        state.owners = owners;
        state.guard = (layout.replicas.len() > 1).then(|| WorkGuard::new(&self.assignment.client));
        let is_lost = |number: &u32, shard: &mut Shard| {
            let owner = layout.owners.get(number).map(|kv| (kv.create_revision, kv.lease));
            owner != Some((shard.token(), session.lease()))
        };
        let mut ended: Vec<Shard> = state.owned.extract_if(.., is_lost).map(|it| it.1).collect();
        for (number, owner) in &layout.owners {
            if owner.lease == session.lease() && !state.owned.contains_key(number) {
                state.owned.insert(*number, Shard::new(*number, owner, session.clone()));
                state.unreported.insert(*number);
            }
        }
        let kept = state.owned.values().filter(|shard| !shard.is_revoked());
        ended.extend(kept.skip(layout.share(session.lease())).cloned());
        drop(state);
        ended.iter().for_each(Shard::revoke);
        self.waiters.wake_all(&*self.assignment.client.runtime);
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M438))]
    fn send_moves(&self, layout: &ShardLayout, lease: i64) -> Vec<Pending<TxnResponse>> {
        let client = &self.assignment.client;
        let key = |number| self.assignment.key(OWNERS, number);
        let give = |shard: Shard| {
            client.txn().comparing(shard.held().0.compare).then(delete(key(shard.number())))
        };
        let take = |number| {
            let txn = client.txn().comparing(version(key(number)).equals(0));
            txn.then(put(key(number), self.replica.clone()).lease(lease))
        };
        let moves = self.movable().into_iter().map(give).chain(layout.wanted(lease).map(take));
        moves.take(MOVES_MAX).map(|txn| txn.commit()).collect()
    }

    fn movable(&self) -> Vec<Shard> {
        let timeout = self.assignment.handover_timeout;
        self.state.lock().owned.values().filter(|shard| shard.may_move(timeout)).cloned().collect()
    }

    fn may_all_move(&self) -> bool {
        let timeout = self.assignment.handover_timeout;
        self.state.lock().owned.values().all(|shard| shard.may_move(timeout))
    }

    fn revoke_all(&self) {
        let owned: Vec<Shard> = self.state.lock().owned.values().cloned().collect();
        owned.iter().for_each(Shard::revoke);
        self.waiters.wake_all(&*self.assignment.client.runtime);
    }

    fn forget_all(&self) {
        let mut state = self.state.lock();
        state.owners.clear();
        let _dropped_last = (std::mem::take(&mut state.owned), state.session.take());
        drop(state);
    }

    async fn pause_after(&self, error: Error) {
        let factor = if error.is_retryable() { 1 } else { 5 };
        self.entry.set_refusal(Some(&error));
        self.state.lock().failure = Some(error);
        if self.assignment.client.after(RETRY_INTERVAL * factor).await.is_err() {
            // The member has stopped, and drops this work.
            pending::<()>().await;
        }
    }
}

/// Ends all waits when the background work ends, also because the member stops.
struct RunningParticipant(Arc<Participant>);

impl Drop for RunningParticipant {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_leaving = true;
        state.left.get_or_insert(Err(Error::Stopped(StopCause::Closed)));
        drop(state);
        self.0.revoke_all();
        self.0.forget_all();
    }
}

pub(super) const KIND: &str = "shards";

/// How often a handover looks whether the clones of its shard are gone.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(20);

/// The requests of a replica that are in flight at once.
const MOVES_MAX: usize = 256;
