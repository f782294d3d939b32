//! Tests that a client which stops waiting in a queue leaves no key behind that others wait for.

use std::io::Write as _;
use std::net::TcpStream;
use std::pin::pin;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate::Range;
use quorate::api::ResponseHeader;
use quorate_gateway::GrpcChannel;
use tokio::runtime::Builder;
use tonic::Status;

use crate::{POLL, TIMEOUT, TestGateway, call, connect};

/// `LockRequest`, and `CampaignRequest` without a value.
#[derive(Clone, PartialEq, prost::Message)]
struct EntryRequest {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(int64, tag = "2")]
    lease: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct EntryResponse {
    #[prost(message, tag = "1")]
    header: Option<ResponseHeader>,
}

const CALLS: [&str; 2] = ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"];

/// A queue that never moves, because the first entry is never released.
struct Line {
    served: TestGateway,
    path: &'static str,
}

impl Line {
    fn new(path: &'static str) -> Self {
        let line = Self { served: TestGateway::new(), path };
        let first = line.stand(line.served.connect());
        line.served.runtime.block_on(first).expect("the queue was empty");
        line
    }

    /// Joins the queue.
    fn stand(
        &self,
        channel: GrpcChannel,
    ) -> impl Future<Output = Result<EntryResponse, Status>> + use<> {
        call(channel, self.path, self.entry())
    }

    /// Returns a request with a lease that outlives the test.
    fn entry(&self) -> EntryRequest {
        let lease =
            self.served.node.lease(Duration::from_hours(1)).wait().expect("it is served").id();
        EntryRequest { name: "line".into(), lease }
    }

    fn count(&self) -> i64 {
        let entries = self.served.node.range(Range::prefix("line/").count_only());
        entries.wait().expect("it is served").count
    }

    /// Waits until the queue has this length.
    fn until(&self, count: i64) {
        let until = Instant::now() + TIMEOUT;
        while self.count() != count {
            assert!(Instant::now() < until, "{}: {} places", self.path, self.count());
            // Connections of clients only make progress here.
            self.served.runtime.block_on(async { tokio::time::sleep(POLL).await });
        }
    }
}

#[test]
fn a_cancelled_call_leaves_the_queue() {
    for path in CALLS {
        let line = Line::new(path);
        let channel = line.served.channel();
        for milliseconds in [0, 1, 2, 3, 5, 10, 50] {
            let waiting = Duration::from_millis(milliseconds);
            // Some calls are cancelled while their key is being written.
            for _ in 0..5 {
                for way in [line.served.connect(), channel.clone()] {
                    let waited = async { tokio::time::timeout(waiting, line.stand(way)).await };
                    assert!(line.served.runtime.block_on(waited).is_err(), "two are first");
                }
            }
        }
        line.until(1);
    }
}

#[test]
fn a_disconnected_client_leaves_the_queue() {
    for path in CALLS {
        let line = Line::new(path);
        let address = line.served.gateway.urls()[0].clone();
        let entry = line.entry();
        let client = Builder::new_current_thread().enable_all().build().expect("it starts");
        let mut waiting = pin!(call::<EntryResponse>(connect(&address, &client), path, entry));
        while line.count() != 2 {
            let waited = async { tokio::time::timeout(POLL, waiting.as_mut()).await };
            assert!(client.block_on(waited).is_err(), "two are first");
        }
        // This closes its connection without a message.
        drop(client);
        line.until(1);
    }
}

#[test]
fn a_disconnected_json_client_leaves_the_queue() {
    for (path, json) in CALLS.into_iter().zip(["lock/lock", "election/campaign"]) {
        let line = Line::new(path);
        let address = line.served.gateway.urls()[0].trim_start_matches("http://").to_owned();
        let body = format!(r#"{{"name":"bGluZQ==","lease":"{}"}}"#, line.entry().lease);
        let mut stream = TcpStream::connect(address).expect("it listens");
        let head = format!("POST /v3/{json} HTTP/1.1\r\nHost: any\r\n");
        write!(stream, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).expect("it reads");
        line.until(2);
        drop(stream);
        line.until(1);
    }
}
