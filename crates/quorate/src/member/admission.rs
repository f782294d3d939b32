//! The limits of prefixes that each member enforces on its own: writes per second, and watches.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::{CommandKind, KeySpan, KvError, LimitKind, OpRequest, TxnRequest};
use quorate_mvcc::LimitedPrefixes;
use quorate_types::Instant;

use crate::client::seam::WatchPermit;

/// The load of limited prefixes on one member.
#[derive(Debug, Default)]
pub struct PrefixAdmission {
    /// For each prefix, the time at which its accepted writes would have ended at its rate.
    busy_until: Mutex<BTreeMap<Bytes, Instant>>,
    /// For each prefix, a counter that its watches share.
    watches: Mutex<BTreeMap<Bytes, Arc<()>>>,
}

/// The prefixes of one request that have a rate, each with that rate.
#[derive(Debug, Default)]
pub struct Rates<'a>(BTreeMap<&'a Bytes, u64>);

impl<'a> Rates<'a> {
    /// Finds the rates of the keys that a command may write.
    pub fn of_command(prefixes: &'a LimitedPrefixes, command: &CommandKind) -> Self {
        let mut rates = Self::default();
        match command {
            CommandKind::Put(put) => rates.add(prefixes, &put.key),
            CommandKind::DeleteRange(delete) => rates.add(prefixes, &delete.key),
            CommandKind::Txn(txn) => rates.add_txn(prefixes, txn),
            _ => {}
        }
        rates
    }

    /// Returns whether no rate applies.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn add(&mut self, prefixes: &'a LimitedPrefixes, key: &[u8]) {
        for (prefix, limits) in prefixes.covering(key) {
            self.0.extend(limits.writes_per_second_max.map(|rate| (prefix, rate)));
        }
    }

    fn add_txn(&mut self, prefixes: &'a LimitedPrefixes, txn: &TxnRequest) {
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(OpRequest::Put(put)) => self.add(prefixes, &put.key),
                Some(OpRequest::DeleteRange(delete)) => self.add(prefixes, &delete.key),
                Some(OpRequest::Txn(nested)) => self.add_txn(prefixes, nested),
                Some(OpRequest::Range(_)) | None => {}
            }
        }
    }
}

impl PrefixAdmission {
    /// Counts one write for each of the rates, or for none of them.
    ///
    /// # Errors
    ///
    /// [`KvError::LimitExceeded`].
    pub fn admit_write(&self, rates: &Rates<'_>, now: Instant) -> Result<(), KvError> {
        let mut busy_until = self.busy_until.lock();
        let after = |busy: Option<&Instant>, rate: u64| {
            let cost = (BURST.as_nanos() as u64).checked_div(rate)?;
            let end = busy.map_or(now, |busy| now.max(*busy)) + Duration::from_nanos(cost);
            (end <= now + BURST).then_some(end)
        };
        for (prefix, rate) in &rates.0 {
            if after(busy_until.get(*prefix), *rate).is_none() {
                return Err(exceeded(prefix, LimitKind::WritesPerSecond, *rate));
            }
        }
        for (prefix, rate) in &rates.0 {
            if let Some(busy) = busy_until.get_mut(*prefix) {
                *busy = after(Some(busy), *rate).unwrap_or(now);
                continue;
            }
            // An idle prefix needs no entry, so those of removed limits go, too.
            busy_until.retain(|_, busy| *busy > now);
            busy_until.insert((*prefix).clone(), after(None, *rate).unwrap_or(now));
        }
        Ok(())
    }

    /// Reserves a watch for each prefix of the first key of `span`.
    ///
    /// # Errors
    ///
    /// [`KvError::LimitExceeded`].
    pub fn admit_watch(
        &self,
        prefixes: &LimitedPrefixes,
        span: &KeySpan,
    ) -> Result<WatchPermit, KvError> {
        let (KeySpan::Key(first) | KeySpan::From(first) | KeySpan::Range { start: first, .. }) =
            span;
        let mut watches = self.watches.lock();
        if watches.len() > prefixes.count() {
            watches.retain(|prefix, _| prefixes.contains(prefix));
        }
        let mut held = Vec::new();
        for (prefix, limits) in prefixes.covering(first) {
            let counter = watches.entry(prefix.clone()).or_default();
            let running = Arc::strong_count(counter) as u64 - 1;
            if let Some(limit) = limits.watches_max.filter(|limit| running >= *limit) {
                return Err(exceeded(prefix, LimitKind::Watches, limit));
            }
            held.push(counter.clone());
        }
        Ok(WatchPermit::new(held))
    }
}

fn exceeded(prefix: &Bytes, kind: LimitKind, limit: u64) -> KvError {
    KvError::LimitExceeded { prefix: prefix.clone(), kind, limit }
}

/// The writes of this time may come at once.
const BURST: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_followed_by_the_rate() {
        let prefix = Bytes::from("p");
        let admission = PrefixAdmission::default();
        let admitted = |rate, millis| {
            let now = Instant::ZERO + Duration::from_millis(millis);
            let rates = Rates([(&prefix, rate)].into());
            (0..100).filter(|_| admission.admit_write(&rates, now).is_ok()).count()
        };
        assert_eq!([0, 99, 100, 350].map(|at| admitted(10, at)), [10, 0, 1, 2]);
        assert_eq!([admitted(10, 60_000), admitted(0, 70_000)], [10, 0]);
    }

    #[test]
    fn a_refused_write_counts_for_no_prefix() {
        let [wide, narrow] = ["a", "ab"].map(Bytes::from);
        let admission = PrefixAdmission::default();
        let both = Rates([(&wide, 2), (&narrow, 1)].into());
        let results = [(); 3].map(|()| admission.admit_write(&both, Instant::ZERO).is_ok());
        assert_eq!(results, [true, false, false]);
        assert!(admission.admit_write(&Rates([(&wide, 2)].into()), Instant::ZERO).is_ok());
    }
}
