//! Tests of JSON streams in both directions: request bodies that stay open, and WebSockets.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use quorate::put;
use serde_json::Value;
use tungstenite::client::IntoClientRequest as _;
use tungstenite::{Message, WebSocket};

use crate::TestServer;

const WATCH_A: &str = r#"{"create_request":{"key":"YQ=="}}"#;

pub(crate) fn connect(served: &TestServer) -> TcpStream {
    let stream = TcpStream::connect(&served.url()["http://".len()..]).expect("it listens");
    stream.set_read_timeout(Some(Duration::from_mins(2))).expect("the timeout is valid");
    stream
}

fn admitting_a_page() -> TestServer {
    TestServer::with(|gateway| gateway.listen("127.0.0.1:0").origins(["http://a"]))
}

pub(crate) fn websocket(served: &TestServer, origin: &str) -> Result<WebSocket<TcpStream>, String> {
    let mut request = "ws://any/v3/watch".into_client_request().expect("it is a URL");
    request.headers_mut().insert("origin", origin.parse().expect("it is text"));
    let opened = tungstenite::client(request, connect(served));
    opened.map(|(socket, _)| socket).map_err(|error| error.to_string())
}

pub(crate) fn next(socket: &mut WebSocket<TcpStream>) -> Value {
    let text = socket.read().expect("a message").into_data();
    serde_json::from_slice::<Value>(&text).expect("it is JSON")["result"].take()
}

#[test]
fn a_request_body_that_stays_open_gets_responses() {
    let served = TestServer::new();
    let mut stream = connect(&served);
    let lines = BufReader::new(stream.try_clone().unwrap()).lines();
    let mut lines = lines.map(Result::unwrap).filter(|line| line.starts_with('{'));
    write!(stream, "POST /v3/watch HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n")
        .unwrap();
    let cancel = r#"{"cancel_request":{}}"#;
    for (request, expected) in [(WATCH_A, "created"), (cancel, "canceled"), ("{]}", "error")] {
        write!(stream, "{:x}\r\n{request}\r\n", request.len()).unwrap();
        let line = lines.next().unwrap();
        assert!(line.contains(expected), "{line}");
    }
}

#[test]
fn a_websocket_watches_until_it_is_closed() {
    let served = admitting_a_page();
    assert!(websocket(&served, "http://b").unwrap_err().contains("403"));
    let mut socket = websocket(&served, "http://a").unwrap();
    socket.send(Message::text(WATCH_A)).unwrap();
    assert_eq!(next(&mut socket)["created"], true);
    served.node.put("a", "a").wait().unwrap();
    assert_eq!(next(&mut socket)["events"][0]["kv"]["value"], "YQ==");
    drop(socket);
    let has_ended = |_| {
        thread::sleep(Duration::from_millis(10));
        served.node.metrics().watches == 0
    };
    assert!((0..12_000).any(has_ended));
}

#[test]
fn a_burst_has_a_response_for_each_revision_and_history_shares_one() {
    let served = admitting_a_page();
    let burst = || {
        let sent =
            [(); 100].map(|()| served.node.txn().then(put("a1", "")).then(put("a2", "")).commit());
        sent.into_iter().for_each(|txn| drop(txn.wait().unwrap()));
    };
    burst();
    let mut socket = websocket(&served, "http://a").unwrap();
    let request = r#"{"create_request":{"key":"YQ==","range_end":"Yg==","start_revision":2}}"#;
    socket.send(Message::text(request)).unwrap();
    next(&mut socket);
    assert_eq!(next(&mut socket)["events"].as_array().unwrap().len(), 200);
    burst();
    for revision in 102..202 {
        let events = next(&mut socket)["events"].take();
        assert_eq!(events.as_array().unwrap().len(), 2);
        assert_eq!(events[1]["kv"]["mod_revision"], revision.to_string());
    }
}

#[test]
fn revisions_of_a_burst_share_responses_only_beyond_seven_watches() {
    let served = admitting_a_page();
    let watch = |_| {
        let mut socket = websocket(&served, "http://a").unwrap();
        socket.send(Message::text(WATCH_A)).unwrap();
        next(&mut socket);
        socket
    };
    let responses_of_burst = |sockets: &mut [WebSocket<TcpStream>]| {
        let sent = [(); 100].map(|()| served.node.put("a", ""));
        let written = sent.map(|put| Value::from(put.wait().unwrap().header.revision.to_string()));
        let mut responses: usize = 0;
        for socket in sockets {
            let mut seen: Vec<Value> = Vec::new();
            while seen.len() < written.len() {
                let response = next(socket);
                let events = response["events"].as_array().unwrap();
                seen.extend(events.iter().map(|event| event["kv"]["mod_revision"].clone()));
                responses += 1;
            }
            assert_eq!(seen, written);
        }
        responses
    };
    let mut sockets: Vec<_> = (0..7).map(watch).collect();
    assert_eq!(responses_of_burst(&mut sockets), 700);
    sockets.push(watch(7));
    // Only revisions that wait together can share a response.
    assert!((0..100).any(|_| responses_of_burst(&mut sockets) < 800));
}

#[test]
fn requested_progress_is_exact_while_events_arrive_all_the_time() {
    let served = admitting_a_page();
    let mut socket = websocket(&served, "http://a").unwrap();
    for _ in 0..2 {
        socket.send(Message::text(WATCH_A)).unwrap();
        next(&mut socket);
    }
    let is_running = Arc::new(());
    let running = Arc::downgrade(&is_running);
    let client = served.node.client();
    let writer = thread::spawn(move || {
        // The limit keeps a slow reader from falling behind without end.
        for _ in (0..5_000).take_while(|_| running.strong_count() > 0) {
            for put in [(); 4].map(|()| client.put("a", "")) {
                put.wait().unwrap();
            }
        }
    });
    let number = |value: &Value| value.as_str().map_or(0, |text| text.parse::<i64>().unwrap());
    let mut seen = [1, 1];
    for _ in 0..200 {
        socket.send(Message::text(r#"{"progress_request":{}}"#)).unwrap();
        let mut response = next(&mut socket);
        while let Some(events) = response["events"].as_array() {
            let seen = &mut seen[number(&response["watch_id"]) as usize];
            for event in events {
                *seen += 1;
                assert_eq!(number(&event["kv"]["mod_revision"]), *seen);
            }
            response = next(&mut socket);
        }
        assert_eq!([number(&response["header"]["revision"]); 2], seen);
    }
    drop(is_running);
    writer.join().unwrap();
}

#[test]
fn nothing_is_sent_between_the_fragments_of_a_revision() {
    let served = admitting_a_page();
    for key in ["a1", "a2", "a3", "a4"] {
        served.node.put(key, vec![0; 1 << 20]).wait().unwrap();
    }
    let mut socket = websocket(&served, "http://a").unwrap();
    let fields = r#"{"key":"YQ==","range_end":"Yg==","prev_kv":true,"fragment":true}"#;
    for _ in 0..2 {
        socket.send(Message::text(format!(r#"{{"create_request":{fields}}}"#))).unwrap();
        next(&mut socket);
    }
    served.node.delete_prefix("a").wait().unwrap();
    for _ in 0..2 {
        let mut response = next(&mut socket);
        let id = response["watch_id"].clone();
        assert_eq!(response["fragment"], true);
        while response["fragment"] == true {
            response = next(&mut socket);
            assert_eq!(response["watch_id"], id);
        }
    }
}
