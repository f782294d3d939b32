//! Decides how each attempt of a transaction begins, and what follows its end.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::KeySpan;
use quorate_kv_api::extended::Turn;
use quorate_kv_api::group::GroupRequest;
use quorate_kv_api::protocol::CommandRow as _;
use quorate_types::Instant;

use super::AsyncTransaction;
use super::commit::{self, CommitVerdict};
use super::draft::TxnDraft;
use super::group::GroupView;
use super::lane::{LaneSeat, TURN_MIN, TurnEnd, TurnRequest, TurnStart};
use crate::client::Client;
use crate::client::error::Error;
use crate::client::recipe_error::RecipeError;
use crate::client::refusals;
use crate::client::request::Range;

/// What a transaction keeps from one attempt to the next.
#[derive(Default)]
pub(super) struct TxnAttempts {
    count: u32,
    count_max: u32,
    /// Whether it is the only one of its group.
    is_alone: bool,
    /// Whether its closure blocks, and so cannot be dropped half-way.
    pub(super) is_blocking: bool,
    /// Whether the closure is to be dropped, and whether that has happened before.
    is_interrupted: Arc<AtomicBool>,
    was_interrupted: bool,
    /// Whether it runs within the closure of another one, and so neither queues nor yields.
    is_nested: bool,
    /// Whether the closure takes longer than others can wait for it.
    is_too_slow: bool,
    seat: Option<LaneSeat>,
    /// The conflicts that it had although it was its turn.
    conflicts: u32,
    /// How long the closure took the last time.
    took: Duration,
}

/// What one run of the closure has done besides changing the draft.
#[derive(Default)]
pub(super) struct AttemptState {
    begun: Instant,
    /// A revision that was current after the call began.
    pub(super) confirmed: Option<i64>,
    /// What its group has fetched and written.
    pub(super) view: Option<Arc<GroupView>>,
    /// The single keys that it has read.
    pub(super) keys: Vec<Bytes>,
    /// Those of them that the draft writes.
    changed: Vec<Bytes>,
    pub(super) has_written: bool,
    /// Whether the pinned revision was compacted.
    pub(super) is_compacted: bool,
}

impl AsyncTransaction {
    pub(super) fn new(client: &Client, count_max: u32) -> Self {
        Self {
            client: client.clone(),
            unsent: Vec::new(),
            draft: TxnDraft::default(),
            attempt: AttemptState::default(),
            attempts: TxnAttempts { count_max, ..TxnAttempts::default() },
        }
    }

    /// Waits until the closure may run.
    pub(super) async fn begin(&mut self) -> Result<(), Error> {
        if self.attempts.count == self.attempts.count_max {
            return Err(RecipeError::TooManyConflicts { attempts: self.attempts.count }.into());
        }
        self.attempts.count += 1;
        // The last attempt must not fail because another transaction does.
        self.attempts.is_alone |= self.attempts.count == self.attempts.count_max
            || self.client.backend.cluster_version() < GroupRequest::SINCE;
        self.attempts.is_nested = super::nesting::is_within_closure();
        self.draft = TxnDraft::default();
        let expected = std::mem::take(&mut self.attempt.keys);
        self.attempt = AttemptState { begun: self.client.now(), ..AttemptState::default() };
        let seat = self.attempts.seat.take();
        self.await_turn(seat, expected, None).await
    }

    /// Queues in the lane of the first key that the closure reads, which saves a futile attempt.
    pub(super) async fn queue_for(&mut self, key: &Bytes) {
        let TxnAttempts { count: 1, is_alone: false, is_nested: false, seat: None, .. } =
            self.attempts
        else {
            return;
        };
        if self.draft.revision.is_none() && !self.attempt.has_written {
            let seat = LaneSeat::if_contended(&self.client, key);
            let _runs_on_its_own =
                self.await_turn(seat, vec![key.clone()], Some(FIRST_WAIT_MAX)).await;
        }
    }

    async fn await_turn(
        &mut self,
        seat: Option<LaneSeat>,
        expected: Vec<Bytes>,
        wait_max: Option<Duration>,
    ) -> Result<(), Error> {
        let Some(seat) = seat else { return Ok(()) };
        let allowed = (TURN_MIN + self.attempts.took * 3).min(self.client.timeout / 2);
        let TxnAttempts { is_alone, is_blocking, was_interrupted, .. } = self.attempts;
        let needs_complete_view = is_blocking || was_interrupted;
        let request = TurnRequest {
            is_alone,
            needs_complete_view,
            allowed,
            timeout: wait_max.unwrap_or(self.client.timeout),
            is_optional: wait_max.is_some(),
        };
        match seat.turn(request, expected).await? {
            TurnStart::Continued(view) => {
                self.draft.revision = view.revision;
                self.attempt.view = Some(view);
            }
            TurnStart::First { keys, confirmed } => {
                self.attempt.confirmed = confirmed;
                if keys.len() > 1 && !request.is_alone {
                    self.prefetch(keys).await;
                }
            }
        }
        self.attempt.begun = self.client.now();
        self.attempts.seat = Some(seat);
        Ok(())
    }

    /// Returns the flag with which a read asks for the closure to be dropped.
    pub(super) fn interruption(&self) -> Arc<AtomicBool> {
        self.attempts.is_interrupted.clone()
    }

    /// Ends the attempt if a read would miss what the log computes for an earlier transaction. The
    /// closure gets an error only if it polls the read by itself.
    pub(super) async fn check_known(&mut self, span: &KeySpan) -> Result<(), Error> {
        if !self.attempt.view.as_ref().is_some_and(|view| view.lacks(span)) {
            return Ok(());
        }
        self.attempts.was_interrupted = true;
        poll_fn(|context| {
            if self.attempts.is_interrupted.swap(true, Ordering::Relaxed) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        Err(RecipeError::TooManyConflicts { attempts: self.attempts.count }.into())
    }

    /// Commits after the closure has returned. Returns the revision if its result stands, and
    /// `None` if it must run again.
    pub(super) async fn end(&mut self, is_ok: bool) -> Result<Option<i64>, Error> {
        self.attempts.took = self.client.now() - self.attempt.begun;
        self.attempts.is_too_slow = self.attempts.took > self.client.timeout / 2;
        let has_effect = self.attempt.has_written || !self.draft.requirements.is_empty();
        if !is_ok || !has_effect || self.attempt.is_compacted {
            return self.end_without_commit(is_ok).await;
        }
        self.unsent.clear();
        match self.commit().await {
            CommitVerdict::Committed(revision) => return Ok(Some(revision)),
            CommitVerdict::Failed(error) => {
                // Another task may have sent the group.
                refusals::note(&error);
                return Err(error);
            }
            CommitVerdict::Repeat => {}
            CommitVerdict::RepeatAlone => self.attempts.is_alone = true,
            CommitVerdict::Conflict { key, has_yielded, .. } => {
                self.after_conflict(key, has_yielded).await?
            }
        }
        Ok(None)
    }

    async fn after_conflict(&mut self, key: Bytes, has_yielded: bool) -> Result<(), Error> {
        let Self { client, attempt, attempts, .. } = self;
        attempts.conflicts += u32::from(!has_yielded);
        // Its conflicts must not starve the others of its lane.
        attempts.is_alone |= attempts.conflicts >= SHARED_CONFLICTS_MAX;
        if attempts.conflicts >= 2 * SHARED_CONFLICTS_MAX || !attempts.queues(attempt) {
            attempts.seat = None;
            client.after(PAUSE_MAX.min(PAUSE_STEP * attempts.count)).await?;
        }
        match &attempts.seat {
            Some(seat) => seat.adopt(key),
            None if attempts.queues(attempt) => attempts.seat = Some(LaneSeat::new(client, key)),
            None => {}
        }
        Ok(())
    }

    /// An error is as valid as a value if it follows from a revision that a quorum has confirmed.
    async fn end_without_commit(&mut self, is_ok: bool) -> Result<Option<i64>, Error> {
        if let Some(seat) = self.attempts.seat.take() {
            seat.leave_without_writing(&self.attempt.keys);
        }
        if self.attempt.is_compacted || self.draft.has_sources() {
            return Ok(None);
        }
        if is_ok && self.draft.revision.is_none() {
            self.fetch(Range::header_only()).await?;
        }
        Ok(Some(self.draft.revision.unwrap_or(0)))
    }

    async fn commit(&mut self) -> CommitVerdict {
        let Self { client, attempt, attempts, .. } = self;
        let draft = &self.draft;
        attempt.changed = attempt.keys.clone();
        attempt.changed.retain(|key| draft.writes.contains_key(key));
        // The last attempt yields to no other.
        let may_yield =
            attempts.count < attempts.count_max && draft.revision.is_some() && !attempts.is_nested;
        if let Some(seat) = &attempts.seat {
            // Transactions that share no command gain nothing from a common lane.
            if (!attempts.is_alone || attempt.changed.len() == 1)
                && may_yield
                && let Some(other) = seat.unite(&attempt.changed)
            {
                attempts.seat = Some(other);
                return CommitVerdict::Repeat;
            }
            let txn = draft.request(client);
            let view = attempt.view.take().unwrap_or_default();
            let fits = view.has_room_for(&txn, client.backend.limits());
            if !fits && !view.is_empty() {
                seat.wait_for_next_group();
                return CommitVerdict::Repeat;
            }
            let is_last = attempts.is_alone || !fits;
            match seat.commit(TurnEnd { view, draft, txn, is_last }).await {
                Some(verdict) => return verdict,
                None if draft.has_sources() => return CommitVerdict::Repeat,
                None => {}
            }
        } else if may_yield && attempts.queues(attempt) {
            attempts.seat =
                attempt.changed.iter().find_map(|key| LaneSeat::if_contended(client, key));
            if attempts.seat.is_some() {
                return CommitVerdict::Repeat;
            }
        }
        commit::send_one(client, &draft.request(client), may_yield.then(Turn::default)).await.0
    }
}

impl TxnAttempts {
    /// Returns whether a lane serves the transaction better than trying again after a pause.
    fn queues(&self, attempt: &AttemptState) -> bool {
        let blocks_many = self.is_alone && attempt.changed.len() > 1;
        !self.is_nested
            && !self.is_too_slow
            && (!blocks_many || self.count >= UNQUEUED_ATTEMPTS_MAX)
    }
}

/// A transaction that may only read does not wait for a lane that has stood still for this long.
const FIRST_WAIT_MAX: Duration = Duration::from_millis(50);

const SHARED_CONFLICTS_MAX: u32 = 4;
const UNQUEUED_ATTEMPTS_MAX: u32 = 16;

/// After many conflicts, the pause is this for each of them.
const PAUSE_STEP: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(25);
