//! Limits how far a leader proposes ahead of the applied index.
//!
//! An entry cannot be overtaken once it is in the log. So the latency of an urgent command, such as
//! the renewal of a lease, is that of the entries in front of it: their bytes must be written,
//! sent, committed and applied first. The limit on those bytes follows from how long recent entries
//! took.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_types::{Instant, LogIndex};

use crate::core::config::Tuning;

/// Limits the bytes that are proposed but not applied.
pub(crate) struct ProposalPacer {
    /// The limit on unapplied bytes, the next proposal included.
    window: u64,
    /// Proposals that are not applied yet.
    under_way: VecDeque<ProposedBatch>,
    /// The number of their commands.
    count: usize,
}

struct ProposedBatch {
    /// The last entry of the proposal.
    last: LogIndex,
    at: Instant,
    /// The bytes that were unapplied at the proposal, its own included.
    ahead: u64,
    count: usize,
}

impl ProposalPacer {
    pub(crate) fn new(tuning: &Tuning) -> Self {
        Self { window: window_min(tuning), under_way: VecDeque::new(), count: 0 }
    }

    /// Returns how many bytes may be proposed now, given the unapplied bytes.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M192))]
    pub(crate) fn room(&self, unapplied: u64, tuning: &Tuning) -> u64 {
        let most = tuning.unapplied_size_max.bytes();
        self.window.min(most).saturating_sub(unapplied)
    }

    /// Notes `count` commands in entries up to `last`; with them, `ahead` bytes are unapplied.
    pub(crate) fn proposed(&mut self, count: usize, last: LogIndex, ahead: u64, now: Instant) {
        self.under_way.push_back(ProposedBatch { last, at: now, ahead, count });
        self.count += count;
    }

    /// Returns the number of commands that are proposed but not applied.
    pub(crate) fn in_flight(&self) -> usize {
        self.count
    }

    /// Notes that everything up to `index` is applied, and adjusts the limit.
    pub(crate) fn applied(&mut self, index: LogIndex, now: Instant, tuning: &Tuning) {
        while let Some(proposed) = self.under_way.pop_front_if(|first| first.last <= index) {
            self.count -= proposed.count;
            let took = now.saturating_since(proposed.at).max(SHORTEST);
            let fits = u128::from(proposed.ahead) * time_max(tuning).as_nanos() / took.as_nanos();
            let fits = u64::try_from(fits).unwrap_or(u64::MAX);
            // The average with the last limit smooths out single measurements.
            self.window = (self.window / 2 + fits / 2).max(window_min(tuning));
        }
    }

    /// Forgets all proposals, because this member no longer leads.
    pub(crate) fn clear(&mut self) {
        self.under_way.clear();
        self.count = 0;
    }
}

/// Returns how long everything in front of a command may take: a fraction of any lease's time to
/// live.
fn time_max(tuning: &Tuning) -> Duration {
    tuning.election_timeout / 2
}

/// Returns the lower bound of the limit. With less, the disk would be idle between writes, or busy
/// with syncs alone.
fn window_min(tuning: &Tuning) -> u64 {
    tuning.entry_size_max.bytes() * 4
}

/// The shortest time assumed for a proposal; a coarse clock may report zero.
const SHORTEST: Duration = Duration::from_micros(10);
