//! The record of one hold, with the state of its delivery.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::delivery::{DeliveryState, Position};
use quorate_storage::View;

use super::{HOLD_PREFIX, stored_position};
use crate::keys::source::{Source as _, ViewSource};
use crate::tables::meta::Head;
use crate::{META, StoreError};

/// Keeps compactions behind the position of a delivery.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Hold {
    /// The largest number of revisions to hold.
    pub(super) revisions_max: u64,
    progress: HoldProgress,
}

/// All fields have their defaults up to cluster version 5, so that they take no bytes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct HoldProgress {
    /// The position. It replaces the value of the key, until that key changes.
    #[prost(message, optional, tag = "1")]
    position: Option<Position>,
    /// The prefix whose changes the hold follows.
    #[prost(bytes = "bytes", optional, tag = "2")]
    prefix: Option<Bytes>,
    /// A position after all changes of that prefix; `None` without one.
    #[prost(message, optional, tag = "3")]
    last_change: Option<Position>,
    /// The lease of the last consumer, which may have ended.
    #[prost(int64, tag = "4")]
    consumer: i64,
    /// Whether another caller has moved the position since that consumer began.
    #[prost(bool, tag = "5")]
    is_displaced: bool,
    /// The revision up to which compactions may pass the position.
    #[prost(int64, tag = "6")]
    released: i64,
}

impl Hold {
    /// Reads the hold of a key from the table.
    pub(crate) fn read(view: &dyn View, key: &[u8]) -> Result<Option<Self>, StoreError> {
        let row = [HOLD_PREFIX, key].concat();
        view.get(META, &row)?.map(|record| Self::decode(&row, &record)).transpose()
    }

    pub(crate) fn decode(row: &[u8], record: &[u8]) -> Result<Self, StoreError> {
        let decoded = record.split_first_chunk().and_then(|(revisions_max, rest)| {
            let progress = HoldProgress::decode(rest).ok()?;
            Some(Self { revisions_max: u64::from_be_bytes(*revisions_max), progress })
        });
        decoded.ok_or_else(|| StoreError::corrupt(META, row, "hold is malformed"))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        [&self.revisions_max.to_be_bytes()[..], &self.progress.encode_to_vec()].concat()
    }

    /// Returns the hold for an export of a store at `revision`. Another store may change the prefix
    /// unnoticed.
    pub(crate) fn export(self, revision: i64) -> Self {
        let progress =
            HoldProgress { position: self.position(revision), ..HoldProgress::default() };
        Self { progress, ..self }
    }

    /// Returns the position in a store at `revision`; `None` if the value of the key has it. While
    /// no change waits, the position moves with the store, without a write.
    pub(super) fn position(&self, revision: i64) -> Option<Position> {
        let position = self.progress.position?;
        Some(if self.is_idle() { position.max(Position::at(revision + 1)) } else { position })
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M253))]
    fn is_idle(&self) -> bool {
        let HoldProgress { position, last_change, .. } = self.progress;
        position.zip(last_change).is_some_and(|(position, last)| position >= last)
    }

    pub(crate) fn prefix(&self) -> Option<&Bytes> {
        self.progress.prefix.as_ref()
    }

    pub(super) fn released(&self) -> i64 {
        self.progress.released
    }

    pub(super) fn release(&mut self, revision: i64) {
        self.progress.released = self.progress.released.max(revision);
    }

    pub(crate) fn consumer(&self) -> i64 {
        self.progress.consumer
    }

    pub(crate) fn set_consumer(&mut self, lease: i64) {
        self.progress.consumer = lease;
        self.progress.is_displaced = false;
    }

    /// Returns whether the owner of a lease may store its progress.
    pub(crate) fn accepts(&self, lease: i64) -> bool {
        lease == self.progress.consumer && !self.progress.is_displaced
    }

    /// Follows the changes of `prefix` after `revision`. `stored` is the position in the key.
    pub(crate) fn track(&mut self, prefix: &[u8], stored: Option<Position>, revision: i64) {
        let position = self.position(revision).or(stored);
        if position.is_some() && self.prefix().is_none_or(|known| known != prefix) {
            self.progress.position = position;
            // Copied, so that the prefix does not keep its log entry in memory.
            self.progress.prefix = Some(Bytes::copy_from_slice(prefix));
            self.progress.last_change = Some(Position::at(revision + 1));
        }
    }

    /// Notes `count` changes of the prefix in a new revision.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M257))]
    pub(super) fn add_changes(&mut self, revision: i64, count: u64) {
        if self.is_idle() {
            self.progress.position = self.progress.position.max(Some(Position::at(revision)));
        }
        self.progress.last_change = Some(Position { revision, passed: count });
    }

    /// Moves the position forward, in a store at `revision`.
    pub(crate) fn advance(&mut self, position: Position, revision: i64) {
        self.progress.position = self.position(revision).max(Some(position));
    }

    pub(crate) fn seek(&mut self, revision: i64) {
        self.progress.position = Some(Position::at(revision));
        self.progress.is_displaced = self.progress.consumer != 0;
        self.progress.released = 0;
    }

    /// Returns to the position in the key, because that was put or deleted.
    pub(super) fn reset(&mut self) {
        let consumer = self.progress.consumer;
        self.progress =
            HoldProgress { consumer, is_displaced: consumer != 0, ..HoldProgress::default() };
    }
}

/// Reads the state of the delivery that has this key.
pub(crate) fn delivery_state(
    source: &ViewSource,
    head: &Head,
    key: &[u8],
) -> Result<Option<DeliveryState>, StoreError> {
    let Some(header) = source.live_header(key)? else { return Ok(None) };
    let stored = stored_position(source, key)?;
    let hold = Hold::read(&*source.view, key)?.unwrap_or_default();
    let HoldProgress { last_change, consumer, is_displaced, .. } = hold.progress;
    Ok(Some(DeliveryState {
        position: hold.position(head.revision).or(stored),
        last_change,
        stored_at: header.revision.main,
        consumer: if source.has_lease(consumer)? { consumer } else { 0 },
        is_displaced,
        prefix: hold.progress.prefix,
    }))
}
