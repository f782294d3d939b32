//! Delivery of every change of a prefix to a handler.

mod authors;
mod consumer;
mod keeper;
mod monitor;
mod records;
mod runner;
mod skipping;
mod turn;

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::delivery::{
    self, CONSUMER, DeliveryRequest, DeliveryState, DeliveryStep, FAILED, POSITION, Position,
    is_delivered,
};
use quorate_kv_api::generation::may_be_lost;
use quorate_kv_api::{Change, CommandResponse, KvError, Response, ViewQuery};
use quorate_types::Backoff;

pub use self::records::{FailedChange, Lag};
pub use self::runner::DeliveryRunner;
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::{Range, delete, delete_prefix};
use crate::client::work::stop::WorkStop;

/// Hands every change of a prefix to a handler: at least once, in order, and to one consumer of the
/// cluster at a time. Use it to feed webhooks, brokers and caches.
///
/// Any number of processes may [run](Self::runner) a delivery with the same name and prefix. One of
/// them is the consumer, and another one takes over when it fails. The position is stored in the
/// cluster after each batch of changes and at least every second, so the next consumer repeats at
/// most those. Make the handler idempotent; key and revision identify a change.
///
/// It skips nothing: while the handler fails, later changes wait. After a minute that is the
/// problem `delivery_behind`, which names the change.
///
/// A consumer that is suspended for longer than its [session](Self::session_ttl) may finish one
/// call of the handler after another has taken over. It cannot move the position.
///
/// Storing the position makes no revision and takes no space, so it works at the quota and at the
/// limits of a prefix. A delivery does not receive the changes of its own keys (`NAME/position`,
/// and those below `NAME/consumer/` and `NAME/failed/`), nor what other deliveries move aside.
///
/// ```
/// use quorate::recipes::Delivery;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let delivery = Delivery::new(&node, "deliveries/mail", "orders/");
/// delivery.create().wait()?;
/// node.put("orders/17", "paid").wait()?;
///
/// // Every replica runs this code. It ends with the replica, or here at a signal.
/// let signal = node.after(std::time::Duration::from_millis(100));
/// let running = delivery.runner().until(signal).run(async |event| {
///     println!("{:?} is {:?}", event.kv.key, event.kv.value);
///     Ok::<(), std::io::Error>(())
/// });
/// running.wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Delivery {
    client: Client,
    /// The name and a slash.
    folder: String,
    prefix: Bytes,
    attempts_max: Option<u32>,
    backoff: Backoff,
    held_revisions_max: u64,
    session_ttl: Duration,
    /// That of the runner.
    timeout: Option<Duration>,
    /// Each runner has its own.
    stop: WorkStop,
}

impl Delivery {
    /// Creates a handle to the delivery `name` of the keys with `prefix`. It sends no request.
    pub fn new(client: &Client, name: impl Into<String>, prefix: impl Into<Bytes>) -> Self {
        Self {
            client: client.clone(),
            folder: format!("{}/", name.into()),
            prefix: prefix.into(),
            attempts_max: None,
            backoff: Backoff::new(Duration::from_millis(100), Duration::from_secs(30)),
            held_revisions_max: 1_000_000,
            session_ttl: Duration::from_secs(10),
            timeout: None,
            stop: WorkStop::new(client),
        }
    }

    /// Lets a change be [moved aside](Self::failed) after so many failed calls in a row; 20 take
    /// six minutes. An outage of the receiver then skips changes, too. Default: never, so a failing
    /// change blocks all later ones until it succeeds or is [skipped](Self::skip).
    ///
    /// Every change is tried at least once, and stays while there is no space for its record. A new
    /// consumer counts from the start.
    #[must_use]
    pub fn attempts_max(self, attempts_max: u32) -> Self {
        Self { attempts_max: Some(attempts_max), ..self }
    }

    /// Sets the pause after the first failed call, which doubles up to `max`. Default 100 ms and
    /// 30 s. With zero, calls follow each other at once.
    #[must_use]
    pub fn backoff(self, first: Duration, max: Duration) -> Self {
        Self { backoff: Backoff::new(first, max), ..self }
    }

    /// Sets how many revisions of the store the delivery may fall behind before a compaction may
    /// overtake it. Default 1,000,000; from 0, which protects nothing, to 10,000,000.
    ///
    /// Automatic compactions stop at the first waiting change, and others are refused with
    /// [`KvError::HistoryHeld`]. That holds while no consumer runs, until [`Self::remove`]. They
    /// also overtake a delivery that holds too much of the rest of the quota, or 8 GiB.
    #[must_use]
    pub fn held_revisions_max(self, held_revisions_max: u64) -> Self {
        Self { held_revisions_max, ..self }
    }

    /// Sets the time to live of the consumer's [session](crate::recipes::Session::start), after
    /// which another one takes over from a crashed consumer. Default 10 s.
    #[must_use]
    pub fn session_ttl(self, ttl: Duration) -> Self {
        Self { session_ttl: ttl, ..self }
    }

    /// Stores the position, unless the delivery has one: it receives all changes from now on,
    /// whenever a consumer runs. A [runner](Self::runner) does this, too.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Delivery;
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// // Before the service takes its first order, so that the delivery misses none.
    /// Delivery::new(db, "deliveries/broker", "orders/").create().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::HoldTooLong`], [`KvError::TooManyHolds`] beyond 1,024 deliveries or beyond the
    /// share of a restricted caller, [`KvError::KeyTooLarge`] for a name or prefix beyond 1 KiB,
    /// and the [errors of every request](crate::Client#errors).
    pub fn create(&self) -> Pending<()> {
        self.send(None).then(|_| Ok(()))
    }

    /// Moves the position, so that the next changes are those after `revision`. Use it to start in
    /// the past, to repeat changes, or to go on after a compaction has overtaken the delivery. A
    /// running consumer follows within a second.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Delivery;
    /// # async fn example(delivery: &Delivery, last_received: i64) -> Result<(), Error> {
    /// // The receiver has lost what came after this revision, and gets that again.
    /// delivery.seek(last_received).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::FutureRevision`], [`KvError::Compacted`] if changes after the revision are
    /// discarded, and the errors of [`Self::create`].
    pub fn seek(&self, revision: i64) -> LazyRequest<()> {
        let delivery = self.clone();
        LazyRequest::new(self.client.runtime(), async move {
            let next = revision.max(1).saturating_add(1);
            let current = delivery.client.confirm_revision().await?;
            if revision > current {
                return Err(KvError::FutureRevision { requested: revision, current }.into());
            }
            // A compaction that passes this read is reported by the consumer.
            let at = |revision| Range::key(delivery.key(POSITION)).revision(revision).count_only();
            match delivery.client.range(at(next.min(current))).await {
                // The revision may be the last one before those that were skipped after a loss.
                Err(Error::Refused(KvError::Compacted { .. })) if may_be_lost(next, current) => {
                    delivery.client.range(at(next - 1)).await?
                }
                read => read?,
            };
            delivery.send(Some(DeliveryStep::Seek(next))).await.map(drop)
        })
    }

    /// Returns a runner, which offers to be the consumer until its replica shuts down.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Delivery;
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// # async fn publish(_: &[u8], _: i64) -> std::io::Result<()> { Ok(()) }
    /// // A change may arrive twice. The receiver recognizes it by its key and revision.
    /// let delivery = Delivery::new(db, "deliveries/broker", "orders/");
    /// let runner = delivery.runner().timeout(Duration::from_secs(10));
    /// runner.run(async |event| publish(&event.kv.key, event.kv.mod_revision).await).await?;
    /// # Ok(()) }
    /// ```
    pub fn runner(&self) -> DeliveryRunner {
        DeliveryRunner::new(Self { stop: WorkStop::new(&self.client), ..self.clone() })
    }

    /// Returns how far the stored position is behind the store. Any member can ask.
    ///
    /// ```
    /// # use quorate::{Config, Error, MemoryData, Node};
    /// # use quorate::recipes::Delivery;
    /// # let db = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # pollster::block_on(async {
    /// let delivery = Delivery::new(&db, "deliveries/broker", "orders/");
    /// delivery.create().await?;
    /// db.put("orders/17", "paid").await?;
    /// assert_eq!(delivery.lag().await?.changes, 1);
    /// # Ok::<(), Error>(()) })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::NoDelivery`], [`KvError::Compacted`] if a compaction has overtaken the
    /// position, and the [errors of every request](crate::Client#errors).
    pub fn lag(&self) -> LazyRequest<Lag> {
        let delivery = self.clone();
        LazyRequest::new(self.client.runtime(), async move {
            Ok(delivery.waiting(Lag::CHANGES_MAX).await?.0)
        })
    }

    /// Counts the changes that wait. Also returns the first one, and the position after it.
    async fn waiting(&self, changes_max: u64) -> Result<(Lag, Option<(Change, Position)>), Error> {
        let now = self.client.confirm_revision().await?;
        let (position, _) = self.state().await?;
        let after = (position.revision - 1).min(now);
        let mut lag = Lag { revisions: now - after, changes: 0, oldest: None };
        let mut first = None;
        let mut history = self.client.history(self.prefix.clone()).after(after).until(now);
        let mut seen = Position::at(position.revision);
        while after < now
            && lag.changes < changes_max
            && let Some(change) = poll_fn(|context| history.poll_next(context)).await.transpose()?
        {
            if self.receives(&change.key) && seen.pass(change.revision) > position {
                lag.changes += 1;
                lag.oldest = first.get_or_insert((change, seen)).0.time;
            }
        }
        Ok((lag, first))
    }

    /// Returns the oldest 100 changes that were moved aside. They stay until [`Self::discard`].
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Delivery;
    /// # async fn example(delivery: &Delivery) -> Result<(), Error> {
    /// for change in delivery.failed().await? {
    ///     eprintln!("{:?} was not delivered: {}", change.event.kv.key, change.error);
    ///     delivery.discard(&change).await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::BadValue`], and the [errors of every request](crate::Client#errors).
    pub fn failed(&self) -> Pending<Vec<FailedChange>> {
        let records = self.client.list(Range::prefix(self.key(FAILED)).limit(FAILED_LISTED));
        let prefix = self.prefix.clone();
        let decode = move |record| FailedChange::decode(&prefix, record);
        records.then(|records| records.into_iter().map(decode).collect())
    }

    /// Deletes a change that was moved aside.
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn discard(&self, change: &FailedChange) -> Pending<()> {
        self.client.delete(change.record_key.clone()).then(|_| Ok(()))
    }

    /// Deletes the position and the failed changes, and releases the history. Stop the consumers
    /// first: one that starts afterwards creates the delivery again.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Delivery;
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// // No version that still runs has a runner for it.
    /// Delivery::new(db, "deliveries/old-broker", "orders/").remove().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn remove(&self) -> Pending<()> {
        let txn = self.client.txn().then(delete(self.key(POSITION)));
        let below = |start| delete_prefix(self.key(start));
        txn.then(below(FAILED)).then(below(CONSUMER)).commit().then(|_| Ok(()))
    }

    fn send(&self, step: Option<DeliveryStep>) -> Pending<CommandResponse> {
        self.client.write(DeliveryRequest {
            folder: self.folder.clone().into(),
            prefix: self.prefix.clone(),
            revisions_max: self.held_revisions_max,
            step,
        })
    }

    /// Returns the position and the rest of the state, as far as this member has applied them.
    async fn state(&self) -> Result<(Position, DeliveryState), Error> {
        let query = ViewQuery::Delivery(self.key(POSITION));
        let Response::Delivery(Some(state)) = self.client.view(query).await? else {
            return Err(RecipeError::NoDelivery { name: self.name().to_owned() }.into());
        };
        let position = state.position.ok_or_else(|| RecipeError::BadValue {
            key: format!("{}{POSITION}", self.folder),
            revision: state.stored_at,
            reason: "expected a position such as 17+3".to_owned(),
        })?;
        Ok((position, state))
    }

    fn name(&self) -> &str {
        &self.folder[..self.folder.len() - 1]
    }

    fn key(&self, name: &str) -> Bytes {
        delivery::key(self.folder.as_bytes(), name)
    }

    fn receives(&self, key: &[u8]) -> bool {
        is_delivered(self.folder.as_bytes(), key)
    }
}

/// Returns whether a consumer should try again after an error.
fn is_temporary(error: &Error) -> bool {
    let is_lost = matches!(
        error,
        Error::Recipe(RecipeError::SessionLost { .. })
            | Error::Refused(KvError::LeaseNotFound { .. })
    );
    is_lost || error.is_retryable()
}

/// Each record may be as large as a request.
const FAILED_LISTED: i64 = 100;
