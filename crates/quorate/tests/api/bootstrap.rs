//! Bootstrap of clusters over real sockets: what is rejected, and with which message.

#[cfg(feature = "discovery")]
mod discovered;
mod refused;
mod several_addresses;

use std::time::Duration;

use quorate::{Config, MemoryData, Node, Security};

/// Returns the configuration of a member that waits for others as long as a busy machine may take.
fn config(name: &str, data: &MemoryData) -> Config {
    Config::in_memory(data)
        .named(name)
        .over_tcp(Security::Insecure)
        .request_timeout(Duration::from_secs(60))
}

/// Returns different unused ports of the loopback interface.
fn free_ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| crate::ports::free_port())
}

/// Checks that all nodes form one cluster.
fn agree(nodes: &[Node]) {
    for (count, node) in nodes.iter().enumerate() {
        node.put(format!("from/{count}"), "all").wait().expect("a majority is there");
    }
    for node in nodes {
        let found = node.range(quorate::Range::prefix("from/")).wait().expect("read");
        assert!(found.kvs.len() >= nodes.len(), "only {found:?}");
    }
}
