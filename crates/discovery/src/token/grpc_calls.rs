//! The requests to a registry, as gRPC.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;

use super::{Answered, Method, Registry};
use crate::error::DiscoveryError;
use crate::grpc::{Endpoint, Failure, Pair};
use crate::http::WAIT_TIMEOUT;

impl Registry<'_> {
    /// Sends a request once. Returns `None` if it must be repeated.
    pub(super) fn ask_by_grpc(
        &mut self,
        method: Method,
        key: &str,
        second: &str,
    ) -> Result<Option<Answered>, DiscoveryError> {
        let request = Pair::encoded(key, second);
        match self.call(method.grpc, request, 0, self.token.timeout)? {
            Ok(response) => Answered::decode(response)
                .map(Some)
                .map_err(|error| DiscoveryError::InvalidAnswer { detail: error.to_string() }),
            Err(failure) => self.recover(failure).map(|()| None),
        }
    }

    /// Waits as [`Self::wait`] does.
    pub(super) fn wait_by_grpc(&mut self, revision: u64) -> Result<bool, DiscoveryError> {
        let (key, range_end) = self.span();
        let create =
            WatchCreateRequest { key, range_end, start_revision: revision.saturating_add(1) };
        // The first response only confirms the watch.
        match self.call(
            "Watch/Watch",
            Pair::encoded(create.encode_to_vec(), ""),
            1,
            WAIT_TIMEOUT,
        )? {
            Ok(_) => Ok(true),
            Err(Failure::TimedOut) => Ok(false),
            Err(failure) => self.recover(failure).map(|()| false),
        }
    }

    fn call(
        &self,
        method: &'static str,
        request: Vec<u8>,
        skipped: u32,
        timeout: Duration,
    ) -> Result<Result<Bytes, Failure>, DiscoveryError> {
        let url = self.token.endpoints[self.endpoint].trim_end_matches('/').to_owned();
        let credentials = &self.token.credentials;
        let tls = url.starts_with("https://").then(|| credentials.tls()).transpose()?;
        let endpoint = Endpoint { url, tls, user: credentials.user.clone(), timeout };
        self.course.run(move || endpoint.call(method, &request, skipped))
    }

    fn recover(&mut self, failure: Failure) -> Result<(), DiscoveryError> {
        let cause = match failure {
            Failure::Denied(detail) => return Err(DiscoveryError::InvalidCredentials { detail }),
            Failure::TimedOut => "request timed out".to_owned(),
            Failure::Broken(cause) => cause,
        };
        self.try_next_endpoint(format!("gRPC at {}: {cause}", self.token.endpoints[self.endpoint]))
    }
}

#[derive(prost::Message)]
struct WatchCreateRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    range_end: String,
    #[prost(uint64, tag = "3")]
    start_revision: u64,
}
