//! The channel for clients in this process: HTTP/2 over a pipe in memory, served like a socket.
//!
//! A connection does more than carry bytes. It sends requests and runs their handlers while the
//! caller reads nothing, stops at a full window, and cancels a call that is dropped.
//!
//! Each call has a connection of its own, which one task on the caller's runtime drives. A shared
//! one would depend on the runtime of the first caller, and unread streams could fill its window.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use http::uri::{Authority, Scheme};
use http::{Request, Response, Uri};
use hyper::client::conn::http2;
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tonic::body::Body;
use tower::BoxError;

use crate::calls::ShutdownSignal;
use crate::server::connection::{self, ClientOrigin, OfferedServices};
use crate::settings::ClientLimits;

/// Opens a connection for each call.
pub(crate) struct PipeConnector {
    offered: OfferedServices,
    limits: ClientLimits,
    /// One permit for each stream of watches that may have a wide window.
    wide_watches: Arc<Semaphore>,
}

impl PipeConnector {
    pub(crate) fn new(mut offered: OfferedServices, limits: ClientLimits) -> Self {
        // The client cannot vanish or stay silent. Both ends only pause with their runtime, and
        // timeouts would then end a healthy call.
        offered.ping_interval_min = Duration::ZERO;
        let limits = ClientLimits {
            handshake_timeout: Duration::MAX,
            ping_interval: Duration::ZERO,
            ..limits
        };
        Self { offered, limits, wide_watches: Arc::new(Semaphore::new(WIDE_WATCHES_MAX)) }
    }

    /// Sends a request, and waits for the head of its response.
    pub(crate) async fn call(
        self: Arc<Self>,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, BoxError> {
        *request.uri_mut() = absolute(request.uri())?;
        let (window, permit) = self.window(request.uri().path());
        let task = CallTask::spawn()?;
        let (client_end, server_end) = tokio::io::duplex(PIPE_SIZE);

        let offered = self.offered.clone();
        let limits = self.limits;
        task.execute(async move {
            let _held = permit;
            let origin = ClientOrigin::default();
            connection::serve(server_end, origin, offered, limits, ShutdownSignal::never()).await;
        });

        let (mut sender, client) = http2::Builder::new(task.clone())
            .initial_stream_window_size(window)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .handshake(TokioIo::new(client_end))
            .await?;
        let response = sender.send_request(request);
        // Without its sender, the connection closes when the call has ended.
        drop(sender);
        task.execute(async move {
            // The caller gets a failure from the response or its body.
            let _ended = client.await;
        });
        Ok(response.await?.map(Body::new))
    }

    /// Returns how many bytes of a call's responses may be unread, and the permit for that.
    ///
    /// A stream takes no further requests while its window is full. So the calls that go on sending
    /// requests get a wide one.
    fn window(&self, path: &str) -> (u32, Option<OwnedSemaphorePermit>) {
        match path {
            "/etcdserverpb.Lease/LeaseKeepAlive" => (WIDE_WINDOW, None),
            "/etcdserverpb.Watch/Watch" => match self.wide_watches.clone().try_acquire_owned() {
                Ok(permit) => (WIDE_WINDOW, Some(permit)),
                Err(_) => (NARROW_WINDOW, None),
            },
            _ => (NARROW_WINDOW, None),
        }
    }
}

/// The task that runs both ends of a call's connection, which are a few futures. It ends when they
/// have ended and all clones are dropped. With a task for each, every frame would wake another one.
#[derive(Clone)]
struct CallTask(UnboundedSender<BoxFuture<'static, ()>>);

impl CallTask {
    fn spawn() -> Result<Self, Status> {
        let Ok(runtime) = Handle::try_current() else {
            return Err(Status::failed_precondition("a call of a channel needs a tokio runtime"));
        };
        let (sender, mut receiver) = unbounded_channel::<BoxFuture<'static, ()>>();
        let futures = stream::poll_fn(move |context| receiver.poll_recv(context));
        runtime.spawn(futures.for_each_concurrent(None, |future| future));
        Ok(Self(sender))
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for CallTask {
    fn execute(&self, future: F) {
        // If the runtime has shut down, dropping the future fails the call.
        let _sent = self.0.send(Box::pin(future));
    }
}

/// Adds the scheme and the authority that HTTP/2 requires. tonic leaves them to its channel.
fn absolute(uri: &Uri) -> Result<Uri, BoxError> {
    let mut parts = uri.clone().into_parts();
    parts.scheme = Some(Scheme::HTTP);
    parts.authority = Some(Authority::from_static("localhost"));
    Ok(Uri::from_parts(parts)?)
}

/// The bytes in each direction of a pipe.
const PIPE_SIZE: usize = 64 << 10;

/// The window of each call in tonic's channel for sockets.
const WIDE_WINDOW: u32 = 2 << 20;

/// The default of HTTP/2. A round trip through a pipe is short, so this costs little speed.
const NARROW_WINDOW: u32 = 65_535;

/// Limits the unread events of a channel to 32 MiB, and a narrow window for each further stream.
/// Unread renewals grow only by the caller's own requests.
const WIDE_WATCHES_MAX: usize = 16;

/// So large that only the window of the call counts. `h2` derives from it how many small frames may
/// be unread, and closes the connection beyond that.
const CONNECTION_WINDOW: u32 = 1 << 30;
