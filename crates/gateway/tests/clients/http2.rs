//! Tests with a client that writes the frames of HTTP/2 itself.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::task::Waker;
use std::time::Duration;

use quorate::Range;

use crate::TestServer;
use crate::memory::{small_server, until};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

struct Connection(TcpStream);

impl Connection {
    fn to(served: &TestServer) -> Self {
        let mut stream = TcpStream::connect(&served.url()["http://".len()..]).expect("it listens");
        stream.set_read_timeout(Some(Duration::from_mins(2))).expect("the timeout is valid");
        stream.set_nodelay(true).expect("it is TCP");
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").expect("it reads");
        let mut connection = Self(stream);
        connection.send(SETTINGS, 0, 0, b"");
        connection
    }

    fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let size = (payload.len() as u32).to_be_bytes();
        let frame = [&size[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat();
        self.0.write_all(&frame).expect("it reads");
    }

    /// Returns the kind, the stream and the payload of the next frame.
    fn frame(&mut self) -> (u8, u32, Vec<u8>) {
        let mut head = [0; 9];
        self.0.read_exact(&mut head).expect("a frame");
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        self.0.read_exact(&mut payload).expect("its payload");
        (head[3], u32::from_be_bytes([head[5], head[6], head[7], head[8]]), payload)
    }

    /// Returns the kind and the payload of the next frame with data, a ping or an error.
    fn receive(&mut self) -> (u8, Vec<u8>) {
        loop {
            let (kind, _, payload) = self.frame();
            if [DATA, RST_STREAM, PING, GOAWAY].contains(&kind) {
                return (kind, payload);
            }
        }
    }

    fn begin(&mut self, stream: u32, authority: &[u8], path: &str) {
        let path = [&[0x04, path.len() as u8], path.as_bytes()].concat();
        let fields = [b"\x83\x86", &path[..], authority, b"\x0f\x10\x10application/grpc"].concat();
        self.send(HEADERS, 4, stream, &fields);
    }

    /// Makes a call with an encoded authority, and returns the first message of the response.
    fn call(&mut self, stream: u32, authority: &[u8], path: &str, message: &[u8]) -> Vec<u8> {
        self.begin(stream, authority, path);
        self.send(DATA, 1, stream, &[&[0, 0, 0, 0, message.len() as u8], message].concat());
        let (kind, payload) = self.receive();
        assert_eq!(kind, DATA, "{payload:?}");
        payload[5..].to_vec()
    }
}

const CHECK: &str = "/grpc.health.v1.Health/Check";
const SERVING: [u8; 2] = [8, 1];

#[test]
fn an_unread_response_counts_for_the_memory_until_another_read_needs_that() {
    let served = small_server();
    for key in 0..10 {
        served.node.put(format!("a{key}"), vec![0; 1 << 20]).wait().unwrap();
    }
    // It never opens its window again.
    let mut connection = Connection::to(&served);
    connection.call(1, b"\x41\x01a", "/etcdserverpb.KV/Range", b"\x0a\x01a\x12\x01b");
    assert!(served.node.metrics().responses_size >= 10 << 20);
    assert_eq!(served.node.list(Range::prefix("a")).wait().unwrap().len(), 10);
    assert_eq!(served.node.metrics().responses_size, 0);

    let mut json = TcpStream::connect(&served.url()["http://".len()..]).unwrap();
    let body = r#"{"key":"YQ==","range_end":"Yg=="}"#;
    let head = "POST /v3/kv/range HTTP/1.1\r\nhost: localhost\r\ncontent-length:";
    write!(json, "{head} {}\r\n\r\n{body}", body.len()).unwrap();
    json.read_exact(&mut [0]).unwrap();
    assert!(served.node.metrics().responses_size >= 10 << 20);
}

#[test]
fn a_large_put_waits_for_memory_and_its_unread_event_counts() {
    let served = small_server();
    let mut watch = Connection::to(&served);
    watch.call(1, b"\x41\x01a", "/etcdserverpb.Watch/Watch", b"\x0a\x03\x0a\x01a");
    let mut other = served.host().request_account();
    assert!(other.poll_turn(1 << 30, Waker::noop()).is_ready());

    let mut json = TcpStream::connect(&served.url()["http://".len()..]).unwrap();
    let body = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "AAAA".repeat(400_000));
    let head = "POST /v3/kv/put HTTP/1.1\r\nhost: localhost\r\ncontent-length:";
    write!(json, "{head} {}\r\n\r\n{body}", body.len()).unwrap();
    until(&served, |it| it.writers_waiting == 1);
    Connection::to(&served).call(1, b"\x41\x01a", "/etcdserverpb.KV/Put", b"\x0a\x01b");
    drop(other);
    until(&served, |it| it.requests_size == 0 && it.responses_size > 1 << 20);
    drop(watch);
    until(&served, |it| it.responses_size == 0);
}

#[test]
fn large_puts_wait_at_their_sender_beside_stalled_ones_and_a_small_one_passes() {
    const PUT: &str = "/etcdserverpb.KV/Put";
    let served = small_server();
    let mut other = served.host().request_account();
    assert!(other.poll_turn(1 << 30, Waker::noop()).is_ready());
    // Thirty values of 512 KiB are twice the room for waiting requests.
    let put = [&b"\0\0\x08\0\x07\x0a\x01a\x12\x80\x80\x20"[..], &[0; 1 << 19]].concat();
    let send = |connection: &mut Connection, stream: u32, rest: &mut &[u8], window: usize| {
        for chunk in rest[..window.min(rest.len())].chunks(1 << 14) {
            *rest = &rest[chunk.len()..];
            connection.send(DATA, rest.is_empty().into(), stream, chunk);
        }
    };
    let mut connection = Connection::to(&served);
    while connection.frame().0 != WINDOW_UPDATE {}
    connection.send(SETTINGS, 1, 0, b"");
    let mut rests = [&put[..]; 32];
    for (stream, rest) in (1..).step_by(2).zip(&mut rests) {
        connection.begin(stream, b"\x01\x01a", PUT);
        send(&mut connection, stream, rest, 65_535);
    }
    connection.begin(65, b"\x01\x01a", PUT);
    connection.send(DATA, 1, 65, b"\0\0\0\0\x03\x0a\x01b");

    // The first two stall.
    let mut other = Some(other);
    let mut done = 0;
    while done < 30 {
        match connection.frame() {
            (WINDOW_UPDATE, stream @ 5..65, window) => {
                let window = u32::from_be_bytes(window.try_into().unwrap()) as usize;
                send(&mut connection, stream, &mut rests[stream as usize / 2], window);
            }
            (DATA, 65, _) => drop(other.take()),
            (DATA, ..) => done += 1,
            (RST_STREAM, 5.., cause) | (GOAWAY, _, cause) => panic!("{cause:?}"),
            _ => {}
        }
    }
    assert_eq!(served.node.get("a").wait().unwrap().unwrap().version, 30);
    drop(connection);
    until(&served, |it| it.requests_size == 0);
}

#[test]
fn a_progress_notification_follows_the_events_that_wait_for_memory() {
    let served = TestServer::new();
    let mut unsent = [(); 2].map(|()| served.host().unsent_responses().0);
    unsent.iter_mut().for_each(|it| it.set_size(1 << 30, served.node.now()));
    served.node.put("a", vec![0; 40_000]).wait().unwrap();
    let mut watch = Connection::to(&served);
    let fields = b"\x83\x86\x04\x19/etcdserverpb.Watch/Watch\x41\x01a\x0f\x10\x10application/grpc";
    watch.send(HEADERS, 4, 1, fields);
    // A watch from the first revision, and then a request for progress.
    watch.send(DATA, 0, 1, b"\0\0\0\0\x07\x0a\x05\x0a\x01a\x18\x01");
    assert_eq!(watch.receive().0, DATA);
    watch.send(DATA, 0, 1, b"\0\0\0\0\x02\x1a\0");
    served.node.after(Duration::from_millis(300)).wait().unwrap();
    drop(unsent);
    let mut bytes = watch.receive().1;
    let size = u32::from_be_bytes(bytes[1..5].try_into().unwrap()) as usize;
    assert!(size > 40_000, "the event comes first");
    while bytes.len() <= 5 + size {
        bytes.extend(watch.receive().1);
    }
}

#[test]
fn invalid_authorities_are_accepted_each_time_they_are_sent() {
    let served = TestServer::new();
    for authority in ["#initially=[http://127.0.0.1:2379]", "http://127.0.0.1:2379", "/run/socket"]
    {
        let mut connection = Connection::to(&served);
        let literal = [&[0x41, authority.len() as u8], authority.as_bytes()].concat();
        for round in 0..150 {
            assert_eq!(connection.call(4 * round + 1, &literal, CHECK, b""), SERVING);
            // The newest entry of the table.
            assert_eq!(connection.call(4 * round + 3, &[0xbe], CHECK, b""), SERVING);
        }
    }
}

#[test]
fn a_health_watch_reports_an_unknown_service() {
    let served = TestServer::new();
    let path = "/grpc.health.v1.Health/Watch";
    assert_eq!(Connection::to(&served).call(1, b"\x01\x01x", path, b"\x0a\x01a"), [8, 3]);
}

#[test]
fn a_client_that_pings_too_often_is_disconnected() {
    let hour = Duration::from_hours(1);
    let served = TestServer::with(|gateway| gateway.listen("127.0.0.1:0").ping_interval_min(hour));
    let mut connection = Connection::to(&served);
    let ping = |connection: &mut Connection| {
        connection.send(PING, 0, 0, &[0; 8]);
        connection.receive()
    };
    // Each response allows further pings.
    for stream in [1, 3, 5] {
        connection.call(stream, b"\x01\x01x", CHECK, b"");
        (0..3).for_each(|_| assert_eq!(ping(&mut connection).0, PING));
    }
    let (kind, reason) = (0..3).map(|_| ping(&mut connection)).find(|it| it.0 != PING).unwrap();
    assert_eq!((kind, &reason[8..]), (GOAWAY, &b"too_many_pings"[..]));
}
