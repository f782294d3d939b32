//! The check of reads by callers other than the application.

use std::sync::Arc;

use quorate_kv_api::{Caller, KvError, Query};
use quorate_mvcc::{AuditOutcome, AuditRecord, Operation, Reader, RequestError};

use crate::member::audit_log::AuditLog;

/// The caller of a backend, and where its refusals are recorded. That of the application is empty.
#[derive(Clone, Default)]
pub(crate) struct AuthGate(Option<Arc<(Caller, Arc<AuditLog>)>>);

/// A gate with the request that must pass it.
#[derive(Clone, Default)]
pub(crate) struct GatedRequest(Option<(AuthGate, Box<Query>)>);

type Outcome<T> = Result<T, RequestError>;

impl AuthGate {
    pub(crate) fn new(caller: Caller, audit: Arc<AuditLog>) -> Self {
        Self(Some(Arc::new((caller, audit))))
    }

    pub(crate) fn caller(&self) -> &Caller {
        self.0.as_deref().map_or(Caller::application(), |(caller, _)| caller)
    }

    pub(crate) fn guard(&self, query: &Query) -> GatedRequest {
        GatedRequest(self.0.is_some().then(|| (self.clone(), Box::new(query.clone()))))
    }

    /// Calls `read` if the caller may carry out `operation`; see [`Reader::authorized`].
    pub(crate) fn pass<T>(
        &self,
        reader: &Reader,
        operation: Operation<'_>,
        read: impl FnOnce() -> Outcome<T>,
    ) -> Outcome<T> {
        let Some((caller, _)) = self.0.as_deref() else { return read() };
        let result = reader.authorized(caller, operation, read);
        result.inspect_err(|error| self.record(reader, operation, error))
    }

    /// Adds an error to the audit if it is a denial.
    pub(crate) fn record(&self, reader: &Reader, operation: Operation<'_>, error: &RequestError) {
        if let RequestError::Refused(KvError::Auth(cause)) = error
            && let Some((caller, audit)) = self.0.as_deref()
            && cause.is_denial()
        {
            let denied = AuditOutcome::Denied(cause.clone());
            let name = operation.name();
            let record = AuditRecord::new(caller.clone(), name, reader.revision(), denied);
            audit.publish_in(&tracing::Span::current(), &[record]);
        }
    }
}

impl GatedRequest {
    /// Calls `read` if the caller may make the request.
    pub(crate) fn pass<T>(&self, reader: &Reader, read: impl FnOnce() -> Outcome<T>) -> Outcome<T> {
        match &self.0 {
            Some((gate, query)) => gate.pass(reader, Operation::of(query), read),
            None => read(),
        }
    }
}
