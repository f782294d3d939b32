//! The limits of prefixes that each member enforces on its own: writes per second, and watches.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::group::GroupedResult;
use quorate_kv_api::{Command, CommandResponse, KeySpan, KeyWrite, KvError, LimitKind};
use quorate_mvcc::LimitedPrefixes;
use quorate_types::Instant;

use crate::client::base::backend::WatchPermit;

/// The load of limited prefixes on one member.
#[derive(Debug, Default)]
pub struct PrefixAdmission(Mutex<PrefixLoads>);

#[derive(Debug, Default)]
struct PrefixLoads {
    /// The prefixes of the last request.
    prefixes: Arc<LimitedPrefixes>,
    /// In the order of `prefixes`.
    loads: Vec<PrefixLoad>,
    /// For each prefix, a counter that its watches share. It does not depend on `prefixes`, because
    /// a request with an outdated list may overtake one with the current list.
    watches: BTreeMap<Bytes, Arc<()>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct PrefixLoad {
    /// The time at which the accepted writes would have ended at their rate.
    busy_until: Instant,
}

/// The prefixes of one request that have a rate.
#[derive(Debug)]
pub struct Rates<'a> {
    prefixes: &'a Arc<LimitedPrefixes>,
    /// The index of one with its rate. Most requests have no other, and allocate nothing.
    first: Option<(usize, u64)>,
    /// Sorted. A group has a prefix once for each transaction that writes to it.
    others: Vec<(usize, u64)>,
}

impl<'a> Rates<'a> {
    /// Finds the rates of the keys that a command may write.
    #[doc(hidden)]
    pub fn of(prefixes: &'a Arc<LimitedPrefixes>, command: &Command) -> Self {
        if let Command::Group(group) = command {
            return Self::of_transactions(prefixes, group.requests());
        }
        let mut rates = Self { prefixes, first: None, others: Vec::new() };
        command.visit_writes(&mut |write| rates.add(write));
        rates
    }

    /// Finds the rates of the attempts in a command that their callers will repeat. A call counts
    /// once, so these are [refunded](PrefixAdmission::refund).
    #[doc(hidden)]
    pub fn of_repeated(
        prefixes: &'a Arc<LimitedPrefixes>,
        command: &Command,
        result: Result<&CommandResponse, &KvError>,
    ) -> Self {
        let mut repeated = Vec::new();
        match (command, result) {
            (Command::Extended(request), Err(cause)) => {
                repeated.extend(request.has_halted(cause).then_some(request));
            }
            (Command::Extended(request), Ok(CommandResponse::Extended(response))) => {
                repeated.extend(request.has_conflicted(response).then_some(request));
            }
            (Command::Group(group), Ok(CommandResponse::Group(response))) => {
                for (request, result) in group.requests().zip(&response.results) {
                    let is_repeated = match result {
                        GroupedResult::Executed(response) => request.has_conflicted(response),
                        GroupedResult::Skipped => true,
                        // It is sent again alone, with the whole room of a response.
                        GroupedResult::Refused(KvError::ResponseTooLarge { .. }) => true,
                        GroupedResult::Refused(_) => false,
                    };
                    repeated.extend(is_repeated.then_some(request));
                }
            }
            _ => {}
        }
        Self::of_transactions(prefixes, repeated.into_iter())
    }

    fn of_transactions<'r>(
        prefixes: &'a Arc<LimitedPrefixes>,
        requests: impl Iterator<Item = &'r ExtendedRequest>,
    ) -> Self {
        let mut rates = Self { prefixes, first: None, others: Vec::new() };
        for request in requests {
            let mut own = Self { prefixes, first: None, others: Vec::new() };
            request.visit_writes(&mut |write| own.add(write));
            rates.others.extend(own.first.into_iter().chain(own.others));
        }
        rates.others.sort_unstable();
        rates
    }

    /// Returns whether no rate applies.
    pub fn is_empty(&self) -> bool {
        self.first.is_none() && self.others.is_empty()
    }

    fn add(&mut self, write: KeyWrite<'_>) {
        let key = match write {
            KeyWrite::Put(key) => key,
            KeyWrite::Delete(delete) => &delete.key,
            // Any caller may name that key, and must not use up the writes of others with it.
            KeyWrite::Result(_) => return,
        };
        for index in self.prefixes.covering(key) {
            if let Some(rate) = self.prefixes.at(index).1.writes_per_second_max
                && *self.first.get_or_insert((index, rate)) != (index, rate)
                && let Err(position) = self.others.binary_search(&(index, rate))
            {
                self.others.insert(position, (index, rate));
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
        for writes in rates.first.as_slice().chunks(1).chain(rates.others.chunk_by(PartialEq::eq)) {
            let (index, rate) = &writes[0];
            let write = |load: PrefixLoad, _| {
                Some(PrefixLoad { busy_until: load.after_write(*rate, now)? })
            };
            if writes.iter().try_fold(loads[*index], write).is_none() {
                let (prefix, _) = rates.prefixes.at(*index);
                return Err(exceeded(prefix, LimitKind::WritesPerSecond, *rate));
            }
        }
        for (index, rate) in rates.first.iter().chain(&rates.others) {
            loads[*index].busy_until = loads[*index].after_write(*rate, now).unwrap_or(now);
        }
        Ok(())
    }

    /// Stops counting writes that were admitted.
    #[doc(hidden)]
    pub fn refund(&self, rates: &Rates<'_>) {
        let PrefixLoads { prefixes, loads, .. } = &mut *self.0.lock();
        for (index, rate) in rates.first.iter().chain(&rates.others) {
            // The limits may have changed since the admission.
            if let Ok(index) = prefixes.index_of(&rates.prefixes.at(*index).0) {
                let share = BURST_NS.checked_div(*rate).unwrap_or(0);
                let busy_until = loads[index].busy_until.as_nanos().saturating_sub(share);
                loads[index].busy_until = Instant::from_nanos(busy_until);
            }
        }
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
        // This drops unused counters if the prefixes have changed.
        state.of(prefixes);
        let mut held = Vec::new();
        for index in prefixes.covering(first) {
            let (prefix, limits) = prefixes.at(index);
            let counter = state.watches.entry(prefix.clone()).or_default();
            let running = Arc::strong_count(counter) as u64 - 1;
            if let Some(limit) = limits.watches_max.filter(|limit| running >= *limit) {
                return Err(exceeded(prefix, LimitKind::Watches, limit));
            }
            held.push(counter.clone());
        }
        Ok(WatchPermit::new(held))
    }
}

impl PrefixLoads {
    /// Returns the loads in the order of `prefixes`. A prefix keeps its load when others change.
    fn of(&mut self, prefixes: &Arc<LimitedPrefixes>) -> &mut [PrefixLoad] {
        if !Arc::ptr_eq(&self.prefixes, prefixes) {
            let load = |index| {
                let earlier = self.prefixes.index_of(&prefixes.at(index).0);
                earlier.map(|index| self.loads[index]).unwrap_or_default()
            };
            self.loads = (0..prefixes.count()).map(load).collect();
            self.prefixes = prefixes.clone();
            self.watches.retain(|_, counter| Arc::strong_count(counter) > 1);
        }
        &mut self.loads
    }
}

impl PrefixLoad {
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
    use quorate_kv_api::PrefixLimits;

    use super::*;
    use crate::{Config, MemoryData, Node};

    #[test]
    fn a_request_with_outdated_prefixes_leaves_the_watches_counted() {
        let node = Node::open(Config::in_memory(&MemoryData::new())).unwrap();
        let [outdated, current] = ["old/", "new/"].map(|prefix| {
            node.set_limits(crate::Prefix::partial(prefix), PrefixLimits::default().watches(1))
                .wait()
                .unwrap();
            node.member().reader().unwrap().limited_prefixes().unwrap()
        });
        let admission = PrefixAdmission::default();
        let watch = |prefixes| admission.admit_watch(prefixes, &KeySpan::Key("new/k".into()));
        let _running = watch(&current).unwrap();
        assert!(watch(&outdated).is_ok());
        assert!(watch(&current).is_err());
    }

    #[test]
    fn a_burst_is_followed_by_the_rate() {
        let mut load = PrefixLoad::default();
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
