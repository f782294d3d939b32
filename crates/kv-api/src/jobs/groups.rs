//! What follows from a change of a labelled job; see "Jobs" in `docs/state_machine.md`.
//!
//! The rules look only at keys. So they also hold after an acknowledgement by release 0.1.2, a
//! deletion by hand, and a restore.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::labels::{
    AdmittedJob, BLOCKED, GROUP, GroupRecord, JobLabel, LABEL, blocked_key, group_key, split_named,
    unique_key,
};
use super::{DEAD, LATER, PAYLOAD, READY, TAKEN, key, postponed_key, split};
use crate::follow_up::{FollowUp, LiveKeys};
use crate::key_after;

/// The labelled jobs and the groups that the running command has changed.
#[derive(Debug, Default)]
pub struct JobChanges {
    /// By folder and id.
    jobs: BTreeSet<(Bytes, Bytes)>,
    /// By folder and name.
    groups: BTreeMap<(Bytes, String), GroupChanges>,
}

#[derive(Debug, Default)]
struct GroupChanges {
    /// The jobs that want to be ready, with their states.
    due: BTreeMap<Bytes, Bytes>,
    /// A job that lets others start during its backoff.
    failed: Option<Bytes>,
    /// After a restore: the jobs that were admitted before it.
    restored: Option<Vec<AdmittedJob>>,
}

impl JobChanges {
    /// Returns the folder and the id, if the change of a key may concern a labelled job.
    pub fn job_of(changed: &[u8]) -> Option<(&[u8], &[u8])> {
        let (start, id) = split(changed, "")?;
        let folder = [PAYLOAD, READY, TAKEN, LATER, DEAD]
            .into_iter()
            .find_map(|kind| start.strip_suffix(kind.as_bytes()));
        let before_turn = || Some(split(start, READY)?.0);
        Some((folder.or_else(before_turn)?, id))
    }

    /// Returns whether nothing follows from the command.
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.groups.is_empty()
    }

    /// Notes that the payload or the state of a job has changed.
    pub fn note_job(&mut self, folder: &[u8], id: &[u8]) {
        self.jobs.insert((Bytes::copy_from_slice(folder), Bytes::copy_from_slice(id)));
    }

    /// Notes that a restore is about to give a key another value, or none.
    ///
    /// # Errors
    ///
    /// Those of `keys`.
    pub fn note_restoring<K: LiveKeys>(
        &mut self,
        keys: &K,
        changed: &[u8],
        new: Option<Bytes>,
    ) -> Result<(), K::Error> {
        if let Some((folder, name)) = split_named(changed, GROUP) {
            let read = |value: Option<Bytes>| value.map(|it| GroupRecord::from_value(&it));
            let present = read(keys.value(changed)?);
            // A key of the application may only look like a record.
            if present != Some(None) && read(new) != Some(None) {
                let group = self.groups.entry((Bytes::copy_from_slice(folder), name.to_owned()));
                group.or_default().restored = Some(present.flatten().unwrap_or_default().admitted);
            }
            return Ok(());
        }
        let Some((start, id)) = split(changed, "") else { return Ok(()) };
        let (folder, label) = match (split(changed, LABEL), split_named(start, BLOCKED)) {
            (Some((folder, _)), _) => {
                (folder, new.or(keys.value(changed)?).and_then(|it| JobLabel::from_value(&it)))
            }
            (_, Some((folder, _))) => (folder, label_of(keys, (folder, id))?),
            _ => return Ok(()),
        };
        if let Some(group) = self.group(folder, label) {
            group.restored.get_or_insert_default();
        }
        Ok(())
    }

    /// Takes the state of a job that would become ready. Returns false if it has no group.
    pub fn note_due(
        &mut self,
        (folder, id): (&[u8], &[u8]),
        label: Option<JobLabel>,
        state: Bytes,
    ) -> bool {
        self.group(folder, label)
            .map(|it| it.due.insert(Bytes::copy_from_slice(id), state))
            .is_some()
    }

    /// Notes that an attempt has failed. Only a group that runs in order waits for the next one.
    pub fn note_failure(&mut self, folder: &[u8], id: &Bytes, label: Option<JobLabel>) {
        if let Some(group) = self.group(folder, label.filter(|it| it.concurrency > 1)) {
            group.failed = Some(id.clone());
        }
    }

    /// Returns the writes that remove the keys of ended jobs, and admit the next ones.
    ///
    /// # Errors
    ///
    /// Those of `keys`.
    pub fn settle<K: LiveKeys>(mut self, stored: &K, revision: i64) -> Result<FollowUp, K::Error> {
        let mut draft = JobDraft { stored, writes: FollowUp::new() };
        let keys = &mut draft;
        for (folder, id) in std::mem::take(&mut self.jobs) {
            self.settle_job(keys, &folder, &id)?;
        }
        for ((folder, name), changes) in self.groups {
            let stored = keys.value(&group_key(&folder, &name))?;
            let record =
                GroupRecord::from_value(&stored.clone().unwrap_or_default()).unwrap_or_default();
            let mut group =
                OpenGroup { keys, folder: &folder, name: &name, record, has_ready: false };
            group.settle(changes, revision)?;
            let value = group.record.to_value();
            if value != stored {
                keys.set(group_key(&folder, &name), value)?;
            }
        }
        Ok(draft.writes)
    }

    fn settle_job<K: LiveKeys>(
        &mut self,
        keys: &mut JobDraft<'_, K>,
        folder: &[u8],
        id: &Bytes,
    ) -> Result<(), K::Error> {
        let Some(label) = label_of(keys, (folder, id))? else { return Ok(()) };
        let exists = keys.has(&key(folder, PAYLOAD, id))?;
        if let Some(unique) = label.unique.as_ref().map(|it| unique_key(folder, it))
            && (!exists || keys.has(&key(folder, DEAD, id))?)
            && keys.value(&unique)?.as_ref() == Some(id)
        {
            keys.set(unique, None)?;
        }
        if !exists {
            keys.set(key(folder, LABEL, id), None)?;
            keys.set(postponed_key(folder, id), None)?;
            label.group.iter().try_for_each(|it| keys.set(blocked_key(folder, it, id), None))?;
        }
        if let Some(group) = self.group(folder, Some(label)).filter(|_| exists) {
            group.due.extend(keys.value(&key(folder, READY, id))?.map(|state| (id.clone(), state)));
        }
        Ok(())
    }

    fn group(&mut self, folder: &[u8], label: Option<JobLabel>) -> Option<&mut GroupChanges> {
        let name = label?.group?;
        Some(self.groups.entry((Bytes::copy_from_slice(folder), name)).or_default())
    }
}

/// Returns the label of the job with a folder and an id.
///
/// # Errors
///
/// Those of `keys`.
pub fn label_of<K: LiveKeys>(
    keys: &K,
    (folder, id): (&[u8], &[u8]),
) -> Result<Option<JobLabel>, K::Error> {
    Ok(keys.value(&key(folder, LABEL, id))?.and_then(|it| JobLabel::from_value(&it)))
}

/// The stored keys with the writes so far above them.
struct JobDraft<'a, K> {
    stored: &'a K,
    writes: FollowUp,
}

impl<K: LiveKeys> JobDraft<'_, K> {
    fn set(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), K::Error> {
        match value.is_some() || self.stored.has(&key)? {
            true => self.writes.insert(key, value),
            false => self.writes.remove(&key),
        };
        Ok(())
    }
}

impl<K: LiveKeys> LiveKeys for JobDraft<'_, K> {
    type Error = K::Error;

    fn has(&self, key: &[u8]) -> Result<bool, K::Error> {
        self.writes.get(key).map_or_else(|| self.stored.has(key), |value| Ok(value.is_some()))
    }

    fn value(&self, key: &[u8]) -> Result<Option<Bytes>, K::Error> {
        self.writes.get(key).cloned().map_or_else(|| self.stored.value(key), Ok)
    }

    fn first(&self, start: Bytes, end: Bytes) -> Result<Option<Bytes>, K::Error> {
        let mut stored = self.stored.first(start.clone(), end.clone())?;
        while let Some(deleted) = stored.take_if(|key| self.writes.get(key) == Some(&None)) {
            stored = self.stored.first(key_after(&deleted), end.clone())?;
        }
        let put = self.writes.range(start..end).find(|(_, value)| value.is_some());
        Ok(stored.into_iter().chain(put.map(|(key, _)| key.clone())).min())
    }
}

struct OpenGroup<'a, 's, K> {
    keys: &'a mut JobDraft<'s, K>,
    folder: &'a [u8],
    name: &'a str,
    record: GroupRecord,
    /// A group offers one job at a time, so that it cannot crowd others out.
    has_ready: bool,
}

impl<K: LiveKeys> OpenGroup<'_, '_, K> {
    fn settle(&mut self, mut changes: GroupChanges, revision: i64) -> Result<(), K::Error> {
        let has_lost_record = self.record.admitted.is_empty() && changes.due.is_empty();
        self.keep_running(&mut changes)?;
        if changes.restored.is_some() || has_lost_record {
            self.record.front = Some(Bytes::from_static(b"0"));
        }
        self.advance_front()?;
        for job in std::mem::take(&mut self.record.admitted) {
            if let Some(state) = changes.due.remove(&job.id) {
                self.make_ready(&job.id, state)?;
            }
            if changes.failed.as_ref() != Some(&job.id) && self.keeps_turn(&job)? {
                self.record.admitted.push(job);
            }
        }
        for (id, state) in changes.due {
            let is_first = self.record.front.as_ref().is_none_or(|front| id < *front);
            if is_first && self.has_room_for(&id)? {
                self.make_ready(&id, state)?;
                self.record.admitted.push(AdmittedJob { id, turn: 0 });
                continue;
            }
            self.keys.set(key(self.folder, READY, &id), None)?;
            self.keys.set(self.blocked(&id), Some(state))?;
            if is_first {
                self.record.front = Some(id);
            }
        }
        self.admit_front(revision)
    }

    /// Admits the jobs again that have started since an undone revision, in place of ready ones.
    fn keep_running(&mut self, changes: &mut GroupChanges) -> Result<(), K::Error> {
        let mut running = Vec::new();
        for job in changes.restored.iter().flatten() {
            let has = |key: Bytes| self.keys.has(&key);
            if self.record.admitted.iter().all(|it| it.id != job.id)
                && (has(key(self.folder, TAKEN, &job.id))?
                    || has(key(self.folder, READY, &job.id))?
                    || has(job.turn_key(self.folder))?
                    || has(postponed_key(self.folder, &job.id))?)
            {
                self.keys.set(self.blocked(&job.id), None)?;
                running.push(job.clone());
            }
        }
        if running.is_empty() {
            return Ok(());
        }
        for job in std::mem::replace(&mut self.record.admitted, running) {
            if let Some(state) = self.keys.value(&job.turn_key(self.folder))? {
                self.keys.set(job.turn_key(self.folder), None)?;
                changes.due.insert(job.id, state);
            } else if !changes.due.contains_key(&job.id) {
                self.record.admitted.push(job);
            }
        }
        Ok(())
    }

    /// Returns whether an admitted job still counts.
    fn keeps_turn(&mut self, job: &AdmittedJob) -> Result<bool, K::Error> {
        let has = |kind| self.keys.has(&key(self.folder, kind, &job.id));

        if !has(PAYLOAD)? {
            return self.keys.set(job.turn_key(self.folder), None).map(|()| false);
        }
        if has(TAKEN)? {
            return Ok(true);
        }
        let is_ready = has(READY)? || self.keys.has(&job.turn_key(self.folder))?;
        self.has_ready |= is_ready;
        Ok(is_ready || has(LATER)? || self.keys.has(&postponed_key(self.folder, &job.id))?)
    }

    fn admit_front(&mut self, turn: i64) -> Result<(), K::Error> {
        while let Some(id) = self.record.front.clone()
            && self.has_room_for(&id)?
        {
            let state = self.keys.value(&self.blocked(&id))?;
            self.keys.set(self.blocked(&id), None)?;
            self.advance_front()?;
            // An undo may have blocked a job again that has gone on since.
            let has = |kind| self.keys.has(&key(self.folder, kind, &id));
            if has(PAYLOAD)? && !has(LATER)? && !has(DEAD)? {
                let job = AdmittedJob { id, turn };
                self.keys.set(job.turn_key(self.folder), state)?;
                self.record.admitted.push(job);
                self.has_ready = true;
            }
        }
        Ok(())
    }

    fn has_room_for(&self, id: &[u8]) -> Result<bool, K::Error> {
        if self.has_ready {
            return Ok(false);
        }
        let concurrency = label_of(self.keys, (self.folder, id))?.map_or(1, |it| it.concurrency);
        Ok(self.record.admitted.len() < concurrency as usize)
    }

    fn make_ready(&mut self, id: &[u8], state: Bytes) -> Result<(), K::Error> {
        self.has_ready = true;
        let ready = key(self.folder, READY, id);
        if self.keys.has(&ready)? { Ok(()) } else { self.keys.set(ready, Some(state)) }
    }

    /// Moves the front to the next job that is blocked, unless its own one is.
    fn advance_front(&mut self) -> Result<(), K::Error> {
        let Some(front) = self.record.front.as_ref().map(|id| self.blocked(id)) else {
            return Ok(());
        };
        if !self.keys.has(&front)? {
            let end = self.blocked(b":");
            let start_size = end.len() - 1;
            let next = self.keys.first(front.min(end.clone()), end)?;
            self.record.front = next.map(|key| key.slice(start_size..));
        }
        Ok(())
    }

    fn blocked(&self, id: &[u8]) -> Bytes {
        blocked_key(self.folder, self.name, id)
    }
}
