//! The keys as the rules of jobs see them while they run.

use bytes::Bytes;
use quorate_kv_api::jobs::labels::{JobLabel, LABEL};
use quorate_kv_api::{jobs, key_after};
use quorate_storage::KeyRange;

use crate::StoreError;
use crate::apply::changeset::Changeset;
use crate::keys::FollowUp;
use crate::keys::source::Source as _;

/// The stored keys, with the writes of the rules above them.
pub(super) struct JobDraft<'a, 'p> {
    stored: &'a Changeset<'p>,
    /// Deletes only stored keys.
    writes: FollowUp,
}

impl<'a, 'p> JobDraft<'a, 'p> {
    pub(super) fn new(stored: &'a Changeset<'p>) -> Self {
        Self { stored, writes: FollowUp::new() }
    }

    pub(super) fn into_writes(self) -> FollowUp {
        self.writes
    }

    pub(super) fn put(&mut self, key: Bytes, value: Bytes) {
        self.writes.insert(key, Some(value));
    }

    pub(super) fn delete(&mut self, key: Bytes) -> Result<(), StoreError> {
        if self.stored.is_live(&key)? {
            self.writes.insert(key, None);
        } else {
            self.writes.remove(&key);
        }
        Ok(())
    }

    /// Deletes the stored keys from a start up to an end.
    pub(super) fn delete_all(&mut self, range: (Bytes, Bytes)) -> Result<(), StoreError> {
        let keys = self.stored_keys(range)?;
        self.writes.extend(keys.into_iter().map(|key| (key, None)));
        Ok(())
    }

    /// Returns the keys from a start up to an end, without regard to the writes of the rules.
    pub(super) fn stored_keys(
        &self,
        (start, end): (Bytes, Bytes),
    ) -> Result<Vec<Bytes>, StoreError> {
        let mut keys = Vec::new();
        for row in self.stored.live_scan(&KeyRange::new(start, end))? {
            keys.push(row?.0);
        }
        Ok(keys)
    }

    /// Puts a key, or deletes the key if there is no value.
    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), StoreError> {
        let Some(value) = value else { return self.delete(key) };
        self.put(key, value);
        Ok(())
    }

    pub(super) fn has(&self, key: &[u8]) -> Result<bool, StoreError> {
        match self.writes.get(key) {
            Some(written) => Ok(written.is_some()),
            None => self.stored.is_live(key),
        }
    }

    pub(super) fn value(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.writes.get(key) {
            Some(written) => Ok(written.clone()),
            None => self.stored.live_value(key),
        }
    }

    pub(super) fn label(&self, folder: &[u8], id: &[u8]) -> Result<Option<JobLabel>, StoreError> {
        let value = self.value(&jobs::key(folder, LABEL, id))?;
        Ok(value.and_then(|value| JobLabel::from_value(&value)))
    }

    /// Returns the first key of a range.
    pub(super) fn first_key(&self, start: Bytes, end: Bytes) -> Result<Option<Bytes>, StoreError> {
        let mut stored = self.first_stored_key(start.clone(), end.clone())?;
        while let Some(deleted) = stored.take_if(|key| self.writes.get(key) == Some(&None)) {
            stored = self.first_stored_key(key_after(&deleted), end.clone())?;
        }
        let put = self.writes.range(start..end).find(|(_, value)| value.is_some());
        Ok(stored.into_iter().chain(put.map(|(key, _)| key.clone())).min())
    }

    fn first_stored_key(&self, start: Bytes, end: Bytes) -> Result<Option<Bytes>, StoreError> {
        let first = self.stored.live_scan(&KeyRange::new(start, end))?.next().transpose()?;
        Ok(first.map(|(key, _)| key))
    }
}
