//! A member's side of remote clients, without I/O. A thread or the simulator passes the bytes.

mod connection;
mod greeting;
mod history;
mod host;
mod in_flight;
mod intake;
mod local_member;
mod reservations;
mod slots;
#[cfg(test)]
mod tests;

pub use self::connection::ClientConnection;
pub use self::host::{Authenticator, ClientHost, ClientIdentity, HostOptions, TaggedWrites};
pub use crate::config::client_limits::ClientLimits;
