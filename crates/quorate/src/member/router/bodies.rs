//! Bodies that let their connection know when they end.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, SizeHint};

use super::connection::{HttpConnection, RunningRequest};

pub(super) struct RequestBody {
    body: Body,
    /// `None` after the end.
    connection: Option<Arc<HttpConnection>>,
}

pub(super) struct ResponseBody {
    pub(super) body: Body,
    pub(super) running: Arc<RunningRequest>,
    pub(super) is_http1: bool,
}

/// Bytes that may wait for the window of HTTP/2 after their body has ended.
struct UnsentData {
    data: Bytes,
    _running: Arc<RunningRequest>,
}

impl RequestBody {
    pub(super) fn new(body: Body, connection: Arc<HttpConnection>) -> Self {
        Self { body, connection: Some(connection) }
    }

    fn end(&mut self) {
        self.connection.take().inspect(|connection| connection.note_body_end());
    }
}

/// A handler may ignore its body.
impl Drop for RequestBody {
    fn drop(&mut self) {
        self.end();
    }
}

impl AsRef<[u8]> for UnsentData {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        if matches!(polled, Poll::Ready(None)) || self.body.is_end_stream() {
            self.end();
        }
        self.connection.as_ref().inspect(|it| it.note_body_wait(polled.is_pending()));
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if self.is_http1 {
            return Poll::Ready(frame);
        }
        let hold = |data| Bytes::from_owner(UnsentData { data, _running: self.running.clone() });
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(hold))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
