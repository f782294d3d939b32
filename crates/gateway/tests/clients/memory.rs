//! Tests of large requests and responses over HTTP/1, at a member with little memory.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::task::Waker;
use std::time::Duration;

use quorate::monitoring::Metrics;
use quorate::{ByteSize, Config, MemoryData, Node, Range};
use quorate_gateway::Gateway;
use serde_json::Value;
use tungstenite::Message;

use crate::TestServer;
use crate::streams::{connect, next, websocket};

const WATCH: &str = r#"{"create_request":{"key":"YQ==","range_end":"Yg==","prev_kv":true}}"#;

pub(crate) fn small_server() -> TestServer {
    let config = Config::in_memory(&MemoryData::new()).memory(ByteSize::mib(32));
    let node = Node::open(config.request_timeout(Duration::from_mins(2))).expect("it opens");
    let gateway = Gateway::builder(&node)
        .listen("127.0.0.1:0")
        .origins(["http://a"])
        .with_v2()
        .serve()
        .expect("it listens");
    TestServer { node, gateway }
}

pub(crate) fn until(served: &TestServer, holds: fn(Metrics) -> bool) {
    let pause = || served.node.after(Duration::from_millis(5)).wait().is_ok();
    assert!((0..24_000).any(|_| pause() && holds(served.node.metrics())));
}

fn fill(served: &TestServer, prefix: &str, count: usize) {
    for key in 0..count {
        served.node.put(format!("{prefix}{key}"), vec![0; 100_000]).wait().expect("it is stored");
    }
}

fn post(served: &TestServer, path: &str, body: &str) -> BufReader<TcpStream> {
    let mut stream = connect(served);
    let head = "host: localhost\r\ncontent-type: application/x-www-form-urlencoded";
    let size = body.len();
    write!(stream, "POST {path} HTTP/1.1\r\n{head}\r\ncontent-length: {size}\r\n\r\n{body}")
        .expect("it reads");
    BufReader::new(stream)
}

fn next_chunk(response: &mut BufReader<TcpStream>) -> Value {
    let line = response.lines().map_while(Result::ok).find(|it| it.starts_with('{'));
    serde_json::from_str::<Value>(&line.expect("a chunk")).expect("it is whole")["result"].take()
}

#[test]
fn a_large_revision_is_one_chunk_and_one_message_of_a_websocket() {
    let served = small_server();
    fill(&served, "a", 5);
    let mut socket = websocket(&served, "http://a").unwrap();
    socket.send(Message::text(WATCH)).unwrap();
    let mut response = post(&served, "/v3/watch", WATCH);
    assert_eq!(next(&mut socket), next_chunk(&mut response));
    served.node.delete_prefix("a").wait().unwrap();
    let deleted = next(&mut socket);
    assert_eq!(deleted["events"].as_array().unwrap().len(), 5);
    assert!(deleted == next_chunk(&mut response));
    until(&served, |it| it.responses_size == 0);
}

#[test]
fn a_stalled_json_watch_loses_its_connection_when_a_read_needs_the_memory() {
    let served = small_server();
    fill(&served, "a", 120);
    fill(&served, "b", 50);
    let mut response = post(&served, "/v3/watch", WATCH);
    next_chunk(&mut response);
    served.node.delete_prefix("a").wait().unwrap();
    response.read_exact(&mut [0; 100]).unwrap();
    assert!(served.node.metrics().responses_size >= 16_000_000);
    assert_eq!(served.node.list(Range::prefix("b")).wait().unwrap().len(), 50);
    until(&served, |it| it.responses_size == 0 && it.watches == 0);
}

#[test]
fn a_large_form_waits_for_memory_and_a_reading_transaction_passes() {
    let served = small_server();
    let mut other = served.host().request_account();
    assert!(other.poll_turn(1 << 30, Waker::noop()).is_ready());
    let status = |response: BufReader<TcpStream>| response.lines().next().unwrap().unwrap();
    let form = post(&served, "/v2/keys/a", &format!("value={}", "v".repeat(200_000)));
    until(&served, |it| it.writers_waiting == 1);
    let read = format!(r#"{{"success":[{{"request_range":{{"key":"{}"}}}}]}}"#, "A".repeat(8_000));
    assert_eq!(status(post(&served, "/v3/kv/txn", &read)), "HTTP/1.1 200 OK");
    drop(other);
    assert_eq!(status(form), "HTTP/1.1 201 Created");
    until(&served, |it| it.requests_size == 0);
}
