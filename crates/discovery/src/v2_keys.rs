//! Asks a running etcd whether its v2 store has keys. For the program `quorate`.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use tonic::transport::Uri;

use crate::Credentials;

/// Returns whether the v2 API at `url` has keys or users, or may have some because it requires a
/// user. It lists no hidden keys, so those of etcd's own tools are asked for by name.
///
/// # Errors
///
/// If the URL or the certificates cannot be used, or the server does not respond.
pub fn may_have_v2_keys(url: &str, credentials: &Credentials) -> io::Result<bool> {
    for (path, list) in LISTINGS {
        let text = get(url, credentials, path)?;
        let status = text.split(' ').nth(1);
        if status == Some("401") || (status == Some("200") && text.contains(list)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the start of a response.
fn get(url: &str, credentials: &Credentials, path: &str) -> io::Result<String> {
    let uri: Uri = url.parse().map_err(io::Error::other)?;
    let host = uri.host().unwrap_or_default();
    let name = host.trim_matches(['[', ']']);
    let mut addresses = (name, uri.port_u16().unwrap_or_default()).to_socket_addrs()?;
    let socket = addresses.find_map(|address| TcpStream::connect_timeout(&address, TIMEOUT).ok());
    let socket = socket.ok_or(io::ErrorKind::ConnectionRefused)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    if uri.scheme_str() != Some("https") {
        return ask(socket, host, path);
    }
    // The client of HTTP takes no verifier of ours, and that accepts the certificates of etcd.
    let mut config = credentials.tls().map_err(|error| io::Error::other(format!("{error:?}")))?;
    config.alpn_protocols.clear();
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    let tls = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
    ask(StreamOwned::new(tls, socket), host, path)
}

fn ask(mut stream: impl Read + Write, host: &str, path: &str) -> io::Result<String> {
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes())?;
    let mut start = Vec::new();
    let read = stream.take(START_SIZE).read_to_end(&mut start);
    // A server may close its socket without the last record of TLS.
    if start.is_empty() {
        read?;
    }
    Ok(String::from_utf8_lossy(&start).into_owned())
}

/// Paths, and how a list with an item begins in their responses.
const LISTINGS: [(&str, &str); 4] = [
    ("/v2/keys/", r#""nodes":"#),
    ("/v2/keys/_coreos.com", r#""nodes":"#),
    ("/v2/keys/_etcd", r#""nodes":"#),
    ("/v2/auth/users", r#""users":[{"#),
];

const TIMEOUT: Duration = Duration::from_secs(10);

/// The first node begins within so many bytes of the response.
const START_SIZE: u64 = 4_096;
