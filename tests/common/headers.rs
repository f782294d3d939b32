//! Checks what a server of HTTP does with large and unfinished headers.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use quorate::ByteSize;

/// The memory budget of the server's member.
pub(crate) const BUDGET: ByteSize = ByteSize::mib(64);

/// Checks the server at an address. It serves `GET` at the first path, and reads the body of a
/// `POST` at the second.
pub(crate) fn check_bounds(address: &str, [page, upload]: [&str; 2]) {
    let begin = |request: &str, cookie_size: usize, end: &str| {
        let mut stream = TcpStream::connect(address).expect("it listens");
        // Shorter than the time that a header may take.
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("the timeout is valid");
        let cookie = "c".repeat(cookie_size);
        let head = format!("{request} HTTP/1.1\r\nhost: a\r\ncookie: {cookie}{end}");
        let _may_be_closed = stream.write_all(head.as_bytes());
        stream
    };
    let send = |cookie_size, end: &str| begin(&format!("GET {page}"), cookie_size, end);
    let is_served = |cookie_size| {
        let response = until_closed(&send(cookie_size, "\r\nconnection: close\r\n\r\n"));
        response.starts_with("HTTP/1.1 200")
    };
    assert!(is_served(100_000));
    until_closed(&send(390_000, ""));

    let unfinished = Vec::from_iter((0..200).map(|_| send(100_000, "")));
    assert!(is_served(0));
    unfinished[..20].iter().for_each(|oldest| assert_eq!(until_closed(oldest), ""));
    drop(unfinished);

    let post = |_| begin(&format!("POST {upload}"), 100_000, "\r\ncontent-length: 9\r\n\r\n");
    let without_bodies = Vec::from_iter((0..200).map(post));
    assert!(is_served(0));
    assert!(without_bodies.iter().rev().any(is_refused));
}

/// Returns whether a request was turned away. Otherwise it gets its body now, and is served.
fn is_refused(mut stream: &TcpStream) -> bool {
    let mut status = [0; 12];
    let _may_be_closed = stream.write_all(b"{\"ID\": 1}");
    stream.read_exact(&mut status).is_err() || status.ends_with(b"503")
}

fn until_closed(mut stream: &TcpStream) -> String {
    let mut text = String::new();
    if let Err(error) = stream.read_to_string(&mut text) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    text
}
