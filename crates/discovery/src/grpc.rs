//! A gRPC client of etcd, which the program `quorate` shares. Applications must not use it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use hyper_util::rt::TokioIo;
use prost::Message;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;
use ureq::http::uri::PathAndQuery;

use crate::credentials::Credentials;

/// A connection to one server, with the token of its user. It connects with its first call.
#[derive(Clone, Debug)]
pub struct Connection {
    client: Grpc<Channel>,
    token: Option<AsciiMetadataValue>,
    requires_leader: bool,
}

/// Why a [`Connection`] cannot be created.
#[derive(Debug)]
#[doc(hidden)]
pub enum SetupError {
    /// The URL has no valid host.
    InvalidUrl,
    /// A file of the credentials cannot be read.
    Read(std::path::PathBuf, io::Error),
    /// A part of the credentials is invalid: its name, and the cause.
    Unusable(String),
}

impl Connection {
    /// Creates a connection on the current runtime of `tokio`. It does not log in.
    ///
    /// # Errors
    ///
    /// [`SetupError`].
    pub fn new(
        url: &str,
        credentials: &Credentials,
        connect_timeout: Duration,
        response_size_max: usize,
    ) -> Result<Self, SetupError> {
        let uri: Uri = url.parse().map_err(|_| SetupError::InvalidUrl)?;
        let endpoint = Endpoint::from(uri.clone())
            .connect_timeout(connect_timeout)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT);
        let channel = if uri.scheme_str() == Some("https") {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
            let name = ServerName::try_from(host.clone()).map_err(|_| SetupError::InvalidUrl)?;
            let address = (host, uri.port_u16().unwrap_or(443));
            let tls = TlsConnector::from(Arc::new(credentials.tls()?));
            endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
                let tls = tls.clone();
                let name = name.clone();
                let address = address.clone();
                async move {
                    let socket = TcpStream::connect(address).await?;
                    socket.set_nodelay(true)?;
                    Ok::<_, io::Error>(TokioIo::new(tls.connect(name, socket).await?))
                }
            }))
        } else {
            endpoint.connect_lazy()
        };
        let client = Grpc::new(channel).max_decoding_message_size(response_size_max);
        Ok(Self { client, token: None, requires_leader: false })
    }

    /// Returns the same connection, whose calls and streams fail at a member without a leader.
    #[must_use]
    pub fn requiring_leader(&self) -> Self {
        Self { requires_leader: true, ..self.clone() }
    }

    /// Returns the same connection with the token of a user, if the server has users enabled.
    ///
    /// # Errors
    ///
    /// The status of the server or of the connection.
    pub async fn log_in(&self, name: &str, password: &str) -> Result<Self, Status> {
        match self.call::<Pair>("Auth/Authenticate", Pair::new(name, password)).await {
            Ok(Pair { second, .. }) => Ok(Self { token: second.try_into().ok(), ..self.clone() }),
            Err(status) if status.message().ends_with("authentication is not enabled") => {
                Ok(self.clone())
            }
            Err(status) => Err(status),
        }
    }

    /// Calls a method such as `KV/Range`. One that is not etcd's begins with its package.
    ///
    /// # Errors
    ///
    /// As [`Self::log_in`].
    pub async fn call<Out: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<Out, Status> {
        let (mut client, request, path) = self.prepare(method, request).await?;
        Ok(client.unary(request, path, ProstCodec::default()).await?.into_inner())
    }

    /// Opens a stream of responses. With `stays_open`, further requests seem to follow.
    ///
    /// # Errors
    ///
    /// As [`Self::log_in`].
    pub async fn stream<Out: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
        stays_open: bool,
    ) -> Result<Streaming<Out>, Status> {
        let requests = stream::iter([request]).chain(stream::pending());
        let requests = requests.take(if stays_open { usize::MAX } else { 1 });
        let (mut client, request, path) = self.prepare(method, requests).await?;
        Ok(client.streaming(request, path, ProstCodec::default()).await?.into_inner())
    }

    async fn prepare<In>(
        &self,
        method: &str,
        message: In,
    ) -> Result<(Grpc<Channel>, Request<In>, PathAndQuery), Status> {
        let mut client = self.client.clone();
        client.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        if self.requires_leader {
            request.metadata_mut().insert("hasleader", AsciiMetadataValue::from_static("true"));
        }
        let package = if method.contains('.') { "" } else { "etcdserverpb." };
        let path = format!("/{package}{method}").parse().expect("methods are valid paths");
        Ok((client, request, path))
    }
}

/// A message whose first two fields are bytes, texts or messages, as many of etcd's begin.
#[derive(Message)]
pub(crate) struct Pair {
    #[prost(bytes = "vec", tag = "1")]
    first: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    second: Vec<u8>,
}

impl Pair {
    pub(crate) fn new(first: &str, second: &str) -> Self {
        Self { first: first.into(), second: second.into() }
    }
}

/// `WatchRequest`, with the fields that create a watch.
#[derive(Message)]
pub struct WatchRequest {
    #[prost(message, required, tag = "1")]
    create: WatchCreate,
}

#[derive(Message)]
struct WatchCreate {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    range_end: String,
    #[prost(int64, tag = "3")]
    start_revision: i64,
    #[prost(bool, tag = "8")]
    fragment: bool,
}

impl WatchRequest {
    /// Creates a watch of a range of keys. With `fragment`, the server splits large responses.
    pub fn new((key, range_end): (String, String), start_revision: i64, fragment: bool) -> Self {
        Self { create: WatchCreate { key, range_end, start_revision, fragment } }
    }
}

/// etcd disconnects clients that ping more often than every 5 seconds.
const PING_INTERVAL: Duration = Duration::from_secs(15);
const PING_TIMEOUT: Duration = Duration::from_secs(30);
