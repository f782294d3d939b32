//! The records of timers and of their clock.

use bytes::{Bytes, BytesMut};
use prost::Message;
use quorate_storage::View;

use crate::keys::record::KeyTtl;
use crate::{META, StoreError};

/// The start of the keys of all these records.
pub(crate) const EXPIRY_PREFIX: &[u8] = b"@ttl/";

pub(crate) const CLOCK_KEY: &[u8] = b"@ttl/clock";
const TIMERS_BY_KEY: &[u8] = b"@ttl/key/";
const TIMERS_BY_REVISION: &[u8] = b"@ttl/rev/";
const SLOTS: &[u8] = b"@ttl/due/";
const SLOT_SIZE: usize = SLOTS.len() + 16;
/// It ends the key of a slot that has a copy of its timer.
const WITH_TIMER: u8 = 1;
/// The bytes of both rows of a timer, besides the key and the timer in each.
const ROWS_OVERHEAD_MAX: usize = TIMERS_BY_REVISION.len() + 8 + SLOT_SIZE + 2;
const BLOCK_SIZE: usize = 4 << 10;

/// The clock by which keys expire. Only ticks advance it. Not for applications.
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
    /// The first revision whose timers are stored by revision; `None` below cluster version 8.
    #[prost(int64, optional, tag = "7")]
    pub appended_from: Option<i64>,
    /// The time of day at `time_ms`, in milliseconds since 1970; 0 if it is not known.
    #[prost(uint64, tag = "8")]
    pub time_of_day_ms: u64,
    /// The time of day by which all timers without a deadline were proposed; 0 if it is not known.
    #[prost(uint64, tag = "9")]
    pub proposed_ms: u64,
    /// The part of `time_ms` in which no member ran.
    #[prost(uint64, tag = "10")]
    pub downtime_ms: u64,
}

impl ExpiryClock {
    /// Returns whether some timers may have no deadline yet.
    pub fn has_new_timers(&self) -> bool {
        self.count > 0 && self.serial_started < self.serial_last
    }

    pub(super) fn read(view: &dyn View) -> Result<Self, StoreError> {
        decode(CLOCK_KEY, &view.get(META, CLOCK_KEY)?.unwrap_or_default())
    }

    /// Returns where the timers of the keys with a mod revision are stored.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M518))]
    pub(super) fn layout_at(&self, revision: i64) -> TimerLayout {
        match self.appended_from {
            Some(first) if revision >= first => TimerLayout::ByRevision(revision),
            _ => TimerLayout::ByKey,
        }
    }
}

/// How the row of a timer is found.
#[derive(Clone, Copy)]
pub(super) enum TimerLayout {
    /// As releases up to 0.1.3 store it. Its slot has only the key.
    ByKey,
    /// Its slot has a copy of it, so a tick reads no other row.
    ByRevision(i64),
}

impl TimerLayout {
    pub(super) fn timer_key(self, key: &[u8]) -> Vec<u8> {
        match self {
            Self::ByKey => [TIMERS_BY_KEY, key].concat(),
            Self::ByRevision(revision) => {
                [TIMERS_BY_REVISION, &revision.to_be_bytes(), key].concat()
            }
        }
    }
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
    /// For a key that may be a claim: [`ExpiryClock::downtime_ms`] when it got its deadline.
    #[prost(uint64, tag = "9")]
    pub(super) downtime_ms: u64,
}

impl KeyTimer {
    pub(crate) fn ttl(&self) -> KeyTtl {
        KeyTtl { ttl_ms: self.ttl_ms, is_job: self.is_job }
    }

    pub(super) fn slot(&self) -> (u64, u64) {
        (self.deadline_ms, self.serial)
    }

    /// Returns the row of the timer, and that of its slot. They take their memory from `block`.
    pub(super) fn rows(
        &self,
        key: &[u8],
        layout: TimerLayout,
        block: &mut BytesMut,
    ) -> [(Bytes, Bytes); 2] {
        let size = 2 * (key.len() + self.encoded_len()) + ROWS_OVERHEAD_MAX;
        if !block.try_reclaim(size) {
            *block = BytesMut::with_capacity(size.max(BLOCK_SIZE));
        }
        let slot = slot_key(self.slot());
        self.encode_raw(block);
        let timer = block.split().freeze();
        match layout {
            TimerLayout::ByKey => [
                (joined(block, &[TIMERS_BY_KEY, key]), timer),
                (joined(block, &[&slot]), joined(block, &[key])),
            ],
            TimerLayout::ByRevision(revision) => {
                let row = joined(block, &[TIMERS_BY_REVISION, &revision.to_be_bytes(), key]);
                let timer_size = u8::try_from(timer.len()).expect("nine numbers take 91 bytes");
                let copy = joined(block, &[&[timer_size], &timer, key]);
                [(row, timer), (joined(block, &[&slot, &[WITH_TIMER]]), copy)]
            }
        }
    }
}

/// A row by which a timer is found when it is due.
pub(super) struct SlotRow {
    /// The deadline and the serial number of the timer.
    pub(super) slot: (u64, u64),
    pub(super) key: Bytes,
    /// `None` for [`TimerLayout::ByKey`].
    pub(super) timer: Option<KeyTimer>,
}

impl SlotRow {
    pub(super) fn decode(row: &[u8], record: Bytes) -> Result<Self, StoreError> {
        let parts = row.strip_prefix(SLOTS).and_then(|rest| rest.split_first_chunk());
        let (both, kind) = parts.ok_or_else(|| malformed(row))?;
        let both = u128::from_be_bytes(*both);
        let slot = ((both >> 64) as u64, both as u64);
        match (kind, &record[..]) {
            ([], _) => Ok(Self { slot, key: record, timer: None }),
            ([WITH_TIMER], [timer_size, rest @ ..]) => {
                let parts = rest.split_at_checked(usize::from(*timer_size));
                let (timer, key) = parts.ok_or_else(|| malformed(row))?;
                let timer: KeyTimer = decode(row, timer)?;
                if timer.slot() != slot {
                    return Err(malformed(row));
                }
                Ok(Self { slot, key: record.slice_ref(key), timer: Some(timer) })
            }
            _ => Err(malformed(row)),
        }
    }
}

pub(super) fn slot_key((deadline_ms, serial): (u64, u64)) -> [u8; SLOT_SIZE] {
    let mut key = [0; SLOT_SIZE];
    key[..SLOTS.len()].copy_from_slice(SLOTS);
    key[SLOTS.len()..].copy_from_slice([deadline_ms, serial].map(u64::to_be_bytes).as_flattened());
    key
}

fn joined(block: &mut BytesMut, parts: &[&[u8]]) -> Bytes {
    for part in parts {
        block.extend_from_slice(part);
    }
    block.split().freeze()
}

pub(super) fn decode<T: Message + Default>(row: &[u8], record: &[u8]) -> Result<T, StoreError> {
    T::decode(record).map_err(|_| malformed(row))
}

/// Returns the record of a clock without its times of day, so that the next members go on from its
/// reading, however much time has passed.
pub(crate) fn without_times_of_day(record: &[u8]) -> Result<Bytes, StoreError> {
    let clock = ExpiryClock { time_of_day_ms: 0, proposed_ms: 0, ..decode(CLOCK_KEY, record)? };
    Ok(clock.encode_to_vec().into())
}

/// Checks a record whose key starts with [`EXPIRY_PREFIX`].
pub(crate) fn check_record(row: &[u8], record: &[u8]) -> Result<(), StoreError> {
    match row {
        CLOCK_KEY => decode::<ExpiryClock>(row, record).map(drop),
        _ if row.starts_with(TIMERS_BY_KEY) || row.starts_with(TIMERS_BY_REVISION) => {
            decode::<KeyTimer>(row, record).map(drop)
        }
        _ => SlotRow::decode(row, Bytes::copy_from_slice(record)).map(drop),
    }
}

fn malformed(row: &[u8]) -> StoreError {
    StoreError::corrupt(META, row, "record of a timer is malformed")
}
