//! The configuration of a gateway.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::any;
use http::{Request, Response};
use quorate::ByteSize;
use quorate::gateway::GatewayHost;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, service_fn};

use crate::browsers::{self, BrowserPolicy};
use crate::calls::arrival::ArrivalQueue;
use crate::calls::large_body::count_http;
use crate::calls::{CallLimits, ShutdownSignal};
use crate::console::operations::Operations;
use crate::console::settings::ConsoleSettings;
use crate::json::{self, JsonHandler};
use crate::login::Authenticator;
use crate::login::settings::AuthSettings;
use crate::metrics::GatewayMetrics;
use crate::server::Gateway;
use crate::server::channel::PipeConnector;
use crate::server::connection::OfferedServices;
use crate::server::socket::{ListenError, Socket};
use crate::server::tls::{LoadedTls, Tls};
use crate::services::Services;
use crate::services::access::MemberAccess;
use crate::services::txn_limits::TxnLimits;
use crate::settings::{ClientLimits, ServiceSet};
use crate::{console, pages, v2};

/// The configuration of a gateway; see [`Gateway::builder`].
#[must_use = "a gateway does nothing until it serves"]
#[derive(Debug)]
pub struct Builder {
    host: GatewayHost,
    addresses: Vec<(String, ServiceSet)>,
    tls: Option<Tls>,
    browsers: BrowserPolicy,
    limits: ClientLimits,
    has_v2: bool,
    has_json: bool,
    ping_interval_min: Duration,
    learners_max: usize,
    auth: AuthSettings,
    console: Option<ConsoleSettings>,
}

/// etcd's gRPC services as a tower service; see [`Builder::into_channel`].
pub type GrpcChannel = BoxCloneSyncService<Request<Body>, Response<Body>, BoxError>;

impl Builder {
    pub(crate) fn new(host: GatewayHost) -> Self {
        Self {
            host,
            addresses: Vec::new(),
            tls: None,
            browsers: BrowserPolicy::default(),
            limits: ClientLimits::default(),
            has_v2: false,
            has_json: true,
            ping_interval_min: Duration::ZERO,
            learners_max: usize::MAX,
            auth: AuthSettings::default(),
            console: None,
        }
    }

    /// Adds an address to listen at: `http://HOST:PORT`, `HOST:PORT` or `unix://PATH`; with
    /// [`Self::tls`] also `https://HOST:PORT` and `unixs://PATH`. With port 0 the system chooses a
    /// port, see [`Gateway::urls`].
    pub fn listen(self, url: impl Into<String>) -> Self {
        self.listen_for(ServiceSet::Everything, url)
    }

    /// Adds an address to listen at that offers only some services.
    pub fn listen_for(mut self, offer: ServiceSet, url: impl Into<String>) -> Self {
        self.addresses.push((url.into(), offer));
        self
    }

    /// Sets the certificates for addresses that start with `https` or `unixs`.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Accepts unencrypted HTTP requests only if they address the server by one of these names,
    /// without a port. This prevents a web page from reaching a member that listens only for the
    /// browser's machine, by means of a domain name that resolves to it (DNS rebinding). Default:
    /// any name. gRPC is not affected, because web pages cannot use it.
    pub fn hosts<Name: Into<String>>(mut self, names: impl IntoIterator<Item = Name>) -> Self {
        self.browsers.hosts = names.into_iter().map(Into::into).collect();
        self
    }

    /// Admits the web pages of these origins, such as `https://example.org`. `*` stands for all.
    /// Default: the requests of pages of other origins than the gateway's are refused. Programs
    /// that send no header `Origin` are not affected.
    pub fn origins<Origin: Into<String>>(
        mut self,
        origins: impl IntoIterator<Item = Origin>,
    ) -> Self {
        self.browsers.origins = origins.into_iter().map(Into::into).collect();
        self
    }

    /// Sets how clients are identified while authentication is enabled.
    pub fn auth(mut self, settings: AuthSettings) -> Self {
        self.auth = settings;
        self
    }

    /// Sets the limits for clients.
    pub fn limits(mut self, limits: ClientLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Enables etcd's v2 API: `/v2/keys` and related paths, stored in the cluster's [v2
    /// store](quorate::Client::v2); and `/new`, which creates discovery URLs for the bootstrap of
    /// other clusters. Default: disabled, as in etcd.
    pub fn with_v2(mut self) -> Self {
        self.has_v2 = true;
        self
    }

    /// Serves a console for browsers at `/console`: members, keys and their history, leases, locks,
    /// jobs and more. Default: disabled.
    ///
    /// The console refuses pages of other origins, whatever [`Self::origins`] allows. While
    /// authentication is disabled, it accepts a domain name without encryption only if
    /// [`Self::hosts`] lists it.
    pub fn with_console(mut self, settings: ConsoleSettings) -> Self {
        self.console = Some(settings);
        self
    }

    /// Disables the JSON API below `/v3/`. Default: enabled.
    pub fn without_json(mut self) -> Self {
        self.has_json = false;
        self
    }

    /// Disconnects clients that repeatedly send HTTP/2 pings at shorter intervals while they get no
    /// responses, like etcd's `--grpc-keepalive-min-time`. Default 0: no limit.
    pub fn ping_interval_min(mut self, interval: Duration) -> Self {
        self.ping_interval_min = interval;
        self
    }

    /// Refuses to add a learner to a cluster that has `count` of them, like etcd's
    /// `--max-learners`. Members that become voters automatically do not count. Default: no limit.
    pub fn learners_max(mut self, count: usize) -> Self {
        self.learners_max = count;
        self
    }

    /// Starts the gateway in its own threads.
    ///
    /// # Errors
    ///
    /// [`ListenError`]. No address is then listened at.
    pub fn serve(self) -> Result<Gateway, ListenError> {
        let credentials = self.tls.clone().map(LoadedTls::read).transpose();
        let credentials = credentials.map_err(ListenError::Certificates)?.map(Arc::new);
        let sockets = self.addresses.iter().map(|(url, _)| Socket::bind(url, credentials.as_ref()));
        let sockets = sockets.collect::<Result<Vec<_>, _>>()?;
        let offers: Vec<ServiceSet> = self.addresses.iter().map(|(_, offer)| *offer).collect();
        let (close, closing) = ShutdownSignal::new();
        let limits = self.limits;
        let room = self.host.connection_room();
        let routers = self.routers(closing.clone());
        let offered = offers.into_iter().map(|offer| routers.of(offer));
        let sockets = sockets.into_iter().zip(offered).collect();
        Gateway::start(sockets, limits, room, (close, closing))
    }

    /// Returns all services as a router for the application's own server, which handles the
    /// connections. Addresses to listen at are ignored.
    ///
    /// That server must reserve file descriptors for the member's stores, or clients can stop the
    /// member: [`Share`](quorate::descriptors::Share) returns how many connections it may hold.
    /// It must also limit failed logins, and its certificates name no users.
    ///
    /// A router needs a server, because a stream progresses only while its response is polled. For
    /// a client in this process, take [`Self::into_channel`].
    pub fn into_router(self) -> Router {
        self.routers(ShutdownSignal::never()).of(ServiceSet::Everything).http
    }

    /// Returns the gRPC services for a client in this process, without a socket. `etcd-client`
    /// takes them with its feature `raw-channel`:
    ///
    /// ```text
    /// let channel = Gateway::for_replica(&replica).into_channel();
    /// let etcd = Client::from_channel(Channel::Custom(channel), None).await?;
    /// ```
    ///
    /// Each call is an HTTP/2 connection in memory, which is served like a socket. So its requests
    /// take effect while nothing reads its responses, until those fill its window: 2 MiB for
    /// renewals and for up to 16 streams of watches, else 64 KiB. An unread stream delays no other
    /// call. The [limits](Self::limits) of a connection apply to each call.
    ///
    /// Create one channel, and clone it for each client: each new one has limits of its own.
    ///
    /// The channel can be created anywhere, and shared between runtimes. A call needs a tokio
    /// runtime with timers, and runs in a task of the one that first polls it.
    pub fn into_channel(mut self) -> GrpcChannel {
        self.console = None;
        let limits = self.limits;
        let offered = self.routers(ShutdownSignal::never()).of(ServiceSet::Grpc);
        let connector = Arc::new(PipeConnector::new(offered, limits));
        GrpcChannel::new(service_fn(move |request| connector.clone().call(request)))
    }

    /// Returns only the routes of the [console](Self::with_console), below `/console`. Merge or
    /// nest them into the application's router, and put its middleware around them. That must
    /// limit failed logins, as with [`Self::into_router`].
    ///
    /// ```
    /// # use quorate_gateway::{ConsoleSettings, Gateway};
    /// # fn app(replica: &quorate::Replica) -> axum::Router {
    /// let console = Gateway::for_replica(replica).into_console(ConsoleSettings::default());
    /// axum::Router::new().nest("/admin", console) // at /admin/console
    /// # }
    /// ```
    pub fn into_console<S: Clone + Send + Sync + 'static>(
        self,
        settings: ConsoleSettings,
    ) -> Router<S> {
        self.with_console(settings).routers(ShutdownSignal::never()).console.with_state(())
    }

    fn routers(self, closing: ShutdownSignal) -> Routers {
        let Self { host, limits, browsers, ping_interval_min, .. } = self;
        host.serve_peer_pages(pages::for_peers);
        let authenticator = Arc::new(Authenticator::new(host.clone(), self.auth));
        let access =
            MemberAccess::new(host.clone(), authenticator.clone(), limits, self.learners_max);
        let counters = Arc::new(GatewayMetrics::new());
        let supervision =
            CallLimits { closing: closing.clone(), host: host.clone(), metrics: counters.clone() };
        let of_member = *host.backend().limits();
        let size_max = message_size_max(&limits, of_member.request_bytes_max);
        let operations = Operations::new(host.clone(), access.clone(), size_max);
        let txn_limits = TxnLimits { limits: of_member, size_max };
        let grpc = Services::new(&access, operations.clone(), txn_limits, supervision);
        let page_guard = (browsers.clone(), host.clone());
        let mut http = pages::all(host.clone(), counters.clone(), authenticator.clone());
        if self.has_json {
            let json = Router::new()
                .route("/v3/{*path}", any(json::serve))
                .route("/v3beta/{*path}", any(json::serve))
                .with_state(JsonHandler::new(grpc.clone(), size_max, &of_member));
            http = http.merge(json);
        }
        let console = self.console.map(|settings| {
            let context = console::ConsoleContext {
                host: host.clone(),
                authenticator: authenticator.clone(),
                operations,
                browsers: browsers.clone(),
                closing: closing.clone(),
                learners_max: self.learners_max,
                size_max,
            };
            console::router(context, settings)
        });
        if self.has_v2 {
            host.note_v2();
            http = http.merge(v2::router(host.clone(), authenticator.clone(), closing, size_max));
        }
        let http = http.layer(axum::middleware::map_response_with_state(host.clone(), count_http));
        let admission = axum::middleware::from_fn_with_state(browsers, browsers::admit);
        let metrics = pages::watched(host, counters, authenticator).layer(admission.clone());
        // The console has its own guard, which sets no CORS headers.
        let console = console.unwrap_or_default();
        let http = console.clone().merge(http.layer(admission));
        let arrivals = ArrivalQueue::of(grpc.host());
        Routers { grpc, http, console, metrics, page_guard, ping_interval_min, arrivals }
    }
}

/// The handlers of requests by kind.
struct Routers {
    grpc: Services,
    http: Router,
    console: Router,
    metrics: Router,
    /// The state of [`browsers::refuse_pages`].
    page_guard: (BrowserPolicy, GatewayHost),
    ping_interval_min: Duration,
    arrivals: Option<ArrivalQueue>,
}

impl Routers {
    fn of(&self, offer: ServiceSet) -> OfferedServices {
        let grpc = self.grpc.clone();
        let http = self.http.clone();
        let (http, grpc) = match offer {
            ServiceSet::Everything => (http.fallback_service(grpc.clone()), Some(grpc)),
            ServiceSet::Grpc => (Router::new().fallback_service(grpc.clone()), Some(grpc)),
            ServiceSet::Http => (http, None),
            ServiceSet::Metrics => (self.metrics.clone(), None),
        };
        let guard = self.page_guard.clone();
        let http = http.layer(axum::middleware::from_fn_with_state(guard, browsers::refuse_pages));
        OfferedServices {
            http,
            grpc,
            ping_interval_min: self.ping_interval_min,
            arrivals: self.arrivals.clone(),
            is_for_monitoring: offer == ServiceSet::Metrics,
        }
    }
}

/// Returns the largest size of a client's message. Unless the setting is below its default, that is
/// enough for every request that the member accepts.
fn message_size_max(limits: &ClientLimits, request_bytes_max: u32) -> usize {
    let mut size = limits.message_size_max.bytes();
    if limits.message_size_max >= ClientLimits::default().message_size_max {
        size = size.max(u64::from(request_bytes_max) + ByteSize::kib(512).bytes());
    }
    usize::try_from(size).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_size_above_the_default_lowers_nothing() {
        let effective = |mib| {
            let limits =
                ClientLimits { message_size_max: ByteSize::mib(mib), ..Default::default() };
            message_size_max(&limits, 8 << 20) >> 10
        };
        assert_eq!([1, 2, 3, 9].map(effective), [1_024, 8_704, 8_704, 9_216]);
    }
}
