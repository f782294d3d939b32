//! Tests with many connections, and with streams that are never closed.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use ::http::uri::PathAndQuery;
use prost::Message as _;
use quorate_etcd_tests::watch::{WatchCreateRequest, WatchRequest};
use quorate_gateway::ClientLimits;
use tonic::Request;
use tonic::client::Grpc;
use tonic::transport::Endpoint;

use crate::messages::RawCodec;
use crate::{TestTarget, memory, open_files, until};

#[test]
fn silent_connections_are_closed_and_block_no_others() {
    let short = Duration::from_secs(1);
    let bounds =
        ClientLimits { handshake_timeout: short, header_timeout: short, ..ClientLimits::default() };
    let victim = TestTarget::new(bounds);
    let before = open_files();
    let begin = |number: usize| {
        let mut stream = TcpStream::connect(victim.address()).expect("it listens");
        let begun = [&b""[..], b"POST /v3/kv/put HTTP/1.1\r\n", b"PRI * HTTP/2.0\r\n"][number % 3];
        stream.write_all(begun).expect("it reads");
        stream
    };
    let silent: Vec<TcpStream> = (0..CONNECTIONS).map(begin).collect();
    victim.assert_well();
    for mut stream in silent {
        stream.set_read_timeout(Some(Duration::from_secs(20))).expect("it is a socket");
        // The response may contain the reason; then the connection is closed, or reset.
        if let Err(error) = stream.read_to_end(&mut Vec::new()) {
            assert_eq!(error.kind(), ErrorKind::ConnectionReset);
        }
    }
    until("connections remain open", || open_files() <= before + SOME);
    victim.assert_well();
}

#[test]
fn unclosed_streams_leave_no_resources_behind() {
    let victim = TestTarget::new(ClientLimits::default());
    let before = open_files();
    let visit = || {
        // Everything that the client has opened is dropped with the runtime.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("there are threads").block_on(open_and_drop(victim.url(), STREAMS));
        until("watches remain", || victim.served.node().metrics().watches == 0);
        until("connections remain open", || open_files() <= before + SOME);
        memory()
    };
    let used: Vec<u64> = (0..ROUNDS).map(|_| visit()).collect();
    // The first rounds allocate memory that later ones reuse. A leaked stream would add several KiB
    // in every round; the allocator only needs more from time to time.
    let later = used[ROUNDS / 2..].windows(2);
    let grown = later.map(|round| round[1].saturating_sub(round[0])).min();
    let grown = grown.expect("there are rounds");
    assert!(grown < STREAMS as u64, "{grown} KiB remain of {STREAMS} streams");
    victim.assert_well();
}

/// Begins watches, some on a connection that breaks, and drops them.
async fn open_and_drop(url: &str, count: usize) {
    let endpoint = Endpoint::from_shared(url.to_owned()).expect("it is an address");
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = WatchRequest { create_request: Some(create), ..Default::default() };
    let mut client = Grpc::new(endpoint.connect_lazy());
    for number in 0..count {
        if number % 50 == 0 {
            client = Grpc::new(endpoint.connect_lazy());
        }
        client.ready().await.expect("it connects");
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let create = create.encode_to_vec().into();
        let requests = tokio_stream::StreamExt::chain(
            tokio_stream::once(create),
            tokio_stream::pending::<bytes::Bytes>(),
        );
        let opened = client.streaming(Request::new(requests), path, RawCodec).await;
        let mut responses = opened.expect("it is served").into_inner();
        responses.message().await.expect("it is served").expect("a watch begins");
    }
}

const CONNECTIONS: usize = 1_000;
const ROUNDS: usize = 10;
const STREAMS: usize = 2_000;
/// Number of files that other tests may open and close in the meantime.
const SOME: usize = 8;
