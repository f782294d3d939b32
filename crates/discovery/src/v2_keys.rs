//! Asks a running etcd whether its v2 store has keys. For the program `quorate`.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use tonic::transport::Uri;

use crate::Credentials;

/// Returns whether the v2 API at `url` has keys, or may have some because it requires a user.
///
/// # Errors
///
/// If the URL or the certificates cannot be used, or the server does not respond.
pub fn may_have_v2_keys(url: &str, credentials: &Credentials) -> io::Result<bool> {
    let uri: Uri = url.parse().map_err(io::Error::other)?;
    let host = uri.host().unwrap_or_default();
    let name = host.trim_matches(['[', ']']);
    let mut addresses = (name, uri.port_u16().unwrap_or_default()).to_socket_addrs()?;
    let socket = addresses.find_map(|address| TcpStream::connect_timeout(&address, TIMEOUT).ok());
    let socket = socket.ok_or(io::ErrorKind::ConnectionRefused)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    if uri.scheme_str() != Some("https") {
        return ask(socket, host);
    }
    // The client of HTTP takes no verifier of ours, and that accepts the certificates of etcd.
    let mut config = credentials.tls().map_err(|error| io::Error::other(format!("{error:?}")))?;
    config.alpn_protocols.clear();
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    let tls = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
    ask(StreamOwned::new(tls, socket), host)
}

fn ask(mut stream: impl Read + Write, host: &str) -> io::Result<bool> {
    stream.write_all(format!("GET /v2/keys/ HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes())?;
    let mut start = Vec::new();
    let read = stream.take(START_SIZE).read_to_end(&mut start);
    // A server may close its socket without the last record of TLS.
    if start.is_empty() {
        read?;
    }
    let text = String::from_utf8_lossy(&start);
    Ok(match text.split(' ').nth(1) {
        Some("200") => text.contains(r#""nodes":"#),
        status => status == Some("401"),
    })
}

const TIMEOUT: Duration = Duration::from_secs(10);

/// The first node begins within so many bytes of the response.
const START_SIZE: u64 = 4_096;
