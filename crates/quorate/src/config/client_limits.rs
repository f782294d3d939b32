//! The limits of remote clients.

use quorate_client::protocol::{REQUESTS_MAX, REQUESTS_SIZE_MAX};
use quorate_types::ByteSize;

use super::wrong;
use crate::error::ConfigError;

/// What remote clients may use of one member. Each limit must be at least 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ClientLimits {
    /// The connections of all clients. A further client is told to try another member. Default
    /// 10,000; each connection takes a file descriptor.
    pub connections_max: u32,
    /// The requests that one client has in flight, besides watches and renewals. A further one
    /// fails with [`Error::Overloaded`](crate::Error::Overloaded). Default 16,384.
    pub requests_max: u32,
    /// The total size of those requests, with the same error. A single request may be larger.
    /// Default 64 MiB.
    pub request_bytes_max: ByteSize,
    /// The watches of one client. A further one fails with
    /// [`KvError::TooManyWatches`](crate::error::KvError::TooManyWatches). Default 10,000.
    pub watches_max: u32,
}

impl ClientLimits {
    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        let limits = [
            ("connections_max", u64::from(self.connections_max)),
            ("requests_max", u64::from(self.requests_max)),
            ("request_bytes_max", self.request_bytes_max.bytes()),
            ("watches_max", u64::from(self.watches_max)),
        ];
        let Some((name, _)) = limits.iter().find(|(_, limit)| *limit == 0) else { return Ok(()) };
        Err(wrong("remote_clients", format!("{name} 0"), "a limit of at least 1".to_owned()))
    }
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self {
            connections_max: 10_000,
            requests_max: REQUESTS_MAX,
            request_bytes_max: ByteSize::new(REQUESTS_SIZE_MAX),
            watches_max: 10_000,
        }
    }
}
