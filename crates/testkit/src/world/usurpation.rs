//! Faults that let another member lead while the leader still reads by its clock.
//!
//! - A member that the leader relies on restarts among others that can elect a leader.
//! - An order to lead arrives after the leader has given up waiting for its effect.
//! - Responses arrive at a leader that is cut off, long after they were sent.

use std::time::Duration;

use quorate_raft_node::core::Input;

use super::World;
use super::faults::FaultEffect;
use crate::counts::FaultKind;
use crate::oracle::history::Call;
use crate::plan::{CutMode, Fault};
use crate::world::queue::Event;

impl World<'_> {
    /// Leaves the leader a bare quorum that includes `witness`, which reaches both sides. Clients
    /// write nothing for a time, so that the other side could win an election.
    pub(super) fn usurp(&mut self, index: usize, witness: usize, wait: Duration) {
        let present = self.present();
        let witness = self.slot(witness);
        let count = present.len();
        let Some(leader) = self.leader().filter(|leader| *leader != witness && count > 2) else {
            return;
        };
        let rest = present.iter().copied().filter(|slot| ![leader, witness].contains(slot));
        let loyal: Vec<usize> = std::iter::once(leader).chain(rest).take(count / 2).collect();
        let others = present.iter().copied();
        let others = others.filter(|slot| *slot != witness && !loyal.contains(slot));
        let links = others.flat_map(|other| both_ways(&loyal, other)).collect();
        self.quiet_until = self.now + wait;
        self.cut_more(index, links, loyal);
        self.queue.push(self.now + wait, Event::FaultStep { fault: index, step: 1 });
    }

    /// Restarts the witness, and connects it only to the other side.
    pub(super) fn turn_witness(&mut self, index: usize, witness: usize, lasting: Duration) {
        let Some(FaultEffect::Usurpation { links, loyal }) = self.lasting.remove(&index) else {
            return;
        };
        let witness = self.slot(witness);
        self.counts.note(FaultKind::Usurpation);
        self.crash(witness, RESTART_TIME, FaultKind::Crash);
        let cut = both_ways(&loyal, witness).collect();
        self.lasting.insert(index, FaultEffect::Usurpation { links, loyal: loyal.clone() });
        self.cut_more(index, cut, loyal);
        self.queue.push(self.now + lasting, Event::FaultStep { fault: index, step: 2 });
    }

    /// Whether a fault of this kind is at work. Two at a time would end each other.
    pub(super) fn is_usurped(&self) -> bool {
        let fault = |index: &usize| self.plan.faults.get(*index).map(|timed| &timed.fault);
        let mut faults = self.lasting.keys().filter_map(fault);
        self.now < self.quiet_until || faults.any(is_usurpation)
    }

    /// Takes a step of [`Fault::LateOrder`](crate::Fault::LateOrder): lets clients pause, has the
    /// leader send the order, delivers it.
    pub(super) fn order_late(&mut self, index: usize, step: usize, to: usize, lasting: Duration) {
        let wait = self.plan.limits.election_timeout * 3 / 2;
        let mut next = self.now + wait;
        match (step, self.lasting.remove(&index)) {
            (0, _) => {
                next = self.now + SETTLE_TIME;
                self.quiet_until = next + wait;
            }
            (1, _) => {
                let to = self.slot(to);
                let Some(leader) = self.leader().filter(|leader| *leader != to) else { return };
                self.links.cut(leader, to, CutMode::Hold);
                self.recorder.cut(self.now, index, &[(leader, to)], true);
                self.lasting.insert(index, FaultEffect::Links(vec![(leader, to)], CutMode::Hold));
                let to = self.members[to].id;
                self.notify(leader, Input::TransferLeader { to });
            }
            (_, Some(FaultEffect::Links(links, mode))) => {
                self.counts.note(FaultKind::LateOrder);
                let (leader, to) = links[0];
                let mut at = self.now;
                // The order is the oldest message. It counts only for a member that follows, which
                // newer ones make sure of.
                for bytes in self.links.mend(leader, to, mode).into_iter().rev() {
                    at += MESSAGE_GAP;
                    self.queue.push(at, Event::Message { from: leader, to, bytes });
                }
                self.cut_off(index, leader);
                next = self.now + lasting;
            }
            _ => return,
        }
        self.queue.push(next, Event::FaultStep { fault: index, step: step + 1 });
    }

    /// Takes a step of [`Fault::LateResponses`](crate::Fault::LateResponses): delays what the
    /// leader receives, delays it more, cuts the leader off.
    pub(super) fn delay_responses(&mut self, index: usize, step: usize, lasting: Duration) {
        // A leader that hears nothing for an election timeout steps down. So the delay grows by
        // less than that at a time.
        let delay = self.plan.limits.election_timeout * 3 / 4;
        let leader = match self.lasting.remove(&index) {
            Some(FaultEffect::SlowReceiver(leader)) => Some(leader),
            _ => self.leader().filter(|_| step == 0),
        };
        let Some(leader) = leader else { return };
        let mut next = self.now + self.plan.limits.election_timeout;
        if step < 2 {
            self.members[leader].receive_delay += delay;
            self.recorder.slowed(self.now, leader, index);
            self.lasting.insert(index, FaultEffect::SlowReceiver(leader));
        } else {
            self.counts.note(FaultKind::LateResponses);
            self.members[leader].receive_delay = Duration::ZERO;
            self.cut_off(index, leader);
            next = self.now + lasting;
        }
        self.queue.push(next, Event::FaultStep { fault: index, step: step + 1 });
    }

    /// Cuts a member off from all others until the fault ends.
    fn cut_off(&mut self, index: usize, slot: usize) {
        let others: Vec<usize> = self.present().into_iter().filter(|it| *it != slot).collect();
        let links: Vec<(usize, usize)> = both_ways(&others, slot).collect();
        links.iter().for_each(|(from, to)| self.links.cut(*from, *to, CutMode::Drop));
        self.recorder.cut(self.now, index, &links, false);
        self.lasting.insert(index, FaultEffect::Links(links, CutMode::Drop));
    }

    fn cut_more(&mut self, index: usize, cut: Vec<(usize, usize)>, loyal: Vec<usize>) {
        cut.iter().for_each(|(from, to)| self.links.cut(*from, *to, CutMode::Drop));
        self.recorder.cut(self.now, index, &cut, false);
        let mut links = match self.lasting.remove(&index) {
            Some(FaultEffect::Usurpation { links, .. }) => links,
            _ => Vec::new(),
        };
        links.extend(cut);
        self.lasting.insert(index, FaultEffect::Usurpation { links, loyal });
    }

    /// Returns whether a call must wait because clients must not write now.
    pub(super) fn is_quiet_for(&self, call: &Call) -> bool {
        self.now < self.quiet_until && matches!(call, Call::Write(_))
    }
}

/// Whether a fault is one of this file.
pub(super) fn is_usurpation(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Usurpation { .. } | Fault::LateOrder { .. } | Fault::LateResponses { .. }
    )
}

/// The links between `slot` and each of `others`, in both directions.
fn both_ways(others: &[usize], slot: usize) -> impl Iterator<Item = (usize, usize)> {
    others.iter().flat_map(move |other| [(*other, slot), (slot, *other)])
}

/// Long enough for all members to have what was written.
const SETTLE_TIME: Duration = Duration::from_millis(100);

/// The time between two messages that arrive late.
const MESSAGE_GAP: Duration = Duration::from_micros(20);

/// How long the witness is down.
const RESTART_TIME: Duration = Duration::from_millis(1);
