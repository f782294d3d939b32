//! Leadership transfers, and when a leader starts one because of its disk.
//!
//! Both depend on the lag of followers: the time from proposing an entry to its acknowledgement,
//! which includes the round trip and the follower's fsync.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Instant, MemberId};

use crate::core::Core;

/// What a leader knows for transfers in its term.
#[derive(Default)]
pub(crate) struct TransferState {
    lags: BTreeMap<u64, FollowerLag>,
    /// The last index of the log, and when it was proposed.
    newest: (u64, Instant),
    /// The transfer in flight is not given up before this time.
    until: Instant,
    /// Whether this member's disk is the cause of that transfer.
    is_for_disk: bool,
    /// The number of transfers with that cause; it selects the next target.
    attempts: usize,
}

/// How long a follower takes to acknowledge an entry.
#[derive(Default)]
struct FollowerLag {
    /// The entry that is being measured, and when it was proposed.
    awaited: Option<(u64, Instant)>,
    last: Duration,
    /// The longest of the recent measurements, so that one lucky fsync proves nothing.
    peak: Duration,
}

impl FollowerLag {
    /// Returns the lag, which is at least the age of the entry that is being measured.
    fn at(&self, now: Instant) -> Duration {
        let waited = self.awaited.map_or(Duration::ZERO, |(_, since)| now.saturating_since(since));
        waited.max(self.last).max(self.peak)
    }
}

impl<T, R> Core<T, R> {
    /// Updates the lags of the followers, if this member leads.
    pub(in crate::core) fn measure_lags(&mut self, now: Instant) {
        if !self.leads() {
            return;
        }
        let TransferState { lags, newest, .. } = &mut self.transfers;
        let raft = &self.raw.raft;
        if newest.0 != raft.raft_log.last_index() {
            *newest = (raft.raft_log.last_index(), now);
        }
        let peak_max = self.tuning.election_timeout * PEAK_TIMEOUTS_MAX;
        for (id, progress) in raft.prs().iter().filter(|(id, _)| **id != raft.id) {
            let lag = lags.entry(*id).or_default();
            if let Some((_, since)) = lag.awaited.take_if(|(index, _)| *index <= progress.matched) {
                lag.last = now.saturating_since(since);
                lag.peak = lag.last.min(peak_max).max(lag.peak - lag.peak / PEAK_DECAY);
            }
            if progress.matched < newest.0 {
                lag.awaited.get_or_insert(*newest);
            }
        }
    }

    /// Transfers leadership if a write has taken an election timeout and a quorum of other voters
    /// does better. Otherwise commits wait for a slow disk under any leader, and a new term would
    /// only add to the delay.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M94, M321))]
    pub(in crate::core) fn yield_if_stalled(&mut self, now: Instant) {
        let raft = &self.raw.raft;
        let writing = self.appends.oldest().map_or(Duration::ZERO, |since| now - since);
        let stalled = writing >= self.tuning.election_timeout;
        if !stalled || !self.leads() || raft.lead_transferee.is_some() {
            return;
        }
        let better_lag = |voter: MemberId| {
            let progress = raft.prs().get(voter.get()).filter(|it| it.recent_active)?;
            let lag = self.transfers.lags.get(&voter.get())?.at(now);
            let is_ahead = progress.matched > raft.raft_log.persisted;
            let does_better = is_ahead && lag * BETTER_FACTOR <= writing;
            does_better.then_some(lag)
        };
        if !self.membership_shown.has_majority(|voter| better_lag(voter).is_some()) {
            return;
        }
        let voters = self.membership_shown.voters();
        let intact = voters.filter(|voter| !self.repairs.is_requested_by(*voter));
        let mut better: Vec<_> = intact.filter_map(|it| Some((better_lag(it)?, it))).collect();
        better.sort_unstable();
        if let Some((_, to)) = better.get(self.transfers.attempts % better.len().max(1)) {
            self.transfer_to(to.get());
            self.transfers.attempts += 1;
            self.transfers.is_for_disk = true;
        }
    }

    /// Begins a transfer. The target must catch up, write its term and ask for votes.
    pub(in crate::core) fn transfer_to(&mut self, to: u64) {
        if MemberId::from_u64(to).is_some_and(|to| self.repairs.is_requested_by(to)) {
            // A member with a damaged state would not take over.
            return;
        }
        let before = self.raw.raft.lead_transferee;
        self.raw.transfer_leader(to);
        if self.raw.raft.lead_transferee.is_some_and(|target| Some(target) != before) {
            self.promises.note_transfer(self.raw.raft.term);
            let lag = self.transfers.lags.get(&to).map_or(Duration::ZERO, |lag| lag.peak);
            self.transfers.until = self.next_tick + lag * TRANSFER_LAGS;
            self.transfers.is_for_disk = false;
        }
    }

    /// Advances Raft's logical clock by a tick. The crate gives a transfer up after an election
    /// timeout; it goes on if its target is known to need longer.
    pub(in crate::core) fn tick_raft(&mut self) {
        let transferee = self.raw.raft.lead_transferee;
        self.raw.tick();
        let is_given_up = self.leads() && self.raw.raft.lead_transferee.is_none();
        let Some(to) = transferee.filter(|_| is_given_up) else { return };
        if self.next_tick < self.transfers.until {
            self.raw.transfer_leader(to);
        } else {
            self.transfers.is_for_disk = false;
        }
    }

    /// Forgets the lags and the transfer after a change of term, role or leader.
    pub(in crate::core) fn end_transfers(&mut self) {
        if std::mem::take(&mut self.transfers).is_for_disk {
            self.counters.stalled_leaderships += 1;
            self.hints.has_stalled = true;
        }
    }
}

/// A voter does better if a write of the leader takes this many times its lag. With equal disks the
/// factor is up to two, because a write may wait for the one before it.
const BETTER_FACTOR: u32 = 3;

/// How many lags of its target a transfer may take.
const TRANSFER_LAGS: u32 = 3;

/// Limits the peak of a lag, in election timeouts: a follower that was away is not slow.
const PEAK_TIMEOUTS_MAX: u32 = 3;

/// Each measurement lowers the peak by one part in so many.
const PEAK_DECAY: u32 = 16;
