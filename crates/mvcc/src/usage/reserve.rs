//! The reserve of a full store: how much of it commands have taken, and which may take more.
//!
//! It has three parts, each of the size that the proposing member states. One is for current keys,
//! and is repaid by whatever ends keys. Two are for history, and are repaid by compactions. Claims
//! and records have one of these to themselves, so that no stream of data holds them up.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::KvError;
use quorate_storage::WriteBatch;

use super::turnover::{RoomNeed, Turnover};
use crate::{META, StoreError};

/// The key of the record in the table `meta`.
pub(crate) const RESERVE_KEY: &[u8] = b"reserve";

/// The bytes that are taken. A store with room has no such record.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ReserveUse {
    #[prost(uint64, tag = "1")]
    current: u64,
    #[prost(message, required, tag = "2")]
    bookkeeping_history: TakenHistory,
    #[prost(message, required, tag = "3")]
    data_history: TakenHistory,
}

/// The bytes that were written in the revisions `first..=last`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct TakenHistory {
    #[prost(uint64, tag = "1")]
    size: u64,
    #[prost(int64, tag = "2")]
    first: i64,
    #[prost(int64, tag = "3")]
    last: i64,
}

/// The writer's use of the reserve.
#[derive(Debug, Default)]
pub(crate) struct ReserveTable {
    pub(crate) used: ReserveUse,
    stored: ReserveUse,
}

impl ReserveUse {
    /// Counts the current bytes of a command, unless a reserve of `size` bytes does not serve it.
    pub(crate) fn take_current(
        &mut self,
        written: u64,
        freed: u64,
        need: RoomNeed,
        size: u64,
    ) -> Result<(), KvError> {
        let current = (self.current + written).saturating_sub(freed);
        if !need.permits(current, size) {
            return Err(KvError::NoSpace);
        }
        self.current = current;
        Ok(())
    }

    /// Does the same for the history that the command writes at `revision`.
    pub(crate) fn take_history(
        &mut self,
        turnover: &Turnover,
        size: u64,
        revision: i64,
    ) -> Result<(), KvError> {
        if turnover.pays_for_history() {
            return Ok(());
        }
        let history = match turnover.data.written {
            0 => &mut self.bookkeeping_history,
            _ => &mut self.data_history,
        };
        // The last command may exceed it, so that one of any size finds its turn.
        if history.size >= size {
            return Err(KvError::NoSpace);
        }
        history.add(turnover.written(), revision);
        Ok(())
    }

    /// Counts current bytes that have ended.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M495))]
    pub(crate) fn repay(&mut self, size: u64) {
        self.current = self.current.saturating_sub(size);
    }

    /// Counts a compaction.
    pub(crate) fn compact(&mut self, revision: i64) {
        self.bookkeeping_history.compact(revision);
        self.data_history.compact(revision);
    }

    /// Returns the bytes that are taken from the fuller part for history.
    pub(crate) fn history_size(&self) -> u64 {
        self.bookkeeping_history.size.max(self.data_history.size)
    }
}

impl TakenHistory {
    fn add(&mut self, size: u64, revision: i64) {
        if self.size == 0 {
            self.first = revision;
        }
        self.last = revision;
        self.size += size;
    }

    /// Forgets the bytes up to a revision, as if they were spread evenly.
    fn compact(&mut self, revision: i64) {
        if revision >= self.last {
            *self = Self::default();
        } else if revision >= self.first {
            let all = u128::from(self.last.abs_diff(self.first)) + 1;
            let left = u128::from(self.last.abs_diff(revision));
            self.size = (u128::from(self.size) * left / all) as u64;
            self.first = revision + 1;
        }
    }
}

impl ReserveTable {
    pub(crate) fn load(record: Option<Bytes>) -> Result<Self, StoreError> {
        let used = ReserveUse::decode(record.unwrap_or_default()).ok();
        let used = used.filter(|used| used.current.max(used.history_size()) <= SIZE_MAX);
        let used =
            used.ok_or_else(|| StoreError::corrupt(META, RESERVE_KEY, "malformed reserve"))?;
        Ok(Self { used, stored: used })
    }

    /// Appends the record to `batch` if it has changed.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) {
        if std::mem::replace(&mut self.stored, self.used) == self.used {
            return;
        }
        if self.used == ReserveUse::default() {
            batch.delete(META, RESERVE_KEY);
        } else {
            batch.put(META, RESERVE_KEY, self.used.encode_to_vec());
        }
    }
}

/// More than a reserve and a command have together, so that no sum overflows.
const SIZE_MAX: u64 = 1 << 48;
