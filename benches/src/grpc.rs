//! Connections to servers with etcd's protocol.

use http::uri::PathAndQuery;
use prost::Message;
use quorate::api::prefix_end;
use quorate_etcd_tests::watch::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio_stream::StreamExt as _;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{IntoRequest as _, Request, Streaming};
use tonic_prost::ProstCodec;

use crate::error::Outcome;
use crate::keys::PREFIX;

/// Connects to a server.
///
/// # Errors
///
/// Returns an error if the server does not respond.
pub async fn connect(url: &str) -> Outcome<Grpc<Channel>> {
    let endpoint = Endpoint::from_shared(url.to_owned())?.tcp_nodelay(true);
    Ok(Grpc::new(endpoint.connect().await?))
}

/// Makes one call and waits for its response.
///
/// # Errors
///
/// Returns the error of the server or of the connection.
pub async fn call<Request, Response>(
    client: &mut Grpc<Channel>,
    path: &'static str,
    request: Request,
) -> Outcome<Response>
where
    Request: Message + 'static,
    Response: Message + Default + 'static,
{
    client.ready().await?;
    let path = PathAndQuery::from_static(path);
    let response = client.unary(request.into_request(), path, ProstCodec::default()).await?;
    Ok(response.into_inner())
}

/// Begins `count` watches of all [keys](crate::keys) on one stream.
///
/// # Errors
///
/// Returns the error of the server or of the connection.
pub async fn watch(client: &mut Grpc<Channel>, count: usize) -> Outcome<Streaming<WatchResponse>> {
    client.ready().await?;
    let all = WatchCreateRequest {
        key: PREFIX.into(),
        range_end: prefix_end(PREFIX.as_bytes()),
        ..Default::default()
    };
    let create = WatchRequest { create_request: Some(all), ..Default::default() };
    // The stream lives as long as its requests.
    let requests = tokio_stream::iter(vec![create; count]).chain(tokio_stream::pending());
    let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
    let codec = ProstCodec::<WatchRequest, WatchResponse>::default();
    let mut responses = client.streaming(Request::new(requests), path, codec).await?.into_inner();
    for _ in 0..count {
        if !responses.message().await?.is_some_and(|response| response.created) {
            return Err("a watch does not begin".into());
        }
    }
    Ok(responses)
}
