//! Decides how each attempt of a transaction begins, and what follows its end.

use std::borrow::Cow;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::KeySpan;
use quorate_kv_api::extended::Turn;
use quorate_types::Instant;

use crate::client::Client;
use crate::client::base::claim_endings::ClaimEndings;
use crate::client::base::error::Error;
use crate::client::base::observer::{self, RecipeIncident};
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::refusals;
use crate::client::transactions::transact::AsyncTransaction;
use crate::client::transactions::transact::commit::{self, CommitVerdict};
use crate::client::transactions::transact::draft::TxnDraft;
use crate::client::transactions::transact::group::TxnGroupView;
use crate::client::transactions::transact::lane::{
    LaneSeat, TXN_TURN_MIN, TxnTurnEnd, TxnTurnRequest, TxnTurnStart,
};

/// All that changes in a transaction.
pub(super) struct TxnState {
    client: Client,
    pub(super) draft: TxnDraft,
    pub(super) attempt: AttemptState,
    pub(super) attempts: TxnAttempts,
}

/// What a transaction keeps from one attempt to the next.
#[derive(Default)]
pub(super) struct TxnAttempts {
    count: u32,
    /// Whether it is the only one of its group.
    pub(super) is_alone: bool,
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
    /// The key of the last of those.
    lost_at: Bytes,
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
    pub(super) view: Option<Arc<TxnGroupView>>,
    /// The single keys that it has read.
    pub(super) keys: Vec<Bytes>,
    /// Those of them that the draft writes.
    changed: Vec<Bytes>,
    pub(super) has_written: bool,
    /// Whether it fails on purpose.
    only_queues: bool,
    /// The reads that have begun. Only the first one may wait for a turn.
    pub(super) read_count: u64,
    /// Whether the pinned revision cannot serve it, for example because it was compacted.
    pub(super) is_outdated: bool,
}

impl AsyncTransaction {
    pub(super) fn new(client: &Client) -> Self {
        let state = TxnState {
            client: client.clone(),
            draft: TxnDraft::default(),
            attempt: AttemptState::default(),
            attempts: TxnAttempts::default(),
        };
        Self {
            client: client.clone(),
            state: state.into(),
            endings: Vec::new(),
            #[cfg(feature = "serde")]
            parts: Default::default(),
        }
    }

    /// Waits until the closure may run.
    pub(super) async fn begin(&mut self) -> Result<(), Error> {
        #[cfg(feature = "serde")]
        self.parts.clear();
        self.endings.clear();
        let expected = self.state.get_mut().begin()?;
        let seat = self.state.get_mut().attempts.seat.take();
        self.await_turn(seat, expected, None).await
    }

    /// Commits after the closure has returned. Returns the revision if its result stands, and
    /// `None` if it must run again.
    pub(super) async fn end(&mut self, is_ok: bool) -> Result<Option<i64>, Error> {
        if is_ok && self.state.get_mut().draft.keys_to_read().next().is_some() {
            // Boxed, because few transactions need it.
            Box::pin(self.read_for_sequences()).await?;
        }
        let TxnState { client, draft, attempt, attempts } = self.state.get_mut();
        if is_ok && let Some(fault) = draft.fault {
            return Err(fault.into());
        }
        attempts.took = client.now() - attempt.begun;
        attempts.is_too_slow = attempts.took > client.timeout / 2;
        if is_ok && (attempt.has_written || !draft.requirements.is_empty()) && !attempt.is_outdated
        {
            self.endings.iter().for_each(ClaimEndings::note_sending);
            let committed = self.state.get_mut().end_with_commit().await;
            for endings in &self.endings {
                endings.note_result(committed.as_ref().map(Option::is_some));
            }
            return committed.inspect_err(|error| self.client.note_bad_value(error));
        }
        if let Some(seat) = attempts.seat.take() {
            seat.leave_without_writing(&attempt.keys);
        }
        // An error is as valid as a value if it follows from a confirmed revision.
        match draft.revision {
            _ if attempt.is_outdated || draft.has_sources() => Ok(None),
            None if is_ok => self.revision().await.map(Some),
            revision => Ok(Some(revision.unwrap_or(0))),
        }
    }

    /// Reads the keys whose operations the log cannot carry out as one.
    async fn read_for_sequences(&mut self) -> Result<(), Error> {
        let keys = Vec::from_iter(self.state.get_mut().draft.keys_to_read().cloned());
        for key in keys {
            let TxnState { attempt, attempts, .. } = self.state.get_mut();
            if attempt.view.as_ref().is_some_and(|view| view.lacks(&KeySpan::Key(key.clone()))) {
                attempts.was_interrupted = true;
                attempt.is_outdated = true;
            }
            if attempt.is_outdated {
                return Ok(());
            }
            attempt.keys.push(key.clone());
            if let Err(error) = self.read_stored(key).await
                && !self.state.get_mut().attempt.is_outdated
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Queues in the lane of the first key that the closure reads, which saves a futile attempt.
    pub(super) async fn queue_for(&self, key: &Bytes) {
        if self.state.lock().begin_read()
            && let seat @ Some(_) = LaneSeat::if_contended(&self.client, key)
        {
            let turn = self.await_turn(seat, vec![key.clone()], Some(FIRST_WAIT_MAX));
            // Boxed, because the future of each read would have its size.
            let _runs_on_its_own = Box::pin(turn).await;
        }
    }

    async fn await_turn(
        &self,
        seat: Option<LaneSeat>,
        expected: Vec<Bytes>,
        wait_max: Option<Duration>,
    ) -> Result<(), Error> {
        let Some(seat) = seat else { return Ok(()) };
        let TxnAttempts { is_alone, was_interrupted, took, .. } = self.state.lock().attempts;
        let allowed = (TXN_TURN_MIN + took * 3).min(self.client.timeout / 2);
        let request = TxnTurnRequest {
            is_alone,
            needs_complete_view: was_interrupted,
            allowed,
            timeout: wait_max.unwrap_or(self.client.timeout),
            is_optional: wait_max.is_some(),
        };
        let (view, confirmed) = match seat.turn(request, expected).await? {
            TxnTurnStart::Continued(view) => (Some(view), None),
            TxnTurnStart::First { keys, confirmed } if keys.len() > 1 && !is_alone => {
                (Box::pin(self.prefetch(keys)).await, confirmed)
            }
            TxnTurnStart::First { confirmed, .. } => (None, confirmed),
        };
        let mut state = self.state.lock();
        // A concurrent read has not waited for the view.
        if state.attempt.read_count <= 1 {
            state.draft.revision = view.as_ref().and_then(|view| view.revision);
            state.attempt.view = view;
            state.attempt.confirmed = confirmed;
            state.attempt.begun = self.client.now();
            state.attempts.seat = Some(seat);
        }
        Ok(())
    }

    /// Returns whether it has had several conflicts, the last one at one of these keys. The attempt
    /// then has to fail at the keys for which it wants a turn.
    #[cfg(feature = "serde")]
    pub(crate) fn keeps_losing(&self, keys: &[&Bytes]) -> bool {
        let TxnState { attempt, attempts, .. } = &mut *self.state.lock();
        attempt.only_queues |= attempts.conflicts >= 2 && keys.contains(&&attempts.lost_at);
        attempt.only_queues
    }

    /// Returns the flag with which a read asks for the closure to be dropped.
    pub(super) fn interruption(&self) -> Arc<AtomicBool> {
        self.state.lock().attempts.is_interrupted.clone()
    }

    /// Ends the attempt if a read would miss what the log computes for an earlier transaction. The
    /// closure gets an error only if it polls the read by itself.
    pub(super) async fn check_known(&self, span: &KeySpan) -> Result<(), Error> {
        if !self.state.lock().attempt.view.as_ref().is_some_and(|view| view.lacks(span)) {
            return Ok(());
        }
        self.state.lock().attempts.was_interrupted = true;
        poll_fn(|context| {
            if self.interruption().swap(true, Ordering::Relaxed) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        Err(RecipeError::TooManyConflicts { attempts: self.state.lock().attempts.count }.into())
    }
}

impl TxnState {
    /// Begins an attempt. Returns the keys that the last one has read.
    fn begin(&mut self) -> Result<Vec<Bytes>, Error> {
        if self.attempts.count == ATTEMPTS_MAX {
            return Err(RecipeError::TooManyConflicts { attempts: self.attempts.count }.into());
        }
        self.attempts.count += 1;
        // The last attempt must not fail because another transaction does.
        self.attempts.is_alone |= self.attempts.count == ATTEMPTS_MAX;
        self.attempts.is_nested =
            crate::client::transactions::transact::nesting::is_within_closure();
        self.draft = TxnDraft::new(self.client.namespace.clone());
        let expected = std::mem::take(&mut self.attempt.keys);
        self.attempt = AttemptState { begun: self.client.now(), ..AttemptState::default() };
        Ok(expected)
    }

    /// Returns whether the read may wait for a turn.
    pub(super) fn begin_read(&mut self) -> bool {
        self.attempt.read_count += 1;
        let is_free = matches!(
            self.attempts,
            TxnAttempts { count: 1, is_alone: false, is_nested: false, seat: None, .. }
        );
        is_free && self.attempt.read_count == 1 && !self.attempt.has_written
    }

    async fn end_with_commit(&mut self) -> Result<Option<i64>, Error> {
        match self.commit().await {
            CommitVerdict::Committed(revision) => return Ok(Some(revision)),
            CommitVerdict::Failed(error) => {
                let error = self.draft.explained(error);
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
        observer::note(RecipeIncident::Conflict);
        self.client.count_conflict();
        let Self { client, attempt, attempts, .. } = self;
        attempts.lost_at = key.clone();
        if attempt.only_queues && attempts.seat.is_some() {
            return Ok(());
        }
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

    async fn commit(&mut self) -> CommitVerdict {
        let Self { client, attempt, attempts, .. } = self;
        let draft = &self.draft;
        if let Err(cause) = draft.check() {
            attempts.seat = None;
            return if draft.has_sources() {
                CommitVerdict::Repeat
            } else {
                CommitVerdict::Failed(cause.into())
            };
        }
        attempt.changed = attempt.keys.clone();
        attempt.changed.retain(|key| draft.writes.contains_key(key));
        // The last attempt yields to no other.
        let may_yield =
            attempts.count < ATTEMPTS_MAX && draft.revision.is_some() && !attempts.is_nested;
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
                seat.wait_for_next_txn_group();
                return CommitVerdict::Repeat;
            }
            let is_last = attempts.is_alone || !fits;
            match seat.commit(TxnTurnEnd { view, draft, txn, is_last }).await {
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
        let txn = Cow::Owned(draft.request(client));
        commit::send_one(client, txn, may_yield.then(Turn::default)).await.0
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

/// A transaction fails with `TooManyConflicts` after so many runs of its closure.
const ATTEMPTS_MAX: u32 = 100;

/// A transaction that may only read does not wait for a lane that has stood still for this long.
const FIRST_WAIT_MAX: Duration = Duration::from_millis(50);

const SHARED_CONFLICTS_MAX: u32 = 4;
const UNQUEUED_ATTEMPTS_MAX: u32 = 16;

/// After many conflicts, the pause is this for each of them.
const PAUSE_STEP: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(25);
