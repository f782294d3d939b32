//! Servers that misbehave. The client must not panic, hang, or read without a limit.

use std::io::{Read as _, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use quorate_discovery::{Discovery, DiscoveryError};

use crate::member::{Disk, find};

/// Starts a server that responds to each request with `response`, which gets the number of earlier
/// requests. It runs until the process ends.
fn server(response: impl Fn(usize, &mut TcpStream) + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    let response = Arc::new(response);
    let count = Arc::new(AtomicUsize::new(0));
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let response = response.clone();
            let count = count.clone();
            thread::spawn(move || {
                let mut request = [0; 4096];
                // A client that sends nothing gets a response, too.
                let _ = client.read(&mut request);
                response(count.fetch_add(1, Ordering::Relaxed), &mut client);
            });
        }
    });
    url
}

fn say(client: &mut TcpStream, status: &str, headers: &str, body: &str) {
    let size = body.len();
    let text = format!(
        "HTTP/1.1 {status}\r\n{headers}Connection: close\r\nContent-Length: {size}\r\n\r\n{body}"
    );
    // This fails if the client has disconnected, which is harmless.
    let _ = client.write_all(text.as_bytes());
}

/// Returns the errors of a search through either protocol, each with a timeout of three seconds.
fn complaints(url: &str) -> [DiscoveryError; 2] {
    let discoveries = [Discovery::url(format!("{url}/v2/keys/x")), Discovery::token("x", [url])];
    discoveries.map(|discovery| {
        let discovery = discovery.within(Duration::from_secs(3));
        find(&discovery, "a", &mut Disk::default()).expect_err("the answer is invalid")
    })
}

#[test]
fn invalid_responses_are_refused() {
    for body in ["hello", "{}", "[1,2]", "{\"node\":7}", "{\"kvs\":[{\"key\":\"%\"}]}", "\0\u{1}"] {
        let url = server(|_, client| say(client, "200 OK", "", body));
        let [first, second] = complaints(&url);
        assert!(matches!(first, DiscoveryError::InvalidResponse { .. }), "{body}: {first}");
        let is_refused = matches!(
            second,
            DiscoveryError::InvalidResponse { .. } | DiscoveryError::SizeNotFound { .. }
        );
        assert!(is_refused, "{body}: {second}");
    }
}

/// Checks that the retries end at the deadline, and that the error contains the reason.
fn check_trouble(url: &str, expected: &str) {
    for error in complaints(url) {
        let DiscoveryError::TimedOut { trouble, .. } = &error else { panic!("{error}") };
        let trouble = trouble.clone().unwrap_or_default();
        assert!(trouble.contains(expected), "{trouble}");
    }
}

#[test]
fn responses_have_a_size_limit() {
    let sent = Arc::new(AtomicUsize::new(0));
    let counter = sent.clone();
    let url = server(move |_, client| {
        let _ = client.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n");
        while client.write_all(&[b' '; 1 << 16]).is_ok() {
            counter.fetch_add(1 << 16, Ordering::Relaxed);
        }
    });
    check_trouble(&url, "more than 1048576 bytes");
    let sent = sent.load(Ordering::Relaxed);
    assert!(sent < 100 << 20, "{sent} bytes were taken");
}

#[test]
fn headers_have_a_size_limit() {
    let url = server(|_, client| {
        let _ = client.write_all(b"HTTP/1.1 200 OK\r\n");
        while client.write_all(b"X: yyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyy\r\n").is_ok() {}
    });
    check_trouble(&url, "http://");
}

#[test]
fn responses_that_arrive_too_slowly_time_out() {
    let url = server(|_, client| {
        let _ = client.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\n");
        while client.write_all(b" ").is_ok() {
            thread::sleep(Duration::from_millis(100));
        }
    });
    for error in complaints(&url) {
        assert!(matches!(error, DiscoveryError::TimedOut { .. }), "{error}");
    }
}

#[test]
fn redirects_are_limited() {
    let url = server(|_, client| say(client, "307 Again", "Location: ftp://host/\r\n", ""));
    check_trouble(&url, "refused the redirect to \"ftp://host/\"");
    let circle = server(move |_, client| {
        let back = client.local_addr().expect("it is connected");
        say(client, "302 Found", &format!("Location: http://{back}/\r\n"), "");
    });
    check_trouble(&circle, "redirected more than 10 times");
}

#[test]
fn a_failed_request_is_retried() {
    let url = server(|count, client| match count {
        0 => say(client, "503 Wait", "", "not yet"),
        1 => say(client, "200 OK", "", ""),
        _ => say(client, "404 None", "", "{\"errorCode\":100,\"message\":\"Key not found\"}"),
    });
    let discovery = Discovery::url(format!("{url}/x"));
    let error = find(&discovery, "a", &mut Disk::default()).expect_err("there is no size");
    assert!(matches!(error, DiscoveryError::SizeNotFound { .. }), "{error}");
}
