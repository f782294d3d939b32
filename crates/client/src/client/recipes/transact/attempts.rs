//! Decides how each attempt of a transaction begins, and what follows its end.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::Compare;
use quorate_kv_api::extended::Turn;
use quorate_kv_api::protocol::Command;
use quorate_types::Instant;

use super::AsyncTransaction;
use super::commit::{self, CommitVerdict};
use super::draft::TxnDraft;
use super::lane::{LaneSeat, TURN_MIN, TurnRequest, TurnStart};
use crate::client::Client;
use crate::client::error::Error;
use crate::client::recipe_error::RecipeError;
use crate::client::request::Range;

/// What a transaction keeps from one attempt to the next.
#[derive(Default)]
pub(super) struct TxnAttempts {
    count: u32,
    count_max: u32,
    /// Whether it neither continues a draft nor leaves one to others.
    pub(super) is_alone: bool,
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
    /// The draft that it continues.
    pub(super) earlier: Option<Arc<TxnDraft>>,
    /// The single keys that it has read.
    pub(super) keys: Vec<Bytes>,
    pub(super) requirements: Vec<Compare>,
    /// Those of them that the draft writes.
    changed: Vec<Bytes>,
    pub(super) has_written: bool,
    /// Whether it would have another effect in a shared commit than in its own.
    pub(super) cannot_share: bool,
    /// Whether the pinned revision was compacted.
    pub(super) is_compacted: bool,
}

impl AsyncTransaction {
    pub(super) fn new(client: &Client, count_max: u32) -> Self {
        Self {
            client: client.clone(),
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
        self.attempts.is_nested = super::nesting::is_within_closure();
        self.draft = TxnDraft::default();
        let expected = std::mem::take(&mut self.attempt.keys);
        self.attempt = AttemptState { begun: self.client.now(), ..AttemptState::default() };
        let seat = self.attempts.seat.take();
        self.await_turn(seat, expected, self.client.timeout).await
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
            let _runs_on_its_own = self.await_turn(seat, vec![key.clone()], FIRST_WAIT_MAX).await;
        }
    }

    async fn await_turn(
        &mut self,
        seat: Option<LaneSeat>,
        expected: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<(), Error> {
        let Some(seat) = seat else { return Ok(()) };
        let allowed = (TURN_MIN + self.attempts.took * 3).min(self.client.timeout / 2);
        let request = TurnRequest { is_alone: self.attempts.is_alone, allowed, timeout };
        match seat.turn(request, expected).await? {
            TurnStart::Continued(earlier) => {
                self.draft = TxnDraft::clone(&earlier);
                self.attempt.earlier = Some(earlier);
            }
            TurnStart::First(keys) if keys.len() > 1 && !request.is_alone => {
                self.prefetch(keys).await
            }
            TurnStart::First(_) => {}
        }
        self.draft.is_local = !request.is_alone;
        self.attempt.begun = self.client.now();
        self.attempts.seat = Some(seat);
        Ok(())
    }

    /// Commits after the closure has returned. Returns the revision if its result stands, and
    /// `None` if it must run again.
    pub(super) async fn end(&mut self, is_ok: bool) -> Result<Option<i64>, Error> {
        self.attempts.took = self.client.now() - self.attempt.begun;
        self.attempts.is_too_slow = self.attempts.took > self.client.timeout / 2;
        let has_effect = self.attempt.has_written || !self.attempt.requirements.is_empty();
        if !is_ok || !has_effect || self.attempt.is_compacted {
            return self.end_without_commit(is_ok).await;
        }
        match self.commit().await {
            CommitVerdict::Committed(revision) => return Ok(Some(revision)),
            CommitVerdict::Failed(error) => return Err(error),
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
        if self.attempt.is_compacted || self.draft.is_local {
            return Ok(None);
        }
        if is_ok && self.draft.revision.is_none() {
            self.fetch(Range::header_only()).await?;
        }
        Ok(Some(self.draft.revision.unwrap_or(0)))
    }

    async fn commit(&mut self) -> CommitVerdict {
        let Self { client, attempt, attempts, .. } = self;
        let mut draft = std::mem::take(&mut self.draft);
        draft.requirements.extend_from_slice(&attempt.requirements);
        attempt.changed = attempt.keys.clone();
        attempt.changed.retain(|key| draft.writes.contains_key(key));
        let draft = Arc::new(draft);
        // The last attempt yields to no other.
        let may_yield =
            attempts.count < attempts.count_max && draft.revision.is_some() && !attempts.is_nested;
        if let Some(seat) = &attempts.seat {
            // Transactions that share no commit gain nothing from a common lane.
            if (!attempts.is_alone || attempt.changed.len() == 1)
                && may_yield
                && let Some(other) = seat.unite(&attempt.changed)
            {
                attempts.seat = Some(other);
                return CommitVerdict::Repeat;
            }
            if !attempt.fits(client, &draft) {
                seat.wait_for_next_draft();
                return CommitVerdict::Repeat;
            }
            match seat.commit(draft.clone(), attempts.is_alone || attempt.cannot_share).await {
                Some(verdict) => return verdict,
                None if attempt.earlier.is_some() => return CommitVerdict::Repeat,
                None => {}
            }
        } else if may_yield && attempts.queues(attempt) {
            attempts.seat =
                attempt.changed.iter().find_map(|key| LaneSeat::if_contended(client, key));
            if attempts.seat.is_some() {
                return CommitVerdict::Repeat;
            }
        }
        commit::send(client, &draft, may_yield.then(Turn::default)).await.0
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

impl AttemptState {
    /// Returns whether the attempt can be committed with the draft that it has continued.
    fn fits(&self, client: &Client, draft: &TxnDraft) -> bool {
        self.earlier.as_ref().is_none_or(|earlier| {
            !self.cannot_share
                && !self.requirements.iter().any(|compare| earlier.affects(compare))
                && Command::from(draft.request(client)).validate(client.backend.limits()).is_ok()
        })
    }
}

/// A transaction that may only read does not wait for a lane that has stood still for this long.
const FIRST_WAIT_MAX: Duration = Duration::from_millis(50);

const SHARED_CONFLICTS_MAX: u32 = 4;
const UNQUEUED_ATTEMPTS_MAX: u32 = 16;

/// After many conflicts, the pause is this for each of them.
const PAUSE_STEP: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(25);
