//! The requests to a registry, as gRPC. They are few, so each has a connection of its own.

use std::error::Error;
use std::time::Duration;

use tonic::{Code, Status};

use super::{TokenRegistry, V3Method, V3Response};
use crate::error::DiscoveryError;
use crate::grpc::{Connection, Pair, SetupError, WatchRequest};
use crate::http::{BODY_SIZE_MAX, WAIT_TIMEOUT};

impl TokenRegistry<'_> {
    /// Sends a request once. Returns `None` if it must be repeated.
    pub(super) fn ask_by_grpc(
        &mut self,
        method: V3Method,
        key: &str,
        second: &str,
    ) -> Result<Option<V3Response>, DiscoveryError> {
        let request = Pair::new(key, second);
        let call = async move |etcd: Connection| etcd.call(method.grpc, request).await;
        let response = self.call(self.token.timeout, call)?;
        match response.unwrap_or_else(|| Err(Status::deadline_exceeded("request timed out"))) {
            Ok(response) => Ok(Some(response)),
            Err(status) => self.recover(&status).map(|()| None),
        }
    }

    /// Waits as [`Self::wait`] does.
    pub(super) fn wait_by_grpc(&mut self, revision: u64) -> Result<bool, DiscoveryError> {
        let request = WatchRequest::new(self.span(), revision.saturating_add(1) as i64, false);
        let watch = async move |etcd: Connection| {
            let mut responses = etcd.stream::<()>("Watch/Watch", request, false).await?;
            // The first response only confirms the watch.
            responses.message().await?;
            responses.message().await?.ok_or_else(|| Status::unavailable("the watch has ended"))
        };
        match self.call(WAIT_TIMEOUT, watch)? {
            Some(Err(status)) => self.recover(&status).map(|()| false),
            response => Ok(response.is_some()),
        }
    }

    /// Connects, logs in, and runs `work`. Returns `None` if that takes longer than `timeout`.
    fn call<T: Send + 'static>(
        &self,
        timeout: Duration,
        work: impl AsyncFnOnce(Connection) -> Result<T, Status> + Send + 'static,
    ) -> Result<Option<Result<T, Status>>, DiscoveryError> {
        let url = self.token.endpoints[self.endpoint].clone();
        let credentials = self.token.credentials.clone();
        self.course.run(move || {
            let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return Some(Err(error.into())),
            };
            let call = async {
                // The timeout of the whole call comes first.
                let etcd = Connection::new(&url, &credentials, Duration::MAX, BODY_SIZE_MAX);
                let mut etcd = etcd.map_err(refusal)?;
                if let Some((name, password)) = &credentials.user {
                    etcd = etcd.log_in(name, password).await?;
                }
                work(etcd).await
            };
            runtime.block_on(async { tokio::time::timeout(timeout, call).await.ok() })
        })
    }

    fn recover(&mut self, status: &Status) -> Result<(), DiscoveryError> {
        let root = std::iter::successors(status.source(), |cause| (*cause).source()).last();
        let detail = root.map_or(status.message().to_owned(), ToString::to_string);
        // A wrong password, a missing user or a missing permission, unless only HTTP says so.
        let is_denied = matches!(status.code(), Code::InvalidArgument | Code::PermissionDenied);
        if is_denied && !detail.starts_with("grpc-status header missing") {
            return Err(DiscoveryError::InvalidCredentials { detail });
        }
        self.try_next_endpoint(format!("gRPC at {}: {detail}", self.token.endpoints[self.endpoint]))
    }
}

/// Converts an error to the status that the server would have for it.
fn refusal(error: SetupError) -> Status {
    match error {
        SetupError::InvalidUrl => Status::unavailable("invalid host"),
        SetupError::Read(file, cause) => {
            Status::invalid_argument(format!("{}: {cause}", file.display()))
        }
        SetupError::Unusable(detail) => Status::invalid_argument(detail),
    }
}
