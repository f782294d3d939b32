//! Puts whose effect depends on what their key holds: additions, and puts that keep a value, a
//! lease or an expiry. A request may write a key only once, so several of them must become one.

use std::borrow::Cow;

use bytes::Bytes;
use quorate_kv_api::extended::{Addition, PutOptions};
use quorate_kv_api::{KeySpan, KvError, OpRequest, PutRequest};

use crate::client::base::error::Error;
use crate::client::keys::request::{TxnOp, put};
use crate::client::transactions::transact::draft::{KeyRead, TxnDraft, within};

/// A put that depends on its key.
#[derive(Clone, Debug)]
pub(super) struct DependentPut {
    put: PutRequest,
    options: PutOptions,
    /// Its position among all such puts of its transaction.
    position: u32,
}

impl DependentPut {
    /// Returns the operation if it is such a put. One that is invalid is not, so that the commit
    /// refuses it as any request.
    pub(super) fn of(op: &TxnOp, position: u32) -> Option<Self> {
        let Some(OpRequest::Put(put)) = &op.request.request else { return None };
        let options = op.options.first().copied().unwrap_or_default();
        let depends = options.keeps_expiry || put.ignore_value || put.ignore_lease;
        let has_own_value = put.ignore_value && !put.value.is_empty();
        let has_own_lease = put.ignore_lease && put.lease != 0;
        (depends && !has_own_value && !has_own_lease).then(|| Self {
            put: put.clone(),
            options,
            position,
        })
    }

    /// Returns the value that the put gives to its key, which errors call `shown_key`.
    fn value_after(&self, shown_key: &[u8], before: Option<Bytes>) -> Result<Bytes, KvError> {
        if let Some(addition) = &self.options.addition {
            return Ok(addition.apply(shown_key, before.as_deref())?.to_string().into());
        }
        if !self.put.ignore_value && !self.put.ignore_lease {
            return Ok(self.put.value.clone());
        }
        let before = before.ok_or(KvError::KeyNotFound)?;
        Ok(if self.put.ignore_value { before } else { self.put.value.clone() })
    }
}

impl TxnDraft {
    /// Returns the error of the first operation that is known to be refused.
    pub(super) fn check(&self) -> Result<(), KvError> {
        self.refusal.as_ref().map_or(Ok(()), |(_, cause)| Err(cause.clone()))
    }

    /// Computes a put if its key is known, and else leaves it to a later read or to the log.
    pub(super) fn write_dependent(&mut self, dependent: DependentPut) -> bool {
        let key = dependent.put.key.clone();
        let Some(before) = self.value(&key) else {
            let sequence = self.sequences.entry(key).or_insert_with(|| Vec::with_capacity(1));
            sequence.push(dependent);
            return sequence.len() == 1;
        };
        let value = match dependent.value_after(&self.shown_key(&key), before) {
            Ok(value) => value,
            Err(cause) => {
                self.refuse((dependent.position, cause));
                return false;
            }
        };
        let op = if dependent.options.keeps_expiry {
            self.put_keeping_expiry(key.clone(), value, dependent.options.ttl_ms)
        } else if dependent.put.ignore_lease {
            self.put_keeping_lease(key.clone(), value).into()
        } else {
            put(key.clone(), value).lease(dependent.put.lease).into()
        };
        self.replace(key, op)
    }

    /// Returns a put with the lease and the time to live that its key has by now, or else `ttl_ms`.
    pub(super) fn put_keeping_expiry(
        &self,
        key: Bytes,
        value: Bytes,
        ttl_ms: Option<u64>,
    ) -> TxnOp {
        let mut request = put(key.clone(), value);
        let mut options =
            PutOptions { keeps_expiry: !self.is_cleared(&key), ..PutOptions::default() };
        if let Some(earlier) = self.writes.get(&key) {
            options = earlier.options.first().copied().unwrap_or_default();
            if let Some(OpRequest::Put(earlier)) = &earlier.request.request {
                request.lease = earlier.lease;
                request.ignore_lease = earlier.ignore_lease;
            }
        }
        options.ttl_ms = options.ttl_ms.or(ttl_ms);
        TxnOp::put_with(request, options)
    }

    /// Returns a put with the lease that its key has by now. The key must exist by now.
    fn put_keeping_lease(&self, key: Bytes, value: Bytes) -> PutRequest {
        let is_stored = self.reads.get(&key).is_some_and(|read| read.value.is_some());
        let earlier = self.writes.get(&key);
        let Some((Some(OpRequest::Put(earlier)), options)) =
            earlier.map(|op| (&op.request.request, &op.options))
        else {
            return put(key, value).keep_lease();
        };
        let keeps_stored = earlier.ignore_lease || options.iter().any(|it| it.keeps_expiry);
        match keeps_stored && is_stored {
            true => put(key, value).keep_lease(),
            false => put(key, value).lease(earlier.lease),
        }
    }

    /// Notes what a key holds before the transaction, and computes the puts that depend on that.
    pub(super) fn note_read(&mut self, key: Bytes, read: KeyRead) {
        let stored = self.reads.entry(key.clone()).or_insert(read).value.clone();
        let Some(sequence) = self.sequences.remove(&key) else { return };
        if let Some(refusal) = first_refused(&sequence, &self.shown_key(&key), stored) {
            self.refuse(refusal);
        } else if !self.is_overwritten(&key) {
            for dependent in sequence {
                self.write_dependent(dependent);
            }
        }
    }

    /// Does the same for a range whose keys are all in `reads`. The others do not exist.
    pub(super) fn note_range_read(&mut self, span: &KeySpan) {
        for key in Vec::from_iter(within(&self.sequences, span).map(|(key, _)| key.clone())) {
            self.note_read(key, KeyRead::default());
        }
    }

    /// Returns the keys that must be read before the commit, because one put cannot stand for their
    /// operations. A put that is overwritten may still be refused.
    pub(super) fn keys_to_read(&self) -> impl Iterator<Item = &Bytes> {
        self.sequences
            .iter()
            .filter(|(key, puts)| self.is_overwritten(key) || merged_options(puts).is_none())
            .map(|(key, _)| key)
    }

    /// Returns one put for each sequence, in the order of the calls that began them.
    pub(super) fn merged_puts(&self) -> impl Iterator<Item = TxnOp> {
        let mut sequences = Vec::from_iter(self.sequences.values());
        sequences.sort_unstable_by_key(|puts| puts[0].position);
        sequences.into_iter().map(|puts| {
            let options = merged_options(puts).expect("the keys of other sequences were read");
            let request = puts[0].put.clone();
            if options.keeps_expiry { TxnOp::put_with(request, options) } else { request.into() }
        })
    }

    /// Turns the refusal of merged additions into that of the first one that does not fit.
    pub(super) fn explained(&self, error: Error) -> Error {
        let Error::Refused(
            KvError::OutOfBounds { key, value, .. } | KvError::Overflow { key, value, .. },
        ) = &error
        else {
            return error;
        };
        let own_key = key.strip_prefix(self.namespace.as_deref().unwrap_or_default());
        let Some(puts) = own_key.and_then(|key| self.sequences.get(key)) else { return error };
        match first_refused(puts, key, Some(value.to_string().into())) {
            Some((_, cause)) => cause.into(),
            None => error,
        }
    }

    fn refuse(&mut self, refusal: (u32, KvError)) {
        if self.refusal.as_ref().is_none_or(|(position, _)| refusal.0 < *position) {
            self.refusal = Some(refusal);
        }
    }

    fn shown_key<'a>(&self, key: &'a [u8]) -> Cow<'a, [u8]> {
        self.namespace.as_ref().map_or(key.into(), |prefix| [prefix, key].concat().into())
    }
}

/// Returns the first put of a sequence that is refused, given the value before all of them.
fn first_refused(
    puts: &[DependentPut],
    shown_key: &[u8],
    mut value: Option<Bytes>,
) -> Option<(u32, KvError)> {
    for put in puts {
        match put.value_after(shown_key, value) {
            Ok(after) => value = Some(after),
            Err(cause) => return Some((put.position, cause)),
        }
    }
    None
}

/// Returns the options of one put that has the effect of a sequence on any value, and that is
/// refused exactly if one of the sequence is. `None` if there is no such put.
fn merged_options(puts: &[DependentPut]) -> Option<PutOptions> {
    if let [only] = puts {
        return Some(only.options);
    }
    // Each addition bounds the sum so far. The later ones move those bounds along with the sum.
    let mut delta = 0;
    let mut min = i128::from(i64::MIN);
    let mut max = i128::from(i64::MAX);
    for put in puts {
        let addition = put.options.addition?;
        let step = i128::from(addition.delta);
        delta += step;
        min = (min + step).max(addition.min.unwrap_or(i64::MIN).into());
        max = (max + step).min(addition.max.unwrap_or(i64::MAX).into());
    }
    let addition = Addition {
        delta: delta.try_into().ok()?,
        min: Some(min.try_into().ok()?),
        max: Some(max.try_into().ok()?),
    };
    // A key that has got a time to live keeps it.
    let ttl_ms = puts.iter().find_map(|put| put.options.ttl_ms);
    Some(PutOptions { addition: Some(addition), ttl_ms, ..puts[0].options })
}
