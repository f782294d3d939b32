//! The state of the log, which each record contains besides its entries.

use quorate_types::{DataId, LogIndex, LogPosition, Term};

use crate::{HardState, LogState};

/// The first item of every record, with the complete state of the log except for its entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct LogMeta {
    /// The number of the record: one more than that of the previous record.
    pub(super) number: u64,
    /// The newest record that was known to be synced when this one was written.
    pub(super) synced: u64,
    /// The hard state.
    pub(super) hard_state: HardState,
    /// The position before the first entry.
    pub(super) start: LogPosition,
    /// The index of the last entry.
    pub(super) last: LogIndex,
    /// The raft-engine region of the entries. Each reset uses the next one.
    pub(super) region: u64,
    /// The current incarnation, see [`LogState::incarnation`].
    pub(super) incarnation: u64,
    /// The data folder that the log belongs to, if known.
    pub(super) data_id: Option<DataId>,
}

impl LogMeta {
    /// Returns the state of a log without records.
    pub(super) fn empty() -> Self {
        Self { region: FIRST_LOG_REGION, ..Self::default() }
    }

    /// Encodes the version, then the numbers in the order of the fields, big-endian.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(META_SIZE);
        bytes.push(META_VERSION);
        let numbers = [
            self.number,
            self.synced,
            self.hard_state.term.get(),
            self.hard_state.vote,
            self.hard_state.commit.get(),
            self.start.term.get(),
            self.start.index.get(),
            self.last.get(),
            self.region,
            self.incarnation,
            self.data_id.map_or(0, DataId::get),
        ];
        for number in numbers {
            bytes.extend_from_slice(&number.to_be_bytes());
        }
        bytes
    }

    /// Decodes the output of [`LogMeta::encode`]; returns `None` if the bytes are invalid.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (version, numbers) = bytes.split_first()?;
        let has_data_id = match (*version, bytes.len()) {
            (META_VERSION, META_SIZE) => true,
            (META_VERSION_OLD, META_SIZE_OLD) => false,
            _ => return None,
        };
        let mut numbers = numbers.chunks(8).map(|chunk| chunk.try_into().map(u64::from_be_bytes));
        let mut next = || numbers.next()?.ok();
        let meta = Self {
            number: next()?,
            synced: next()?,
            hard_state: HardState {
                term: Term::new(next()?),
                vote: next()?,
                commit: LogIndex::new(next()?),
            },
            start: LogPosition::new(Term::new(next()?), LogIndex::new(next()?)),
            last: LogIndex::new(next()?),
            region: next()?,
            incarnation: next()?,
            data_id: if has_data_id { DataId::from_u64(next()?) } else { None },
        };
        let counts = [
            meta.number,
            meta.hard_state.term.get(),
            meta.hard_state.commit.get(),
            meta.start.term.get(),
            meta.last.get(),
            meta.region,
            meta.incarnation,
        ];
        let is_plausible = meta.synced < meta.number
            && meta.start.index <= meta.last
            && meta.region >= FIRST_LOG_REGION
            && counts.iter().all(|count| *count < COUNT_MAX);
        is_plausible.then_some(meta)
    }

    /// Returns the public part of the state.
    pub(super) fn state(&self) -> LogState {
        LogState {
            hard_state: self.hard_state,
            start: self.start,
            last: self.last,
            incarnation: self.incarnation,
        }
    }
}

/// More than any log reaches, and low enough that further increments cannot overflow.
const COUNT_MAX: u64 = 1 << 62;

/// The raft-engine region that contains only the meta.
pub(super) const META_REGION: u64 = 1;

/// The region of the entries before the first reset.
pub(super) const FIRST_LOG_REGION: u64 = 2;

/// The key of the meta in its region.
pub(super) const META_KEY: &[u8] = b"meta";

/// The size of the meta: a version and eleven numbers.
pub(super) const META_SIZE: usize = 1 + 11 * 8;

/// The size of the meta in version 1, which has no data folder.
pub(super) const META_SIZE_OLD: usize = 1 + 10 * 8;

const META_VERSION: u8 = 2;
const META_VERSION_OLD: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meta_is_decoded_unchanged_and_damage_is_detected() {
        let meta = LogMeta {
            number: 9,
            synced: 8,
            hard_state: HardState { term: Term::new(3), vote: 77, commit: LogIndex::new(5) },
            start: LogPosition::new(Term::new(2), LogIndex::new(4)),
            last: LogIndex::new(6),
            region: 3,
            incarnation: 12,
            data_id: Some(DataId::new(7)),
        };
        let bytes = meta.encode();
        assert_eq!(bytes.len(), META_SIZE);
        assert_eq!(&bytes[..9], [2, 0, 0, 0, 0, 0, 0, 0, 9]);
        assert_eq!(LogMeta::decode(&bytes), Some(meta));
        assert_eq!(LogMeta::decode(&bytes[..META_SIZE - 1]), None);
        assert_eq!(LogMeta::decode(&[&bytes[..], &[0]].concat()), None);
        assert_eq!(LogMeta::decode(&[&[3], &bytes[1..]].concat()), None);
        let old = [&[1], &bytes[1..META_SIZE_OLD]].concat();
        assert_eq!(LogMeta::decode(&old), Some(LogMeta { data_id: None, ..meta }));
        assert_eq!(LogMeta::decode(&[]), None);
    }

    /// Further increments of such a number could overflow.
    #[test]
    fn implausibly_large_numbers_are_refused() {
        let meta = LogMeta { number: 2, synced: 1, ..LogMeta::empty() };
        assert_eq!(LogMeta::decode(&meta.encode()), Some(meta));
        let beyond = [
            LogMeta { number: u64::MAX, ..meta },
            LogMeta { region: u64::MAX, ..meta },
            LogMeta { incarnation: u64::MAX, ..meta },
            LogMeta { last: LogIndex::new(u64::MAX), ..meta },
        ];
        assert!(beyond.iter().all(|meta| LogMeta::decode(&meta.encode()).is_none()));
    }
}
