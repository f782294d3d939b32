//! The loop that waits for its turn and hands changes to the handler.

use std::any::Any;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use quorate_kv_api::delivery::Position;
use quorate_kv_api::{Event, KvError};
use quorate_types::ByteSize;
use tracing::warn;

use super::records::FailedChange;
use super::turn::{ConsumerTurn, End, is_stopped};
use super::{Delivery, is_temporary};
use crate::client::background::RETRY_INTERVAL;
use crate::client::error::Error;
use crate::client::watch::Watch;

pub(super) struct Consumer<H> {
    handler: H,
}

impl<H, F> Consumer<H>
where
    H: FnMut(Event) -> F,
    F: Future<Output = Result<(), String>>,
{
    pub(super) async fn run(delivery: Delivery, handler: H) -> Result<(), Error> {
        let mut consumer = Self { handler };
        let mut is_created = false;
        while !is_stopped(&delivery) {
            match consumer.take_turn(&delivery, &mut is_created).await {
                Ok(()) | Err(End::Stopped) => break,
                Err(End::Failed(error)) if !is_temporary(&error) => return Err(error),
                Err(_) => delivery.client.after(RETRY_INTERVAL).await?,
            }
        }
        Ok(())
    }

    /// Waits for the turn, and delivers until the delivery is stopped.
    async fn take_turn(&mut self, delivery: &Delivery, is_created: &mut bool) -> Result<(), End> {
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
                    quorate_types::time_slice::step().await;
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
        let mut pause = delivery.first_pause;
        let mut attempts = 0_u32;
        loop {
            turn.check()?;
            let Err(error) = self.call(event).await else { break };
            attempts = attempts.saturating_add(1);
            let is_last = attempts >= delivery.attempts_max;
            if is_last && move_aside(turn, event, &error, after).await? {
                return Ok(());
            }
            turn.store_progress().await?;
            let pause_min = if is_last { RETRY_INTERVAL } else { Duration::ZERO };
            turn.wait(delivery.client.after(pause.min(delivery.pause_max).max(pause_min))).await?;
            turn.check_cluster().await?;
            pause = pause.saturating_mul(2);
        }
        turn.position = after;
        Ok(())
    }

    /// Calls the handler once. A panic is a failure: it would end each consumer in turn.
    async fn call(&mut self, event: &Event) -> Result<(), String> {
        let handler = &mut self.handler;
        let mut call = pin!(async move { handler(event.clone()).await });
        poll_fn(|context| {
            let polled = catch_unwind(AssertUnwindSafe(|| call.as_mut().poll(context)));
            polled.unwrap_or_else(|payload| Poll::Ready(Err(describe_panic(payload))))
        })
        .await
    }
}

/// Returns the message of a panic. Other unwinding goes on, because it cancels the thread.
fn describe_panic(payload: Box<dyn Any + Send>) -> String {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    match text.or_else(|| payload.downcast_ref::<&str>().copied()) {
        Some(text) => format!("the handler panicked: {text}"),
        None => resume_unwind(payload),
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

/// The longest time between two stored positions while changes are handled.
const STORE_INTERVAL: Duration = Duration::from_secs(1);

/// The size of the events between two stored positions.
const BATCH_SIZE: ByteSize = ByteSize::kib(256);
