//! Whether a connection of a server of HTTP is idle, and how much memory it takes.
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
use axum::response::Response;
use hyper::body::Body as _;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::bodies::{RequestBody, ResponseBody};
use super::table::ConnectionTable;

/// What the stream, the requests and the server of a connection share. Applications must not use
/// it.
pub struct HttpConnection {
    activity: Mutex<HttpActivity>,
    table: Arc<ConnectionTable>,
}

struct HttpActivity {
    phase: HttpPhase,
    /// When the phase began, or the last bytes of a body were moved.
    since: Instant,
    /// The requests whose responses have not ended.
    running: usize,
    /// Whether bytes wait for the client.
    is_sending: bool,
    /// The bytes that have arrived without a running request, since the last request or write.
    header_size: usize,
    /// The most bytes that the server has had to hold at once. It keeps that buffer.
    buffered_max: usize,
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
    pub(super) fn new(table: Arc<ConnectionTable>) -> Self {
        let activity = HttpActivity {
            phase: HttpPhase::AwaitingHeader,
            since: Instant::now(),
            running: 0,
            is_sending: false,
            header_size: 0,
            buffered_max: 0,
            reader: None,
        };
        Self { activity: activity.into(), table }
    }

    /// Closes the connection if it has been idle for too long, which is less on a full server.
    pub(super) fn close_if_idle(&self, is_full: bool) {
        let activity = self.activity.lock();
        let limit = match activity.phase {
            HttpPhase::AwaitingHeader if is_full => HEADER_TIMEOUT_WHEN_FULL,
            HttpPhase::AwaitingHeader => HEADER_TIMEOUT,
            HttpPhase::BetweenRequests | HttpPhase::Unknown if is_full => IDLE_TIMEOUT_WHEN_FULL,
            _ => return,
        };
        let is_overdue = activity.since.elapsed() >= limit;
        drop(activity);
        if is_overdue {
            self.close();
        }
    }

    /// Closes the connection unless it is in use.
    pub(super) fn close(&self) {
        let mut activity = self.activity.lock();
        if activity.is_idle() {
            activity.phase = HttpPhase::Closed;
            let reader = activity.reader.take();
            drop(activity);
            reader.into_iter().for_each(Waker::wake);
        }
    }

    /// Returns the memory that counts for the room of its server, and since when it could give way.
    pub(super) fn memory(&self) -> (usize, Option<Instant>) {
        let activity = self.activity.lock();
        if activity.phase == HttpPhase::Closed {
            return (0, None);
        }
        // The rest of a connection that works is a cost of that work.
        if !activity.is_idle() {
            return (activity.buffer_size(), None);
        }
        let is_new = activity.buffer_size() == 0 && activity.since.elapsed() < FIRST_REQUEST_WITHIN;
        (CONNECTION_SIZE + activity.buffer_size(), (!is_new).then_some(activity.since))
    }

    /// Notes a call of HTTP/2, which lasts until the result is dropped.
    pub fn begin_call(self: &Arc<Self>) -> RunningRequest {
        RunningRequest::begin(self.clone(), false)
    }

    /// Runs a request, which counts until the body of its response has ended.
    pub async fn run<F: Future<Output = Response>>(
        self: Arc<Self>,
        mut request: Request,
        handle: impl FnOnce(Request) -> F,
    ) -> Response {
        let is_http1 = request.version() < Version::HTTP_2;
        let is_tunnel = request.method() == Method::CONNECT;
        let has_body = !request.body().is_end_stream();
        let running = RunningRequest::begin(self.clone(), is_http1 && !has_body);
        if is_http1 && has_body {
            let connection = self.clone();
            request = request.map(|body| Body::new(RequestBody { body, connection }));
        }
        let mut response = handle(request).await;
        let status = response.status();
        if status == StatusCode::SWITCHING_PROTOCOLS || (is_tunnel && status.is_success()) {
            self.activity.lock().phase = HttpPhase::Upgraded;
        } else if is_http1 && self.table.is_full() {
            // Busy connections take turns with those that wait.
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response.map(|body| Body::new(ResponseBody { body, _running: running }))
    }

    /// Notes the end of a request's body, after which a header comes.
    pub(super) fn note_body_end(&self) {
        let mut activity = self.activity.lock();
        if activity.phase == HttpPhase::Unknown {
            activity.phase = HttpPhase::BetweenRequests;
        }
    }

    /// Notes bytes that have arrived, or refuses them.
    fn note_read(&self, size: usize) -> io::Result<()> {
        let mut activity = self.activity.lock();
        match activity.phase {
            HttpPhase::BetweenRequests => {
                activity.phase = HttpPhase::AwaitingHeader;
                activity.since = Instant::now();
            }
            HttpPhase::Unknown => activity.since = Instant::now(),
            HttpPhase::Upgraded => return Ok(()),
            HttpPhase::AwaitingHeader | HttpPhase::Closed => {}
        }
        if activity.running == 0 {
            activity.header_size = activity.header_size.saturating_add(size);
        }
        let before = activity.buffer_size();
        activity.buffered_max = activity.buffered_max.max(activity.header_size).max(size);
        let growth = activity.buffer_size() - before;
        let header_size_max = match activity.phase {
            HttpPhase::AwaitingHeader => HEADER_SIZE_MAX,
            // A short request that has arrived meanwhile is still served.
            HttpPhase::Closed => FIRST_BUFFER_SIZE,
            _ => usize::MAX,
        };
        // The last read may have the start of a body, too.
        let is_too_long = activity.header_size.saturating_sub(size) > header_size_max;
        drop(activity);
        if is_too_long {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the header is too long"));
        }
        if growth > 0 {
            self.table.note_growth(growth);
        }
        Ok(())
    }
}

impl std::fmt::Debug for HttpConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HttpConnection").finish_non_exhaustive()
    }
}

impl HttpActivity {
    fn is_idle(&self) -> bool {
        self.running == 0 && !self.is_sending && self.phase != HttpPhase::Upgraded
    }

    /// Returns by how much the server's buffer has grown. It doubles its size.
    fn buffer_size(&self) -> usize {
        if self.buffered_max < FIRST_BUFFER_SIZE {
            return 0;
        }
        2 * self.buffered_max.min(BUFFER_SIZE_MAX)
    }
}

/// A request whose response has not ended. Applications must not use it.
#[derive(Debug)]
pub struct RunningRequest(Arc<HttpConnection>);

impl RunningRequest {
    fn begin(connection: Arc<HttpConnection>, is_complete: bool) -> Self {
        let mut activity = connection.activity.lock();
        activity.running += 1;
        activity.header_size = 0;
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
        let mut activity = self.0.activity.lock();
        activity.running -= 1;
        activity.since = Instant::now();
    }
}

/// A stream whose reads fail once its connection has had to give way. Applications must not use
/// it.
#[derive(Debug)]
pub struct WatchedStream<S> {
    pub(super) stream: S,
    pub(super) connection: Arc<HttpConnection>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl<S> WatchedStream<S> {
    /// Wraps the stream of a connection, which keeps its permit.
    pub fn new(
        stream: S,
        connection: Arc<HttpConnection>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Self {
        Self { stream, connection, _permit: permit }
    }

    fn note_write(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        let mut activity = self.connection.activity.lock();
        activity.is_sending = written.is_pending();
        if written.is_ready() {
            activity.since = Instant::now();
            activity.header_size = 0;
            // Only HTTP/2 and TLS send before a request.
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
        let before = buffer.filled().len();
        if Pin::new(&mut self.stream).poll_read(context, buffer)?.is_ready() {
            let noted = self.connection.note_read(buffer.filled().len() - before);
            if noted.is_err() {
                buffer.set_filled(before);
            }
            return Poll::Ready(noted);
        }
        let mut activity = self.connection.activity.lock();
        if activity.phase == HttpPhase::Closed {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        if !activity.reader.as_ref().is_some_and(|known| known.will_wake(context.waker())) {
            activity.reader = Some(context.waker().clone());
        }
        Poll::Pending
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

/// No connection with small buffers gives way sooner, so a new one can send its request.
const FIRST_REQUEST_WITHIN: Duration = Duration::from_secs(1);

/// Twice the longest URL, and far above what proxies pass on by default.
const HEADER_SIZE_MAX: usize = 128 << 10;

/// About what the task, the socket and the first buffers of a connection take.
pub(super) const CONNECTION_SIZE: usize = 24 << 10;

/// The least and the most that hyper keeps for reads.
const FIRST_BUFFER_SIZE: usize = 8 << 10;
const BUFFER_SIZE_MAX: usize = 408 << 10;
