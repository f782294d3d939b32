//! Whether a connection of `serve` is idle.
//!
//! The header timeout of hyper would also close each unused keep-alive connection, and a load
//! balancer that sends a request at that moment reports an error to its caller.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, Version, header};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// What the stream, the requests and the listener of a connection share.
pub(super) struct HttpConnection(Mutex<HttpActivity>);

struct HttpActivity {
    phase: HttpPhase,
    /// When the phase began, or the last bytes of a body were moved.
    since: Instant,
    /// The requests whose responses have not ended.
    running: usize,
    /// Whether bytes wait for the client.
    is_sending: bool,
    /// Whether the server had no room for another connection at its last check.
    is_crowded: bool,
    reader: Option<Waker>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum HttpPhase {
    AwaitingHeader,
    /// The next bytes begin a header.
    BetweenRequests,
    /// The next bytes may belong to a body, or to a frame of HTTP/2.
    Unknown,
    Upgraded,
    Closed,
}

impl HttpConnection {
    /// Closes the connection if it has been idle for too long, which is less on a full server.
    pub(super) fn close_if_idle(&self, is_full: bool) {
        let mut activity = self.0.lock();
        activity.is_crowded = is_full;
        let limit = match activity.phase {
            HttpPhase::AwaitingHeader if is_full => HEADER_TIMEOUT_WHEN_FULL,
            HttpPhase::AwaitingHeader => HEADER_TIMEOUT,
            HttpPhase::BetweenRequests | HttpPhase::Unknown if is_full => IDLE_TIMEOUT_WHEN_FULL,
            _ => return,
        };
        if activity.running == 0 && !activity.is_sending && activity.since.elapsed() >= limit {
            activity.phase = HttpPhase::Closed;
            let reader = activity.reader.take();
            drop(activity);
            reader.into_iter().for_each(Waker::wake);
        }
    }

    /// Runs a request, which counts until the body of its response has ended.
    pub(super) async fn run(self: Arc<Self>, request: Request, next: Next) -> Response {
        let is_http1 = request.version() < Version::HTTP_2;
        let is_tunnel = request.method() == Method::CONNECT;
        let running = RunningRequest::begin(self, is_http1 && request.body().is_end_stream());
        let mut response = next.run(request).await;
        let status = response.status();
        if status == StatusCode::SWITCHING_PROTOCOLS || (is_tunnel && status.is_success()) {
            running.0.0.lock().phase = HttpPhase::Upgraded;
        } else if is_http1 && running.0.0.lock().is_crowded {
            // Busy connections take turns with those that wait.
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response.map(|body| Body::new(WatchedBody { body, _running: running }))
    }
}

struct RunningRequest(Arc<HttpConnection>);

impl RunningRequest {
    fn begin(connection: Arc<HttpConnection>, is_complete: bool) -> Self {
        let mut activity = connection.0.lock();
        activity.running += 1;
        activity.phase = match activity.phase {
            HttpPhase::Upgraded => HttpPhase::Upgraded,
            _ if is_complete => HttpPhase::BetweenRequests,
            _ => HttpPhase::Unknown,
        };
        drop(activity);
        Self(connection)
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        let mut activity = self.0.0.lock();
        activity.running -= 1;
        activity.since = Instant::now();
    }
}

struct WatchedBody {
    body: Body,
    _running: RunningRequest,
}

impl HttpBody for WatchedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A stream whose reads fail once its connection was found idle.
pub(super) struct WatchedStream<S> {
    pub(super) stream: S,
    pub(super) connection: Arc<HttpConnection>,
    _permit: OwnedSemaphorePermit,
}

impl<S> WatchedStream<S> {
    pub(super) fn new(stream: S, permit: OwnedSemaphorePermit) -> Self {
        let activity = HttpActivity {
            phase: HttpPhase::AwaitingHeader,
            since: Instant::now(),
            running: 0,
            is_sending: false,
            is_crowded: false,
            reader: None,
        };
        Self { stream, connection: Arc::new(HttpConnection(activity.into())), _permit: permit }
    }

    fn note_write(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        let mut activity = self.connection.0.lock();
        activity.is_sending = written.is_pending();
        if written.is_ready() {
            activity.since = Instant::now();
            // Only HTTP/2 sends before a request.
            if activity.phase == HttpPhase::AwaitingHeader {
                activity.phase = HttpPhase::Unknown;
            }
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WatchedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        let mut activity = self.connection.0.lock();
        match activity.phase {
            // A request that has arrived meanwhile is still served.
            HttpPhase::Closed if read.is_pending() => {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            _ if read.is_pending() => activity.reader = Some(context.waker().clone()),
            HttpPhase::BetweenRequests => {
                activity.phase = HttpPhase::AwaitingHeader;
                activity.since = Instant::now();
            }
            HttpPhase::Unknown => activity.since = Instant::now(),
            _ => {}
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WatchedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.note_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.note_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Longer than the minute for which load balancers keep a connection that they have opened ahead.
const HEADER_TIMEOUT: Duration = Duration::from_secs(75);

/// New connections wait meanwhile, also those of members and of probes.
const HEADER_TIMEOUT_WHEN_FULL: Duration = Duration::from_secs(1);
const IDLE_TIMEOUT_WHEN_FULL: Duration = Duration::from_secs(15);
