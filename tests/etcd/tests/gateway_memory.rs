//! Test of the memory for a message with many small parts. It is a separate process, so that no
//! other memory is counted.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use procfs_core::FromRead as _;
use procfs_core::process::Status;
use quorate::{Config, MemoryData, Node};
use quorate_gateway::Gateway;

/// Returns the peak memory of the process since the last call, in KiB.
fn peak() -> u64 {
    let status = Status::from_file("/proc/self/status").expect("Linux tells it");
    let kib = status.vmhwm.expect("it is there");
    fs::write("/proc/self/clear_refs", "5").expect("the peak can be reset");
    kib
}

/// Sends a request; returns the response and the growth of memory in KiB.
fn post(address: &str, path: &str, content_type: &str, body: &[u8]) -> (String, u64) {
    peak();
    let before = peak();
    let mut stream = TcpStream::connect(address).expect("it listens");
    let head = format!("POST {path} HTTP/1.1\r\nHost: any\r\nConnection: close");
    let head = format!("{head}\r\nContent-Type: {content_type}\r\nContent-Length: {}", body.len());
    stream.write_all(&[head.as_bytes(), b"\r\n\r\n", body].concat()).expect("it reads");
    let mut response = Vec::new();
    stream.read_to_end(&mut response).expect("it answers");
    (String::from_utf8_lossy(&response).into_owned(), peak().saturating_sub(before))
}

#[test]
fn too_many_operations_are_rejected_before_they_need_memory() {
    let node = Node::open(Config::in_memory(&MemoryData::new())).expect("memory is there");
    let gateway = Gateway::builder(&node).listen("127.0.0.1:0").serve();
    let gateway = gateway.expect("there is a free port");
    let address = gateway.urls()[0].trim_start_matches("http://");
    let refused = "too many operations in txn request";

    let count = (1 << 20) - 16;
    let message = [0x12, 0].repeat(count);
    let size = u32::try_from(message.len()).expect("it is short").to_be_bytes();
    let frame = [&[0], &size[..], &message].concat();
    let (response, grown) = post(address, "/etcdserverpb.KV/Txn", "application/grpc", &frame);
    println!("{count} operations in a message: {grown} KiB");
    assert!(
        response.contains("too%20many%20operations") || response.contains(refused),
        "{response}"
    );
    assert!(grown < GROWN_MAX, "{grown} KiB for {} bytes", frame.len());

    let json = format!(r#"{{"success":[{}{{}}]}}"#, r#"{"request_put":{}},"#.repeat(190_000));
    let (response, grown) = post(address, "/v3/kv/txn", "application/json", json.as_bytes());
    println!("190,000 operations in JSON: {grown} KiB");
    assert!(response.contains(refused), "{response}");
    assert!(grown < GROWN_MAX, "{grown} KiB for {} bytes", json.len());
}

/// The messages have 2 and 4 MiB, and are in memory several times while they are processed.
const GROWN_MAX: u64 = 32 << 10;
