//! Commands that change keys: puts, deletions and transactions.

use bytes::Bytes;
use quorate_kv_api::{
    DeleteRangeRequest, DeleteRangeResponse, KeySpan, KeyValue, KvError, OpRequest, OpResponse,
    PutRequest, PutResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
    key_after,
};
use quorate_types::since;

use crate::apply::execute::{Execute, Execution};
use crate::budget::Budget;
use crate::keys::range::range;
use crate::keys::record::{Attributes, HistoryRecord, KeyTtl, LiveHeader, LiveRecord, decode_live};
use crate::keys::response::{response_size, starting_at, visit_current};
use crate::keys::rows::VersionRow;
use crate::keys::source::Source;
use crate::keys::txn::{Path, check, check_lease};
use crate::tables::meta::Head;
use crate::usage::turnover::KEY_SIZE;
use crate::{LIVE, RequestError, StoreError};

impl Execute for PutRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<PutResponse, RequestError> {
        execution.check_put(self)?;
        execution.put(self)
    }
}

impl Execute for DeleteRangeRequest {
    fn execute(
        &self,
        execution: &mut Execution<'_, '_>,
    ) -> Result<DeleteRangeResponse, RequestError> {
        execution.delete_range(self)
    }
}

impl Execute for TxnRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<TxnResponse, RequestError> {
        execution.txn(self)
    }

    fn changes_content(&self) -> bool {
        !self.is_read_only()
    }
}

impl Execution<'_, '_> {
    /// Checks a put outside of a transaction, in etcd's order.
    fn check_put(&self, request: &PutRequest) -> Result<(), RequestError> {
        check_lease(&*self.changeset, request.lease)?;
        let keeps_something = request.ignore_value || request.ignore_lease;
        if keeps_something && self.changeset.live(&request.key)?.is_none() {
            return Err(KvError::KeyNotFound.into());
        }
        Ok(())
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M66, M83))]
    pub(super) fn put(&mut self, request: &PutRequest) -> Result<PutResponse, RequestError> {
        let key = &request.key;
        let (old, record) = self.old(key, request.ignore_value || request.prev_kv)?;

        let revision = self.next_revision();
        let mut attributes =
            Attributes { create_revision: revision.main, version: 1, lease: request.lease };
        let mut value = request.value.clone();
        let mut prev_kv = None;
        if let Some(old) = &old {
            attributes.create_revision = old.attributes.create_revision;
            attributes.version = old.attributes.version.saturating_add(1);
            if request.ignore_lease {
                attributes.lease = old.attributes.lease;
            }
            if request.ignore_value {
                value = old.value(&record);
            }
            if request.prev_kv {
                prev_kv = self.reserve(old.key_value(key.to_vec().into(), &record))?;
            }
            let end = VersionRow(revision.main, self.end_timer(key, old)?);
            self.changeset.add_version(key, old.revision, end);
            self.changeset.keep_value(key, old, &record);
        }
        if old.is_none() {
            self.changeset.shared.key_counts.change(key, true, revision.main);
        }
        self.note_indexed(key, Some(&value))?;
        let named = request.lease;
        assert!(
            named == 0 || self.changeset.leases.contains(named),
            "lease {named} of a put exists"
        );
        let old_lease = old.map_or(0, |old| old.attributes.lease);
        self.changeset.attach(key, old_lease, attributes.lease);
        let superseded = old.map(|old| old.revision).unwrap_or_default();
        assert!(superseded.main <= revision.main, "{revision:?} supersedes {superseded:?}");
        assert!(attributes.version >= 1, "versions count from 1: {attributes:?}");
        let live = LiveRecord::new(revision, attributes, value);
        let block = self.changeset.block_for_record(key.len() + live.value.len());
        let history = HistoryRecord::put_in(block, key, (superseded, attributes), &live.value);
        let old_size = old.map(|old| old.value_size);
        self.count(key, old_size, Some(live.header.value_size));
        self.changeset.add_history(revision, history);
        self.changeset.set_live(key, Some(live));
        self.note_job(key)?;
        self.changeset.relieve()?;
        Ok(PutResponse { header: ResponseHeader::at(revision.main), prev_kv })
    }

    /// Returns the current version of a key, if it exists, and its record. The record is empty
    /// unless `with_value` is set or the value is stored only there.
    pub(crate) fn old(
        &self,
        key: &[u8],
        with_value: bool,
    ) -> Result<(Option<LiveHeader>, Bytes), StoreError> {
        let known = if with_value { None } else { Some(self.changeset.live_header(key)?) };
        let known = known.filter(|header| !header.is_some_and(|header| header.is_single_copy));
        let (header, record) = if let Some(header) = known {
            (header, Bytes::new())
        } else {
            let record = self.changeset.live(key)?;
            let header = record.as_ref().map(|record| decode_live(key, record)).transpose()?;
            (header, record.unwrap_or_default())
        };
        let header = header.map(|header| self.check(key, header)).transpose()?;
        Ok((header, record))
    }

    /// Returns an error if the revision of a current record is greater than that of the store.
    fn check(&self, key: &[u8], header: LiveHeader) -> Result<LiveHeader, StoreError> {
        if header.revision.main > self.revision() {
            return Err(StoreError::corrupt(
                LIVE,
                key,
                "revision is greater than that of the store",
            ));
        }
        Ok(header)
    }

    fn delete_range(
        &mut self,
        request: &DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, RequestError> {
        let before = self.changes();
        let mut prev_kvs = Vec::new();
        let mut listed_size = 0;
        let mut rest = Some(request.span());
        while let Some(span) = rest {
            let doomed;
            (doomed, rest) = self.doomed(span, request.prev_kv)?;
            for KeyToDelete { key, header, record } in doomed {
                if request.prev_kv
                    && let Some(kv) =
                        self.reserve(header.key_value(key.to_vec().into(), &record))?
                    && !self.room.is_futile(listed_size)
                {
                    listed_size += kv.key.len() + kv.value.len();
                    quorate_storage::reserve_in_own_heap(&mut prev_kvs, 1);
                    prev_kvs.push(kv);
                }
                self.delete(&key, &header, &record)?;
            }
        }
        let deleted = self.changes() - before;
        let returned = prev_kvs.len() as i64;
        assert!(returned <= deleted, "{returned} previous values are among {deleted} deleted");
        let header = ResponseHeader::at(self.revision());
        Ok(DeleteRangeResponse { header, deleted, prev_kvs })
    }

    /// Returns the first keys of a span to delete, and the rest of the span if it may contain more.
    /// Records are loaded as by [`Self::old`].
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M67))]
    fn doomed(
        &self,
        span: KeySpan,
        with_values: bool,
    ) -> Result<(Vec<KeyToDelete>, Option<KeySpan>), StoreError> {
        let mut doomed = Vec::new();
        if let KeySpan::Key(key) = span {
            let (header, record) = self.old(&key, with_values)?;
            doomed.extend(header.map(|header| KeyToDelete { key, header, record }));
            return Ok((doomed, None));
        }
        let mut budget = Budget::new(DOOMED_MAX);
        visit_current(&*self.changeset, &span, |key, record| {
            let header = self.check(&key, decode_live(&key, &record)?)?;
            let record = if with_values || header.is_single_copy { record } else { Bytes::new() };
            budget.spend(record.len());
            doomed.push(KeyToDelete { key, header, record });
            Ok(!budget.is_spent())
        })?;
        assert!(doomed.len() <= DOOMED_MAX, "a step of {} keys is bounded", doomed.len());
        let last = doomed.last().filter(|_| budget.is_spent());
        let rest = last.map(|last| starting_at(&span, key_after(&last.key)));
        Ok((doomed, rest))
    }

    /// Deletes a key with the current version and the record that [`Self::old`] returned.
    pub(crate) fn delete(
        &mut self,
        key: &Bytes,
        header: &LiveHeader,
        record: &Bytes,
    ) -> Result<(), StoreError> {
        let ttl = self.end_timer(key, header)?;
        self.delete_without_timer(key, header, record, ttl)
    }

    /// Does the same for a key whose timer is removed already. That had the time to live `ttl`.
    pub(super) fn delete_without_timer(
        &mut self,
        key: &Bytes,
        header: &LiveHeader,
        record: &Bytes,
        ttl: Option<KeyTtl>,
    ) -> Result<(), StoreError> {
        self.note_indexed(key, None)?;
        let revision = self.next_revision();
        assert!(
            header.revision.main <= revision.main,
            "{revision:?} deletes {:?}",
            header.revision
        );
        self.changeset.attach(key, header.attributes.lease, 0);
        self.changeset.add_version(key, header.revision, VersionRow(revision.main, ttl));
        self.changeset.keep_value(key, header, record);
        let block = self.changeset.block_for_record(key.len());
        let history = HistoryRecord::delete_in(block, key, header.revision);
        self.changeset.add_history(revision, history);
        self.changeset.shared.key_counts.change(key, false, revision.main);
        self.count(key, Some(header.value_size), None);
        self.changeset.set_live(key, None);
        self.note_job(key)?;
        self.changeset.relieve()
    }

    /// Counts a change for limits and deliveries, given the size of the value before and after it.
    fn count(&mut self, key: &[u8], before: Option<u32>, after: Option<u32>) {
        let ended_at = self.follows(since::OLD_VERSION_USAGE).then(|| self.revision());
        self.cluster.accounts.count(key, before, after, ended_at);
        self.cluster.holds.count(key);
        let size = |value: u32| key.len() as i64 + i64::from(value) + KEY_SIZE as i64;
        self.growth += after.map_or(0, size) - before.map_or(0, size);
    }

    /// Reserves response space for a key and its value, and returns them if a caller waits for the
    /// response.
    fn reserve(&mut self, kv: KeyValue) -> Result<Option<KeyValue>, KvError> {
        self.room.take(response_size(&kv.key, kv.value.len()))?;
        Ok(self.room.is_wanted().then_some(kv))
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M12))]
    fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse, RequestError> {
        let mut path = Path::evaluate(&*self.changeset, request)?;
        check(&*self.changeset, self.head, request, &mut path)?;
        let mut response = self.branch(request, &mut path)?;
        response.header = ResponseHeader::at(self.revision());
        Ok(response)
    }

    /// Executes the selected branch. The header stays empty, as in etcd's responses to nested
    /// transactions.
    pub(super) fn branch(
        &mut self,
        request: &TxnRequest,
        path: &mut Path,
    ) -> Result<TxnResponse, RequestError> {
        let (succeeded, ops) = path.enter(request);
        let mut responses = Vec::with_capacity(ops.len());
        for op in ops {
            responses.push(ResponseOp { response: self.op(op, path)? });
        }
        Ok(TxnResponse { header: ResponseHeader::default(), succeeded, responses })
    }

    fn op(&mut self, op: &RequestOp, path: &mut Path) -> Result<Option<OpResponse>, RequestError> {
        let response = match &op.request {
            Some(OpRequest::Range(request)) => {
                let head = Head { revision: self.revision(), ..*self.head };
                let mut found = range(&*self.changeset, &head, request, &mut self.room)?;
                // Copied, so that a response does not keep its log entry in memory.
                if let [only] = &mut found.kvs[..] {
                    only.key = only.key.to_vec().into();
                }
                OpResponse::Range(found)
            }
            Some(OpRequest::Put(request)) => OpResponse::Put(self.put(request)?),
            Some(OpRequest::DeleteRange(request)) => {
                OpResponse::DeleteRange(self.delete_range(request)?)
            }
            Some(OpRequest::Txn(request)) => OpResponse::Txn(self.branch(request, path)?),
            None => return Ok(None),
        };
        Ok(Some(response))
    }
}

/// A key to delete.
struct KeyToDelete {
    key: Bytes,
    header: LiveHeader,
    /// The record in `live`; empty if its value is not needed.
    record: Bytes,
}

/// The number of keys collected before they are deleted.
const DOOMED_MAX: usize = 1000;
