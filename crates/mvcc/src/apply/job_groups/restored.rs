//! A restore changes single keys. Afterwards each job that it has touched is whole or absent.

use bytes::Bytes;
use quorate_kv_api::KeyValue;
use quorate_kv_api::jobs::labels::{
    AdmittedJob, GroupRecord, JobLabel, LABEL, SEAT, blocked_key, group_key, split_named,
    unique_key,
};
use quorate_kv_api::jobs::steps::steps_range;
use quorate_kv_api::jobs::{
    DEAD, LATER, PAYLOAD, READY, TAKEN, encode_state, key, postponed_key, split,
};

use super::JobChanges;
use super::draft::JobDraft;
use crate::StoreError;

/// What a restore has done to a job.
#[derive(Debug, Default)]
pub(super) struct RestoredJob {
    /// The keys that it has put.
    put_back: Vec<Bytes>,
    /// It names the group that may have the state of the job, and its unique key.
    deleted_label: Option<JobLabel>,
}

impl JobChanges {
    pub(in crate::apply) fn is_restored(&self, folder: &[u8], id: &[u8]) -> bool {
        self.restored.contains_key(&(Bytes::copy_from_slice(folder), Bytes::copy_from_slice(id)))
    }

    /// Notes that a restore puts or deletes a version of a key of a job.
    pub(in crate::apply) fn note_restored(
        &mut self,
        folder: &[u8],
        id: &[u8],
        version: &KeyValue,
        is_put: bool,
    ) {
        let folder = Bytes::copy_from_slice(folder);
        let id = Bytes::copy_from_slice(id);
        if let Some((start, _)) = split(&version.key, "")
            && let Some((_, name)) = split_named(start, SEAT)
        {
            let changes = self.job_groups.entry((folder.clone(), name.to_owned())).or_default();
            let admitted_before = changes.restored.get_or_insert_default();
            admitted_before.extend((!is_put).then(|| AdmittedJob { id: id.clone(), turn: 0 }));
        }
        let job = self.restored.entry((folder, id)).or_default();
        if is_put {
            job.put_back.push(version.key.clone());
        } else if split(&version.key, LABEL).is_some() {
            job.deleted_label = JobLabel::from_value(&version.value);
        }
    }

    /// Leaves a job that has its payload exactly one state, and removes all of any other job.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M509))]
    pub(super) fn make_whole(
        &mut self,
        keys: &mut JobDraft<'_, '_>,
        folder: &Bytes,
        id: &Bytes,
        RestoredJob { put_back, deleted_label }: RestoredJob,
    ) -> Result<(), StoreError> {
        let label = keys.label(folder, id)?;
        let mut states = Vec::new();
        let any_label = label.as_ref().or(deleted_label.as_ref());
        for state in self.state_keys(keys, folder, id, any_label)? {
            if keys.has(&state)? && !states.contains(&state) {
                states.push(state);
            }
        }
        if !keys.has(&key(folder, PAYLOAD, id))? {
            // The rules for labels remove a label that is there, and what it names.
            let label_key = key(folder, LABEL, id);
            for part in states.into_iter().chain(put_back).filter(|part| *part != label_key) {
                keys.delete(part)?;
            }
            let unique = deleted_label.and_then(|label| label.unique);
            if let Some(unique) = unique.map(|unique| unique_key(folder, &unique))
                && keys.value(&unique)?.as_ref() == Some(id)
            {
                keys.delete(unique)?;
            }
            return keys.delete_all(steps_range(folder, id));
        }
        // A turn that the group does not list could not be found again.
        let ready = key(folder, READY, b"");
        let strays = put_back.iter().filter(|key| key.starts_with(&ready) && !states.contains(key));
        for further in states.iter().skip(1).chain(strays) {
            keys.delete(further.clone())?;
        }
        if states.is_empty() && !self.note_due(folder, id, label.clone(), encode_state(0, "")) {
            keys.put(key(folder, READY, id), encode_state(0, ""));
        }
        let label = label.unwrap_or_default();
        let (start, end) = steps_range(folder, id);
        if !label.has_steps && keys.first_key(start, end)?.is_some() {
            keys.put(key(folder, LABEL, id), JobLabel { has_steps: true, ..label }.to_value());
        }
        Ok(())
    }

    /// Returns the keys under which a job may have its state. Those to which it goes on come first.
    fn state_keys(
        &self,
        keys: &JobDraft<'_, '_>,
        folder: &Bytes,
        id: &Bytes,
        label: Option<&JobLabel>,
    ) -> Result<Vec<Bytes>, StoreError> {
        let mut states = Vec::from([TAKEN, LATER, DEAD].map(|kind| key(folder, kind, id)));
        states.extend([postponed_key(folder, id), key(folder, READY, id)]);
        let name = label.and_then(|label| label.group.clone());
        if let Some(name) = &name {
            let record = keys.value(&group_key(folder, name))?;
            let listed = record.as_ref().and_then(GroupRecord::from_value).unwrap_or_default();
            let changes = self.job_groups.get(&(folder.clone(), name.clone()));
            let listed_before = changes.and_then(|changes| changes.restored.as_ref());
            let admitted = listed_before.into_iter().flatten().chain(&listed.admitted);
            states.extend(admitted.filter(|job| job.id == id).map(|job| job.turn_key(folder)));
        }
        states.extend(name.map(|name| blocked_key(folder, &name, id)));
        Ok(states)
    }
}
