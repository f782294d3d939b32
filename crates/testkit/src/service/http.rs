//! HTTP over simulated connections: a connector for hyper and tonic, and a client for tests.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::http::{HeaderMap, Uri, header, request};
use hyper_util::client::legacy::connect;
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::connection::Connection;
use super::executor::ProcessId;
use super::{journal, listener, names};
use crate::sim::secs;

/// Opens simulated connections for the client of `hyper-util`, and for tonic's
/// `connect_with_connector`.
#[derive(Clone, Debug)]
pub struct HttpConnector(pub(super) ProcessId);

/// A request of HTTP/1.1, on a connection of its own. Await it for the [`HttpResponse`].
///
/// After [`io::ErrorKind::ConnectionRefused`] the request was not sent. After any other error its
/// outcome is unknown. Awaiting it panics if the method, the URL or a header is invalid.
#[derive(Debug)]
#[must_use = "a request is sent when it is awaited"]
pub struct HttpRequest {
    connector: HttpConnector,
    /// The method and the URL, for errors.
    name: String,
    head: request::Builder,
    body: Bytes,
    timeout: Duration,
}

/// A complete response.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

type IoFuture<T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send>>;

impl tower_service::Service<Uri> for HttpConnector {
    type Response = TokioIo<Connection>;
    type Error = io::Error;
    type Future = IoFuture<Self::Response>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let usual = if uri.scheme_str() == Some("https") { 443 } else { 80 };
        let port = uri.port_u16().unwrap_or(usual);
        let target = names::resolve(self.0, uri.host().unwrap_or_default(), port);
        let connection = listener::connect(self.0, target);
        Box::pin(async { connection.await.map(TokioIo::new) })
    }
}

impl connect::Connection for Connection {
    fn connected(&self) -> connect::Connected {
        connect::Connected::new()
    }
}

#[cfg(feature = "tonic")]
impl tonic::transport::server::Connected for Connection {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl HttpRequest {
    pub(super) fn new(connector: HttpConnector, method: &str, url: &str) -> Self {
        let head = request::Builder::new().method(method).uri(url);
        Self {
            connector,
            name: format!("{method} {url}"),
            head,
            body: Bytes::new(),
            timeout: secs(15),
        }
    }

    /// Adds a header.
    pub fn header(self, name: &str, value: impl ToString) -> Self {
        Self { head: self.head.header(name, value.to_string()), ..self }
    }

    /// Sets the body.
    pub fn body(self, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// Sets a body of JSON, and its content type.
    ///
    /// # Panics
    ///
    /// If JSON cannot represent the value.
    pub fn json(self, value: &impl Serialize) -> Self {
        let body = serde_json::to_vec(value).unwrap_or_else(|error| panic!("no JSON: {error}"));
        self.header("content-type", "application/json").body(body)
    }

    /// Sets the time after which it fails with [`io::ErrorKind::TimedOut`]; by default 15 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    async fn send(mut self) -> io::Result<HttpResponse> {
        let request = self.head.body(Full::new(self.body));
        let mut request = request.unwrap_or_else(|error| panic!("{}: {error}", self.name));
        let target = request.uri().path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let url = std::mem::replace(request.uri_mut(), target);
        if let Some(host) = url.authority().and_then(|host| host.as_str().parse().ok()) {
            request.headers_mut().entry(header::HOST).or_insert(host);
        }
        let io = tower_service::Service::call(&mut self.connector, url).await?;
        let exchange = async {
            let (mut sender, connection) = hyper::client::conn::http1::handshake(io).await?;
            tokio::spawn(connection);
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = body.collect().await?.to_bytes();
            Ok(HttpResponse { status: head.status.as_u16(), headers: head.headers, body })
        };
        exchange.await.map_err(io::Error::other::<hyper::Error>)
    }
}

impl IntoFuture for HttpRequest {
    type Output = io::Result<HttpResponse>;
    type IntoFuture = IoFuture<HttpResponse>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async {
            let name = self.name.clone();
            let caller = self.connector.0;
            let timeout = self.timeout;
            let result = tokio::time::timeout(timeout, self.send()).await;
            if result.is_err() {
                // The response may still arrive, and its line then looks like a success.
                journal::log(caller.machine, format!("gives up {name} after {timeout:?}"));
            }
            let result = result.unwrap_or_else(|late| Err(late.into()));
            result.map_err(|error| io::Error::new(error.kind(), format!("{name}: {error}")))
        })
    }
}

impl HttpResponse {
    /// Returns the body as text. Invalid bytes are replaced.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the value in a body of JSON.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::InvalidData`], with the status and the body, if that is no such value.
    pub fn json<T: DeserializeOwned>(&self) -> io::Result<T> {
        serde_json::from_slice(&self.body).map_err(|error| {
            let text = format!("{error} in the response {} {:?}", self.status, self.text());
            io::Error::new(io::ErrorKind::InvalidData, text)
        })
    }
}
