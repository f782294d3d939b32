//! Makes the changes that follow from those of a command.

use bytes::Bytes;
use quorate_kv_api::{Command, PutRequest};
use quorate_types::since;

use crate::apply::execute::Execution;
use crate::keys::FollowUp;
use crate::{RequestError, StoreError};

impl Execution<'_, '_> {
    /// Notes the change of any key for indexes, before the change is made.
    pub(super) fn note_indexed(
        &mut self,
        key: &Bytes,
        new: Option<&Bytes>,
    ) -> Result<(), StoreError> {
        let tracker = &mut self.cluster.indexes.tracker;
        if tracker.is_idle() { Ok(()) } else { tracker.note_change(&*self.changeset, key, new) }
    }

    /// Applies the rules of jobs and of indexes. Limits hold only for the marks of puts.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M484))]
    pub(super) fn settle(&mut self, command: Option<&Command>) -> Result<(), RequestError> {
        self.settle_jobs()?;
        let tracker = &self.cluster.indexes.tracker;
        let has_guards = self.follows(since::INDEX_GUARDS);
        let are_limited = has_guards && tracker.are_marks_limited(command);
        let marks = tracker.marks_and_flags(&*self.changeset, command, has_guards)?;
        self.follow_up(marks)?;
        if are_limited {
            self.cluster.accounts.check()?;
        }
        Ok(())
    }

    /// Makes the writes. A key changes once in a revision, so they wait for the next one if the
    /// command itself has changed one of their keys.
    pub(super) fn follow_up(&mut self, mut writes: FollowUp) -> Result<(), RequestError> {
        if writes.is_empty() {
            return Ok(());
        }
        if self.changeset.changes_any(self.head.revision + 1, |key| writes.contains_key(key))? {
            self.deferred.append(&mut writes);
        }
        self.write_follow_up(writes)
    }

    /// Makes the writes that have waited, in a revision of their own.
    pub(super) fn write_deferred(&mut self, is_applied: bool) -> Result<(), StoreError> {
        let deferred = std::mem::take(&mut self.deferred);
        if !is_applied || deferred.is_empty() {
            return Ok(());
        }
        // Such a put has no lease and no response, so nothing refuses it.
        if let Err(RequestError::Failed(cause)) = self.write_follow_up(deferred) {
            return Err(cause);
        }
        self.end_command(true);
        self.head.revision = self.revision();
        self.cluster.timeline.note_user(self.head.revision, self.caller.user().unwrap_or_default());
        self.reset_changes();
        Ok(())
    }

    fn write_follow_up(&mut self, writes: FollowUp) -> Result<(), RequestError> {
        writes.into_iter().try_for_each(|(key, value)| self.set(key, value))?;
        self.jobs = Default::default();
        Ok(())
    }

    /// Puts a key, or deletes it if it exists.
    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), RequestError> {
        if let Some(value) = value {
            self.put(&PutRequest::new(key, value))?;
        } else if let (Some(header), record) = self.old(&key, false)? {
            self.delete(&key, &header, &record)?;
        }
        Ok(())
    }
}
