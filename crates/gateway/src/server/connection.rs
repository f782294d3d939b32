//! A single client connection.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use axum::Router;
use axum::response::Response;
use futures_util::future::BoxFuture;
use http::Request;
use hyper::body::Incoming;
use hyper::service::Service;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite};
use tower::Service as _;
use tracing::debug;

use crate::calls::{self, Closing};
use crate::login::attempts::Attempts;
use crate::server::authority::Repaired;
use crate::server::inline::{Calls, Executor};
use crate::server::pings::PingLimit;
use crate::server::tls::Secured;
use crate::services::Services;
use crate::settings::{ClientLimits, ConnectionPermit, Encrypted, Loopback, WatchPermits};

/// The services offered at an address.
#[derive(Clone)]
pub(crate) struct Offered {
    /// All services, as a router.
    pub(crate) http: Router,
    /// The gRPC services, called without routing.
    pub(crate) grpc: Option<Services>,
    /// Whether the address is for monitoring only, which must work even if clients use up all
    /// connections.
    pub(crate) is_for_monitoring: bool,
    /// The shortest interval between pings of a client; 0 for any.
    pub(crate) ping_interval_min: Duration,
}

/// Handles the requests of a connection, in HTTP/1.1 or HTTP/2, until the client disconnects or the
/// server shuts down.
pub(crate) async fn serve(
    io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    tls: Option<Secured>,
    loopback: Option<Loopback>,
    permit: ConnectionPermit,
    offered: Offered,
    limits: ClientLimits,
    closing: Closing,
) {
    let executor = Executor::default();
    let mut calls = Calls::new(&executor);
    let builder = builder(&limits, executor);
    let io = Repaired::new(io, limits.handshake_timeout);
    let io = TokioIo::new(PingLimit::new(io, offered.ping_interval_min));
    let service = Requests {
        offered,
        places: WatchPermits::new(&limits),
        permit,
        tls,
        loopback,
        attempts: Attempts::default(),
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
struct Requests {
    offered: Offered,
    places: WatchPermits,
    permit: ConnectionPermit,
    tls: Option<Secured>,
    loopback: Option<Loopback>,
    attempts: Attempts,
}

impl Service<Request<Incoming>> for Requests {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        request.extensions_mut().insert(self.places.clone());
        request.extensions_mut().insert(self.attempts.clone());
        if let Some(Secured { name: Some(name) }) = &self.tls {
            request.extensions_mut().insert(name.clone());
        }
        if let Some(services) = &self.offered.grpc
            && calls::is_call(&request)
        {
            return services.clone().call(request);
        }
        request.extensions_mut().insert(self.permit.clone());
        if self.tls.is_some() {
            request.extensions_mut().insert(Encrypted);
        }
        if let Some(loopback) = self.loopback {
            request.extensions_mut().insert(loopback);
        }
        Box::pin(self.offered.http.clone().call(request))
    }
}

fn builder(limits: &ClientLimits, executor: Executor) -> Builder<Executor> {
    let sends_pings = !limits.ping_interval.is_zero() && !limits.ping_timeout.is_zero();
    let mut builder = Builder::new(executor);
    builder.http1().timer(TokioTimer::new()).header_read_timeout(limits.header_timeout);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.streams_max)
        .keep_alive_interval(sends_pings.then_some(limits.ping_interval))
        .keep_alive_timeout(limits.ping_timeout);
    builder
}
