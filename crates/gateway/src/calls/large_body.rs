//! Large responses, which count for the member's memory until their client has taken them.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use axum::extract::State;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use http::Response;
use http_body::{Body as HttpBody, Frame};
use parking_lot::Mutex;
use quorate::Client;
use quorate::gateway::GatewayHost;
use quorate::simulation::UnsentResponses;
use tokio::sync::oneshot;
use tonic::Status;
use tonic::body::Body;

use super::large_read::ReadTurn;
use super::message_frames::MessageFrames;
use super::outlet::{Outlet, UNREAD};
use super::spawn_at_member;

/// Marks a large response with the size of its message, and a stream with 0.
#[derive(Clone, Copy)]
struct MessageSize(usize);

/// The body that replaces that of a response.
#[derive(Clone)]
struct StreamedBody(Arc<Mutex<Body>>);

struct UnsentChunk {
    text: String,
    _sending: oneshot::Sender<()>,
}

/// A body that is passed on in parts, so that the progress of its client shows.
struct LargeBody {
    /// `None` once it was dropped for others.
    content: Arc<Mutex<Option<UnsentBody>>>,
    clock: Client,
}

struct UnsentBody {
    /// Whether a task checks that its client reads.
    is_observed: bool,
    body: Body,
    /// The rest of the last frame of `body`.
    rest: Bytes,
    account: UnsentResponses,
}

/// Marks a response for [`counted`] if it is large.
pub(crate) fn measured<T: prost::Message>(mut response: tonic::Response<T>) -> tonic::Response<T> {
    let size = response.get_ref().encoded_len();
    if size >= UnsentResponses::SIZE_MIN {
        response.extensions_mut().insert(MessageSize(size));
    }
    response
}

/// Returns the marked response of a read, whose turn lasts until it is counted.
pub(crate) fn measured_in_turn<T: prost::Message>(
    message: T,
    turn: ReadTurn,
) -> tonic::Response<T> {
    let mut response = measured(tonic::Response::new(message));
    turn.pass_on(response.extensions_mut());
    response
}

/// Returns the response of a stream, to which [`counted`] gives its body. Its large messages count.
pub(crate) fn streamed<T: prost::Message + 'static>(
    messages: BoxStream<'static, Result<T, Status>>,
) -> tonic::Response<BoxStream<'static, Result<T, Status>>> {
    let body = Body::new(MessageFrames::Open(messages));
    let mut response = tonic::Response::new(stream::empty().boxed());
    response.extensions_mut().insert(MessageSize(0));
    response.extensions_mut().insert(StreamedBody(Arc::new(body.into())));
    response
}

/// Counts a chunk that must stay whole until it is sent. It cannot be taken back from the server,
/// so one that is in the way ends its connection. A server of the application has no `outlet`, and
/// there it only stops counting.
pub(crate) fn counted_chunk(
    text: String,
    host: &GatewayHost,
    outlet: Option<Arc<Outlet>>,
) -> Bytes {
    if text.len() < UnsentResponses::SIZE_MIN {
        return text.into();
    }
    let (mut account, clock) = host.unsent_responses();
    account.set_size(text.capacity(), clock.now());
    let (_sending, mut sent) = oneshot::channel();
    tokio::spawn(async move {
        while tokio::time::timeout(UnsentResponses::CHECK_INTERVAL, &mut sent).await.is_err() {
            if outlet.as_ref().is_some_and(|it| it.take_progress()) {
                account.note_progress(clock.now());
            }
            if account.is_in_the_way(clock.now()) {
                outlet.iter().for_each(|it| it.cut());
                break;
            }
        }
    });
    Bytes::from_owner(UnsentChunk { text, _sending })
}

impl AsRef<[u8]> for UnsentChunk {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

/// Counts a marked response until it is sent.
pub(super) fn counted(mut response: Response<Body>, host: &GatewayHost) -> Response<Body> {
    let Some(&MessageSize(size)) = response.extensions().get() else { return response };
    if let Some(StreamedBody(body)) = response.extensions_mut().remove() {
        *response.body_mut() = std::mem::take(&mut body.lock());
    }
    let (account, clock) = host.unsent_responses();
    response.map(|body| {
        let large = LargeBody { content: Arc::default(), clock };
        let unsent = UnsentBody { is_observed: false, body, rest: Bytes::new(), account };
        large.count(large.content.lock().insert(unsent), size);
        Body::new(large)
    })
}

/// Counts a large response of JSON or of the v2 API until it is sent.
pub(crate) async fn count_http(
    State(host): State<GatewayHost>,
    mut response: axum::response::Response,
) -> axum::response::Response {
    let _until_counted = response.extensions_mut().remove::<ReadTurn>();
    let size = response.body().size_hint().exact().unwrap_or(0) as usize;
    if size < UnsentResponses::SIZE_MIN {
        return response;
    }
    response.headers_mut().insert(http::header::CONTENT_LENGTH, size.into());
    counted_in_parts(response, size, &host)
}

/// Counts a response whose chunks may be divided. A stream has the `size` 0.
pub(crate) fn counted_in_parts(
    mut response: axum::response::Response,
    size: usize,
    host: &GatewayHost,
) -> axum::response::Response {
    response.extensions_mut().insert(MessageSize(size));
    counted(response.map(Body::new), host).map(axum::body::Body::new)
}

/// The server does not poll the body of a client that reads nothing.
async fn drop_if_in_the_way(content: Weak<Mutex<Option<UnsentBody>>>, clock: Client) {
    while clock.after(UnsentResponses::CHECK_INTERVAL).await.is_ok() {
        let Some(content) = content.upgrade() else { return };
        let mut content = content.lock();
        content.take_if(|it| it.account.is_in_the_way(clock.now()));
        let Some(unsent) = &mut *content else { return };
        if unsent.account.is_empty() {
            return unsent.is_observed = false;
        }
    }
}

impl LargeBody {
    fn count(&self, unsent: &mut UnsentBody, size: usize) {
        unsent.account.set_size(size, self.clock.now());
        if !unsent.account.is_empty() && !std::mem::replace(&mut unsent.is_observed, true) {
            let check = drop_if_in_the_way(Arc::downgrade(&self.content), self.clock.clone());
            spawn_at_member(&self.clock, check);
        }
    }
}

impl HttpBody for LargeBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut content = self.content.lock();
        let Some(unsent) = &mut *content else {
            return Poll::Ready(Some(Err(Status::unavailable(UNREAD))));
        };
        if unsent.rest.is_empty() {
            match ready!(Pin::new(&mut unsent.body).poll_frame(context)?).map(Frame::into_data) {
                Some(Ok(data)) if data.len() < UnsentResponses::SIZE_MIN => {
                    return Poll::Ready(Some(Ok(Frame::data(data))));
                }
                Some(Ok(data)) => unsent.rest = data,
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            }
            self.count(unsent, unsent.rest.len());
        }
        unsent.account.note_progress(self.clock.now());
        // A slice would keep the whole message in the server's buffer.
        let part = Bytes::copy_from_slice(&unsent.rest.split_to(unsent.rest.len().min(PART_SIZE)));
        if unsent.rest.is_empty() {
            self.count(unsent, 0);
        }
        Poll::Ready(Some(Ok(Frame::data(part))))
    }
}

const PART_SIZE: usize = 64 << 10;
