//! The loop that waits for its turn and hands changes to the handler.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_kv_api::delivery::Position;
use quorate_kv_api::{Change, Event, KvError};
use quorate_types::ByteSize;
use tracing::{Instrument as _, info_span, warn};

use super::authors::ChangeAuthors;
use super::keeper::STORE_INTERVAL;
use super::monitor::monitor;
use super::skipping::lacks_room;
use super::turn::{ConsumerTurn, End};
use super::{Delivery, is_temporary};
use crate::client::base::backend::TaskKind;
use crate::client::base::background::{RETRY_INTERVAL, unless};
use crate::client::base::error::Error;
use crate::client::base::work_report::{AttemptOutcome, WorkEntry};
use crate::client::keys::watch::Watch;
use crate::client::work::runner::claim::AttemptEnd;
use crate::client::work::runner::interruption::call_handler;
use crate::client::work::stop::RETURN_TIME;

/// The application's handler. It is a trait object, so that the loop is compiled only once.
pub(super) type EventHandler =
    Box<dyn FnMut(HandlerInput) -> BoxFuture<'static, Result<(), String>> + Send>;

/// What one call of a handler gets.
pub(super) enum HandlerInput {
    Event(Box<Event>),
    Batch(Vec<Change>),
}

pub(super) struct Consumer {
    handler: EventHandler,
    entry: Arc<WorkEntry>,
    /// `None` for a handler of single events.
    batching: Option<Batching>,
}

struct Batching {
    size_max: usize,
    /// It halves after a failure, until the change that causes that is alone.
    size: usize,
    authors: ChangeAuthors,
}

/// An event, and the position after it.
type WaitingEvent = (Event, Position);

impl Consumer {
    pub(super) async fn run(
        delivery: Delivery,
        handler: EventHandler,
        batch_size: Option<usize>,
        invalid: Option<Error>,
    ) -> Result<(), Error> {
        let entry = delivery.client.work_entry("delivery", delivery.folder.trim_end_matches('/'));
        let monitor = Box::pin(monitor(delivery.clone(), entry.clone()));
        let _monitor = delivery.client.runtime.spawn(TaskKind::Foreign, monitor);
        let batching = batch_size.map(|size| Batching {
            size_max: size,
            size,
            authors: ChangeAuthors::default(),
        });
        let mut consumer = Self { handler, entry, batching };
        let mut is_created = false;
        if let Some(error) = invalid {
            consumer.entry.set_ended(&error);
            return Err(error);
        }
        while !delivery.stop.has_begun() {
            // Without a quorum, the last requests of the turn would outlast the grace period.
            let turn = consumer.take_consumer_turn(&delivery, &mut is_created);
            let end = unless(delivery.stop.overdue(RETURN_TIME), Box::pin(turn)).await;
            match end.unwrap_or(Err(End::Stopped)) {
                Ok(()) | Err(End::Stopped) => break,
                Err(End::Failed(error)) if !is_temporary(&error) => {
                    consumer.entry.set_ended(&error);
                    return Err(error);
                }
                Err(_) => delivery.client.after(RETRY_INTERVAL).await?,
            }
        }
        // After a shutdown it ends with the member, as the runner of jobs does.
        while !delivery.stop.has_begun_alone() {
            delivery.client.after(RETRY_INTERVAL).await?;
        }
        Ok(())
    }

    /// Waits for the turn, and delivers until the delivery is stopped.
    async fn take_consumer_turn(
        &mut self,
        delivery: &Delivery,
        is_created: &mut bool,
    ) -> Result<(), End> {
        if !*is_created {
            delivery.create().await?;
            *is_created = true;
        }
        let mut turn = ConsumerTurn::take(delivery).await?;
        loop {
            match self.deliver(&mut turn).await {
                Err(End::Failed(compacted @ Error::Refused(KvError::Compacted { .. }))) => {
                    // The compaction may have passed only changes of other keys.
                    turn.store_progress().await?;
                    let (position, _) = delivery.state().await?;
                    if position <= turn.position {
                        return Err(compacted.into());
                    }
                    turn.position = position;
                }
                Err(End::Stopped) => break,
                other => other?,
            }
        }
        turn.store_progress().await?;
        Ok(turn.close().await?)
    }

    /// Delivers changes until the turn or its watch ends.
    async fn deliver(&mut self, turn: &mut ConsumerTurn<'_>) -> Result<(), End> {
        let delivery = turn.delivery;
        let watch = Watch::prefix(delivery.prefix.clone()).from_revision(turn.position.revision);
        let watch = watch.prev_kv().fragmented(BATCH_SIZE).progress_notify(STORE_INTERVAL);
        let mut watcher = delivery.client.watch(watch).await?;
        let mut seen = Position::at(turn.position.revision);
        loop {
            let next = poll_fn(|context| watcher.poll_next(context));
            let next = async { next.await.expect("a watch goes on until an error") };
            let response = turn.wait(next).await?;
            turn.check_cluster().await?;
            let before = turn.position;
            let mut waiting = Vec::new();
            for event in response.events.into_iter().filter(|it| delivery.receives(&it.kv.key)) {
                if seen.pass(event.revision()) > turn.position {
                    waiting.push((event, seen));
                }
            }
            self.handle_all(turn, &waiting).await?;
            let has_delivered = turn.position > before;
            if !response.fragment {
                turn.position = turn.position.max(Position::at(watcher.next_revision()));
            }
            if has_delivered || turn.holds_in_vain() {
                turn.store_progress().await?;
            }
        }
    }

    async fn handle_all(
        &mut self,
        turn: &mut ConsumerTurn<'_>,
        mut waiting: &[WaitingEvent],
    ) -> Result<(), End> {
        if let Some(batching) = &mut self.batching
            && let Some(((_, first), (_, last))) = waiting.first().zip(waiting.last())
        {
            let read = batching.authors.read(turn.delivery, first.revision, last.revision);
            turn.wait(read).await?;
        }
        while !waiting.is_empty() {
            waiting = &waiting[self.handle_first(turn, waiting).await?..];
            quorate_runtime::time_slice::step().await;
        }
        Ok(())
    }

    /// Calls the handler until it succeeds, or moves the first change aside. Returns the number of
    /// changes that it has got past.
    async fn handle_first(
        &mut self,
        turn: &mut ConsumerTurn<'_>,
        waiting: &[WaitingEvent],
    ) -> Result<usize, End> {
        let delivery = turn.delivery;
        if turn.stored_since() >= STORE_INTERVAL {
            turn.store_progress().await?;
        }
        let (first, after_first) = &waiting[0];
        let mut backoff = delivery.backoff;
        let mut attempts = 0_u32;
        loop {
            turn.check()?;
            let (input, count) = self.input_of(waiting);
            // The failure of a batch says nothing about its first change.
            attempts = attempts.saturating_add((count == 1).into());
            backoff = if count == 1 { backoff } else { delivery.backoff };
            let (name, revision) = (&self.entry.name, first.revision());
            let span = info_span!("delivery", name, revision, attempt = attempts.max(1));
            let failure = self.call(turn, input).instrument(span).await?;
            if let Some(Batching { size, size_max, .. }) = &mut self.batching {
                *size = if failure.is_some() { count / 2 } else { size.saturating_mul(2) };
                *size = (*size).clamp(1, *size_max);
            }
            let Some(error) = failure else {
                self.entry.count(AttemptOutcome::Done);
                turn.note_handled(waiting[count - 1].1);
                return Ok(count);
            };
            let is_last = count == 1 && delivery.attempts_max.is_some_and(|max| attempts >= max);
            if is_last && move_aside(turn, first, &error, *after_first).await? {
                self.entry.count(AttemptOutcome::Dead);
                return Ok(1);
            }
            self.entry.count(AttemptOutcome::Failed);
            turn.store_progress().await?;
            let pause_min = if is_last { RETRY_INTERVAL } else { Duration::ZERO };
            turn.wait(delivery.client.after(backoff.next_pause().max(pause_min))).await?;
            turn.check_cluster().await?;
        }
    }

    /// Returns what the next call gets, and the number of its changes.
    fn input_of(&self, waiting: &[WaitingEvent]) -> (HandlerInput, usize) {
        let Some(Batching { size, authors, .. }) = &self.batching else {
            return (HandlerInput::Event(Box::new(waiting[0].0.clone())), 1);
        };
        let changes = waiting.iter().take(*size).map(|(event, _)| authors.change_of(event.clone()));
        (HandlerInput::Batch(changes.collect()), waiting.len().min(*size))
    }

    /// Calls the handler once, and returns why it has failed. A call that is dropped for the end of
    /// the turn does not count, and the next consumer repeats it.
    async fn call(
        &mut self,
        turn: &ConsumerTurn<'_>,
        input: HandlerInput,
    ) -> Result<Option<String>, End> {
        let Self { handler, entry, .. } = self;
        let Delivery { client, timeout, stop, .. } = turn.delivery;
        let _running = entry.begin_attempt(client);
        let call = async move { handler(input).await };
        let end = call_handler(call, *timeout, turn.lost(), stop).await;
        end.log(entry);
        match end {
            AttemptEnd::Succeeded => Ok(None),
            AttemptEnd::Failed(failure) => Ok(Some(failure.reason)),
            AttemptEnd::Stopped => {
                entry.count(AttemptOutcome::Returned);
                Err(End::Stopped)
            }
            AttemptEnd::Lost => {
                warn!(kind = entry.kind, name = entry.name, "an attempt has lost its claim");
                entry.count(AttemptOutcome::Lost);
                Err(End::Displaced)
            }
        }
    }
}

/// Stores a change together with the position after it. Returns whether there was room for that.
async fn move_aside(
    turn: &mut ConsumerTurn<'_>,
    event: &Event,
    error: &str,
    after: Position,
) -> Result<bool, End> {
    let delivery = &turn.delivery.folder;
    match turn.move_aside(event, error, after).await {
        Ok(()) => {
            warn!(%delivery, revision = after.revision, "moved a failing change aside");
            Ok(true)
        }
        Err(End::Failed(error @ Error::Refused(_)))
            if lacks_room(&error) || error.is_retryable() =>
        {
            warn!(%delivery, revision = after.revision, "no room to move a failing change aside");
            Ok(false)
        }
        Err(end) => Err(end),
    }
}

/// The size of the events between two stored positions.
const BATCH_SIZE: ByteSize = ByteSize::kib(256);
