//! The loop that claims jobs or ticks, and passes them to the application.

pub(super) mod attempt;
pub(super) mod claim;
pub(super) mod failure;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use quorate_types::executor::TaskFuture;

use self::attempt::{KeptClaim, RunContext, attempt};
use self::claim::AttemptEnd;
use super::RecipeError;
use crate::client::Client;
use crate::client::backend::{TaskHandle, TaskKind};
use crate::client::background::unless;
use crate::client::error::Error;
use crate::client::lazy_call::LazyCall;
use crate::client::local::ScopedKey;
use crate::client::pending::Pending;
use crate::client::refusals::refusal_in;
use crate::client::work_report::WorkEntry;
use crate::client::work_stop::WorkStop;

/// Runs a handler for each [`Job`](super::Job) of a queue, or for each [`Tick`](super::Tick) of a
/// schedule, and stops in order.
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
    client: Client,
    source: AnySource<I>,
    pub(super) concurrency: usize,
    timeout: Option<Duration>,
    signal: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    grace_period: Duration,
    drops_handlers: bool,
}

/// A queue or a schedule.
pub(super) trait WorkSource<I>: Send + Sync {
    /// Returns its kind and its name.
    fn name(&self) -> (&'static str, String);

    /// Waits for a claim. Returns `None` once the runner stops, unless a claim is in flight.
    fn claim(&self, context: Arc<RunContext>) -> NextClaim<I>;

    /// Returns the number of claims that would not have to wait.
    fn demand(&self) -> usize {
        0
    }

    /// Returns the task that looks for problems, and measures.
    fn monitor(&self, entry: Arc<WorkEntry>) -> TaskFuture;
}

pub(super) type NextClaim<I> = Pending<Option<(I, KeptClaim)>>;

struct AnySource<I>(Arc<dyn WorkSource<I>>);

impl<I: Send + Unpin + 'static> Runner<I> {
    pub(super) fn new(client: &Client, source: impl WorkSource<I> + 'static) -> Self {
        Self {
            client: client.clone(),
            source: AnySource(Arc::new(source)),
            concurrency: 1,
            timeout: None,
            signal: None,
            grace_period: Duration::from_secs(25),
            drops_handlers: true,
        }
    }

    /// Sets the time after which a handler is dropped, and its attempt has failed. Default: none.
    /// It must not be zero.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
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
    pub fn until(self, signal: impl Future + Send + 'static) -> Self {
        Self { signal: Some(Box::pin(async { drop(signal.await) })), ..self }
    }

    /// Sets the time that handlers have after the signal of [`Self::until`]. Default 25 s; with
    /// zero they are dropped at once. The shutdown of a replica has its own grace period.
    pub fn grace_period(self, grace_period: Duration) -> Self {
        Self { grace_period, ..self }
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
        LazyCall::new(&self.client.clone(), async move {
            let mut claims = ClaimPump::start(self);
            let mut attempts = FuturesUnordered::new();
            let running = poll_fn(move |context| {
                for _ in 0..STARTS_PER_POLL {
                    while let Poll::Ready(Some(())) = attempts.poll_next_unpin(context) {}
                    match claims.poll_next(attempts.len(), context) {
                        Poll::Ready(Some((item, kept))) => {
                            attempts.push(attempt(item, kept, handler.clone()))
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

    /// Runs until the member stops, and drops no handler.
    pub(super) fn run_for_good<E, F>(
        self,
        handler: F,
    ) -> LazyCall<impl Future<Output = Error> + use<I, E, F>>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&I) -> Result<(), E> + Clone,
    {
        let client = self.client.clone();
        let running = Self { drops_handlers: false, ..self }.run(handler);
        LazyCall::new(&client.clone(), async move {
            match running.await {
                Ok(()) => client.stopped().await,
                Err(error) => error,
            }
        })
    }

    fn invalid_setting(&self) -> Option<Error> {
        let zero = [
            ("concurrency", self.concurrency == 0),
            ("timeout", self.timeout == Some(Duration::ZERO)),
        ];
        zero.into_iter().find(|it| it.1).map(|it| RecipeError::invalid(it.0, "it is zero"))
    }
}

/// Keeps one claim waiting while a handler could start, and more while there is work for them.
struct ClaimPump<I> {
    runner: Runner<I>,
    context: Arc<RunContext>,
    claims: FuturesUnordered<NextClaim<I>>,
    /// The result, once the runner ends by itself.
    result: Option<Result<(), Error>>,
    stopped: Pending<()>,
    /// The runners of one name share it.
    _monitor: Arc<OnceLock<TaskHandle>>,
}

impl<I: Send + Unpin + 'static> ClaimPump<I> {
    fn start(runner: Runner<I>) -> Self {
        let client = runner.client.clone();
        let (kind, name) = runner.source.0.name();
        let entry = client.work_entry(kind, &name);
        let _monitor: Arc<OnceLock<TaskHandle>> =
            client.local.shared(ScopedKey::new(&client, format!("{kind} {name}").into()));
        // It calls the application's subscriber of events.
        _monitor.get_or_init(|| {
            client.runtime.spawn(TaskKind::Foreign, runner.source.0.monitor(entry.clone()))
        });
        let result = runner.invalid_setting().inspect(|error| entry.set_ended(error)).map(Err);
        let context = Arc::new(RunContext {
            stop: WorkStop::new(&client),
            entry,
            timeout: runner.timeout,
            drops_handlers: runner.drops_handlers,
            orphans: AtomicUsize::new(0),
            refused: Mutex::default(),
        });
        let stopped = Pending::steps(client.runtime(), async move { Err(client.stopped().await) });
        Self { runner, context, claims: FuturesUnordered::new(), result, stopped, _monitor }
    }

    /// Returns the next claim; `None` while no claim waits.
    fn poll_next(
        &mut self,
        running: usize,
        context: &mut Context<'_>,
    ) -> Poll<Option<(I, KeptClaim)>> {
        if self.runner.signal.take_if(|it| it.as_mut().poll(context).is_ready()).is_some() {
            self.end(Ok(()));
        }
        let busy = running - self.context.orphans.load(Ordering::Relaxed).min(ORPHANS_MAX);
        let free = self.runner.concurrency.saturating_sub(busy).min(CLAIMS_MAX);
        loop {
            match self.claims.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(None))) => {}
                Poll::Ready(Some(Ok(claimed))) => return Poll::Ready(claimed),
                Poll::Ready(Some(Err(error))) => {
                    self.context.entry.set_ended(&error);
                    self.end(Err(error));
                }
                _ if self.add_claim(free) => {}
                polled => return polled.map(|_| None),
            }
        }
    }

    fn add_claim(&mut self, free: usize) -> bool {
        let Runner { client, source, .. } = &self.runner;
        let is_wanted = self.claims.len() < free.min(source.0.demand() + 1)
            && self.result.is_none()
            && !self.context.stop.has_begun();
        if is_wanted {
            let next = AnySource(source.0.clone()).next(self.context.clone());
            self.claims.push(Pending::steps(client.runtime(), next));
        }
        is_wanted
    }

    fn end(&mut self, result: Result<(), Error>) {
        self.result.get_or_insert(result);
        self.context.stop.begin(self.runner.grace_period);
    }

    /// Returns the result. In a `select!`, an earlier end would cancel the shutdown that caused it.
    fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.result
            .take()
            .map_or_else(|| self.stopped.poll_result(context).map(|_| Ok(())), Poll::Ready)
    }
}

impl<I: Send + Unpin + 'static> AnySource<I> {
    /// Waits for a claim, and outlasts each error that can end without a change of the program.
    async fn next(self, context: Arc<RunContext>) -> Result<Option<(I, KeptClaim)>, Error> {
        let RunContext { stop, entry, .. } = &*context;
        loop {
            let claiming = self.0.claim(context.clone());
            let error = match claiming.await {
                Ok(Some((_, mut kept))) if stop.has_begun() => {
                    kept.record(AttemptEnd::Stopped).await;
                    return Ok(None);
                }
                Ok(claimed) => {
                    entry.set_refusal(None);
                    return Ok(claimed);
                }
                Err(error) => error,
            };
            if refusal_in(&error).is_none() && !error.is_retryable() && !error.is_outcome_unknown()
            {
                return Err(error);
            }
            entry.set_refusal(Some(&error));
            // If the member has stopped for good, the pause fails.
            unless(stop.begun(), stop.client.after(PAUSE)).await.transpose()?;
        }
    }
}

impl<I> std::fmt::Debug for Runner<I> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Runner").field(&self.source.0.name().1).finish()
    }
}

/// The shortest time between two looks of a monitor.
pub(super) const MONITOR_INTERVAL: Duration = Duration::from_secs(5);

/// The claims of a runner that wait or are in flight. More would fill no further batch.
const CLAIMS_MAX: usize = 128;

/// Other tasks of the application run after so many handlers have started.
const STARTS_PER_POLL: usize = 8;

/// Handlers that never end must not fill the memory.
const ORPHANS_MAX: usize = 256;

const PAUSE: Duration = Duration::from_secs(1);
