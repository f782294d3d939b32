//! Connects the rules of groups and unique jobs with the keys of the running command.

use bytes::Bytes;
use quorate_kv_api::PutRequest;
use quorate_kv_api::jobs::groups::{JobChanges, JobKeys, JobWrites, label_of};
use quorate_kv_api::jobs::labels::{JobLabel, LABEL};
use quorate_kv_api::jobs::{self, CLAIMS_VERSION, LATER, encode_state};
use quorate_storage::KeyRange;

use crate::apply::execute::Execution;
use crate::keys::source::Source as _;
use crate::{RequestError, StoreError};

impl Execution<'_, '_> {
    /// Returns whether all members apply the rules of [`CLAIMS_VERSION`].
    pub(super) fn has_labels(&self) -> bool {
        self.cluster.members().version() >= CLAIMS_VERSION
    }

    pub(super) fn label(&self, job: (&[u8], &[u8])) -> Result<Option<JobLabel>, RequestError> {
        if self.has_labels() { label_of(self, job) } else { Ok(None) }
    }

    /// Notes the change of any key.
    pub(super) fn note_job(&mut self, changed: &[u8]) -> Result<(), StoreError> {
        if let Some((folder, id)) = JobChanges::job_of(changed).filter(|_| self.has_labels())
            && self.changeset.live_header(&jobs::key(folder, LABEL, id))?.is_some()
        {
            self.jobs.note_job(folder, id);
        }
        Ok(())
    }

    /// Lets the group of a new job decide its state, unless the job is delayed.
    pub(super) fn note_new_label(&mut self, put: &PutRequest) -> Result<(), RequestError> {
        if let Some((folder, id)) = jobs::split(&put.key, LABEL)
            && !self.has(&jobs::key(folder, LATER, id))?
        {
            self.jobs.note_due((folder, id), JobLabel::from_value(&put.value), encode_state(0, ""));
        }
        Ok(())
    }

    /// Makes the changes that follow from the noted ones. A key changes once in a revision, so they
    /// wait for the next one if the command itself has changed one of their keys.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M480))]
    pub(super) fn settle_jobs(&mut self) -> Result<(), RequestError> {
        if self.jobs.is_empty() {
            return Ok(());
        }
        let revision = self.revision();
        let writes = std::mem::take(&mut self.jobs).settle(self, revision)?;
        if !writes.is_empty()
            && self.changeset.changes_any(self.head.revision + 1, |key| writes.contains_key(key))?
        {
            self.deferred = writes;
            return Ok(());
        }
        self.write_jobs(writes)
    }

    pub(super) fn write_jobs(&mut self, writes: JobWrites) -> Result<(), RequestError> {
        writes.into_iter().try_for_each(|(key, value)| self.set(key, value))?;
        self.jobs = JobChanges::default();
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

impl JobKeys for Execution<'_, '_> {
    type Error = RequestError;

    fn has(&self, key: &[u8]) -> Result<bool, RequestError> {
        Ok(self.changeset.live_header(key)?.is_some())
    }

    fn value(&self, key: &[u8]) -> Result<Option<Bytes>, RequestError> {
        let (header, record) = self.old(key, self.has(key)?)?;
        Ok(header.map(|header| header.value(&record)))
    }

    fn first(&self, start: Bytes, end: Bytes) -> Result<Option<Bytes>, RequestError> {
        let first = self.changeset.live_scan(&KeyRange::new(start, end))?.next().transpose()?;
        Ok(first.map(|(key, _)| key))
    }
}
