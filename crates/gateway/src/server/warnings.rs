//! Log events about failed TLS handshakes.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::{debug, warn};

/// The time of the last warning. Further failures within a second are logged at `debug`.
#[derive(Default)]
pub(super) struct WarningThrottle(Mutex<Option<Instant>>);

impl WarningThrottle {
    pub(super) fn handshake_failed(&self, client: &str, error: &io::Error) {
        // Load balancers check a port by connecting and disconnecting.
        let is_probe =
            matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset);
        let mut last = self.0.lock();
        if is_probe || last.is_some_and(|at| at.elapsed() < Duration::from_secs(1)) {
            return debug!(client, %error, "TLS handshake failed");
        }
        *last = Some(Instant::now());
        let remedy = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::NoCertificatesPresented) => {
                "the client needs a certificate of a trusted authority, and no key of P-521"
            }
            Some(rustls::Error::AlertReceived(_)) => {
                "the client must trust the certificate of this member, and use a name in it"
            }
            Some(rustls::Error::InvalidMessage(_)) => "the client must use https",
            _ => "check the certificate and the TLS version of the client",
        };
        warn!(client, %error, "TLS handshake failed: {remedy}");
    }
}
