//! The simulated member behind an actor's client.

use std::future::Future as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate::error::KvError;
use quorate::monitoring::Status;
use quorate::seam::{
    Promise, Request, Response, Seam, Task, TaskHandle, Unique, Wait, WatchPermit,
};
use quorate::settings::Limits;
use quorate::simulation::Rates;
use quorate::{Error, Pending};
use quorate_kv_api::{
    AuthChange, AuthInfo, AuthQuery, Caller, Command, Constraint, KeySpan, NativeCommand,
};
use quorate_mvcc::{NativeQuery, NativeResponse};
use quorate_raft_node::driver::{Abandoned, Completion, StopCause, completion};
use quorate_types::Instant;

use super::stage::{Ask, Asked, Stage, current};

/// One incarnation of a member.
#[derive(Clone)]
pub(crate) struct SimulatedMember {
    stage: Arc<Stage>,
    place: usize,
    life: u64,
    limits: Limits,
    caller: Caller,
}

impl SimulatedMember {
    pub(crate) fn new(stage: Arc<Stage>, place: usize, life: u64) -> Self {
        Self { stage, place, life, limits: Limits::default(), caller: Caller::default() }
    }

    fn call(&self, request: Asked, timeout: Duration) -> Pending<Response> {
        let (completer, completion) = completion();
        let Self { place, life, caller, .. } = self.clone();
        self.stage.ask(Ask::Request { place, life, caller, request, timeout, completer });
        Pending::waiting(Box::new(Turns(completion)))
    }
}

impl Seam for SimulatedMember {
    fn submit(&self, request: Request, timeout: Duration) -> Pending<Response> {
        if let Request::Write(Command { kind: Some(command), .. }) = &request
            && let Some((prefixes, admission)) = self.stage.admission(self.place, self.life)
            && let Err(refused) =
                admission.admit_write(&Rates::of_command(&prefixes, command), self.now())
        {
            return Pending::ready(Err(refused.into()));
        }
        self.call(Asked::Request(request), timeout)
    }

    fn caller(&self) -> &Caller {
        &self.caller
    }

    fn narrowed(&self, constraint: Constraint) -> Option<Arc<dyn Seam>> {
        Some(Arc::new(Self { caller: self.caller.narrowed(constraint), ..self.clone() }))
    }

    fn change_auth(&self, change: &AuthChange, timeout: Duration) -> Pending<Response> {
        self.call(Asked::Auth(change.clone()), timeout)
    }

    fn query_auth(&self, query: &AuthQuery) -> Pending<AuthInfo> {
        let (completer, completion) = completion();
        let Self { place, life, caller, .. } = self.clone();
        self.stage.ask(Ask::Users { place, life, caller, query: query.clone(), completer });
        Pending::waiting(Box::new(Turns(completion)))
    }

    fn submit_native(&self, command: &NativeCommand, timeout: Duration) -> Pending<Response> {
        match command.validate() {
            Ok(()) => self.call(Asked::Native(command.clone()), timeout),
            Err(refused) => Pending::ready(Err(refused.into())),
        }
    }

    fn query_native(&self, query: &NativeQuery) -> Pending<NativeResponse> {
        let (completer, completion) = completion();
        let Self { place, life, caller, .. } = self.clone();
        self.stage.ask(Ask::Query { place, life, caller, query: query.clone(), completer });
        Pending::waiting(Box::new(Turns(completion)))
    }

    fn begin_watch_of(&self, span: &KeySpan) -> Result<WatchPermit, KvError> {
        match self.stage.admission(self.place, self.life) {
            Some((prefixes, admission)) => admission.admit_watch(&prefixes, span),
            None => self.begin_watch(),
        }
    }

    fn begin_watch(&self) -> Result<WatchPermit, KvError> {
        // Actors have few watches, so there is no limit.
        Ok(WatchPermit::new(()))
    }

    fn limits(&self) -> &Limits {
        &self.limits
    }

    fn status(&self) -> Pending<Status> {
        let (completer, completion) = completion();
        self.stage.ask(Ask::Status { place: self.place, life: self.life, completer });
        Pending::waiting(Box::new(Turns(completion)))
    }

    fn request_health_report(&self) {
        self.stage.ask(Ask::HealthReport { place: self.place, life: self.life });
    }

    fn now(&self) -> Instant {
        self.stage.seen(|seen| seen.now)
    }

    fn sleep(&self, duration: Duration) {
        let (stage, actor) = current();
        stage.sleep(actor, duration);
    }

    fn spawn(&self, task: Box<dyn Task>) -> TaskHandle {
        let stage = self.stage.clone();
        let number = self.stage.leave_task(self.place, self.life, task);
        TaskHandle::new(move || stage.ask(Ask::Withdrawal { number }))
    }

    fn block_on(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        let (stage, actor) = current();
        stage.block_on(actor, until, poll).is_some()
    }

    fn unique(&self) -> Unique {
        Unique { member: self.place as u64 + 1, life: self.life, number: self.stage.count() }
    }

    fn promise(&self) -> (Promise, Pending<Response>) {
        let (completer, completion) = completion();
        let promise = Promise::new(move |result| completer.complete(result));
        (promise, Pending::waiting(Box::new(Turns(completion))))
    }
}

/// A future that yields the turn while it waits.
struct Turns<T>(Completion<Result<T, Error>>);

impl<T: Send> Turns<T> {
    fn wait_until(&mut self, until: Option<Instant>) -> Option<Result<T, Error>> {
        let (stage, actor) = current();
        stage.block_on(actor, until, |context| self.poll(context))
    }
}

impl<T: Send> Wait<T> for Turns<T> {
    fn wait(mut self: Box<Self>) -> Result<T, Error> {
        self.wait_until(None).expect("there is no time limit")
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        let (stage, _) = current();
        self.wait_until(Some(stage.seen(|seen| seen.now) + timeout))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Error>> {
        Pin::new(&mut self.0)
            .poll(context)
            .map(|answer| answer.unwrap_or_else(|Abandoned| Err(Error::Stopped(StopCause::Closed))))
    }
}
