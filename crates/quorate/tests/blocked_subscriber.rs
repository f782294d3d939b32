//! Members whose `tracing` subscriber blocks. This test has its own process and subscriber.

use std::time::Duration;

use quorate::hub::Hub;
use quorate::{Cluster, Config, MemoryData, Node};

/// Never returns, like a write to a full pipe.
fn blocked_writer() -> std::io::Sink {
    loop {
        std::thread::park();
    }
}

#[test]
fn members_elect_write_and_close_while_their_subscriber_blocks() {
    tracing_subscriber::fmt().with_writer(blocked_writer).init();
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let nodes = names.map(|name| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        let config = config.cluster(Cluster::of_names("blocked", names));
        Node::open(config.request_timeout(Duration::from_secs(60))).expect("it opens")
    });
    for node in &nodes {
        node.put("k", "v").wait().expect("a quorum responds");
    }
    for closing in nodes.map(Node::close) {
        closing.wait().expect("it closes");
    }
}
