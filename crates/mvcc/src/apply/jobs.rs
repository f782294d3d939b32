//! The steps of jobs. A claim finds its job here, so that workers never collide.

use bytes::Bytes;
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::jobs::{
    self, DEAD, EXAMINED_MAX, JobRequest, JobStep, LATER, PAYLOAD, READY, TAKEN, decode_state,
    encode_state,
};
use quorate_kv_api::{
    KeyValue, KvError, OpResponse, PutRequest, RangeResponse, TxnResponse, key_after,
};
use quorate_storage::KeyRange;

use crate::apply::execute::{Execute, Execution};
use crate::keys::record::{KeyTtl, decode_live};
use crate::keys::source::Source as _;
use crate::{RequestError, StoreError};

impl Execute for JobRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<TxnResponse, RequestError> {
        let mut response = TxnResponse::default();
        if let Some(JobStep::Claim(ttl_ms)) = self.step {
            let mut found = RangeResponse::default();
            response.succeeded = execution.claim_job(self, ttl_ms, &mut found)?;
            response.responses.push(OpResponse::Range(found).into());
        } else {
            response.succeeded = execution.step_job(self)?;
        }
        response.header = execution.header();
        Ok(response)
    }
}

impl Execution<'_, '_> {
    /// Takes the first ready job that has an attempt left; returns whether there was one.
    fn claim_job(
        &mut self,
        request: &JobRequest,
        ttl_ms: u64,
        found: &mut RangeResponse,
    ) -> Result<bool, RequestError> {
        let ranges = ranges_to_claim_from(request);
        for _ in 0..EXAMINED_MAX {
            let first =
                ranges.iter().find_map(|range| self.changeset.first_live(range).transpose());
            let Some((key, record)) = first.transpose()? else {
                return Ok(false);
            };
            let header = decode_live(&key, &record)?;
            self.delete(&key, &header, &record)?;
            let id = &key[request.folder.len() + READY.len()..];
            let id = if self.has_labels() { without_job_turn(id) } else { id };
            let key_of = |kind| jobs::key(&request.folder, kind, id);
            let payload = key_of(PAYLOAD);
            // Deleting its payload cancels a job.
            if id.len() != SEQUENCE_SIZE || self.changeset.live_header(&payload)?.is_none() {
                continue;
            }
            let (attempts, reason) = self.job_state(&header.value(&record));
            if attempts >= request.attempts_max {
                let dead = PutRequest::new(key_of(DEAD), encode_state(attempts, ""));
                self.put_expiring(&dead, dead_ttl(request))?;
                found.count += i64::from(self.has_labels());
                continue;
            }
            let taken = PutRequest::new(key_of(TAKEN), encode_state(attempts + 1, &reason));
            self.put_expiring(&taken, Some(KeyTtl { ttl_ms, is_job: true }))?;
            if self.room.is_wanted() {
                found.kvs.extend(self.current(taken.key)?);
                found.kvs.extend(self.current(payload)?);
            }
            return Ok(true);
        }
        found.more = true;
        Ok(false)
    }

    /// Takes a step of a claimed job; returns whether the claim was still valid.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M434))]
    fn step_job(&mut self, request: &JobRequest) -> Result<bool, RequestError> {
        let key_of = |kind| jobs::key(&request.folder, kind, &request.id);
        let taken = key_of(TAKEN);
        let (header, record) = self.old(&taken, true)?;
        let Some(header) =
            header.filter(|header| header.attributes.create_revision == request.token)
        else {
            return Ok(false);
        };
        let (attempts, reason) = self.job_state(&header.value(&record));
        let ttl = |ttl_ms: &u64| KeyTtl { ttl_ms: *ttl_ms, is_job: true };
        let (kind, state, ttl) = match &request.step {
            Some(JobStep::Extend(ttl_ms)) => {
                self.end_timer(&taken, &header)?;
                self.untimed.set(None);
                self.cluster.expiry.create(&taken, header.revision.main, ttl(ttl_ms));
                return Ok(true);
            }
            Some(JobStep::Release(())) => {
                (READY, encode_state(attempts.saturating_sub(1), &reason), None)
            }
            Some(JobStep::Retry(ttl_ms)) => {
                let label = self.label(&request.folder, &request.id)?;
                self.jobs.note_failure(&request.folder, &request.id, label);
                (LATER, encode_state(attempts, &request.reason), Some(ttl(ttl_ms)))
            }
            Some(JobStep::Postpone(ttl_ms)) => {
                let reason = if request.reason.is_empty() { &reason } else { &request.reason };
                (LATER, encode_state(attempts.saturating_sub(1), reason), Some(ttl(ttl_ms)))
            }
            Some(JobStep::Bury(reason)) => {
                (DEAD, encode_state(attempts, reason), dead_ttl(request))
            }
            Some(JobStep::Claim(_)) | None => return Err(KvError::MalformedCommand.into()),
        };
        self.delete(&taken, &header, &record)?;
        let revision = self.put(&PutRequest::new(key_of(kind), state))?.header.revision;
        if let Some(ttl) = ttl {
            let mut timer = self.cluster.expiry.next_timer(revision, ttl);
            timer.is_postponed =
                matches!(request.step, Some(JobStep::Postpone(_))) && self.has_labels();
            self.cluster.expiry.insert(&key_of(kind), timer);
        }
        Ok(true)
    }

    /// Returns the attempts of a state, and the error that the next state keeps.
    fn job_state(&self, value: &[u8]) -> (u32, String) {
        let (attempts, reason) = decode_state(value);
        let reason = str::from_utf8(reason).ok().filter(|_| self.has_labels());
        (attempts, reason.unwrap_or_default().to_owned())
    }

    fn current(&self, key: Bytes) -> Result<Option<KeyValue>, StoreError> {
        let (header, record) = self.old(&key, true)?;
        Ok(header.map(|header| header.key_value(key, &record)))
    }
}

/// Returns the ranges of ready jobs in which the claim of a job seeks, in their order.
fn ranges_to_claim_from(request: &JobRequest) -> Vec<KeyRange> {
    let (start, end) = jobs::range(&request.folder, READY);
    let after_postponed =
        |id: &str| key_after(&jobs::postponed_key(&request.folder, id.as_bytes()));
    let mut ranges = Vec::new();
    if !request.resumes_after.is_empty() {
        if !request.prefers_postponed {
            ranges.push(KeyRange::new(start.clone(), after_postponed("")));
        }
        ranges.push(KeyRange::new(after_postponed(&request.resumes_after), end.clone()));
    }
    if request.prefers_postponed {
        ranges.push(KeyRange::new(after_postponed(""), end.clone()));
    }
    ranges.push(KeyRange::new(start, end));
    ranges
}

/// Returns the id in the name of a ready job, which may begin with the turn of the job.
fn without_job_turn(name: &[u8]) -> &[u8] {
    if name.len() == 2 * SEQUENCE_SIZE { &name[SEQUENCE_SIZE..] } else { name }
}

fn dead_ttl(request: &JobRequest) -> Option<KeyTtl> {
    request.dead_ttl_ms.map(|ttl_ms| KeyTtl { ttl_ms, is_job: true })
}
