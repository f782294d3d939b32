//! The body of a long-lived stream. tonic's own keeps the buffer of its largest message to the end.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{BufMut as _, Bytes};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use http::HeaderMap;
use http_body::{Body, Frame};
use tonic::Status;

/// Encodes the messages that are ready into a new buffer each time.
pub(super) enum MessageFrames<T> {
    Open(BoxStream<'static, Result<T, Status>>),
    /// With the status, until that is sent.
    Ended(Option<Status>),
}

impl<T: prost::Message> Body for MessageFrames<T> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut bytes = Vec::new();
        while bytes.len() < BATCH_SIZE
            && let Self::Open(messages) = &mut *self
            && let Poll::Ready(next) = messages.poll_next_unpin(context)
        {
            let next = next.unwrap_or_else(|| Err(Status::ok("")));
            if let Err(status) = next.and_then(|message| append(&message, &mut bytes)) {
                *self = Self::Ended(Some(status));
            }
        }
        match &mut *self {
            _ if !bytes.is_empty() => Poll::Ready(Some(Ok(Frame::data(bytes.into())))),
            Self::Open(_) => Poll::Pending,
            Self::Ended(status) => Poll::Ready(status.take().map(|status| {
                let mut trailers = HeaderMap::new();
                status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
            })),
        }
    }
}

fn append(message: &impl prost::Message, bytes: &mut Vec<u8>) -> Result<(), Status> {
    let size = u32::try_from(message.encoded_len());
    let size = size.map_err(|_| Status::resource_exhausted("the response is too large"))?;
    bytes.reserve(5 + size as usize);
    bytes.put_u8(0);
    bytes.put_u32(size);
    message.encode(bytes).map_err(|error| Status::internal(error.to_string()))
}

const BATCH_SIZE: usize = 32 << 10;
