//! What follows from a change of a labelled job; see "Jobs" in `docs/state_machine.md`.
//!
//! The rules look only at keys. So they also hold after an acknowledgement by release 0.1.2, a
//! deletion by hand, and a restore.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;

use super::labels::{
    AdmittedJob, GroupRecord, JobLabel, LABEL, blocked_key, group_key, unique_key,
};
use super::{DEAD, LATER, PAYLOAD, READY, TAKEN, key, split};

/// The keys within the running command. Each method fails only if the state cannot be used.
pub trait JobKeys {
    /// That failure.
    type Error;

    /// Returns whether a key exists.
    ///
    /// # Errors
    ///
    /// See the trait.
    fn has(&self, key: &[u8]) -> Result<bool, Self::Error>;

    /// Returns the value of a key.
    ///
    /// # Errors
    ///
    /// See the trait.
    fn value(&self, key: &[u8]) -> Result<Option<Bytes>, Self::Error>;

    /// Returns the first key of a range.
    ///
    /// # Errors
    ///
    /// See the trait.
    fn first(&self, start: Bytes, end: Bytes) -> Result<Option<Bytes>, Self::Error>;

    /// Puts a key, or deletes it if it exists.
    ///
    /// # Errors
    ///
    /// See the trait.
    fn set(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), Self::Error>;
}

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
    /// Whether blocked jobs may lie before the front.
    is_restored: bool,
}

impl JobChanges {
    /// Returns the folder and the id, if the change of a key may concern a labelled job.
    pub fn job_of(changed: &[u8]) -> Option<(&[u8], &[u8])> {
        [PAYLOAD, READY, TAKEN, LATER, DEAD].into_iter().find_map(|kind| split(changed, kind))
    }

    /// Returns whether nothing follows from the command.
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.groups.is_empty()
    }

    /// Notes that the payload or the state of a job has changed.
    pub fn note_job(&mut self, folder: &[u8], id: &[u8]) {
        self.jobs.insert((Bytes::copy_from_slice(folder), Bytes::copy_from_slice(id)));
    }

    /// Notes a value that a restore has put or removed.
    pub fn note_restored(&mut self, changed: &[u8], value: &[u8]) {
        if let Some((folder, _)) = split(changed, LABEL)
            && let Some(group) = self.group(folder, JobLabel::from_value(value))
        {
            group.is_restored = true;
        }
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

    /// Removes the keys of ended jobs, and admits the next ones, at `revision`.
    ///
    /// # Errors
    ///
    /// Those of `keys`.
    pub fn settle<K: JobKeys>(mut self, keys: &mut K, revision: i64) -> Result<(), K::Error> {
        for (folder, id) in std::mem::take(&mut self.jobs) {
            self.settle_job(keys, &folder, &id)?;
        }
        for ((folder, name), changes) in self.groups {
            let stored = keys.value(&group_key(&folder, &name))?;
            let record =
                GroupRecord::decode(stored.clone().unwrap_or_default()).unwrap_or_default();
            let mut group =
                OpenGroup { keys, folder: &folder, name: &name, record, has_ready: false };
            group.settle(changes, revision)?;
            let value = Some(Bytes::from(group.record.encode_to_vec())).filter(|it| !it.is_empty());
            if value != stored {
                keys.set(group_key(&folder, &name), value)?;
            }
        }
        Ok(())
    }

    fn settle_job<K: JobKeys>(
        &mut self,
        keys: &mut K,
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
pub fn label_of<K: JobKeys>(
    keys: &K,
    (folder, id): (&[u8], &[u8]),
) -> Result<Option<JobLabel>, K::Error> {
    Ok(keys.value(&key(folder, LABEL, id))?.and_then(|it| JobLabel::from_value(&it)))
}

struct OpenGroup<'a, K> {
    keys: &'a mut K,
    folder: &'a [u8],
    name: &'a str,
    record: GroupRecord,
    /// A group offers one job at a time, so that it cannot crowd others out.
    has_ready: bool,
}

impl<K: JobKeys> OpenGroup<'_, K> {
    fn settle(&mut self, mut changes: GroupChanges, revision: i64) -> Result<(), K::Error> {
        let has_lost_record = self.record.admitted.is_empty() && changes.due.is_empty();
        if changes.is_restored || has_lost_record {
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

    /// Returns whether an admitted job still counts.
    fn keeps_turn(&mut self, job: &AdmittedJob) -> Result<bool, K::Error> {
        let has = |kind| self.keys.has(&key(self.folder, kind, &job.id));
        if has(TAKEN)? {
            return Ok(true);
        }
        if !has(PAYLOAD)? {
            return self.keys.set(job.turn_key(self.folder), None).map(|()| false);
        }
        let is_ready = has(READY)? || self.keys.has(&job.turn_key(self.folder))?;
        self.has_ready |= is_ready;
        Ok(is_ready || has(LATER)?)
    }

    fn admit_front(&mut self, turn: i64) -> Result<(), K::Error> {
        while let Some(id) = self.record.front.clone()
            && self.has_room_for(&id)?
        {
            let state = self.keys.value(&self.blocked(&id))?;
            self.keys.set(self.blocked(&id), None)?;
            self.advance_front()?;
            if self.keys.has(&key(self.folder, PAYLOAD, &id))? {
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
