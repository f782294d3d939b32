//! Large responses, which count for the member's memory until their client has taken them.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use axum::extract::State;
use bytes::Bytes;
use http::Response;
use http_body::{Body as HttpBody, Frame};
use parking_lot::Mutex;
use quorate::Operator;
use quorate::simulation::UnsentResponses;
use tonic::Status;
use tonic::body::Body;

/// Marks a large response with the size of its message.
#[derive(Clone, Copy)]
struct MessageSize(usize);

/// A body that is passed on in parts, so that the progress of its client shows.
struct LargeBody {
    /// `None` once it was dropped for others.
    content: Arc<Mutex<Option<UnsentBody>>>,
    operator: Operator,
}

struct UnsentBody {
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

/// Counts a marked response until it is sent.
pub(super) fn counted(response: Response<Body>, operator: &Operator) -> Response<Body> {
    let Some(&MessageSize(size)) = response.extensions().get() else { return response };
    let mut account = operator.unsent_responses();
    account.set_size(size, operator.now());
    response.map(|body| {
        let content = Arc::new(Mutex::new(Some(UnsentBody { body, rest: Bytes::new(), account })));
        tokio::spawn(drop_if_in_the_way(Arc::downgrade(&content), operator.clone()));
        Body::new(LargeBody { content, operator: operator.clone() })
    })
}

/// Counts a large response of JSON or of the v2 API until it is sent.
pub(crate) async fn count_http(
    State(operator): State<Operator>,
    mut response: axum::response::Response,
) -> axum::response::Response {
    let size = response.body().size_hint().exact().unwrap_or(0) as usize;
    if size < UnsentResponses::SIZE_MIN {
        return response;
    }
    response.headers_mut().insert(http::header::CONTENT_LENGTH, size.into());
    response.extensions_mut().insert(MessageSize(size));
    counted(response.map(Body::new), &operator).map(axum::body::Body::new)
}

/// The server does not poll the body of a client that reads nothing.
async fn drop_if_in_the_way(content: Weak<Mutex<Option<UnsentBody>>>, operator: Operator) {
    loop {
        tokio::time::sleep(UnsentResponses::CHECK_INTERVAL).await;
        let Some(content) = content.upgrade() else { return };
        if content.lock().take_if(|it| it.account.is_in_the_way(operator.now())).is_some() {
            return;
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
        let Some(UnsentBody { body, rest, account }) = &mut *content else {
            let text = "the client has not read its response, and others needed the memory";
            return Poll::Ready(Some(Err(Status::unavailable(text))));
        };
        if rest.is_empty() {
            match ready!(Pin::new(body).poll_frame(context)?).map(Frame::into_data) {
                Some(Ok(data)) => *rest = data,
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            }
        }
        account.note_progress(self.operator.now());
        // A slice would keep the whole message in the server's buffer.
        let part = Bytes::copy_from_slice(&rest.split_to(rest.len().min(PART_SIZE)));
        Poll::Ready(Some(Ok(Frame::data(part))))
    }
}

const PART_SIZE: usize = 64 << 10;
