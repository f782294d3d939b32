//! The backend and the runtime of clients that follow the clock of a test.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_kv_api::{Caller, Command, Constraint, KeySpan, KvError, Limits, Query, Response};
use quorate_raft_node::driver::{Deadline, block_on};
use quorate_runtime::activity::{Activity, FutureKind, Tracker, poll_tracked};
use quorate_runtime::executor::TaskFuture;
use quorate_types::Instant;

use super::TestTime;
use crate::client::Client;
use crate::client::base::backend::{
    Backend, ResponsePromise, Runtime, TaskHandle, TaskKind, Unique, WatchPermit,
};
use crate::client::base::pending::{Pending, Wait};
use crate::client::base::status::{Consensus, Status};
use crate::error::Error;
use crate::member::Member;
use crate::member::requests::MemberBackend;

/// Returns the client that a node gives to the application.
pub(crate) fn client_of(member: &Arc<Member>, timeout: Duration) -> Client {
    let Some(time) = &member.test_time else { return MemberBackend::client(member, timeout) };
    let real = Arc::new(MemberBackend::of(member, &Caller::default()));
    let backend = TrackedBackend { real: real.clone(), activity: time.activity.clone() };
    let runtime = TestRuntime { real, member: member.clone(), time: time.clone() };
    Client::over(Arc::new(backend), Arc::new(runtime), timeout)
}

/// Reports the requests of a client to the activity.
struct TrackedBackend {
    real: Arc<dyn Backend>,
    activity: Arc<Activity>,
}

impl Backend for TrackedBackend {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response> {
        tracked(self.activity.track(FutureKind::Request), self.real.submit(command, timeout))
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        let tracker = match query {
            // They wait for events, which may need time to pass.
            Query::Watch(_) | Query::V2Wait(_) => self.activity.track(FutureKind::Caller),
            _ => self.activity.track(FutureKind::Request),
        };
        tracked(tracker, self.real.query(query, timeout))
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        self.real.watch(span)
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        self.real.status(seen)
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        Arc::new(Self { real: self.real.narrowed(constraint), activity: self.activity.clone() })
    }

    fn caller(&self) -> &Caller {
        self.real.caller()
    }

    fn limits(&self) -> &Limits {
        self.real.limits()
    }

    fn cluster_version(&self) -> u32 {
        self.real.cluster_version()
    }
}

fn tracked(tracker: Tracker, response: Pending<Response>) -> Pending<Response> {
    Pending::waiting(Box::new(TrackedResponse { tracker, response }))
}

struct TrackedResponse {
    tracker: Tracker,
    response: Pending<Response>,
}

impl TrackedResponse {
    fn wait_until(&mut self, deadline: Deadline) -> Option<Result<Response, Error>> {
        let mut result = None;
        block_on(deadline, &mut |context| self.poll(context).map(|ended| result = Some(ended)));
        result
    }
}

impl Wait<Response> for TrackedResponse {
    fn wait(mut self: Box<Self>) -> Result<Response, Error> {
        self.wait_until(Deadline::NEVER).expect("there is no time limit")
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<Response, Error>> {
        self.wait_until(Deadline::after(timeout))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Response, Error>> {
        self.tracker.poll(context, |context| self.response.poll_result(context))
    }
}

/// Reports the tasks of a client to the activity, and gives it the time of the test.
struct TestRuntime {
    real: Arc<MemberBackend>,
    member: Arc<Member>,
    time: Arc<TestTime>,
}

impl Runtime for TestRuntime {
    fn now(&self) -> Instant {
        self.member.now()
    }

    fn sleep(&self, duration: Duration) {
        let mut sleep = self.time.timers.executor().sleep_until(self.now() + duration);
        let tracker = self.time.activity.track(FutureKind::Caller);
        block_on(Deadline::NEVER, &mut |context| {
            poll_tracked(Pin::new(&mut sleep), Some(&tracker), context).map(drop)
        });
    }

    fn spawn(&self, kind: TaskKind, mut task: TaskFuture) -> TaskHandle {
        let tracker = self.time.activity.track(FutureKind::Task);
        let tracked = poll_fn(move |context| poll_tracked(task.as_mut(), Some(&tracker), context));
        self.real.spawn(kind, Box::pin(tracked))
    }

    fn timer(self: Arc<Self>, at: Instant) -> Pending<()> {
        let sleep = self.time.timers.executor().sleep_until(at);
        Pending::steps(self.clone(), async move {
            if sleep.await { Ok(()) } else { Err(self.member.stopped()) }
        })
    }

    fn wait(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        self.real.wait(until.map(|until| self.member.driver_instant(until)), poll)
    }

    fn wake(&self, waker: Waker) {
        self.real.wake(waker);
    }

    fn promise(&self) -> (ResponsePromise, Pending<Response>) {
        let (promise, response) = self.real.promise();
        (promise, tracked(self.time.activity.track(FutureKind::Caller), response))
    }

    fn unique(&self) -> Unique {
        self.real.unique()
    }

    fn activity(&self) -> Option<&Arc<Activity>> {
        Some(&self.time.activity)
    }
}
