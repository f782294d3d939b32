//! The loop that waits for its turn and hands changes to the handler.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_kv_api::{Event, KvError, PutRequest};
use quorate_types::{ByteSize, Instant};
use tracing::warn;

use super::records::{FailedChange, Position};
use super::{CONSUMER, Delivery, is_temporary};
use crate::client::background::RETRY_INTERVAL;
use crate::client::recipes::limit::Limit;
use crate::client::recipes::{Guard, Mutex, Session};
use crate::client::request::{mod_revision, put};
use crate::client::watch::Watch;
use crate::error::Error;

pub(super) struct Consumer<H> {
    delivery: Delivery,
    handler: H,
}

/// The time in which this consumer holds the lock, and no other caller moves the position.
struct Turn<'a> {
    delivery: &'a Delivery,
    guard: &'a Guard,
    /// The place after the last change that was handled.
    position: Position,
    stored: Position,
    /// The revision that stored the position, and the time.
    stored_at: (i64, Instant),
}

/// The reason why a turn ends.
enum End {
    /// The application has stopped the delivery.
    Stopped,
    /// The position was moved or the lock was lost.
    Displaced,
    Failed(Error),
}

impl From<Error> for End {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl<H, F> Consumer<H>
where
    H: FnMut(Event) -> F,
    F: Future<Output = Result<(), String>>,
{
    pub(super) fn new(delivery: Delivery, handler: H) -> Self {
        Self { delivery, handler }
    }

    pub(super) async fn run(mut self) -> Result<(), Error> {
        let mut is_created = false;
        while !is_stopped(&self.delivery) {
            match self.take_turn(&mut is_created).await {
                Ok(()) | Err(End::Stopped) => break,
                Err(End::Failed(error)) if !is_temporary(&error) => return Err(error),
                Err(_) => self.delivery.client.after(RETRY_INTERVAL).await?,
            }
        }
        Ok(())
    }

    /// Waits for the lock, and delivers until the delivery is stopped.
    async fn take_turn(&mut self, is_created: &mut bool) -> Result<(), End> {
        let Self { delivery, handler } = self;
        if !*is_created {
            delivery.create().await?;
            *is_created = true;
        }
        let session = Session::open(&delivery.client, delivery.session_seconds).await?;
        let lock = Mutex::new(&session, format!("{}{CONSUMER}", delivery.folder)).lock();
        let guard = unless_ended(delivery, &session, lock).await?;
        let (position, revision) = delivery.position().await?;
        let stored_at = (revision, delivery.client.now());
        let mut turn = Turn { delivery, guard: &guard, position, stored: position, stored_at };
        match turn.deliver(handler).await {
            Err(End::Stopped) => turn.store_progress().await?,
            other => other?,
        }
        Ok(session.close().await?)
    }
}

impl Turn<'_> {
    /// Delivers changes until the turn ends.
    async fn deliver<F>(&mut self, handler: &mut impl FnMut(Event) -> F) -> Result<(), End>
    where
        F: Future<Output = Result<(), String>>,
    {
        let Self { delivery, guard, .. } = *self;
        let watch = Watch::prefix(delivery.prefix.clone()).from_revision(self.position.revision);
        let watch = watch.prev_kv().fragmented(BATCH_SIZE).progress_notify(STORE_INTERVAL);
        let mut watcher = delivery.client.watch(watch).await?;
        let mut seen = Position::at(self.position.revision);
        loop {
            let next = poll_fn(|context| watcher.poll_next(context));
            let next = async { next.await.expect("a watch goes on until an error") };
            let response = unless_ended(delivery, guard.session(), next).await?;
            let before = self.position;
            for event in response.events.iter().filter(|event| !delivery.is_own(&event.kv.key)) {
                if seen.pass(event.revision()) > self.position {
                    self.handle(handler, event, seen).await?;
                }
            }
            let has_delivered = self.position > before;
            if !response.fragment {
                self.position = self.position.max(Position::at(watcher.next_revision()));
            }
            // Storing the position makes a revision, so it must not follow each one.
            let idle_max = IDLE_REVISIONS_MAX.min(delivery.held_revisions_max / 2).max(2);
            let idle = self.position.revision.abs_diff(self.stored.revision);
            if has_delivered || idle > idle_max {
                self.store_progress().await?;
            }
        }
    }

    /// Calls the handler until it succeeds, or moves the change aside. `after` is the position
    /// after the change.
    async fn handle<F>(
        &mut self,
        handler: &mut impl FnMut(Event) -> F,
        event: &Event,
        after: Position,
    ) -> Result<(), End>
    where
        F: Future<Output = Result<(), String>>,
    {
        let Self { delivery, guard, .. } = *self;
        let client = &delivery.client;
        if client.now().saturating_since(self.stored_at.1) >= STORE_INTERVAL {
            self.store_progress().await?;
        }
        let mut pause = delivery.first_pause;
        for attempt in 1..=u32::MAX {
            check(delivery, guard.session())?;
            let Err(error) = handler(event.clone()).await else { break };
            if attempt >= delivery.attempts_max {
                return self.move_aside(event, &error, after).await;
            }
            self.store_progress().await?;
            let waited = client.after(pause.min(delivery.pause_max));
            unless_ended(delivery, guard.session(), waited).await?;
            pause = pause.saturating_mul(2);
        }
        self.position = after;
        Ok(())
    }

    /// Stores a change together with the position after it.
    async fn move_aside(&mut self, event: &Event, error: &str, after: Position) -> Result<(), End> {
        let Position { revision, passed } = after;
        let key = format!("{}{revision:019}-{passed:010}", self.delivery.failed_prefix());
        let record =
            |is_truncated| put(key.clone(), FailedChange::encode(event, error, is_truncated));
        match self.store(after, Some(record(false))).await {
            Err(End::Failed(Error::Refused(
                KvError::RequestTooLarge { .. } | KvError::ValueTooLarge { .. },
            ))) => self.store(after, Some(record(true))).await?,
            other => other?,
        }
        warn!(delivery = %self.delivery.folder, revision, "moved a failing change aside");
        Ok(())
    }

    async fn store_progress(&mut self) -> Result<(), End> {
        if self.position == self.stored { Ok(()) } else { self.store(self.position, None).await }
    }

    async fn store(&mut self, position: Position, failed: Option<PutRequest>) -> Result<(), End> {
        let client = &self.delivery.client;
        let key = self.delivery.position_key();
        let mut txn = client.txn().when(self.guard.held());
        txn = txn.when(mod_revision(key.clone()).equals(self.stored_at.0));
        txn = txn.then(put(key, position.to_string()));
        if let Some(failed) = failed {
            txn = txn.then(failed);
        }
        let response = txn.commit().await?;
        if !response.succeeded {
            return Err(End::Displaced);
        }
        self.position = position;
        self.stored = position;
        self.stored_at = (response.header.revision, client.now());
        Ok(())
    }
}

/// Waits for `work`, unless the delivery is stopped or the session is lost first.
async fn unless_ended<T>(
    delivery: &Delivery,
    session: &Session,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, End> {
    let client = &delivery.client;
    let mut work = pin!(work);
    loop {
        check(delivery, session)?;
        let limit = Limit::new(client, Some(CHECK_INTERVAL));
        if let Some(result) = limit.wait(client, work.as_mut()).await? {
            return Ok(result);
        }
    }
}

fn check(delivery: &Delivery, session: &Session) -> Result<(), End> {
    if is_stopped(delivery) { Err(End::Stopped) } else { Ok(session.check()?) }
}

fn is_stopped(delivery: &Delivery) -> bool {
    delivery.is_stopped.load(Ordering::Relaxed)
}

/// How often a waiting consumer checks whether it must end.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The longest time between two stored positions while changes are handled.
const STORE_INTERVAL: Duration = Duration::from_secs(1);

/// The size of the events between two stored positions.
const BATCH_SIZE: ByteSize = ByteSize::kib(256);

/// The number of revisions of other keys after which the position follows, to release them.
const IDLE_REVISIONS_MAX: u64 = 100;
