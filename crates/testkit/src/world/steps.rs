//! Reads of members: long reads in several steps, and the limits that watches reached.

use prost::Message;
use quorate_kv_api::{
    Event, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeResponse, Read, TxnRequest,
    TxnResponse, V2Read, V2Response,
};
use quorate_mvcc::{Reader, RequestError, StoreHash, WatchBatch, WatchPosition};
use quorate_types::Instant;

use crate::counts::Counts;
use crate::plan::Limits;

/// Executes one read in steps, as a real member does. No step depends on events between them,
/// because all steps read from one view of the store; so they run without a pause.
pub(super) struct ReadSteps {
    records_max: usize,
    /// Number of steps that left work to do.
    reads_paused: u64,
    hashes_paused: u64,
}

impl ReadSteps {
    pub(super) fn new(records_max: usize) -> Self {
        Self { records_max, reads_paused: 0, hashes_paused: 0 }
    }

    pub(super) fn range(
        &mut self,
        reader: &Reader,
        read: &Read,
    ) -> Result<RangeResponse, RequestError> {
        if read.range.range_end.is_empty() && !read.is_part {
            return reader.range(&read.range);
        }
        let mut ranging = reader.ranging(&read.range, read.is_part)?;
        to_end(&mut self.reads_paused, || ranging.step(self.records_max))
    }

    pub(super) fn txn(
        &mut self,
        reader: &Reader,
        txn: &TxnRequest,
    ) -> Result<TxnResponse, RequestError> {
        let mut reading = reader.reading(txn)?;
        to_end(&mut self.reads_paused, || reading.step(self.records_max))
    }

    pub(super) fn time_to_live(
        &mut self,
        reader: &Reader,
        request: &LeaseTimeToLiveRequest,
        now: Instant,
    ) -> Result<LeaseTimeToLiveResponse, RequestError> {
        let mut reading = reader.lease_reading(request, now)?;
        to_end(&mut self.reads_paused, || reading.step(self.records_max))
    }

    pub(super) fn v2(
        &mut self,
        reader: &Reader,
        read: &V2Read,
        now: Instant,
    ) -> Result<V2Response, RequestError> {
        let mut reading = reader.v2_reading(read, now)?;
        to_end(&mut self.reads_paused, || reading.step(self.records_max))
    }

    pub(super) fn hash(
        &mut self,
        reader: &Reader,
        revision: i64,
    ) -> Result<StoreHash, RequestError> {
        let mut hashing = reader.hashing(revision)?;
        to_end(&mut self.hashes_paused, || Ok(hashing.step(self.records_max)?))
    }

    /// Counts the read if it took several steps.
    pub(super) fn count(&self, counts: &mut Counts) {
        counts.reads_in_steps += u64::from(self.reads_paused > 0);
        // The first step of a hash only looks for a key.
        counts.hashes_in_steps += u64::from(self.hashes_paused > 1);
    }
}

fn to_end<R>(
    paused: &mut u64,
    mut step: impl FnMut() -> Result<Option<R>, RequestError>,
) -> Result<R, RequestError> {
    loop {
        if let Some(found) = step()? {
            return Ok(found);
        }
        *paused += 1;
    }
}

/// Counts the limit that ended the scan of a watch at `from`, if one did.
pub(super) fn note_limits(
    limits: &Limits,
    from: WatchPosition,
    batch: &WatchBatch,
    counts: &mut Counts,
) {
    if batch.fragment || batch.next.revision > batch.revision {
        return;
    }
    let mut revisions: Vec<i64> = batch.events.iter().map(Event::revision).collect();
    revisions.dedup();
    let size: usize = batch.events.iter().map(Event::encoded_len).sum();
    // In memory a scan covers as many revisions as a batch may have.
    let looked_at = usize::try_from(batch.next.revision - from.revision).unwrap_or(0);
    if revisions.len() >= limits.watch_revisions_max {
        counts.watch_batches_full += 1;
    } else if size as u64 >= limits.watch_batch_size {
        counts.watch_batches_large += 1;
    } else if revisions.is_empty() && looked_at != limits.watch_revisions_max {
        counts.watch_looks_cut += 1;
    }
}
