//! Job groups and unique keys in the model, by the steps under "Jobs" in `docs/state_machine.md`.
//! The first blocked job and the ready job of a group are never kept, but looked up in the keys.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::jobs::labels::{
    AdmittedJob, GroupRecord, JobLabel, blocked_key, group_key, split_named, unique_key,
};
use quorate_kv_api::jobs::{self, encode_state};

use super::follow_up::Writes;
use super::restored_jobs::Wholeness;
use super::{Model, ModelChange};

/// A folder, and the name of a job group in that folder.
pub(super) type JobGroupName = (Bytes, String);

/// What the running command has done to labelled jobs.
#[derive(Debug, Default)]
pub(super) struct JobNotes {
    /// The folders and ids of the jobs whose payload or state has changed.
    changed: BTreeSet<(Bytes, Bytes)>,
    /// The ids and states of the jobs that are due.
    due: BTreeMap<JobGroupName, BTreeMap<Bytes, Bytes>>,
    /// The id of the job whose attempt has failed, unless its group runs in order.
    failed: Option<Bytes>,
    restored: BTreeSet<JobGroupName>,
    /// The folders and ids of the jobs that a restore has changed, and the keys that it has put.
    pub(super) restored_jobs: BTreeMap<(Bytes, Bytes), Vec<Bytes>>,
}

impl Model {
    /// Notes the change of any key.
    pub(super) fn note_job(&mut self, key: &Bytes) {
        let Some((start, id)) = jobs::split(key, "") else { return };
        let before_job_turn = &start[..start.len().saturating_sub(SEQUENCE_SIZE)];
        let kinds = ["job/", "ready/", "taken/", "later/", "dead/"];
        let folder = kinds.iter().find_map(|kind| start.strip_suffix(kind.as_bytes()));
        if let Some(folder) = folder.or(before_job_turn.strip_suffix(b"ready/"))
            && self.label(folder, id).is_some()
        {
            self.jobs.changed.insert((key.slice_ref(folder), key.slice_ref(id)));
        }
    }

    /// Leaves the state of a due job to its group. Returns false if the job has no group.
    pub(super) fn note_due_job(&mut self, folder: &[u8], id: &[u8], state: Bytes) -> bool {
        let Some(name) = job_group_of(folder, self.label(folder, id)) else { return false };
        self.jobs.due.entry(name).or_default().insert(Bytes::copy_from_slice(id), state);
        true
    }

    pub(super) fn note_failed_job(&mut self, folder: &[u8], id: &Bytes) {
        if self.label(folder, id).is_some_and(|label| label.concurrency > 1) {
            self.jobs.failed = Some(id.clone());
        }
    }

    /// Notes the jobs that the running command has enqueued with a label and without a delay.
    pub(super) fn note_enqueued_jobs(&mut self) {
        for change in self.own_changes().to_vec() {
            if let Some((folder, id)) = jobs::split(&change.key, "label/")
                && self.current(&jobs::key(folder, "later/", id)).is_none()
            {
                self.note_due_job(folder, id, encode_state(0, ""));
            }
        }
    }

    /// Notes the job groups whose record, labels or blocked jobs the running restore has changed.
    pub(super) fn note_restored_job_groups(&mut self) {
        let changes = self.own_changes().iter();
        self.jobs.restored = changes.filter_map(|change| self.changed_job_group(change)).collect();
    }

    fn changed_job_group(&self, change: &ModelChange) -> Option<JobGroupName> {
        let key = &change.key;
        let mut values = change.now.iter().chain(&change.before).map(|kv| &kv.value);
        if let Some(name) = job_group_of_record(key) {
            return values.all(|value| GroupRecord::from_value(value).is_some()).then_some(name);
        }
        if let Some((folder, _)) = jobs::split(key, "label/") {
            return job_group_of(folder, JobLabel::from_value(values.next()?));
        }
        let (_, id) = jobs::split(key, "")?;
        if let Some((folder, name)) = split_named(&key[..key.len() - id.len()], "seat/") {
            return Some((Bytes::copy_from_slice(folder), name.to_owned()));
        }
        let mut names = parts_before(key, "blocked/")
            .filter_map(|folder| job_group_of(folder, self.label(folder, id)));
        names.find(|(folder, name)| blocked_key(folder, name, id) == key)
    }

    /// Returns the writes that follow from the notes.
    pub(super) fn writes_for_jobs(&self, mut notes: JobNotes) -> Writes {
        let mut keys = JobKeys { model: self, writes: Writes::new() };
        for ((folder, id), put_back) in &notes.restored_jobs {
            notes.changed.insert((folder.clone(), id.clone()));
            if keys.make_whole(folder, id, put_back) == Wholeness::LacksState {
                let state = encode_state(0, "");
                match job_group_of(folder, self.label(folder, id)) {
                    Some(name) => {
                        drop(notes.due.entry(name).or_default().insert(id.clone(), state))
                    }
                    None => drop(keys.writes.insert(jobs::key(folder, "ready/", id), Some(state))),
                }
            }
        }
        let mut names: BTreeSet<_> = notes.due.keys().chain(&notes.restored).cloned().collect();
        for (folder, id) in &notes.changed {
            let Some(label) = self.label(folder, id) else { continue };
            keys.remove_ended(folder, id, &label);
            let Some(name) = job_group_of(folder, Some(label)) else { continue };
            names.insert(name.clone());
            if keys.has(folder, "job/", id)
                && let Some(state) = keys.value(&jobs::key(folder, "ready/", id))
            {
                notes.due.entry(name).or_default().insert(id.clone(), state);
            }
        }
        for name in names {
            let due = notes.due.remove(&name).unwrap_or_default();
            let is_restored = notes.restored.contains(&name);
            let is_changed = |id: &Bytes| notes.changed.contains(&(name.0.clone(), id.clone()));
            let seats = keys.seats(&name);
            let opened = seats.into_iter().filter(|id| is_restored || is_changed(id)).collect();
            let mut job_group = ModelJobGroup::read(&mut keys, name, due, opened);
            if is_restored {
                job_group.recover_from_restore();
            }
            job_group.keep_admitted(notes.failed.as_ref());
            job_group.admit_due();
            job_group.admit_blocked();
            job_group.write_record();
        }
        keys.writes.retain(|key, value| value.is_some() || self.current(key).is_some());
        keys.writes
    }

    pub(super) fn label(&self, folder: &[u8], id: &[u8]) -> Option<JobLabel> {
        JobLabel::from_value(&self.current(&jobs::key(folder, "label/", id))?.value)
    }
}

/// The keys of the model, after the writes so far.
pub(super) struct JobKeys<'a> {
    pub(super) model: &'a Model,
    pub(super) writes: Writes,
}

impl JobKeys<'_> {
    pub(super) fn value(&self, key: &Bytes) -> Option<Bytes> {
        match self.writes.get(key) {
            Some(written) => written.clone(),
            None => self.model.current(key).map(|kv| kv.value),
        }
    }

    pub(super) fn has(&self, folder: &[u8], kind: &str, id: &[u8]) -> bool {
        self.value(&jobs::key(folder, kind, id)).is_some()
    }

    /// Deletes a key, and returns the value that the key had.
    pub(super) fn take(&mut self, key: Bytes) -> Option<Bytes> {
        let value = self.value(&key);
        self.writes.insert(key, None);
        value
    }

    /// Step 1: deletes what ends with the payload of a job, or with its death.
    fn remove_ended(&mut self, folder: &[u8], id: &Bytes, label: &JobLabel) {
        let is_gone = !self.has(folder, "job/", id);
        if let Some(unique) = label.unique.as_ref().map(|unique| unique_key(folder, unique))
            && self.value(&unique).as_ref() == Some(id)
            && (is_gone || self.has(folder, "dead/", id))
        {
            self.take(unique);
        }
        if is_gone {
            self.take(jobs::key(folder, "label/", id));
            self.take(jobs::postponed_key(folder, id));
            if let Some(name) = &label.group {
                self.take(blocked_key(folder, name, id));
            }
            if label.has_steps {
                self.remove_steps(folder, id);
            }
        }
    }
}

struct ModelJobGroup<'a, 'm> {
    keys: &'a mut JobKeys<'m>,
    folder: Bytes,
    name: String,
    admitted: Vec<AdmittedJob>,
    /// The number of further admitted jobs, which keep their seats.
    seat_count: usize,
    /// The lowest id that a blocked job may have; `None` if no job is blocked.
    blocked_from: Option<Bytes>,
    due: BTreeMap<Bytes, Bytes>,
    /// Whether this command has made a job of the group ready.
    has_offered: bool,
}

impl<'a, 'm> ModelJobGroup<'a, 'm> {
    fn read(
        keys: &'a mut JobKeys<'m>,
        (folder, name): JobGroupName,
        due: BTreeMap<Bytes, Bytes>,
        opened_seats: Vec<Bytes>,
    ) -> Self {
        let GroupRecord { mut admitted, front, .. } =
            record_in(keys.value(&group_key(&folder, &name)));
        let job_group = (folder, name);
        keys.open_seats(&job_group, opened_seats, &mut admitted);
        let seat_count = keys.seats(&job_group).len();
        let is_idle = admitted.is_empty() && seat_count == 0 && due.is_empty();
        let blocked_from = if is_idle { Some(FIRST_ID) } else { front };
        let (folder, name) = job_group;
        Self { keys, folder, name, admitted, seat_count, blocked_from, due, has_offered: false }
    }

    /// Step 2: jobs that were admitted before the restore, and still run, stay admitted.
    fn recover_from_restore(&mut self) {
        self.blocked_from = Some(FIRST_ID);
        let model = self.keys.model;
        let former = model.versions.get(&group_key(&self.folder, &self.name), model.revision);
        let mut running = record_in(former.map(|kv| kv.value.clone())).admitted;
        for former in running.iter().filter(|_| model.has_job_steps()) {
            let is_ready = self.keys.value(&former.turn_key(&self.folder)).is_some();
            for job in self.admitted.iter_mut().filter(|job| is_ready && job.id == former.id) {
                job.turn = former.turn;
            }
        }
        running.extend(model.jobs_of_deleted_seats(&self.folder, &self.name));
        running.retain(|job| self.admitted.iter().all(|listed| listed.id != job.id));
        running.retain(|job| {
            self.has("taken/", &job.id) || self.is_in_ready(job) || self.is_postponed(job)
        });
        if running.is_empty() {
            return;
        }
        for job in &running {
            self.keys.take(blocked_key(&self.folder, &self.name, &job.id));
        }
        for job in &self.admitted {
            if let Some(state) = self.keys.take(job.turn_key(&self.folder)) {
                self.due.insert(job.id.clone(), state);
            }
        }
        self.admitted.retain(|job| !self.due.contains_key(&job.id));
        self.admitted.splice(..0, running);
    }

    /// Step 3: admitted jobs become ready when they are due, and stay admitted until they end.
    fn keep_admitted(&mut self, failed: Option<&Bytes>) {
        for job in self.admitted.clone() {
            if let Some(state) = self.due.remove(&job.id) {
                self.offer(&job.id, state);
            }
            let is_cancelled = !self.has("job/", &job.id);
            let has_failed = failed == Some(&job.id);
            if is_cancelled && !has_failed {
                self.keys.take(job.turn_key(&self.folder));
            }
            let is_unfinished = self.is_in_ready(&job)
                || self.is_postponed(&job)
                || self.has("taken/", &job.id)
                || self.has("later/", &job.id);
            if is_cancelled || has_failed || !is_unfinished {
                self.admitted.retain(|other| *other != job);
            }
        }
    }

    /// Step 4: any other due job is admitted or blocked.
    fn admit_due(&mut self) {
        for (id, state) in self.due.clone() {
            let is_behind_blocked = self.first_blocked().is_some_and(|first| first <= id);
            if is_behind_blocked || !self.has_room_for(&id) {
                self.keys.take(jobs::key(&self.folder, "ready/", &id));
                self.keys.writes.insert(blocked_key(&self.folder, &self.name, &id), Some(state));
                self.blocked_from = self.blocked_from.take().into_iter().chain([id]).min();
            } else {
                self.offer(&id, state);
                self.admitted.push(AdmittedJob { id, turn: 0 });
            }
        }
    }

    /// Step 5: the first blocked job is admitted if there is room.
    fn admit_blocked(&mut self) {
        while let Some(id) = self.first_blocked().filter(|id| self.has_room_for(id)) {
            let state = self.keys.take(blocked_key(&self.folder, &self.name, &id));
            if !self.has("job/", &id) || self.has("later/", &id) || self.has("dead/", &id) {
                continue;
            }
            let job = AdmittedJob { id, turn: self.keys.model.present() };
            self.keys.writes.insert(job.turn_key(&self.folder), state);
            self.admitted.push(job);
            return;
        }
    }

    fn write_record(mut self) {
        let key = group_key(&self.folder, &self.name);
        let front = self.first_blocked();
        let job_group = (self.folder, self.name);
        self.keys.close_seats(&job_group, &mut self.admitted);
        let seat_count = self.keys.seats(&job_group).len() as u32;
        let value = GroupRecord { front, admitted: self.admitted, seat_count }.to_value();
        if self.keys.value(&key) != value {
            self.keys.writes.insert(key, value);
        }
    }

    fn offer(&mut self, id: &Bytes, state: Bytes) {
        if !self.has("ready/", id) {
            self.keys.writes.insert(jobs::key(&self.folder, "ready/", id), Some(state));
        }
        self.has_offered = true;
    }

    fn has_room_for(&self, id: &Bytes) -> bool {
        let is_ready = |job: &AdmittedJob| self.is_in_ready(job) && !self.has("taken/", &job.id);
        let label = self.keys.value(&jobs::key(&self.folder, "label/", id));
        let concurrency = match label.and_then(|value| JobLabel::from_value(&value)) {
            Some(label) => label.concurrency as usize,
            None => 1,
        };
        !self.has_offered
            && !self.admitted.iter().any(is_ready)
            && self.admitted.len() + self.seat_count < concurrency
    }

    fn first_blocked(&self) -> Option<Bytes> {
        let key_of = |id: &[u8]| blocked_key(&self.folder, &self.name, id);
        let start = key_of(self.blocked_from.as_ref()?);
        // Ids begin with a digit.
        let end = key_of(b":");
        let model = self.keys.model;
        let stored = model.versions.span(&start, &end, model.present()).map(|kv| &kv.key);
        let written = self.keys.writes.keys().filter(|key| (&start..&end).contains(key));
        let first = stored.chain(written).filter(|key| self.keys.value(key).is_some()).min()?;
        Some(first.slice(key_of(b"").len()..))
    }

    fn is_in_ready(&self, job: &AdmittedJob) -> bool {
        self.has("ready/", &job.id) || self.keys.value(&job.turn_key(&self.folder)).is_some()
    }

    fn is_postponed(&self, job: &AdmittedJob) -> bool {
        self.keys.value(&jobs::postponed_key(&self.folder, &job.id)).is_some()
    }

    fn has(&self, kind: &str, id: &[u8]) -> bool {
        self.keys.has(&self.folder, kind, id)
    }
}

fn job_group_of(folder: &[u8], label: Option<JobLabel>) -> Option<JobGroupName> {
    Some((Bytes::copy_from_slice(folder), label?.group?))
}

/// Returns the job group whose record has this key.
fn job_group_of_record(key: &[u8]) -> Option<JobGroupName> {
    parts_before(key, "group/").find_map(|folder| {
        let (_, name) = str::from_utf8(&key[folder.len()..]).ok()?.split_once('.')?;
        let name = name.strip_suffix('.')?;
        (group_key(folder, name) == key).then(|| (Bytes::copy_from_slice(folder), name.to_owned()))
    })
}

/// Returns the start of a key up to each occurrence of a word.
fn parts_before<'a>(key: &'a [u8], word: &'a str) -> impl Iterator<Item = &'a [u8]> {
    let ends = (0..key.len()).filter(|end| key[*end..].starts_with(word.as_bytes()));
    ends.map(|end| &key[..end])
}

/// Returns the record in a value; an empty record for a missing or foreign value.
pub(super) fn record_in(value: Option<Bytes>) -> GroupRecord {
    value.as_ref().and_then(GroupRecord::from_value).unwrap_or_default()
}

/// Sorts before the id of each job.
const FIRST_ID: Bytes = Bytes::from_static(b"0");
