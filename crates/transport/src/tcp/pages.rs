//! HTTP requests of monitoring programs at the port for members.

use std::io;
use std::time::Instant;

use super::connection::Connection;
use super::security::PeerClaim;

/// Returns the JSON text of the page at a path, if there is one.
pub(super) type PageHandler = Box<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// The first bytes of a request. No handshake of a member begins with them.
pub(super) const GET: &[u8] = b"GET ";

/// Reads the rest of a request after [`GET`], and responds to it.
pub(super) fn respond(
    connection: &Connection,
    pages: &PageHandler,
    deadline: Instant,
) -> io::Result<()> {
    connection.check(&PeerClaim { ids: None, address: None }).map_err(io::Error::other)?;
    let mut head = Vec::new();
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
        if head.len() == HEAD_SIZE_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut byte = [0];
        connection.read_exact_by(&mut byte, deadline)?;
        head.extend(byte);
    }
    let head = String::from_utf8_lossy(&head);
    let (status, kind, body) = match head.split([' ', '?']).next().and_then(pages) {
        Some(page) => ("200 OK", "application/json", page),
        None => ("404 Not Found", "text/plain", "404 page not found\n".to_owned()),
    };
    let headers = format!("Content-Type: {kind}\r\nContent-Length: {}", body.len());
    let response = format!("HTTP/1.1 {status}\r\n{headers}\r\nConnection: close\r\n\r\n{body}");
    connection.write_all_by(response.as_bytes(), deadline)
}

/// The usual limit of web servers for a request without its body.
const HEAD_SIZE_MAX: usize = 8 << 10;
