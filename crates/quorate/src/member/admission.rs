//! The limits of prefixes that each member enforces on its own: writes per second, and watches.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::{CommandKind, KeySpan, KvError, LimitKind, OpRequest, TxnRequest};
use quorate_mvcc::LimitedPrefixes;
use quorate_types::Instant;

use crate::client::seam::WatchPermit;

/// The load of limited prefixes on one member.
#[derive(Debug, Default)]
pub struct PrefixAdmission(Mutex<Loads>);

#[derive(Debug, Default)]
struct Loads {
    /// The prefixes of the last request.
    prefixes: Arc<LimitedPrefixes>,
    /// In the order of `prefixes`.
    loads: Vec<Load>,
}

#[derive(Clone, Debug, Default)]
struct Load {
    /// The time at which the accepted writes would have ended at their rate.
    busy_until: Instant,
    /// A counter that the watches share.
    watches: Arc<()>,
}

/// The prefixes of one request that have a rate.
#[derive(Debug)]
pub struct Rates<'a> {
    prefixes: &'a Arc<LimitedPrefixes>,
    /// The place of each with its rate.
    rates: Vec<(usize, u64)>,
}

impl<'a> Rates<'a> {
    /// Finds the rates of the keys that a command may write.
    pub fn of_command(prefixes: &'a Arc<LimitedPrefixes>, command: &CommandKind) -> Self {
        let mut rates = Self { prefixes, rates: Vec::new() };
        match command {
            CommandKind::Put(put) => rates.add(&put.key),
            CommandKind::DeleteRange(delete) => rates.add(&delete.key),
            CommandKind::Txn(txn) => {
                rates.add_txn(txn);
                rates.rates.sort_unstable();
                rates.rates.dedup();
            }
            _ => {}
        }
        rates
    }

    /// Returns whether no rate applies.
    pub fn is_empty(&self) -> bool {
        self.rates.is_empty()
    }

    fn add(&mut self, key: &[u8]) {
        for place in self.prefixes.covering(key) {
            if let Some(rate) = self.prefixes.at(place).1.writes_per_second_max {
                self.rates.push((place, rate));
            }
        }
    }

    fn add_txn(&mut self, txn: &TxnRequest) {
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(OpRequest::Put(put)) => self.add(&put.key),
                Some(OpRequest::DeleteRange(delete)) => self.add(&delete.key),
                Some(OpRequest::Txn(nested)) => self.add_txn(nested),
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
        let mut state = self.0.lock();
        let loads = state.of(rates.prefixes);
        for (place, rate) in &rates.rates {
            if loads[*place].after_write(*rate, now).is_none() {
                let (prefix, _) = rates.prefixes.at(*place);
                return Err(exceeded(prefix, LimitKind::WritesPerSecond, *rate));
            }
        }
        for (place, rate) in &rates.rates {
            loads[*place].busy_until = loads[*place].after_write(*rate, now).unwrap_or(now);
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
        prefixes: &Arc<LimitedPrefixes>,
        span: &KeySpan,
    ) -> Result<WatchPermit, KvError> {
        let (KeySpan::Key(first) | KeySpan::From(first) | KeySpan::Range { start: first, .. }) =
            span;
        let mut state = self.0.lock();
        let loads = state.of(prefixes);
        let mut held = Vec::new();
        for place in prefixes.covering(first) {
            let (prefix, limits) = prefixes.at(place);
            let running = Arc::strong_count(&loads[place].watches) as u64 - 1;
            if let Some(limit) = limits.watches_max.filter(|limit| running >= *limit) {
                return Err(exceeded(prefix, LimitKind::Watches, limit));
            }
            held.push(loads[place].watches.clone());
        }
        Ok(WatchPermit::new(held))
    }
}

impl Loads {
    /// Returns the loads in the order of `prefixes`. A prefix keeps its load when others change.
    fn of(&mut self, prefixes: &Arc<LimitedPrefixes>) -> &mut [Load] {
        if !Arc::ptr_eq(&self.prefixes, prefixes) {
            let load = |place| {
                let earlier = self.prefixes.place(&prefixes.at(place).0);
                earlier.map(|place| self.loads[place].clone()).unwrap_or_default()
            };
            self.loads = (0..prefixes.count()).map(load).collect();
            self.prefixes = prefixes.clone();
        }
        &mut self.loads
    }
}

impl Load {
    /// Returns `busy_until` after one more write; `None` if that is too much.
    fn after_write(&self, rate: u64, now: Instant) -> Option<Instant> {
        let start = self.busy_until.max(now).as_nanos();
        let end = start.saturating_add(BURST_NS.checked_div(rate)?);
        (end - now.as_nanos() <= BURST_NS).then_some(Instant::from_nanos(end))
    }
}

fn exceeded(prefix: &Bytes, kind: LimitKind, limit: u64) -> KvError {
    KvError::LimitExceeded { prefix: prefix.to_vec(), kind, limit }
}

/// The writes of one second may come at once.
const BURST_NS: u64 = 1_000_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_followed_by_the_rate() {
        let mut load = Load::default();
        let mut admitted = |rate, millis: u64| {
            let now = Instant::from_nanos(millis * 1_000_000);
            let write =
                |_: &u32| load.after_write(rate, now).map(|it| load.busy_until = it).is_some();
            (0..100).filter(write).count()
        };
        assert_eq!([0, 99, 100, 350].map(|at| admitted(10, at)), [10, 0, 1, 2]);
        assert_eq!([admitted(10, 60_000), admitted(0, 70_000)], [10, 0]);
    }
}
