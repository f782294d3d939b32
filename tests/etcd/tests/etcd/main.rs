//! Comparisons with etcd, and tests of the gateway calls that `etcdctl` does not make.

mod cancelled;
mod certificates;
mod channel;
mod differential;
#[path = "../../../common/ports.rs"]
mod ports;
mod range_stream;
mod reflection;
#[path = "../../../common/sampling.rs"]
mod sampling;
mod schema;
mod unread;

use std::time::Duration;

use http::uri::PathAndQuery;
use prost::Message;
use quorate::{Config, MemoryData, Node};
use quorate_etcd_tests::etcd::{Binary, HOW_TO_GET, binaries};
use quorate_etcd_tests::watch::{WatchCreateRequest, WatchRequest};
use quorate_etcd_tests::wire;
use quorate_gateway::{Gateway, GrpcChannel};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// A member in memory, and everything that clients need to call it.
struct TestGateway {
    /// Dropped first. Otherwise the gateway waits for its idle connections to close.
    runtime: Runtime,
    node: Node,
    gateway: Gateway,
}

impl TestGateway {
    fn new() -> Self {
        let node = Node::open(Config::in_memory(&MemoryData::new())).expect("memory is there");
        let gateway = Gateway::builder(&node).listen("127.0.0.1:0").serve();
        let gateway = gateway.expect("there is a free port");
        let runtime = Builder::new_current_thread().enable_all().build().expect("it starts");
        Self { node, gateway, runtime }
    }

    /// Opens a new connection.
    fn connect(&self) -> GrpcChannel {
        connect(&self.gateway.urls()[0], &self.runtime)
    }

    /// Returns a channel to the same member, without a socket.
    fn channel(&self) -> GrpcChannel {
        Gateway::builder(&self.node).into_channel()
    }

    fn run<T>(&self, steps: impl Future<Output = T>) -> T {
        in_time(&self.runtime, steps)
    }
}

/// Runs the steps of a client, which must end in time.
fn in_time<T>(runtime: &Runtime, steps: impl Future<Output = T>) -> T {
    let limited = async { tokio::time::timeout(TIMEOUT, steps).await };
    runtime.block_on(limited).expect("the steps end in time")
}

fn connect(url: &str, runtime: &Runtime) -> GrpcChannel {
    wire::connect(&Endpoint::from_shared(url.to_owned()).expect("it is a URL"), runtime)
}

/// Calls a method with one response.
async fn call<Reply: Message + Default + 'static>(
    channel: GrpcChannel,
    path: &'static str,
    request: impl Message + 'static,
) -> Result<Reply, Status> {
    let mut client = Grpc::new(channel);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = PathAndQuery::from_static(path);
    let codec = ProstCodec::default();
    client.unary(Request::new(request), path, codec).await.map(tonic::Response::into_inner)
}

/// Calls a method with a stream of responses.
async fn stream<Reply: Message + Default + 'static>(
    channel: GrpcChannel,
    path: &'static str,
    request: impl Message + 'static,
) -> Result<Streaming<Reply>, Status> {
    let mut client = Grpc::new(channel);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = PathAndQuery::from_static(path);
    let codec = ProstCodec::default();
    let responses = client.server_streaming(Request::new(request), path, codec).await;
    responses.map(tonic::Response::into_inner)
}

/// Opens a stream in both directions with its first request, and reads no response.
async fn open<Sent: Message + 'static, Reply: Message + Default + 'static>(
    channel: GrpcChannel,
    path: &'static str,
    first: Sent,
) -> (UnboundedSender<Sent>, Streaming<Reply>) {
    let (sender, receiver) = unbounded_channel();
    sender.send(first).expect(WORKS);
    let mut client = Grpc::new(channel).max_decoding_message_size(usize::MAX);
    client.ready().await.expect(WORKS);
    let requests = Request::new(UnboundedReceiverStream::new(receiver));
    let opened = client.streaming(requests, PathAndQuery::from_static(path), ProstCodec::default());
    (sender, opened.await.expect(WORKS).into_inner())
}

/// Returns the request that watches a key from now on.
fn watch_of(key: &'static str) -> WatchRequest {
    let create_request = Some(WatchCreateRequest { key: key.into(), ..Default::default() });
    WatchRequest { create_request, ..Default::default() }
}

/// Returns every etcd of this machine.
fn peers() -> Vec<Binary> {
    let found = binaries().expect(WORKS);
    let is_required = std::env::var_os("QUORATE_REQUIRE_PEERS").is_some();
    assert!(!found.is_empty() || !is_required, "there is no etcd; {HOW_TO_GET}");
    found
}

const PUT: &str = "/etcdserverpb.KV/Put";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const RENEW: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// The pause between two looks.
const POLL: Duration = Duration::from_millis(5);

const WORKS: &str = "the test's own step works";

/// Longer than any step takes, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
