//! Compactions that take long.

use std::time::Duration;

use quorate::{Config, MemoryData, Node, Txn, put};
use quorate_gateway::Gateway;

use crate::http::ask_at;

#[test]
fn a_physical_compaction_may_outlast_the_timeout_of_requests() {
    let config = Config::in_memory(&MemoryData::new()).request_timeout(Duration::from_millis(50));
    let node = Node::open(config).unwrap();
    let gateway = Gateway::builder(&node).listen("127.0.0.1:0").serve().unwrap();
    let client = node.with_timeout(Duration::from_mins(10));
    let write = |_| {
        let puts = (0..100).map(|key| put(key.to_string(), ""));
        puts.fold(client.txn(), Txn::then).commit().wait().unwrap().header.revision
    };
    let succeeds = |_| {
        let revision = (0..1_000).map(write).max().unwrap();
        let body = format!(r#"{{"revision":{revision},"physical":true}}"#);
        ask_at(&gateway.urls()[0], "POST", "/v3/kv/compaction", &body).0 == 200
    };
    // On a busy machine, the command itself may time out.
    assert!((0..10).any(succeeds));
}
