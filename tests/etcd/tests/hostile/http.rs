//! Tests with invalid HTTP requests and invalid JSON.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use quorate_etcd_tests::generate::Draw;
use quorate_gateway::ClientLimits;

use crate::TestTarget;

#[test]
fn requests_with_wrong_bytes_get_a_response_or_a_closed_connection() {
    let short = Duration::from_millis(300);
    let bounds =
        ClientLimits { handshake_timeout: short, header_timeout: short, ..ClientLimits::default() };
    let victim = TestTarget::new(bounds);
    let mut draw = Draw::new(2);
    for round in 0..ROUNDS {
        let request = TEMPLATES[round % TEMPLATES.len()].as_bytes();
        let sent = spoiled(&mut draw, request);
        let mut stream = TcpStream::connect(victim.address()).expect("it listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("it is a socket");
        // The server may close the connection before everything is written.
        let _ = stream.write_all(&sent).and_then(|()| stream.shutdown(std::net::Shutdown::Write));
        let mut response = Vec::new();
        if let Err(error) = stream.read_to_end(&mut response) {
            let is_over = error.kind() == std::io::ErrorKind::ConnectionReset;
            assert!(is_over, "{}: {error}", String::from_utf8_lossy(&sent));
        }
        let text = String::from_utf8_lossy(&response);
        let status = text.strip_prefix("HTTP/1.1 ").and_then(|text| text.get(..3));
        assert!(
            status.is_none_or(|status| EXPECTED.contains(&status)),
            "{}\ngets\n{text}",
            String::from_utf8_lossy(&sent)
        );
    }
    victim.assert_well();
}

/// Returns the request with some bytes changed, removed, inserted or repeated; sometimes the end is
/// missing.
fn spoiled(draw: &mut Draw, request: &[u8]) -> Vec<u8> {
    let mut bytes = request.to_vec();
    for _ in 0..=draw.below(4) {
        let offset = draw.below(bytes.len().max(1));
        match draw.below(5) {
            _ if bytes.is_empty() => {}
            0 => bytes[offset] = draw.below(256) as u8,
            1 => drop(bytes.remove(offset)),
            2 => bytes.insert(offset, draw.below(256) as u8),
            3 => bytes.truncate(offset),
            _ => {
                let end = (offset + draw.below(40)).min(bytes.len());
                let part = bytes[offset..end].repeat(3);
                bytes.splice(offset..end, part);
            }
        }
    }
    bytes
}

const ROUNDS: usize = 1_500;
const TIMEOUT: Duration = Duration::from_secs(20);

const TEMPLATES: [&str; 5] = [
    "POST /v3/kv/txn HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 102\r\n\r\n\
     {\"compare\":[{\"key\":\"aw==\",\"target\":\"MOD\"}],\
     \"success\":[{\"request_put\":{\"key\":\"aw==\",\"value\":\"dg==\"}}]}",
    "POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 47\r\n\r\n\
     {\"key\":\"AA==\",\"range_end\":\"AA==\",\"limit\":\"9\",\"a\":1}",
    "GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
    "POST /v3/lease/keepalive HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\
     Transfer-Encoding: chunked\r\n\r\n8\r\n{\"ID\":7}\r\n0\r\n\r\n",
    // The preface of HTTP/2, its settings, and the head of a request.
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\0\0\x03\x01\x05\0\0\0\x01\x42\x44\x45",
];

const EXPECTED: [&str; 12] =
    ["200", "400", "404", "405", "408", "411", "413", "414", "429", "431", "500", "501"];
