//! The queue of transactions that have conflicted. Others that would change their keys again yield
//! to them, so that a slow or distant process is not starved.

mod spans;

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::extended::{TURN_MS_MAX, Turn, TurnWait};
use quorate_kv_api::{OpRequest, RequestOp, TxnRequest};
use quorate_storage::WriteBatch;

use self::spans::{AwaitedSpan, merged};
use crate::{META, StoreError};

/// The key of the queue in the table `meta`.
pub(crate) const TURNS_KEY: &[u8] = b"turns";

#[derive(Debug, Default)]
pub(crate) struct TxnTurnQueue {
    record: TxnTurnRecord,
    has_changed: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct TxnTurnRecord {
    /// Oldest first. One order for all keys means that no two wait for each other.
    #[prost(message, repeated, tag = "1")]
    waiters: Vec<TxnTurnWaiter>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct TxnTurnWaiter {
    #[prost(fixed64, tag = "1")]
    id: u64,
    #[prost(uint32, tag = "2")]
    needs_ms: u32,
    #[prost(message, repeated, tag = "3")]
    spans: Vec<AwaitedSpan>,
}

/// What happens if a waiter or the whole queue has no room for further keys.
#[derive(Clone, Copy)]
pub(crate) enum FullQueueRule<'a> {
    /// The waiter does not get those keys, and the queue loses its oldest waiters.
    Forget,
    /// Keys are merged into ranges. `is_own` selects the keys of the caller if it is restricted.
    Merge { is_own: &'a dyn Fn(&[u8]) -> bool },
}

impl TxnTurnQueue {
    pub(crate) fn load(record: Option<Bytes>) -> Result<Self, StoreError> {
        let record = TxnTurnRecord::decode(record.unwrap_or_default());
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
            let is_in_the_way = |it: &mut TxnTurnWaiter| keys.clone().any(|key| it.awaits(key));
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
        rule: FullQueueRule<'_>,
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
            let spans = wait.iter().map(|it| (&it.key[..], &b""[..])).chain(spans);
            self.enter(turn, spans.map(|(key, range_end)| AwaitedSpan::new(key, range_end)), rule);
        }
    }

    fn position(&self, turn: &Turn) -> usize {
        self.record.waiters.iter().take_while(|waiter| waiter.id != turn.waiter).count()
    }

    fn enter(
        &mut self,
        turn: &Turn,
        spans: impl Iterator<Item = AwaitedSpan>,
        rule: FullQueueRule<'_>,
    ) {
        self.has_changed = true;
        let position = self.position(turn);
        if position == self.record.waiters.len() {
            self.record.waiters.push(TxnTurnWaiter { id: turn.waiter, ..TxnTurnWaiter::default() });
        }
        let waiter = &mut self.record.waiters[position];
        waiter.needs_ms = turn.needs_ms.min(TURN_MS_MAX);
        match rule {
            FullQueueRule::Forget => {
                waiter.add_while_room(spans);
                while self.record.encoded_len() > RECORD_SIZE_MAX {
                    self.record.waiters.remove(0);
                }
            }
            FullQueueRule::Merge { is_own } => {
                waiter.spans.extend(spans);
                waiter.merge_within(WAITER_SIZE_MAX);
                while self.record.encoded_len() > RECORD_SIZE_MAX {
                    self.make_room(is_own);
                }
            }
        }
    }

    /// Makes the record smaller. Precision goes first, and a waiter only when none is left.
    fn make_room(&mut self, is_own: &dyn Fn(&[u8]) -> bool) {
        let waiters = &mut self.record.waiters;
        let largest = waiters.iter_mut().max_by_key(|waiter| waiter.spans_size());
        if let Some(largest) = largest.filter(|waiter| waiter.spans_size() > MERGED_SIZE_MIN) {
            largest.merge_within(MERGED_SIZE_MIN.max(largest.spans_size() / 2));
            return;
        }
        // The oldest waiter has most likely died. But a restricted caller that has half of the
        // queue displaces only its own.
        let is_own = |waiter: &TxnTurnWaiter| waiter.spans.last().is_some_and(|it| is_own(&it.key));
        let own_size: usize =
            waiters.iter().filter(|it| is_own(it)).map(|it| it.encoded_len()).sum();
        let first_own = waiters.iter().position(is_own).filter(|_| own_size >= RECORD_SIZE_MAX / 2);
        waiters.remove(first_own.unwrap_or(0));
    }

    /// Appends the record to `batch` if it has changed.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) {
        if std::mem::take(&mut self.has_changed) {
            batch.put(META, TURNS_KEY, self.record.encode_to_vec());
        }
    }
}

impl TxnTurnWaiter {
    fn awaits(&self, key: &[u8]) -> bool {
        self.spans.iter().any(|span| span.contains(key))
    }

    fn spans_size(&self) -> usize {
        spans::size_of(&self.spans)
    }

    fn merge_within(&mut self, size_max: usize) {
        self.spans = merged(&self.spans, size_max);
    }

    fn add_while_room(&mut self, spans: impl Iterator<Item = AwaitedSpan>) {
        let mut size = self.encoded_len();
        for span in spans {
            if size + span.encoded_len() <= WAITER_SIZE_MAX && !self.spans.contains(&span) {
                size += span.encoded_len();
                self.spans.push(span);
            }
        }
    }
}

fn wait_behind(waiters: &[TxnTurnWaiter], key: &Bytes) -> Option<TurnWait> {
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

/// A waiter in a full queue keeps this room for its keys, so that its ranges stay within the
/// prefixes of its collections.
const MERGED_SIZE_MIN: usize = 512;

#[cfg(test)]
mod tests {
    use quorate_kv_api::Compare;

    use super::*;

    /// Lets a transaction that has read some keys lose its first attempt and then its turn.
    fn lose(queue: &mut TxnTurnQueue, waiter: u64, keys: &[Bytes], restricted_to: Option<&str>) {
        let compare = keys.iter().map(|key| Compare { key: key.clone(), ..Compare::default() });
        let txn = TxnRequest { compare: compare.collect(), ..TxnRequest::default() };
        let is_own = |key: &[u8]| restricted_to.is_some_and(|it| key.starts_with(it.as_bytes()));
        let turn = Turn { waiter, needs_ms: 100, overtakes: false };
        for _ in 0..2 {
            queue.note(&turn, None, Some((&txn, 0)), FullQueueRule::Merge { is_own: &is_own });
        }
        assert!(queue.record.encoded_len() <= RECORD_SIZE_MAX);
    }

    fn keys(prefix: &str, count: u64) -> Vec<Bytes> {
        let key =
            |number: u64| format!("{prefix}{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        (0..count).map(|number| key(number).into()).collect()
    }

    fn is_awaited(queue: &mut TxnTurnQueue, key: &Bytes) -> bool {
        queue.wait(&Turn::default(), [key].into_iter()).is_some()
    }

    #[test]
    fn many_large_waiters_keep_all_their_keys_and_no_other_prefix() {
        let mut queue = TxnTurnQueue::default();
        let all = Vec::from_iter((1..=40).map(|it| keys(&format!("tenant-{it}/rows/"), 500)));
        for (waiter, keys) in (1..).zip(&all) {
            lose(&mut queue, waiter, keys, None);
        }
        assert!(all.iter().flatten().all(|key| is_awaited(&mut queue, key)));
        assert!(!is_awaited(&mut queue, &"tenant-1/other".into()));
    }

    #[test]
    fn a_restricted_caller_displaces_only_its_own_waiters() {
        let mut queue = TxnTurnQueue::default();
        let first = keys("other/", 1);
        lose(&mut queue, 1, &first, Some("other/"));
        for (waiter, key) in (2..).zip(keys(&format!("flood/{:0200}", 0), 400)) {
            lose(&mut queue, waiter, &[key], Some("flood/"));
        }
        assert!(queue.record.waiters.len() < 400 && is_awaited(&mut queue, &first[0]));
    }
}
