//! A seam as the backend and the runtime of a client, and a client as a seam.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_kv_api::protocol::{self, Command, Query, RestoreResponse};
use quorate_kv_api::{
    AuthChange, AuthInfo, AuthQuery, Caller, Constraint, KeySpan, KvError, Limits, NativeCommand,
    NativeQuery, NativeResponse, Restored, TxnResponse,
};
use quorate_runtime::executor::TaskFuture;
use quorate_types::{Instant, Task};

use super::seam::{Promise, Request, Response, Seam};
use crate::client::base::backend::{
    Backend, ResponsePromise, Runtime, TaskHandle, TaskKind, Unique, WatchPermit,
};
use crate::client::base::known::Known;
use crate::client::base::pending::Pending;
use crate::client::base::status::{Consensus, Status};
use crate::client::{Client, IN_KIND};

impl Client {
    /// The former name of [`Self::v2`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `v2`")]
    #[must_use]
    pub fn tree(&self) -> crate::v2::V2Store {
        self.v2()
    }

    /// Creates a handle to the member behind `seam`, with a request timeout.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `Node::client`")]
    pub fn new(seam: Arc<dyn Seam>, timeout: Duration) -> Self {
        let adapter = Arc::new(SeamBackend(seam));
        Self::over(adapter.clone(), adapter, timeout)
    }

    /// Returns the seam of this handle, to create another handle or to wrap it.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use the methods of `Client`")]
    pub fn seam(&self) -> Arc<dyn Seam> {
        Arc::new(ClientSeam(self.clone()))
    }
}

#[derive(Clone)]
struct SeamBackend(Arc<dyn Seam>);

impl Backend for SeamBackend {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<protocol::Response> {
        let is_restore = matches!(command, Command::Restore(_) | Command::GuardedRestore(_));
        let pending = match NativeCommand::try_from(command) {
            Ok(native) => self.0.submit_native(&native, timeout),
            Err(Command::Auth(change)) => self.0.change_auth(&change, timeout),
            Err(command) => match quorate_kv_api::Command::from(command) {
                // A seam has no form for the commands of later versions.
                later if later.kind.is_none() => Pending::ready(Err(KvError::NotKnownToAll.into())),
                command => self.0.submit(Request::Write(command), timeout),
            },
        };
        pending.then(move |response| {
            if !is_restore {
                return Ok(response.into_present());
            }
            let txn: TxnResponse = response.into_command().expect(IN_KIND);
            let restored = Restored::from_response(&txn).expect(IN_KIND);
            Ok(RestoreResponse { header: txn.header, restored }.into())
        })
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<protocol::Response> {
        match Request::try_from(query) {
            Ok(request) => self.0.submit(request, timeout).then(|it| Ok(it.into_present())),
            Err(Query::Auth(query)) => {
                self.0.query_auth(&query).then(|it| Ok(protocol::Response::Auth(it)))
            }
            Err(Query::View(query)) => self.0.query_native(&query.into()).then(|it| Ok(it.into())),
            Err(Query::HealthReport) => {
                self.0.request_health_report();
                Pending::ready(Ok(protocol::Response::Done))
            }
            Err(Query::Known(query)) => match Request::try_from(*query) {
                Ok(request) => self.0.submit_known(request, timeout).then(|known| {
                    let response = known.value.into_present();
                    Ok(if known.is_current {
                        response
                    } else {
                        protocol::Response::Unconfirmed(Box::new(response))
                    })
                }),
                Err(query) => self.query(query, timeout),
            },
            Err(_) => Pending::ready(Err(KvError::NotKnownToAll.into())),
        }
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        span.map_or_else(|| self.0.begin_watch(), |span| self.0.begin_watch_of(span))
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        let Some((seen, timeout)) = seen else { return self.0.status() };
        let client = Client::new(self.0.clone(), timeout);
        let changed = self.0.on_cluster_change(seen, timeout);
        let changed = changed.unwrap_or_else(|| client.after(STATUS_POLL_INTERVAL));
        Pending::steps(client.runtime(), async move {
            changed.await?;
            client.status().await
        })
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        Arc::new(Self(self.0.narrowed(constraint).expect("a seam must implement `narrowed`")))
    }

    fn caller(&self) -> &Caller {
        self.0.caller()
    }

    fn limits(&self) -> &Limits {
        self.0.limits()
    }

    fn cluster_version(&self) -> u32 {
        self.0.cluster_version()
    }
}

impl Runtime for SeamBackend {
    fn now(&self) -> Instant {
        self.0.now()
    }

    fn sleep(&self, duration: Duration) {
        self.0.sleep(duration);
    }

    fn spawn(&self, kind: TaskKind, mut future: TaskFuture) -> TaskHandle {
        let task = Box::new(StepFn(move |now| {
            let polled = future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            polled.is_pending().then(|| now + TASK_POLL_INTERVAL)
        }));
        match kind {
            TaskKind::Own => self.0.spawn(task),
            TaskKind::Foreign => self.0.spawn_foreign(task),
        }
    }

    fn timer(self: Arc<Self>, at: Instant) -> Pending<()> {
        let (promise, pending) = self.promise();
        let mut promise = Some(promise);
        let task = self.0.spawn(Box::new(StepFn(move |now| {
            if let Some(promise) = promise.take_if(|_| now >= at) {
                promise(Ok(protocol::Response::Done));
            }
            promise.is_some().then_some(at)
        })));
        pending.then(move |_| {
            drop(task);
            Ok(())
        })
    }

    fn wait(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        self.0.block_on(until, poll)
    }

    fn wake(&self, waker: Waker) {
        let _panicked = catch_unwind(AssertUnwindSafe(|| waker.wake()));
    }

    fn promise(&self) -> (ResponsePromise, Pending<protocol::Response>) {
        let (promise, pending) = self.0.promise();
        let promise: ResponsePromise =
            Box::new(|result| promise.keep(result.map(Response::from_present)));
        (promise, pending.then(|response| Ok(response.into_present())))
    }

    fn unique(&self) -> Unique {
        self.0.unique()
    }
}

struct StepFn<F>(F);

impl<F: FnMut(Instant) -> Option<Instant> + Send> Task for StepFn<F> {
    fn step(&mut self, now: Instant) -> Option<Instant> {
        self.0(now)
    }
}

struct ClientSeam(Client);

impl ClientSeam {
    fn spawn_steps(&self, kind: TaskKind, mut task: Box<dyn Task>) -> TaskHandle {
        let runtime = self.0.runtime();
        let steps = async move {
            while let Some(next) = task.step(runtime.now())
                && runtime.clone().timer(next).await.is_ok()
            {}
        };
        self.0.runtime().spawn(kind, Box::pin(steps))
    }

    fn write(&self, command: Command, timeout: Duration) -> Pending<Response> {
        self.0.backend().submit(command, timeout).then(|it| Ok(Response::from_present(it)))
    }
}

impl Seam for ClientSeam {
    fn submit(&self, request: Request, timeout: Duration) -> Pending<Response> {
        match Query::try_from(request).map_err(Command::try_from) {
            Ok(query) => {
                self.0.backend().query(query, timeout).then(|it| Ok(Response::from_present(it)))
            }
            Err(Ok(command)) => self.write(command, timeout),
            Err(Err(refused)) => Pending::ready(Err(refused.into())),
        }
    }

    fn submit_known(&self, request: Request, timeout: Duration) -> Pending<Known<Response>> {
        let Ok(query) = Query::try_from(request.clone()) else {
            return self.submit(request, timeout).then(|response| Ok(Known::current(response)));
        };
        self.0.backend().query(Query::Known(Box::new(query)), timeout).then(|response| {
            let (response, is_current) = response.into_known();
            Ok(Known { value: Response::from_present(response), is_current })
        })
    }

    fn caller(&self) -> &Caller {
        self.0.backend().caller()
    }

    fn narrowed(&self, constraint: Constraint) -> Option<Arc<dyn Seam>> {
        Some(self.0.narrowed(constraint).seam())
    }

    fn change_auth(&self, change: &AuthChange, timeout: Duration) -> Pending<Response> {
        self.write(change.clone().into(), timeout)
    }

    fn query_auth(&self, query: &AuthQuery) -> Pending<AuthInfo> {
        self.0.query(Query::Auth(query.clone()), |response| match response {
            protocol::Response::Auth(info) => Some(info),
            _ => None,
        })
    }

    fn submit_native(&self, command: &NativeCommand, timeout: Duration) -> Pending<Response> {
        let command = Command::from(command.clone());
        match command.validate(self.limits()) {
            Ok(()) => self.write(command, timeout),
            Err(refused) => Pending::ready(Err(refused.into())),
        }
    }

    fn query_native(&self, query: &NativeQuery) -> Pending<NativeResponse> {
        self.0.query(Query::View(query.clone().into()), |response| response.try_into().ok())
    }

    fn begin_watch_of(&self, span: &KeySpan) -> Result<WatchPermit, KvError> {
        self.0.backend().watch(Some(span))
    }

    fn begin_watch(&self) -> Result<WatchPermit, KvError> {
        self.0.backend().watch(None)
    }

    fn cluster_version(&self) -> u32 {
        self.0.backend().cluster_version()
    }

    fn limits(&self) -> &Limits {
        self.0.backend().limits()
    }

    fn status(&self) -> Pending<Status> {
        self.0.status()
    }

    fn request_health_report(&self) {
        drop(self.0.query(Query::HealthReport, Some));
    }

    fn on_cluster_change(&self, seen: &Consensus, timeout: Duration) -> Option<Pending<()>> {
        Some(self.0.backend().status(Some((seen, timeout))).then(|_| Ok(())))
    }

    fn now(&self) -> Instant {
        self.0.now()
    }

    fn sleep(&self, duration: Duration) {
        self.0.sleep(duration);
    }

    fn spawn(&self, task: Box<dyn Task>) -> TaskHandle {
        self.spawn_steps(TaskKind::Own, task)
    }

    fn spawn_foreign(&self, task: Box<dyn Task>) -> TaskHandle {
        self.spawn_steps(TaskKind::Foreign, task)
    }

    fn block_on(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        self.0.runtime().wait(until, poll)
    }

    fn unique(&self) -> Unique {
        self.0.runtime().unique()
    }

    fn promise(&self) -> (Promise, Pending<Response>) {
        let (promise, pending) = self.0.runtime().promise();
        let promise = Promise::new(|result| promise(result.map(Response::into_present)));
        (promise, pending.then(|response| Ok(Response::from_present(response))))
    }
}

/// How often the status of a seam that does not notify is read.
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A task of a seam gets no waker.
const TASK_POLL_INTERVAL: Duration = Duration::from_millis(10);
