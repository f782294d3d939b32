//! The loop that waits for its turn and hands changes to the handler.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_kv_api::delivery::Position;
use quorate_kv_api::{Event, KvError};
use quorate_types::ByteSize;
use tracing::{Instrument as _, info_span, warn};

use super::keeper::STORE_INTERVAL;
use super::monitor::monitor;
use super::records::FailedChange;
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
    Box<dyn FnMut(Event) -> BoxFuture<'static, Result<(), String>> + Send>;

pub(super) struct Consumer {
    handler: EventHandler,
    entry: Arc<WorkEntry>,
}

impl Consumer {
    pub(super) async fn run(delivery: Delivery, handler: EventHandler) -> Result<(), Error> {
        let entry = delivery.client.work_entry("delivery", delivery.folder.trim_end_matches('/'));
        let monitor = Box::pin(monitor(delivery.clone(), entry.clone()));
        let _monitor = delivery.client.runtime.spawn(TaskKind::Foreign, monitor);
        let mut consumer = Self { handler, entry };
        let mut is_created = false;
        if delivery.timeout == Some(Duration::ZERO) {
            let error = super::RecipeError::invalid("timeout", "it is zero");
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
            for event in response.events.iter().filter(|event| delivery.receives(&event.kv.key)) {
                if seen.pass(event.revision()) > turn.position {
                    self.handle(turn, event, seen).await?;
                    quorate_runtime::time_slice::step().await;
                }
            }
            let has_delivered = turn.position > before;
            if !response.fragment {
                turn.position = turn.position.max(Position::at(watcher.next_revision()));
            }
            if has_delivered || turn.holds_in_vain() {
                turn.store_progress().await?;
            }
        }
    }

    /// Calls the handler until it succeeds, or moves the change aside. `after` is the position
    /// after the change.
    async fn handle(
        &mut self,
        turn: &mut ConsumerTurn<'_>,
        event: &Event,
        after: Position,
    ) -> Result<(), End> {
        let delivery = turn.delivery;
        if turn.stored_since() >= STORE_INTERVAL {
            turn.store_progress().await?;
        }
        let mut backoff = delivery.backoff;
        let mut attempts = 0_u32;
        loop {
            turn.check()?;
            attempts = attempts.saturating_add(1);
            let name = &self.entry.name;
            let span =
                info_span!("delivery", name, revision = event.revision(), attempt = attempts);
            let Some(error) = self.call(turn, event).instrument(span).await? else { break };
            let is_last = attempts >= delivery.attempts_max;
            if is_last && move_aside(turn, event, &error, after).await? {
                self.entry.count(AttemptOutcome::Dead);
                return Ok(());
            }
            self.entry.count(AttemptOutcome::Failed);
            turn.store_progress().await?;
            let pause_min = if is_last { RETRY_INTERVAL } else { Duration::ZERO };
            turn.wait(delivery.client.after(backoff.next_pause().max(pause_min))).await?;
            turn.check_cluster().await?;
        }
        self.entry.count(AttemptOutcome::Done);
        turn.note_handled(after);
        Ok(())
    }

    /// Calls the handler once, and returns why it has failed. A call that is dropped for the end of
    /// the turn does not count, and the next consumer repeats it.
    async fn call(
        &mut self,
        turn: &ConsumerTurn<'_>,
        event: &Event,
    ) -> Result<Option<String>, End> {
        let Self { handler, entry } = self;
        let Delivery { client, timeout, stop, .. } = turn.delivery;
        let _running = entry.begin_attempt(client);
        let call = async move { handler(event.clone()).await };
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
    for is_truncated in [false, true] {
        let record = FailedChange::encode(event, error, is_truncated);
        match turn.store(after, Some(record.into())).await {
            Ok(()) => {
                warn!(%delivery, revision = after.revision, "moved a failing change aside");
                return Ok(true);
            }
            Err(End::Failed(Error::Refused(cause))) if cause.is_retryable() => break,
            Err(End::Failed(Error::Refused(
                KvError::RequestTooLarge { .. }
                | KvError::ValueTooLarge { .. }
                | KvError::LimitExceeded { .. }
                | KvError::NoSpace,
            ))) => {}
            Err(end) => return Err(end),
        }
    }
    warn!(%delivery, revision = after.revision, "no room to move a failing change aside");
    Ok(false)
}

/// The size of the events between two stored positions.
const BATCH_SIZE: ByteSize = ByteSize::kib(256);
