//! Whole jobs after a restore in the model, as under "Jobs" in `docs/state_machine.md`.

use bytes::Bytes;
use quorate_kv_api::KeyValue;
use quorate_kv_api::jobs::labels::{JobLabel, blocked_key, group_key, unique_key};
use quorate_kv_api::jobs::parts::owner_of;
use quorate_kv_api::jobs::steps::steps_range;
use quorate_kv_api::jobs::{key, postponed_key, revision_of};

use super::Model;
use super::job_groups::{JobKeys, record_in};

#[derive(PartialEq)]
pub(super) enum Wholeness {
    WholeOrAbsent,
    LacksState,
}

impl Model {
    /// Notes the version that a restore puts back, or else deletes.
    pub(super) fn note_restored_job(&mut self, version: Option<&KeyValue>, is_put: bool) {
        let Some(version) = version.filter(|_| self.has_job_steps()) else { return };
        let Some((folder, id)) = owner_of(&version.key, &version.value) else { return };
        let is_job_at = |revision: i64| {
            let revision = revision.min(version.mod_revision).max(*self.compacted.last());
            let existed = |key: Bytes| self.versions.get(&key, revision).is_some();
            let kinds = ["ready/", "taken/", "later/", "dead/", "label/"];
            let had_further_key = kinds.iter().any(|kind| existed(key(folder, kind, id)))
                || existed(postponed_key(folder, id));
            existed(key(folder, "job/", id)) && had_further_key
        };
        let was_job = is_job_at(version.mod_revision) || revision_of(id).is_some_and(is_job_at);
        let job = (Bytes::copy_from_slice(folder), Bytes::copy_from_slice(id));
        if was_job || self.jobs.restored_jobs.contains_key(&job) {
            let put_back = self.jobs.restored_jobs.entry(job).or_default();
            put_back.extend(is_put.then(|| version.key.clone()));
        }
    }
}

impl JobKeys<'_> {
    /// Removes all states of a job but one, or all of it if it has no payload.
    pub(super) fn make_whole(
        &mut self,
        folder: &[u8],
        id: &Bytes,
        put_back: &[Bytes],
    ) -> Wholeness {
        let label = self.model.label(folder, id);
        let former = self.model.versions.get(&key(folder, "label/", id), self.model.revision);
        let former = former.and_then(|label| JobLabel::from_value(&label.value));
        let states = self.states(folder, id, label.as_ref().or(former.as_ref()));
        let has_payload = self.has(folder, "job/", id);
        let ready = key(folder, "ready/", b"");
        for state in states.iter().chain(put_back.iter().filter(|part| part.starts_with(&ready))) {
            if !has_payload || Some(state) != states.first() {
                self.take(state.clone());
            }
        }
        if !has_payload {
            for part in put_back.iter().filter(|part| **part != key(folder, "label/", id)) {
                self.take(part.clone());
            }
            let unique = former.and_then(|label| Some(unique_key(folder, &label.unique?)));
            if let Some(unique) = unique.filter(|unique| self.value(unique).as_ref() == Some(id)) {
                self.take(unique);
            }
            self.remove_steps(folder, id);
            return Wholeness::WholeOrAbsent;
        }
        let label = label.unwrap_or_default();
        if !label.has_steps && !self.steps(folder, id).is_empty() {
            let value = JobLabel { has_steps: true, ..label }.to_value();
            self.writes.insert(key(folder, "label/", id), Some(value));
        }
        if states.is_empty() { Wholeness::LacksState } else { Wholeness::WholeOrAbsent }
    }

    pub(super) fn remove_steps(&mut self, folder: &[u8], id: &[u8]) {
        for step in self.steps(folder, id) {
            self.take(step);
        }
    }

    fn steps(&self, folder: &[u8], id: &[u8]) -> Vec<Bytes> {
        let (start, end) = steps_range(folder, id);
        let stored = self.model.versions.span(&start, &end, self.model.present());
        stored.map(|step| step.key.clone()).collect()
    }

    /// Returns the keys of the states that a job has, the one that stays first.
    fn states(&self, folder: &[u8], id: &Bytes, label: Option<&JobLabel>) -> Vec<Bytes> {
        let name = label.and_then(|label| label.group.as_deref());
        let mut states = Vec::from(["taken/", "later/", "dead/"].map(|kind| key(folder, kind, id)));
        states.extend([postponed_key(folder, id), key(folder, "ready/", id)]);
        for revision in [self.model.revision, self.model.present()] {
            let record =
                name.and_then(|name| self.model.versions.get(&group_key(folder, name), revision));
            let admitted = record_in(record.map(|record| record.value.clone())).admitted;
            states
                .extend(admitted.iter().filter(|job| job.id == id).map(|job| job.turn_key(folder)));
        }
        states.extend(name.map(|name| blocked_key(folder, name, id)));
        states.retain(|state| self.value(state).is_some());
        states
    }
}
