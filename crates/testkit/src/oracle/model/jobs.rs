//! The steps of jobs in the model. It shares the rules of groups with the store, so the workloads
//! check those.

use bytes::Bytes;
use quorate_kv_api::jobs::groups::{JobChanges, label_of};
use quorate_kv_api::jobs::labels::{JobLabel, without_turn};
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
        let mut ready: Vec<KeyValue> = Vec::new();
        for (start, end) in request.claimed_ranges() {
            let further =
                self.versions.span(&start, &end, self.revision).filter(|it| !ready.contains(it));
            ready.append(&mut further.take(jobs::EXAMINED_MAX - ready.len()).cloned().collect());
        }
        let mut count = 0;
        for state in &ready {
            self.record(&state.key, None);
            let key =
                |kind| jobs::key(&request.folder, kind, without_turn(&state.key[prefix.len()..]));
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

    fn step_job(&mut self, request: &JobRequest) -> Option<()> {
        let key = |kind| jobs::key(&request.folder, kind, &request.id);
        let taken =
            self.current(&key("taken/")).filter(|it| it.create_revision == request.token)?;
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
                let label = self.label((&request.folder, &request.id));
                self.timers.jobs.note_failure(&request.folder, &request.id, label);
            }
            JobStep::Extend(ttl_ms) => self.start_timer(&taken.key, *ttl_ms, true),
            JobStep::Claim(_) => return None,
        }
        Some(())
    }

    fn bury(&mut self, request: &JobRequest, dead: &Bytes, state: Bytes) {
        self.put(&PutRequest::new(dead.clone(), state));
        request.dead_ttl_ms.into_iter().for_each(|ttl_ms| self.start_timer(dead, ttl_ms, true));
    }

    pub(super) fn follow_expiry(&mut self, state: &KeyValue, is_postponed: bool) {
        if let Some((folder, id)) = jobs::split(&state.key, "later/").filter(|_| is_postponed) {
            self.put(&PutRequest::new(jobs::postponed_key(folder, id), state.value.clone()));
        } else if let Some((folder, id)) = jobs::split(&state.key, "dead/") {
            self.set(jobs::key(folder, "job/", id), None);
        } else if let Some(ready) = jobs::ready_key(&state.key)
            && let Some(job) = jobs::split(&ready, "ready/")
            && let label = self.label(job)
            && !self.timers.jobs.note_due(job, label, state.value.clone())
            && self.current(&ready).is_none()
        {
            self.put(&PutRequest::new(ready, state.value.clone()));
        }
    }

    pub(super) fn note_job(&mut self, key: &[u8]) {
        if let Some((folder, id)) = JobChanges::job_of(key).filter(|it| self.label(*it).is_some()) {
            self.timers.jobs.note_job(folder, id);
        }
    }

    pub(super) fn start_labelled_jobs(&mut self) {
        let changes = &self.history[self.history.len() - self.changes as usize..];
        for key in Vec::from_iter(changes.iter().map(|it| it.key.clone())) {
            let Some((folder, id)) = jobs::split(&key, "label/") else { continue };
            let is_delayed = self.current(&jobs::key(folder, "later/", id)).is_some();
            let label = self.label((folder, id)).filter(|_| !is_delayed);
            self.timers.jobs.note_due((folder, id), label, encode_state(0, ""));
        }
        self.settle_jobs(true);
    }

    pub(super) fn settle_jobs(&mut self, is_applied: bool) {
        if is_applied {
            let revision = self.present();
            let Ok(writes) = std::mem::take(&mut self.timers.jobs).settle(self, revision);
            self.follow_up(writes);
        }
        self.timers.jobs = JobChanges::default();
    }

    fn label(&self, job: (&[u8], &[u8])) -> Option<JobLabel> {
        label_of(self, job).ok()?
    }
}
