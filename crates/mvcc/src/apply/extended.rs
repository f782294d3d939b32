//! Transactions with options. Their puts are computed before anything changes, and then run as
//! those of an ordinary transaction.

use quorate_kv_api::extended::{
    ExtendedRequest, ExtendedResponse, PutOptions, Turn, TurnWait, count_puts, key_at_revision,
};
use quorate_kv_api::indexes::{IndexLayout, KeptIndex, TRACKED_MAX};
use quorate_kv_api::{
    Command, CommandResponse, CompareResult, CompareTarget, DeleteRangeRequest, KeyValue, KvError,
    OpRequest, OpResponse, PutRequest, RangeResponse, TxnRequest, TxnResponse,
};
use quorate_types::since;

use crate::apply::execute::{Execute, Execution};
use crate::apply::queues::aim_at_first_item;
use crate::expiry::KeyTimer;
use crate::keys::record::KeyTtl;
use crate::keys::response::visit_current;
use crate::keys::source::Source as _;
use crate::keys::turns::{FullQueueRule, written_keys};
use crate::keys::txn::{Path, check};
use crate::{Operation, RequestError};

impl Execute for ExtendedRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<CommandResponse, RequestError> {
        self.check_options()?;
        for access in self.indexes().iter().filter_map(access_for_tracking) {
            execution.authorize(&execution.caller, Operation::Apply(&access))?;
        }
        execution.check_share_of_indexes(self)?;
        execution.cluster.indexes.tracker.note_known_indexes(self)?;
        let mut response = match &self.receipt {
            Some(receipt) => execution.extended_once(self, receipt)?,
            None => execution.extended(self)?,
        };
        response.header = execution.header();
        Ok(response.into())
    }
}

/// Returns a command that needs the same permissions as the tracking of an index, if that begins.
fn access_for_tracking(index: &KeptIndex) -> Option<Command> {
    let IndexLayout { values, entries, marks } = index.layout.clone()?;
    let take = |prefix| DeleteRangeRequest { prev_kv: true, ..DeleteRangeRequest::prefix(prefix) };
    let success = [values, entries, marks, index.record.clone()].map(|prefix| take(prefix).into());
    Some(TxnRequest { success: success.into(), ..TxnRequest::default() }.into())
}

/// The options of the puts that will run, in their order, each with the timer that it keeps.
type ComputedPuts = Vec<(PutOptions, Option<KeyTimer>)>;

impl Execution<'_, '_> {
    /// Refuses a further index of a restricted caller that has as many as are left for the others.
    fn check_share_of_indexes(&self, request: &ExtendedRequest) -> Result<(), KvError> {
        let tracked = self.cluster.indexes.tracker.tracked();
        let is_new = |index: &&KeptIndex| {
            index.layout.is_some() && tracked.binary_search(&index.record).is_err()
        };
        let added = request.indexes().iter().filter(is_new).count();
        if added == 0 || !self.follows(since::INDEX_GUARDS) {
            return Ok(());
        }
        let Some(restriction) = self.cluster.auth.state.restriction(&self.caller) else {
            return Ok(());
        };
        // Both numbers are those before the last new index.
        let own = restriction.count_writable(tracked) + added - 1;
        let left = TRACKED_MAX.saturating_sub(tracked.len() + added - 1);
        if own >= left { Err(KvError::TooManyPrefixes { limit: own }) } else { Ok(()) }
    }

    /// Keeps a transaction in the queue of turns, or removes it; see `TxnTurnQueue::note`.
    pub(super) fn note_txn_turn(
        &mut self,
        turn: &Turn,
        wait: Option<&TurnWait>,
        failed: Option<(&TxnRequest, usize)>,
    ) {
        let merges = self.follows(since::MERGED_TURNS);
        let restriction = self.cluster.auth.state.restriction(&self.caller);
        let is_own = |key: &[u8]| restriction.is_some_and(|rights| rights.may_read(key));
        let rule =
            if merges { FullQueueRule::Merge { is_own: &is_own } } else { FullQueueRule::Forget };
        self.cluster.turns.note(turn, wait, failed, rule);
    }

    pub(super) fn extended(
        &mut self,
        request: &ExtendedRequest,
    ) -> Result<ExtendedResponse, RequestError> {
        let mut txn = self.with_key_counts_checked(request)?;
        if let Some(rank_size) = request.queue_rank_size() {
            aim_at_first_item(&*self.changeset, &mut txn, rank_size)?;
        }
        if let Some(name_size) = request.queue_name_size() {
            self.stamp_item(&mut txn, name_size)?;
        }
        let mut path = Path::evaluate(&*self.changeset, &txn)?;
        let failed_comparison = path.failed_comparison.map(|index| index as u32);
        let mut response = ExtendedResponse { failed_comparison, ..ExtendedResponse::default() };
        if let Some(turn) = &request.turn {
            let failed = path.failed_comparison.map(|index| (&request.txn, index));
            response.yielded = self.cluster.turns.wait(turn, written_keys(&request.txn));
            self.note_txn_turn(turn, response.yielded.as_ref(), failed);
        }
        if response.yielded.is_none() {
            let mut puts = ComputedPuts::new();
            self.compute(&mut txn, &mut path, &mut &request.options[..], &mut puts)?;
            check(&*self.changeset, self.head, &txn, &mut path)?;
            response.txn = self.branch(&txn, &mut path)?;
            self.complete(&txn, &mut response.txn, &mut puts.into_iter())?;
            // The keys that new jobs get count for the limits.
            if request.options.iter().any(|options| options.is_label) {
                self.settle_jobs()?;
            }
        }
        response.txn.header = self.header();
        Ok(response)
    }

    /// Returns the transaction of a request, in which the comparison of a range fails if the range
    /// has another number of keys than the request expects.
    fn with_key_counts_checked(
        &self,
        request: &ExtendedRequest,
    ) -> Result<TxnRequest, RequestError> {
        let mut txn = request.txn.clone();
        for (position, expected) in request.details.iter().flat_map(|details| &details.key_counts) {
            let Some(compare) = txn.compare.get_mut(*position as usize) else { continue };
            let mut count = 0;
            visit_current(&*self.changeset, &compare.span(), |_, _| {
                count += 1;
                Ok(count < expected.saturating_add(1))
            })?;
            if count != *expected {
                compare.target = CompareTarget::Mod.into();
                compare.result = CompareResult::Less.into();
                compare.target_union = None;
            }
        }
        Ok(txn)
    }

    /// Fills in the keys and values of the puts that will run. It takes the options of all puts of
    /// `txn` from `options`.
    fn compute(
        &self,
        txn: &mut TxnRequest,
        path: &mut Path,
        options: &mut &[PutOptions],
        puts: &mut ComputedPuts,
    ) -> Result<(), RequestError> {
        let (succeeded, _) = path.enter(txn);
        for (ops, runs) in [(&mut txn.success, succeeded), (&mut txn.failure, !succeeded)] {
            if !runs {
                *options = options.get(count_puts(ops)..).unwrap_or_default();
                continue;
            }
            for op in ops {
                match &mut op.request {
                    Some(OpRequest::Put(put)) => {
                        let mut own = options.split_off_first().copied().unwrap_or_default();
                        if let Some(compare) =
                            txn.compare.first().filter(|_| own.ends_with_compared)
                        {
                            own.ttl_ms = self.share_expiry(put, &compare.key)?;
                        }
                        // Without further options, the put then needs no second look at its key.
                        if std::mem::take(&mut own.unless_expiring) {
                            self.check_permanent(&put.key)?;
                        }
                        if own.unless_equal && self.changes_nothing(put, &own)? {
                            op.request = None;
                        } else {
                            puts.push((own, self.compute_put(put, &own)?));
                        }
                    }
                    Some(OpRequest::Txn(nested)) => self.compute(nested, path, options, puts)?,
                    Some(OpRequest::Range(_) | OpRequest::DeleteRange(_)) | None => {}
                }
            }
        }
        Ok(())
    }

    /// Refuses a key that has a lease or a timer.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M520))]
    fn check_permanent(&self, key: &[u8]) -> Result<(), RequestError> {
        let Some(current) = self.changeset.live_header(key)? else { return Ok(()) };
        if current.attributes.lease != 0 || self.timer(key, &current)?.is_some() {
            return Err(KvError::WouldEndExpiry { key: key.to_vec() }.into());
        }
        Ok(())
    }

    /// Returns whether a put would leave its key with the same value, lease and lack of a timer.
    fn changes_nothing(
        &self,
        put: &PutRequest,
        options: &PutOptions,
    ) -> Result<bool, RequestError> {
        let (Some(old), record) = self.old(&put.key, true)? else { return Ok(false) };
        let is_equal = old.value(&record) == put.value && old.attributes.lease == put.lease;
        Ok(is_equal && options.ttl_ms.is_none() && self.timer(&put.key, &old)?.is_none())
    }

    /// Gives a put the lease of another key, if the caller may use it. Returns its time to live.
    fn share_expiry(
        &self,
        put: &mut PutRequest,
        other: &[u8],
    ) -> Result<Option<u64>, RequestError> {
        let Some(header) = self.changeset.live_header(other)? else { return Ok(None) };
        let leased = put.clone().lease(header.attributes.lease);
        match self.authorize(&self.caller, Operation::Apply(&leased.clone().into())) {
            Ok(()) => *put = leased,
            Err(RequestError::Refused(_)) => {}
            Err(failure) => return Err(failure),
        }
        Ok(self.timer(other, &header)?.map(|timer| timer.ttl().ttl_ms))
    }

    /// Fills in one put. Returns the timer that it keeps.
    fn compute_put(
        &self,
        put: &mut PutRequest,
        options: &PutOptions,
    ) -> Result<Option<KeyTimer>, RequestError> {
        if options.is_next {
            put.key = key_at_revision(&put.key, self.head.revision + 1);
        } else if options.is_label {
            put.value = key_at_revision(&put.value, self.head.revision + 1);
        }
        if options.addition.is_none() && !options.keeps_expiry {
            return Ok(None);
        }
        let (old, record) = self.old(&put.key, options.addition.is_some())?;
        if let Some(addition) = &options.addition {
            let value = old.map(|old| old.value(&record));
            put.value = addition.apply(&put.key, value.as_deref())?.to_string().into();
        }
        let Some(old) = old.filter(|_| options.keeps_expiry) else { return Ok(None) };
        put.lease = old.attributes.lease;
        Ok(self.timer(&put.key, &old)?)
    }

    /// Sets the timers of the puts that have run, and reports what was computed.
    fn complete(
        &mut self,
        txn: &TxnRequest,
        response: &mut TxnResponse,
        puts: &mut <ComputedPuts as IntoIterator>::IntoIter,
    ) -> Result<(), RequestError> {
        let ops = if response.succeeded { &txn.success } else { &txn.failure };
        for (op, result) in ops.iter().zip(&mut response.responses) {
            match (&op.request, &mut result.response) {
                (Some(OpRequest::Put(put)), Some(result)) => {
                    let (options, kept) = puts.next().expect("each put was computed");
                    if let Some(found) = self.complete_put(put, &options, kept)? {
                        *result = OpResponse::Range(found);
                    }
                }
                (Some(OpRequest::Txn(nested)), Some(OpResponse::Txn(result))) => {
                    self.complete(nested, result, puts)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn complete_put(
        &mut self,
        put: &PutRequest,
        options: &PutOptions,
        kept: Option<KeyTimer>,
    ) -> Result<Option<RangeResponse>, RequestError> {
        if *options == PutOptions::default() {
            return Ok(None);
        }
        // A deletion without an end may follow the put.
        let Some(current) = self.changeset.live_header(&put.key)? else { return Ok(None) };
        let revision = current.revision.main;
        if let Some(mut timer) = kept {
            timer.revision = revision;
            self.cluster.expiry.insert(&put.key, timer);
        } else if let Some(ttl_ms) = options.ttl_ms {
            let ttl = KeyTtl { ttl_ms, is_job: options.is_job };
            self.cluster.expiry.create(&put.key, revision, ttl);
        }
        if options.is_job {
            self.open_id_series();
        }
        if options.is_label && options.is_job {
            self.note_new_label(put)?;
        }
        let is_computed = options.is_next || options.addition.is_some();
        Ok((is_computed && self.room.is_wanted()).then(|| {
            let value = options.addition.map(|_| put.value.clone()).unwrap_or_default();
            // Copied, so that a response does not keep its log entry in memory.
            let kvs =
                vec![KeyValue { key: put.key.to_vec().into(), value, ..current.without_value() }];
            RangeResponse { header: self.header(), kvs, more: false, count: 1 }
        }))
    }
}
