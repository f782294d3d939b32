//! A client whose requests go to one of several other clients, as its owner decides.

mod backend;
mod route;

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use quorate_kv_api::{Limits, Response};
use quorate_types::{ClusterId, Instant};

use self::backend::SwitchBackend;
pub use self::route::Route;
use super::runtime::ThreadRuntime;
use crate::client::Client;
use crate::client::base::backend::{Runtime as _, TaskKind};
use crate::client::base::error::Error;
use crate::client::base::history_losses::HistoryLosses;
use crate::client::base::observer;
use crate::client::base::pending::Pending;
use crate::client::base::remote_error::RemoteError;
use crate::client::base::request_counts::RequestCounts;

/// The owner's end of a client that outlives its routes. It has its own clock and tasks.
///
/// The client belongs to the cluster of its first request. Revisions, locks and watches mean
/// nothing in another one, so a route to another cluster ends it, unless it
/// [outlives losses](Self::outlive_losses).
///
/// Writes keep their order: they enter a new route when those on the former one have ended.
pub struct Switch {
    runtime: Arc<ThreadRuntime>,
    limits: Limits,
    state: Mutex<SwitchState>,
    /// The highest revision of any response. Local reads do not go back behind it.
    revision_seen: AtomicI64,
    /// The highest version of its cluster. A route knows none before its connection, or after the
    /// stop of its member.
    version_seen: AtomicU32,
    counts: Arc<RequestCounts>,
    /// Is set if a loss of history does not end the client.
    losses: OnceLock<Arc<HistoryLosses>>,
}

#[derive(Default)]
struct SwitchState {
    route: Option<Arc<Route>>,
    /// The cluster to which a request has gone.
    cluster: Option<ClusterId>,
    failure: Option<Error>,
    /// The requests that wait for a route, in their order.
    parked: VecDeque<ParkedRequest>,
    /// The route of the latest writes, and their last deadline.
    written: Option<(Arc<Route>, Instant)>,
    /// Whether a thread is sending parked requests. Others queue behind them.
    is_releasing: bool,
    has_task: bool,
}

struct ParkedRequest {
    order: RequestOrder,
    deadline: Instant,
    send: Sender,
}

/// Whether a request may overtake earlier writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestOrder {
    Any,
    AfterWrites,
}

/// Sends a request on a route, or fails it.
type Sender = Box<dyn FnOnce(Result<&Arc<Route>, Error>) + Send>;

impl std::fmt::Debug for Switch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Switch").finish_non_exhaustive()
    }
}

impl Switch {
    /// Starts a switch without a route. Its thread runs until [`Self::end`].
    ///
    /// # Errors
    ///
    /// If the thread cannot be started.
    pub fn start(limits: Limits) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            runtime: ThreadRuntime::on_own_thread()?,
            limits,
            state: Mutex::default(),
            revision_seen: AtomicI64::new(0),
            version_seen: AtomicU32::new(0),
            counts: Arc::default(),
            losses: OnceLock::new(),
        }))
    }

    /// Returns a handle. Its requests wait for a route until their timeout.
    pub fn client(self: &Arc<Self>, timeout: Duration) -> Client {
        let backend = Arc::new(SwitchBackend::new(self.clone()));
        let counts = self.counts.clone();
        Client::over(observer::wrap(backend, self.runtime.clone()), self.runtime.clone(), timeout)
            .measured_by(move |set| counts.add_to(set))
    }

    /// Lets a client go on after a loss of history. Its sessions are then lost, and its watches end
    /// as after a compaction.
    pub fn outlive_losses(&self, client: &Client) {
        self.losses.get_or_init(|| client.history_losses().clone());
    }

    /// Returns the number of losses that the client has outlived; `None` if one would end it.
    pub fn loss_count(&self) -> Option<u64> {
        self.losses.get().map(|losses| losses.count())
    }

    /// Sends further requests on `route`. Returns the former one: once the caller has its only
    /// reference, no request is about to enter it, and no caller awaits a write on it.
    pub fn set_route(self: &Arc<Self>, route: Option<Route>) -> Option<Arc<Route>> {
        self.update_version();
        let mut state = self.state.lock();
        if route.as_ref().zip(state.cluster).is_some_and(|(route, seen)| route.cluster != seen) {
            drop(state);
            self.note_loss();
            state = self.state.lock();
        }
        if state.failure.is_some() {
            return None;
        }
        let former = std::mem::replace(&mut state.route, route.map(Arc::new));
        self.release(&mut state);
        self.start_task(state);
        former
    }

    /// Notes the cluster version of the route, and returns the highest one that is known.
    pub fn update_version(&self) -> u32 {
        let state = self.state.lock();
        let seen = self.version_seen.load(Ordering::Relaxed);
        let Some(route) = state.route.clone() else { return seen };
        let is_bound = state.cluster.is_some();
        drop(state);
        let version = route.client.backend().cluster_version();
        if is_bound && version > seen {
            self.version_seen.fetch_max(version, Ordering::Relaxed);
        }
        version.max(seen)
    }

    /// Sends the parked requests that need not wait any longer.
    fn release(&self, state: &mut MutexGuard<'_, SwitchState>) {
        if std::mem::replace(&mut state.is_releasing, true) {
            return;
        }
        loop {
            let former = state.take_drained(self.runtime.now());
            let mut due = Vec::new();
            for request in std::mem::take(&mut state.parked) {
                match state.enter(request.order, request.deadline) {
                    Some(route) => due.push((request, route)),
                    None => state.parked.push_back(request),
                }
            }
            if due.is_empty() && former.is_none() {
                break;
            }
            MutexGuard::unlocked(state, || {
                drop(former);
                for (request, route) in due {
                    (request.send)(Ok(&route));
                    request.order.note_sent(&route);
                }
            });
        }
        state.is_releasing = false;
    }

    fn start_task(self: &Arc<Self>, mut state: MutexGuard<'_, SwitchState>) {
        if state.needs_task() && !std::mem::replace(&mut state.has_task, true) {
            drop(state);
            self.runtime.spawn(TaskKind::Own, Box::pin(tend_parked(self.clone()))).detach();
        }
    }

    /// Fails all further requests with `error`, unless the switch has ended, and stops its tasks.
    pub fn end(&self, error: Error) {
        let mut state = self.state.lock();
        let error = state.failure.get_or_insert(error).clone();
        let parked = std::mem::take(&mut state.parked);
        let routes = (state.route.take(), state.written.take());
        drop(state);
        drop(routes);
        parked.into_iter().for_each(|it| (it.send)(Err(error.clone())));
        self.runtime.stop();
    }

    /// Returns whether its callers have seen any revision.
    pub fn is_used(&self) -> bool {
        self.revision_seen.load(Ordering::Relaxed) > 0
    }

    /// Notes a loss of history if the switch [is used](Self::is_used).
    pub fn lose_log_history(&self) {
        if self.is_used() {
            self.note_loss();
        }
    }

    /// Ends the switch, or lets it forget what it has seen.
    pub fn note_loss(&self) {
        let Some(losses) = self.losses.get() else {
            return self.end(RemoteError::HistoryLost.into());
        };
        // Its owner sets a route again. No request enters the former one meanwhile.
        let mut state = self.state.lock();
        let _former = (state.cluster.take(), state.route.take());
        drop(state);
        losses.add_one(&*self.runtime);
        self.revision_seen.store(0, Ordering::Relaxed);
    }

    /// Returns the error with which the switch has ended.
    pub fn failure(&self) -> Option<Error> {
        self.state.lock().failure.clone()
    }

    /// Starts a request on the route, now or as soon as there is one. `start` gets the time left.
    fn send<T: Send + Unpin + 'static>(
        self: &Arc<Self>,
        order: RequestOrder,
        timeout: Duration,
        start: impl FnOnce(&Arc<Route>, Duration) -> Pending<T> + Send + 'static,
    ) -> Pending<T> {
        let deadline = self.runtime.now() + timeout;
        let mut state = self.state.lock();
        let is_first = state.parked.is_empty() && !state.is_releasing;
        let is_next = order == RequestOrder::Any || is_first;
        if is_next && let Some(route) = state.enter(order, deadline) {
            drop(state);
            let pending = start(&route, timeout);
            order.note_sent(&route);
            return pending;
        }
        if let Some(error) = &state.failure {
            return Pending::ready(Err(error.clone()));
        }
        if state.parked.len() >= PARKED_MAX {
            return Pending::ready(Err(Error::Overloaded));
        }
        let (promise, routed) = self.runtime.promise();
        let slot = Arc::new(Mutex::new(None));
        let started = slot.clone();
        let runtime = self.runtime.clone();
        let send = move |route: Result<&Arc<Route>, Error>| {
            promise(route.map(|route| {
                *started.lock() = Some(start(route, deadline.saturating_since(runtime.now())));
                Response::Done
            }));
        };
        state.parked.push_back(ParkedRequest { order, deadline, send: Box::new(send) });
        self.start_task(state);
        Pending::steps(self.runtime.clone(), async move {
            routed.await?;
            let started = slot.lock().take();
            started.expect("it is filled before the promise").await
        })
    }

    /// Notes what a result says about the cluster.
    fn note(&self, result: &Result<Response, Error>) {
        match result {
            Ok(response) => {
                let revision = response.header().map_or(0, |header| header.revision);
                if revision > self.revision_seen.load(Ordering::Relaxed) {
                    self.revision_seen.fetch_max(revision, Ordering::Relaxed);
                }
            }
            Err(Error::Remote(RemoteError::HistoryLost)) => self.note_loss(),
            Err(_) => {}
        }
    }
}

impl SwitchState {
    fn use_route(&mut self) -> Option<Arc<Route>> {
        let route = self.route.clone()?;
        self.cluster = Some(route.cluster);
        Some(route)
    }

    /// Returns the route of a request, unless it has to wait. [`RequestOrder::note_sent`] follows.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M455))]
    fn enter(&mut self, order: RequestOrder, deadline: Instant) -> Option<Arc<Route>> {
        if order == RequestOrder::Any {
            return self.use_route();
        }
        let route = self.use_route().filter(|_| !self.is_draining())?;
        route.entering.fetch_add(1, Ordering::SeqCst);
        let (_, last) = self.written.get_or_insert_with(|| (route.clone(), deadline));
        *last = deadline.max(*last);
        Some(route)
    }

    /// Returns whether writes may be in flight on a former route.
    fn is_draining(&self) -> bool {
        let is_current = |route| self.route.as_ref().is_some_and(|it| Arc::ptr_eq(it, route));
        self.written.as_ref().is_some_and(|(route, _)| !is_current(route))
    }

    /// Removes a former route once its writes have ended.
    fn take_drained(&mut self, now: Instant) -> Option<(Arc<Route>, Instant)> {
        let is_draining = self.is_draining();
        self.written
            .take_if(|(route, last)| is_draining && (now >= *last || !route.has_writes(now)))
    }

    fn needs_task(&self) -> bool {
        !self.parked.is_empty() || self.is_draining()
    }
}

impl RequestOrder {
    fn note_sent(self, route: &Route) {
        if self == Self::AfterWrites {
            route.entering.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

/// Ends parked requests at their deadlines, and sends them when a former route has drained.
async fn tend_parked(switch: Arc<Switch>) {
    while let Some(next) = look_at_parked(&switch)
        && switch.runtime.executor().sleep_until(next).await
    {}
}

/// Returns when to look again, if at all.
fn look_at_parked(switch: &Switch) -> Option<Instant> {
    let now = switch.runtime.now();
    let mut state = switch.state.lock();
    let parked = std::mem::take(&mut state.parked).into_iter();
    let (late, waiting): (VecDeque<_>, _) = parked.partition(|it| it.deadline <= now);
    state.parked = waiting;
    switch.release(&mut state);
    state.has_task = state.needs_task();
    let pause = if state.is_draining() { DRAIN_INTERVAL } else { EXPIRY_INTERVAL };
    let next = state.has_task.then(|| now + pause);
    drop(state);
    late.into_iter().for_each(|it| (it.send)(Err(Error::TimedOut)));
    next
}

/// As many requests as a member keeps by default.
const PARKED_MAX: usize = 65_536;

const EXPIRY_INTERVAL: Duration = Duration::from_millis(50);
const DRAIN_INTERVAL: Duration = Duration::from_millis(5);
