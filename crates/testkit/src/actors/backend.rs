//! The simulated member behind an actor's client.

use std::future::Future as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate::backend::{
    Backend, ResponsePromise, Runtime, TaskHandle, TaskKind, Unique, Wait, WatchPermit,
};
use quorate::error::KvError;
use quorate::monitoring::{Consensus, Status};
use quorate::settings::Limits;
use quorate::simulation::Rates;
use quorate::simulation::remote::TaggedWrites;
use quorate::{Client, Error, Pending};
use quorate_kv_api::receipts::WriteTag;
use quorate_kv_api::{COMMANDS_VERSION, Caller, Command, Constraint, KeySpan, Query, Response};
use quorate_mvcc::Members;
use quorate_raft_node::driver::{Abandoned, Completer, Completion, StopCause, completion, wake};
use quorate_runtime::executor::TaskFuture;
use quorate_types::Instant;

use super::stage::{ActorHub, ActorOp, CallKind, current};

/// One incarnation of a member. It also serves as the runtime of remote clients.
#[derive(Clone)]
pub(crate) struct SimulatedMember {
    stage: Arc<ActorHub>,
    slot: usize,
    incarnation: u64,
    limits: Limits,
    caller: Caller,
}

impl SimulatedMember {
    pub(crate) fn new(stage: Arc<ActorHub>, slot: usize, incarnation: u64) -> Self {
        Self { stage, slot, incarnation, limits: Limits::default(), caller: Caller::default() }
    }

    /// Asks the simulator, and returns the wait for its response.
    fn ask<T: Send + 'static>(
        &self,
        ask: impl FnOnce(Completer<Result<T, Error>>) -> ActorOp,
    ) -> Pending<T> {
        let (completer, completion) = completion();
        self.stage.ask(ask(completer));
        Pending::waiting(Box::new(YieldingFuture(completion)))
    }

    fn call(
        &self,
        request: CallKind,
        tag: Option<WriteTag>,
        timeout: Duration,
    ) -> Pending<Response> {
        let Self { slot, incarnation, caller, .. } = self.clone();
        self.ask(|completer| ActorOp::Request {
            slot,
            incarnation,
            caller,
            request,
            tag,
            timeout,
            completer,
        })
    }
}

impl TaggedWrites for SimulatedMember {
    fn members(&self) -> Option<Arc<Members>> {
        self.stage.members(self.slot)
    }

    fn submit(
        &self,
        caller: &Caller,
        command: Command,
        tag: Option<WriteTag>,
        timeout: Duration,
    ) -> Pending<Response> {
        let member = Self { caller: caller.clone(), ..self.clone() };
        let Some((prefixes, admission)) = self.stage.admission(self.slot, self.incarnation) else {
            return member.call(CallKind::Command(command), tag, timeout);
        };
        if let Err(refused) = admission.admit_write(&Rates::of(&prefixes, &command), self.now()) {
            return Pending::ready(Err(refused.into()));
        }
        member.call(CallKind::Command(command.clone()), tag, timeout).observed_by(move |response| {
            if let Response::Command(result) = response {
                admission.refund(&Rates::of_repeated(&prefixes, &command, Ok(result)));
            }
        })
    }
}

impl Backend for SimulatedMember {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response> {
        TaggedWrites::submit(self, &self.caller, command, None, timeout)
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        let Self { slot, incarnation, caller, .. } = self.clone();
        match query {
            Query::Known(query) => self.query(*query, timeout),
            Query::Auth(query) => {
                self.ask(|completer| ActorOp::Users { slot, incarnation, caller, query, completer })
            }
            Query::View(query) => {
                self.ask(|completer| ActorOp::Query { slot, incarnation, caller, query, completer })
            }
            Query::TimeOfDay => {
                let time = std::time::UNIX_EPOCH + (self.now() - Instant::ZERO);
                Pending::ready(Ok(Response::TimeOfDay(time)))
            }
            Query::HealthReport => {
                self.stage.ask(ActorOp::HealthReport { slot, incarnation });
                Pending::ready(Ok(Response::Done))
            }
            query => self.call(CallKind::Query(query), None, timeout),
        }
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        match span.zip(self.stage.admission(self.slot, self.incarnation)) {
            Some((span, (prefixes, admission))) => admission.admit_watch(&prefixes, span),
            // Actors have few watches, so a member has no limit.
            None => Ok(WatchPermit::new(())),
        }
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        let Self { slot, incarnation, .. } = *self;
        let Some((_, timeout)) = seen else {
            return self.ask(|completer| ActorOp::Status { slot, incarnation, completer });
        };
        let client = Client::over(Arc::new(self.clone()), Arc::new(self.clone()), timeout);
        let pause = client.after(STATUS_POLL_INTERVAL);
        Pending::steps(client.runtime(), async move {
            pause.await?;
            client.status().await
        })
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        Arc::new(Self { caller: self.caller.narrowed(constraint), ..self.clone() })
    }

    fn caller(&self) -> &Caller {
        &self.caller
    }

    fn limits(&self) -> &Limits {
        &self.limits
    }

    fn cluster_version(&self) -> u32 {
        COMMANDS_VERSION
    }
}

impl Runtime for SimulatedMember {
    fn now(&self) -> Instant {
        self.stage.seen(|seen| seen.now)
    }

    fn sleep(&self, duration: Duration) {
        let (stage, actor) = current();
        stage.sleep(actor, duration);
    }

    fn spawn(&self, _kind: TaskKind, task: TaskFuture) -> TaskHandle {
        let stage = self.stage.clone();
        let number = self.stage.leave_task(self.slot, self.incarnation, task);
        TaskHandle::new(move || stage.ask(ActorOp::Withdrawal { number }))
    }

    fn timer(self: Arc<Self>, at: Instant) -> Pending<()> {
        let sleep = self.stage.executors.of((self.slot, self.incarnation)).sleep_until(at);
        Pending::steps(self, async {
            sleep.await.then_some(()).ok_or(Error::Stopped(StopCause::Closed))
        })
    }

    fn wait(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        let (stage, actor) = current();
        stage.block_on(actor, until, poll).is_some()
    }

    fn wake(&self, waker: Waker) {
        wake(waker);
    }

    fn unique(&self) -> Unique {
        Unique {
            member: self.slot as u64 + 1,
            boot_id: self.incarnation,
            number: self.stage.count(),
        }
    }

    fn promise(&self) -> (ResponsePromise, Pending<Response>) {
        let (completer, completion) = completion();
        let promise: ResponsePromise = Box::new(move |result| completer.complete(result));
        let promise = super::remote::observed(&self.stage, promise);
        (promise, Pending::waiting(Box::new(YieldingFuture(completion))))
    }
}

/// A future that yields the turn while it waits.
struct YieldingFuture<T>(Completion<Result<T, Error>>);

impl<T: Send> YieldingFuture<T> {
    fn wait_until(&mut self, until: Option<Instant>) -> Option<Result<T, Error>> {
        let (stage, actor) = current();
        stage.block_on(actor, until, |context| self.poll(context))
    }
}

impl<T: Send> Wait<T> for YieldingFuture<T> {
    fn wait(mut self: Box<Self>) -> Result<T, Error> {
        self.wait_until(None).expect("there is no time limit")
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        let (stage, _) = current();
        self.wait_until(Some(stage.seen(|seen| seen.now) + timeout))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Error>> {
        Pin::new(&mut self.0).poll(context).map(|response| {
            response.unwrap_or_else(|Abandoned| Err(Error::Stopped(StopCause::Closed)))
        })
    }
}

/// A simulated member does not notify of changes, so its status is read this often.
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(5);
