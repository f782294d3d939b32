//! Opens connections.

use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use crate::resolver::resolve;
use crate::{HttpAddress, Socket, host_and_port};

/// Opens the connection to an address.
///
/// The default connects to `host:port` over TCP, and to `http://host:port/quorate` with an
/// [HTTP upgrade](Socket::upgrade). For every dialer, a URL without a path stands for `host:port`.
#[derive(Clone, Default)]
pub struct Dialer {
    custom: Option<Arc<DialFunction>>,
}

type DialFunction = dyn Fn(&str, Duration) -> io::Result<Socket> + Send + Sync;

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").field("is_custom", &self.custom.is_some()).finish()
    }
}

impl Dialer {
    /// Creates a dialer that calls `dial` with one address and a timeout. The function runs on a
    /// thread of Quorate, several times at once, and may block until the timeout.
    ///
    /// ```
    /// use std::os::unix::net::UnixStream;
    /// use quorate_streams::Dialer;
    ///
    /// let dialer = Dialer::new(|address, _timeout| {
    ///     Ok(UnixStream::connect(format!("/run/shop/{address}"))?.into())
    /// });
    /// ```
    pub fn new(
        dial: impl Fn(&str, Duration) -> io::Result<Socket> + Send + Sync + 'static,
    ) -> Self {
        Self { custom: Some(Arc::new(dial)) }
    }

    /// Connects to `address`, and blocks until then. The addresses of a DNS name share `timeout`;
    /// name resolution may exceed it. While that fails, the last good records of the name are used.
    ///
    /// # Errors
    ///
    /// The error of the last attempt. The default returns [`io::ErrorKind::Unsupported`] for
    /// `https://host/quorate`, which needs the application's own TLS.
    pub fn dial(&self, address: &str, timeout: Duration) -> io::Result<Socket> {
        let address = host_and_port(address).unwrap_or(address);
        if let Some(dial) = &self.custom {
            let socket = dial(address, timeout)?;
            socket.set_nonblocking(false)?;
            return Ok(socket.with_address(address));
        }
        let deadline = deadline_after(timeout);
        let Some(url) = HttpAddress::parse(address) else {
            return connect(without_path(address)?, deadline);
        };
        if url.is_https {
            let text = "an https address needs a dialer with the application's TLS";
            return Err(io::Error::new(io::ErrorKind::Unsupported, text));
        }
        connect(&format!("{}:{}", url.host, url.port), deadline)?
            .upgrade(address, time_until(deadline))
    }

    /// Returns whether the application has supplied the function. Applications must not use it.
    #[doc(hidden)]
    pub fn is_custom(&self) -> bool {
        self.custom.is_some()
    }

    /// Returns one address for each DNS record of `address`. A URL, and any address of a custom
    /// dialer, is returned as it is. Applications must not use it.
    ///
    /// # Errors
    ///
    /// The error of name resolution.
    #[doc(hidden)]
    pub fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        let address = host_and_port(address).unwrap_or(address);
        if self.is_custom() || HttpAddress::parse(address).is_some() {
            return Ok(vec![address.to_owned()]);
        }
        Ok(resolve(without_path(address)?)?.iter().map(ToString::to_string).collect())
    }
}

/// Refuses a URL that names no route of a member. The resolver would blame its port.
fn without_path(address: &str) -> io::Result<&str> {
    if !address.contains('/') {
        return Ok(address);
    }
    let text = format!("an address is host:port, or a URL that ends with {}", crate::UPGRADE_PATH);
    Err(io::Error::new(io::ErrorKind::InvalidInput, text))
}

fn connect(name: &str, deadline: Instant) -> io::Result<Socket> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    let records = resolve(name)?;
    for (index, record) in records.iter().enumerate() {
        let left = u32::try_from(records.len() - index).expect("few records are tried");
        match TcpStream::connect_timeout(record, time_until(deadline) / left) {
            Ok(stream) => return Ok(stream.into()),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Returns the end of `timeout`; more than a day counts as a day.
pub(crate) fn deadline_after(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(Duration::from_secs(24 * 3_600))
}

/// Returns the time that is left. Never zero, which sockets refuse as a timeout.
pub(crate) fn time_until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1))
}
