//! Connects the rules of job groups and unique jobs with the keys of the running command.

use bytes::Bytes;
use quorate_kv_api::jobs::labels::{JobLabel, LABEL};
use quorate_kv_api::jobs::parts::{job_of_key, owner_of};
use quorate_kv_api::jobs::{self, DEAD, LATER, PAYLOAD, READY, TAKEN, encode_state};
use quorate_kv_api::{Difference, PutRequest, RangeRequest};
use quorate_types::since;

use crate::apply::execute::Execution;
use crate::apply::job_groups::{JobRules, read_label};
use crate::keys::range::range;
use crate::keys::source::Source as _;
use crate::tables::meta::Head;
use crate::{RequestError, StoreError};

impl Execution<'_, '_> {
    /// Returns whether all members apply the rules of [`since::JOB_CLAIMS`].
    pub(super) fn has_labels(&self) -> bool {
        self.follows(since::JOB_CLAIMS)
    }

    pub(super) fn label(&self, folder: &[u8], id: &[u8]) -> Result<Option<JobLabel>, RequestError> {
        if self.has_labels() { Ok(read_label(self.changeset, folder, id)?) } else { Ok(None) }
    }

    /// Notes the change of any key.
    pub(super) fn note_job(&mut self, changed: &[u8]) -> Result<(), StoreError> {
        if let Some((folder, id)) = job_of_key(changed)
            && self.has_labels()
            && self.changeset.has_joined(&[folder, LABEL.as_bytes(), id])?
        {
            self.jobs.note_job(folder, id);
        }
        Ok(())
    }

    /// Lets the group of a new job decide its state, unless the job is delayed.
    pub(super) fn note_new_label(&mut self, put: &PutRequest) -> Result<(), RequestError> {
        if let Some((folder, id)) = jobs::split(&put.key, LABEL)
            && !self.changeset.is_live(&jobs::key(folder, LATER, id))?
        {
            self.jobs.note_due(folder, id, JobLabel::from_value(&put.value), encode_state(0, ""));
        }
        Ok(())
    }

    /// Notes a key that a restore is about to change, if it is a part of a job.
    pub(super) fn note_restored_job(&mut self, wanted: &Difference) -> Result<(), RequestError> {
        let Some(mut version) = wanted.after.clone().or(wanted.before.clone()) else {
            return Ok(());
        };
        // An undo does not keep the values that it deletes. Only those of these keys matter here.
        let names_more = jobs::split(&version.key, LABEL).is_some() || version.key.ends_with(b".");
        if wanted.after.is_none() && names_more {
            version.value = self.changeset.live_value(&version.key)?.unwrap_or_default();
        }
        let Some((folder, id)) = owner_of(&version.key, &version.value) else { return Ok(()) };
        // A restore whose rules got a revision of their own has left a part of a job in its first.
        let revisions = [version.mod_revision, jobs::revision_of(id).unwrap_or(0)];
        for revision in revisions.map(|revision| revision.min(version.mod_revision)) {
            let readable = revision.max(self.head.compact_revision).max(1);
            if self.jobs.is_restored(folder, id) || self.was_job(folder, id, readable)? {
                self.jobs.note_restored(folder, id, &version, wanted.after.is_some());
                break;
            }
        }
        Ok(())
    }

    /// Returns whether an id had a payload and a state or a label. A single key of an application
    /// may look like one of those, but no two keys other than a job's get the same id.
    fn was_job(&mut self, folder: &[u8], id: &[u8], revision: i64) -> Result<bool, RequestError> {
        if !self.existed(jobs::key(folder, PAYLOAD, id), revision)? {
            return Ok(false);
        }
        let others = [READY, LABEL, TAKEN, LATER, DEAD].map(|kind| jobs::key(folder, kind, id));
        for key in others.into_iter().chain([jobs::postponed_key(folder, id)]) {
            if self.existed(key, revision)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn existed(&mut self, key: Bytes, revision: i64) -> Result<bool, RequestError> {
        let request = RangeRequest { revision, count_only: true, ..RangeRequest::key(key) };
        let head = Head { revision: self.revision(), ..*self.head };
        Ok(range(&*self.changeset, &head, &request, &mut self.room)?.count > 0)
    }

    /// Makes the changes that follow from the noted ones.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M480))]
    pub(super) fn settle_jobs(&mut self) -> Result<(), RequestError> {
        if self.jobs.is_empty() {
            return Ok(());
        }
        let revision = self.revision();
        let rules = JobRules { revision, has_steps: self.has_job_steps() };
        let writes = std::mem::take(&mut self.jobs).into_follow_up(self.changeset, rules)?;
        self.follow_up(writes)
    }
}
