//! Times to live that can be renewed.

use std::collections::BTreeMap;

use quorate_kv_api::LeaseCheckpointRequest;

/// The times of all leases, or of all nodes of the v2 store, by their ids.
#[derive(Debug, Default)]
pub(super) struct TtlTable {
    /// The granted time to live, and the log entry that granted or renewed it last.
    now: BTreeMap<i64, (i64, u64)>,
    renewals: BTreeMap<(i64, u64), Renewal>,
}

/// The time that a lease got when it was granted or renewed, in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Renewal {
    /// The time to live.
    pub(crate) granted: i64,
    /// The lowest remaining time of a checkpoint since then.
    pub(crate) left: i64,
}

impl TtlTable {
    /// Sets the time of an id, granted by the log entry at `index`.
    pub(super) fn set(&mut self, id: i64, granted: i64, index: u64) {
        self.now.insert(id, (granted, index));
        self.renewals.insert((id, index), Renewal { granted, left: granted });
    }

    pub(super) fn remove(&mut self, id: i64) {
        self.now.remove(&id);
    }

    /// Returns the granted time of an id that exists.
    pub(super) fn granted(&self, id: i64) -> Option<i64> {
        self.now.get(&id).map(|(granted, _)| *granted)
    }

    /// Returns all ids with their granted times.
    pub(super) fn all(&self) -> impl Iterator<Item = (i64, i64)> {
        self.now.iter().map(|(id, (granted, _))| (*id, *granted))
    }

    /// Returns whether a log entry was the last to grant or renew an id.
    pub(super) fn is_of(&self, id: i64, renewed_at: u64) -> bool {
        self.now.get(&id).is_some_and(|(_, last)| *last == renewed_at)
    }

    /// Applies a checkpoint of the remaining times, written by a leader.
    pub(super) fn note(&mut self, request: &LeaseCheckpointRequest) {
        for checkpoint in &request.checkpoints {
            let id = checkpoint.id;
            let renewed_at = checkpoint.renewed_at;
            let is_present = self.is_of(id, renewed_at);
            if let Some(renewal) = self.renewals.get_mut(&(id, renewed_at))
                && is_present
                && (1..=renewal.granted).contains(&checkpoint.remaining_ttl)
            {
                renewal.left = renewal.left.min(checkpoint.remaining_ttl);
            }
        }
    }

    /// Returns the time that an id got from a log entry.
    pub(super) fn renewal(&self, id: i64, index: u64) -> Option<Renewal> {
        self.renewals.get(&(id, index)).copied()
    }

    /// Returns the last entry up to this one that granted or renewed an id, and the time that it
    /// gave.
    pub(super) fn last_renewal(&self, id: i64, index: u64) -> Option<(u64, Renewal)> {
        let renewals = self.renewals.range((id, 0)..=(id, index));
        renewals.last().map(|((_, index), renewal)| (*index, *renewal))
    }
}
