//! Connects the rules of job groups and unique jobs with the keys of the running command.

use quorate_kv_api::PutRequest;
use quorate_kv_api::jobs::labels::{JobLabel, LABEL};
use quorate_kv_api::jobs::{self, CLAIMS_VERSION, LATER, encode_state};

use crate::apply::execute::Execution;
use crate::apply::job_groups::{job_of_key, read_label};
use crate::keys::source::Source as _;
use crate::{RequestError, StoreError};

impl Execution<'_, '_> {
    /// Returns whether all members apply the rules of [`CLAIMS_VERSION`].
    pub(super) fn has_labels(&self) -> bool {
        self.cluster.members().version() >= CLAIMS_VERSION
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

    /// Makes the changes that follow from the noted ones.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M480))]
    pub(super) fn settle_jobs(&mut self) -> Result<(), RequestError> {
        if self.jobs.is_empty() {
            return Ok(());
        }
        let revision = self.revision();
        let writes = std::mem::take(&mut self.jobs).into_follow_up(self.changeset, revision)?;
        self.follow_up(writes)
    }
}
