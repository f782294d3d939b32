//! The queue of transactions that have conflicted. Others that would change their keys again yield
//! to them, so that a slow or distant process is not starved.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::extended::{TURN_MS_MAX, Turn, TurnWait};
use quorate_kv_api::{KeySpan, OpRequest, RequestOp, TxnRequest};
use quorate_storage::WriteBatch;

use crate::{META, StoreError};

/// The key of the queue in the table `meta`.
pub(crate) const TURNS_KEY: &[u8] = b"turns";

#[derive(Debug, Default)]
pub(crate) struct TurnQueue {
    record: TurnRecord,
    has_changed: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct TurnRecord {
    /// Oldest first. One order for all keys means that no two wait for each other.
    #[prost(message, repeated, tag = "1")]
    waiters: Vec<TurnWaiter>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct TurnWaiter {
    #[prost(fixed64, tag = "1")]
    id: u64,
    #[prost(uint32, tag = "2")]
    needs_ms: u32,
    #[prost(message, repeated, tag = "3")]
    spans: Vec<AwaitedSpan>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AwaitedSpan {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    range_end: Bytes,
}

impl TurnQueue {
    pub(crate) fn load(record: Option<Bytes>) -> Result<Self, StoreError> {
        let record = TurnRecord::decode(record.unwrap_or_default());
        let corrupt = |_| StoreError::corrupt(META, TURNS_KEY, "record is malformed");
        Ok(Self { record: record.map_err(corrupt)?, has_changed: false })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.record.waiters.is_empty()
    }

    /// Returns the waiters to which a write of these keys yields. [`Self::note`] must follow.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M432))]
    pub(crate) fn wait<'a>(
        &mut self,
        turn: &Turn,
        mut keys: impl Iterator<Item = &'a Bytes> + Clone,
    ) -> Option<TurnWait> {
        if turn.overtakes {
            let ahead = ..self.position(turn);
            let is_in_the_way = |it: &mut TurnWaiter| keys.clone().any(|key| it.awaits(key));
            self.has_changed |= self.record.waiters.extract_if(ahead, is_in_the_way).count() > 0;
        }
        let ahead = &self.record.waiters[..self.position(turn)];
        keys.find_map(|key| wait_behind(ahead, key))
    }

    /// Keeps a transaction in the queue if it has yielded or if the comparison with an index has
    /// failed, and removes it otherwise.
    pub(crate) fn note(
        &mut self,
        turn: &Turn,
        wait: Option<&TurnWait>,
        failed: Option<(&TxnRequest, usize)>,
    ) {
        let is_queued = self.position(turn) < self.record.waiters.len();
        if wait.is_none() && failed.is_none() {
            self.record.waiters.retain(|waiter| waiter.id != turn.waiter);
            self.has_changed |= is_queued;
        } else if turn.waiter != 0 {
            // One that has lost its own turn needs more than the keys that it had asked for.
            let has_lost = wait.is_none() && is_queued;
            let compares = failed.into_iter().flat_map(|(txn, index)| {
                txn.compare.get(index).into_iter().chain(txn.compare.iter().filter(|_| has_lost))
            });
            let spans = compares.map(|it| (&it.key[..], &it.range_end[..]));
            self.enter(turn, wait.iter().map(|it| (&it.key[..], &b""[..])).chain(spans));
        }
    }

    fn position(&self, turn: &Turn) -> usize {
        self.record.waiters.iter().take_while(|waiter| waiter.id != turn.waiter).count()
    }

    fn enter<'a>(&mut self, turn: &Turn, spans: impl Iterator<Item = (&'a [u8], &'a [u8])>) {
        self.has_changed = true;
        let position = self.position(turn);
        if position == self.record.waiters.len() {
            self.record.waiters.push(TurnWaiter { id: turn.waiter, ..TurnWaiter::default() });
        }
        let waiter = &mut self.record.waiters[position];
        waiter.needs_ms = turn.needs_ms.min(TURN_MS_MAX);
        let mut size = waiter.encoded_len();
        for (key, range_end) in spans {
            let span =
                AwaitedSpan { key: key.to_vec().into(), range_end: range_end.to_vec().into() };
            if size + span.encoded_len() <= WAITER_SIZE_MAX && !waiter.spans.contains(&span) {
                size += span.encoded_len();
                waiter.spans.push(span);
            }
        }
        while self.record.encoded_len() > RECORD_SIZE_MAX {
            self.record.waiters.remove(0);
        }
    }

    /// Appends the record to `batch` if it has changed.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) {
        if std::mem::take(&mut self.has_changed) {
            batch.put(META, TURNS_KEY, self.record.encode_to_vec());
        }
    }
}

impl TurnWaiter {
    fn awaits(&self, key: &[u8]) -> bool {
        self.spans.iter().any(|span| match span.range_end.is_empty() {
            true => span.key == key,
            false => KeySpan::new(&span.key, &span.range_end).contains(key),
        })
    }
}

fn wait_behind(waiters: &[TurnWaiter], key: &Bytes) -> Option<TurnWait> {
    let mut ahead = 0;
    let mut wait_ms = 0;
    for waiter in waiters.iter().filter(|waiter| waiter.awaits(key)) {
        ahead += 1;
        wait_ms = TURN_MS_MAX.min(waiter.needs_ms.saturating_add(wait_ms));
    }
    (ahead > 0).then(|| TurnWait { key: Bytes::copy_from_slice(key), ahead, wait_ms })
}

/// Returns the keys for which a transaction takes turns.
pub(crate) fn written_keys(txn: &TxnRequest) -> impl Iterator<Item = &Bytes> + Clone {
    txn.success.iter().filter_map(written_key)
}

fn written_key(op: &RequestOp) -> Option<&Bytes> {
    match op.request.as_ref()? {
        OpRequest::Put(put) => Some(&put.key),
        OpRequest::DeleteRange(delete) => Some(&delete.key),
        OpRequest::Range(_) | OpRequest::Txn(_) => None,
    }
}

/// Room for about a thousand processes. The record is written with each change.
const RECORD_SIZE_MAX: usize = 64 << 10;

/// One waiter must not displace all others.
const WAITER_SIZE_MAX: usize = 8 << 10;
