//! The calls that processes make to the store. Faults aim at them, and reports show them.

use std::sync::Arc;
use std::time::Duration;

use quorate::backend::{Backend, Runtime, WatchPermit};
use quorate::monitoring::{Consensus, Status};
use quorate::simulation::machine::{ClientObserver, RecipeIncident};
use quorate::{Error, Pending};
use quorate_kv_api::{
    Caller, Command, CommandResponse, Constraint, KeySpan, KvError, Limits, Query, Response,
    WatchQuery,
};

use super::aim::{self, AimedCall, CallMoment};
use super::executor::{self, ProcessId, current, now};
use super::journal::{self, JOURNAL};
use super::mishaps::{self, MishapKind};
use super::rights::{self, GrantedLease};
use super::store_events::CallOrigin;
use super::summary::Occurrence;
use super::system::guests;
use super::{machines, store_events, threads};
use crate::sim::{millis, secs};
use crate::timeline::calls::{describe_command, describe_range, describe_txn};

pub(super) struct CallObserver;

tokio::task_local! {
    /// In a task of a gateway, the machine whose call it serves.
    pub(super) static CALLER: Option<usize>;
}

#[derive(Clone)]
struct ObservedBackend {
    backend: Arc<dyn Backend>,
    runtime: Arc<dyn Runtime>,
    process: ProcessId,
}

impl ClientObserver for CallObserver {
    fn wrap(&self, backend: Arc<dyn Backend>, runtime: Arc<dyn Runtime>) -> Arc<dyn Backend> {
        // A replica has remote clients behind its own, whose calls must not count twice.
        let process = current();
        let is_inner = || !is_service_running() && machines::replica(process.machine).is_some();
        match machines::is_running(process) && !is_inner() {
            true => Arc::new(ObservedBackend { backend, runtime, process }),
            false => backend,
        }
    }

    fn note(&self, incident: RecipeIncident) {
        match incident {
            _ if !machines::is_running(current()) => {}
            RecipeIncident::Claim(timeout, flag) => rights::note_claim(current(), timeout, flag),
            RecipeIncident::LostClaim => Occurrence::LostClaim.note(),
            RecipeIncident::FailedAttempt => Occurrence::FailedHandler.note(),
            RecipeIncident::Conflict => Occurrence::Conflict.note(),
        }
    }
}

impl ObservedBackend {
    fn origin(&self) -> CallOrigin {
        let caller = CALLER.try_with(|caller| *caller).ok().flatten();
        CallOrigin { process: self.process, caller: caller.unwrap_or(self.process.machine) }
    }

    /// Returns the process that holds the leases of the present call. A gateway calls for others.
    fn holder(&self) -> ProcessId {
        let caller = CALLER.try_with(|caller| *caller).ok().flatten();
        caller.and_then(machines::process).unwrap_or(self.process)
    }

    /// Notes the start and the end of a watch.
    fn observe_watch(&self, query: WatchQuery, timeout: Duration) -> Pending<Response> {
        let origin = self.origin();
        store_events::continue_watch(origin, &query);
        let sent = self.backend.query(Query::Watch(query.clone()), timeout);
        Pending::steps(self.runtime.clone(), async move {
            let result = sent.await;
            if machines::is_running(origin.process) {
                store_events::advance_watch(origin, &query, &result);
            }
            result
        })
    }

    /// Lets a stall come before a write of the service. Returns for how long it lasts.
    fn stall_before(&self, text: &str, event: Option<usize>) -> Duration {
        let process = self.process;
        let moment = CallMoment::Request;
        let call = AimedCall { process, moment, text, variant: 0, is_of_service: true };
        if machines::is_running(process)
            && is_service_running()
            && let Some(lasting) = aim::spring_trap(&call)
        {
            let shown = store_events::request_of(event);
            journal::note_interruption(process.machine, moment, shown.as_deref().unwrap_or(text));
            return lasting;
        }
        Duration::ZERO
    }

    /// Lets faults hit a call. `event` is its position among the events of the store.
    fn observe(
        &self,
        text: String,
        event: Option<usize>,
        is_write: bool,
        send: impl FnOnce() -> Pending<Response>,
    ) -> Pending<Response> {
        let Self { runtime, process, .. } = self.clone();
        if !machines::is_running(process) {
            return send();
        }
        let machine = process.machine;
        let strikes = |kind| {
            machines::is_victim(machine) && mishaps::strikes(kind, machine, machine).is_some()
        };
        let is_lost = strikes(MishapKind::LostResult);
        let delay =
            (is_lost || strikes(MishapKind::LateResult)).then(|| mishaps::draw_delay(DELAY_MAX));
        let error = if is_write { Error::OutcomeUnknown } else { Error::TimedOut };
        let is_sent = !is_lost || executor::with_process(process, |it| it.random.chance(700_000));
        let sent = if is_sent { send() } else { Pending::ready(Err(error.clone())) };
        let is_of_service = is_service_running();
        let holder = self.holder();
        let begun = now();
        Pending::steps(runtime.clone(), async move {
            let mut awaited = AwaitedCall { process, event };
            let result = sent.await;
            if !machines::is_running(process) {
                return result;
            }
            let shown = store_events::request_of(event);
            store_events::end_call(event, &result, is_lost && is_sent);
            count_call(if is_lost { Err(&error) } else { result.as_ref() });
            if let Ok(Response::Command(CommandResponse::LeaseGrant(lease))) = &result {
                let granted =
                    GrantedLease { id: lease.id, holder: holder.machine, member: machine };
                rights::note_grant(granted);
            }
            note_result(holder, &result, is_lost && is_write);
            // Any wait lets the fault come first.
            let moment = CallMoment::Result;
            let call = AimedCall { process, moment, text: &text, variant: 0, is_of_service };
            let is_caught = result.is_ok() && aim::spring_trap(&call).is_some();
            if is_caught {
                journal::note_interruption(machine, moment, &shown.unwrap_or(text));
            }
            let left = delay.map(|delay| delay.saturating_sub(now() - begun));
            if let Some(time) = is_caught.then_some(millis(1)).max(left) {
                let _stopped = runtime.clone().timer(runtime.now() + time).await;
            }
            awaited.event = None;
            if is_lost { Err(error) } else { result }
        })
    }
}

/// Shows in the event of a call if its caller has dropped it before the result.
struct AwaitedCall {
    process: ProcessId,
    event: Option<usize>,
}

impl Drop for AwaitedCall {
    fn drop(&mut self) {
        if self.event.is_some() && machines::is_running(self.process) {
            store_events::abandon_call(self.event);
        }
    }
}

/// Leaves the conditions of a transaction and the bookkeeping of indexes out.
fn abridge(text: String) -> String {
    let Some((_, effects)) = text.split_once(" then ").filter(|it| it.0.contains("txn if")) else {
        return text;
    };
    let own = Vec::from_iter(effects.split(", ").filter(|it| !it.contains("%index/")));
    format!("txn if… {}", if own.is_empty() { effects.to_owned() } else { own.join(", ") })
}

fn count_call(result: Result<&Response, &Error>) {
    JOURNAL.with_borrow_mut(|journal| {
        let counts = &mut journal.timeline.store_calls;
        match result {
            Ok(_) => counts.done += 1,
            Err(error) if error.is_outcome_unknown() => counts.unknown += 1,
            Err(_) => counts.failed += 1,
        }
    });
}

fn note_result(holder: ProcessId, result: &Result<Response, Error>, is_unknown: bool) {
    let renew = |id, ttl: i64| rights::note_lease(holder, id, secs(ttl.max(0).unsigned_abs()));
    match result {
        _ if is_unknown => Occurrence::UnknownOutcome.note(),
        Err(error) if error.is_outcome_unknown() => Occurrence::UnknownOutcome.note(),
        Ok(Response::Command(CommandResponse::LeaseGrant(it))) => renew(it.id, it.ttl),
        Ok(Response::Command(CommandResponse::LeaseKeepAlive(it))) => renew(it.id, it.ttl),
        _ => {}
    }
}

/// Returns whether a task or thread of the service runs, and none of Quorate.
pub(super) fn is_service_running() -> bool {
    !threads::is_coroutine() || guests::is_calling()
}

impl Backend for ObservedBackend {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response> {
        let requests = match &command {
            Command::Extended(request) => vec![request],
            Command::Group(group) => group.requests().collect(),
            _ => Vec::new(),
        };
        if let Some(ttl) =
            requests.iter().flat_map(|it| &it.options).filter_map(|it| it.ttl_ms).min()
        {
            rights::note_expiring_key(self.process, millis(ttl));
        } else if let Command::LeaseRevoke(revoked) = &command {
            rights::note_lease(self.holder(), revoked.id, Duration::ZERO);
        }
        let is_running = machines::is_running(self.process);
        let event =
            is_running.then(|| store_events::begin_write(self.origin(), &command)).flatten();
        let text = abridge(describe_command(command.clone()));
        // The process has stalled before the call, so the stall does not count for its timeout.
        let timeout = timeout.saturating_add(self.stall_before(&text, event));
        self.observe(text, event, true, || self.backend.submit(command, timeout))
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        let is_running = machines::is_running(self.process);
        let text = match &query {
            Query::Watch(watch) if is_running => return self.observe_watch(watch.clone(), timeout),
            Query::Range(read) => describe_range(&read.range),
            Query::ReadTxn(txn) => abridge(describe_txn(txn)),
            _ => return self.backend.query(query, timeout),
        };
        let event = is_running.then(|| store_events::begin_read(self.origin(), &query)).flatten();
        self.observe(text, event, false, || self.backend.query(query, timeout))
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        self.backend.watch(span)
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        self.backend.status(seen)
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        Arc::new(Self { backend: self.backend.narrowed(constraint), ..self.clone() })
    }

    fn caller(&self) -> &Caller {
        self.backend.caller()
    }

    fn limits(&self) -> &Limits {
        self.backend.limits()
    }

    fn cluster_version(&self) -> u32 {
        self.backend.cluster_version()
    }
}

/// Long enough for other requests to come between two calls.
const DELAY_MAX: Duration = secs(2);
