//! Members and remote clients on the port of an axum service.

mod bodies;
pub(crate) mod connection;
mod listener;
pub(crate) mod stream;
pub(crate) mod table;

use std::future::IntoFuture as _;
use std::net::SocketAddr;
use std::sync::{Arc, Once};
use std::time::Duration;
use std::{fmt, io};

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::serve::Listener;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto::upgrade::downcast;
use quorate_streams::{Socket, UPGRADE_PATH, UPGRADE_PROTOCOL};
use quorate_supervisor::internal::StopDeadlines;
use quorate_transport::tcp::TcpTransport;
use quorate_types::ByteSize;
use sha1_smol::Sha1;
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};

use self::listener::{HttpCaller, LimitedListener};
use self::stream::WatchedStream;
use crate::config::route::RouteExposure;
use crate::data::descriptors::Share;
use crate::error::Error;
use crate::member::node::Node;
use crate::member::simulated::DEVICES;

impl Node {
    /// Returns the route `/quorate`, which passes the connections of members and remote clients to
    /// this member. Its address is then `http://host:port/quorate`. Needs the feature `axum`.
    ///
    /// Callers authenticate on the connection as they do on the member's own port, so keep the
    /// route outside the service's authentication. With [`Security::Insecure`](crate::Security),
    /// every caller that reaches the route controls the cluster, and a warning is logged.
    ///
    /// [`Self::serve`] also orders the shutdown. With a server of your own, await [`Self::close`]
    /// before the runtime ends. A graceful shutdown of axum neither awaits nor closes the member's
    /// connections, but it refuses new ones.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let app = axum::Router::<()>::new().merge(node.router());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn router<S: Clone + Send + Sync + 'static>(&self) -> Router<S> {
        self.entrance().router()
    }

    /// Serves `app` and [`Self::router`] on `listener` until `shutdown` completes, and then closes
    /// the member and the server. Needs the feature `axum`, and a runtime with timers.
    ///
    /// If the member has a port of its own and its address does not name the route, the route
    /// admits only members and clients with a secret or with TLS.
    ///
    /// Handlers can extract `ConnectInfo<SocketAddr>`. For a layer that runs before the routing,
    /// pass `Router::new().fallback_service(layer.layer(app))`.
    ///
    /// The server leaves the member its [share](crate::descriptors::Share) of the file descriptors,
    /// and further connections wait. A new one that sends no complete header within 75 s is closed.
    /// A full server closes it after 1 s, and connections that were unused for 15 s, too. A header
    /// has at most 128 KiB. Idle connections and headers take at most an eighth of the
    /// [memory budget](crate::Config::memory); beyond that, the longest idle ones are closed.
    ///
    /// The shutdown has three steps:
    ///
    /// 1. New requests to `app` get the status 503. Running handlers have 10 s to respond.
    /// 2. The member [closes](Self::close). It is reachable until it has transferred leadership.
    /// 3. The server stops accepting. Responses that are still being sent have 10 s to end, or
    ///    less, so that the shutdown fits into 30 s.
    ///
    /// ```no_run
    /// # async fn run(config: quorate::Config) -> Result<(), Box<dyn std::error::Error>> {
    /// # let shutdown = std::future::pending();
    /// let listener = tokio::net::TcpListener::bind("0.0.0.0:8080").await?;
    /// let node = tokio::task::spawn_blocking(|| quorate::Node::open(config)).await??;
    /// let app = axum::Router::new().with_state(node.client());
    /// node.serve(listener, app, shutdown).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Those of [`Self::close`].
    ///
    /// # Panics
    ///
    /// If `app` has the route `/quorate` already.
    pub async fn serve<L>(
        self,
        listener: L,
        app: Router,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Error>
    where
        L: Listener<Addr: fmt::Debug>,
    {
        let client = self.client();
        let deadlines = StopDeadlines::new(GRACE_PERIOD);
        let signal = async {
            shutdown.await;
            client.stop_work(client.now() + deadlines.work());
        };
        let entrance = self.entrance();
        let close = async {
            client.work_ended().await;
            self.close().await
        };
        serve_with(entrance, listener, ServedRoutes { app, probes: None }, signal, deadlines, close)
            .await
    }

    fn entrance(&self) -> Entrance {
        let member = self.member().clone();
        let exposure = member.exposure;
        let room = member.memory.pools.connection_room;
        let transport = move || match (&member.tcp, member.stop_error()) {
            (None, _) => {
                Err((StatusCode::NOT_IMPLEMENTED, "the member is not configured with `over_tcp`\n"))
            }
            (_, Some(_)) => Err((StatusCode::SERVICE_UNAVAILABLE, "the member has stopped\n")),
            (Some(tcp), None) => Ok(tcp.clone()),
        };
        Entrance::new(room, move || (exposure, transport()))
    }
}

/// The state of the route.
#[derive(Clone)]
pub(crate) struct Entrance {
    look: Arc<dyn Fn() -> EntranceState + Send + Sync>,
    /// Whether the application has added the route itself.
    is_explicit: bool,
    warning: Arc<Once>,
    /// The memory for the headers and the idle connections of a server.
    room: ByteSize,
}

/// With the transport that takes connections now.
type EntranceState = (RouteExposure, Result<Arc<TcpTransport>, HttpRefusal>);

type HttpRefusal = (StatusCode, &'static str);

impl Entrance {
    pub(crate) fn new(
        room: ByteSize,
        look: impl Fn() -> EntranceState + Send + Sync + 'static,
    ) -> Self {
        Self { look: Arc::new(look), is_explicit: false, warning: Arc::new(Once::new()), room }
    }

    pub(crate) fn router<S: Clone + Send + Sync + 'static>(mut self) -> Router<S> {
        self.is_explicit = true;
        let _warned = self.open();
        Router::new().route(UPGRADE_PATH, get(upgrade)).with_state(self)
    }

    /// Returns the transport, and whether it must refuse callers without credentials.
    fn open(&self) -> Result<(Arc<TcpTransport>, bool), HttpRefusal> {
        let (exposure, tcp) = (self.look)();
        let is_wanted = self.is_explicit || exposure.is_needed;
        if is_wanted && exposure.admits_anyone {
            self.warning.call_once(|| {
                tracing::warn!(
                    "the route {UPGRADE_PATH} asks for no credentials, so every caller that \
                     reaches it can read and change all keys: give members and clients a secret"
                );
            });
        }
        let tcp = tcp?;
        if !is_wanted && !exposure.has_credentials {
            return Err((StatusCode::FORBIDDEN, "connect to the member's own port\n"));
        }
        Ok((tcp, !is_wanted))
    }
}

/// The routes of an application.
pub(crate) struct ServedRoutes {
    /// A shutdown refuses their new requests, and waits for the running ones.
    pub(crate) app: Router,
    /// They come first, and respond until the server stops.
    pub(crate) probes: Option<Router>,
}

/// Does what [`Node::serve`] describes.
pub(crate) async fn serve_with(
    entrance: Entrance,
    listener: impl Listener<Addr: fmt::Debug>,
    routes: ServedRoutes,
    shutdown: impl Future<Output = ()>,
    deadlines: StopDeadlines,
    close: impl Future<Output = Result<(), Error>>,
) -> Result<(), Error> {
    let _warned = entrance.open();
    let drain_time = deadlines.drain();
    let room = entrance.room;
    // Each running handler holds a receiver.
    let draining = watch::Sender::new(false);
    let (stop, stopped) = oneshot::channel::<()>();
    let app = with_member(routes, entrance, &draining);
    let app = app.into_make_service_with_connect_info::<HttpCaller>();
    let listener = LimitedListener::new(listener, DEVICES.get().is_none().then(Share::now), room);
    let server = axum::serve(listener, app).with_graceful_shutdown(async {
        let _dropped = stopped.await;
    });
    let server = tokio::spawn(server.into_future());
    shutdown.await;
    let signalled = Instant::now();
    draining.send_replace(true);
    // Handlers that take longer get `Error::Stopped` from the member.
    let _late = timeout(drain_time, draining.closed()).await;
    let closed = close.await;
    drop(stop);
    let time_left = deadlines.close().saturating_sub(signalled.elapsed());
    let _late = timeout(drain_time.min(time_left), server).await;
    closed
}

/// Serves a few routes on a further port, with the same care for connections and little memory.
pub(crate) async fn serve_beside(listener: tokio::net::TcpListener, routes: Router) {
    let share = DEVICES.get().is_none().then(Share::now);
    let listener = LimitedListener::new(listener, share, ByteSize::mib(2));
    let routes = routes.layer(middleware::from_fn(watch_connection));
    let routes = routes.into_make_service_with_connect_info::<HttpCaller>();
    let _never = axum::serve(listener, routes).await;
}

/// Adds the member's route to an application, and the layers that watch and drain its requests.
fn with_member(routes: ServedRoutes, entrance: Entrance, draining: &watch::Sender<bool>) -> Router {
    let mut app = routes.app.layer(middleware::from_fn_with_state(draining.clone(), admit));
    if let Some(probes) = routes.probes {
        app = probes.fallback_service(app);
    }
    // A merged router would bring a fallback without the layer.
    let app = app.route(UPGRADE_PATH, get(upgrade).with_state(entrance));
    app.layer(middleware::from_fn(watch_connection))
}

/// Adds the caller's address to a request, and keeps its connection from counting as idle.
async fn watch_connection(
    ConnectInfo(caller): ConnectInfo<HttpCaller>,
    mut request: Request,
    next: Next,
) -> Response {
    if let Some(address) = caller.address {
        request.extensions_mut().insert(ConnectInfo(address));
    }
    caller.connection.run(request, |request| next.run(request)).await
}

/// Runs a handler of the application, unless the shutdown has begun.
async fn admit(
    State(draining): State<watch::Sender<bool>>,
    request: Request,
    next: Next,
) -> Response {
    let running = draining.subscribe();
    if *running.borrow() {
        return (StatusCode::SERVICE_UNAVAILABLE, [(header::CONNECTION, "close")]).into_response();
    }
    next.run(request).await
}

/// Responds to the handshake of a WebSocket, and passes the connection to the member.
async fn upgrade(State(entrance): State<Entrance>, mut request: Request) -> Response {
    let accept_key = accept_key(request.headers());
    let upgrade = request.extensions_mut().remove::<OnUpgrade>();
    let (Some(accept_key), Some(upgrade)) = (accept_key, upgrade) else {
        let text = "this route takes only WebSocket upgrades of Quorate, over HTTP/1.1\n";
        let headers = [(header::UPGRADE, "websocket")];
        return (StatusCode::UPGRADE_REQUIRED, headers, text).into_response();
    };
    let (tcp, needs_credentials) = match entrance.open() {
        Ok(opened) => opened,
        Err(refusal) => return refusal.into_response(),
    };
    let caller = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|it| it.0.to_string());
    tokio::spawn(async move {
        // After a failure the connection is closed, and the caller tries again.
        let Ok(Ok(socket)) = upgrade.await.map(into_socket) else { return };
        let address = caller.unwrap_or_else(|| socket.address().to_owned());
        let _stopped =
            tcp.accept(socket.with_address(address).with_need_of_credentials(needs_credentials));
    });
    let headers = [
        (header::CONNECTION, "upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_ACCEPT, &accept_key),
        (header::SEC_WEBSOCKET_PROTOCOL, UPGRADE_PROTOCOL),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

/// Returns the value of `Sec-WebSocket-Accept` (RFC 6455, section 4.2.2), if the request is valid.
fn accept_key(headers: &HeaderMap) -> Option<String> {
    let has = |name: HeaderName, wanted: &str| {
        let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).any(|it| it.trim().eq_ignore_ascii_case(wanted))
    };
    if !has(header::UPGRADE, "websocket") || !has(header::SEC_WEBSOCKET_PROTOCOL, UPGRADE_PROTOCOL)
    {
        return None;
    }
    let mut hasher = Sha1::from(headers.get(header::SEC_WEBSOCKET_KEY)?);
    hasher.update(WEBSOCKET_GUID.as_bytes());
    Some(STANDARD.encode(hasher.digest().bytes()))
}

/// Takes a TCP connection out of the runtime, so that busy handlers delay no heartbeat. Any other
/// stream is relayed.
fn into_socket(upgraded: Upgraded) -> io::Result<Socket> {
    let watched = downcast::<TokioIo<WatchedStream<TcpStream>>>(upgraded);
    let parts = watched.map(|it| (it.io.into_inner().stream, it.read_buf)).or_else(|upgraded| {
        downcast::<TokioIo<TcpStream>>(upgraded).map(|it| (it.io.into_inner(), it.read_buf))
    });
    match parts {
        Ok((stream, unread)) if unread.is_empty() => Ok(stream.into_std()?.into()),
        // The caller has sent bytes before it had the response, which the protocol forbids.
        Ok(_) => Err(io::ErrorKind::InvalidData.into()),
        Err(upgraded) => Socket::relay_tokio(TokioIo::new(upgraded)),
    }
}

/// The default of Kubernetes. A third of it is more than the default request timeout.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

const WEBSOCKET_GUID: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
