//! The sockets of a gateway.

use std::fs;
use std::io;
use std::net::TcpListener as StdTcpListener;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::{UnixListener as StdUnixListener, UnixStream as StdUnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thiserror::Error;

use crate::server::tls::LoadedTls;

/// The reason why a gateway could not start.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ListenError {
    /// The URL is malformed or has an unknown scheme.
    #[error("cannot listen at {url}: it must be http(s)://HOST:PORT or unix(s)://PATH")]
    InvalidUrl {
        /// The URL.
        url: String,
    },
    /// The address cannot be listened at.
    #[error("cannot listen at {url}: {cause}")]
    Unavailable {
        /// The URL.
        url: String,
        /// The reason.
        cause: io::Error,
    },
    /// The address is to be encrypted, but there is no certificate.
    #[error("cannot listen at {url}: https and unixs need a certificate")]
    NoCertificate {
        /// The URL.
        url: String,
    },
    /// The certificates cannot be read or are invalid.
    #[error("cannot use the certificates: {0}")]
    Certificates(io::Error),
    /// The gateway's threads could not be started.
    #[error("cannot start the threads of the gateway: {0}")]
    Thread(io::Error),
}

impl ListenError {
    /// Returns whether a retry may succeed without any change to the configuration, for example
    /// once another process has released the address.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::Thread(_))
    }

    /// Returns whether the operation may have taken effect in spite of the error: always `false`.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

/// A socket that accepts connections.
#[derive(Debug)]
pub(crate) struct Socket {
    pub(crate) listener: Listener,
    /// The certificates, if the connections are encrypted.
    pub(crate) credentials: Option<Arc<LoadedTls>>,
}

/// The listening socket.
#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(StdTcpListener),
    Unix(StdUnixListener, SocketFile),
}

/// The file of a Unix socket, which is removed on drop.
#[derive(Debug)]
pub(crate) struct SocketFile(PathBuf);

impl Socket {
    /// Listens at a URL or at `HOST:PORT`. With port 0 the system chooses a port.
    pub(crate) fn bind(url: &str, tls: Option<&Arc<LoadedTls>>) -> Result<Self, ListenError> {
        let (scheme, address) = url.split_once("://").unwrap_or(("http", url));
        let credentials = match (scheme, tls) {
            ("http" | "unix", _) => None,
            ("https" | "unixs", Some(tls)) => Some(tls.clone()),
            ("https" | "unixs", None) => {
                return Err(ListenError::NoCertificate { url: url.to_owned() });
            }
            _ => return Err(ListenError::InvalidUrl { url: url.to_owned() }),
        };
        let failed = |cause| ListenError::Unavailable { url: url.to_owned(), cause };
        if scheme.starts_with("unix") {
            let listener = Listener::bind_unix(Path::new(address)).map_err(failed)?;
            return Ok(Self { listener, credentials });
        }
        let address = address.trim_end_matches('/');
        if address.contains('/') || !address.contains(':') {
            return Err(ListenError::InvalidUrl { url: url.to_owned() });
        }
        let listener = StdTcpListener::bind(address).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        Ok(Self { listener: Listener::Tcp(listener), credentials })
    }

    /// Returns the URL for clients.
    pub(crate) fn url(&self) -> io::Result<String> {
        let encrypted = if self.credentials.is_some() { "s" } else { "" };
        Ok(match &self.listener {
            Listener::Tcp(listener) => format!("http{encrypted}://{}", listener.local_addr()?),
            Listener::Unix(_, SocketFile(path)) => {
                format!("unix{encrypted}://{}", path.display())
            }
        })
    }
}

impl Listener {
    fn bind_unix(path: &Path) -> io::Result<Self> {
        let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
        // A killed process leaves the file behind, and connections to it are refused.
        let is_left = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
        if is_socket && StdUnixStream::connect(path).is_err_and(is_left) {
            fs::remove_file(path)?;
        }
        let listener = StdUnixListener::bind(path)?;
        let file = SocketFile(path.to_owned());
        listener.set_nonblocking(true)?;
        Ok(Self::Unix(listener, file))
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The file may already have been removed.
        let _ = fs::remove_file(&self.0);
    }
}
