//! Leases in the model: which exist, which log entry granted or renewed them, and what their end
//! deletes.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::{
    Caller, KeyValue, KvError, LeaseCheckpointRequest, LeaseExpireRequest, LeaseGrantRequest,
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseRevokeResponse, PutRequest, ResponseHeader,
};
use quorate_types::{CommandId, since};

use super::standing::{Moment, Moments, ValueHistory};
use super::times::{Renewal, TtlTable};
use super::{Model, header};
use crate::rng::split_mix;

/// All leases, present and past.
#[derive(Debug)]
pub(super) struct ModelLeases {
    times: TtlTable,
    /// The ids with their granted times to live.
    standing: ValueHistory<Vec<(i64, i64)>>,
    /// Leases that have expired.
    expired: Vec<i64>,
    /// The callers that were granted the present leases, from version 9 on, and all earlier values.
    owners: BTreeMap<i64, Caller>,
    owner_history: ValueHistory<BTreeMap<i64, Caller>>,
}

impl ModelLeases {
    pub(super) fn new() -> Self {
        let standing = ValueHistory::new(Vec::new());
        let owners = BTreeMap::new();
        let owner_history = ValueHistory::new(BTreeMap::new());
        Self { times: TtlTable::default(), standing, expired: Vec::new(), owners, owner_history }
    }

    /// Records the leases that exist after a command.
    pub(super) fn note(&mut self, since: Moment) {
        let last = self.standing.last();
        if !self.times.all().eq(last.iter().copied()) {
            let present = self.times.all().collect();
            self.standing.set(since, present);
        }
        if self.owners != *self.owner_history.last() {
            self.owner_history.set(since, self.owners.clone());
        }
    }

    /// Gives the leases of some owners to the application.
    pub(super) fn disown(&mut self, is_meant: impl Fn(&Caller) -> bool) {
        for owner in self.owners.values_mut().filter(|owner| is_meant(owner)) {
            *owner = Caller::application().clone();
        }
    }

    pub(super) fn owners_at(&self, at: Moment) -> &BTreeMap<i64, Caller> {
        let mut owners = self.owner_history.during(Moments { first: at, last: at });
        owners.next().expect("each moment has a value").1
    }

    /// Returns the id for a grant that requests none. All versions must choose the same one: a mix
    /// of the log index of the request and the number of its command, or the next free one.
    fn free_id(&self, command: CommandId, index: u64) -> i64 {
        let mixed = split_mix(split_mix(index) ^ command.sequence) >> 1;
        let mut id = mixed as i64;
        while id == 0 || self.times.granted(id).is_some() {
            id = if id == i64::MAX { 1 } else { id + 1 };
        }
        id
    }
}

impl Model {
    /// Returns whether a version has no lease, or one that exists at a moment.
    pub(super) fn can_exist(&self, kv: &KeyValue, at: Moment) -> bool {
        let mut standing = self.leases.standing.during(Moments { first: at, last: at });
        kv.lease == 0 || standing.any(|(_, all)| all.iter().any(|(id, _)| *id == kv.lease))
    }

    pub(super) fn lease_grant(
        &mut self,
        caller: &Caller,
        request: &LeaseGrantRequest,
        command: CommandId,
    ) -> Result<LeaseGrantResponse, KvError> {
        let id = match request.id {
            0 => self.leases.free_id(command, self.index),
            lease if self.has_lease(lease) => {
                return Err(KvError::LeaseExists { lease });
            }
            id => id,
        };
        self.leases.times.set(id, request.ttl, self.index);
        if self.cluster().version >= since::LEASE_OWNERS {
            self.leases.owners.insert(id, caller.clone());
        }
        let header = header(self.revision);
        Ok(LeaseGrantResponse { header, id, ttl: request.ttl, error: String::new() })
    }

    pub(super) fn lease_count(&self) -> usize {
        self.leases.times.all().count()
    }

    pub(super) fn lease_revoke(&mut self, lease: i64) -> Result<LeaseRevokeResponse, KvError> {
        if !self.has_lease(lease) {
            return Err(KvError::LeaseNotFound { lease });
        }
        self.end_lease(lease);
        Ok(LeaseRevokeResponse { header: header(self.present()) })
    }

    pub(super) fn lease_keep_alive(&mut self, id: i64) -> LeaseKeepAliveResponse {
        let granted = self.leases.times.granted(id);
        if let Some(granted) = granted {
            self.leases.times.set(id, granted, self.index);
        }
        LeaseKeepAliveResponse { header: header(self.revision), id, ttl: granted.unwrap_or(0) }
    }

    /// Expires a lease, unless it was renewed since.
    pub(super) fn lease_expire(&mut self, request: &LeaseExpireRequest) -> ResponseHeader {
        if request.of_node {
            self.v2_expire(request);
        } else if self.leases.times.is_of(request.id, request.renewed_at) {
            self.end_lease(request.id);
            self.leases.expired.push(request.id);
        }
        ResponseHeader::at(self.present())
    }

    pub(super) fn lease_checkpoint(&mut self, request: &LeaseCheckpointRequest) -> ResponseHeader {
        match request.of_nodes {
            true => self.v2.times.note(request),
            false => self.leases.times.note(request),
        }
        ResponseHeader::at(self.revision)
    }

    /// Ends a lease and deletes all its keys, at one revision.
    fn end_lease(&mut self, id: i64) {
        self.leases.times.remove(id);
        self.leases.owners.remove(&id);
        for key in self.attached(id, self.revision) {
            self.record(&key, None);
        }
    }

    pub(super) fn has_lease(&self, lease: i64) -> bool {
        self.leases.times.granted(lease).is_some()
    }

    /// Rejects a put with a lease that does not exist.
    pub(super) fn check_lease(&self, put: &PutRequest) -> Result<(), KvError> {
        match put.lease {
            0 => Ok(()),
            lease if self.has_lease(lease) => Ok(()),
            lease => Err(KvError::LeaseNotFound { lease }),
        }
    }

    // Queries.

    /// Returns the keys attached to a lease while the store was at revision `head`.
    pub(crate) fn attached(&self, lease: i64, head: i64) -> Vec<Bytes> {
        let all = self.versions.all(head).filter(|kv: &&KeyValue| kv.lease == lease);
        all.map(|kv| kv.key.clone()).collect()
    }

    /// Returns all leases, with their granted times, that existed at these moments.
    pub(crate) fn leases_during(
        &self,
        moments: Moments,
    ) -> impl Iterator<Item = (Moment, &Vec<(i64, i64)>)> {
        self.leases.standing.during(moments)
    }

    /// Returns the ids of the present leases.
    pub(crate) fn lease_ids(&self) -> impl Iterator<Item = i64> {
        self.leases.times.all().map(|(id, _)| id)
    }

    /// Returns the granted times of the present leases, and of the nodes of the v2 store that
    /// expire.
    pub(crate) fn lease_times(&self) -> impl Iterator<Item = i64> {
        self.leases.times.all().chain(self.v2.times.all()).map(|(_, granted)| granted)
    }

    /// Returns the time that a lease, or a node of the v2 store, got from a log entry.
    pub(crate) fn renewal(&self, id: i64, of_node: bool, index: u64) -> Option<Renewal> {
        let times = if of_node { &self.v2.times } else { &self.leases.times };
        times.renewal(id, index)
    }

    /// Returns the last entry up to this one that granted or renewed a lease, and the time that it
    /// gave.
    pub(crate) fn last_renewal(&self, lease: i64, index: u64) -> Option<(u64, Renewal)> {
        self.leases.times.last_renewal(lease, index)
    }

    /// Returns the leases that have expired, in the order of the log.
    pub(crate) fn expired(&self) -> &[i64] {
        &self.leases.expired
    }
}
