//! The commands of deliveries, their positions, and their keys.
//!
//! For the crates of this workspace; applications must not use this module.

use std::fmt;

use bytes::Bytes;

use crate::bookkeeping::unmarked;
use crate::validate::check_name;
use crate::{CommandRequest, HoldRequest, KeyVisitor, KvError, LeaseGrantRequest, Limits};

/// The key of a delivery below its folder. The delivery exists as long as this key does.
pub const POSITION: &str = "position";

/// The start of the keys of changes that were moved aside, below the folder.
pub const FAILED: &str = "failed/";

/// The start of the keys of the consumers' lock up to cluster version 5, below the folder.
pub const CONSUMER: &str = "consumer/";

/// So many changes may be moved aside beyond the limits of a prefix, so that a full prefix does not
/// block its delivery.
pub const EXEMPT_RECORDS_MAX: usize = 100;

/// The largest size of such a record, in bytes.
pub const EXEMPT_RECORD_SIZE_MAX: usize = 1024;

/// Changes the state of a delivery. That is a part of its hold, and so makes no revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeliveryRequest {
    /// The name of the delivery, and a slash.
    #[prost(bytes = "bytes", tag = "1")]
    pub folder: Bytes,
    /// The prefix of the keys whose changes it delivers.
    #[prost(bytes = "bytes", tag = "2")]
    pub prefix: Bytes,
    /// As [`HoldRequest::revisions_max`](crate::HoldRequest::revisions_max).
    #[prost(uint64, tag = "3")]
    pub revisions_max: u64,
    /// What to do; `None` only creates the delivery if it does not exist.
    #[prost(oneof = "DeliveryStep", tags = "4, 5, 6")]
    pub step: Option<DeliveryStep>,
}

impl CommandRequest for DeliveryRequest {
    fn check(&self, limits: &Limits) -> Result<(), KvError> {
        let key = key(&self.folder, POSITION);
        HoldRequest { key, revisions_max: self.revisions_max }.check(limits)?;
        check_name(&self.prefix)?;
        match self.step {
            Some(DeliveryStep::Claim(ttl)) => LeaseGrantRequest { id: 0, ttl }.check(limits),
            Some(DeliveryStep::Seek(_) | DeliveryStep::Advance(_)) | None => Ok(()),
        }
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        visit(&mut self.folder, None);
        visit(&mut self.prefix, None);
    }
}

/// What a [`DeliveryRequest`] does.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum DeliveryStep {
    /// Creates the delivery if necessary, moves it to this revision, and displaces its consumer.
    #[prost(int64, tag = "4")]
    Seek(i64),
    /// Grants a lease of so many seconds, whose owner is the consumer while it lasts. The response
    /// has the lease 0 if there is a consumer, or no delivery.
    #[prost(int64, tag = "5")]
    Claim(i64),
    /// Stores the progress of the consumer. It is served like a transaction.
    #[prost(message, tag = "6")]
    Advance(Advance),
}

/// The progress of a consumer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Advance {
    /// The lease of the consumer.
    #[prost(int64, tag = "1")]
    pub lease: i64,
    /// The position after the last change that it has handled.
    #[prost(message, required, tag = "2")]
    pub position: Position,
    /// The record of that change, if it is moved aside.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub failed: Option<Bytes>,
}

/// Lets compactions pass all holds up to a revision, because too many bytes follow it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReleaseRequest {
    /// The revision.
    #[prost(int64, tag = "1")]
    pub revision: i64,
}

impl CommandRequest for ReleaseRequest {}

/// The position after some change. As text it is `REVISION`, or `REVISION+PASSED` within one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Position {
    /// The first revision that may have changes to deliver.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The number of its changes that were delivered.
    #[prost(uint64, tag = "2")]
    pub passed: u64,
}

impl Position {
    /// Returns the position before all changes of a revision.
    pub fn at(revision: i64) -> Self {
        Self { revision, passed: 0 }
    }

    /// Moves past the next change, which has this revision. Returns the new position.
    pub fn pass(&mut self, revision: i64) -> Self {
        let before = if revision == self.revision { self.passed } else { 0 };
        *self = Self { revision, passed: before + 1 };
        *self
    }

    /// Reads the value of the key of a delivery.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let text = str::from_utf8(unmarked(value)).ok()?;
        let (revision, passed) = text.split_once('+').unwrap_or((text, "0"));
        let revision = revision.parse().ok().filter(|revision| *revision > 0)?;
        Some(Self { revision, passed: passed.parse().ok()? })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.passed {
            0 => write!(f, "{}", self.revision),
            passed => write!(f, "{}+{passed}", self.revision),
        }
    }
}

/// Returns a key of the delivery in `folder`, or the start of some.
pub fn key(folder: &[u8], name: &str) -> Bytes {
    [folder, name.as_bytes()].concat().into()
}

/// Returns the key for the change before `position`, if that is moved aside.
pub fn failed_key(folder: &[u8], position: Position) -> Bytes {
    key(folder, &format!("{FAILED}{:019}-{:010}", position.revision, position.passed))
}

/// Returns whether a key has the form of a [`failed_key`], in any folder.
pub fn is_failed_key(key: &[u8]) -> bool {
    let Some((start, index)) = key.split_last_chunk::<30>() else { return false };
    let fits =
        |(at, byte): (usize, &u8)| if at == 19 { *byte == b'-' } else { byte.is_ascii_digit() };
    start.ends_with(FAILED.as_bytes()) && index.iter().enumerate().all(fits)
}

/// Returns whether the delivery in `folder` receives the changes of a key of its prefix. It skips
/// its own keys, and what any delivery has moved aside, so that two cannot feed each other.
pub fn is_delivered(folder: &[u8], key: &[u8]) -> bool {
    let is_own = key.strip_prefix(folder).is_some_and(|rest| {
        let is_below = |start: &str| rest.starts_with(start.as_bytes());
        rest == POSITION.as_bytes() || is_below(FAILED) || is_below(CONSUMER)
    });
    !is_own && !is_failed_key(key)
}

/// The state of a delivery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeliveryState {
    /// The position; `None` if the value of the key is none.
    pub position: Option<Position>,
    /// A position from which on no change waits; `None` if that is unknown.
    pub last_change: Option<Position>,
    /// The modification revision of the key.
    pub stored_at: i64,
    /// The lease of the consumer; 0 if there is none.
    pub consumer: i64,
    /// Whether another caller has moved the position since the last consumer began.
    pub is_displaced: bool,
    /// The prefix whose changes it delivers; `None` if that is unknown.
    pub prefix: Option<Bytes>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_keys_and_failed_changes_are_skipped() {
        let failed = failed_key(b"other/", Position { revision: 17, passed: 3 });
        for key in [&b"d/position"[..], b"d/consumer/7", b"d/failed/x", &failed] {
            assert!(!is_delivered(b"d/", key), "{}", key.escape_ascii());
        }
        for key in ["d/positions", "d/failed", "other/position", "other/failed/17-3"] {
            assert!(is_delivered(b"d/", key.as_bytes()), "{key}");
        }
    }
}
