//! The records of timers and of their clock.

use bytes::{Bytes, BytesMut};
use prost::Message;

use crate::keys::record::KeyTtl;
use crate::{META, StoreError};

/// The start of the keys of all these records.
pub(crate) const EXPIRY_PREFIX: &[u8] = b"@ttl/";

pub(super) const CLOCK_KEY: &[u8] = b"@ttl/clock";
const TIMERS: &[u8] = b"@ttl/key/";
const SLOTS: &[u8] = b"@ttl/due/";
const SLOT_SIZE: usize = SLOTS.len() + 16;
const BLOCK_SIZE: usize = 4 << 10;

/// The clock by which keys expire. It counts only time that a leader has measured. Not for
/// applications.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ExpiryClock {
    /// The reading of the last tick.
    #[prost(uint64, tag = "1")]
    pub time_ms: u64,
    /// The member that has proposed that tick.
    #[prost(fixed64, tag = "2")]
    pub member: u64,
    /// The number of timers.
    #[prost(uint64, tag = "3")]
    pub count: u64,
    /// The serial number of the newest timer.
    #[prost(uint64, tag = "4")]
    pub serial_last: u64,
    /// All timers up to this serial number have a deadline.
    #[prost(uint64, tag = "5")]
    pub serial_started: u64,
    /// No deadline is earlier than this; `None` if there is none.
    #[prost(uint64, optional, tag = "6")]
    pub due_ms: Option<u64>,
}

/// The timer of a key.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyTimer {
    /// The mod revision of the key. The timer has no effect on another version.
    #[prost(int64, tag = "1")]
    pub(crate) revision: i64,
    #[prost(uint64, tag = "2")]
    pub(super) ttl_ms: u64,
    #[prost(bool, tag = "3")]
    pub(crate) is_job: bool,
    #[prost(uint64, tag = "4")]
    pub(super) serial: u64,
    /// 0 until the timer is started.
    #[prost(uint64, tag = "5")]
    pub(super) deadline_ms: u64,
    /// Whether it has had the grace of a claim.
    #[prost(bool, tag = "6")]
    pub(crate) is_spared: bool,
    /// Whether its job was postponed.
    #[prost(bool, tag = "7")]
    pub(crate) is_postponed: bool,
    /// For a claim of a job that was not renewed yet: the number that its request has named.
    #[prost(fixed32, tag = "8")]
    pub(crate) claimant: u32,
}

impl KeyTimer {
    pub(crate) fn ttl(&self) -> KeyTtl {
        KeyTtl { ttl_ms: self.ttl_ms, is_job: self.is_job }
    }

    pub(super) fn slot(&self) -> (u64, u64) {
        (self.deadline_ms, self.serial)
    }

    /// Returns the rows by which the timer is found: by its key, and by its deadline.
    pub(super) fn rows(&self, key: &[u8], block: &mut BytesMut) -> [(Bytes, Bytes); 2] {
        let size = TIMERS.len() + key.len() + self.encoded_len() + SLOT_SIZE;
        if !block.try_reclaim(size) {
            *block = BytesMut::with_capacity(size.max(BLOCK_SIZE));
        }
        block.extend_from_slice(&slot_key(self.slot()));
        block.extend_from_slice(TIMERS);
        block.extend_from_slice(key);
        self.encode_raw(block);
        let mut rest = block.split().freeze();
        let slot = rest.split_to(SLOT_SIZE);
        let row = rest.split_to(TIMERS.len() + key.len());
        let key = row.slice(TIMERS.len()..);
        [(row, rest), (slot, key)]
    }
}

pub(super) fn timer_key(key: &[u8]) -> Bytes {
    [TIMERS, key].concat().into()
}

pub(super) fn slot_key((deadline_ms, serial): (u64, u64)) -> [u8; SLOT_SIZE] {
    let mut key = [0; SLOT_SIZE];
    key[..SLOTS.len()].copy_from_slice(SLOTS);
    key[SLOTS.len()..].copy_from_slice([deadline_ms, serial].map(u64::to_be_bytes).as_flattened());
    key
}

pub(super) fn decode_slot(row: &[u8]) -> Result<(u64, u64), StoreError> {
    let both = row.strip_prefix(SLOTS).and_then(|rest| rest.try_into().ok());
    let both = u128::from_be_bytes(both.ok_or_else(|| malformed(row))?);
    Ok(((both >> 64) as u64, both as u64))
}

pub(super) fn decode<T: Message + Default>(row: &[u8], record: &[u8]) -> Result<T, StoreError> {
    T::decode(record).map_err(|_| malformed(row))
}

/// Checks a record whose key starts with [`EXPIRY_PREFIX`].
pub(crate) fn check_record(row: &[u8], record: &[u8]) -> Result<(), StoreError> {
    match row {
        CLOCK_KEY => decode::<ExpiryClock>(row, record).map(drop),
        _ if row.starts_with(TIMERS) => decode::<KeyTimer>(row, record).map(drop),
        _ => decode_slot(row).map(drop),
    }
}

fn malformed(row: &[u8]) -> StoreError {
    StoreError::corrupt(META, row, "record of a timer is malformed")
}
