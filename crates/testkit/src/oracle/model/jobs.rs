//! The steps of jobs in the model.

use bytes::Bytes;
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::jobs::labels::JobLabel;
use quorate_kv_api::jobs::{self, JobRequest, JobStep, StateMark, decode_state, encode_state};
use quorate_kv_api::{KeyValue, OpResponse, PutRequest, RangeResponse, TxnResponse};
use quorate_types::since;

use super::expiry::ModelTimer;
use super::{Model, header};

impl Model {
    pub(super) fn has_job_steps(&self) -> bool {
        self.cluster().version >= since::JOB_STEPS
    }

    pub(super) fn job(&mut self, request: &JobRequest) -> TxnResponse {
        let (succeeded, responses) = match request.step {
            Some(JobStep::Claim(ttl_ms)) => {
                let found = self.claim_job(request, ttl_ms);
                (!found.kvs.is_empty(), vec![OpResponse::Range(found).into()])
            }
            Some(JobStep::Withdraw(())) => (self.withdraw_claim(request).is_some(), Vec::new()),
            _ => (self.step_job(request).is_some(), Vec::new()),
        };
        TxnResponse { header: header(self.present()), succeeded, responses }
    }

    fn claim_job(&mut self, request: &JobRequest, ttl_ms: u64) -> RangeResponse {
        let prefix = jobs::key(&request.folder, "ready/", b"");
        let ready = self.jobs_to_examine(request);
        let mut count = 0;
        for state in &ready {
            self.record(&state.key, None);
            let name = &state.key[prefix.len()..];
            let has_job_turn = name.len() == 2 * SEQUENCE_SIZE;
            let id = if has_job_turn { &name[SEQUENCE_SIZE..] } else { name };
            let key = |kind| jobs::key(&request.folder, kind, id);
            let Some(payload) = self.current(&key("job/")) else { continue };
            let (attempts, reason) = decode_state(&state.value);
            let reason = String::from_utf8_lossy(reason);
            let mark = StateMark::of(&state.value);
            let label = self.current(&key("label/"));
            let decoded = label.as_ref().and_then(|label| JobLabel::from_value(&label.value));
            let knows_steps = request.claimant != 0 && self.has_job_steps();
            if decoded.is_some_and(|label| label.has_steps) && !knows_steps {
                self.put(&PutRequest::new(key("later/"), state.value.clone()));
                self.start_job_timer(&key("later/"), 1_000).is_postponed = true;
                continue;
            }
            if attempts < request.attempts_max {
                let mark = if mark.is_expired() { mark } else { StateMark::None };
                let value = mark.put_on(&encode_state(attempts + 1, &reason));
                self.put(&PutRequest::new(key("taken/"), value));
                let claimant = if knows_steps { request.claimant } else { 0 };
                self.start_job_timer(&key("taken/"), ttl_ms).claimant = claimant;
                let mut kvs = Vec::from_iter(self.current(&key("taken/")));
                kvs.push(payload);
                if knows_steps {
                    kvs.extend(self.series_of(&request.folder, id).into_iter().chain(label));
                }
                return RangeResponse { kvs, count, ..RangeResponse::default() };
            }
            let reason = if self.has_job_steps() && !mark.is_expired() { &reason } else { "" };
            self.bury(request, &key("dead/"), encode_state(attempts, reason));
            count += i64::from(self.cluster().version >= since::JOB_CLAIMS);
        }
        RangeResponse { more: ready.len() == jobs::EXAMINED_MAX, count, ..RangeResponse::default() }
    }

    fn series_of(&self, folder: &[u8], id: &[u8]) -> Option<KeyValue> {
        let (_, name) = self.id_series.filter(|(after, _)| jobs::revision_of(id) > Some(*after))?;
        let key = jobs::key(folder, "series", b"");
        Some(KeyValue { key, value: format!("{name:016x}").into(), ..KeyValue::default() })
    }

    fn start_job_timer(&mut self, state: &Bytes, ttl_ms: u64) -> &mut ModelTimer {
        self.start_timer(state, ttl_ms, true);
        let version = (state.clone(), self.revision + 1);
        self.timers.of_versions.get_mut(&version).expect("the state was just put")
    }

    fn withdraw_claim(&mut self, request: &JobRequest) -> Option<()> {
        let (start, end) = jobs::range(&request.folder, "taken/");
        let is_own = |state: &&KeyValue| {
            self.timer_of(state).is_some_and(|timer| timer.claimant == request.claimant)
        };
        let claim = self.versions.span(&start, &end, self.revision).find(is_own)?;
        let id = claim.key.slice(claim.key.len() - SEQUENCE_SIZE..);
        let (token, step) = (claim.create_revision, Some(JobStep::Release(())));
        self.step_job(&JobRequest { id, token, step, ..request.clone() })
    }

    /// Returns the states of the ready jobs, in the order in which the claim of a job tries them.
    fn jobs_to_examine(&self, request: &JobRequest) -> Vec<KeyValue> {
        let (start, end) = jobs::range(&request.folder, "ready/");
        let postponed_start = jobs::postponed_key(&request.folder, b"");
        let resumed = jobs::postponed_key(&request.folder, request.resumes_after.as_bytes());
        let resumes = !request.resumes_after.is_empty();
        let mut ready: Vec<&KeyValue> = self.versions.span(&start, &end, self.revision).collect();
        ready.sort_by_key(|state| match state.key > postponed_start {
            false if request.prefers_postponed => 3,
            false => 0,
            true if resumes && state.key > resumed => 1,
            true => 2,
        });
        ready.into_iter().take(jobs::EXAMINED_MAX).cloned().collect()
    }

    fn step_job(&mut self, request: &JobRequest) -> Option<()> {
        let key = |kind| jobs::key(&request.folder, kind, &request.id);
        let taken =
            self.current(&key("taken/")).filter(|state| state.create_revision == request.token)?;
        let (attempts, reason) = decode_state(&taken.value);
        let reason = &*String::from_utf8_lossy(reason);
        let uncounted = attempts.saturating_sub(1);
        let as_before = StateMark::of(&taken.value).put_on(&encode_state(uncounted, reason));
        let mut move_to = |kind, state: Bytes| {
            self.record(&taken.key, None);
            self.put(&PutRequest::new(key(kind), state));
        };
        match request.step.as_ref()? {
            JobStep::Release(()) => move_to("ready/", as_before),
            JobStep::Defer(ttl_ms) => {
                move_to("later/", as_before);
                self.start_timer(&key("later/"), *ttl_ms, true);
            }
            JobStep::Bury(reason) => {
                self.record(&taken.key, None);
                self.bury(request, &key("dead/"), encode_state(attempts, reason));
            }
            JobStep::Postpone(ttl_ms) => {
                let reason = if request.reason.is_empty() { reason } else { &request.reason };
                move_to("later/", encode_state(uncounted, reason));
                let is_postponed = self.cluster().version >= since::JOB_CLAIMS;
                self.start_job_timer(&key("later/"), *ttl_ms).is_postponed = is_postponed;
            }
            JobStep::Retry(ttl_ms) => {
                move_to("later/", encode_state(attempts, &request.reason));
                self.start_timer(&key("later/"), *ttl_ms, true);
                self.note_failed_job(&request.folder, &request.id);
            }
            JobStep::Sleep(ttl_ms) => {
                move_to("later/", StateMark::Asleep.put_on(&encode_state(uncounted, "")));
                self.start_timer(&key("later/"), *ttl_ms, true);
                self.note_failed_job(&request.folder, &request.id);
            }
            JobStep::Extend(ttl_ms) => self.start_timer(&taken.key, *ttl_ms, true),
            JobStep::Claim(_) | JobStep::Withdraw(()) => return None,
        }
        Some(())
    }

    fn bury(&mut self, request: &JobRequest, dead: &Bytes, state: Bytes) {
        self.put(&PutRequest::new(dead.clone(), state));
        if let Some(ttl_ms) = request.dead_ttl_ms {
            self.start_timer(dead, ttl_ms, true);
        }
    }

    pub(super) fn follow_expiry(&mut self, state: &KeyValue, is_postponed: bool) {
        if let Some((folder, id)) = jobs::split(&state.key, "later/").filter(|_| is_postponed) {
            self.put(&PutRequest::new(jobs::postponed_key(folder, id), state.value.clone()));
        } else if let Some((folder, id)) = jobs::split(&state.key, "dead/") {
            self.set(jobs::key(folder, "job/", id), None);
        } else if let Some((start, id)) = jobs::split(&state.key, "") {
            // The names of the states that expire are equally long.
            let folder = &start[..start.len().saturating_sub("taken/".len())];
            let ready = jobs::key(folder, "ready/", id);
            let mut value = state.value.clone();
            if self.has_job_steps() && start.ends_with(b"taken/") {
                value = StateMark::of(&value).after_expiry().put_on(&value);
            }
            let has_job_group = self.note_due_job(folder, id, value.clone());
            if !has_job_group && self.current(&ready).is_none() {
                self.put(&PutRequest::new(ready, value));
            }
        }
    }
}
