//! The caller's side of the HTTP upgrade.
//!
//! The handshake is that of a WebSocket (RFC 6455, section 4), because many proxies pass no other
//! upgrade. The bytes after it have no WebSocket frames.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Write};
use std::time::{Duration, Instant};

use crate::dialer::{deadline_after, time_until};
use crate::{HttpAddress, Socket};

/// The end of the path of an upgrade. Applications must not use it.
pub const UPGRADE_PATH: &str = "/quorate";

/// The value of `Sec-WebSocket-Protocol` in both directions. Applications must not use it.
pub const UPGRADE_PROTOCOL: &str = "quorate";

impl Socket {
    /// Asks the HTTP server at the other end to pass this connection to its member. `address` is
    /// the member's URL. A [`Dialer`](crate::Dialer) for `https` calls this after its TLS
    /// handshake. Blocks for at most `timeout`.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::InvalidInput`] if `address` is no URL that ends in `/quorate`,
    /// [`io::ErrorKind::ConnectionRefused`] with the status line if the server does not upgrade,
    /// [`io::ErrorKind::InvalidData`] if it upgrades to another protocol or its response is too
    /// long, [`io::ErrorKind::TimedOut`], and the errors of the connection.
    pub fn upgrade(mut self, address: &str, timeout: Duration) -> io::Result<Self> {
        let deadline = deadline_after(timeout);
        let Some(HttpAddress { authority, path, .. }) = HttpAddress::parse(address) else {
            let text = format!("found {address:?}, expected http://host:port/quorate");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        };
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: {authority}\r\nConnection: Upgrade\r\n\
             Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {}\r\n\
             Sec-WebSocket-Protocol: {UPGRADE_PROTOCOL}\r\n\r\n",
            random_key()
        );
        self.set_nonblocking(false)?;
        self.set_write_timeout(Some(time_until(deadline)))?;
        self.write_all(request.as_bytes())?;
        check_response(&String::from_utf8_lossy(&read_head(&self, deadline)?))?;
        self.set_read_timeout(None)?;
        self.set_write_timeout(None)?;
        Ok(self.with_address(address))
    }
}

/// Returns 16 random bytes in Base64. They protect nothing, so their quality does not matter.
fn random_key() -> String {
    let random = RandomState::new();
    let letter = |index: u8| char::from(b'a' + random.hash_one(index).to_le_bytes()[0] % 26);
    (0..21).map(letter).chain("A==".chars()).collect()
}

/// Reads the response up to its empty line, and no byte after it.
fn read_head(mut socket: &Socket, deadline: Instant) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    let mut buffer = [0; 512];
    while head.len() < HEAD_SIZE_MAX {
        if Instant::now() >= deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        socket.set_read_timeout(Some(time_until(deadline)))?;
        let size = match socket.peek(&mut buffer) {
            Ok(0) => {
                let text = "the server closed the connection instead of an HTTP upgrade";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
            }
            Ok(size) => size,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        let end = buffer[..size].iter().position(|byte| {
            head.push(*byte);
            head.ends_with(b"\r\n\r\n")
        });
        socket.read_exact(&mut buffer[..end.map_or(size, |last| last + 1)])?;
        if end.is_some() {
            return Ok(head);
        }
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, "the HTTP response has too many headers"))
}

fn check_response(head: &str) -> io::Result<()> {
    let status = head.lines().next().unwrap_or_default();
    if status.split(' ').nth(1) != Some("101") {
        let status: String = status.chars().take(STATUS_LENGTH_MAX).collect();
        let text = format!("the server responded to the HTTP upgrade with {status:?}");
        return Err(io::Error::new(io::ErrorKind::ConnectionRefused, text));
    }
    let is_agreed = head.lines().filter_map(|line| line.split_once(':')).any(|(name, value)| {
        name.eq_ignore_ascii_case("sec-websocket-protocol") && value.trim() == UPGRADE_PROTOCOL
    });
    if !is_agreed {
        let text = "the server upgraded to another protocol";
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    Ok(())
}

/// Leaves room for the cookies and headers that proxies add.
const HEAD_SIZE_MAX: usize = 16 << 10;

/// How much of a status line an error shows.
const STATUS_LENGTH_MAX: usize = 80;
