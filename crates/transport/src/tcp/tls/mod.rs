//! TLS between members.
//!
//! Each side presents a certificate, and checks that an authority that it trusts has signed the
//! other's, and that it names the member that the other claims to be. Nothing is negotiable: TLS
//! 1.3, no session resumption, no early data.

mod channel;
mod credentials;
mod fault;
mod files;
mod name;
mod records;
mod secret;
mod session;

use std::io;
use std::sync::Arc;
use std::time::SystemTime;

pub use files::{Tls, TlsConfig};
pub use quorate_streams::Pem;
pub use secret::SharedSecret;

pub(super) use fault::explain;
pub(super) use secret::Issuer;
pub(super) use session::Session;

use self::credentials::Credentials;
use super::line::RawSocket;
use super::pace::WaitBudget;
use super::security::Side;
use crate::TransportError;

/// The source of one member's certificates.
pub(super) enum CertSource {
    Files(Tls),
    Secret(Issuer),
}

impl CertSource {
    /// Does the TLS handshake on a new connection. If this member refuses the other side, the alert
    /// with the reason has been sent when this returns the error.
    pub(super) fn establish(
        &self,
        side: Side,
        pace: WaitBudget,
        line: RawSocket<'_>,
    ) -> io::Result<Session> {
        let credentials = self.credentials().map_err(io::Error::other)?;
        Session::establish(&credentials, side, pace, line)
    }

    fn credentials(&self) -> Result<Arc<Credentials>, TransportError> {
        match self {
            Self::Files(tls) => tls.current(),
            Self::Secret(issuer) => issuer.current(),
        }
    }

    /// Returns how often files were replaced with ones that cannot be used.
    pub(super) fn failures(&self) -> u64 {
        match self {
            Self::Files(tls) => tls.failures(),
            Self::Secret(_) => 0,
        }
    }

    /// Returns when the operator must have replaced the certificate. Files that have changed are
    /// read first.
    pub(super) fn certificate_expiry(&self) -> Option<SystemTime> {
        match self {
            Self::Files(tls) => tls.current().ok()?.expiry(),
            Self::Secret(_) => None,
        }
    }
}
