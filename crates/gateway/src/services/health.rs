//! The standard gRPC health service.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use quorate::gateway::GatewayHost;
use tonic::{Request, Response, Status};

use crate::pages::old_version;
use crate::proto::health::health_check_response::ServingStatus;
use crate::proto::health::health_server::Health;
use crate::proto::health::{HealthCheckRequest, HealthCheckResponse};

/// Reports that the server is serving once the member's client addresses are published, and
/// while its replica is ready. The health of the member itself is reported by `/readyz`.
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
        let Ok(first) = self.check_now(&request) else {
            let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown as i32 };
            return Ok(Response::new(stream::iter([Ok(unknown)]).chain(stream::pending()).boxed()));
        };
        let changes = stream::unfold((self.0.clone(), first), |(host, last)| async move {
            let interval = if last == SERVING { SERVING_INTERVAL } else { WAITING_INTERVAL };
            loop {
                tokio::time::sleep(interval).await;
                let status = status(&host);
                if status != last {
                    return Some((Ok(status), (host, status)));
                }
            }
        });
        let received = stream::iter([Ok(first)]).chain(changes).boxed();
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
        Ok(status(&self.0))
    }
}

fn status(host: &GatewayHost) -> HealthCheckResponse {
    let is_old = || host.member().is_some_and(|member| old_version(&member).is_some());
    if host.is_published() && host.unreadiness().is_none() && !is_old() {
        SERVING
    } else {
        NOT_SERVING
    }
}

const SERVING: HealthCheckResponse = HealthCheckResponse { status: ServingStatus::Serving as i32 };
const NOT_SERVING: HealthCheckResponse =
    HealthCheckResponse { status: ServingStatus::NotServing as i32 };

/// How often a stream looks for a change. Most streams stay open while the server is serving.
const SERVING_INTERVAL: Duration = Duration::from_millis(500);
const WAITING_INTERVAL: Duration = Duration::from_millis(20);
