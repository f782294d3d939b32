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
use super::lane::LaneSeat;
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
    pub(super) requirements: Vec<Compare>,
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
        self.draft = TxnDraft::default();
        self.attempt = AttemptState { begun: self.client.now(), ..AttemptState::default() };
        let seat = self.attempts.seat.take();
        self.await_turn(seat).await
    }

    /// Queues in the lane of the first key that the closure reads, which saves a futile attempt.
    pub(super) async fn queue_for(&mut self, key: &Bytes) -> Result<(), Error> {
        let TxnAttempts { count: 1, is_alone: false, seat: None, .. } = self.attempts else {
            return Ok(());
        };
        if self.draft.revision.is_some() || self.attempt.has_written {
            return Ok(());
        }
        self.await_turn(LaneSeat::if_contended(&self.client, key)).await
    }

    async fn await_turn(&mut self, seat: Option<LaneSeat>) -> Result<(), Error> {
        let Some(seat) = seat else { return Ok(()) };
        let (earlier, revision) = seat.turn(self.attempts.is_alone, self.attempts.took).await?;
        self.draft = earlier.as_deref().cloned().unwrap_or_default();
        self.draft.at_least = (!self.attempts.is_alone).then_some(revision);
        self.attempt.earlier = earlier;
        self.attempt.begun = self.client.now();
        self.attempts.seat = Some(seat);
        Ok(())
    }

    /// Commits after the closure has returned. Returns the revision if its result stands, and
    /// `None` if it must run again.
    pub(super) async fn end(&mut self, is_ok: bool) -> Result<Option<i64>, Error> {
        self.attempts.took = self.client.now() - self.attempt.begun;
        let has_effect = self.attempt.has_written || !self.attempt.requirements.is_empty();
        if !is_ok || !has_effect || self.attempt.is_compacted {
            return self.end_without_commit(is_ok).await;
        }
        match self.commit().await {
            CommitVerdict::Committed(revision) => return Ok(Some(revision)),
            CommitVerdict::Failed(error) => return Err(error),
            CommitVerdict::Repeat => {}
            CommitVerdict::RepeatAlone => self.attempts.is_alone = true,
            CommitVerdict::Conflict { key, revision, has_yielded } => {
                self.attempts.conflicts += u32::from(!has_yielded);
                // Its conflicts must not starve the others of its lane.
                self.attempts.is_alone |= self.attempts.conflicts >= SHARED_CONFLICTS_MAX;
                if self.attempts.conflicts >= 2 * SHARED_CONFLICTS_MAX {
                    self.attempts.seat = None;
                    self.client.after(PAUSE_MAX.min(PAUSE_STEP * self.attempts.conflicts)).await?;
                }
                self.attempts
                    .seat
                    .get_or_insert_with(|| LaneSeat::new(&self.client, key, revision));
            }
        }
        Ok(None)
    }

    /// An error is as valid as a value if it follows from a revision that a quorum has confirmed.
    async fn end_without_commit(&mut self, is_ok: bool) -> Result<Option<i64>, Error> {
        self.attempts.seat.take().into_iter().for_each(LaneSeat::leave_without_writing);
        if self.attempt.is_compacted || self.draft.at_least.is_some() {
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
        let draft = Arc::new(draft);
        // The last attempt yields to no other.
        let may_yield = attempts.count < attempts.count_max && draft.revision.is_some();
        if let Some(seat) = &attempts.seat {
            if !attempt.fits(client, &draft) {
                seat.wait_for_next_draft();
                return CommitVerdict::Repeat;
            }
            match seat.commit(draft.clone(), attempts.is_alone || attempt.cannot_share).await {
                Some(verdict) => return verdict,
                None if attempt.earlier.is_some() => return CommitVerdict::Repeat,
                None => {}
            }
        } else if may_yield {
            let mut changed = draft.writes.keys().filter(|key| draft.reads.contains_key(*key));
            attempts.seat = changed.find_map(|key| LaneSeat::if_contended(client, key));
            if attempts.seat.is_some() {
                return CommitVerdict::Repeat;
            }
        }
        commit::send(client, &draft, may_yield.then(Turn::default)).await.0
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

const SHARED_CONFLICTS_MAX: u32 = 4;

/// After many conflicts, the pause is this for each of them.
const PAUSE_STEP: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(25);
