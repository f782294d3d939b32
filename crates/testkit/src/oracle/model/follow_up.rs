//! What follows from a command in the model. It shares the rules of indexes with the store, so the
//! workloads check those.

use std::convert::Infallible;
use std::mem::take;

use bytes::Bytes;
use quorate_kv_api::follow_up::{FollowUp, LiveKeys};
use quorate_kv_api::protocol::Command;
use quorate_kv_api::{Caller, KvError, PutRequest};

use super::Model;

impl Model {
    pub(super) fn note_indexed(&mut self, key: &Bytes, new: Option<&Bytes>) {
        if self.indexes.is_idle() {
            return;
        }

        let mut indexes = take(&mut self.indexes);
        let Ok(()) = indexes.note(self, key, new);
        self.indexes = indexes;
    }

    pub(super) fn settle(
        &mut self,
        command: Option<&Command>,
        is_applied: bool,
    ) -> Result<(), KvError> {
        self.settle_jobs(is_applied);
        if !is_applied || self.changes == 0 {
            return Ok(());
        }
        let are_limited = self.cluster().version >= 8 && self.indexes.are_marks_limited(command);
        let Ok(marks) = self.indexes.settle(self, command);
        self.follow_up(marks);
        if are_limited { self.check_changes() } else { Ok(()) }
    }

    pub(super) fn follow_up(&mut self, writes: FollowUp) {
        let changes = &self.history[self.history.len() - self.changes as usize..];
        if changes.iter().any(|it| writes.contains_key(&it.key)) {
            self.deferred.extend(writes);
        } else {
            writes.into_iter().for_each(|(key, value)| self.set(key, value));
        }
    }

    pub(super) fn write_deferred(&mut self, caller: &Caller, is_applied: bool) {
        let deferred = take(&mut self.deferred);
        if is_applied && !deferred.is_empty() {
            self.changes = 0;
            self.follow_up(deferred);
            self.revision = self.present();
            self.note_caller(caller);
        }
        self.timers.jobs = Default::default();
        self.indexes.end(is_applied);
    }

    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) {
        match value {
            Some(value) => drop(self.put(&PutRequest::new(key, value))),
            None if self.current(&key).is_some() => self.record(&key, None),
            None => {}
        }
    }
}

impl LiveKeys for Model {
    type Error = Infallible;

    fn has(&self, key: &[u8]) -> Result<bool, Infallible> {
        Ok(self.current(key).is_some())
    }

    fn value(&self, key: &[u8]) -> Result<Option<Bytes>, Infallible> {
        Ok(self.current(key).map(|kv| kv.value))
    }

    fn first(&self, start: Bytes, end: Bytes) -> Result<Option<Bytes>, Infallible> {
        Ok(self.versions.span(&start, &end, self.present()).next().map(|kv| kv.key.clone()))
    }
}
