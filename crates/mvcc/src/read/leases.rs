//! Reads of leases.

use quorate_kv_api::{
    LeaseLeasesResponse, LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    ResponseHeader, key_after,
};
use quorate_storage::{Direction, KeyRange};
use quorate_types::Instant;

use crate::budget::Budget;
use crate::keys::response::{ResponseRoom, response_size};
use crate::keys::source::ViewSource;
use crate::lease::record::{attachments, decode_lease, lease_key, user_key};
use crate::{LEASE_KEYS, LEASES, Reader, RequestError};

impl Reader {
    /// Returns the remaining time of a lease at `now` by this member's clock, and its keys if
    /// requested. The time is rounded down to seconds; only the leader's clock decides about the
    /// expiry. For a missing lease it is -1, the granted time is 0, and there are no keys.
    ///
    /// The attached keys are read from the engine, so the cost grows with their number: see
    /// [`Self::lease_reading`].
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`KvError::ResponseTooLarge`]; [`RequestError::Failed`].
    ///
    /// [`KvError::ResponseTooLarge`]: quorate_kv_api::KvError::ResponseTooLarge
    pub fn time_to_live(
        &self,
        request: &LeaseTimeToLiveRequest,
        now: Instant,
    ) -> Result<LeaseTimeToLiveResponse, RequestError> {
        let mut reading = self.lease_reading(request, now)?;
        loop {
            if let Some(response) = reading.step(usize::MAX)? {
                return Ok(response);
            }
        }
    }

    /// Returns the same in steps, for callers that must not block for long.
    ///
    /// # Errors
    ///
    /// As [`Self::time_to_live`].
    pub fn lease_reading(
        &self,
        request: &LeaseTimeToLiveRequest,
        now: Instant,
    ) -> Result<LeaseReading, RequestError> {
        let id = request.id;
        let (source, head) = self.consistent_view()?;
        let header = ResponseHeader::at(head.revision);
        let key = lease_key(id);
        let mut response = LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() };
        let mut rows = None;
        if let Some(record) = source.view.get(LEASES, &key)? {
            let (_, lease) = decode_lease(&key, &record)?;
            let remaining = self.shared.lessor().remaining(id, &lease, now);
            response.ttl = i64::try_from(remaining.as_secs()).unwrap_or(i64::MAX);
            response.granted_ttl = lease.granted_ttl;
            rows = request.keys.then(|| attachments(id));
        }
        Ok(LeaseReading { source, response, rows, room: ResponseRoom::new(true) })
    }

    /// Returns the number of leases. Applications must not use this.
    pub fn lease_count(&self) -> usize {
        self.shared.lessor().count()
    }

    /// Returns all leases, sorted by expiry at `now` by this member's clock, the earliest first.
    pub fn leases(&self, now: Instant) -> LeaseLeasesResponse {
        let header = ResponseHeader::at(self.revision());
        let ids = self.shared.lessor().by_expiry(now);
        let leases = ids.into_iter().map(|id| LeaseStatus { id }).collect();
        LeaseLeasesResponse { header, leases }
    }
}

/// An incremental read of a lease and its keys from one consistent view.
pub struct LeaseReading {
    pub(crate) source: ViewSource,
    response: LeaseTimeToLiveResponse,
    /// The remaining rows of `lease_keys`.
    rows: Option<KeyRange>,
    room: ResponseRoom,
}

impl LeaseReading {
    /// Reads about `records_max` keys. Returns the response when finished; `step` must not be
    /// called after that.
    ///
    /// # Errors
    ///
    /// As [`Reader::time_to_live`].
    pub fn step(
        &mut self,
        records_max: usize,
    ) -> Result<Option<LeaseTimeToLiveResponse>, RequestError> {
        let mut budget = Budget::new(records_max);
        if let Some(rows) = self.rows.take() {
            for row in self.source.view.scan(LEASE_KEYS, &rows, Direction::Forward) {
                let (row, _) = row?;
                let key = user_key(&row);
                self.room.take(response_size(&key, 0))?;
                self.response.keys.push(key);
                budget.spend(0);
                if budget.is_spent() {
                    self.rows = Some(KeyRange { start: key_after(&row), end: rows.end });
                    return Ok(None);
                }
            }
        }
        Ok(Some(std::mem::take(&mut self.response)))
    }
}
