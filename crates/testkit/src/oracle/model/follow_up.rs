//! When the model makes the writes that follow from a command, by the rules of jobs and of indexes.

use std::collections::BTreeMap;
use std::mem::take;

use bytes::Bytes;
use quorate_kv_api::{Caller, Command, KvError, PutRequest};

use super::Model;
use super::job_groups::JobNotes;

/// The new value of each key; `None` deletes the key.
pub(super) type Writes = BTreeMap<Bytes, Option<Bytes>>;

impl Model {
    /// Applies the rules of jobs and then those of indexes to the changes of a command.
    pub(super) fn settle(&mut self, command: &Command) -> Result<(), KvError> {
        self.settle_jobs();
        if self.indexes.is_empty() {
            return Ok(());
        }
        let are_limited = self.are_marks_limited(command);
        self.follow_up(self.writes_for_indexes(command));
        if are_limited { self.check_changes() } else { Ok(()) }
    }

    pub(super) fn settle_jobs(&mut self) {
        let notes = take(&mut self.jobs);
        self.follow_up(self.writes_for_jobs(notes));
        // The writes of the rules do not run the rules again.
        self.jobs = JobNotes::default();
    }

    /// Makes the writes, or defers all of them if the command has changed one of their keys.
    fn follow_up(&mut self, writes: Writes) {
        if self.own_changes().iter().any(|change| writes.contains_key(&change.key)) {
            self.deferred.extend(writes);
            return;
        }
        for (key, value) in writes {
            self.set(key, value);
        }
    }

    /// Makes the deferred writes of an applied command, in a revision of their own.
    pub(super) fn write_deferred(&mut self, caller: &Caller, is_applied: bool) {
        let deferred = take(&mut self.deferred);
        if is_applied && !deferred.is_empty() {
            self.changes = 0;
            self.follow_up(deferred);
            self.revision = self.present();
            self.note_caller(caller);
        }
        self.jobs = JobNotes::default();
    }

    /// Puts a key, or deletes the key if it exists.
    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) {
        match value {
            Some(value) => drop(self.put(&PutRequest::new(key, value))),
            None if self.current(&key).is_some() => self.record(&key, None),
            None => {}
        }
    }
}
