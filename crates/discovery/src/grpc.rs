//! Blocking gRPC calls to an etcd, each on a connection of its own. A discovery makes only a few.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use h2::client::SendRequest;
use prost::Message;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use ureq::http::{HeaderMap, Request, Uri};

use crate::http::BODY_SIZE_MAX;

/// An etcd, and the way to call it.
pub(crate) struct Endpoint {
    /// A URL without a path.
    pub(crate) url: String,
    pub(crate) tls: Option<Arc<ClientConfig>>,
    /// Name and password.
    pub(crate) user: Option<(String, String)>,
    pub(crate) timeout: Duration,
}

/// Why a call has no response.
pub(crate) enum Failure {
    TimedOut,
    /// etcd does not accept the user, or the lack of one. A retry would not help.
    Denied(String),
    Broken(String),
}

/// A message whose first two fields are bytes or texts, as all requests of a discovery begin.
#[derive(Message)]
pub(crate) struct Pair {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) first: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) second: Vec<u8>,
}

impl Pair {
    pub(crate) fn encoded(first: impl AsRef<[u8]>, second: impl AsRef<[u8]>) -> Vec<u8> {
        Self { first: first.as_ref().into(), second: second.as_ref().into() }.encode_to_vec()
    }
}

impl Endpoint {
    /// Calls a method, and returns the message of the response that follows `skipped` others.
    pub(crate) fn call(
        &self,
        method: &str,
        request: &[u8],
        skipped: u32,
    ) -> Result<Bytes, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let call = async {
            let connection = self.connect().await?;
            let token = self.authenticate(connection.clone()).await?;
            self.exchange(connection, token, method, request, skipped).await
        };
        let timed = async { tokio::time::timeout(self.timeout, call).await };
        runtime.map_err(broken)?.block_on(timed).unwrap_or(Err(Failure::TimedOut))
    }

    async fn connect(&self) -> Result<SendRequest<Bytes>, Failure> {
        let url: Uri = self.url.parse().map_err(broken)?;
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = url.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let stream = TcpStream::connect((host, port)).await.map_err(broken)?;
        let Some(tls) = self.tls.clone() else { return handshake(stream).await };
        let name = host.to_owned().try_into().map_err(broken)?;
        handshake(TlsConnector::from(tls).connect(name, stream).await.map_err(broken)?).await
    }

    /// Returns the token of the user, if there is one and etcd needs it.
    async fn authenticate(
        &self,
        connection: SendRequest<Bytes>,
    ) -> Result<Option<Vec<u8>>, Failure> {
        let Some((name, password)) = &self.user else { return Ok(None) };
        let request = Pair::encoded(name, password);
        match self.exchange(connection, None, "Auth/Authenticate", &request, 0).await {
            Err(Failure::Broken(text)) if text.ends_with("authentication is not enabled") => {
                Ok(None)
            }
            response => Ok(Some(Pair::decode(response?).map_err(broken)?.second)),
        }
    }

    async fn exchange(
        &self,
        connection: SendRequest<Bytes>,
        token: Option<Vec<u8>>,
        method: &str,
        request: &[u8],
        mut skipped: u32,
    ) -> Result<Bytes, Failure> {
        let mut head = Request::post(format!("{}/etcdserverpb.{method}", self.url))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        if let Some(token) = token {
            head = head.header("token", token);
        }
        let head = head.body(()).map_err(broken)?;
        let mut connection = connection.ready().await.map_err(broken)?;
        let (response, mut requests) = connection.send_request(head, false).map_err(broken)?;
        let frame = [&[0], &(request.len() as u32).to_be_bytes()[..], request].concat();
        requests.send_data(frame.into(), true).map_err(broken)?;
        let (head, mut body) = response.await.map_err(broken)?.into_parts();
        let mut received = BytesMut::new();
        // The window is never reopened, so it limits the size of the response.
        while let Some(data) = body.data().await {
            received.extend_from_slice(&data.map_err(broken)?);
            while let Some(message) = take_message(&mut received) {
                if skipped == 0 {
                    return Ok(message);
                }
                skipped -= 1;
            }
        }
        Err(failure(&body.trailers().await.map_err(broken)?.unwrap_or(head.headers)))
    }
}

async fn handshake(
    io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<SendRequest<Bytes>, Failure> {
    let mut builder = h2::client::Builder::new();
    builder
        .initial_window_size(BODY_SIZE_MAX as u32)
        .initial_connection_window_size(BODY_SIZE_MAX as u32);
    let (requests, connection) = builder.handshake(io).await.map_err(broken)?;
    tokio::spawn(connection);
    Ok(requests)
}

/// Removes the first message, if it is complete. It follows a flag and its size.
fn take_message(received: &mut BytesMut) -> Option<Bytes> {
    let size = received.get(1..5)?.get_u32() as usize;
    (received.len() - 5 >= size).then(|| received.split_to(5 + size).freeze().slice(5..))
}

fn failure(trailers: &HeaderMap) -> Failure {
    let text = |name| trailers.get(name).and_then(|value| value.to_str().ok());
    let message = text("grpc-message").unwrap_or("no response of gRPC").replace("%20", " ");
    match text("grpc-status") {
        // A wrong password or a missing user, and a missing permission.
        Some("3" | "7") => Failure::Denied(message),
        _ => Failure::Broken(message),
    }
}

fn broken(error: impl Display) -> Failure {
    Failure::Broken(error.to_string())
}
