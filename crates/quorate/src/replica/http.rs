//! A whole HTTP service on a replica: its port, its probes, its metrics, its tasks and its signal.

use std::net::SocketAddr;
use std::panic::Location;
use std::pin::Pin;
use std::{fmt, io};

use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use quorate_supervisor::Readiness;
use tokio::net::{TcpListener, ToSocketAddrs};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;
use tracing::{info, warn};

use super::Replica;
use super::router::either;
use super::settings::MetricsPort;
use super::simulated::MACHINE;
use crate::error::ServeError;
use crate::member::monitoring::problems::Problem;
use crate::member::router::{ServedRoutes, serve_beside};

impl Replica {
    /// Serves `app` at `address` until `SIGTERM` or `SIGINT`, and then stops the server and the
    /// replica in order, as [`Self::serve`] does. Needs the feature `axum`.
    ///
    /// It adds the [probes](Self::probes) `/live` and `/ready`. The [metrics](Self::metrics_routes)
    /// are on a [port of their own](crate::Replicas::metrics_at), by default 9464, where `/ready`
    /// also says what the replica waits for. Keep that port private.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// # let routes = axum::Router::new();
    /// let replica = quorate::Replica::from_env()?;
    /// replica.serve_http("0.0.0.0:8080", routes.with_state(replica.client())).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`ServeError::Listen`] if an address cannot be bound, and else those of [`Self::on_stop`].
    ///
    /// # Panics
    ///
    /// If `app` has one of the routes `/live`, `/ready` and `/quorate`.
    pub async fn serve_http(
        &self,
        address: impl ToSocketAddrs + fmt::Debug,
        app: Router,
    ) -> Result<(), ServeError> {
        let _has_no_such_routes = app.clone().merge(self.probes());
        let stop = stop_signal().map_err(|cause| ServeError::listen("signals", cause))?;
        let failed = |cause| ServeError::listen(&format!("{address:?}"), cause);
        let listener = TcpListener::bind(&address).await.map_err(failed)?;
        let own = listener.local_addr().map_err(failed)?;
        let _metrics = self.serve_metrics(own).await?;
        info!(address = %own, "serving HTTP");
        let routes = ServedRoutes { app, probes: Some(self.probes()) };
        Ok(self.serve_routes(listener, routes, stop).await?)
    }

    /// Returns the routes of the platform's probes, for a server of your own. Needs the feature
    /// `axum`.
    ///
    /// `/live` has the status 200 while the process runs, because no restart helps a replica that
    /// waits. `/ready` has 200 or 503 by [`Self::readiness`]. Neither shows addresses or keys.
    pub fn probes<S: Clone + Send + Sync + 'static>(&self) -> Router<S> {
        self.probes_with(|readiness| match readiness {
            Readiness::Waiting(cause) => format!("waiting: {}", Problem::of_wait(cause).name()),
            other => other.to_string(),
        })
    }

    /// Returns the route `/metrics`, in the format of Prometheus. It shows names of queues and
    /// members, so merge it into a public router only by choice. Needs the feature `axum`.
    pub fn metrics_routes<S: Clone + Send + Sync + 'static>(&self) -> Router<S> {
        let shared = self.0.0.clone();
        let page = async move || {
            let text = shared.metrics().into_set().render_prometheus();
            ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text)
        };
        Router::new().route("/metrics", get(page))
    }

    /// Runs background work on the present tokio runtime, such as a runner. If it ends with an
    /// error or a panic, that is logged, and is the problem `runner_ended`. Needs the feature
    /// `axum`.
    ///
    /// ```
    /// # fn example(replica: &quorate::Replica) {
    /// # async fn write_reports(_: &quorate::recipes::Shard) -> std::io::Result<()> { Ok(()) }
    /// replica.spawn(replica.client().singleton("reports").run(write_reports));
    /// # }
    /// ```
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    #[track_caller]
    pub fn spawn<E>(
        &self,
        task: impl Future<Output = Result<(), E>> + Send + 'static,
    ) -> JoinHandle<()>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>> + 'static,
    {
        let caller = Location::caller();
        let name = format!("{}:{}", caller.file(), caller.line());
        tokio::spawn(self.client().supervise(name, task))
    }

    fn probes_with<S>(&self, text_of: fn(&Readiness) -> String) -> Router<S>
    where
        S: Clone + Send + Sync + 'static,
    {
        let shared = self.0.0.clone();
        let ready = async move || -> Response {
            let readiness = shared.shown_readiness();
            let is_ready = readiness.is_ready();
            let status = if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            (status, text_of(&readiness) + "\n").into_response()
        };
        Router::new().route("/live", get("running\n")).route("/ready", get(ready))
    }

    /// Serves the metrics beside the service at `own`, until the result is dropped.
    async fn serve_metrics(&self, own: SocketAddr) -> Result<Option<AbortOnDrop>, ServeError> {
        let listener = match &self.shared().metrics_port {
            MetricsPort::At(address) => {
                let bound = TcpListener::bind(address).await;
                bound.map_err(|cause| ServeError::listen(&format!("{address:?}"), cause))?
            }
            MetricsPort::Default if MACHINE.get().is_none() => {
                match TcpListener::bind((own.ip(), METRICS_PORT)).await {
                    Ok(listener) => listener,
                    Err(error) => {
                        warn!(%error, "serving no metrics on port {METRICS_PORT}; see metrics_at");
                        return Ok(None);
                    }
                }
            }
            MetricsPort::Default | MetricsPort::None => return Ok(None),
        };
        let routes = self.metrics_routes().merge(self.probes_with(Readiness::to_string));
        Ok(Some(AbortOnDrop(tokio::spawn(serve_beside(listener, routes)))))
    }
}

struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Begins to listen for the signals to stop, which then no longer end the process.
fn stop_signal() -> io::Result<Pin<Box<dyn Future<Output = ()> + Send>>> {
    if let Some(machine) = MACHINE.get() {
        return Ok(machine.stop_signal());
    }
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(Box::pin(async move { either(terminate.recv(), interrupt.recv()).await }))
}

/// OpenTelemetry has registered it for exporters to Prometheus.
const METRICS_PORT: u16 = 9464;
