//! A connection with TLS, and the identity of its other end.

use std::io;

use rustls::pki_types::CertificateDer;

use super::channel::TlsChannel;
use super::credentials::Credentials;
use super::name;
use crate::TlsFault;
use crate::tcp::line::RawSocket;
use crate::tcp::pace::WaitBudget;
use crate::tcp::security::{PeerClaim, Side};

/// A connection after the TLS handshake.
pub(in crate::tcp) struct Session {
    channel: TlsChannel,
    /// The peer's certificate.
    certificate: CertificateDer<'static>,
    is_allowed: Result<(), TlsFault>,
    hosts: name::HostCheck,
}

impl Session {
    /// Does the TLS handshake. If this member refuses the peer, the alert with the reason has been
    /// sent when this returns the error.
    pub(super) fn establish(
        credentials: &Credentials,
        side: Side,
        pace: WaitBudget,
        line: RawSocket<'_>,
    ) -> io::Result<Self> {
        let channel = TlsChannel::new(credentials.begin(side).map_err(io::Error::other)?, pace);
        if let Err(error) = channel.shake_hands(line) {
            return Err(if channel.is_tls() { error } else { io::Error::other(plaintext(side)) });
        }
        let certificate = channel.certificate();
        let certificate = certificate.ok_or_else(|| io::Error::other(TlsFault::NoCertificate))?;
        let is_allowed = credentials.check_allowed(&certificate);
        let hosts = match side {
            Side::Caller => name::HostCheck::Always,
            Side::Listener => credentials.caller_hosts,
        };
        Ok(Self { channel, certificate, is_allowed, hosts })
    }

    /// Checks that the peer is the one in `claim`, and that its certificate has an allowed name.
    pub(in crate::tcp) fn check(&self, claim: &PeerClaim<'_>) -> Result<(), TlsFault> {
        self.is_allowed?;
        name::check(&self.certificate, claim, self.hosts)
    }

    /// Reads some bytes from the peer.
    pub(in crate::tcp) fn read(&self, line: RawSocket<'_>, bytes: &mut [u8]) -> io::Result<usize> {
        self.channel.read(line, bytes)
    }

    /// Sends some of `bytes`.
    pub(in crate::tcp) fn write(&self, line: RawSocket<'_>, bytes: &[u8]) -> io::Result<usize> {
        self.channel.write(line, bytes)
    }

    /// Calls [`TlsChannel::write_now`].
    pub(in crate::tcp) fn write_now(
        &self,
        bytes: &[u8],
        send: &dyn Fn(&[u8]) -> Option<usize>,
    ) -> Option<(usize, bool)> {
        self.channel.write_now(bytes, send)
    }

    /// Sends the notification that nothing more follows.
    pub(in crate::tcp) fn take_leave(&self, line: RawSocket<'_>) {
        self.channel.take_leave(line);
    }
}

/// Returns the fault of a peer that does not use TLS, from the point of view of this side.
fn plaintext(side: Side) -> TlsFault {
    match side {
        Side::Caller => TlsFault::PlaintextListener,
        Side::Listener => TlsFault::PlaintextCaller,
    }
}
