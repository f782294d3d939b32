//! Holds, which keep compactions behind the positions of consumers.

mod hold;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::delivery::{POSITION, Position, is_delivered};
use quorate_kv_api::{HoldRequest, KvError, Limits, prefix_end};
use quorate_storage::{Direction, KeyRange, View, WriteBatch};

pub(crate) use self::hold::{Hold, delivery_state};
use crate::keys::record::decode_live;
use crate::keys::source::Source;
use crate::tables::meta::Head;
use crate::{LimitedPrefixes, META, RequestError, StoreError};

/// The start of the keys of holds in the table `meta`.
pub(crate) const HOLD_PREFIX: &[u8] = b"hold/";

/// The holds, by the key of their delivery.
pub(crate) type HoldMap = BTreeMap<Bytes, Hold>;

/// The writer's holds, and their changes since the last write.
#[derive(Debug, Default)]
pub(crate) struct HoldSet {
    pub(crate) all: HoldMap,
    touched: BTreeSet<Bytes>,
    /// The prefixes that holds follow.
    prefixes: LimitedPrefixes,
    /// For each of them, the keys of its holds, with the changes of the running command.
    followers: Vec<Vec<(Bytes, u64)>>,
    /// The indexes of the followers that have such changes.
    changing: Vec<(usize, usize)>,
    /// The keys of holds that the running command has put or deleted.
    overwritten: Vec<Bytes>,
}

impl HoldSet {
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        let mut holds = Self { all: read_all(view)?, ..Self::default() };
        holds.index();
        Ok(holds)
    }

    fn index(&mut self) {
        assert!(self.changing.is_empty(), "places move only between commands");
        let mut followers: BTreeMap<Bytes, Vec<(Bytes, u64)>> = BTreeMap::new();
        for (key, hold) in &self.all {
            if let Some(prefix) = hold.prefix() {
                followers.entry(prefix.clone()).or_default().push((key.clone(), 0));
            }
        }
        self.prefixes = LimitedPrefixes::without_limits(followers.keys().cloned());
        self.followers = followers.into_values().collect();
    }

    /// Counts a put or a deletion of the running command.
    pub(crate) fn count(&mut self, key: &[u8]) {
        if self.all.is_empty() {
            return;
        }
        if key.ends_with(POSITION.as_bytes()) {
            self.overwritten.extend(self.all.get_key_value(key).map(|(key, _)| key.clone()));
        }
        for prefix in self.prefixes.covering(key) {
            for (index, (own, count)) in self.followers[prefix].iter_mut().enumerate() {
                if is_delivered(own.strip_suffix(POSITION.as_bytes()).unwrap_or(own), key) {
                    if *count == 0 {
                        self.changing.push((prefix, index));
                    }
                    *count += 1;
                }
            }
        }
    }

    /// Ends the running command. If it was applied, its changes have this revision.
    pub(crate) fn end_command(&mut self, is_applied: bool, revision: i64) {
        while let Some((prefix, index)) = self.changing.pop() {
            let (key, count) = &mut self.followers[prefix][index];
            let count = std::mem::take(count);
            if let Some(hold) = self.all.get_mut(key).filter(|_| is_applied) {
                hold.add_changes(revision, count);
                self.touched.insert(key.clone());
            }
        }
        while let Some(key) = self.overwritten.pop() {
            if is_applied {
                self.change(&key, Hold::reset);
            }
        }
    }

    /// Changes a hold, if it exists.
    pub(crate) fn change(&mut self, key: &[u8], change: impl FnOnce(&mut Hold)) {
        let Some(hold) = self.all.get_mut(key) else { return };
        let before = hold.clone();
        change(hold);
        if *hold != before {
            self.touched.insert(Bytes::copy_from_slice(key));
        }
        if hold.prefix() != before.prefix() {
            self.index();
        }
    }

    /// Refuses a further hold if there are too many whose keys exist.
    pub(crate) fn check_room(&self, source: &dyn Source, key: &Bytes) -> Result<(), RequestError> {
        let limit = Limits::HOLDS_MAX;
        let is_full = self.all.len() >= limit && !self.all.contains_key(key);
        if is_full && self.keys_where(source, true)?.len() >= limit {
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
        self.all.entry(key.clone()).or_default().revisions_max = hold.revisions_max;
        self.touched.insert(key);
        Ok(())
    }

    /// Removes the holds whose keys were deleted. They follow no prefix any more.
    pub(crate) fn remove_released(&mut self, source: &dyn Source) -> Result<(), StoreError> {
        for key in self.keys_where(source, false)? {
            self.all.remove(&key);
            self.touched.insert(key);
        }
        Ok(())
    }

    /// Returns the keys of holds that exist in the store, or those that do not.
    pub(crate) fn keys_where(
        &self,
        source: &dyn Source,
        exists: bool,
    ) -> Result<Vec<Bytes>, StoreError> {
        let mut keys = Vec::new();
        for key in self.all.keys() {
            if source.live_header(key)?.is_some() == exists {
                keys.push(key.clone());
            }
        }
        Ok(keys)
    }

    /// Lets compactions pass all holds up to a revision.
    pub(crate) fn release(
        &mut self,
        source: &dyn Source,
        head: &Head,
        revision: i64,
    ) -> Result<(), StoreError> {
        for (key, hold) in &mut self.all {
            if needed(key, hold, source, head)?.is_some_and(|needed| needed <= revision) {
                hold.release(revision);
                self.touched.insert(key.clone());
            }
        }
        Ok(())
    }

    /// Appends the changed records to `batch`.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) {
        while let Some(key) = self.touched.pop_first() {
            let row = [HOLD_PREFIX, &key].concat();
            match self.all.get(&key) {
                Some(hold) => batch.put(META, row, hold.encode()),
                None => batch.delete(META, row),
            }
        }
    }
}

/// Returns the highest revision that may be compacted, and the key of the hold that decides it.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M219))]
pub(crate) fn strictest(
    holds: &HoldMap,
    source: &dyn Source,
    head: &Head,
) -> Result<Option<(i64, Bytes)>, StoreError> {
    let mut allowed = Vec::new();
    for (key, hold) in holds {
        if let Some(position) = needed(key, hold, source, head)? {
            let floor = head.gaps.count_back(head.revision, hold.revisions_max);
            // The revision before the position has the previous values of its changes.
            allowed.push((floor.max(position - 1).max(hold.released()), key.clone()));
        }
    }
    Ok(allowed.into_iter().min())
}

/// Returns the first revision that the consumer of a hold needs. A hold without a key, or one that
/// a compaction has passed, protects nothing.
fn needed(
    key: &[u8],
    hold: &Hold,
    source: &dyn Source,
    head: &Head,
) -> Result<Option<i64>, StoreError> {
    let Some(value) = stored_value(source, key)? else { return Ok(None) };
    let position = hold.position(head.revision).map(|position| position.revision);
    Ok(position.or_else(|| first_number(&value)).filter(|it| *it > head.compact_revision))
}

pub(crate) fn read_all(view: &dyn View) -> Result<HoldMap, StoreError> {
    let range = KeyRange::new(HOLD_PREFIX, prefix_end(HOLD_PREFIX));
    let mut all = HoldMap::new();
    for row in view.scan(META, &range, Direction::Forward) {
        let (key, record) = row?;
        all.insert(key.slice(HOLD_PREFIX.len()..), Hold::decode(&key, &record)?);
    }
    Ok(all)
}

/// Returns the position in the value of a key. One that is ahead of the key's own revision was
/// copied from another store, and must not skip the changes of this one.
pub(crate) fn stored_position(
    source: &dyn Source,
    key: &[u8],
) -> Result<Option<Position>, StoreError> {
    let Some(record) = source.live(key)? else { return Ok(None) };
    let header = decode_live(key, &record)?;
    let next = Position::at(header.revision.main + 1);
    Ok(Position::parse(&header.value(&record)).map(|position| position.min(next)))
}

/// Returns the current value of a key.
fn stored_value(source: &dyn Source, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
    let Some(record) = source.live(key)? else { return Ok(None) };
    Ok(Some(decode_live(key, &record)?.value(&record)))
}

/// Returns the number with which a value starts.
fn first_number(value: &[u8]) -> Option<i64> {
    let digits = value.split(|byte| !byte.is_ascii_digit()).next()?;
    str::from_utf8(digits).ok()?.parse().ok()
}
