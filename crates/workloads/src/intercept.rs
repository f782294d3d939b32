//! Clients whose requests pass through code of the simulation.

use std::sync::Arc;
use std::time::Duration;

use quorate::backend::{Backend, WatchPermit};
use quorate::monitoring::{Consensus, Status};
use quorate::{Client, Pending};
use quorate_kv_api::{Caller, Command, Constraint, KeySpan, KvError, Limits, Query, Response};

/// The backend with the rights of the caller.
pub(crate) type InnerBackend = Arc<dyn Backend>;

pub(crate) trait Interceptor: Clone + Send + Sync + 'static {
    fn submit(&self, to: &InnerBackend, command: Command, timeout: Duration) -> Pending<Response> {
        to.submit(command, timeout)
    }

    fn query(&self, to: &InnerBackend, query: Query, timeout: Duration) -> Pending<Response>;

    /// Returns a client that shares nothing but the backend with `db`, as that of another process.
    fn before(&self, db: &Client) -> Client {
        let backend = InterceptedBackend(db.backend().clone(), self.clone());
        db.apart(Arc::new(backend))
    }
}

struct InterceptedBackend<T>(InnerBackend, T);

impl<T: Interceptor> Backend for InterceptedBackend<T> {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response> {
        self.1.submit(&self.0, command, timeout)
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        self.1.query(&self.0, query, timeout)
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        self.0.watch(span)
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        self.0.status(seen)
    }

    fn narrowed(&self, constraint: Constraint) -> InnerBackend {
        Arc::new(Self(self.0.narrowed(constraint), self.1.clone()))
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
