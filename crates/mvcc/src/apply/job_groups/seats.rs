//! Keeps the record of a wide job group short, so that a step costs the same for any concurrency.
//!
//! The rules of a group see only the list in its record. Jobs that have changed are moved there
//! before the rules run. Afterwards all but the last few get a key of their own, a seat.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_kv_api::jobs::labels::{AdmittedJob, GroupRecord, LISTED_MAX, SEAT_VALUE, seat_key};

use super::JobGroupChanges;
use super::draft::JobDraft;
use crate::StoreError;

pub(super) struct JobGroupSeats<'a> {
    folder: &'a [u8],
    name: &'a str,
    /// The jobs that were moved to the list, and whose seats are still stored.
    listed: BTreeSet<Bytes>,
}

impl<'a> JobGroupSeats<'a> {
    /// Moves the changed jobs that have seats to the start of the list; after a restore, all.
    pub(super) fn open(
        keys: &JobDraft<'_, '_>,
        (folder, name): (&'a [u8], &'a str),
        record: &mut GroupRecord,
        changes: &JobGroupChanges,
    ) -> Result<Self, StoreError> {
        let key_of = |id: &[u8]| seat_key(folder, name, id);
        let mut listed = BTreeSet::new();
        if changes.restored.is_some() {
            let start_size = key_of(b"").len();
            let seats = keys.stored_keys((key_of(b"0"), key_of(b":")))?;
            listed.extend(seats.into_iter().map(|seat| seat.slice(start_size..)));
            record.seat_count = 0;
        } else if record.seat_count > 0 {
            for id in &changes.changed {
                if keys.has(&key_of(id))? {
                    listed.insert(id.clone());
                }
            }
            record.seat_count = record.seat_count.saturating_sub(listed.len() as u32);
        }
        let is_new = |id: &&Bytes| record.admitted.iter().all(|job| job.id != *id);
        let jobs = listed.iter().filter(is_new).map(|id| AdmittedJob { id: id.clone(), turn: 0 });
        let jobs = Vec::from_iter(jobs);
        record.admitted.splice(..0, jobs);
        Ok(Self { folder, name, listed })
    }

    /// Gives all but the last jobs of the list a seat, and deletes the seats of the others.
    pub(super) fn close(
        mut self,
        keys: &mut JobDraft<'_, '_>,
        record: &mut GroupRecord,
    ) -> Result<(), StoreError> {
        let surplus = record.admitted.len().saturating_sub(LISTED_MAX);
        for (position, job) in std::mem::take(&mut record.admitted).into_iter().enumerate() {
            // Only the list has the turn by which such a state is found.
            if position >= surplus || keys.has(&job.turn_key(self.folder))? {
                record.admitted.push(job);
                continue;
            }
            record.seat_count += 1;
            let seat = seat_key(self.folder, self.name, &job.id);
            self.listed.remove(&job.id);
            if !keys.has(&seat)? {
                keys.put(seat, SEAT_VALUE);
            }
        }
        self.listed.iter().try_for_each(|id| keys.delete(seat_key(self.folder, self.name, id)))
    }
}
