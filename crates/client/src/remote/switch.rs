//! A client whose requests go to one of several other clients, as its owner decides.

mod backend;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::Limits;
use quorate_kv_api::protocol::Response;
use quorate_types::{ClusterId, Instant, Task};

use self::backend::SwitchBackend;
use super::runtime::ThreadRuntime;
use crate::client::Client;
use crate::client::backend::{Runtime as _, TaskKind};
use crate::client::error::Error;
use crate::client::pending::Pending;
use crate::client::remote_error::RemoteError;

/// Where requests go at present.
#[derive(Debug)]
pub struct Route {
    /// The cluster behind `client`.
    pub cluster: ClusterId,
    /// An unrestricted handle.
    pub client: Client,
}

/// The owner's end of a client that outlives its routes. It has its own clock and tasks.
///
/// The client belongs to the cluster of its first request. Revisions, locks and watches mean
/// nothing in another one, so a route to another cluster ends it.
pub struct Switch {
    runtime: Arc<ThreadRuntime>,
    limits: Limits,
    state: Mutex<SwitchState>,
    /// The highest revision of any response. Local reads do not go back behind it.
    revision_seen: AtomicI64,
}

#[derive(Default)]
struct SwitchState {
    route: Option<Arc<Route>>,
    /// The cluster to which a request has gone.
    cluster: Option<ClusterId>,
    failure: Option<Error>,
    /// The requests that wait for a route, in their order, with their deadlines.
    parked: VecDeque<(Instant, Sender)>,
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
        }))
    }

    /// Returns a handle. Its requests wait for a route until their timeout.
    pub fn client(self: &Arc<Self>, timeout: Duration) -> Client {
        let backend = Arc::new(SwitchBackend::new(self.clone()));
        let mut client = Client::over(backend, self.runtime.clone(), timeout);
        client.is_remote = true;
        client
    }

    /// Sends further requests on `route`. Returns the former one: once the caller has its only
    /// reference, no request is about to enter it, and no caller awaits a write on it.
    pub fn set_route(&self, route: Option<Route>) -> Option<Arc<Route>> {
        let Some(route) = route.map(Arc::new) else { return self.state.lock().route.take() };
        loop {
            let mut state = self.state.lock();
            if state.cluster.is_some_and(|cluster| cluster != route.cluster) {
                drop(state);
                self.end(RemoteError::HistoryLost.into());
                return None;
            }
            if state.failure.is_some() {
                return None;
            }
            if state.parked.is_empty() {
                return state.route.replace(route);
            }
            state.cluster = Some(route.cluster);
            let parked = std::mem::take(&mut state.parked);
            drop(state);
            parked.into_iter().for_each(|(_, send)| send(Ok(&route)));
        }
    }

    /// Fails all further requests with `error`, unless the switch has ended, and stops its tasks.
    pub fn end(&self, error: Error) {
        let mut state = self.state.lock();
        let error = state.failure.get_or_insert(error).clone();
        let parked = std::mem::take(&mut state.parked);
        let route = state.route.take();
        drop(state);
        drop(route);
        parked.into_iter().for_each(|(_, send)| send(Err(error.clone())));
        self.runtime.stop();
    }

    /// Ends the switch if its callers have seen any revision.
    pub fn lose_history(&self) {
        if self.revision_seen.load(Ordering::Relaxed) > 0 {
            self.end(RemoteError::HistoryLost.into());
        }
    }

    /// Returns the error with which the switch has ended.
    pub fn failure(&self) -> Option<Error> {
        self.state.lock().failure.clone()
    }

    /// Starts a request on the route, now or as soon as there is one. `start` gets the time left.
    fn send<T: Send + Unpin + 'static>(
        self: &Arc<Self>,
        timeout: Duration,
        start: impl FnOnce(&Arc<Route>, Duration) -> Pending<T> + Send + 'static,
    ) -> Pending<T> {
        let mut state = self.state.lock();
        if let Some(route) = state.use_route() {
            drop(state);
            return start(&route, timeout);
        }
        if let Some(error) = &state.failure {
            return Pending::ready(Err(error.clone()));
        }
        if state.parked.len() >= PARKED_MAX {
            return Pending::ready(Err(Error::Overloaded));
        }
        let deadline = self.runtime.now() + timeout;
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
        state.parked.push_back((deadline, Box::new(send)));
        let is_first = state.parked.len() == 1;
        drop(state);
        if is_first {
            self.runtime.spawn(TaskKind::Own, Box::new(ParkedExpiry(self.clone()))).detach();
        }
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
            Err(error @ Error::Remote(RemoteError::HistoryLost)) => self.end(error.clone()),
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
}

/// Ends the requests that have waited for a route until their deadline.
struct ParkedExpiry(Arc<Switch>);

impl Task for ParkedExpiry {
    fn step(&mut self, now: Instant) -> Option<Instant> {
        let mut state = self.0.state.lock();
        let parked = std::mem::take(&mut state.parked).into_iter();
        let (late, waiting): (VecDeque<_>, _) = parked.partition(|(deadline, _)| *deadline <= now);
        state.parked = waiting;
        let next = (!state.parked.is_empty()).then(|| now + EXPIRY_INTERVAL);
        drop(state);
        late.into_iter().for_each(|(_, send)| send(Err(Error::TimedOut)));
        next
    }
}

/// As many requests as a member keeps by default.
const PARKED_MAX: usize = 65_536;

const EXPIRY_INTERVAL: Duration = Duration::from_millis(50);
