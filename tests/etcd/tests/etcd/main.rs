//! Comparisons with etcd, and tests of the gateway calls that `etcdctl` does not make.

mod cancelled;
mod certificates;
mod differential;
#[path = "../../../common/ports.rs"]
mod ports;
mod range_stream;
mod reflection;
#[path = "../../../common/sampling.rs"]
mod sampling;
mod schema;

use std::time::Duration;

use http::uri::PathAndQuery;
use prost::Message;
use quorate::{Config, MemoryData, Node};
use quorate_etcd_tests::etcd::{Binary, HOW_TO_GET, binaries};
use quorate_gateway::Gateway;
use tokio::runtime::{Builder, Runtime};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// A member in memory, and everything that clients need to call it.
struct TestGateway {
    node: Node,
    gateway: Gateway,
    runtime: Runtime,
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
    fn connect(&self) -> Channel {
        let _inside = self.runtime.enter();
        let endpoint = Endpoint::from_shared(self.gateway.urls()[0].clone()).expect("it is a URL");
        endpoint.connect_lazy()
    }
}

/// Calls a method with one response.
async fn call<Reply: Message + Default + 'static>(
    channel: Channel,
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
    channel: Channel,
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

/// Returns every etcd of this machine.
fn peers() -> Vec<Binary> {
    let found = binaries().expect(WORKS);
    let is_required = std::env::var_os("QUORATE_REQUIRE_PEERS").is_some();
    assert!(!found.is_empty() || !is_required, "there is no etcd; {HOW_TO_GET}");
    found
}

const WORKS: &str = "the test's own step works";

/// Longer than any step takes, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
