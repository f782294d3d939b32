//! Timers of keys in the model.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::expiry::{RenewRequest, TIMERS_PER_TICK_MAX, TickRequest};
use quorate_kv_api::{KeyValue, TxnResponse, bookkeeping, jobs};

use super::{Model, header};

#[derive(Debug, Default)]
pub(super) struct ModelTimers {
    pub(super) time_ms: u64,
    pub(super) serial_last: u64,
    downtime_ms: u64,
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
    /// The downtime of the clock when the deadline was set.
    downtime_ms: u64,
    is_spared: bool,
    pub(super) is_postponed: bool,
    pub(super) claimant: u32,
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
        let timer = ModelTimer {
            ttl_ms,
            index: self.index,
            is_job,
            serial,
            deadline_ms: None,
            downtime_ms: 0,
            is_spared: false,
            is_postponed: false,
            claimant: 0,
        };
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
        self.timers.downtime_ms += tick.downtime_ms;
        let downtime_ms = self.timers.downtime_ms;
        let running = self.keys().filter_map(|kv| Some((self.timer_of(kv)?, kv.clone())));
        let mut running: Vec<_> = running.collect();
        running.sort_by_key(|(timer, _)| (timer.deadline_ms, timer.serial));
        let (new, started) =
            running.split_at(running.partition_point(|(timer, _)| timer.deadline_ms.is_none()));
        for (timer, kv) in new.iter().take(TIMERS_PER_TICK_MAX) {
            let deadline_ms = Some(tick.time_ms + timer.ttl_ms + 1);
            if timer.serial <= tick.serial_last {
                let version = (kv.key.clone(), kv.mod_revision);
                self.timers
                    .of_versions
                    .insert(version, ModelTimer { deadline_ms, downtime_ms, ..*timer });
            }
        }
        let due = started.iter().filter(|(timer, _)| timer.deadline_ms <= Some(tick.time_ms));
        for (timer, kv) in due.take(TIMERS_PER_TICK_MAX) {
            let is_job_claim = timer.is_job && jobs::split(&kv.key, "taken/").is_some();
            let is_tick_claim =
                !timer.is_job && kv.key.ends_with(b"/claim") && kv.value == bookkeeping::marked("");
            let is_claim = is_job_claim || is_tick_claim;
            if is_claim && timer.downtime_ms < downtime_ms {
                let deadline_ms = timer.deadline_ms.map(|it| it + downtime_ms - timer.downtime_ms);
                let moved = ModelTimer { deadline_ms, downtime_ms, ..*timer };
                self.timers.of_versions.insert((kv.key.clone(), kv.mod_revision), moved);
                continue;
            }
            if is_claim && tick.grace_ms > 0 && !timer.is_spared {
                let deadline_ms = Some(tick.time_ms + tick.grace_ms);
                let spared = ModelTimer { deadline_ms, is_spared: true, ..*timer };
                self.timers.of_versions.insert((kv.key.clone(), kv.mod_revision), spared);
                continue;
            }
            self.timers.expired.push((*timer, self.index));
            self.record(&kv.key, None);
            if timer.is_job {
                self.follow_expiry(kv, timer.is_postponed);
            }
        }
    }

    pub(super) fn renew(&mut self, request: &RenewRequest) -> TxnResponse {
        let held = self.current(&request.key).filter(|kv| kv.create_revision == request.token);
        let timer = held.and_then(|kv| self.timer_of(&kv));
        if let Some(timer) = timer {
            self.start_timer(&request.key, request.ttl_ms, timer.is_job);
        }
        TxnResponse {
            header: header(self.revision),
            succeeded: timer.is_some(),
            responses: Vec::new(),
        }
    }
}
