//! A single client connection.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use futures_util::future::BoxFuture;
use http::Request;
use hyper::body::Incoming;
use hyper::service::Service;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use quorate::gateway::HttpConnection;
use tokio::io::{AsyncRead, AsyncWrite};
use tower::Service as _;
use tracing::debug;

use crate::calls::arrival::{ArrivalQueue, CALL_WINDOW};
use crate::calls::outlet::{Outlet, OutletIo};
use crate::calls::{self, ShutdownSignal};
use crate::login::attempts::LoginQueue;
use crate::server::authority::AuthorityFilter;
use crate::server::inline::{InlineCalls, InlineExecutor};
use crate::server::pings::PingLimit;
use crate::server::tls::TlsStream;
use crate::services::Services;
use crate::settings::{ClientLimits, ConnectionPermit, LocalMarker, TlsMarker, WatchPermits};

/// The services offered at an address.
#[derive(Clone)]
pub(crate) struct OfferedServices {
    /// All services, as a router.
    pub(crate) http: Router,
    /// The gRPC services, called without routing.
    pub(crate) grpc: Option<Services>,
    /// Whether the address is for monitoring only, which must work even if clients use up all
    /// connections.
    pub(crate) is_for_monitoring: bool,
    /// The shortest interval between pings of a client; 0 for any.
    pub(crate) ping_interval_min: Duration,
    pub(crate) arrivals: Option<ArrivalQueue>,
}

/// How a client has connected. The default is that of a channel, which has no socket.
#[derive(Default)]
pub(crate) struct ClientOrigin {
    pub(crate) tls: Option<TlsStream>,
    pub(crate) loopback: Option<LocalMarker>,
    pub(crate) permit: Option<ConnectionPermit>,
    pub(crate) watched: Option<Arc<HttpConnection>>,
}

/// Handles the requests of a connection, in HTTP/1.1 or HTTP/2, until the client disconnects or the
/// server shuts down.
pub(crate) async fn serve(
    io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    origin: ClientOrigin,
    mut offered: OfferedServices,
    limits: ClientLimits,
    closing: ShutdownSignal,
) {
    let executor = InlineExecutor::of(origin.watched.clone());
    let mut calls = InlineCalls::new(&executor);
    let mut builder = builder(&limits, executor);
    offered.arrivals = offered.arrivals.map(ArrivalQueue::for_connection);
    if let Some(queue) = &offered.arrivals {
        // An idle connection keeps its buffer. This one still holds the longest URL.
        builder.http1().max_buf_size(2 * CALL_WINDOW as usize);
        builder
            .http2()
            .initial_stream_window_size(CALL_WINDOW)
            .initial_connection_window_size(queue.connection_window());
    }
    let io = AuthorityFilter::new(io, limits.handshake_timeout);
    let io = PingLimit::new(io, offered.ping_interval_min);
    let outlet = Arc::<Outlet>::default();
    let io = TokioIo::new(OutletIo { io, outlet: outlet.clone() });
    let service = RequestHandler {
        offered,
        permits: WatchPermits::new(&limits),
        origin,
        attempts: LoginQueue::default(),
        outlet,
    };
    let served = async {
        let mut connection = pin!(builder.serve_connection_with_upgrades(io, service));
        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            () = closing.begun() => {
                connection.as_mut().graceful_shutdown();
                match tokio::time::timeout(limits.closing_timeout, connection).await {
                    Ok(ended) => ended,
                    Err(_) => return,
                }
            }
        };
        if let Err(error) = ended {
            debug!(%error, "client connection failed");
        }
    };
    calls.run(pin!(served)).await;
}

/// Handles each request of a connection.
struct RequestHandler {
    offered: OfferedServices,
    permits: WatchPermits,
    origin: ClientOrigin,
    attempts: LoginQueue,
    outlet: Arc<Outlet>,
}

impl Service<Request<Incoming>> for RequestHandler {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        request.extensions_mut().insert(self.permits.clone());
        request.extensions_mut().insert(self.attempts.clone());
        if let Some(queue) = &self.offered.arrivals {
            request.extensions_mut().insert(queue.clone());
        }
        if let Some(TlsStream { name: Some(name) }) = &self.origin.tls {
            request.extensions_mut().insert(name.clone());
        }
        // The call of a web page takes the way through the guards.
        if let Some(services) = &self.offered.grpc
            && calls::is_call(&request)
            && !request.headers().contains_key(http::header::ORIGIN)
        {
            // The executor counts the calls of HTTP/2, but not their headers.
            let is_counted = request.version() >= http::Version::HTTP_2
                && HttpConnection::counted_header_size(&request) == 0;
            return match self.origin.watched.clone().filter(|_| !is_counted) {
                Some(watched) => run_counted(watched, services.clone(), request),
                None => services.clone().call(request),
            };
        }
        if let Some(permit) = &self.origin.permit {
            request.extensions_mut().insert(permit.clone());
        }
        request.extensions_mut().insert(self.outlet.clone());
        if self.origin.tls.is_some() {
            request.extensions_mut().insert(TlsMarker);
        }
        if let Some(loopback) = self.origin.loopback {
            request.extensions_mut().insert(loopback);
        }
        match self.origin.watched.clone() {
            Some(watched) => run_counted(watched, self.offered.http.clone(), request),
            None => Box::pin(self.offered.http.clone().call(request)),
        }
    }
}

/// Runs a request, during which its connection is not idle.
fn run_counted<S>(
    watched: Arc<HttpConnection>,
    mut service: S,
    request: Request<Incoming>,
) -> BoxFuture<'static, Result<Response, Infallible>>
where
    S: tower::Service<Request<Body>, Response = Response, Error = Infallible, Future: Send>,
    S: Send + 'static,
{
    let handle = async move |request| {
        let Ok(response) = service.call(request).await;
        response
    };
    Box::pin(async move { Ok(watched.run(request.map(Body::new), handle).await) })
}

fn builder(limits: &ClientLimits, executor: InlineExecutor) -> Builder<InlineExecutor> {
    let sends_pings = !limits.ping_interval.is_zero() && !limits.ping_timeout.is_zero();
    let mut builder = Builder::new(executor);
    builder.http1().timer(TokioTimer::new()).header_read_timeout(limits.header_timeout);
    // Otherwise each chunk is copied into a buffer, which keeps the size of the largest one.
    builder.http1().writev(true);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.streams_max)
        .keep_alive_interval(sends_pings.then_some(limits.ping_interval))
        .keep_alive_timeout(limits.ping_timeout);
    builder
}
