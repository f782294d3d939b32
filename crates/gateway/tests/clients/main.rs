//! Tests of the gateway with independent clients and an in-memory member.

mod bootstrap;
mod compaction;
mod console;
mod etcdctl;
mod go;
#[path = "../../../../tests/common/headers.rs"]
mod headers;
mod http;
mod http2;
mod memory;
mod streams;
mod tls;
mod two_clusters;
mod users;
mod v2_guests;
mod without_data;
mod without_leader;

use quorate::gateway::GatewayHost;
use quorate::{Config, MemoryData, Node};
use quorate_gateway::{Builder, Gateway};

/// A member with a gateway.
struct TestServer<Owner = Node> {
    node: Owner,
    gateway: Gateway,
}

impl TestServer {
    fn new() -> Self {
        Self::with(|gateway| gateway.listen("127.0.0.1:0"))
    }

    fn with(describe: impl FnOnce(Builder) -> Builder) -> Self {
        let node = Node::open(Config::in_memory(&MemoryData::new())).expect("memory is there");
        let gateway = describe(Gateway::builder(&node)).serve();
        let gateway = gateway.expect("there is a free port");
        Self { node, gateway }
    }

    fn host(&self) -> GatewayHost {
        self.node.operator().into()
    }
}

impl<Owner> TestServer<Owner> {
    fn url(&self) -> &str {
        &self.gateway.urls()[0]
    }
}
