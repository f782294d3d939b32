//! The writer's in-memory set of leases.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::{Caller, Constraint};
use quorate_storage::{StorageError, WriteBatch};
use quorate_types::{LogIndex, SplitMix64};

use crate::lease::owner::LeaseOwner;
use crate::lease::record::{Lease, decode_owned_lease, lease_key};
use crate::{LEASES, StoreError};

/// All leases, and those changed since the last write.
#[derive(Debug, Default)]
pub(crate) struct LeaseSet {
    leases: BTreeMap<i64, Lease>,
    owners: BTreeMap<i64, LeaseOwner>,
    touched: BTreeSet<i64>,
}

impl LeaseSet {
    /// Loads the leases from a scan of the table `leases`.
    pub(crate) fn load(
        rows: impl Iterator<Item = Result<(Bytes, Bytes), StorageError>>,
    ) -> Result<Self, StoreError> {
        let mut loaded = Self::default();
        for row in rows {
            let (key, record) = row?;
            let (id, lease, owner) = decode_owned_lease(&key, &record)?;
            loaded.owners.extend(owner.map(|owner| (id, owner)));
            loaded.leases.insert(id, lease);
        }
        Ok(loaded)
    }

    pub(crate) fn get(&self, id: i64) -> Option<Lease> {
        self.leases.get(&id).copied()
    }

    pub(crate) fn owner(&self, id: i64) -> Option<&LeaseOwner> {
        self.owners.get(&id)
    }

    /// Records the owner of a lease that was just created.
    pub(crate) fn set_owner(&mut self, id: i64, owner: LeaseOwner) {
        self.owners.insert(id, owner);
    }

    /// Takes its leases from a user that is deleted, so that no new one of that name gets them.
    pub(crate) fn disown(&mut self, user: &str) {
        let user = Constraint::User(user.to_owned());
        for (id, owner) in self.owners.iter_mut().filter(|(_, owner)| owner.has(&user)) {
            *owner = LeaseOwner::of(Caller::application());
            self.touched.insert(*id);
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.leases.len()
    }

    pub(crate) fn contains(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    /// Returns all leases, sorted by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (i64, Lease)> + '_ {
        self.leases.iter().map(|(&id, &lease)| (id, lease))
    }

    /// Creates or updates a lease.
    pub(crate) fn set(&mut self, id: i64, lease: Lease) {
        let before = self.leases.insert(id, lease).map(|before| before.renewed_at);
        let renewed = lease.renewed_at;
        assert!(before <= Some(renewed), "lease {id} renewed at {renewed} after {before:?}");
        self.touched.insert(id);
    }

    pub(crate) fn remove(&mut self, id: i64) {
        self.owners.remove(&id);
        let removed = self.leases.remove(&id);
        assert!(removed.is_some(), "lease {id} ended twice");
        self.touched.insert(id);
    }

    /// Returns a positive id that no lease has, derived from the request's position in the log.
    /// Consecutive requests get unrelated ids, so that an id is hardly ever reused.
    pub(crate) fn free_id(&self, index: LogIndex, sequence: u64) -> i64 {
        let seed = SplitMix64::new(index.get()).draw() ^ sequence;
        let mut id = (SplitMix64::new(seed).draw() >> 1) as i64;
        while id == 0 || self.contains(id) {
            id = id.checked_add(1).unwrap_or(1);
        }
        id
    }

    /// Appends the leases changed since the last call to `batch`, and returns their current state;
    /// `None` for removed ones.
    pub(crate) fn write_touched(&mut self, batch: &mut WriteBatch) -> Vec<(i64, Option<Lease>)> {
        let mut changes = Vec::with_capacity(self.touched.len());
        while let Some(id) = self.touched.pop_first() {
            let lease = self.get(id);
            let key = lease_key(id);
            match lease {
                Some(lease) => batch.put(LEASES, key, lease.encode_with(self.owner(id))),
                None => batch.delete(LEASES, key),
            }
            changes.push((id, lease));
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(renewed_at: u64) -> Lease {
        Lease { granted_ttl: 9, renewed_at: LogIndex::new(renewed_at), remaining_ttl: None }
    }

    #[test]
    fn chosen_ids_are_free_and_positive() {
        let mut leases = LeaseSet::default();
        for _ in 0..3 {
            for sequence in 0..100 {
                let id = leases.free_id(LogIndex::new(7), sequence);
                assert!(id > 0 && !leases.contains(id), "{id}");
                leases.set(id, lease(7));
            }
        }
        assert_eq!(leases.iter().count(), 300);
        // Recorded from the first run: all versions must choose the same ids.
        let none = LeaseSet::default();
        assert_eq!(none.free_id(LogIndex::new(1), 1), 8_430_369_225_095_084_303);
    }

    #[test]
    fn each_changed_lease_is_written_once() {
        let mut leases = LeaseSet::default();
        leases.set(1, lease(1));
        leases.set(2, lease(2));
        leases.set(2, lease(3));
        leases.remove(1);
        let mut batch = WriteBatch::new();
        assert_eq!(leases.write_touched(&mut batch), [(1, None), (2, Some(lease(3)))]);
        let mut expected = WriteBatch::new();
        expected.delete(LEASES, lease_key(1));
        expected.put(LEASES, lease_key(2), lease(3).encode());
        assert_eq!(batch, expected);
        assert_eq!(leases.write_touched(&mut batch), []);
        let rows = [Ok((Bytes::copy_from_slice(&lease_key(2)), lease(3).encode()))];
        assert_eq!(LeaseSet::load(rows.into_iter()).unwrap().get(2), Some(lease(3)));
    }
}
