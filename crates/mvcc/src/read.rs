//! Reads concurrent with the writer.

mod archive;
mod auth;
mod catch_up;
pub(crate) mod census;
mod damage;
mod history;
pub(crate) mod leases;
pub(crate) mod metrics;
pub(crate) mod query;
pub(crate) mod renewals;
mod room;
pub(crate) mod shared;
mod single_copy;
pub(crate) mod v2_events;
pub(crate) mod v2_nodes;
mod watch;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_kv_api::{
    AlarmMember, KeyValue, RangeRequest, RangeResponse, TxnRequest, TxnResponse, Usage,
};
use quorate_types::{LogPosition, MemberId, since};

use crate::budget::ReadLimits;
use crate::keys::hash::Hashing;
use crate::keys::range::RangeReading;
use crate::keys::read_only_txn::TxnReading;
use crate::keys::record::decode_live;
use crate::keys::response::{self, FoundKeys, ResponseRoom};
use crate::keys::source::ViewSource;
use crate::members::comparison::HashMark;
use crate::members::membership::Members;
use crate::read::shared::SharedState;
use crate::tables::meta::Head;
use crate::usage::{LimitedPrefixes, accounts};
use crate::{LIVE, META, RequestError, SnapshotReader, StoreError, StoreHash};

/// Reads the store while its owner writes. Clones share their state.
///
/// Every response comes from one consistent view of the store, which is at least as new as the
/// values that [`Self::revision`] and [`Self::applied`] returned before the call.
#[derive(Clone)]
pub struct Reader {
    pub(crate) shared: Arc<SharedState>,
    pub(crate) limits: ReadLimits,
}

impl Reader {
    pub(crate) fn new(shared: Arc<SharedState>, limits: ReadLimits) -> Self {
        Self { shared, limits }
    }

    pub(crate) fn shared(&self) -> &SharedState {
        &self.shared
    }

    /// Returns the newest revision; 1 for a fresh store.
    pub fn revision(&self) -> i64 {
        self.shared.published.load(Ordering::SeqCst)
    }

    /// Returns the position of the last applied log entry.
    pub fn applied(&self) -> LogPosition {
        *self.shared.applied.lock()
    }

    /// Returns the log index of the last write of the remote client that has been idle for longest,
    /// among those with receipts.
    pub fn oldest_receipt(&self) -> Option<u64> {
        Some(self.shared.oldest_receipt.load(Ordering::Relaxed)).filter(|index| *index > 0)
    }

    /// Returns the clock by which keys expire.
    pub fn expiry_clock(&self) -> crate::ExpiryClock {
        *self.shared.expiry_clock.lock()
    }

    /// Returns the whole time to live of the current version of a key, if that has a timer.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn key_ttl(&self, kv: &KeyValue) -> Result<Option<Duration>, StoreError> {
        if self.expiry_clock().count == 0 {
            return Ok(None);
        }
        let (source, _) = self.consistent_view()?;
        let timer = crate::expiry::timer_of(&*source.view, kv)?;
        Ok(timer.map(|timer| Duration::from_millis(timer.ttl().ttl_ms)))
    }

    /// Returns the oldest readable revision; -1 if the store was never compacted.
    pub fn compact_revision(&self) -> i64 {
        self.shared.compact_revision()
    }

    /// Returns the latest incarnation from which a command was applied, for the member set with
    /// [`Store::responding_only`](crate::Store::responding_only); 0 if there is none. A member with
    /// an earlier incarnation than this was opened without its data or with an old copy.
    pub fn incarnation(&self) -> u64 {
        self.shared.incarnation.load(Ordering::SeqCst)
    }

    /// Returns the raised alarms, sorted by member and kind.
    pub fn alarms(&self) -> Vec<AlarmMember> {
        self.shared.alarms.lock().clone()
    }

    /// Returns the membership as of the last applied log entry.
    pub fn members(&self) -> Arc<Members> {
        self.shared.members.lock().clone()
    }

    /// Returns whether another cluster may have continued these data. Not for applications.
    pub fn is_frozen(&self) -> bool {
        self.shared.is_frozen.load(Ordering::Acquire)
    }

    /// Returns the prefixes with limits as of the last applied log entry; `None` if there are none.
    pub fn limited_prefixes(&self) -> Option<Arc<LimitedPrefixes>> {
        let has_limits = self.shared.has_limits.load(Ordering::Acquire);
        has_limits.then(|| self.shared.limited_prefixes.read().clone())
    }

    /// Returns the usage of exactly this prefix, if it has limits.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn usage(&self, prefix: &[u8]) -> Result<Option<Usage>, StoreError> {
        self.check_intact()?;
        accounts::usage_of(&*self.shared.tables.view()?, prefix)
    }

    /// Returns the engine's `size_bytes`.
    pub fn size_bytes(&self) -> u64 {
        self.shared.engine().size_bytes()
    }

    /// Returns the engine, to ask it about its space. Not for applications.
    pub fn engine(&self) -> &dyn quorate_storage::Engine {
        &**self.shared.engine()
    }

    /// Returns the engine's `is_reclaiming`: whether it is freeing disk space.
    pub fn is_reclaiming(&self) -> bool {
        self.shared.engine().is_reclaiming()
    }

    /// Reads a range. The request is not validated: call [`RangeRequest::validate`] first.
    ///
    /// A single key takes one lookup in the engine, unless it may have changed since the requested
    /// revision. Otherwise every key of the range is visited, even beyond the limit, because the
    /// response contains their number: see [`Self::ranging`].
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`KvError::FutureRevision`], [`KvError::Compacted`] or
    /// [`KvError::ResponseTooLarge`]; [`RequestError::Failed`].
    ///
    /// [`KvError::FutureRevision`]: quorate_kv_api::KvError::FutureRevision
    /// [`KvError::Compacted`]: quorate_kv_api::KvError::Compacted
    /// [`KvError::ResponseTooLarge`]: quorate_kv_api::KvError::ResponseTooLarge
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, RequestError> {
        if let Some(response) = self.current_key(request)? {
            return Ok(response);
        }
        to_end(self.ranging(request, false)?)
    }

    /// Reads a range without visiting keys beyond the limit, so that a large range can be read in
    /// parts. The count is that of the returned keys. Only for ascending keys without filters.
    ///
    /// # Errors
    ///
    /// As [`Self::range`].
    pub fn range_part(&self, request: &RangeRequest) -> Result<RangeResponse, RequestError> {
        to_end(self.ranging(request, true)?)
    }

    /// Returns an incremental [`Self::range`], for callers that must not block for long. With
    /// `is_part` it works like [`Self::range_part`].
    ///
    /// # Errors
    ///
    /// As [`Self::range`].
    pub fn ranging(
        &self,
        request: &RangeRequest,
        is_part: bool,
    ) -> Result<RangeReading, RequestError> {
        let (source, head) = self.consistent_view()?;
        RangeReading::new(source, &head, request, is_part)?.with_states(&self.shared.index_states)
    }

    /// Executes a transaction that contains only ranges, from one consistent view. Call
    /// [`TxnRequest::validate`] first.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`KvError::NotReadOnly`], [`KvError::FutureRevision`] or
    /// [`KvError::Compacted`]; [`RequestError::Failed`].
    ///
    /// [`KvError::NotReadOnly`]: quorate_kv_api::KvError::NotReadOnly
    /// [`KvError::FutureRevision`]: quorate_kv_api::KvError::FutureRevision
    /// [`KvError::Compacted`]: quorate_kv_api::KvError::Compacted
    pub fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, RequestError> {
        let mut reading = self.reading(request)?;
        loop {
            if let Some(response) = reading.step(usize::MAX)? {
                return Ok(response);
            }
        }
    }

    /// Returns an incremental [`Self::txn`], for callers that must not block for long.
    ///
    /// # Errors
    ///
    /// As [`Self::txn`].
    pub fn reading(&self, request: &TxnRequest) -> Result<TxnReading, RequestError> {
        let (source, head) = self.consistent_view()?;
        TxnReading::new(source, head, request)
    }

    /// Returns the hash of the history up to and including `revision`, equal to etcd's `HashKV`; 0
    /// means the current revision. Compacted changes are included if they were current at
    /// `revision` (see [`StoreHash`]), whether their garbage has been removed or not. It reads the
    /// whole history, so it should not be called frequently.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`KvError::FutureRevision`] or [`KvError::Compacted`] (also
    /// for a negative revision once something was compacted); [`RequestError::Failed`].
    ///
    /// [`KvError::FutureRevision`]: quorate_kv_api::KvError::FutureRevision
    /// [`KvError::Compacted`]: quorate_kv_api::KvError::Compacted
    pub fn hash(&self, revision: i64) -> Result<StoreHash, RequestError> {
        let mut hashing = self.hashing(revision)?;
        loop {
            if let Some(hash) = hashing.step(usize::MAX)? {
                return Ok(hash);
            }
        }
    }

    /// Returns an incremental [`Self::hash`], for callers that must not block for long.
    ///
    /// # Errors
    ///
    /// As [`Self::hash`].
    pub fn hashing(&self, revision: i64) -> Result<Hashing, RequestError> {
        let (source, head) = self.consistent_view()?;
        Hashing::new(source, &head, revision)
    }

    /// Returns the mark at which `member` still has to hash its store, if any.
    pub fn hash_mark(&self, member: MemberId) -> Option<HashMark> {
        self.shared.comparison.lock().mark_for(member)
    }

    /// Returns the members without a report, if the hashes of the others differ and neither a
    /// majority nor an alarm has settled that.
    pub fn open_dispute(&self) -> Option<Vec<u64>> {
        let members = self.members();
        if members.version() < since::HASH_MAJORITY {
            return None;
        }
        self.shared.comparison.lock().open_dispute(&members)
    }

    /// Returns the mark and the members without a report, if the hashes of the others differ
    /// without a majority.
    pub fn deciders(&self) -> Option<(HashMark, Vec<u64>)> {
        let members = self.members();
        if members.version() < since::HASH_MAJORITY {
            return None;
        }
        self.shared.comparison.lock().deciders(&members)
    }

    /// Returns a snapshot of the current state, to be sent to another member or kept as a backup.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn snapshot(&self) -> Result<SnapshotReader, StoreError> {
        self.check_intact()?;
        SnapshotReader::new(self.shared.tables.view()?, self.limits.snapshot_block_size)
    }

    pub(crate) fn consistent_view(&self) -> Result<(ViewSource, Head), StoreError> {
        self.check_intact()?;
        let view = self.shared.tables.view()?;
        let head = Head::read(|key| view.get(META, key))?;
        let key_counts = self.shared.key_counts.clone();
        Ok((ViewSource { view, key_counts }, head))
    }

    /// Reads a single key without creating a view. Returns `None` if the request needs a view, or
    /// if a concurrent write makes the result uncertain.
    ///
    /// A found record was current in the engine at some revision E after `published` was read, so E
    /// is at least `published`. If the record is not newer than `published`, it was also current at
    /// `published`; if it is newer, it was current at its own revision. The response is therefore
    /// correct at the larger of the two revisions. If no record is found, that is correct at
    /// `published` unless a later revision has deleted the key.
    ///
    /// By the same rules, a read at a published revision needs no view if the record is not newer.
    fn current_key(&self, request: &RangeRequest) -> Result<Option<RangeResponse>, StoreError> {
        if !request.range_end.is_empty() {
            return Ok(None);
        }
        self.check_intact()?;
        // Held during the read from the engine, so that no run starts to be written in parts.
        let concealed = self.shared.tables.concealed.read();
        if concealed.is_some() {
            return Ok(None);
        }
        let mut revision = self.revision();
        let pinned = Some(request.revision).filter(|it| *it > 0);
        let first_plain = || self.compact_revision().max(self.shared.gaps_end());
        if pinned.is_some_and(|it| it > revision || it < first_plain()) {
            return Ok(None);
        }
        let mut found = FoundKeys::new(request, ResponseRoom::new(true));
        match self.shared.engine().get(LIVE, &request.key)? {
            Some(record) => {
                let header = decode_live(&request.key, &record)?;
                if pinned.is_some_and(|it| it < header.revision.main) {
                    return Ok(None);
                }
                revision = revision.max(header.revision.main);
                found.add_live(request.key.clone(), record)?;
            }
            None if !self
                .shared
                .absences
                .reaches_back(&request.key, pinned.unwrap_or(revision)) =>
            {
                return Ok(None);
            }
            None => {}
        }
        Ok(Some(response::respond(request, revision, found)))
    }
}

fn to_end(mut ranging: RangeReading) -> Result<RangeResponse, RequestError> {
    loop {
        if let Some(response) = ranging.step(usize::MAX)? {
            return Ok(response);
        }
    }
}
