//! A member whose state a round decides. Its pages and fragments are tiny.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::backend::is_local_txn;
use quorate::error::StopCause;
use quorate::{Client, Error, Pending};
use quorate_kv_api::{Command, HistoryCursor, KvError, Query, Response};
use tokio::sync::{Notify, oneshot};

use crate::caller::Tried;
use crate::intercept::{InnerBackend, Interceptor};
use crate::platform::{chance, millis, position};

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum MemberStage {
    Serving,
    /// Local reads report this revision, and other queries wait.
    CutOff(i64),
    /// Only watches wait.
    Silent,
    /// Watches that need this revision fail.
    Compacted(i64),
    Overloaded,
    /// Writes still take effect.
    Stopped,
    /// All responses report the first revision.
    SetBack,
}

#[derive(Clone)]
pub(super) struct StagedBackend {
    clock: Client,
    stage: Arc<Mutex<MemberStage>>,
    changed: Arc<Notify>,
    query_count: Arc<AtomicUsize>,
}

impl StagedBackend {
    pub(super) fn wrap(db: &Client) -> (Client, Self) {
        let own = Self {
            clock: db.clone(),
            stage: Arc::new(Mutex::new(MemberStage::Serving)),
            changed: Arc::default(),
            query_count: Arc::default(),
        };
        (own.before(db), own)
    }

    /// Changes the stage, also for the queries in flight.
    pub(super) fn enter(&self, stage: MemberStage) {
        *self.stage.lock() = stage;
        self.changed.notify_waiters();
    }

    pub(super) fn query_count(&self) -> usize {
        self.query_count.load(Ordering::Relaxed)
    }

    async fn until<T>(&self, find: impl Fn(MemberStage) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = find(*self.stage.lock()) {
                return found;
            }
            changed.await;
        }
    }
}

impl MemberStage {
    fn refusal(self, query: &Query) -> Option<Error> {
        match (self, query) {
            (Self::Stopped, _) => Some(Error::Stopped(StopCause::Closed)),
            (Self::Overloaded, _) => Some(Error::Overloaded),
            (Self::CutOff(current), Query::View(_)) => {
                Some(KvError::FutureRevision { requested: current + 1, current }.into())
            }
            (Self::Compacted(last), Query::Watch(watch) | Query::WatchNow(watch)) => {
                let requested = watch.from.revision;
                let error = KvError::Compacted { requested, compact_revision: last + 1 };
                (requested <= last).then(|| error.into())
            }
            _ => None,
        }
    }

    /// Returns the highest revision of a response, or `None` while the query has to wait.
    fn revision_max(self, query: &Query) -> Option<i64> {
        match (self, query) {
            (Self::CutOff(last), Query::Range(read)) => {
                (read.range.serializable && read.at_least <= Some(last)).then_some(last)
            }
            (Self::CutOff(last), Query::ReadTxn(txn)) => is_local_txn(txn).then_some(last),
            (Self::CutOff(_), _) | (Self::Silent, Query::Watch(_) | Query::WatchNow(_)) => None,
            (Self::SetBack, _) => Some(1),
            _ => Some(i64::MAX),
        }
    }
}

/// Lowers the revision of a response, and often ends a page early.
fn shortened(mut response: Response, revision_max: i64) -> Response {
    if let Some(header) = response.header_mut() {
        header.revision = header.revision.min(revision_max);
    }
    let draw_end = |count: usize| position(count + count / 3 + 1);
    match &mut response {
        Response::Diff(page) => {
            let end = draw_end(page.differences.len());
            page.next = page.differences.get(end).map(|it| it.key.clone()).or(page.next.take());
            page.differences.truncate(end);
        }
        Response::History(page) => {
            let first = page.changes.first().map_or(0, |it| it.revision);
            let drawn = page.changes.get(draw_end(page.changes.len())).map(|it| it.revision);
            if let Some(revision) = drawn.filter(|it| *it != first) {
                page.changes.retain(|it| it.revision.abs_diff(first) < revision.abs_diff(first));
                let event = if revision < first { i32::MAX.into() } else { 0 };
                page.next = Some(HistoryCursor {
                    revision,
                    event,
                    has_many_versions: false,
                    is_dense: false,
                });
            }
        }
        _ => {}
    }
    response
}

impl Interceptor for StagedBackend {
    fn submit(&self, to: &InnerBackend, command: Command, timeout: Duration) -> Pending<Response> {
        let sent = to.submit(command, timeout);
        let stage = *self.stage.lock();
        Pending::steps(self.clock.runtime(), async move {
            match stage {
                MemberStage::Stopped => sent.await.and(Err(Error::Stopped(StopCause::Closed))),
                MemberStage::SetBack => Ok(shortened(sent.await?, 1)),
                _ => sent.await,
            }
        })
    }

    fn query(&self, to: &InnerBackend, mut query: Query, timeout: Duration) -> Pending<Response> {
        self.query_count.fetch_add(1, Ordering::Relaxed);
        if let Some(error) = self.stage.lock().refusal(&query) {
            return Pending::ready(Err(error));
        }
        if let Query::Watch(watch) | Query::WatchNow(watch) = &mut query {
            watch.fragment_bytes = watch.fragment_bytes.min(Some(FRAGMENT_SIZE));
        }
        let sent = to.query(query.clone(), timeout);
        let deadline = self.clock.now() + timeout;
        let own = self.clone();
        Pending::steps(self.clock.runtime(), async move {
            let responding = async {
                let response = sent.await?;
                if matches!(&query, Query::Watch(it) | Query::WatchNow(it) if it.from.event > 0) {
                    own.clock.after(FRAGMENT_TIME).await?;
                }
                tokio::select! {
                    biased;
                    max = own.until(|it| it.revision_max(&query)) => Ok(shortened(response, max)),
                    late = own.clock.runtime().timer(deadline) => late.and(Err(Error::TimedOut)),
                }
            };
            tokio::select! {
                biased;
                error = own.until(|it| it.refusal(&query)) => Err(error),
                result = responding => result,
            }
        })
    }
}

/// Runs calls that block.
pub(super) async fn on_thread<T: Send + 'static>(
    calls: impl FnOnce() -> Tried<T> + Send + 'static,
) -> Tried<T> {
    let (sender, result) = oneshot::channel();
    let started = quorate_runtime::threads::spawn("caller", move || drop(sender.send(calls())));
    drop(started.expect("a coroutine starts"));
    result.await.unwrap_or(Err(Error::TimedOut))
}

/// Returns all items, of a stream or of a blocking iterator. Awaits `change` after the first one.
pub(super) async fn read_around<
    T: Send + 'static,
    Items: Iterator<Item = Tried<T>> + Send + 'static,
>(
    mut items: Items,
    poll: impl Fn(&mut Items, &mut Context<'_>) -> Poll<Option<Tried<T>>>,
    change: impl Future<Output = Tried>,
) -> Tried<Vec<T>> {
    let first = std::future::poll_fn(|context| poll(&mut items, context)).await.transpose()?;
    change.await?;
    let rest = match chance(50) {
        true => super::rest_of(|context| poll(&mut items, context)).await?,
        false => on_thread(move || items.collect()).await?,
    };
    Ok(first.into_iter().chain(rest).collect())
}

/// A few events.
const FRAGMENT_SIZE: u64 = 150;
/// The least time between two fragments, in which a round can look for half of a revision.
pub(super) const FRAGMENT_TIME: Duration = millis(40);
