//! A damaged state that no peer replaces.
//!
//! If no peer sends a snapshot, all of them may be damaged or gone. A state of which only reads
//! have failed is then the best there is. The member uses it again like an intact one, and is
//! *stranded*. It sends no snapshot on request, and goes on asking for one. An offer shows that a
//! better copy exists, and the repair begins again.

use std::time::Duration;

use quorate_types::{Backoff, Instant, MemberId};

use super::{Core, SINCE, TIMEOUTS_PER_PEER};
use crate::machine::RepairOrder;
use crate::wire::{PeerBody, SnapshotRequest};

#[derive(Default)]
pub(super) struct StrandedState {
    /// The next request for a snapshot, while the member is stranded.
    pub(super) asking: Option<(Instant, SnapshotRequest)>,
    /// How often the member was stranded with its present state.
    count: u32,
    order: Option<RepairOrder>,
}

impl<T, R> Core<T, R> {
    /// Allows the repair that has just begun to end without a snapshot. The state machine must keep
    /// the entries that it does not apply meanwhile.
    pub fn allow_stranding(&mut self) {
        self.repairs.own.iter_mut().for_each(|repair| repair.may_strand = true);
    }

    /// Returns the order of the last poll. It precedes the outputs of that poll.
    pub fn take_repair_order(&mut self) -> Option<RepairOrder> {
        self.repairs.stranding.order.take()
    }

    /// Strands the member when each peer has had its turn, and asks all peers from then on.
    pub(super) fn pump_stranding(&mut self, now: Instant) {
        let is_over = |since: Instant| now - since >= self.snapshot_wait_max();
        if self.repairs.own.as_ref().is_some_and(|own| own.may_strand && is_over(own.waits_since))
            && self.snapshots.incoming.sender().is_none()
            && !self.snapshots.incoming.has_staged()
            && !self.appends.replacing()
            && let Some(repair) = self.repairs.own.take()
        {
            let log = &mut self.raw.raft.raft_log;
            let request = SnapshotRequest { index: log.committed };
            log.commit_to(self.repairs.withheld);
            let stranding = &mut self.repairs.stranding;
            stranding.asking = Some((now, request));
            stranding.count += 1;
            stranding.order = Some(RepairOrder::Resume);
            self.apply_later(repair.skipped);
        }
        let Some((next, request)) = self.repairs.stranding.asking.as_mut() else { return };
        if now < *next {
            return;
        }
        *next = now + self.tuning.election_timeout;
        let request = *request;
        for peer in self.membership_shown.members() {
            if peer != self.member && !self.peers.is_older_than(peer, SINCE) {
                self.send(peer, PeerBody::SnapshotRequest(request));
            }
        }
    }

    /// Notes that a peer has offered a snapshot on request.
    pub(in crate::core) fn note_better_copy(&mut self, from: MemberId) {
        if self.repairs.stranding.asking.is_some() && self.is_peer(from) {
            self.repairs.stranding.order = Some(RepairOrder::Suspend);
        }
    }

    /// Returns how long a repair waits for a snapshot. That doubles after each vain attempt,
    /// because a peer may be slow.
    fn snapshot_wait_max(&self) -> Duration {
        let peers = self.membership_shown.members().len().saturating_sub(1).max(1);
        let turns = u32::try_from(peers).unwrap_or(u32::MAX).saturating_mul(TIMEOUTS_PER_PEER);
        let first = self.tuning.election_timeout.saturating_mul(turns);
        let backoff = Backoff::new(first, first.saturating_mul(WAIT_FACTOR_MAX));
        backoff.pause_at(self.repairs.stranding.count)
    }
}

/// With default timeouts and three members, the longest wait is a minute and a half.
const WAIT_FACTOR_MAX: u32 = 16;
