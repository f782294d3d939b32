//! The time, the tasks and the promises of a remote client.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_kv_api::protocol::Response;
use quorate_runtime::executor::{Executor, TaskFuture};
use quorate_runtime::threads::{self, Parker, draw_number};
use quorate_runtime::wakers::direct;
use quorate_types::Instant;
use quorate_types::errors::StopCause;

use super::wakers::{WakerQueue, assert_may_block};
use crate::client::backend::{ResponsePromise, Runtime, TaskHandle, TaskKind, Unique};
use crate::client::error::Error;
use crate::client::pending::Pending;

pub(super) struct ThreadRuntime {
    start: std::time::Instant,
    /// The tasks that the event loop runs.
    pub(super) own: Arc<Executor>,
    foreign: OnceLock<Arc<Executor>>,
    pub(super) wakers: Arc<WakerQueue>,
    /// The random part of all unique names.
    name: Unique,
    uniques: AtomicU64,
}

impl ThreadRuntime {
    pub(super) fn new(event_loop: Waker) -> Self {
        let wakers = Arc::<WakerQueue>::default();
        let queue = wakers.clone();
        let own = Executor::new(move |waker| queue.push(waker));
        own.set_host(event_loop);
        Self {
            start: std::time::Instant::now(),
            own,
            foreign: OnceLock::new(),
            wakers,
            name: Unique { member: draw_number(), life: draw_number(), number: 0 },
            uniques: AtomicU64::new(0),
        }
    }

    /// Creates one without an event loop.
    pub(super) fn on_own_thread() -> io::Result<Arc<Self>> {
        let runtime = Self::new(Waker::noop().clone());
        run_on_thread("quorate-timers", runtime.own.clone(), runtime.start)?;
        Ok(Arc::new(runtime))
    }

    /// Drops all tasks, and ends the threads.
    pub(super) fn stop(&self) {
        self.own.stop();
        self.foreign.get_or_init(|| self.own.clone()).stop();
        self.wakers.stop();
    }

    /// Starts the thread for foreign tasks. Without it, the event loop runs them.
    fn start_foreign(&self) -> Arc<Executor> {
        let queue = Executor::new(Waker::wake);
        let started = run_on_thread("quorate-foreign", queue.clone(), self.start);
        if started.is_ok() { queue } else { self.own.clone() }
    }
}

/// Starts a thread that runs `tasks` until they are stopped.
fn run_on_thread(name: &str, tasks: Arc<Executor>, start: std::time::Instant) -> io::Result<()> {
    let body = move || {
        let parker = Parker::new();
        tasks.set_host(parker.clone().into());
        while let Some(next) = tasks.run_due(since(start)) {
            parker.park(next.saturating_since(since(start)));
        }
    };
    threads::spawn(name, body).map(drop)
}

impl Runtime for ThreadRuntime {
    fn now(&self) -> Instant {
        since(self.start)
    }

    fn sleep(&self, duration: Duration) {
        threads::sleep(duration);
    }

    fn spawn(&self, kind: TaskKind, task: TaskFuture) -> TaskHandle {
        let queue = match kind {
            TaskKind::Own => &self.own,
            TaskKind::Foreign => self.foreign.get_or_init(|| self.start_foreign()),
        };
        TaskHandle::spawn(queue, task)
    }

    fn timer(self: Arc<Self>, at: Instant) -> Pending<()> {
        let sleep = self.own.sleep_until(at);
        Pending::steps(self, async {
            sleep.await.then_some(()).ok_or(Error::Stopped(StopCause::Closed))
        })
    }

    fn wait(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        let parker = Parker::new();
        let unparker = Waker::from(parker.clone());
        let waker = direct(Box::new(move || unparker.wake_by_ref()));
        while poll(&mut Context::from_waker(&waker)).is_pending() {
            let left = until.unwrap_or(Instant::MAX).saturating_since(self.now());
            if left.is_zero() {
                return false;
            }
            assert_may_block();
            parker.park(left);
        }
        true
    }

    fn wake(&self, waker: Waker) {
        self.wakers.push(waker);
    }

    fn promise(&self) -> (ResponsePromise, Pending<Response>) {
        super::promise::promise(self.wakers.clone())
    }

    fn unique(&self) -> Unique {
        Unique { number: self.uniques.fetch_add(1, Ordering::Relaxed), ..self.name }
    }
}

fn since(start: std::time::Instant) -> Instant {
    Instant::from_nanos(0) + start.elapsed()
}
