//! Holds the requests of a member that has just started, until the keys are deleted that have
//! expired while no member ran. Otherwise the first callers would see a code that is long invalid.
//! After a loss they also wait until the revision has jumped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::Response;
use quorate_types::Instant;

use crate::client::Client;
use crate::client::base::backend::ResponsePromise;
use crate::client::base::background::before;
use crate::client::base::pending::Pending;
use crate::error::Error;

/// The gate of one member. It opens once, and stays open.
pub(crate) struct StartupGate {
    is_open: AtomicBool,
    held: Mutex<HeldRequests>,
    /// What turns the member's instants into a time of day, in milliseconds; 0 without one.
    offset_ms: AtomicU64,
}

#[derive(Default)]
struct HeldRequests {
    requests: Vec<HeldRequest>,
    /// The sum of their sizes.
    size: usize,
    /// Whether earlier ones are being started, which later ones must not overtake.
    is_opening: bool,
}

struct HeldRequest {
    state: Arc<Mutex<RequestState>>,
    deadline: Instant,
    size: usize,
    /// Ends the wait of the caller.
    ended: ResponsePromise,
}

enum RequestState {
    /// Has the function that starts it.
    Held(Box<dyn FnOnce() -> Pending<Response> + Send>),
    Started(Pending<Response>),
    /// The caller has its result, or has taken the request in flight.
    Taken,
}

impl StartupGate {
    pub(crate) fn new(is_closed: bool) -> Self {
        let is_open = AtomicBool::new(!is_closed);
        Self { is_open, held: Mutex::default(), offset_ms: AtomicU64::new(0) }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// Returns whether a request waits here.
    pub(crate) fn has_requests(&self) -> bool {
        let held = self.held.lock();
        held.is_opening || !held.requests.is_empty()
    }

    /// Calls `start` with the rest of the client's timeout when the gate opens, in the order of
    /// these calls. That also happens if the returned handle is dropped.
    pub(crate) fn hold(
        &self,
        client: Client,
        size: usize,
        start: impl FnOnce(Duration) -> Pending<Response> + Send + 'static,
    ) -> Pending<Response> {
        let now = client.now();
        let mut held = self.held.lock();
        if self.is_open() {
            drop(held);
            return start(client.timeout());
        }
        // Without a quorum the gate stays closed, while callers give up and try again.
        let overdue_count = held.requests.iter().take_while(|it| it.deadline <= now).count();
        let overdue = Vec::from_iter(held.requests.drain(..overdue_count));
        held.size -= overdue.iter().map(|request| request.size).sum::<usize>();
        let has_room =
            held.requests.len() < COUNT_MAX && (held.size + size <= SIZE_MAX || held.size == 0);
        let mut result = Pending::ready(Err(Error::Overloaded));
        if has_room {
            let request;
            (request, result) = HeldRequest::new(client, size, start);
            held.size += size;
            held.requests.push(request);
        }
        drop(held);
        for request in overdue {
            (request.ended)(Err(Error::TimedOut));
        }
        result
    }

    /// Starts the held requests, and lets all later ones pass.
    pub(crate) fn open(&self) {
        while !self.is_open() {
            let mut held = self.held.lock();
            let requests = std::mem::take(&mut *held).requests;
            held.is_opening = !requests.is_empty();
            self.is_open.store(requests.is_empty(), Ordering::Release);
            drop(held);
            requests.into_iter().for_each(HeldRequest::start);
        }
    }

    /// Ends the held requests with an error.
    pub(crate) fn fail_held(&self, error: &Error) {
        let held = std::mem::take(&mut *self.held.lock());
        for request in held.requests {
            (request.ended)(Err(error.clone()));
        }
    }

    /// Sets the time of day, in milliseconds since 1970 at an instant, that commands get.
    pub(crate) fn set_time_of_day(&self, time: Option<(u64, Instant)>) {
        let offset_ms = time.map_or(0, |(time_ms, at)| time_ms.saturating_sub(millis(at)));
        self.offset_ms.store(offset_ms, Ordering::Relaxed);
    }

    /// Returns the time of day for a command that may start timers; 0 if there is none.
    pub(crate) fn time_of_day_ms(&self, now: Instant) -> u64 {
        match self.offset_ms.load(Ordering::Relaxed) {
            0 => 0,
            offset_ms => offset_ms.saturating_add(millis(now) + 1),
        }
    }
}

impl HeldRequest {
    /// Returns the request, and the handle of its caller.
    fn new(
        client: Client,
        size: usize,
        start: impl FnOnce(Duration) -> Pending<Response> + Send + 'static,
    ) -> (Self, Pending<Response>) {
        let runtime = client.runtime();
        let deadline = client.now() + client.timeout();
        let (ended, has_ended) = runtime.promise();
        let clock = runtime.clone();
        let start = move || match deadline.saturating_since(clock.now()) {
            Duration::ZERO => Pending::ready(Err(Error::TimedOut)),
            left => start(left),
        };
        let state = Arc::new(Mutex::new(RequestState::Held(Box::new(start))));
        let request = Self { state: state.clone(), deadline, size, ended };
        let wait = async move {
            let waited = before(&client, deadline, has_ended).await;
            // Only a request that can no longer start may count as timed out.
            let state = std::mem::replace(&mut *state.lock(), RequestState::Taken);
            match state {
                RequestState::Started(response) => response.await,
                _ => waited?.unwrap_or(Err(Error::TimedOut)),
            }
        };
        (request, Pending::steps(runtime, wait))
    }

    fn start(self) {
        let mut state = self.state.lock();
        if let RequestState::Held(start) = std::mem::replace(&mut *state, RequestState::Taken) {
            *state = RequestState::Started(start());
        }
        drop(state);
        (self.ended)(Ok(Response::Done));
    }
}

fn millis(instant: Instant) -> u64 {
    instant.saturating_since(Instant::ZERO).as_millis() as u64
}

/// Consensus takes as many requests by default.
const COUNT_MAX: usize = 65_536;
/// The commands wait in the memory of a small container.
const SIZE_MAX: usize = 16 << 20;
