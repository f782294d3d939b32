//! The JSON API: each request is converted into a gRPC call, and the response back into JSON.

mod objects;
mod paths;
mod pieces;
mod response;
mod schema;
mod websocket;

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::header::{CONTENT_TYPE, HeaderName, UPGRADE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Version};

use quorate::error::KvError;
use quorate::settings::Limits;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;
use tower::ServiceExt as _;

use crate::calls::arrival::ArrivalQueue;
use crate::calls::large_read::{ConvertedCall, ReadTurn};
use crate::calls::large_request::{ReceivedRequest, is_write};
use crate::login::attempts::CommonName;
use crate::refusal;
use crate::services::Services;
use objects::{JsonObjects, too_large};
use response::JsonEncoder;
use schema::JsonMethod;

/// The handler of the JSON API.
#[derive(Clone)]
pub(crate) struct JsonHandler {
    services: Services,
    body_size_max: usize,
    /// The largest number of compares and operations of a transaction.
    txn_parts_max: usize,
}

impl JsonHandler {
    pub(crate) fn new(services: Services, message_size_max: usize, limits: &Limits) -> Self {
        Self {
            services,
            // In JSON, bytes are encoded with a third more characters.
            body_size_max: message_size_max.saturating_mul(2),
            txn_parts_max: limits.txn_parts_max() as usize,
        }
    }

    /// Checks the number of nested objects before any is parsed, because a parsed object takes a
    /// hundred times as much memory as its text. A transaction has two for each operation.
    fn check(&self, body: &[u8]) -> Result<(), Status> {
        let limit = self.txn_parts_max;
        let count = body.iter().filter(|byte| **byte == b'{').count() / 2;
        if count > limit {
            let count = count as u64;
            let limit = u32::try_from(limit).unwrap_or(u32::MAX);
            return Err(refusal::status(KvError::TooManyOperations { count, limit }.into()));
        }
        Ok(())
    }
}

/// Handles a request below `/v3/`.
pub(crate) async fn serve(
    State(json): State<JsonHandler>,
    Path(path): Path<String>,
    request: Request,
) -> Response {
    match (request.method(), paths::method(&path)) {
        (_, None) => (StatusCode::NOT_FOUND, "Not Found").into_response(),
        (&Method::POST, Some(method)) => json.call(JsonMethod::named(method), request).await,
        (&Method::GET, Some(method)) if request.headers().contains_key(UPGRADE) => {
            websocket::upgrade(json, JsonMethod::named(method), request).await
        }
        _ => (StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed").into_response(),
    }
}

impl JsonHandler {
    /// Converts a JSON object into a gRPC frame.
    fn frame(&self, call: &JsonMethod, text: &[u8]) -> Result<Bytes, Status> {
        self.check(text)?;
        call.read(text).map_err(Status::invalid_argument)
    }

    /// Converts a body into gRPC frames. Of a stream, only the first object is awaited.
    async fn frames(
        self,
        call: JsonMethod,
        body: Body,
        head: &Parts,
    ) -> Result<(Body, Option<OwnedSemaphorePermit>), Status> {
        if !call.takes_stream() {
            let text =
                ReceivedRequest::read_all(body, self.body_size_max, head, self.services.host());
            let mut text = text.await.map_err(|it| it.status(|_| too_large()))?;
            let permit = text.permit.take();
            return Ok((self.frame(&call, &text.into_bytes())?.into(), permit));
        }
        let objects = JsonObjects::new(body, self.body_size_max);
        let texts = stream::try_unfold(objects, |mut objects| async move {
            objects.next().await.map(|text| text.map(|text| (text, objects)))
        });
        let mut frames = texts.map(move |text| self.frame(&call, &text?)).fuse().boxed();
        let first = frames.next().await.transpose()?;
        Ok((Body::from_stream(stream::iter(first.map(Ok)).chain(frames)), None))
    }

    async fn call(self, call: JsonMethod, request: Request) -> Response {
        let (head, body) = request.into_parts();
        let uri = call.uri();
        let read = self.clone().frames(call.clone(), body, &head).await;
        let reply = JsonEncoder::to(call, self.services.host().clone(), &head);
        let (messages, permit) = match read {
            Ok(read) => read,
            Err(cause) => return reply.refuse(&cause),
        };
        // A request that has had its wait is not refused now, as with HTTP/1.
        let version = if permit.is_some() { Version::HTTP_11 } else { head.version };
        // Other calls may wait for ever.
        let permit = permit.filter(|_| is_write(uri.path()));
        let mut request = Request::new(messages);
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.version_mut() = version;
        *request.headers_mut() = metadata(&head.headers);
        // The extensions contain the data about the connection.
        *request.extensions_mut() = head.extensions;
        // A browser also presents its certificate for the requests of other sites.
        request.extensions_mut().remove::<CommonName>();
        // It has arrived already.
        request.extensions_mut().remove::<ArrivalQueue>();
        request.extensions_mut().insert(ConvertedCall);
        let Ok(mut response) = self.services.oneshot(request).await;
        drop(permit);
        let turn: ReadTurn = response.extensions_mut().remove().unwrap_or_default();
        let mut response = turn.during(reply.write(response)).await;
        turn.pass_on(response.extensions_mut());
        response
    }
}

/// Converts HTTP headers into gRPC metadata, by the rules of etcd's gateway.
fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let forwarded = match name.as_str() {
            "authorization" => Some("token"),
            "grpc-timeout" => Some("grpc-timeout"),
            other => other.strip_prefix("grpc-metadata-"),
        };
        if let Some(name) = forwarded.and_then(|name| HeaderName::try_from(name).ok()) {
            metadata.append(name, value.clone());
        }
    }
    metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    metadata
}
