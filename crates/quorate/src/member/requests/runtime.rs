//! The runtime of a member's clients: its clock and its threads.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_kv_api::Response;
use quorate_raft_node::driver::{Deadline, block_on, completion, wake};
use quorate_runtime::executor::TaskFuture;
use quorate_runtime::threads;
use quorate_types::Instant;

use super::MemberBackend;
use crate::client::base::backend::{ResponsePromise, Runtime, TaskHandle, TaskKind, Unique};
use crate::client::base::pending::Pending;
use crate::error::Error;

impl Runtime for MemberBackend {
    fn now(&self) -> Instant {
        self.member.driver.now()
    }

    fn sleep(&self, duration: Duration) {
        threads::sleep(duration);
    }

    fn spawn(&self, kind: TaskKind, task: TaskFuture) -> TaskHandle {
        let timers = match kind {
            TaskKind::Own => &self.member.timers,
            TaskKind::Foreign => self.member.foreign_tasks.timers(&self.member.timers),
        };
        TaskHandle::spawn(timers.executor(), task)
    }

    fn timer(self: Arc<Self>, at: Instant) -> Pending<()> {
        let sleep = self.member.timers.executor().sleep_until(at);
        Pending::steps(self.clone(), async move {
            if sleep.await { Ok(()) } else { Err(self.member.stopped()) }
        })
    }

    fn wait(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        let now = self.now();
        let deadline =
            until.map_or(Deadline::NEVER, |until| Deadline::after(until.saturating_since(now)));
        block_on(deadline, poll)
    }

    fn wake(&self, waker: Waker) {
        wake(waker);
    }

    fn unique(&self) -> Unique {
        Unique {
            member: self.member.member_id.get(),
            boot_id: self.member.boot_id,
            number: self.member.uniques.fetch_add(1, Ordering::Relaxed),
        }
    }

    fn promise(&self) -> (ResponsePromise, Pending<Response>) {
        let (completer, completion) = completion();
        let promise: ResponsePromise = Box::new(move |result| completer.complete(Ok(result)));
        (promise, self.pending(completion, |_, result: Result<Response, Error>| result))
    }
}
