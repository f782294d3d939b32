//! Entries and snapshots that slow followers need and that are not in memory.

use std::collections::BTreeMap;

use quorate_storage::LogEntry;
use quorate_types::{Instant, LogIndex};
use raft::GetEntriesContext;

use super::tail::TailMiss;
use crate::core::Core;
use crate::core::outputs::Fetch;
use crate::wire::from_log_entry;

/// Entries that are being read from the log store, by request id.
#[derive(Default)]
pub(crate) struct FetchTable {
    under_way: BTreeMap<u64, (LogIndex, GetEntriesContext)>,
    /// The id of the last request.
    last: u64,
}

impl FetchTable {
    /// Whether a request for these entries is in flight. Each heartbeat asks again, and one request
    /// at a time is enough.
    fn knows(&self, miss: &TailMiss) -> bool {
        self.under_way.values().any(|(first, _)| *first == miss.first)
    }

    fn begin(&mut self, miss: TailMiss) -> Fetch {
        self.last += 1;
        let TailMiss { first, end, bytes_max, context } = miss;
        self.under_way.insert(self.last, (first, context));
        Fetch { id: self.last, first, end, bytes_max }
    }

    /// Completes request `id` and returns its context, unless the request was cancelled.
    fn end(&mut self, id: u64, entries: &[LogEntry]) -> Option<GetEntriesContext> {
        assert!(id <= self.last, "entries arrived without a request");
        let (wanted, context) = self.under_way.remove(&id)?;
        let first = entries.first().map_or(wanted, |entry| entry.position.index);
        assert!(first == wanted, "got entries from {first} on, expected them from {wanted} on");
        Some(context)
    }

    /// Cancels all requests.
    pub(crate) fn clear(&mut self) {
        self.under_way.clear();
    }
}

impl<T, R> Core<T, R> {
    /// Requests the entries and snapshots that the `raft` crate needed and did not find in memory.
    pub(in crate::core) fn serve_demand(&mut self, now: Instant) {
        let (misses, peers) = self.raw.mut_store().take_demand();
        for miss in misses {
            if self.fetches.knows(&miss) {
                continue;
            }
            if self.fetches.under_way.len() >= self.tuning.fetches_max {
                self.counters.fetches_postponed += 1;
                continue;
            }
            self.outputs.fetches.push(self.fetches.begin(miss));
        }
        self.serve_snapshots(&peers, now);
    }

    pub(in crate::core) fn on_fetched(&mut self, id: u64, entries: &[LogEntry]) {
        let Some(context) = self.fetches.end(id, entries) else { return };
        self.raw.mut_store().supply(entries.iter().map(from_log_entry).collect());
        self.raw.on_entries_fetched(context);
        self.raw.mut_store().forget_fetched();
    }
}
