//! Common handling of all calls: deadlines, loss of the leader, and shutdown.

pub(crate) mod arrival;
pub(crate) mod large_body;
pub(crate) mod large_read;
pub(crate) mod large_request;
mod message_frames;
pub(crate) mod outlet;
mod request_blocks;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::response::IntoResponse as _;
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body::{Body as HttpBody, Frame};
use quorate::Client;
use quorate::backend::TaskKind;
use quorate::gateway::GatewayHost;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::{Code, Status};

use self::arrival::ArrivalQueue;
use crate::calls::large_read::{ConvertedCall, ReadTurn};
use crate::metrics::{CountedCall, GatewayMetrics};
use crate::{publication, refusal};

/// Signals that the server is shutting down.
#[derive(Clone, Debug)]
pub(crate) struct ShutdownSignal(Option<watch::Receiver<bool>>);

/// Starts the shutdown of a server; also when dropped.
#[derive(Debug)]
pub(crate) struct ShutdownGuard(watch::Sender<bool>);

impl ShutdownSignal {
    pub(crate) fn new() -> (ShutdownGuard, Self) {
        let (sender, receiver) = watch::channel(false);
        (ShutdownGuard(sender), Self(Some(receiver)))
    }

    /// Returns the signal for a server of the application, which ends its streams itself.
    pub(crate) fn never() -> Self {
        Self(None)
    }

    /// Waits until the shutdown starts.
    pub(crate) async fn begun(self) {
        match self.0 {
            // The sender is dropped when the server is.
            Some(mut closing) => drop(closing.wait_for(|closing| *closing).await),
            None => std::future::pending().await,
        }
    }
}

impl ShutdownGuard {
    pub(crate) fn begin(&self) {
        self.0.send_replace(true);
    }
}

/// The conditions that end a call.
#[derive(Debug)]
pub(crate) struct CallLimits {
    pub(crate) closing: ShutdownSignal,
    pub(crate) host: GatewayHost,
    pub(crate) metrics: Arc<GatewayMetrics>,
}

/// Returns whether a request is a gRPC call.
pub(crate) fn is_call<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    content_type.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Runs a task on which other callers depend. The call that starts it may run on the runtime of a
/// channel's caller, which can stand still or end at any time.
pub(crate) fn spawn_at_member(client: &Client, task: impl Future<Output = ()> + Send + 'static) {
    client.runtime().spawn(TaskKind::Foreign, Box::pin(task)).detach();
}

/// Replaces the errors for unknown methods and too large messages with those of etcd.
fn explained(response: Response<Body>, method: &str) -> Response<Body> {
    let Some(status) = Status::from_header_map(response.headers()) else { return response };
    match status.code() {
        Code::Unimplemented if status.message().is_empty() => {
            let text = match method.trim_start_matches('/').split_once('/') {
                Some((service, method)) => {
                    format!("unknown method {method} for service {service}")
                }
                None => "malformed method name".to_owned(),
            };
            Status::unimplemented(text).into_http()
        }
        Code::OutOfRange if status.message().contains("message length too large") => {
            let mut sizes = status.message().split(' ').filter_map(|it| it.parse::<u64>().ok());
            let size = sizes.next().unwrap_or(0);
            let limit = sizes.next().unwrap_or(0);
            let text = format!("grpc: received message larger than max ({size} vs. {limit})");
            Status::resource_exhausted(text).into_http()
        }
        _ => response,
    }
}

impl CallLimits {
    /// Runs a call until its deadline. Its stream ends when the server shuts down, and when there
    /// is no leader if its client requires one.
    pub(crate) async fn supervise<Reply: Future<Output = Response<Body>>>(
        self: Arc<Self>,
        mut request: Request<Body>,
        reply: impl FnOnce(Request<Body>) -> Reply,
    ) -> Response<CallBody> {
        let mut call = self.metrics.start(request.uri().path(), request.headers());
        let wants_leader = request.headers().get("hasleader").is_some_and(|value| value == "true");
        let response = if !is_call(&request) {
            (StatusCode::NOT_FOUND, "404 page not found\n").into_response().map(Body::new)
        } else {
            let uri = request.uri().clone();
            let is_converted = request.extensions().get::<ConvertedCall>().is_some();
            let timeout = request.headers().get("grpc-timeout").and_then(|it| it.to_str().ok());
            let timeout = timeout.and_then(parse_timeout);
            let reply = async {
                match self.begin(&mut request, wants_leader).await {
                    Ok(()) => reply(request).await,
                    Err(refused) => refused.into_http(),
                }
            };
            let response = match timeout {
                Some(timeout) => match tokio::time::timeout(timeout, reply).await {
                    Ok(response) => response,
                    Err(_) => Status::deadline_exceeded("context deadline exceeded").into_http(),
                },
                None => reply.await,
            };
            let mut response = large_body::counted(explained(response, uri.path()), &self.host);
            if !is_converted {
                response.extensions_mut().remove::<ReadTurn>();
            }
            response
        };
        call.observe(response.headers());
        response.map(|body| CallBody {
            call,
            body,
            supervision: self,
            wants_leader,
            end: None,
            is_over: false,
        })
    }

    /// Waits until a call may start. Calls about the member itself start immediately.
    async fn begin(&self, request: &mut Request<Body>, wants_leader: bool) -> Result<(), Status> {
        let path = request.uri().path();
        let is_early = !self.host.is_published() && !OF_THE_MEMBER.contains(&path);
        let waits = || is_early || (wants_leader && self.host.leaderless_for().is_some());
        let has_own_window = request.extensions().get::<ArrivalQueue>().is_some();
        let _account = match has_own_window && large_request::is_write(path) && waits() {
            true => Some(Box::pin(arrival::count_unread(request.body_mut(), &self.host)).await?),
            false => None,
        };
        if is_early {
            publication::published(&self.host).await;
        }
        if wants_leader { self.led().await } else { Ok(()) }
    }

    /// Waits for a leader, for as long as other requests do: etcd's clients give up a watch
    /// permanently if they are notified that there is no leader.
    async fn led(&self) -> Result<(), Status> {
        let host = &self.host;
        let timeout = host.timeout();
        let arrived = host.now();
        while let Some(leaderless) = host.leaderless_for() {
            if host.has_been_led() && leaderless >= timeout {
                return Err(refusal::no_leader());
            }
            // A newly started etcd would not listen yet, and clients would retry.
            if host.now().saturating_since(arrived) >= timeout {
                return Err(refusal::not_ready());
            }
            host.after(LEADER_LOOK_INTERVAL).await.map_err(refusal::status)?;
        }
        Ok(())
    }

    /// Waits until a stream must end, and returns the reason.
    async fn end(self: Arc<Self>, wants_leader: bool) -> Status {
        let leaderless = async {
            match wants_leader {
                true => self.leaderless().await,
                false => std::future::pending().await,
            }
        };
        tokio::select! {
            () = self.closing.clone().begun() => refusal::stopped(),
            () = leaderless => refusal::no_leader(),
        }
    }

    /// Waits until there has been no leader for some time.
    async fn leaderless(&self) {
        let timeout = self.host.election_timeout() * LEADERLESS_TIMEOUTS;
        while let Some(left) = timeout.checked_sub(self.host.leaderless_for().unwrap_or_default()) {
            if self.host.after(left + LEADER_LOOK_INTERVAL).await.is_err() {
                // The member has stopped, which streams report themselves.
                return std::future::pending().await;
            }
        }
    }
}

/// Parses a timeout in gRPC's format: up to eight digits and a letter for the unit.
pub(crate) fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let is_number = (1..=8).contains(&digits.len()) && digits.bytes().all(|it| it.is_ascii_digit());
    let number: u64 = digits.parse().ok().filter(|_| is_number)?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

/// The body of a response. If the server shuts down while the body waits for more data, it ends
/// with a status. Otherwise streams would keep the server open forever or break without an error.
pub(crate) struct CallBody {
    body: Body,
    call: CountedCall,
    supervision: Arc<CallLimits>,
    wants_leader: bool,
    /// Created when the body first has to wait; most responses are complete immediately.
    end: Option<BoxFuture<'static, Status>>,
    is_over: bool,
}

impl HttpBody for CallBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            if let Some(Ok(frame)) = &frame {
                let size = frame.data_ref().map_or(0, Bytes::len);
                self.supervision.metrics.sent_bytes.fetch_add(size as u64, Ordering::Relaxed);
                frame.trailers_ref().into_iter().for_each(|trailers| self.call.observe(trailers));
            }
            return Poll::Ready(frame);
        }
        let Self { supervision, wants_leader, end, .. } = &mut *self;
        let end = end.get_or_insert_with(|| supervision.clone().end(*wants_leader).boxed());
        let status = ready!(end.as_mut().poll(context));
        self.is_over = true;
        let mut trailers = HeaderMap::new();
        let reported = status.add_header(&mut trailers);
        self.call.observe(&trailers);
        Poll::Ready(reported.is_ok().then(|| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.is_over || self.body.is_end_stream()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.body.size_hint()
    }
}

/// Calls that are most needed while a member has no quorum. They are served from its own state.
const OF_THE_MEMBER: [&str; 7] = [
    "/etcdserverpb.Auth/Authenticate",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Maintenance/HashKV",
    "/etcdserverpb.Cluster/MemberList",
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/quorate.Operations/cluster",
];

const LEADER_LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// The number of election timeouts without a leader after which streams that require one end, as in
/// etcd.
const LEADERLESS_TIMEOUTS: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_parsed_as_in_grpc() {
        assert_eq!(parse_timeout("5S"), Some(Duration::from_secs(5)));
        assert_eq!(parse_timeout("4999998u"), Some(Duration::from_micros(4_999_998)));
        assert_eq!(parse_timeout("99999999H"), Some(Duration::from_secs(99_999_999 * 3600)));
        for wrong in ["", "S", "5", "5s", "+5S", "123456789S", "5\u{e4}"] {
            assert_eq!(parse_timeout(wrong), None, "{wrong}");
        }
    }
}
