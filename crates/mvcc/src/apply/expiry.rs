//! Keys with a time to live.

use bytes::Bytes;
use quorate_kv_api::expiry::{RenewRequest, TickRequest};
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::jobs::StateMark;
use quorate_kv_api::{KeyValue, PutRequest, ResponseHeader, TxnResponse, bookkeeping, jobs};

use crate::apply::execute::{Execute, Execution};
use crate::expiry::KeyTimer;
use crate::keys::record::{KeyTtl, LiveHeader};
use crate::keys::source::Source as _;
use crate::keys::versions::superseded;
use crate::{RequestError, StoreError};

impl Execute for TickRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        let engine = &**execution.changeset.shared.engine();
        for (key, timer) in
            execution.cluster.expiry.tick(engine, self, execution.id.origin.get())?
        {
            execution.expire(&key, timer, self.grace_ms)?;
        }
        execution.settle_jobs()?;
        // No limit of a prefix may stop the clock.
        execution.end_command(true);
        Ok(execution.header())
    }
}

impl Execute for RenewRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<TxnResponse, RequestError> {
        let mut response = TxnResponse { header: execution.header(), ..TxnResponse::default() };
        let current = execution.changeset.live_header(&self.key)?;
        if let Some(current) = current
            && current.attributes.create_revision == self.token
            && let Some(ttl) = execution.end_timer(&self.key, &current)?
        {
            let ttl = KeyTtl { ttl_ms: self.ttl_ms, ..ttl };
            execution.cluster.expiry.create(&self.key, current.revision.main, ttl);
            response.succeeded = true;
        }
        Ok(response)
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execution<'_, '_> {
    /// Returns the timer of the current version of a key.
    pub(super) fn timer(
        &self,
        key: &[u8],
        current: &LiveHeader,
    ) -> Result<Option<KeyTimer>, StoreError> {
        let version = current.revision;
        if self.untimed.get() == Some(version) {
            return Ok(None);
        }
        let timer =
            self.cluster.expiry.get(&**self.changeset.shared.engine(), key, version.main)?;
        if timer.is_none() && version.main <= self.head.revision {
            self.untimed.set(Some(version));
        }
        Ok(timer)
    }

    /// Removes that timer, and returns its time to live.
    pub(super) fn end_timer(
        &mut self,
        key: &[u8],
        current: &LiveHeader,
    ) -> Result<Option<KeyTtl>, StoreError> {
        let Some(timer) = self.timer(key, current)? else { return Ok(None) };
        self.cluster.expiry.remove(key, timer);
        Ok(Some(timer.ttl()))
    }

    /// Puts a key, and gives it a new timer if it has a time to live.
    pub(super) fn put_expiring(
        &mut self,
        put: &PutRequest,
        ttl: Option<KeyTtl>,
    ) -> Result<(), RequestError> {
        let revision = self.put(put)?.header.revision;
        if let Some(ttl) = ttl {
            self.cluster.expiry.create(&put.key, revision, ttl);
        }
        Ok(())
    }

    /// Returns the time to live that a superseded version had.
    pub(super) fn former_ttl(&self, old: &KeyValue) -> Result<Option<KeyTtl>, StoreError> {
        if self.cluster.expiry.clock().serial_last == 0 {
            return Ok(None);
        }
        Ok(superseded(&*self.changeset, old)?.and_then(|version| version.ttl))
    }

    fn expire(&mut self, key: &Bytes, timer: KeyTimer, grace_ms: u64) -> Result<(), RequestError> {
        let has_downtime = self.cluster.expiry.downtime_of(key, &timer) > 0;
        let may_stay = has_downtime || (grace_ms > 0 && !timer.is_spared);
        let (current, record) = self.old(key, timer.is_job || may_stay)?;
        let Some(current) = current.filter(|current| current.revision.main == timer.revision)
        else {
            self.cluster.expiry.remove(key, timer);
            return Ok(());
        };
        if may_stay && is_job_or_tick_claim(key, &current.value(&record), timer.is_job) {
            match has_downtime {
                true => self.cluster.expiry.skip_downtime(key, timer),
                false => self.cluster.expiry.spare(key, timer, grace_ms),
            }
            return Ok(());
        }
        self.cluster.expiry.remove(key, timer);
        self.delete_without_timer(key, &current, &record, Some(timer.ttl()))?;
        if let Some((folder, id)) = jobs::split(key, jobs::LATER).filter(|_| timer.is_postponed) {
            return self.set(jobs::postponed_key(folder, id), Some(current.value(&record)));
        }
        if timer.is_job { self.follow_expiry(key, current.value(&record)) } else { Ok(()) }
    }

    /// Removes a dead job whose state has expired, and makes any other one due.
    fn follow_expiry(&mut self, key: &Bytes, state: Bytes) -> Result<(), RequestError> {
        if let Some((folder, id)) = jobs::split(key, jobs::DEAD).filter(|_| self.has_labels()) {
            return self.set(jobs::key(folder, jobs::PAYLOAD, id), None);
        }
        let Some((folder, id)) = split_state_key(key) else { return Ok(()) };
        let is_marked = self.has_job_steps() && jobs::split(key, jobs::TAKEN).is_some();
        let state =
            if is_marked { StateMark::of(&state).after_expiry().put_on(&state) } else { state };
        let ready = jobs::key(folder, jobs::READY, id);
        let label = self.label(folder, id)?;
        let has_job_group = self.jobs.note_due(folder, id, label, state.clone());
        if has_job_group || self.changeset.is_live(&ready)? {
            return Ok(());
        }
        self.set(ready, Some(state))
    }
}

/// Returns whether a key with a timer is the claim of a job or of a tick.
fn is_job_or_tick_claim(key: &[u8], value: &[u8], is_job: bool) -> bool {
    match is_job {
        true => jobs::split(key, jobs::TAKEN).is_some(),
        false => key.ends_with(b"/claim") && value == bookkeeping::marked(""),
    }
}

/// Returns the folder and the id in the key of a taken or waiting job. The names of both states are
/// as long as that of a ready job.
fn split_state_key(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let (folder, rest) = key.split_at(key.len().checked_sub(jobs::READY.len() + SEQUENCE_SIZE)?);
    Some((folder, &rest[jobs::READY.len()..]))
}
