//! Part of Quorate: sockets, dialing and the HTTP upgrade. Applications use the crate `quorate`.
//!
//! A [`Socket`] is one connection, and a [`Dialer`] opens it. Applications use both through the
//! crate `quorate`, to carry its traffic over their own port, listener or TLS.

#![warn(missing_debug_implementations)]

mod address;
mod dialer;
#[cfg(feature = "rustls")]
mod provider;
#[cfg(unix)]
mod relay;
pub mod resolver;
mod socket;
#[cfg(feature = "rustls")]
pub mod tls;
mod upgrade;

pub use address::{HttpAddress, host_and_port, host_of};
pub use dialer::Dialer;
#[cfg(feature = "rustls")]
pub use provider::crypto_provider;
pub use socket::Socket;
#[cfg(feature = "rustls")]
#[doc(inline)]
pub use tls::pem::Pem;
pub use upgrade::{UPGRADE_PATH, UPGRADE_PROTOCOL};

/// The first bytes that a remote client sends, in plain text and before TLS. Applications must not
/// use it.
pub const CLIENT_PREFACE: [u8; 7] = *b"QRTCLNT";

/// The only response to [`CLIENT_PREFACE`] of a member that serves no remote clients. Applications
/// must not use it.
pub const CLIENTS_NOT_SERVED: u8 = 0xFF;
