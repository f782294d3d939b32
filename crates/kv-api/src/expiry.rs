//! The clock by which keys with a time to live expire.
//!
//! For the crates of this workspace; applications must not use this module.

use crate::{CommandRequest, KvError, Limits};

/// The most timers that one command starts, and the most that it ends.
pub const TIMERS_PER_TICK_MAX: usize = 2_000;

/// Advances the expiry clock, starts new timers, and ends the keys that are due.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TickRequest {
    /// The reading from which the leader has counted. With another one the command does nothing.
    #[prost(uint64, tag = "1")]
    pub previous_ms: u64,
    /// The new reading.
    #[prost(uint64, tag = "2")]
    pub time_ms: u64,
    /// The last timer that existed at that time.
    #[prost(uint64, tag = "3")]
    pub serial_last: u64,
}

impl CommandRequest for TickRequest {}

pub(crate) fn check_ttl(ttl_ms: u64) -> Result<(), KvError> {
    let limit_ms = Limits::LEASE_TTL_MAX.unsigned_abs() * 1_000;
    match (1..=limit_ms).contains(&ttl_ms) {
        true => Ok(()),
        false => Err(KvError::InvalidTtl { ttl_ms, limit_ms }),
    }
}
