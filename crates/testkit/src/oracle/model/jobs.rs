//! The steps of jobs in the model.

use bytes::Bytes;
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::jobs::{self, CLAIMS_VERSION, JobRequest, JobStep, decode_state, encode_state};
use quorate_kv_api::{KeyValue, OpResponse, PutRequest, RangeResponse, TxnResponse};

use super::{Model, header};

impl Model {
    pub(super) fn job(&mut self, request: &JobRequest) -> TxnResponse {
        let (succeeded, responses) = match request.step {
            Some(JobStep::Claim(ttl_ms)) => {
                let found = self.claim_job(request, ttl_ms);
                (!found.kvs.is_empty(), vec![OpResponse::Range(found).into()])
            }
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
            if attempts < request.attempts_max {
                self.put(&PutRequest::new(key("taken/"), encode_state(attempts + 1, &reason)));
                self.start_timer(&key("taken/"), ttl_ms, true);
                let kvs = self.current(&key("taken/")).into_iter().chain([payload]).collect();
                return RangeResponse { kvs, count, ..RangeResponse::default() };
            }
            self.bury(request, &key("dead/"), encode_state(attempts, ""));
            count += i64::from(self.cluster().version >= CLAIMS_VERSION);
        }
        RangeResponse { more: ready.len() == jobs::EXAMINED_MAX, count, ..RangeResponse::default() }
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
        let mut move_to = |kind, attempts, reason| {
            self.record(&taken.key, None);
            self.put(&PutRequest::new(key(kind), encode_state(attempts, reason)));
        };
        match request.step.as_ref()? {
            JobStep::Release(()) => move_to("ready/", attempts.saturating_sub(1), reason),
            JobStep::Bury(reason) => {
                self.record(&taken.key, None);
                self.bury(request, &key("dead/"), encode_state(attempts, reason));
            }
            JobStep::Postpone(ttl_ms) => {
                let reason = if request.reason.is_empty() { reason } else { &request.reason };
                move_to("later/", attempts.saturating_sub(1), reason);
                self.start_timer(&key("later/"), *ttl_ms, true);
                let is_postponed = self.cluster().version >= CLAIMS_VERSION;
                self.timers
                    .of_versions
                    .get_mut(&(key("later/"), self.revision + 1))?
                    .is_postponed = is_postponed;
            }
            JobStep::Retry(ttl_ms) => {
                move_to("later/", attempts, &request.reason);
                self.start_timer(&key("later/"), *ttl_ms, true);
                self.note_failed_job(&request.folder, &request.id);
            }
            JobStep::Extend(ttl_ms) => self.start_timer(&taken.key, *ttl_ms, true),
            JobStep::Claim(_) => return None,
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
            let has_job_group = self.note_due_job(folder, id, state.value.clone());
            if !has_job_group && self.current(&ready).is_none() {
                self.put(&PutRequest::new(ready, state.value.clone()));
            }
        }
    }
}
