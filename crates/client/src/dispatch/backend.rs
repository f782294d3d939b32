//! The backend of a remote client's handles.

use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::{Caller, Command, Constraint, KeySpan, KvError, Limits, Query, Response};
use quorate_types::codec;

use super::Dispatcher;
use super::requests::{Body, Request, StatusSlot};
use crate::client::base::backend::{Backend, WatchPermit};
use crate::client::base::pending::Pending;
use crate::client::base::status::{Consensus, Status};
use crate::protocol::shared_payload;

/// Keeps a dispatcher running.
pub(super) struct Handle(Arc<Dispatcher>);

impl Handle {
    pub(super) fn new(dispatcher: Arc<Dispatcher>) -> Self {
        *dispatcher.session.lock().handles.get_or_insert(0) += 1;
        Self(dispatcher)
    }

    pub(super) fn dispatcher(&self) -> &Arc<Dispatcher> {
        &self.0
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        *self.0.session.lock().handles.get_or_insert(1) -= 1;
        self.0.notify.wake_by_ref();
    }
}

pub(super) struct RemoteBackend {
    handle: Arc<Handle>,
    /// `None` for the application.
    caller: Option<Caller>,
}

impl RemoteBackend {
    pub(super) fn new(handle: Arc<Handle>, caller: Option<Caller>) -> Self {
        Self { handle, caller }
    }

    /// Refuses a query for which a member would close the connection.
    fn check_size(&self, size: usize) -> Result<(), KvError> {
        let limit = self.limits().request_bytes_max;
        let fits = size <= limit as usize + QUERY_SLACK_SIZE;
        if fits { Ok(()) } else { Err(KvError::RequestTooLarge { size: size as u64, limit }) }
    }

    /// Adds a request that is sent after `delay`. Returns its id too.
    fn add(&self, body: Body, delay: Duration, timeout: Duration) -> (u64, Pending<Response>) {
        let dispatcher = self.handle.dispatcher();
        let (promise, pending) = dispatcher.runtime.promise();
        let start = dispatcher.runtime.now() + delay;
        let may_wait = body.is_limited();
        let request = Request::new(body, self.caller.clone(), start + timeout, promise);
        let (id, must_notify) = dispatcher.with_session(|session, _| {
            let id = session.requests.add(request, (!delay.is_zero()).then_some(start));
            (id, session.gathering.add(may_wait))
        });
        if must_notify {
            dispatcher.notify.wake_by_ref();
        }
        (id, pending)
    }

    /// Adds a request. A long poll ends when its handle is dropped.
    fn start(&self, body: Body, delay: Duration, timeout: Duration) -> Pending<Response> {
        let is_cancellable = body.is_long_poll();
        let (id, pending) = self.add(body, delay, timeout);
        if !is_cancellable {
            return pending;
        }
        let guard = CancelGuard { dispatcher: self.handle.dispatcher().clone(), id };
        pending.then(move |response| {
            drop(guard);
            Ok(response)
        })
    }
}

impl Backend for RemoteBackend {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response> {
        let body = match command.renews() {
            true => Body::Renewal(command.to_payload()),
            false => Body::write(shared_payload(&command, Caller::application(), None, 0)),
        };
        self.start(body, Duration::ZERO, timeout)
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        let size = match &query {
            Query::Range(read) => read.range.key.len() + read.range.range_end.len(),
            other => codec::encode(other).len(),
        };
        if let Err(refused) = self.check_size(size) {
            return Pending::ready(Err(refused.into()));
        }
        self.start(Body::Query(query), Duration::ZERO, timeout)
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        let limit = self.limits().watches_max;
        let slot = WatchSlot(self.handle.dispatcher().clone());
        if slot.0.watches.fetch_add(1, Ordering::Relaxed) >= limit {
            return Err(KvError::TooManyWatches { limit });
        }
        let Some(span) = span else { return Ok(WatchPermit::new(slot)) };
        self.check_size(codec::encode(span).len())?;
        let (id, confirmation) =
            self.add(Body::Reservation(span.clone()), Duration::ZERO, slot.0.timeout);
        let guard = CancelGuard { dispatcher: slot.0.clone(), id };
        Ok(WatchPermit::new((slot, guard)).awaiting(confirmation))
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        let delay = seen.map_or(Duration::ZERO, |(_, wait)| wait.min(STATUS_INTERVAL));
        let slot: StatusSlot = Arc::new(Mutex::new(None));
        let timeout = self.handle.dispatcher().timeout;
        let pending = self.start(Body::Status(slot.clone()), delay, timeout);
        pending.then(move |_| Ok(slot.lock().take().expect("it is filled before the reply")))
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        Arc::new(Self::new(self.handle.clone(), Some(self.caller().narrowed(constraint))))
    }

    fn caller(&self) -> &Caller {
        self.caller.as_ref().unwrap_or(Caller::application())
    }

    fn limits(&self) -> &Limits {
        static DEFAULT: LazyLock<Limits> = LazyLock::new(Limits::default);
        self.handle.dispatcher().limits.get().unwrap_or(&DEFAULT)
    }

    fn cluster_version(&self) -> u32 {
        self.handle.dispatcher().session.lock().requests.cluster_version
    }
}

/// Ends a long poll or a reservation whose caller no longer waits.
struct CancelGuard {
    dispatcher: Arc<Dispatcher>,
    id: u64,
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        if self.dispatcher.with_session(|session, _| session.cancel(self.id)) {
            self.dispatcher.notify.wake_by_ref();
        }
    }
}

/// One of the watches that a client may have.
struct WatchSlot(Arc<Dispatcher>);

impl Drop for WatchSlot {
    fn drop(&mut self) {
        self.0.watches.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A query may be longer than a request, because it may have both ends of a range.
const QUERY_SLACK_SIZE: usize = Limits::AUTH_CHANGE_SIZE_MAX as usize;

/// How often a caller that waits for a change of the status asks for it.
const STATUS_INTERVAL: Duration = Duration::from_millis(50);
