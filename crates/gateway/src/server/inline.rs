//! Runs the short calls of an HTTP/2 connection in the task of that connection.
//!
//! With a task for each call, the request and the response each wake another task, often on another
//! thread. That takes longer than a put or a get. Streams move to tasks of their own, and so do
//! all calls for a while after one that took long, so that large ranges run in parallel.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use quorate::gateway::HttpConnection;

/// The executor of one connection. It collects new calls for [`InlineCalls::run`].
#[derive(Clone, Default)]
pub(super) struct InlineExecutor {
    calls: Arc<Mutex<Vec<InlineCall>>>,
    /// The connection, which is not idle while it has a call.
    watched: Option<Arc<HttpConnection>>,
}

impl InlineExecutor {
    pub(super) fn of(watched: Option<Arc<HttpConnection>>) -> Self {
        Self { calls: Arc::default(), watched }
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for InlineExecutor {
    fn execute(&self, future: F) {
        let running = self.watched.as_ref().map(HttpConnection::begin_call);
        let future = future.map(|()| drop(running));
        self.calls.lock().push(InlineCall { future: Some(Box::pin(future)), polls: 0 });
    }
}

/// The calls that run in the task of a connection. Dropping them cancels them.
pub(super) struct InlineCalls {
    new: InlineExecutor,
    running: FuturesUnordered<InlineCall>,
    /// When the last call ended that had delayed the others.
    delayed_at: Option<Instant>,
}

impl InlineCalls {
    pub(super) fn new(executor: &InlineExecutor) -> Self {
        Self { new: executor.clone(), running: FuturesUnordered::new(), delayed_at: None }
    }

    /// Runs the calls until their connection has ended.
    pub(super) async fn run(&mut self, mut connection: Pin<&mut (dyn Future<Output = ()> + Send)>) {
        poll_fn(|context| {
            for _ in 0..ROUNDS_MAX {
                // The calls come first, so that the connection sends their responses in one write.
                while let Poll::Ready(Some(took)) = self.running.poll_next_unpin(context) {
                    if took > POLL_TIME_MAX {
                        self.delayed_at = Some(Instant::now());
                    }
                }
                if connection.as_mut().poll(context).is_ready() {
                    return Poll::Ready(());
                }
                let mut new = self.new.calls.lock();
                if new.is_empty() {
                    return Poll::Pending;
                }
                self.delayed_at.take_if(|at| at.elapsed() > PARALLEL_TIME);
                match self.delayed_at {
                    Some(_) => new.drain(..).for_each(|call| drop(tokio::spawn(call))),
                    None => self.running.extend(new.drain(..)),
                }
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }
}

/// Calls refer to their executor, which must not keep them.
impl Drop for InlineCalls {
    fn drop(&mut self) {
        let _cancelled = std::mem::take(&mut *self.new.calls.lock());
    }
}

/// Completes when the call has ended or moved to a task, with the time of its last step.
struct InlineCall {
    future: Option<BoxFuture<'static, ()>>,
    polls: u32,
}

impl Future for InlineCall {
    type Output = Duration;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Duration> {
        let mut future = self.future.take().expect("a call is not polled after its end");
        let begun = Instant::now();
        let has_ended = future.as_mut().poll(context).is_ready();
        let took = begun.elapsed();
        if has_ended {
            return Poll::Ready(took);
        }
        self.polls += 1;
        if self.polls > POLLS_MAX || took > POLL_TIME_MAX {
            tokio::spawn(future);
            return Poll::Ready(took);
        }
        self.future = Some(future);
        Poll::Pending
    }
}

/// A short call waits at most for its request and for the member.
const POLLS_MAX: u32 = 2;

/// A step that takes longer belongs to a long call.
const POLL_TIME_MAX: Duration = Duration::from_micros(200);

/// How long after such a step each call gets a task.
const PARALLEL_TIME: Duration = Duration::from_millis(100);

/// After this many rounds of new calls, a connection lets the others of its thread run.
const ROUNDS_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use hyper::rt::Executor as _;
    use tokio::sync::oneshot;
    use tokio::task::{try_id, yield_now};

    use super::*;

    /// Returns whether a call that waits `waits` times ends in a task of its own.
    async fn moves(waits: u32) -> bool {
        let executor = InlineExecutor::default();
        let mut task = None;
        let connection = async {
            let (sender, receiver) = oneshot::channel();
            executor.execute(async move {
                for _ in 0..waits {
                    yield_now().await;
                }
                sender.send(try_id()).unwrap();
            });
            task = receiver.await.unwrap();
        };
        InlineCalls::new(&executor).run(pin!(connection)).await;
        task != try_id()
    }

    #[tokio::test]
    async fn only_long_calls_get_a_task() {
        assert!(!moves(0).await);
        assert!(moves(POLLS_MAX + 1).await);
    }
}
