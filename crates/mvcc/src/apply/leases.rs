//! Commands about leases.

use bytes::Bytes;
use quorate_kv_api::room::SessionGrantRequest;
use quorate_kv_api::{
    KvError, LeaseCheckpointRequest, LeaseExpireRequest, LeaseGrantRequest, LeaseGrantResponse,
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    ResponseHeader, key_after,
};
use quorate_storage::{KeyRange, StorageError};
use quorate_types::{LogIndex, since};

use crate::apply::changeset::Changeset;
use crate::apply::execute::{Execute, Execution};
use crate::auth::leases::LeaseFacts;
use crate::lease::owner::LeaseOwner;
use crate::lease::{Lease, attached_key, attachments, user_key};
use crate::usage::turnover::{KEY_SIZE, RoomNeed};
use crate::{LEASE_KEYS, RequestError, StoreError};

impl Execute for LeaseGrantRequest {
    fn execute(
        &self,
        execution: &mut Execution<'_, '_>,
    ) -> Result<LeaseGrantResponse, RequestError> {
        let renewed_at = execution.index();
        let leases = &mut execution.changeset.leases;
        let id = match self.id {
            0 => leases.free_id(renewed_at, execution.id.sequence),
            lease if leases.contains(lease) => return Err(KvError::LeaseExists { lease }.into()),
            id => id,
        };
        assert_ne!(id, 0, "a lease has an id");
        assert!(!leases.contains(id), "the id {id} of a new lease is free");
        let ttl = self.ttl;
        leases.set(id, Lease { granted_ttl: ttl, renewed_at, remaining_ttl: None });
        if execution.follows(since::LEASE_OWNERS) {
            execution.changeset.leases.set_owner(id, LeaseOwner::of(&execution.caller));
        }
        let header = execution.header();
        Ok(LeaseGrantResponse { header, id, ttl, error: String::new() })
    }
}

/// A lease cannot be rolled back, so the reserve is asked first.
impl Execute for SessionGrantRequest {
    fn execute(
        &self,
        execution: &mut Execution<'_, '_>,
    ) -> Result<LeaseGrantResponse, RequestError> {
        let is_short = self.ttl <= SHORT_SESSION_TTL_MAX;
        let need = if is_short { RoomNeed::Claim } else { RoomNeed::Record };
        execution.draw_for_lease(need)?;
        self.as_lease().execute(execution)
    }
}

impl Execute for LeaseRevokeRequest {
    fn execute(
        &self,
        execution: &mut Execution<'_, '_>,
    ) -> Result<LeaseRevokeResponse, RequestError> {
        if !execution.changeset.leases.contains(self.id) {
            return Err(KvError::LeaseNotFound { lease: self.id }.into());
        }
        execution.end_lease(self.id)?;
        Ok(LeaseRevokeResponse { header: execution.header() })
    }
}

/// Renews a lease. As in etcd, a missing lease is not an error.
impl Execute for LeaseKeepAliveRequest {
    fn execute(
        &self,
        execution: &mut Execution<'_, '_>,
    ) -> Result<LeaseKeepAliveResponse, RequestError> {
        let id = self.id;
        let renewed_at = execution.index();
        let mut ttl = 0;
        if let Some(lease) = execution.changeset.leases.get(id) {
            ttl = lease.granted_ttl;
            execution.changeset.leases.set(id, Lease { renewed_at, remaining_ttl: None, ..lease });
        }
        Ok(LeaseKeepAliveResponse { header: execution.header(), id, ttl })
    }

    fn changes_content(&self) -> bool {
        false
    }
}

/// Deletes an expired lease, unless it was renewed after the leader found it expired.
impl Execute for LeaseExpireRequest {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M84))]
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        if self.of_node {
            let renewed_at = LogIndex::new(self.renewed_at);
            execution.v2.expire(&execution.changeset.shared.tables, self.id, renewed_at)?;
            return Ok(ResponseHeader::at(execution.revision()));
        }
        let found = execution.changeset.leases.get(self.id);
        let is_over = |lease: Lease| lease.renewed_at == LogIndex::new(self.renewed_at);
        if found.is_some_and(is_over) {
            execution.end_lease(self.id)?;
        }
        Ok(ResponseHeader::at(execution.revision()))
    }
}

/// Records remaining times to live, except for leases renewed since they were measured.
impl Execute for LeaseCheckpointRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        for checkpoint in &self.checkpoints {
            let id = checkpoint.id;
            let remaining_ttl = checkpoint.remaining_ttl;
            let found = match self.of_nodes {
                true => execution.v2.timers.get(id).map(|timer| timer.lease),
                false => execution.changeset.leases.get(id),
            };
            if let Some(lease) = found
                && lease.renewed_at == LogIndex::new(checkpoint.renewed_at)
                && lease.can_remain(remaining_ttl)
            {
                let lease = Lease { remaining_ttl: Some(remaining_ttl), ..lease };
                match self.of_nodes {
                    true => execution.v2.timers.note(id, lease),
                    false => execution.changeset.leases.set(id, lease),
                }
            }
        }
        Ok(ResponseHeader::at(execution.revision()))
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl LeaseFacts for Changeset<'_> {
    fn first_attachment(&self, rows: &KeyRange) -> Result<Option<Bytes>, StorageError> {
        Ok(self.lease_keys_scan(rows)?.next().transpose()?.map(|(key, _)| key))
    }

    fn owner(&self, id: i64) -> Result<Option<LeaseOwner>, StoreError> {
        Ok(self.leases.owner(id).cloned())
    }
}

impl Execution<'_, '_> {
    /// Removes a lease and deletes its keys in key order.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M85))]
    fn end_lease(&mut self, id: i64) -> Result<(), StoreError> {
        assert!(self.changeset.leases.contains(id), "lease {id} exists until it ends");
        assert_eq!(self.changes(), 0, "lease {id} ends in a revision of its own");
        let mut rows = attachments(id);
        loop {
            let mut keys = Vec::new();
            for row in self.changeset.lease_keys_scan(&rows)?.take(ENDED_MAX) {
                keys.push(user_key(&row?.0));
            }
            let is_last = keys.len() < ENDED_MAX;
            for key in &keys {
                self.delete_attached(id, key)?;
            }
            match keys.last() {
                Some(last) if !is_last => rows.start = attached_key(id, &key_after(last)),
                _ => break,
            }
        }
        self.changeset.leases.remove(id);
        self.growth -= KEY_SIZE as i64;
        Ok(())
    }

    /// Deletes a key that is attached to a lease.
    fn delete_attached(&mut self, id: i64, key: &Bytes) -> Result<(), StoreError> {
        match self.old(key, false)? {
            (Some(header), record) if header.attributes.lease == id => {
                self.delete(key, &header, &record)
            }
            _ => {
                let row = attached_key(id, key);
                Err(StoreError::corrupt(LEASE_KEYS, &row, "key is not attached to the lease"))
            }
        }
    }

    /// Returns the log index of the command.
    fn index(&self) -> LogIndex {
        self.head.applied.index
    }
}

/// The number of keys collected before they are deleted.
const ENDED_MAX: usize = 1000;

/// In seconds. A longer session holds the reserve for long after its process has died.
const SHORT_SESSION_TTL_MAX: i64 = 300;
