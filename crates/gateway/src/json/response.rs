//! Conversion of gRPC responses into HTTP and JSON.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::{Body, HttpBody as _};
use axum::response::Response;
use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::stream::unfold;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, Version};
use quorate::gateway::GatewayHost;
use serde_json::json;
use tonic::{Code, Status};

use super::pieces;
use super::schema::JsonMethod;
use crate::calls::large_body::{counted_chunk, counted_in_parts};
use crate::calls::outlet::Outlet;

/// Converts the response to a call.
pub(super) struct JsonEncoder {
    call: JsonMethod,
    host: GatewayHost,
    /// Whether the client sees the chunks of the body, as with HTTP/1.
    has_chunks: bool,
    /// Other responses of one message are counted by the router.
    is_websocket: bool,
    outlet: Option<Arc<Outlet>>,
}

/// The messages of a response.
struct MessageStream {
    body: Body,
    /// The received part of the next messages.
    begun: BytesMut,
    has_ended: bool,
}

impl JsonEncoder {
    pub(super) fn to(call: JsonMethod, host: GatewayHost, request: &Parts) -> Self {
        Self {
            call,
            host,
            has_chunks: request.version < Version::HTTP_2,
            is_websocket: request.method == Method::GET,
            outlet: request.extensions.get().cloned(),
        }
    }

    pub(super) async fn write(self, response: Response) -> Response {
        // A call that is refused immediately has its status in the headers.
        if let Some(status) = Status::from_header_map(response.headers())
            && status.code() != Code::Ok
        {
            return self.refuse(&status);
        }
        let body = response.into_body();
        let mut messages = MessageStream { body, begun: BytesMut::new(), has_ended: false };
        match self.value(&mut messages).await {
            Err(status) => self.refuse(&status),
            Ok(None) => respond(StatusCode::OK, Body::empty()),
            Ok(Some(value)) if !self.call.is_streaming() => {
                // Reads the status, without which the call would count as cancelled.
                let _end = messages.next().await;
                let body = if self.is_websocket { self.chunk(value) } else { value.into() };
                respond(StatusCode::OK, Body::from(body))
            }
            Ok(Some(first)) => {
                let divider = (!self.has_chunks).then(|| self.host.clone());
                let lines = unfold((Some(self.line(first)), self, messages), |state| async move {
                    let (next, reply, mut messages) = state;
                    let line = match next {
                        Some(line) => line,
                        None => reply.next_line(&mut messages).await?,
                    };
                    Some((Ok::<_, Infallible>(line), (None, reply, messages)))
                });
                let response = respond(StatusCode::OK, Body::from_stream(lines));
                match divider {
                    Some(host) => counted_in_parts(response, 0, &host),
                    None => response,
                }
            }
        }
    }

    /// Returns the response for a call that failed before its first message.
    pub(super) fn refuse(&self, status: &Status) -> Response {
        let error = self.error(status);
        respond(http_status(status.code()), Body::from(error))
    }

    /// Returns the next message as a line, which is one chunk of the body, because some clients
    /// parse chunk by chunk.
    async fn next_line(&self, messages: &mut MessageStream) -> Option<Bytes> {
        match self.value(messages).await {
            Ok(value) => Some(self.line(value?)),
            Err(status) => {
                messages.has_ended = true;
                Some(format!("{}\n", self.error(&status)).into())
            }
        }
    }

    fn line(&self, mut value: String) -> Bytes {
        value.insert_str(0, r#"{"result":"#);
        value.push_str("}\n");
        self.chunk(value)
    }

    fn chunk(&self, value: String) -> Bytes {
        match self.has_chunks {
            true => counted_chunk(value, &self.host, self.outlet.clone()),
            false => value.into(),
        }
    }

    /// Converts the next message. Other calls go on between the pieces of a large one.
    async fn value(&self, messages: &mut MessageStream) -> Result<Option<String>, Status> {
        let Some(message) = messages.next().await? else { return Ok(None) };
        let Some(pieces) = pieces::divide(&message, &self.call.output()) else {
            return self.call.write(message).map(Some).map_err(Status::internal);
        };
        // Bytes are encoded with a third more characters.
        let mut text = String::with_capacity(message.len() / 2 * 3);
        let (mut account, clock) = self.host.unsent_responses();
        for piece in pieces {
            account.set_size(message.len() + text.capacity(), clock.now());
            tokio::task::yield_now().await;
            let own = self.call.write(piece.encoded());
            own.and_then(|own| piece.append(&own, &mut text)).map_err(Status::internal)?;
        }
        Ok(Some(text))
    }

    /// Returns an error with the fields of all etcd versions, because clients use different ones.
    fn error(&self, status: &Status) -> String {
        let code = i32::from(status.code());
        let message = json!(status.message());
        let common = format!(r#""code":{code},"message":{message}"#);
        if !self.call.is_streaming() {
            return format!(r#"{{"error":{message},{common},"details":[]}}"#);
        }
        let http = http_status(status.code());
        let codes = format!(r#""grpc_code":{code},"http_code":{}"#, http.as_u16());
        let reason = json!(http.canonical_reason().unwrap_or_default());
        format!(r#"{{"error":{{{codes},{common},"http_status":{reason},"details":[]}}}}"#)
    }
}

impl MessageStream {
    /// Returns the next message; `None` after the last one.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        while !self.has_ended {
            if let Some(message) = self.take_begun() {
                return Ok(Some(message));
            }
            let frame =
                std::future::poll_fn(|context| Pin::new(&mut self.body).poll_frame(context));
            let Some(frame) = frame.await else { break };
            let frame = frame.map_err(|error| Status::internal(error.to_string()))?;
            match frame.into_data() {
                Ok(data) => self.begun.extend_from_slice(&data),
                Err(frame) => {
                    let trailers = frame.trailers_ref().and_then(Status::from_header_map);
                    self.has_ended = true;
                    match trailers {
                        Some(status) if status.code() != Code::Ok => return Err(status),
                        _ => {}
                    }
                }
            }
        }
        Ok(None)
    }

    /// Returns the next message if it is complete. It follows a flag and its length.
    fn take_begun(&mut self) -> Option<Bytes> {
        let (_, size) = self.begun.first_chunk::<5>()?.split_at(1);
        let size = size.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
        if self.begun.len() < 5 + size {
            self.begun.reserve(5 + size - self.begun.len());
            return None;
        }
        self.begun.advance(5);
        let message = self.begun.split_to(size).freeze();
        if self.begun.is_empty() {
            // It would keep the memory of the message.
            self.begun = BytesMut::new();
        }
        Some(message)
    }
}

fn respond(status: StatusCode, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert("grpc-metadata-content-type", HeaderValue::from_static("application/grpc"));
    response
}

/// Converts a status code as etcd's gateway does since 3.5.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
