//! The standard gRPC health service.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use quorate::gateway::GatewayHost;
use tonic::{Request, Response, Status};

use crate::proto::health::health_check_response::ServingStatus;
use crate::proto::health::health_server::Health;
use crate::proto::health::{HealthCheckRequest, HealthCheckResponse};
use crate::refusal;

/// Reports that the server is serving once the member's client addresses are published. The health
/// of the member itself is reported by `/readyz`.
pub(crate) struct HealthService(pub(crate) GatewayHost);

#[tonic::async_trait]
impl Health for HealthService {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        self.check_now(&request).map(Response::new)
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown as i32 };
        let first = self.check_now(&request).unwrap_or(unknown);
        let is_last = first == SERVING || first == unknown;
        let first = stream::once(std::future::ready(Ok(first)));
        let host = self.0.clone();
        let published = stream::once(async move {
            while !serves(&host) {
                host.after(LOOK_INTERVAL).await.map_err(refusal::status)?;
            }
            Ok(SERVING)
        });
        // The status does not change again until the server shuts down, which ends the stream.
        let received = match is_last {
            true => first.chain(stream::pending()).boxed(),
            false => first.chain(published).chain(stream::pending()).boxed(),
        };
        Ok(Response::new(received))
    }
}

impl HealthService {
    fn check_now(
        &self,
        request: &Request<HealthCheckRequest>,
    ) -> Result<HealthCheckResponse, Status> {
        if !request.get_ref().service.is_empty() {
            return Err(Status::not_found("unknown service"));
        }
        let not_serving = HealthCheckResponse { status: ServingStatus::NotServing as i32 };
        Ok(if serves(&self.0) { SERVING } else { not_serving })
    }
}

fn serves(host: &GatewayHost) -> bool {
    host.is_published() && host.unreadiness().is_none()
}

const SERVING: HealthCheckResponse = HealthCheckResponse { status: ServingStatus::Serving as i32 };
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
