//! Holds, which keep compactions behind the positions of consumers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::{HoldRequest, KvError, Limits, prefix_end};
use quorate_storage::{Direction, KeyRange, View, WriteBatch};

use crate::keys::record::decode_live;
use crate::keys::source::Source;
use crate::store::meta::Head;
use crate::{META, Reader, RequestError, StoreError};

/// The start of the keys of holds in the table `meta`.
pub(crate) const HOLD_PREFIX: &[u8] = b"hold/";

/// The largest number of revisions to hold, by the key that stores the position.
pub(crate) type HoldMap = BTreeMap<Bytes, u64>;

/// The writer's holds, and their changes since the last write.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    pub(crate) all: Arc<HoldMap>,
    touched: BTreeSet<Bytes>,
}

impl Holds {
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        let range = KeyRange::new(HOLD_PREFIX, prefix_end(HOLD_PREFIX));
        let mut all = HoldMap::new();
        for row in view.scan(META, &range, Direction::Forward) {
            let (key, record) = row?;
            all.insert(key.slice(HOLD_PREFIX.len()..), decode_hold(&key, &record)?);
        }
        Ok(Self { all: Arc::new(all), touched: BTreeSet::new() })
    }

    /// Refuses a further hold if there are too many whose keys exist.
    pub(crate) fn check_room(&self, source: &dyn Source, key: &Bytes) -> Result<(), RequestError> {
        let limit = Limits::HOLDS_MAX;
        let is_full = self.all.len() >= limit && !self.all.contains_key(key);
        if is_full && self.all.len() - self.released(source)?.len() >= limit {
            return Err(KvError::TooManyHolds { limit }.into());
        }
        Ok(())
    }

    pub(crate) fn set(
        &mut self,
        source: &dyn Source,
        hold: &HoldRequest,
    ) -> Result<(), StoreError> {
        if self.all.len() >= Limits::HOLDS_MAX {
            self.remove_released(source)?;
        }
        // Copied, so that the key does not keep its log entry in memory.
        let key = Bytes::copy_from_slice(&hold.key);
        Arc::make_mut(&mut self.all).insert(key.clone(), hold.revisions_max);
        self.touched.insert(key);
        Ok(())
    }

    /// Removes the holds whose keys were deleted.
    pub(crate) fn remove_released(&mut self, source: &dyn Source) -> Result<(), StoreError> {
        for key in self.released(source)? {
            Arc::make_mut(&mut self.all).remove(&key);
            self.touched.insert(key);
        }
        Ok(())
    }

    fn released(&self, source: &dyn Source) -> Result<Vec<Bytes>, StoreError> {
        let mut released = Vec::new();
        for key in self.all.keys() {
            if source.live_header(key)?.is_none() {
                released.push(key.clone());
            }
        }
        Ok(released)
    }

    /// Appends the changed records to `batch`; returns whether there are any.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) -> bool {
        let has_changed = !self.touched.is_empty();
        while let Some(key) = self.touched.pop_first() {
            let row = [HOLD_PREFIX, &key].concat();
            match self.all.get(&key) {
                Some(revisions_max) => batch.put(META, row, revisions_max.to_be_bytes()),
                None => batch.delete(META, row),
            }
        }
        has_changed
    }
}

/// Returns the highest revision that may be compacted, and the key of the hold that decides it.
/// A hold that a compaction has passed protects nothing any more, and is ignored.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M219))]
pub(crate) fn strictest(
    holds: &HoldMap,
    source: &dyn Source,
    head: &Head,
) -> Result<Option<(i64, Bytes)>, StoreError> {
    let mut allowed = Vec::new();
    for (key, revisions_max) in holds {
        let Some(record) = source.live(key)? else { continue };
        let Some(position) = position(&decode_live(key, &record)?.value(&record)) else { continue };
        // The revision before the position has the previous values of its changes.
        if position > head.compact_revision {
            let floor = head.revision.saturating_sub_unsigned(*revisions_max);
            allowed.push((floor.max(position - 1), key.clone()));
        }
    }
    Ok(allowed.into_iter().min())
}

impl Reader {
    /// Returns the highest revision that the holds of consumers allow to compact; `None` if there
    /// is no hold.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn held_revision(&self) -> Result<Option<i64>, StoreError> {
        let holds = self.shared.holds.lock().clone();
        if holds.is_empty() {
            return Ok(None);
        }
        let (source, head) = self.picture()?;
        Ok(strictest(&holds, &source, &head)?.map(|(revision, _)| revision))
    }
}

/// Returns the number with which a value starts.
fn position(value: &[u8]) -> Option<i64> {
    let digits = value.split(|byte| !byte.is_ascii_digit()).next()?;
    str::from_utf8(digits).ok()?.parse().ok()
}

pub(crate) fn decode_hold(key: &[u8], record: &[u8]) -> Result<u64, StoreError> {
    let revisions_max = record.try_into().map(u64::from_be_bytes);
    revisions_max.map_err(|_| StoreError::corrupt(META, key, "hold is not eight bytes long"))
}
