//! The steps of jobs. A claim finds its job here, so that workers never collide.

use bytes::Bytes;
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::jobs::labels::LABEL;
use quorate_kv_api::jobs::{
    self, DEAD, EXAMINED_MAX, JobRequest, JobStep, LATER, PASSED_OVER_MS, PAYLOAD, READY, SERIES,
    StateMark, TAKEN, decode_state, encode_state,
};
use quorate_kv_api::{
    KeySpan, KeyValue, KvError, OpResponse, PutRequest, RangeResponse, TxnResponse, key_after,
};
use quorate_storage::KeyRange;
use quorate_types::since;

use crate::apply::execute::{Execute, Execution};
use crate::keys::record::{KeyTtl, decode_live};
use crate::keys::response::visit_current;
use crate::keys::source::Source as _;
use crate::{RequestError, StoreError};

impl Execute for JobRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<TxnResponse, RequestError> {
        let mut response = TxnResponse::default();
        response.succeeded = match self.step {
            Some(JobStep::Claim(ttl_ms)) => {
                let mut found = RangeResponse::default();
                let has_job = execution.claim_job(self, ttl_ms, &mut found)?;
                response.responses.push(OpResponse::Range(found).into());
                has_job
            }
            Some(JobStep::Withdraw(())) => execution.withdraw_claim(self)?,
            _ => execution.step_job(self)?,
        };
        response.header = execution.header();
        Ok(response)
    }
}

/// The value of a state.
struct JobState {
    attempts: u32,
    /// The error that the next state keeps.
    reason: String,
    mark: StateMark,
}

impl JobState {
    fn to_value(&self) -> Bytes {
        let value = encode_state(self.attempts, &self.reason);
        if self.mark == StateMark::None { value } else { self.mark.put_on(&value) }
    }
}

impl Execution<'_, '_> {
    /// Returns whether all members apply the rules of [`since::JOB_STEPS`].
    pub(super) fn has_job_steps(&self) -> bool {
        self.follows(since::JOB_STEPS)
    }

    /// Begins the series of this cluster, if the running command adds its first job.
    pub(super) fn open_id_series(&mut self) {
        if self.has_job_steps() && !self.cluster.members().id_series.is_open {
            let name = jobs::series_name(self.id);
            self.cluster.members_mut().id_series.begin(self.head.revision, name);
        }
    }

    /// Takes the first ready job that has an attempt left; returns whether there was one.
    fn claim_job(
        &mut self,
        request: &JobRequest,
        ttl_ms: u64,
        found: &mut RangeResponse,
    ) -> Result<bool, RequestError> {
        let ranges = ranges_to_claim_from(request);
        let claimant = if self.has_job_steps() { request.claimant } else { 0 };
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
            // Deleting its payload cancels a job.
            if id.len() != SEQUENCE_SIZE || self.changeset.live_header(&key_of(PAYLOAD))?.is_none()
            {
                continue;
            }
            let state = self.job_state(&header.value(&record));
            if claimant == 0 && self.has_stored_steps(&request.folder, id)? {
                // This worker would run them again.
                self.put_waiting(key_of(LATER), &state, PASSED_OVER_MS, true)?;
            } else if state.attempts >= request.attempts_max {
                let keeps_reason = self.has_job_steps() && !state.mark.is_expired();
                let reason = if keeps_reason { &state.reason } else { "" };
                let dead = PutRequest::new(key_of(DEAD), encode_state(state.attempts, reason));
                self.put_expiring(&dead, dead_ttl(request))?;
                found.count += i64::from(self.has_labels());
            } else {
                self.put_claim(key_of(TAKEN), state, ttl_ms, claimant)?;
                if self.room.is_wanted() {
                    found.kvs = self.claimed_keys(&request.folder, id, claimant)?;
                }
                return Ok(true);
            }
        }
        found.more = true;
        Ok(false)
    }

    fn put_claim(
        &mut self,
        taken: Bytes,
        mut state: JobState,
        ttl_ms: u64,
        claimant: u32,
    ) -> Result<(), RequestError> {
        state.attempts += 1;
        if state.mark == StateMark::Asleep {
            state.mark = StateMark::None;
        }
        let revision = self.put(&PutRequest::new(taken.clone(), state.to_value()))?.header.revision;
        let mut timer = self.cluster.expiry.next_timer(revision, KeyTtl { ttl_ms, is_job: true });
        timer.claimant = claimant;
        self.cluster.expiry.insert(&taken, timer);
        Ok(())
    }

    /// Returns what the response to a claim has.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M507))]
    fn claimed_keys(
        &self,
        folder: &[u8],
        id: &[u8],
        claimant: u32,
    ) -> Result<Vec<KeyValue>, StoreError> {
        let mut kvs = Vec::new();
        kvs.extend(self.current(jobs::key(folder, TAKEN, id))?);
        kvs.extend(self.current(jobs::key(folder, PAYLOAD, id))?);
        if claimant == 0 {
            return Ok(kvs);
        }
        let series = &self.cluster.members().id_series;
        if let Some(name) = jobs::revision_of(id).and_then(|revision| series.name_at(revision)) {
            let key = jobs::key(folder, SERIES, b"");
            kvs.push(KeyValue { key, value: format!("{name:016x}").into(), ..KeyValue::default() });
        }
        if self.jobs.is_labelled(folder, id) {
            kvs.extend(self.current(jobs::key(folder, LABEL, id))?);
        }
        Ok(kvs)
    }

    /// Returns whether a job whose state has just changed has stored a step.
    fn has_stored_steps(&self, folder: &[u8], id: &[u8]) -> Result<bool, RequestError> {
        if !self.has_job_steps() || !self.jobs.is_labelled(folder, id) {
            return Ok(false);
        }
        Ok(self.label(folder, id)?.is_some_and(|label| label.has_steps))
    }

    /// Releases the job of a claim whose response was lost; returns whether there was one.
    fn withdraw_claim(&mut self, request: &JobRequest) -> Result<bool, RequestError> {
        let (start, end) = jobs::range(&request.folder, TAKEN);
        let mut claimed = None;
        visit_current(&*self.changeset, &KeySpan::new(&start, &end), |key, record| {
            let header = decode_live(&key, &record)?;
            if self.timer(&key, &header)?.is_some_and(|timer| timer.claimant == request.claimant) {
                claimed = Some((key, header.attributes.create_revision));
            }
            Ok(claimed.is_none())
        })?;
        let Some((key, token)) = claimed else { return Ok(false) };
        let id = key.slice(request.folder.len() + TAKEN.len()..);
        let step = Some(JobStep::Release(()));
        self.step_job(&JobRequest { id, token, step, ..request.clone() })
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
        let step = request.step.as_ref().ok_or(KvError::MalformedCommand)?;
        if let JobStep::Extend(ttl_ms) = *step {
            self.end_timer(&taken, &header)?;
            self.untimed.set(None);
            let ttl = KeyTtl { ttl_ms, is_job: true };
            self.cluster.expiry.create(&taken, header.revision.main, ttl);
            return Ok(true);
        }
        let state = next_state(self.job_state(&header.value(&record)), step, &request.reason);
        self.delete(&taken, &header, &record)?;
        match *step {
            JobStep::Release(()) => self.set(key_of(READY), Some(state.to_value()))?,
            JobStep::Retry(ttl_ms) | JobStep::Sleep(ttl_ms) => {
                let label = self.label(&request.folder, &request.id)?;
                self.jobs.note_failure(&request.folder, &request.id, label);
                self.put_waiting(key_of(LATER), &state, ttl_ms, false)?;
            }
            JobStep::Postpone(ttl_ms) => {
                self.put_waiting(key_of(LATER), &state, ttl_ms, self.has_labels())?;
            }
            JobStep::Defer(ttl_ms) => self.put_waiting(key_of(LATER), &state, ttl_ms, false)?,
            JobStep::Bury(_) => {
                let dead = PutRequest::new(key_of(DEAD), state.to_value());
                self.put_expiring(&dead, dead_ttl(request))?;
            }
            JobStep::Claim(_) | JobStep::Extend(_) | JobStep::Withdraw(()) => {
                return Err(KvError::MalformedCommand.into());
            }
        }
        Ok(true)
    }

    fn put_waiting(
        &mut self,
        later: Bytes,
        state: &JobState,
        ttl_ms: u64,
        is_postponed: bool,
    ) -> Result<(), RequestError> {
        let revision = self.put(&PutRequest::new(later.clone(), state.to_value()))?.header.revision;
        let mut timer = self.cluster.expiry.next_timer(revision, KeyTtl { ttl_ms, is_job: true });
        timer.is_postponed = is_postponed;
        self.cluster.expiry.insert(&later, timer);
        Ok(())
    }

    /// Reads a state as the present cluster version does.
    fn job_state(&self, value: &[u8]) -> JobState {
        let (attempts, reason) = decode_state(value);
        let mark = StateMark::of(value);
        // An earlier version takes a mark for a reason that is no text.
        let is_foreign = mark != StateMark::None && !self.has_job_steps();
        if is_foreign || !self.has_labels() {
            return JobState { attempts, reason: String::new(), mark: StateMark::None };
        }
        JobState { attempts, reason: str::from_utf8(reason).unwrap_or_default().to_owned(), mark }
    }

    fn current(&self, key: Bytes) -> Result<Option<KeyValue>, StoreError> {
        let (header, record) = self.old(&key, true)?;
        Ok(header.map(|header| header.key_value(key, &record)))
    }
}

/// Returns the state of a claimed job after a step, whose request has the error `given`.
fn next_state(claimed: JobState, step: &JobStep, given: &str) -> JobState {
    let counted = claimed.attempts;
    let uncounted = counted.saturating_sub(1);
    let (attempts, reason, mark) = match step {
        JobStep::Retry(_) => (counted, given.to_owned(), StateMark::None),
        JobStep::Bury(reason) => (counted, reason.clone(), StateMark::None),
        JobStep::Postpone(_) if given.is_empty() => (uncounted, claimed.reason, StateMark::None),
        JobStep::Postpone(_) => (uncounted, given.to_owned(), StateMark::None),
        JobStep::Sleep(_) => (uncounted, String::new(), StateMark::Asleep),
        // The handler has not come to an end.
        _ => (uncounted, claimed.reason, claimed.mark),
    };
    JobState { attempts, reason, mark }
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
