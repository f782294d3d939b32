//! The seats of job groups in the model. Their number is never kept, but counted in the keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_kv_api::jobs::labels::{AdmittedJob, LISTED_MAX, SEAT_VALUE, seat_key};

use super::Model;
use super::job_groups::{JobGroupName, JobKeys};

impl Model {
    /// Returns the jobs whose seats the running restore has deleted.
    pub(super) fn jobs_of_deleted_seats(&self, folder: &[u8], name: &str) -> Vec<AdmittedJob> {
        let start = seat_key(folder, name, b"");
        let deleted = self.own_changes().iter().filter(|change| change.now.is_none());
        let seats = deleted.filter(|change| change.key.starts_with(&start));
        seats.map(|seat| AdmittedJob { id: seat.key.slice(start.len()..), turn: 0 }).collect()
    }
}

impl JobKeys<'_> {
    /// Returns the ids of the jobs that have seats.
    pub(super) fn seats(&self, (folder, name): &JobGroupName) -> Vec<Bytes> {
        let [prefix, start, end] = [&b""[..], b"0", b":"].map(|id| seat_key(folder, name, id));
        let stored = self.model.versions.span(&start, &end, self.model.present());
        let written = self.writes.range(start.clone()..end.clone()).map(|(key, _)| key);
        let keys = BTreeSet::from_iter(stored.map(|kv| &kv.key).chain(written));
        let seats = keys.into_iter().filter(|key| self.value(key).is_some());
        seats.map(|key| key.slice(prefix.len()..)).collect()
    }

    /// Moves jobs from their seats to the start of the list.
    pub(super) fn open_seats(
        &mut self,
        (folder, name): &JobGroupName,
        ids: Vec<Bytes>,
        listed: &mut Vec<AdmittedJob>,
    ) {
        for id in ids.into_iter().rev() {
            self.take(seat_key(folder, name, &id));
            if listed.iter().all(|job| job.id != id) {
                listed.insert(0, AdmittedJob { id, turn: 0 });
            }
        }
    }

    /// Moves all but the last jobs of the list to seats, unless they wait under their turn.
    pub(super) fn close_seats(
        &mut self,
        (folder, name): &JobGroupName,
        listed: &mut Vec<AdmittedJob>,
    ) {
        if !self.model.has_job_steps() {
            return;
        }
        let last = listed.split_off(listed.len().saturating_sub(LISTED_MAX));
        for job in std::mem::take(listed) {
            if self.value(&job.turn_key(folder)).is_some() {
                listed.push(job);
                continue;
            }
            let seat = seat_key(folder, name, &job.id);
            if self.model.current(&seat).is_some() {
                self.writes.remove(&seat);
            } else {
                self.writes.insert(seat, Some(SEAT_VALUE));
            }
        }
        listed.extend(last);
    }
}
