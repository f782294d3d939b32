//! Decides which jobs of one job group are admitted, and which are blocked.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::jobs::labels::{AdmittedJob, GroupRecord, blocked_key, group_key};
use quorate_kv_api::jobs::{DEAD, LATER, PAYLOAD, READY, TAKEN, key, postponed_key};

use super::draft::JobDraft;
use super::seats::JobGroupSeats;
use super::{JobGroupChanges, JobRules};
use crate::StoreError;

/// Applies the rules to one job group, and writes its record if that has changed.
pub(super) fn settle_job_group(
    keys: &mut JobDraft<'_, '_>,
    folder: &[u8],
    name: &str,
    changes: JobGroupChanges,
    rules: JobRules,
) -> Result<(), StoreError> {
    let record_key = group_key(folder, name);
    let stored = keys.value(&record_key)?;
    let mut record = stored.as_ref().and_then(GroupRecord::from_value).unwrap_or_default();
    let mut seats = None;
    if rules.has_steps {
        keep_turns(keys, folder, &mut record, &changes)?;
        seats = Some(JobGroupSeats::open(keys, (folder, name), &mut record, &changes)?);
    } else {
        record.seat_count = 0;
    }
    let mut job_group = OpenJobGroup { keys, folder, name, record, has_ready: false };
    job_group.settle(changes, rules.revision)?;
    let mut record = job_group.record;
    if let Some(seats) = seats {
        seats.close(keys, &mut record)?;
    }
    let value = record.to_value();
    if value != stored {
        keys.set(record_key, value)?;
    }
    Ok(())
}

/// A restored record may list a job with an earlier turn than that under which it is ready.
fn keep_turns(
    keys: &JobDraft<'_, '_>,
    folder: &[u8],
    record: &mut GroupRecord,
    changes: &JobGroupChanges,
) -> Result<(), StoreError> {
    for former in changes.restored.iter().flatten() {
        if let Some(job) = record.admitted.iter_mut().find(|job| job.id == former.id)
            && keys.has(&former.turn_key(folder))?
        {
            job.turn = former.turn;
        }
    }
    Ok(())
}

struct OpenJobGroup<'a, 's, 'p> {
    keys: &'a mut JobDraft<'s, 'p>,
    folder: &'a [u8],
    name: &'a str,
    record: GroupRecord,
    /// A job group offers one job at a time, so that it cannot crowd other groups out.
    has_ready: bool,
}

impl OpenJobGroup<'_, '_, '_> {
    fn settle(&mut self, mut changes: JobGroupChanges, revision: i64) -> Result<(), StoreError> {
        let has_lost_record = self.admitted_count() == 0 && changes.due.is_empty();
        self.readmit_running(&mut changes)?;
        if changes.restored.is_some() || has_lost_record {
            self.record.front = Some(Bytes::from_static(b"0"));
        }
        self.advance_front()?;
        self.review_admitted(&mut changes)?;
        self.admit_or_block(changes.due)?;
        self.admit_front(revision)
    }

    /// Admits the jobs again that have started since an undone revision, in place of ready jobs.
    fn readmit_running(&mut self, changes: &mut JobGroupChanges) -> Result<(), StoreError> {
        let mut running = Vec::new();
        for job in changes.restored.iter().flatten() {
            let is_listed = self.record.admitted.iter().any(|listed| listed.id == job.id);
            if !is_listed && self.is_taken_or_claimable(job)? {
                self.keys.delete(self.blocked_key(&job.id))?;
                running.push(job.clone());
            }
        }
        if running.is_empty() {
            return Ok(());
        }
        for job in std::mem::replace(&mut self.record.admitted, running) {
            if let Some(state) = self.keys.value(&job.turn_key(self.folder))? {
                self.keys.delete(job.turn_key(self.folder))?;
                changes.due.insert(job.id, state);
            } else if !changes.due.contains_key(&job.id) {
                self.record.admitted.push(job);
            }
        }
        Ok(())
    }

    fn is_taken_or_claimable(&self, job: &AdmittedJob) -> Result<bool, StoreError> {
        Ok(self.has_key(TAKEN, &job.id)? || self.is_ready(job)? || self.is_postponed(job)?)
    }

    /// Makes the admitted jobs ready that are due, and drops those that no longer count.
    fn review_admitted(&mut self, changes: &mut JobGroupChanges) -> Result<(), StoreError> {
        for job in std::mem::take(&mut self.record.admitted) {
            if let Some(state) = changes.due.remove(&job.id) {
                self.make_ready(&job.id, state)?;
            }
            if changes.failed.as_ref() != Some(&job.id) && self.review_job(&job)? {
                self.record.admitted.push(job);
            }
        }
        Ok(())
    }

    /// Notes an admitted job that is ready, and removes the state of a cancelled job. Returns
    /// whether the job stays admitted.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M491))]
    fn review_job(&mut self, job: &AdmittedJob) -> Result<bool, StoreError> {
        if !self.has_key(PAYLOAD, &job.id)? {
            self.keys.delete(job.turn_key(self.folder))?;
            return Ok(false);
        }
        if self.has_key(TAKEN, &job.id)? {
            return Ok(true);
        }
        let is_ready = self.is_ready(job)?;
        self.has_ready |= is_ready;
        Ok(is_ready || self.has_key(LATER, &job.id)? || self.is_postponed(job)?)
    }

    /// Admits each due job that has room and no older blocked job, and blocks the others.
    fn admit_or_block(&mut self, due: BTreeMap<Bytes, Bytes>) -> Result<(), StoreError> {
        for (id, state) in due {
            let is_first = self.record.front.as_ref().is_none_or(|front| id < *front);
            if is_first && self.has_room_for(&id)? {
                self.make_ready(&id, state)?;
                self.record.admitted.push(AdmittedJob { id, turn: 0 });
                continue;
            }
            self.keys.delete(key(self.folder, READY, &id))?;
            self.keys.put(self.blocked_key(&id), state);
            if is_first {
                self.record.front = Some(id);
            }
        }
        Ok(())
    }

    fn admit_front(&mut self, revision: i64) -> Result<(), StoreError> {
        while let Some(id) = self.record.front.clone()
            && self.has_room_for(&id)?
        {
            let state = self.keys.value(&self.blocked_key(&id))?;
            self.keys.delete(self.blocked_key(&id))?;
            self.advance_front()?;
            // An undo may have blocked a job again that has gone on since.
            if self.has_key(PAYLOAD, &id)?
                && !self.has_key(LATER, &id)?
                && !self.has_key(DEAD, &id)?
            {
                let job = AdmittedJob { id, turn: revision };
                self.keys.set(job.turn_key(self.folder), state)?;
                self.record.admitted.push(job);
                self.has_ready = true;
            }
        }
        Ok(())
    }

    fn has_room_for(&self, id: &[u8]) -> Result<bool, StoreError> {
        if self.has_ready {
            return Ok(false);
        }
        let concurrency = match self.keys.label(self.folder, id)? {
            Some(label) => label.concurrency,
            None => 1,
        };
        Ok(self.admitted_count() < concurrency as usize)
    }

    fn admitted_count(&self) -> usize {
        self.record.admitted.len() + self.record.seat_count as usize
    }

    fn make_ready(&mut self, id: &[u8], state: Bytes) -> Result<(), StoreError> {
        self.has_ready = true;
        let ready = key(self.folder, READY, id);
        if !self.keys.has(&ready)? {
            self.keys.put(ready, state);
        }
        Ok(())
    }

    /// Moves the front to the next blocked job, unless the job at the front is blocked.
    fn advance_front(&mut self) -> Result<(), StoreError> {
        let Some(front) = self.record.front.as_ref().map(|id| self.blocked_key(id)) else {
            return Ok(());
        };
        if !self.keys.has(&front)? {
            let end = self.blocked_key(b":");
            let start_size = end.len() - 1;
            let next = self.keys.first_key(front.min(end.clone()), end)?;
            self.record.front = next.map(|key| key.slice(start_size..));
        }
        Ok(())
    }

    fn is_ready(&self, job: &AdmittedJob) -> Result<bool, StoreError> {
        Ok(self.has_key(READY, &job.id)? || self.keys.has(&job.turn_key(self.folder))?)
    }

    fn is_postponed(&self, job: &AdmittedJob) -> Result<bool, StoreError> {
        self.keys.has(&postponed_key(self.folder, &job.id))
    }

    fn has_key(&self, kind: &str, id: &[u8]) -> Result<bool, StoreError> {
        self.keys.has(&key(self.folder, kind, id))
    }

    fn blocked_key(&self, id: &[u8]) -> Bytes {
        blocked_key(self.folder, self.name, id)
    }
}
