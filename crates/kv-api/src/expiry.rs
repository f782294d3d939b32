//! The clock by which keys with a time to live expire.
//!
//! For the crates of this workspace; applications must not use this module.

use bytes::Bytes;
use quorate_types::since;

use crate::validate::check_key;
use crate::{CommandRequest, KeyVisitor, KvError, Limits};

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
    /// After an outage: the further time of each due claim of a job or a tick that has had none.
    #[prost(uint64, tag = "4")]
    pub grace_ms: u64,
    /// The time of day at the new reading, in milliseconds since 1970; 0 if it is not known.
    #[prost(uint64, tag = "5")]
    pub time_of_day_ms: u64,
    /// The part of the advance in which no member ran. It does not count for claims.
    #[prost(uint64, tag = "6")]
    pub downtime_ms: u64,
}

impl CommandRequest for TickRequest {
    fn since(&self) -> u32 {
        if self.time_of_day_ms > 0 || self.downtime_ms > 0 {
            return since::DOWNTIME;
        }
        if self.grace_ms > 0 { since::JOB_CLAIMS } else { 0 }
    }
}

/// Starts the time to live of a claim again. It makes no revision, and takes no space. The response
/// succeeds if the claim was valid.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RenewRequest {
    /// The key of the claim, which has a timer.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Its create revision.
    #[prost(int64, tag = "2")]
    pub token: i64,
    /// Its time from now on.
    #[prost(uint64, tag = "3")]
    pub ttl_ms: u64,
}

impl CommandRequest for RenewRequest {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        check_key(&self.key)?;
        check_ttl(self.ttl_ms)
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        visit(&mut self.key, None);
    }
}

/// Checks a time to live.
///
/// # Errors
///
/// [`KvError::InvalidTtl`].
pub fn check_ttl(ttl_ms: u64) -> Result<(), KvError> {
    let limit_ms = Limits::LEASE_TTL_MAX.unsigned_abs() * 1_000;
    match (1..=limit_ms).contains(&ttl_ms) {
        true => Ok(()),
        false => Err(KvError::InvalidTtl { ttl_ms, limit_ms }),
    }
}
