//! Transactions with options in the model. Unlike the store, it computes each put when it runs, and
//! undoes a command that fails.

use bytes::Bytes;
use quorate_kv_api::extended::{
    Addition, ExtendedRequest, ExtendedResponse, PutOptions, TURN_MS_MAX, Turn, TurnWait,
    key_at_revision,
};
use quorate_kv_api::{
    Caller, DeleteRangeRequest, KeySpan, KeyValue, KvError, OpRequest, OpResponse, PutRequest,
    RangeResponse, ResponseOp, TxnRequest, TxnResponse,
};

use super::native::WrittenSizes;
use super::{Model, compare, header};

/// A transaction that waits for its turn. Simulations never fill the queue.
#[derive(Clone, Debug)]
pub(super) struct ModelWaiter {
    turn: Turn,
    spans: Vec<KeySpan>,
}

impl Model {
    /// Checks the changes of the running command against the limits of prefixes.
    pub(super) fn check_changes(&self) -> Result<(), KvError> {
        self.check_limits(&self.written_sizes())
    }

    pub(super) fn written_sizes(&self) -> WrittenSizes {
        let size = |now: &Option<KeyValue>| now.as_ref().map(|now| now.value.len());
        self.own_changes().iter().map(|change| (change.key.clone(), size(&change.now))).collect()
    }

    pub(super) fn or_undone<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<T, KvError>,
    ) -> Result<T, KvError> {
        let serial_last = self.timers.serial_last;
        change(self).inspect_err(|_| {
            while let Some(undone) = self.history.pop_if(|change| change.at.0 > self.revision) {
                self.versions.remove_last(&undone.key);
                self.timers.of_versions.remove(&(undone.key, undone.at.0));
            }
            self.hashes.truncate(self.revision);
            self.timers.serial_last = serial_last;
            self.changes = 0;
        })
    }

    pub(super) fn extended(
        &mut self,
        caller: &Caller,
        request: &ExtendedRequest,
    ) -> Result<ExtendedResponse, KvError> {
        self.check_new_indexes(caller, request)?;
        let response = self.at_most_once(caller, request)?;
        Ok(ExtendedResponse { header: header(self.present()), ..response })
    }

    pub(super) fn in_turn(
        &mut self,
        caller: &Caller,
        request: &ExtendedRequest,
    ) -> Result<ExtendedResponse, KvError> {
        let request = &self.with_stamp(self.with_first_item(request));
        let txn = &request.txn;
        let counts = request.details.as_ref().map(|details| &details.key_counts);
        let failed = (0..).zip(&txn.compare).position(|(at, compared)| {
            let count = || {
                self.versions.span(&compared.key, &compared.range_end, self.revision).count() as u64
            };
            !compare::holds(&self.versions, compared, self.revision)
                || counts.and_then(|all| all.get(&at)).is_some_and(|expected| *expected != count())
        });
        let mut response = ExtendedResponse {
            failed_comparison: failed.map(|index| index as u32),
            yielded: request.turn.and_then(|turn| self.take_turn(turn, txn, failed)),
            ..ExtendedResponse::default()
        };
        if response.yielded.is_none() && (failed.is_none() || !txn.failure.is_empty()) {
            response.txn = self.computed_branch(caller, request, txn)?;
            self.check_operations(txn, &mut Vec::new())?;
            if request.options.iter().any(|options| options.is_label) {
                self.note_enqueued_jobs();
                self.settle_jobs();
            }
        }
        response.txn.header = header(self.present());
        Ok(response)
    }

    /// Lets a request that takes from a queue name the oldest item of the lowest rank. Simulated
    /// queues are shorter than the limit of the store's search.
    fn with_first_item(&self, request: &ExtendedRequest) -> ExtendedRequest {
        let mut request = request.clone();
        let Some(rank_size) = request.queue_rank_size() else { return request };
        let Some(OpRequest::DeleteRange(delete)) = &mut request.txn.success[0].request else {
            unreachable!("only a queue sends such a request")
        };
        let rank = |kv: &KeyValue| kv.key[delete.key.len()..][..rank_size as usize].to_vec();
        let items = self.versions.span(&delete.key, &delete.range_end, self.revision);
        match items.min_by_key(|kv| (rank(kv), kv.create_revision)).map(|kv| kv.key.clone()) {
            Some(key) => *delete = DeleteRangeRequest { key, range_end: Bytes::new(), ..*delete },
            None => request.txn.success.clear(),
        }
        request
    }

    /// Lets a request that adds to a queue name the present revision in its key.
    fn with_stamp(&self, mut request: ExtendedRequest) -> ExtendedRequest {
        let Some(name_size) = request.queue_name_size() else { return request };
        let Some(OpRequest::Put(put)) = &mut request.txn.success[0].request else {
            unreachable!("only a queue sends such a request")
        };
        let (start, name) = put.key.split_at(put.key.len() - name_size as usize);
        let stamp = format!("{:016x}", self.revision);
        put.key = [&start[..start.len() - stamp.len()], stamp.as_bytes(), name].concat().into();
        request
    }

    pub(super) fn take_turn(
        &mut self,
        turn: Turn,
        txn: &TxnRequest,
        failed: Option<usize>,
    ) -> Option<TurnWait> {
        let written = txn.success.iter().filter_map(|op| match op.request.as_ref()? {
            OpRequest::Put(put) => Some(&put.key),
            OpRequest::DeleteRange(delete) => Some(&delete.key),
            OpRequest::Range(_) | OpRequest::Txn(_) => None,
        });
        let awaits =
            |waiter: &ModelWaiter, key: &Bytes| waiter.spans.iter().any(|span| span.contains(key));
        let own = self.turns.iter().position(|other| other.turn.waiter == turn.waiter);
        let mut later = self.turns.split_off(own.unwrap_or(self.turns.len())).into_iter();
        self.turns
            .retain(|other| !turn.overtakes || !written.clone().any(|key| awaits(other, key)));
        let waits = written.map(|key| {
            let ahead = self.turns.iter().filter(|other| awaits(other, key));
            let needs = ahead.map(|other| other.turn.needs_ms);
            let wait_ms = TURN_MS_MAX.min(needs.clone().sum());
            TurnWait { key: key.clone(), ahead: needs.count() as u32, wait_ms }
        });
        let wait = waits.into_iter().find(|wait| wait.ahead > 0);
        let mut spans = later.next().map(|own| own.spans).unwrap_or_default();
        spans.extend(wait.as_ref().map(|wait| KeySpan::Key(wait.key.clone())));
        spans.extend(failed.map(|index| txn.compare[index].span()));
        if own.is_some() && wait.is_none() {
            spans.extend(txn.compare.iter().map(|compared| compared.span()));
        }
        if turn.waiter != 0 && (wait.is_some() || failed.is_some()) {
            self.turns.push(ModelWaiter { turn, spans });
        }
        self.turns.extend(later);
        wait
    }

    fn computed_branch(
        &mut self,
        caller: &Caller,
        request: &ExtendedRequest,
        txn: &TxnRequest,
    ) -> Result<TxnResponse, KvError> {
        let (succeeded, ops) = self.taken(txn, self.revision);
        let mut responses = Vec::new();
        for op in ops {
            let response = match &op.request {
                Some(OpRequest::Put(put)) => {
                    let own = request.puts().find(|(other, _)| std::ptr::eq(*other, put));
                    let mut options = own.map(|(_, options)| *options).unwrap_or_default();
                    let mut put = put.clone();
                    let compared = txn.compare.first().filter(|_| options.ends_with_compared);
                    if let Some(kv) =
                        compared.and_then(|first| self.versions.get(&first.key, self.revision))
                    {
                        options.ttl_ms = self.timer_of(kv).map(|timer| timer.ttl_ms);
                        let leased = put.clone().lease(kv.lease);
                        let may_use_lease = self.check_caller(caller, &leased.into()).is_ok();
                        put.lease = if may_use_lease { kv.lease } else { 0 };
                    }
                    match options.unless_equal && self.is_stored_for_good(&put, &options) {
                        true => None,
                        false => Some(self.computed_put(put, options)?),
                    }
                }
                Some(OpRequest::Txn(nested)) => {
                    Some(OpResponse::Txn(self.computed_branch(caller, request, nested)?))
                }
                _ => self.op(op),
            };
            responses.push(ResponseOp { response });
        }
        Ok(TxnResponse { succeeded, responses, ..TxnResponse::default() })
    }

    /// Returns whether a key has the value and the lease of a put, and neither of them a timer.
    fn is_stored_for_good(&self, put: &PutRequest, options: &PutOptions) -> bool {
        let Some(old) = self.versions.get(&put.key, self.revision) else { return false };
        (&old.value, old.lease) == (&put.value, put.lease)
            && self.timer_of(old).is_none()
            && options.ttl_ms.is_none()
    }

    fn computed_put(
        &mut self,
        mut put: PutRequest,
        options: PutOptions,
    ) -> Result<OpResponse, KvError> {
        let revision = self.revision + 1;
        if options.is_next {
            put.key = key_at_revision(&put.key, revision);
        } else if options.is_label {
            put.value = key_at_revision(&put.value, revision);
        }
        let old = self.versions.get(&put.key, self.revision).cloned();
        let expires = |old: &KeyValue| old.lease != 0 || self.timer_of(old).is_some();
        if options.unless_expiring && old.as_ref().is_some_and(expires) {
            return Err(KvError::WouldEndExpiry { key: put.key.to_vec() });
        }
        if let Some(addition) = options.addition {
            put.value = sum(addition, &put.key, old.as_ref())?.to_string().into();
        }
        put.ignore_lease |= options.keeps_expiry;
        let response = self.put(&put);
        match (old.and_then(|old| self.timer_of(&old)), options.ttl_ms) {
            (Some(timer), _) if options.keeps_expiry => {
                self.timers.of_versions.insert((put.key.clone(), revision), timer);
            }
            (_, Some(ttl_ms)) => self.start_timer(&put.key, ttl_ms, options.is_job),
            _ => {}
        }
        if options.is_job && self.has_job_steps() {
            self.id_series.get_or_insert((self.revision, self.next_series_name));
        }
        let mut kv = self.current(&put.key).expect("it was just put");
        match options {
            PutOptions { addition: Some(_), .. } => {}
            PutOptions { is_next: true, .. } => kv.value.clear(),
            _ => return Ok(OpResponse::Put(response)),
        }
        let header = header(revision);
        Ok(OpResponse::Range(RangeResponse { header, kvs: vec![kv], more: false, count: 1 }))
    }
}

fn sum(addition: Addition, key: &[u8], old: Option<&KeyValue>) -> Result<i64, KvError> {
    let Addition { delta, min, max } = addition;
    let key = key.to_vec();
    let text = match old {
        Some(old) => String::from_utf8_lossy(old.value.trim_ascii()),
        None => "0".into(),
    };
    let Ok(value) = text.parse::<i64>() else { return Err(KvError::NotANumber { key }) };
    match (i64::try_from(i128::from(value) + i128::from(delta)), min, max) {
        (Err(_), ..) => Err(KvError::Overflow { key, value, delta }),
        (Ok(sum), Some(bound), _) if sum < bound => {
            Err(KvError::OutOfBounds { key, value, delta, bound })
        }
        (Ok(sum), _, Some(bound)) if sum > bound => {
            Err(KvError::OutOfBounds { key, value, delta, bound })
        }
        (Ok(sum), ..) => Ok(sum),
    }
}
