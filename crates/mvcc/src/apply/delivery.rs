//! Holds, and the steps of deliveries.
//!
//! Only the creation of a delivery and a change that is moved aside add a key. The other steps take
//! no space, so they work at the quota and at the limits of a prefix.

use bytes::Bytes;
use quorate_kv_api::delivery::{
    self, Advance, CONSUMER, DeliveryRequest, DeliveryStep, EXEMPT_RECORD_SIZE_MAX,
    EXEMPT_RECORDS_MAX, FAILED, POSITION,
};
use quorate_kv_api::{
    Caller, CommandResponse, HoldRequest, KvError, LeaseGrantRequest, LeaseGrantResponse, Limits,
    PutRequest, TxnResponse, bookkeeping, prefix_end,
};
use quorate_storage::KeyRange;
use quorate_types::since;

use crate::apply::execute::{Execute as _, Execution};
use crate::history::holds::stored_position;
use crate::keys::source::Source as _;
use crate::{RequestError, StoreError};

impl Execution<'_, '_> {
    pub(super) fn delivery(
        &mut self,
        caller: &Caller,
        request: &DeliveryRequest,
    ) -> Result<CommandResponse, RequestError> {
        self.cluster.alarms.check_intact()?;
        let key = delivery::key(&request.folder, POSITION);
        let hold = HoldRequest { key, revisions_max: request.revisions_max };
        match &request.step {
            None => {
                self.hold(caller, &hold)?;
                // A running consumer keeps the prefix with which it has started.
                if !self.has_consumer(&hold.key) {
                    self.track(&hold.key, request)?;
                }
            }
            Some(DeliveryStep::Seek(revision)) => self.seek(caller, &hold, request, *revision)?,
            Some(DeliveryStep::Claim(ttl)) => return self.claim(caller, &hold, request, *ttl),
            Some(DeliveryStep::Advance(advance)) => {
                let succeeded = self.advance(&hold.key, request, advance)?;
                let header = self.header();
                return Ok(TxnResponse { header, succeeded, responses: Vec::new() }.into());
            }
        }
        Ok(self.header().into())
    }

    /// Sets a hold, and creates its key if that is missing. No refusal may follow, because the hold
    /// cannot be rolled back.
    pub(super) fn hold(&mut self, caller: &Caller, hold: &HoldRequest) -> Result<(), RequestError> {
        let is_missing = self.changeset.live_header(&hold.key)?.is_none();
        self.cluster.holds.check_room(&*self.changeset, &hold.key)?;
        if self.follows(since::DELIVERY_HOLDS)
            && (is_missing || !self.cluster.holds.all.contains_key(&hold.key))
        {
            self.check_share(caller)?;
        }
        if is_missing {
            self.cluster.alarms.check_write()?;
            self.put_position(&hold.key, self.head.revision + 1)?;
            self.cluster.accounts.check()?;
            self.end_command(true);
        }
        Ok(self.cluster.holds.set(&*self.changeset, hold)?)
    }

    /// Refuses a further hold of a restricted caller that has as many as are left for the others.
    fn check_share(&self, caller: &Caller) -> Result<(), RequestError> {
        let Some(restriction) = self.cluster.auth.state.restriction(caller) else { return Ok(()) };
        let used = self.cluster.holds.keys_where(&*self.changeset, true)?;
        let own = restriction.count_writable(&used);
        if own + used.len() >= Limits::HOLDS_MAX {
            return Err(KvError::TooManyHolds { limit: own }.into());
        }
        Ok(())
    }

    fn put_position(&mut self, key: &Bytes, revision: i64) -> Result<(), RequestError> {
        let text = revision.to_string();
        let value = if self.follows(since::DELIVERY_HOLDS) {
            bookkeeping::marked(text)
        } else {
            text.into()
        };
        self.put(&PutRequest::new(key.clone(), value)).map(drop)
    }

    /// Lets the hold follow the changes of the prefix from now on.
    fn track(&mut self, key: &Bytes, request: &DeliveryRequest) -> Result<(), StoreError> {
        let stored = stored_position(&*self.changeset, key)?;
        let revision = self.head.revision;
        self.cluster.holds.change(key, |hold| hold.track(&request.prefix, stored, revision));
        Ok(())
    }

    fn seek(
        &mut self,
        caller: &Caller,
        hold: &HoldRequest,
        request: &DeliveryRequest,
        revision: i64,
    ) -> Result<(), RequestError> {
        let revision = revision.max(1);
        self.hold(caller, hold)?;
        // A consumer that has started under cluster version 5 notices only a change of the key.
        if self.changes() == 0 && self.count_below(request, CONSUMER, 1)? > 0 {
            self.put_position(&hold.key, revision)?;
            self.end_command(true);
        }
        self.cluster.holds.change(&hold.key, |hold| hold.seek(revision));
        Ok(self.track(&hold.key, request)?)
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M255))]
    fn claim(
        &mut self,
        caller: &Caller,
        hold: &HoldRequest,
        request: &DeliveryRequest,
        ttl: i64,
    ) -> Result<CommandResponse, RequestError> {
        let is_taken = self.has_consumer(&hold.key) || self.count_below(request, CONSUMER, 1)? > 0;
        if is_taken || self.changeset.live_header(&hold.key)?.is_none() {
            return Ok(LeaseGrantResponse { header: self.header(), ..Default::default() }.into());
        }
        self.hold(caller, hold)?;
        self.track(&hold.key, request)?;
        // The lease is granted in a full store, too: there is at most one for each hold.
        let granted = LeaseGrantRequest { id: 0, ttl }.execute(self)?;
        self.cluster.holds.change(&hold.key, |hold| hold.set_consumer(granted.id));
        Ok(granted.into())
    }

    /// Returns whether the caller is still the consumer.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M220))]
    fn advance(
        &mut self,
        key: &Bytes,
        request: &DeliveryRequest,
        advance: &Advance,
    ) -> Result<bool, RequestError> {
        let hold = self.cluster.holds.all.get(key);
        if !self.has_consumer(key) || !hold.is_some_and(|hold| hold.accepts(advance.lease)) {
            return Ok(false);
        }
        if let Some(record) = &advance.failed {
            self.move_aside(request, advance, record)?;
        }
        let position = advance.position;
        let revision = self.head.revision;
        self.cluster.holds.change(key, |hold| hold.advance(position, revision));
        Ok(true)
    }

    fn move_aside(
        &mut self,
        request: &DeliveryRequest,
        advance: &Advance,
        record: &Bytes,
    ) -> Result<(), RequestError> {
        self.cluster.alarms.check_write()?;
        let is_exempt = record.len() <= EXEMPT_RECORD_SIZE_MAX
            && self.count_below(request, FAILED, EXEMPT_RECORDS_MAX)? < EXEMPT_RECORDS_MAX;
        let key = delivery::failed_key(&request.folder, advance.position);
        self.put(&PutRequest::new(key, record.clone()))?;
        if !is_exempt {
            self.cluster.accounts.check()?;
        }
        self.end_command(true);
        Ok(())
    }

    fn has_consumer(&self, key: &Bytes) -> bool {
        let hold = self.cluster.holds.all.get(key);
        hold.is_some_and(|hold| self.changeset.leases.contains(hold.consumer()))
    }

    /// Counts the keys of a delivery that start with `name`, up to `max`.
    fn count_below(
        &self,
        request: &DeliveryRequest,
        name: &str,
        max: usize,
    ) -> Result<usize, StoreError> {
        let start = delivery::key(&request.folder, name);
        let range = KeyRange::new(start.clone(), prefix_end(&start));
        let mut rows = self.changeset.live_scan(&range)?.take(max);
        Ok(rows.try_fold(0, |count, row| row.map(|_| count + 1))?)
    }
}
