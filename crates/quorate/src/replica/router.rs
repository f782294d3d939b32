//! A replica on the port of an axum service.

use std::fmt;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use axum::serve::Listener;
use tower_service::Service as _;

use crate::error::Error;
use crate::member::router::{Entrance, ServedRoutes, serve_with};
use crate::replica::Replica;

impl Replica {
    /// Returns the route `/quorate`, as [`Node::router`](crate::Node::router) does. The address of
    /// the [`Replicas`](crate::Replicas) is then `http://name:port/quorate`. Needs the feature
    /// `axum`.
    pub fn router<S: Clone + Send + Sync + 'static>(&self) -> Router<S> {
        self.entrance().router()
    }

    /// Serves `app` and the route `/quorate` as [`Node::serve`](crate::Node::serve) does, until
    /// `shutdown` completes or the replica stops. It then ends both in the same order, with
    /// [`Self::shutdown`]. Handlers, and then responses, have a third of the
    /// [grace period](crate::Replicas::grace_period). Needs the feature `axum`.
    ///
    /// [`Self::serve_http`] also binds the port, listens for the signal, and adds probes. If `app`
    /// can be built only from what the store holds, use [`Self::open_and_serve`].
    ///
    /// ```
    /// # use quorate::{Config, Replica, Replicas};
    /// # async fn example(config: Config) -> Result<(), Box<dyn std::error::Error>> {
    /// # let (routes, sigterm) = (axum::Router::new(), async {});
    /// let listener = tokio::net::TcpListener::bind("0.0.0.0:8080").await?;
    /// let replica = Replica::start(config, Replicas::dns("http://shop-peers:8080/quorate"))?;
    /// let app = routes.with_state(replica.client());
    /// // Do not await `on_ready` first: the replicas reach each other through this server.
    /// replica.serve(listener, app, sigterm).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// Those of [`Self::on_stop`].
    ///
    /// # Panics
    ///
    /// If `app` has the route `/quorate` already.
    pub async fn serve<L>(
        &self,
        listener: L,
        app: Router,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Error>
    where
        L: Listener<Addr: fmt::Debug>,
    {
        self.serve_routes(listener, ServedRoutes { app, probes: None }, shutdown).await
    }

    /// Serves as [`Self::serve`] does, for a service that must use the store before it takes
    /// requests: to load its settings, or to fill a cache. Needs the feature `axum`.
    ///
    /// The routes of `probes` are served at once, and until the replica has stopped. When the
    /// replica is [ready](Self::on_ready), `open` is awaited, and its router then gets all other
    /// paths. Until then, these get the status 503. So put the liveness probe and the metrics into
    /// `probes`, and the readiness probe into the router of `open`. A path of `probes` is its own
    /// for all methods, and its fallback is never used.
    ///
    /// If the shutdown begins before `open` has completed, that is dropped.
    ///
    /// ```
    /// # use axum::{Router, routing::get};
    /// # use quorate::{Error, Replica};
    /// # async fn example(replica: Replica, listener: tokio::net::TcpListener)
    /// # -> Result<(), Error> {
    /// # let (routes, sigterm) = (Router::new(), async {});
    /// let probes = Router::new().route("/live", get("running\n"));
    /// let open = async { Ok(routes.with_state(replica.client().cached("prices/").await?)) };
    /// replica.open_and_serve(listener, probes, open, sigterm).await
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The error of `open`, which is logged at once, after the replica has shut down in order.
    /// Otherwise those of [`Self::serve`].
    ///
    /// # Panics
    ///
    /// If `probes` has the route `/quorate` already.
    pub async fn open_and_serve<L, E>(
        &self,
        listener: L,
        probes: Router,
        open: impl Future<Output = Result<Router, E>>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), E>
    where
        L: Listener<Addr: fmt::Debug>,
        E: From<Error> + fmt::Display,
    {
        let opened = Arc::new(OnceLock::new());
        let routes = ServedRoutes { app: self.later_routes(opened.clone()), probes: Some(probes) };
        let mut failure = None;
        // It completes only if `open` fails. If the replica stops, `serve` reports the cause.
        let opening = async {
            if self.on_ready().await.is_ok() {
                match open.await {
                    Ok(routes) => _ = opened.set(routes),
                    Err(error) => {
                        // The shutdown may take most of the grace period.
                        tracing::error!("cannot open the service, so it stops: {error:#}");
                        failure = Some(error);
                        return;
                    }
                }
            }
            pending().await
        };
        let served = self.serve_routes(listener, routes, either(shutdown, opening)).await;
        match failure {
            Some(error) => Err(error),
            None => Ok(served?),
        }
    }

    pub(super) async fn serve_routes(
        &self,
        listener: impl Listener<Addr: fmt::Debug>,
        routes: ServedRoutes,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        let signal = async {
            either(self.on_stop(), shutdown).await;
            self.shared().note_signal();
        };
        let close = async { self.shutdown().await };
        serve_with(self.entrance(), listener, routes, signal, self.shared().deadlines, close).await
    }

    /// Returns a router that passes all requests to the one in `opened`, once there is one.
    fn later_routes(&self, opened: Arc<OnceLock<Router>>) -> Router {
        let replica = self.0.0.clone();
        Router::new().fallback(async move |request: Request| {
            if let Some(routes) = opened.get() {
                // A router is always ready.
                return routes.clone().call(request).await.into_response();
            }
            let text = match &replica.state.lock().readiness {
                readiness if readiness.is_ready() => "opening\n".to_owned(),
                readiness => format!("{readiness}\n"),
            };
            (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
        })
    }

    fn entrance(&self) -> Entrance {
        let shared = self.0.0.clone();
        let closed = (StatusCode::SERVICE_UNAVAILABLE, "the replica takes no connections now\n");
        Entrance::new(shared.gateway.pools.connection_room, move || {
            let state = shared.state.lock();
            (state.exposure, state.tcp.clone().ok_or(closed))
        })
    }
}

/// Waits until one of two futures completes, and drops both.
pub(super) async fn either(first: impl Future, second: impl Future) {
    let mut first = pin!(first);
    let mut second = pin!(second);
    poll_fn(|context| match first.as_mut().poll(context) {
        Poll::Ready(_) => Poll::Ready(()),
        Poll::Pending => second.as_mut().poll(context).map(drop),
    })
    .await;
}
