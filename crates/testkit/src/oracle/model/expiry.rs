//! Timers of keys and steps of jobs in the model.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::expiry::{TIMERS_PER_TICK_MAX, TickRequest};
use quorate_kv_api::jobs::{self, JobRequest, JobStep, decode_state, encode_state};
use quorate_kv_api::{KeyValue, OpResponse, PutRequest, RangeResponse, TxnResponse};

use super::{Model, header};

#[derive(Debug, Default)]
pub(super) struct ModelTimers {
    time_ms: u64,
    pub(super) serial_last: u64,
    /// The timers of all versions, by key and mod revision. Only those of current ones run.
    pub(super) of_versions: BTreeMap<(Bytes, i64), ModelTimer>,
    /// The timers that have ended their keys, with the log index of that.
    expired: Vec<(ModelTimer, u64)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ModelTimer {
    pub(crate) ttl_ms: u64,
    /// The log index of its creation.
    pub(crate) index: u64,
    pub(super) is_job: bool,
    serial: u64,
    deadline_ms: Option<u64>,
}

impl Model {
    pub(crate) fn expired_timers(&self) -> &[(ModelTimer, u64)] {
        &self.timers.expired
    }

    pub(super) fn timer_of(&self, kv: &KeyValue) -> Option<ModelTimer> {
        self.timers.of_versions.get(&(kv.key.clone(), kv.mod_revision)).copied()
    }

    /// Gives the current version of a key a new timer.
    pub(super) fn start_timer(&mut self, key: &Bytes, ttl_ms: u64, is_job: bool) {
        let Some(revision) = self.current(key).map(|kv| kv.mod_revision) else { return };
        self.timers.serial_last += 1;
        let serial = self.timers.serial_last;
        let timer = ModelTimer { ttl_ms, index: self.index, is_job, serial, deadline_ms: None };
        self.timers.of_versions.insert((key.clone(), revision), timer);
    }

    pub(super) fn current(&self, key: &[u8]) -> Option<KeyValue> {
        self.versions.get(key, self.present()).cloned()
    }

    pub(super) fn tick(&mut self, tick: &TickRequest) {
        if tick.previous_ms != self.timers.time_ms || tick.time_ms <= tick.previous_ms {
            return;
        }
        self.timers.time_ms = tick.time_ms;
        let running = self.keys().filter_map(|kv| Some((self.timer_of(kv)?, kv.clone())));
        let mut running: Vec<_> = running.collect();
        running.sort_by_key(|(timer, _)| (timer.deadline_ms, timer.serial));
        let (new, started) =
            running.split_at(running.partition_point(|it| it.0.deadline_ms.is_none()));
        for (timer, kv) in new.iter().take(TIMERS_PER_TICK_MAX) {
            let deadline_ms = Some(tick.time_ms + timer.ttl_ms + 1);
            if timer.serial <= tick.serial_last {
                let version = (kv.key.clone(), kv.mod_revision);
                self.timers.of_versions.insert(version, ModelTimer { deadline_ms, ..*timer });
            }
        }
        let due = started.iter().filter(|it| it.0.deadline_ms <= Some(tick.time_ms));
        for (timer, kv) in due.take(TIMERS_PER_TICK_MAX) {
            self.timers.expired.push((*timer, self.index));
            self.record(&kv.key, None);
            let ready = jobs::ready_key(&kv.key).filter(|_| timer.is_job);
            if let Some(ready) = ready.filter(|ready| self.current(ready).is_none()) {
                self.put(&PutRequest::new(ready, kv.value.clone()));
            }
        }
    }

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
        let (start, end) = jobs::range(&request.folder, "ready/");
        let ready = self.versions.span(&start, &end, self.revision).take(jobs::EXAMINED_MAX);
        let ready: Vec<KeyValue> = ready.cloned().collect();
        for state in &ready {
            self.record(&state.key, None);
            let key = |kind| jobs::key(&request.folder, kind, &state.key[prefix.len()..]);
            let Some(payload) = self.current(&key("job/")) else { continue };
            let (attempts, _) = decode_state(&state.value);
            if attempts < request.attempts_max {
                self.put(&PutRequest::new(key("taken/"), encode_state(attempts + 1, "")));
                self.start_timer(&key("taken/"), ttl_ms, true);
                let kvs = self.current(&key("taken/")).into_iter().chain([payload]).collect();
                return RangeResponse { kvs, ..RangeResponse::default() };
            }
            self.put(&PutRequest::new(key("dead/"), encode_state(attempts, "")));
        }
        RangeResponse { more: ready.len() == jobs::EXAMINED_MAX, ..RangeResponse::default() }
    }

    fn step_job(&mut self, request: &JobRequest) -> Option<()> {
        let key = |kind| jobs::key(&request.folder, kind, &request.id);
        let taken =
            self.current(&key("taken/")).filter(|it| it.create_revision == request.token)?;
        let (attempts, _) = decode_state(&taken.value);
        let mut move_to = |kind, attempts, reason| {
            self.record(&taken.key, None);
            self.put(&PutRequest::new(key(kind), encode_state(attempts, reason)));
        };
        match request.step.as_ref()? {
            JobStep::Release(()) => move_to("ready/", attempts.saturating_sub(1), ""),
            JobStep::Bury(reason) => move_to("dead/", attempts, reason),
            step @ (JobStep::Retry(ttl_ms) | JobStep::Postpone(ttl_ms)) => {
                move_to(
                    "later/",
                    attempts.saturating_sub(matches!(step, JobStep::Postpone(_)).into()),
                    "",
                );
                self.start_timer(&key("later/"), *ttl_ms, true);
            }
            JobStep::Extend(ttl_ms) => self.start_timer(&taken.key, *ttl_ms, true),
            JobStep::Claim(_) => return None,
        }
        Some(())
    }
}
