//! The backend of a switch's handles.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_kv_api::generation::may_be_lost;
use quorate_kv_api::{
    Caller, Command, Constraint, KeySpan, KvError, Limits, Query, RangeRequest, Read, Response,
};
use quorate_types::Instant;

use super::route::OpenWrite;
use super::{RequestOrder, Route, Switch};
use crate::client::base::backend::{Backend, Runtime as _, WatchPermit, is_local_txn};
use crate::client::base::error::Error;
use crate::client::base::pending::{Pending, Wait};
use crate::client::base::remote_error::RemoteError;
use crate::client::base::status::{Consensus, Status};
use crate::dispatch::{in_own_time, shows_lost_log_history};

#[derive(Clone)]
pub(super) struct SwitchBackend {
    switch: Arc<Switch>,
    /// `None` for the application.
    caller: Option<Arc<Caller>>,
}

impl SwitchBackend {
    pub(super) fn new(switch: Arc<Switch>) -> Self {
        Self { switch, caller: None }
    }

    /// Returns the backend of a route, with the constraints of this one.
    fn on(&self, route: &Route) -> Arc<dyn Backend> {
        let constraints = self.caller.iter().flat_map(|caller| caller.constraints());
        constraints.fold(route.client.backend().clone(), |backend, it| backend.narrowed(it.clone()))
    }

    fn start_query(&self, mut query: Query, timeout: Duration) -> Pending<Response> {
        let seen = self.switch.revision_seen.load(Ordering::Relaxed);
        let mut timeout = timeout;
        let mut needs_barrier = seen > 0 && matches!(query, Query::View(_) | Query::Auth(_));
        match &mut query {
            // The member has to judge the caller's own revision.
            Query::Range(Read { at_least: Some(own), .. }) if may_be_lost(*own, seen) => {
                needs_barrier = true;
            }
            Query::Range(read) if read.range.serializable && seen > 0 => {
                read.at_least = read.at_least.max(Some(seen));
            }
            Query::Watch(_) | Query::V2Wait(_) => timeout = timeout.min(LONG_POLL_MAX),
            _ => {}
        }
        let backend = self.clone();
        self.switch.send(RequestOrder::Any, timeout, move |route, left| {
            let own = backend.on(route);
            if !needs_barrier {
                return own.query(query, left);
            }
            // These read the member's own state, and the route may have changed since their quorum
            // read.
            let range = RangeRequest { serializable: true, ..RangeRequest::header_only() };
            let read = Read { at_least: Some(seen), ..range.into() };
            let reached = route.client.backend().query(Query::Range(read), left);
            let runtime = backend.switch.runtime.clone();
            let deadline = runtime.now() + left;
            Pending::steps(runtime.clone(), async move {
                reached.await?;
                own.query(query, deadline.saturating_since(runtime.now())).await
            })
        })
    }

    /// Starts a query again, once the owner has had time to leave a member that has stopped.
    fn repeat_query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        let pause = self.switch.client(timeout).after(REPEAT_PAUSE);
        let backend = self.clone();
        Pending::steps(self.switch.runtime.clone(), async move {
            pause.await?;
            backend.start_query(query, timeout).await
        })
    }
}

impl Backend for SwitchBackend {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response> {
        let backend = self.clone();
        let is_renewal = command.renews();
        let order = if is_renewal { RequestOrder::Any } else { RequestOrder::AfterWrites };
        let submit = move |route: &Arc<Route>, left| {
            let write = OpenWrite::new(route, backend.switch.runtime.now() + left);
            backend.on(route).submit(command, left).then(move |response| {
                write.note_response();
                Ok(response)
            })
        };
        let (loss_count, seen) = self.switch.history_seen();
        let pending = self.switch.send(order, timeout, submit);
        let backend = self.clone();
        Pending::waiting(Box::new(RoutedRequest {
            backend,
            pending,
            query: None,
            seen,
            loss_count,
        }))
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        let deadline = self.switch.runtime.now() + timeout;
        let (loss_count, seen) = self.switch.history_seen();
        let pending = self.start_query(query.clone(), timeout);
        let (backend, query) = (self.clone(), Some((query, deadline)));
        Pending::waiting(Box::new(RoutedRequest { backend, pending, query, seen, loss_count }))
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        let route = self.switch.state.lock().use_route();
        route.map_or_else(|| Ok(WatchPermit::new(())), |route| self.on(&route).watch(span))
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        let own = self.switch.client(STATUS_TIMEOUT);
        let pause = seen.map(|(_, wait)| own.after(wait.min(STATUS_INTERVAL)));
        let switch = self.switch.clone();
        Pending::steps(own.runtime(), async move {
            if let Some(pause) = pause {
                pause.await?;
            }
            let status = switch.send(RequestOrder::Any, STATUS_TIMEOUT, move |route, _| {
                let clock = route.client.runtime();
                route
                    .client
                    .status()
                    .then(move |status| Ok(in_own_time(status, clock.now(), own.now())))
            });
            status.await
        })
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        let caller = Some(Arc::new(self.caller().narrowed(constraint)));
        Arc::new(Self { switch: self.switch.clone(), caller })
    }

    fn caller(&self) -> &Caller {
        self.caller.as_deref().unwrap_or(Caller::application())
    }

    fn limits(&self) -> &Limits {
        &self.switch.limits
    }

    fn cluster_version(&self) -> u32 {
        self.switch.update_version()
    }
}

/// A request that outlasts its route if that is safe.
struct RoutedRequest {
    backend: SwitchBackend,
    pending: Pending<Response>,
    /// The query and its deadline; `None` for a write.
    query: Option<(Query, Instant)>,
    /// The highest revision of any response before this request.
    seen: i64,
    loss_count: Option<u64>,
}

impl Switch {
    /// Returns the number of losses, and the highest revision since the last one.
    fn history_seen(&self) -> (Option<u64>, i64) {
        (self.loss_count(), self.revision_seen.load(Ordering::Relaxed))
    }
}

impl RoutedRequest {
    /// Returns the result of a request during which history was lost, or repeats a read.
    fn after_loss(&mut self, result: Result<Response, Error>) -> Option<Result<Response, Error>> {
        let switch = &self.backend.switch;
        let Some((query, deadline)) = &self.query else {
            return Some(match result {
                Err(Error::Remote(RemoteError::HistoryLost)) => Err(Error::TimedOut),
                // The cluster that has acknowledged it may be the one that was given up.
                Ok(_) | Err(Error::Stopped(_)) => Err(Error::OutcomeUnknown),
                refused => refused,
            });
        };
        let left = deadline.saturating_since(switch.runtime.now());
        // A watcher notices the loss itself.
        if left < REPEAT_PAUSE || matches!(query, Query::Watch(_) | Query::WatchNow(_)) {
            return Some(Err(Error::TimedOut));
        }
        (self.loss_count, self.seen) = switch.history_seen();
        self.pending = self.backend.repeat_query(query.clone(), left);
        None
    }

    /// Returns the result for the caller, or `None` if the request goes on.
    fn finish(&mut self, result: Result<Response, Error>) -> Option<Result<Response, Error>> {
        let result = self.end_or_repeat(result)?;
        self.backend.switch.counts.note(self.query.as_ref().map(|it| &it.0), &result);
        Some(result)
    }

    fn end_or_repeat(
        &mut self,
        result: Result<Response, Error>,
    ) -> Option<Result<Response, Error>> {
        let switch = &self.backend.switch;
        if switch.loss_count() != self.loss_count {
            return self.after_loss(result);
        }
        switch.note(&result);
        let is_lost =
            shows_lost_log_history(self.query.as_ref().map(|it| &it.0), &result, self.seen);
        if is_lost {
            switch.lose_log_history();
        }
        if switch.loss_count() != self.loss_count {
            return self.after_loss(result);
        }
        let is_stopped = is_lost || result.as_ref().is_err_and(Error::is_of_stopped_member);
        if let Some(failure) = is_stopped.then(|| switch.failure()).flatten() {
            let is_in_doubt = self.query.is_none() && !failure.is_outcome_unknown();
            return Some(Err(if is_in_doubt { Error::OutcomeUnknown } else { failure }));
        }
        let Some((query, deadline)) = &mut self.query else {
            let is_in_doubt = is_lost || matches!(result, Err(Error::Stopped(_)));
            return Some(if is_in_doubt { Err(Error::OutcomeUnknown) } else { result });
        };
        // Unlike a range, a local transaction cannot ask for a revision.
        let is_stale = matches!(query, Query::ReadTxn(txn) if is_local_txn(txn))
            && result.iter().filter_map(Response::header).any(|it| it.revision < self.seen);
        let result = if is_stale { Err(Error::TimedOut) } else { result };
        match (&mut *query, &result) {
            (Query::Watch(watch), Ok(Response::Watch(it))) if it.batch.events.is_empty() => {
                watch.from = watch.from.max(it.batch.next);
            }
            (Query::V2Wait(wait), Ok(Response::V2Update(it))) if it.event.is_none() => {
                wait.index = it.next;
            }
            (Query::Watch(_) | Query::V2Wait(_), Err(Error::TimedOut)) => {}
            _ if is_stopped || is_stale => {}
            _ => return Some(result),
        }
        let left = deadline.saturating_since(switch.runtime.now());
        // A watcher would ask the stopped member again without a pause.
        if left < REPEAT_PAUSE && !(is_stopped && matches!(query, Query::Watch(_))) {
            return Some(if is_stopped { Err(Error::TimedOut) } else { result });
        }
        self.pending = match result {
            Ok(_) => self.backend.start_query(query.clone(), left),
            Err(_) => self.backend.repeat_query(query.clone(), left),
        };
        None
    }
}

impl Wait<Response> for RoutedRequest {
    fn wait(mut self: Box<Self>) -> Result<Response, Error> {
        loop {
            let pending = std::mem::replace(&mut self.pending, Pending::ready(Ok(Response::Done)));
            if let Some(result) = self.finish(pending.wait()) {
                return result;
            }
        }
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<Response, Error>> {
        let until = self.backend.switch.runtime.now() + timeout;
        loop {
            let left = until.saturating_since(self.backend.switch.runtime.now());
            let result = self.pending.wait_timeout(left)?;
            if let Some(result) = self.finish(result) {
                return Some(result);
            }
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Response, Error>> {
        loop {
            let result = ready!(self.pending.poll_result(context));
            if let Some(result) = self.finish(result) {
                return Poll::Ready(result);
            }
        }
    }
}

/// A watch without events is started again after this time, so that it leaves a member that was cut
/// off.
const LONG_POLL_MAX: Duration = Duration::from_secs(3);

const REPEAT_PAUSE: Duration = Duration::from_millis(20);

/// How often a caller that waits for a change of the status gets it.
const STATUS_INTERVAL: Duration = Duration::from_millis(50);

/// How long a request for the status waits for a route.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
