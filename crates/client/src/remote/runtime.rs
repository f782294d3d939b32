//! The time, the tasks and the promises of a remote client.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_kv_api::Response;
use quorate_runtime::clock::{Clock, Deadline};
use quorate_runtime::executor::{Executor, TaskFuture};
use quorate_runtime::foreign_tasks::ForeignTasks;
use quorate_runtime::signal::block_on_guarded;
use quorate_runtime::threads::{self, draw_number};
use quorate_runtime::timers::Timers;
use quorate_types::Instant;
use quorate_types::errors::StopCause;

use super::wakers::{LazyRelay, assert_may_block};
use crate::client::base::backend::{ResponsePromise, Runtime, TaskHandle, TaskKind, Unique};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;

pub(super) struct ThreadRuntime {
    clock: Clock,
    /// The timers, and the tasks that call no application code.
    own: Arc<Timers>,
    foreign: ForeignTasks,
    pub(super) wakers: Arc<LazyRelay>,
    /// The random part of all unique names.
    name: Unique,
    uniques: AtomicU64,
}

impl ThreadRuntime {
    /// Creates a runtime whose [executor](Self::executor) is run by an event loop.
    pub(super) fn on_event_loop(event_loop: Waker) -> Self {
        let runtime = Self::new();
        runtime.executor().set_host(event_loop);
        runtime
    }

    /// Creates a runtime, and starts a thread that runs its executor.
    pub(super) fn on_own_thread() -> io::Result<Arc<Self>> {
        let runtime = Self::new();
        let timers = runtime.own.clone();
        threads::spawn("quorate-timers", move || timers.run())?;
        Ok(Arc::new(runtime))
    }

    fn new() -> Self {
        let clock = Clock::start();
        let wakers = Arc::<LazyRelay>::default();
        let relay = wakers.clone();
        Self {
            clock,
            own: Arc::new(Timers::waking_with(clock, move |waker| relay.wake(waker))),
            foreign: ForeignTasks::of_remote_client(),
            wakers,
            name: Unique { member: draw_number(), boot_id: draw_number(), number: 0 },
            uniques: AtomicU64::new(0),
        }
    }

    /// Returns the executor of the timers and of the client's own tasks.
    pub(super) fn executor(&self) -> &Arc<Executor> {
        self.own.executor()
    }

    /// Drops all tasks, and ends the threads.
    pub(super) fn stop(&self) {
        self.foreign.stop(&self.own);
        self.wakers.stop();
    }
}

impl Runtime for ThreadRuntime {
    fn now(&self) -> Instant {
        self.clock.now()
    }

    fn sleep(&self, duration: Duration) {
        threads::sleep(duration);
    }

    fn spawn(&self, kind: TaskKind, task: TaskFuture) -> TaskHandle {
        let timers = match kind {
            TaskKind::Own => &self.own,
            TaskKind::Foreign => self.foreign.timers(&self.own),
        };
        TaskHandle::spawn(timers.executor(), task)
    }

    fn timer(self: Arc<Self>, at: Instant) -> Pending<()> {
        let sleep = self.executor().sleep_until(at);
        Pending::steps(self, async {
            if sleep.await { Ok(()) } else { Err(Error::Stopped(StopCause::Closed)) }
        })
    }

    fn wait(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        let deadline = until.map_or(Deadline::NEVER, |until| self.clock.deadline(until));
        block_on_guarded(deadline, assert_may_block, poll)
    }

    fn wake(&self, waker: Waker) {
        self.wakers.wake(waker);
    }

    fn promise(&self) -> (ResponsePromise, Pending<Response>) {
        super::promise::promise(self.wakers.clone())
    }

    fn unique(&self) -> Unique {
        Unique { number: self.uniques.fetch_add(1, Ordering::Relaxed), ..self.name }
    }
}
