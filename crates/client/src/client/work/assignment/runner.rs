//! Runs the application's handler for each shard of this process.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tracing::Instrument as _;

use super::participant::KIND;
use super::shift::Shift;
use super::{Assignment, Shard, Shards};
use crate::client::base::background::{before, unless};
use crate::client::base::error::Error;
use crate::client::base::lazy_call::LazyCall;
use crate::client::work::runner::failure::failure_of;
use crate::client::work::stop::{RETURN_TIME, WorkStop};

/// Runs a handler while this process has a [singleton](crate::Client::singleton), or one for each
/// shard that it has of an [`Assignment`].
///
/// It waits for a cluster that does not exist yet, and outlasts every outage. It stops with the
/// shutdown of its replica or member, or with the future of [`Self::until`], and hands over.
#[must_use = "nothing happens until it runs"]
pub struct ShardRunner {
    assignment: Assignment,
    /// `None` if the runner joins by itself.
    shards: Option<Shards>,
    signal: Option<BoxFuture<'static, ()>>,
    grace_period: Duration,
}

impl ShardRunner {
    pub(super) fn new(assignment: Assignment, shards: Option<Shards>) -> Self {
        Self { assignment, shards, signal: None, grace_period: Duration::ZERO }
    }

    /// Also stops when `signal` completes. A [worker](crate::Connector) needs that, because it has
    /// no shutdown of its own. Await the runner before the process ends.
    pub fn until(mut self, signal: impl Future + Send + 'static) -> Self {
        self.signal = Some(Box::pin(async { drop(signal.await) }));
        self
    }

    /// Sets the time that a handler has after its shard is [revoked](Shard::revoked), to save its
    /// state and return. The next owner waits for that. Default: none, so it is dropped at once. It
    /// has at most the [handover timeout](Assignment::handover_timeout), and no time if the shard
    /// may be lost.
    pub fn grace_period(mut self, grace_period: Duration) -> Self {
        self.grace_period = grace_period;
        self
    }

    /// Passes each shard that this process gets to a clone of `handler`, which should work for as
    /// long as it is polled. It writes with [`Shard::txn`].
    ///
    /// A handler is dropped when its shard is to move, or may be lost. If it returns, fails or
    /// panics before that, it starts again after a pause, which doubles from 1 s to 30 s. Three
    /// failures in a row are the problem `shard_failing`, and a singleton then moves to the next
    /// process. All handlers run in the task that awaits this call, so none should block.
    ///
    /// After the signal it returns when it has handed over; without a quorum, 1.5 s later. After a
    /// shutdown it returns when the replica has stopped. Dropping the call drops the handlers, and
    /// hands over in the background.
    ///
    /// # Errors
    ///
    /// An invalid number of shards. If the store refuses the process, for example for a missing
    /// permission, it reports the problem `work_refused` and tries on.
    pub fn run<E, F>(
        self,
        handler: F,
    ) -> LazyCall<impl Future<Output = Result<(), Error>> + use<E, F>>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&Shard) -> Result<(), E> + Clone,
    {
        LazyCall::new(&self.assignment.client.clone(), async move {
            let mut shifts = ShiftSource::start(self)?;
            let mut running = FuturesUnordered::new();
            let all = poll_fn(move |context| {
                while let Poll::Ready(Some(shift)) = shifts.poll_next(context) {
                    running.push(work(shift, handler.clone()));
                }
                while ready!(running.poll_next_unpin(context)).is_some() {}
                shifts.poll_end(context).map(Ok)
            });
            all.await
        })
    }
}

impl std::fmt::Debug for ShardRunner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ShardRunner").field(&self.assignment).finish()
    }
}

/// Calls a handler again and again, until the shift is over.
async fn work<E, F>(mut shift: Shift, handler: F)
where
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
    F: AsyncFnOnce(&Shard) -> Result<(), E> + Clone,
{
    while let Some(span) = shift.begin_call().await {
        let own = handler.clone();
        let end = {
            // A handler may panic before it has returned its future.
            let call = pin!(async { own(&shift.shard).await });
            unless(shift.interruption(), failure_of(call).instrument(span)).await
        };
        shift.end_call(end);
    }
}

/// The part of a runner that does not depend on its handler.
struct ShiftSource {
    shards: Shards,
    stop: WorkStop,
    signal: Option<BoxFuture<'static, ()>>,
    grace_period: Duration,
    /// `None` once no further shard comes.
    next: Option<BoxFuture<'static, Option<Shard>>>,
    end: Option<BoxFuture<'static, ()>>,
}

impl ShiftSource {
    fn start(runner: ShardRunner) -> Result<Self, Error> {
        let ShardRunner { assignment, shards, signal, grace_period } = runner;
        let report = |error: &Error| {
            assignment.client.work_entry(KIND, &assignment.name).set_ended(error);
        };
        let shards = shards.map_or_else(|| assignment.start(), Ok).inspect_err(report)?;
        let stop = WorkStop::new(&assignment.client);
        let next = Some(next_shard(&shards));
        Ok(Self { shards, stop, signal, grace_period, next, end: None })
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Shift>> {
        let participant = &self.shards.0.0;
        if self.signal.take_if(|signal| signal.as_mut().poll(context).is_ready()).is_some() {
            self.stop.begin(self.grace_period);
            participant.leave();
        }
        let Some(next) = &mut self.next else { return Poll::Ready(None) };
        let shard = ready!(next.as_mut().poll(context));
        self.next = shard.is_some().then(|| next_shard(&self.shards));
        let shift = |it| Shift::new(it, participant.clone(), self.stop.clone(), self.grace_period);
        Poll::Ready(shard.map(shift))
    }

    /// Completes when no further shard comes, and the others were handed over.
    fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.next.is_some() {
            return Poll::Pending;
        }
        let end = self.end.get_or_insert_with(|| {
            let participant = self.shards.0.0.clone();
            Box::pin(async move {
                let client = &participant.assignment.client;
                // Otherwise the shards move with the lease.
                let _left = before(client, client.now() + RETURN_TIME, participant.left()).await;
            })
        });
        end.as_mut().poll(context)
    }
}

fn next_shard(shards: &Shards) -> BoxFuture<'static, Option<Shard>> {
    let participant = shards.0.0.clone();
    Box::pin(async move { participant.next().await })
}
