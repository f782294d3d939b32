//! The loop that claims jobs or ticks, and passes them to the application.

pub(super) mod attempt;
pub(super) mod claim;
pub(super) mod failure;
pub(super) mod interruption;
mod pump;

use std::any::Any;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use quorate_runtime::executor::TaskFuture;

use self::attempt::{KeptWorkClaim, RunContext, attempt};
use self::pump::{RunSettings, WorkClaimPump};
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_call::LazyCall;
use crate::client::base::pending::Pending;
use crate::client::base::work_report::WorkEntry;

/// Runs a handler for each [`Job`](crate::recipes::Job) of a queue, or for each
/// [`Tick`](crate::recipes::Tick) of a schedule, and stops in order. A delivery has a
/// [`DeliveryRunner`](crate::recipes::DeliveryRunner) with the same methods.
///
/// It stops with the shutdown of its replica or member, or with the future of [`Self::until`]. It
/// then claims no more, and lets its handlers finish within the grace period. It drops the others,
/// and gives their work back without costing an attempt.
///
/// ```
/// use quorate::recipes::Jobs;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let signal = node.after(std::time::Duration::from_millis(100));
/// let runner = Jobs::new(&node, "mails").runner().concurrency(8).until(signal);
/// runner.run(async |job| node.put("last", job.payload().clone()).await.map(drop)).wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "nothing happens until it runs"]
pub struct Runner<I> {
    pub(super) settings: RunSettings,
    /// The type of the items that its source returns.
    items: PhantomData<fn(I) -> I>,
}

/// A queue or a schedule.
pub(super) trait WorkSource: Send + Sync {
    /// Returns its kind and its name.
    fn name(&self) -> (&'static str, String);

    /// Waits for a claim. Returns `None` once the runner stops, unless a claim is in flight.
    fn claim(&self, context: Arc<RunContext>) -> NextWorkClaim;

    /// Returns the number of claims that would not have to wait.
    fn demand(&self) -> usize {
        0
    }

    /// Returns the task that looks for problems, and measures.
    fn monitor(&self, entry: Arc<WorkEntry>) -> TaskFuture;
}

pub(super) type NextWorkClaim = Pending<Option<(AnyItem, KeptWorkClaim)>>;

/// A job or a tick. Only the code around a handler knows its type, so the rest is compiled once.
pub(super) type AnyItem = Box<dyn Any + Send>;

/// Returns the item that a source of `I` has claimed.
pub(super) fn item_of<I: 'static>(item: AnyItem) -> I {
    *item.downcast().expect("a source returns items of one type")
}

impl<I: Send + Unpin + 'static> Runner<I> {
    /// Creates a runner for a source whose items are `I`.
    pub(super) fn new(client: &Client, source: Arc<dyn WorkSource>) -> Self {
        Self { settings: RunSettings::new(client, source), items: PhantomData }
    }

    /// Sets the time after which a handler is dropped, and its attempt has failed. Default: none.
    /// It must not be zero.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout = Some(timeout);
        self
    }

    /// Also stops when `signal` completes. A [worker](crate::Connector) needs that, because it has
    /// no shutdown of its own. Await the runner before the process ends.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::Error;
    /// # use quorate::recipes::Jobs;
    /// # async fn example(mails: &Jobs) -> Result<(), Error> {
    /// # async fn send(_: &[u8]) -> std::io::Result<()> { Ok(()) }
    /// # let sigterm = async {};
    /// let runner = mails.runner().until(sigterm).grace_period(Duration::from_secs(10));
    /// runner.run(async |job| send(job.payload()).await).await?;
    /// # Ok(()) }
    /// ```
    pub fn until(mut self, signal: impl Future + Send + 'static) -> Self {
        self.settings.signal = Some(Box::pin(async { drop(signal.await) }));
        self
    }

    /// Sets the time that handlers have after the signal of [`Self::until`]. Default 25 s; with
    /// zero they are dropped at once. The shutdown of a replica has its own grace period.
    pub fn grace_period(mut self, grace_period: Duration) -> Self {
        self.settings.grace_period = grace_period;
        self
    }

    /// Passes each job or tick to a clone of `handler`, and renews the claim while that runs.
    ///
    /// After `Ok` the work is done. The attempt fails after an error or a panic, and if the handler
    /// has put its end into a transaction that did not succeed. A handler is dropped when its claim
    /// is lost or cancelled, at the timeout, and at the end of the grace period. All handlers run
    /// in the task that awaits this call, so none should block.
    ///
    /// After the signal it returns when all work is given back. After a shutdown it returns when
    /// the replica has stopped. Dropping the call gives all work back at once.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::Error;
    /// # use quorate::recipes::Jobs;
    /// # async fn example(mails: &Jobs) -> Result<(), Error> {
    /// # async fn send(_: &[u8]) -> std::io::Result<()> { Ok(()) }
    /// let runner = mails.runner().concurrency(8).timeout(Duration::from_secs(60));
    /// runner.run(async |job| send(job.payload()).await).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// It outlasts outages and limits, and returns only an error that does not end by itself: the
    /// member has failed, a permission is missing, or a setting is invalid.
    pub fn run<E, F>(
        self,
        handler: F,
    ) -> LazyCall<impl Future<Output = Result<(), Error>> + use<I, E, F>>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&I) -> Result<(), E> + Clone,
    {
        LazyCall::new(&self.settings.client.clone(), async move {
            let mut claims = WorkClaimPump::start(self.settings);
            let mut attempts = FuturesUnordered::new();
            let running = poll_fn(move |context| {
                for _ in 0..STARTS_PER_POLL {
                    while let Poll::Ready(Some(())) = attempts.poll_next_unpin(context) {}
                    match claims.poll_next(attempts.len(), context) {
                        Poll::Ready(Some((item, kept))) => {
                            attempts.push(attempt(item_of::<I>(item), kept, handler.clone()))
                        }
                        Poll::Ready(None) if attempts.is_empty() => {
                            return claims.poll_end(context);
                        }
                        _ => return Poll::Pending,
                    }
                }
                context.waker().wake_by_ref();
                Poll::Pending
            });
            running.await
        })
    }
}

impl<I> std::fmt::Debug for Runner<I> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Runner").field(&self.settings.source.name().1).finish()
    }
}

/// The shortest time between two looks of a monitor.
pub(super) const MONITOR_INTERVAL: Duration = Duration::from_secs(5);

/// Other tasks of the application run after so many handlers have started.
const STARTS_PER_POLL: usize = 8;
