//! Whether a connection of a server of HTTP is idle, and how much memory it takes.
//!
//! The header timeout of hyper would also close each unused keep-alive connection, and a load
//! balancer that sends a request at that moment reports an error to its caller.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, Version, header};
use axum::response::{IntoResponse as _, Response};
use hyper::body::Body as _;
use parking_lot::Mutex;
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
    /// Whether a request of HTTP/1 has no response yet, and waits for its body.
    awaits_body: bool,
    /// Whether the last request has got the head of its response.
    has_responded: bool,
    /// The protocol of its requests; `None` before the first.
    is_http1: Option<bool>,
    /// Whether bytes wait for the client.
    is_sending: bool,
    /// The bytes that have arrived without a running request, since the last request or write.
    header_size: usize,
    /// The longest header that the server has had to hold. It keeps that buffer.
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

/// A connection that could give way.
pub(super) struct Idleness {
    pub(super) size: usize,
    pub(super) since: Instant,
    pub(super) standing: IdleStanding,
}

/// The order in which connections give way.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum IdleStanding {
    Stale,
    Recent,
    /// It has had no time to send its request, and takes no more than any connection.
    New,
}

impl HttpConnection {
    pub(super) fn new(table: Arc<ConnectionTable>) -> Self {
        let activity = HttpActivity {
            phase: HttpPhase::AwaitingHeader,
            since: Instant::now(),
            running: 0,
            awaits_body: false,
            has_responded: false,
            is_http1: None,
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
            _ if activity.awaits_body && !is_full => return,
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

    /// Returns what it takes without doing any work; `None` while it is in use.
    pub(super) fn idleness(&self) -> Option<Idleness> {
        let activity = self.activity.lock();
        let idle_for = activity.since.elapsed();
        let is_unused = activity.is_http1.is_none() && activity.buffer_size() == 0;
        let standing = match is_unused {
            true if idle_for < FIRST_REQUEST_WITHIN => IdleStanding::New,
            false if idle_for < NEXT_REQUEST_WITHIN => IdleStanding::Recent,
            _ => IdleStanding::Stale,
        };
        let size = CONNECTION_SIZE + activity.buffer_size();
        let counts = activity.is_idle() && activity.phase != HttpPhase::Closed;
        counts.then_some(Idleness { size, since: activity.since, standing })
    }

    /// Notes a call of HTTP/2, which lasts until the result is dropped.
    pub fn begin_call(self: &Arc<Self>) -> RunningRequest {
        RunningRequest::begin(self.clone(), false, 0)
    }

    /// Returns the part of a request's header that counts for the room of its server.
    pub fn counted_header_size<B>(request: &Request<B>) -> usize {
        let fields = request.headers().iter().map(|(name, it)| name.as_str().len() + it.len());
        let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
        (target + fields.sum::<usize>()).saturating_sub(SMALL_HEADER_SIZE)
    }

    /// Runs a request, which counts until its response has left. One with a large header is refused
    /// while too many others run.
    pub async fn run<F: Future<Output = Response>>(
        self: Arc<Self>,
        mut request: Request,
        handle: impl FnOnce(Request) -> F,
    ) -> Response {
        let is_http1 = request.version() < Version::HTTP_2;
        let is_tunnel = request.method() == Method::CONNECT;
        // The buffer of HTTP/1 doubles its size.
        let header_size = Self::counted_header_size(&request) << u8::from(is_http1);
        let is_admitted = self.table.hold_header(header_size);
        let held = if is_admitted { header_size } else { 0 };
        let running = RunningRequest::begin(self.clone(), is_http1, held);
        if is_http1 && !request.body().is_end_stream() {
            self.activity.lock().phase = HttpPhase::Unknown;
            let connection = self.clone();
            request = request.map(|body| Body::new(RequestBody::new(body, connection)));
        }
        let mut response = match is_admitted {
            true => handle(request).await,
            false => (StatusCode::SERVICE_UNAVAILABLE, NO_ROOM).into_response(),
        };
        let status = response.status();
        let is_upgrade =
            status == StatusCode::SWITCHING_PROTOCOLS || (is_tunnel && status.is_success());
        let mut activity = self.activity.lock();
        activity.has_responded = true;
        activity.awaits_body = false;
        if is_upgrade {
            activity.phase = HttpPhase::Upgraded;
        } else if is_http1 && (self.table.is_full() || !is_admitted) {
            // Busy connections take turns with those that wait.
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        drop(activity);
        let running = Arc::new(running);
        response.map(|body| Body::new(ResponseBody { body, running, is_http1 }))
    }

    /// Notes whether a handler waits for bytes of its body.
    pub(super) fn note_body_wait(&self, waits: bool) {
        let mut activity = self.activity.lock();
        activity.awaits_body = waits && !activity.has_responded;
    }

    /// Notes the end of a request's body, after which a header comes.
    pub(super) fn note_body_end(&self) {
        let mut activity = self.activity.lock();
        activity.awaits_body = false;
        if activity.phase == HttpPhase::Unknown {
            activity.phase = HttpPhase::BetweenRequests;
        }
    }

    /// Notes the result of a write, and returns it.
    pub(super) fn note_write(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        let mut activity = self.activity.lock();
        activity.is_sending = written.is_pending();
        if written.is_ready() {
            activity.since = Instant::now();
            activity.header_size = 0;
            // Only HTTP/2 and TLS send before a request.
            if activity.phase == HttpPhase::AwaitingHeader && activity.is_http1.is_none() {
                activity.phase = HttpPhase::Unknown;
            }
        }
        written
    }

    /// Lets a read wait, unless the connection has had to give way.
    pub(super) fn await_bytes(&self, context: &Context<'_>) -> Poll<io::Result<()>> {
        let mut activity = self.activity.lock();
        if activity.phase == HttpPhase::Closed {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        if !activity.reader.as_ref().is_some_and(|known| known.will_wake(context.waker())) {
            activity.reader = Some(context.waker().clone());
        }
        Poll::Pending
    }

    /// Notes bytes that have arrived, or refuses them.
    pub(super) fn note_read(&self, size: usize) -> io::Result<()> {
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
        // The library of HTTP/2 bounds the headers that it holds.
        if activity.running == 0 && activity.is_http1 != Some(false) {
            activity.header_size = activity.header_size.saturating_add(size);
        }
        let before = activity.buffer_size();
        activity.buffered_max = activity.buffered_max.max(activity.header_size);
        let growth = activity.buffer_size() - before;
        let header_size_max = match activity.phase {
            HttpPhase::AwaitingHeader => HEADER_SIZE_MAX,
            // A short request that has arrived meanwhile is still served.
            HttpPhase::Closed => READ_SIZE_MAX,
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
        (self.running == 0 || self.awaits_body)
            && !self.is_sending
            && self.phase != HttpPhase::Upgraded
    }

    /// Returns by how much the server's buffer has grown. It doubles its size.
    fn buffer_size(&self) -> usize {
        if self.buffered_max <= READ_SIZE_MAX {
            return 0;
        }
        2 * self.buffered_max.min(BUFFER_SIZE_MAX)
    }
}

/// A request whose response has not ended. Applications must not use it.
#[derive(Debug)]
pub struct RunningRequest {
    connection: Arc<HttpConnection>,
    /// The room that its header holds.
    header_size: usize,
}

impl RunningRequest {
    fn begin(connection: Arc<HttpConnection>, is_http1: bool, header_size: usize) -> Self {
        let mut activity = connection.activity.lock();
        activity.running += 1;
        activity.header_size = 0;
        activity.has_responded = false;
        activity.is_http1 = Some(is_http1);
        if !is_http1 {
            activity.buffered_max = 0;
        }
        activity.phase = match activity.phase {
            HttpPhase::Upgraded => HttpPhase::Upgraded,
            _ if is_http1 => HttpPhase::BetweenRequests,
            _ => HttpPhase::Unknown,
        };
        drop(activity);
        Self { connection, header_size }
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        if self.header_size > 0 {
            self.connection.table.release_header(self.header_size);
        }
        let mut activity = self.connection.activity.lock();
        activity.running -= 1;
        activity.since = Instant::now();
    }
}

/// Longer than the minute for which load balancers keep a connection that they have opened ahead.
const HEADER_TIMEOUT: Duration = Duration::from_secs(75);

/// New connections wait meanwhile, also those of members and of probes.
const HEADER_TIMEOUT_WHEN_FULL: Duration = Duration::from_secs(1);
const IDLE_TIMEOUT_WHEN_FULL: Duration = Duration::from_secs(15);

/// No connection with small buffers gives way sooner, so a new one can send its request.
const FIRST_REQUEST_WITHIN: Duration = Duration::from_secs(1);

/// A connection that was used within this time is likely to be used again.
const NEXT_REQUEST_WITHIN: Duration = Duration::from_secs(5);

/// A request with such a header is never refused, so probes and members get through.
const SMALL_HEADER_SIZE: usize = 1 << 10;

const NO_ROOM: &str = "Too many requests with large headers are running.\n";

/// Twice the longest URL, and far above what proxies pass on by default.
const HEADER_SIZE_MAX: usize = 128 << 10;

/// About what the task, the socket and the first buffers of a connection take.
pub(super) const CONNECTION_SIZE: usize = 24 << 10;

/// The buffer of hyper doubles when a read fills it.
pub(super) const READ_SIZE_MAX: usize = (16 << 10) - 1;

/// The most that hyper keeps for reads.
const BUFFER_SIZE_MAX: usize = 408 << 10;
