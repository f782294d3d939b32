//! The gRPC services and their routing.

pub(crate) mod access;
pub(crate) mod auth;
pub(crate) mod cluster;
pub(crate) mod election;
pub(crate) mod health;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod lock;
pub(crate) mod maintenance;
pub(crate) mod queue;
pub(crate) mod snapshot;
pub(crate) mod txn_limits;
pub(crate) mod watch;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body::{Body as HttpBody, Frame};
use http_body_util::{BodyExt as _, Full};
use quorate::gateway::GatewayHost;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::{BoxError, Service};

use crate::calls::CallLimits;
use crate::calls::large_request::{ReceivedRequest, is_write};
use crate::console::operations::Operations;
use crate::proto;
use crate::proto::etcdserverpb::auth_server::AuthServer;
use crate::proto::etcdserverpb::cluster_server::ClusterServer;
use crate::proto::etcdserverpb::kv_server::{KvServer, SERVICE_NAME as KV};
use crate::proto::etcdserverpb::lease_server::LeaseServer;
use crate::proto::etcdserverpb::maintenance_server::MaintenanceServer;
use crate::proto::etcdserverpb::watch_server::WatchServer;
use crate::proto::health::health_server::HealthServer;
use crate::proto::v3electionpb::election_server::ElectionServer;
use crate::proto::v3lockpb::lock_server::LockServer;
use crate::refusal;
use crate::services::access::MemberAccess;
use crate::services::health::HealthService;
use crate::services::txn_limits::TxnLimits;

/// The handler of gRPC calls.
#[derive(Clone)]
pub(crate) struct Services(Arc<ServiceTable>);

struct ServiceTable {
    /// Called without routing, because most calls use this service and many of them are short.
    kv: KvServer<MemberAccess>,
    others: Routes,
    txn_limits: TxnLimits,
    supervision: Arc<CallLimits>,
}

impl Services {
    pub(crate) fn new(
        access: &MemberAccess,
        operations: Operations,
        txn_limits: TxnLimits,
        supervision: CallLimits,
    ) -> Self {
        macro_rules! bounded {
            ($server:ident) => {
                $server::new(access.clone()).max_decoding_message_size(txn_limits.size_max)
            };
        }
        let others = Routes::new(bounded!(WatchServer))
            .add_service(bounded!(LeaseServer))
            .add_service(bounded!(ClusterServer))
            .add_service(bounded!(MaintenanceServer))
            .add_service(bounded!(AuthServer))
            .add_service(bounded!(LockServer))
            .add_service(bounded!(ElectionServer))
            .add_service(operations)
            .add_service(HealthServer::new(HealthService(supervision.host.clone())))
            .add_service(descriptions().build_v1().expect("they were written by the build"))
            .add_service(descriptions().build_v1alpha().expect("they were written by the build"))
            .prepare();
        let supervision = Arc::new(supervision);
        Self(Arc::new(ServiceTable { kv: bounded!(KvServer), others, txn_limits, supervision }))
    }

    pub(crate) fn host(&self) -> &GatewayHost {
        &self.0.supervision.host
    }
}

impl ServiceTable {
    /// Passes a put or a transaction on, once it has arrived.
    async fn write(&self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let host = &self.supervision.host;
        let (mut head, mut rest) = request.into_parts();
        let received = ReceivedRequest::read(&mut rest, &head, host, |it| {
            Some(self.txn_limits.wanted_size(it))
        });
        let received = received.await.map_err(|it| it.status(|broken| broken))?;
        let (bytes, turn) = received.into_write(host).await.map_err(refusal::status)?;
        if head.uri.path().ends_with("/Txn") {
            self.txn_limits.check(&bytes)?;
        }
        turn.pass_on(&mut head.extensions);
        let body = Full::new(bytes);
        let Ok(response) = self.kv.clone().call(Request::from_parts(head, body)).await;
        Ok(response)
    }

    /// Passes a call to its service.
    async fn dispatch(&self, request: Request<Body>) -> Response<Body> {
        let path = request.uri().path().strip_prefix('/').and_then(|path| path.strip_prefix(KV));
        let result = match path {
            _ if is_write(request.uri().path()) => {
                return self.write(request).await.unwrap_or_else(Status::into_http);
            }
            Some(method) if method.starts_with('/') => self.kv.clone().call(request).await,
            _ => self.others.clone().call(request).await,
        };
        match result {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }
}

impl<B> Service<Request<B>> for Services
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = axum::response::Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let all = self.0.clone();
        let metrics = all.supervision.metrics.clone();
        let count = move |frame: Frame<Bytes>| {
            let size = frame.data_ref().map_or(0, Bytes::len);
            metrics.received_bytes.fetch_add(size as u64, Ordering::Relaxed);
            frame
        };
        let request = request.map(|body| Body::new(body.map_frame(count)));
        Box::pin(async move {
            let supervision = all.supervision.clone();
            let response = supervision.supervise(request, |request| all.dispatch(request)).await;
            Ok(response.map(axum::body::Body::new))
        })
    }
}

/// Returns the reflection service, which provides the protobuf descriptors to clients.
fn descriptions() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(proto::DESCRIPTORS)
}
