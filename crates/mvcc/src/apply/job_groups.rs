//! What follows from a change of a labelled job; see "Jobs" in `docs/state_machine.md`.
//!
//! The rules look only at keys. So they also hold after an acknowledgement by release 0.1.2, a
//! deletion by hand, and a restore.

mod admission;
mod draft;
mod restored;
mod seats;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::jobs::labels::{
    AdmittedJob, BLOCKED, GROUP, GroupRecord, JobLabel, LABEL, blocked_key, split_named, unique_key,
};
use quorate_kv_api::jobs::steps::steps_range;
use quorate_kv_api::jobs::{DEAD, PAYLOAD, READY, key, postponed_key, split};

use self::admission::settle_job_group;
use self::draft::JobDraft;
use self::restored::RestoredJob;
use crate::StoreError;
use crate::apply::changeset::Changeset;
use crate::keys::FollowUp;
use crate::keys::source::Source as _;

/// The labelled jobs and the job groups that the running command has changed.
#[derive(Debug, Default)]
pub(super) struct JobChanges {
    /// By folder and id.
    jobs: BTreeSet<(Bytes, Bytes)>,
    /// By folder and name.
    job_groups: BTreeMap<(Bytes, String), JobGroupChanges>,
    /// The jobs that a restore has changed, with a label or not.
    restored: BTreeMap<(Bytes, Bytes), RestoredJob>,
}

/// What the rules need besides the keys.
#[derive(Clone, Copy)]
pub(super) struct JobRules {
    /// The revision of the running command.
    pub(super) revision: i64,
    /// Whether the cluster version has steps and seats.
    pub(super) has_steps: bool,
}

#[derive(Debug, Default)]
struct JobGroupChanges {
    /// The jobs that want to be ready, with their states.
    due: BTreeMap<Bytes, Bytes>,
    /// The jobs whose payload or state has changed.
    changed: BTreeSet<Bytes>,
    /// A job that lets others start during its backoff or its sleep.
    failed: Option<Bytes>,
    /// After a restore: the jobs that were admitted before that restore.
    restored: Option<Vec<AdmittedJob>>,
}

impl JobChanges {
    /// Returns whether nothing follows from the command.
    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.job_groups.is_empty() && self.restored.is_empty()
    }

    /// Returns whether a job that the command has changed has a label. That saves reading it.
    pub(super) fn is_labelled(&self, folder: &[u8], id: &[u8]) -> bool {
        self.jobs.iter().any(|job| job.0 == folder && job.1 == id)
    }

    /// Notes that the payload or the state of a job has changed.
    pub(super) fn note_job(&mut self, folder: &[u8], id: &[u8]) {
        self.jobs.insert((Bytes::copy_from_slice(folder), Bytes::copy_from_slice(id)));
    }

    /// Notes that a restore is about to give a key another value, or none.
    pub(super) fn note_restoring(
        &mut self,
        keys: &Changeset<'_>,
        changed: &[u8],
        new: Option<Bytes>,
    ) -> Result<(), StoreError> {
        if let Some((folder, name)) = split_named(changed, GROUP) {
            self.note_restoring_record(folder, name, keys.live_value(changed)?, new);
            return Ok(());
        }
        let Some((start, id)) = split(changed, "") else { return Ok(()) };
        let (folder, label) = if let Some((folder, _)) = split(changed, LABEL) {
            let value = new.or(keys.live_value(changed)?);
            (folder, value.and_then(|value| JobLabel::from_value(&value)))
        } else if let Some((folder, _)) = split_named(start, BLOCKED) {
            (folder, read_label(keys, folder, id)?)
        } else {
            return Ok(());
        };
        if let Some(changes) = self.note_job_group(folder, label) {
            changes.restored.get_or_insert_default();
        }
        Ok(())
    }

    /// Takes the state of a job that would become ready. Returns false if the job has no group.
    pub(super) fn note_due(
        &mut self,
        folder: &[u8],
        id: &[u8],
        label: Option<JobLabel>,
        state: Bytes,
    ) -> bool {
        let Some(changes) = self.note_job_group(folder, label) else { return false };
        changes.due.insert(Bytes::copy_from_slice(id), state);
        true
    }

    /// Notes that an attempt has failed. Only a job group that runs in order waits for the next
    /// attempt.
    pub(super) fn note_failure(&mut self, folder: &[u8], id: &Bytes, label: Option<JobLabel>) {
        let unordered = label.filter(|label| label.concurrency > 1);
        if let Some(changes) = self.note_job_group(folder, unordered) {
            changes.failed = Some(id.clone());
        }
    }

    /// Returns the writes that remove the keys of ended jobs, and admit the next jobs.
    pub(super) fn into_follow_up(
        mut self,
        stored: &Changeset<'_>,
        rules: JobRules,
    ) -> Result<FollowUp, StoreError> {
        let mut draft = JobDraft::new(stored);
        for ((folder, id), restored) in std::mem::take(&mut self.restored) {
            self.make_whole(&mut draft, &folder, &id, restored)?;
            self.jobs.insert((folder, id));
        }
        for (folder, id) in std::mem::take(&mut self.jobs) {
            self.settle_job(&mut draft, &folder, &id, rules)?;
        }
        for ((folder, name), changes) in self.job_groups {
            settle_job_group(&mut draft, &folder, &name, changes, rules)?;
        }
        Ok(draft.into_writes())
    }

    fn note_restoring_record(
        &mut self,
        folder: &[u8],
        name: &str,
        present: Option<Bytes>,
        new: Option<Bytes>,
    ) {
        // A key of the application may only look like a record.
        let mut values = present.iter().chain(&new);
        if values.any(|value| GroupRecord::from_value(value).is_none()) {
            return;
        }
        let record = present.as_ref().and_then(GroupRecord::from_value).unwrap_or_default();
        let changes = self.job_groups.entry((Bytes::copy_from_slice(folder), name.to_owned()));
        changes.or_default().restored.get_or_insert_default().splice(..0, record.admitted);
    }

    /// Removes the keys that end with a job, and notes the job in its group.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M508))]
    fn settle_job(
        &mut self,
        keys: &mut JobDraft<'_, '_>,
        folder: &[u8],
        id: &Bytes,
        rules: JobRules,
    ) -> Result<(), StoreError> {
        let Some(label) = keys.label(folder, id)? else { return Ok(()) };
        let exists = keys.has(&key(folder, PAYLOAD, id))?;
        if let Some(unique) = &label.unique {
            let unique = unique_key(folder, unique);
            let has_ended = !exists || keys.has(&key(folder, DEAD, id))?;
            if has_ended && keys.value(&unique)?.as_ref() == Some(id) {
                keys.delete(unique)?;
            }
        }
        if !exists {
            keys.delete(key(folder, LABEL, id))?;
            keys.delete(postponed_key(folder, id))?;
            if let Some(job_group) = &label.group {
                keys.delete(blocked_key(folder, job_group, id))?;
            }
            if label.has_steps && rules.has_steps {
                keys.delete_all(steps_range(folder, id))?;
            }
        }
        let Some(changes) = self.note_job_group(folder, Some(label)) else { return Ok(()) };
        changes.changed.insert(id.clone());
        if exists && let Some(state) = keys.value(&key(folder, READY, id))? {
            changes.due.insert(id.clone(), state);
        }
        Ok(())
    }

    /// Notes that the rules must run for the job group of a label, and returns its changes.
    fn note_job_group(
        &mut self,
        folder: &[u8],
        label: Option<JobLabel>,
    ) -> Option<&mut JobGroupChanges> {
        let name = label?.group?;
        Some(self.job_groups.entry((Bytes::copy_from_slice(folder), name)).or_default())
    }
}

/// Returns the label of a job.
pub(super) fn read_label(
    keys: &Changeset<'_>,
    folder: &[u8],
    id: &[u8],
) -> Result<Option<JobLabel>, StoreError> {
    let value = keys.live_value(&key(folder, LABEL, id))?;
    Ok(value.and_then(|value| JobLabel::from_value(&value)))
}
