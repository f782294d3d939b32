//! The head of the v2 store.

use bytes::Bytes;
use prost::Message;
use quorate_types::ByteSize;

use crate::{META, StoreError};

/// The key of the [`V2Head`] in the table `meta`.
pub(crate) const V2_KEY: &[u8] = b"tree";

/// The position of the v2 store. The record does not exist until the v2 store is used.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct V2Head {
    /// The index: the number of changes.
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    /// The first index in the event history; the next index if the history is empty.
    #[prost(uint64, tag = "2")]
    pub(crate) oldest: u64,
    /// The size of the event history in bytes.
    #[prost(uint64, tag = "3")]
    pub(crate) history_size: u64,
    /// A checksum over all events ever recorded. It is equal on members that made the same changes.
    #[prost(fixed32, tag = "4")]
    pub(crate) digest: u32,
}

/// The limits of the event history kept for watchers. If either limit is exceeded, the oldest
/// events are discarded. All members of a cluster should have the same limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct V2History {
    /// The largest number of events. Default 100,000; etcd keeps 1,000. 0 counts as 1.
    pub events_max: u64,
    /// The largest size of all events. Each one contains the node before and after the change.
    /// Default 128 MiB.
    pub size_max: ByteSize,
}

impl Default for V2History {
    fn default() -> Self {
        Self { events_max: 100_000, size_max: ByteSize::mib(128) }
    }
}

impl V2Head {
    /// The head of an unused v2 store.
    pub(crate) const FRESH: Self = Self { index: 0, oldest: 1, history_size: 0, digest: 0 };

    /// Decodes the record in the table `meta`.
    pub(crate) fn load(record: Option<Bytes>) -> Result<Self, StoreError> {
        let Some(record) = record else { return Ok(Self::FRESH) };
        let corrupt = |detail| StoreError::corrupt(META, V2_KEY, detail);
        let head =
            Self::decode(record).map_err(|_| corrupt("record is not a head of the v2 store"))?;
        let is_possible =
            (1..INDEX_MAX).contains(&head.index) && (1..=head.index + 1).contains(&head.oldest);
        if is_possible { Ok(head) } else { Err(corrupt("indexes are out of range")) }
    }

    /// Returns the head with a later index and no history, so that watchers never see the index
    /// decrease.
    pub(crate) fn bumped(self, by: u64) -> Self {
        if by == 0 || self == Self::FRESH { self } else { self.skipping(by) }
    }

    /// Does the same for a store without any write, too.
    pub(crate) fn skipping(self, by: u64) -> Self {
        let index = self.index.saturating_add(by).min(INDEX_MAX - 1);
        Self { index, oldest: index + 1, history_size: 0, ..self }
    }

    /// Returns the number of events in the history.
    pub(crate) fn events_count(&self) -> u64 {
        self.index + 1 - self.oldest
    }
}

/// Higher than any v2 store gets, with room for further increases of a signed number.
const INDEX_MAX: u64 = 1 << 62;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden() {
        let head = V2Head { index: 300, oldest: 7, history_size: 5, digest: 0x0102 };
        let record = Bytes::from(head.encode_to_vec());
        assert_eq!(record, &b"\x08\xac\x02\x10\x07\x18\x05\x25\x02\x01\0\0"[..]);
        assert_eq!(V2Head::load(Some(record)).unwrap(), head);
        assert_eq!(V2Head::load(None).unwrap(), V2Head::FRESH);
        for bad in [V2Head { oldest: 302, ..head }, V2Head { oldest: 0, ..head }] {
            assert!(V2Head::load(Some(bad.encode_to_vec().into())).is_err());
        }
        assert!(V2Head::load(Some(Bytes::from_static(b"?"))).is_err());
    }

    #[test]
    fn increasing_the_index_clears_the_history() {
        let head = V2Head { index: 300, oldest: 7, history_size: 5, digest: 9 };
        assert_eq!((head.events_count(), head.bumped(0)), (294, head));
        let bumped = head.bumped(1_000);
        assert_eq!((bumped.index, bumped.events_count(), bumped.history_size), (1_300, 0, 0));
        assert_eq!(V2Head::FRESH.bumped(1_000), V2Head::FRESH);
    }
}
