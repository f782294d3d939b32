//! Refuses transactions with too many operations before they are decoded: an operation takes two
//! bytes in a message and hundreds of bytes in memory.

use std::pin::Pin;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use http::Request;
use http_body::{Body as _, Frame};
use http_body_util::{BodyStream, StreamBody};
use quorate::api::TxnRequest;
use quorate::settings::Limits;
use tonic::Status;
use tonic::body::Body;

use crate::refusal;

/// The limits of a transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TxnLimits {
    pub(crate) limits: Limits,
    pub(crate) size_max: usize,
}

impl TxnLimits {
    /// Checks a call if it is a transaction. Returns the request unchanged unless it is refused.
    pub(crate) async fn check(&self, request: Request<Body>) -> Result<Request<Body>, Status> {
        if request.uri().path() != TXN {
            return Ok(request);
        }
        let (head, mut rest) = request.into_parts();
        let begun = begin(&mut rest, self.size_max).await;
        let message = begun.get(FRAME_HEAD_SIZE..).unwrap_or_default();
        TxnRequest::check_encoded(message, &self.limits)
            .map_err(|refused| refusal::status(refused.into()))?;
        let frames = stream::iter([Ok(Frame::data(begun))]).chain(BodyStream::new(rest));
        Ok(Request::from_parts(head, Body::new(StreamBody::new(frames))))
    }
}

/// Reads a message. Messages above the size limit are not read here.
async fn begin(body: &mut Body, size_max: usize) -> Bytes {
    let mut begun = BytesMut::new();
    loop {
        let wanted = match begun.first_chunk::<FRAME_HEAD_SIZE>() {
            None => FRAME_HEAD_SIZE,
            Some([_, size @ ..]) => match u32::from_be_bytes(*size) as usize {
                size if size > size_max => 0,
                size => FRAME_HEAD_SIZE + size,
            },
        };
        if begun.len() >= wanted {
            return begun.freeze();
        }
        let frame = std::future::poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await;
        match frame.map(|frame| frame.map(Frame::into_data)) {
            Some(Ok(Ok(data))) => begun.extend_from_slice(&data),
            // The error is reported when the rest is read.
            _ => return begun.freeze(),
        }
    }
}

const TXN: &str = "/etcdserverpb.KV/Txn";

/// The compression flag and the size of the message.
const FRAME_HEAD_SIZE: usize = 5;
