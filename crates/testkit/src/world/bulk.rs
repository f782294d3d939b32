//! Snapshot streams between members, block by block. A broken stream leaves state at both ends,
//! each of which notices it at a different time.

use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::core::{Input, OfferReply, SnapshotEnd};
use quorate_raft_node::go_on_after;
use quorate_types::{MemberId, SnapshotPart};

use super::World;
use super::memberships::slot_of;
use crate::counts::FaultKind;
use crate::member::{SimSnapshot, StreamData};
use crate::plan::Step;
use crate::rng::{Purpose, Stream};
use crate::violation::Violation;
use crate::world::queue::Event;

/// A snapshot in transfer.
pub(super) struct Transfer {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) from_incarnation: u64,
    /// Term in which the sender leads.
    pub(super) term: u64,
    /// Incarnation of the receiver that it was offered to.
    to_incarnation: Option<u64>,
    head: Bytes,
    pub(super) opened: SimSnapshot,
    /// Number of bytes that the sender may still send of the announced size.
    size_left: u64,
    /// Set once the receiver has accepted it.
    received: Option<StreamData>,
    steps: u64,
    /// The number of blocks after which the disk of the receiver is full.
    blocks_max: u64,
    /// Whether its sender still wants it to continue.
    pub(super) is_wanted: bool,
    /// Whether it has ended, and its sender is about to be notified.
    has_ended: bool,
}

/// Result of an attempt to move a stream on.
enum StreamStep {
    Offered,
    /// It cannot continue yet.
    Waits,
    On,
    Broken,
    Complete,
}

impl World<'_> {
    pub(super) fn begin_transfer(
        &mut self,
        slot: usize,
        to: MemberId,
        head: Bytes,
        after: SnapshotPart,
    ) -> Result<(), Violation> {
        self.counts.snapshots_sent += 1;
        let from_incarnation = self.members[slot].incarnation;
        let Some(running) = self.running(slot) else { return Ok(()) };
        let term = running.core.term().get();
        let Some(mut opened) = running.opened.remove(&to) else {
            let detail = format!("member {} sends a snapshot that is not open", slot + 1);
            return Err(Violation::new("snapshot-position", detail));
        };
        let goes_on = go_on_after(&mut *opened.source, &after, || true);
        let (goes_on, size_max) = match (goes_on, opened.source.size_max()) {
            (Ok(goes_on), Ok(size_max)) => (goes_on, size_max),
            (Err(error), _) | (_, Err(error)) => {
                return self.storage_failed(slot, &error.to_string());
            }
        };
        if !goes_on {
            running.opened.insert(to, opened);
            self.notify(slot, Input::SnapshotSent { to, end: SnapshotEnd::Useless });
            return Ok(());
        }
        let index = opened.source.position().index.get();
        let transfer = Transfer {
            from: slot,
            to: slot_of(to.get()),
            from_incarnation,
            term,
            to_incarnation: None,
            head,
            opened,
            size_left: size_max.saturating_sub(after.size + after.blocks * LENGTH_SIZE),
            received: None,
            steps: 0,
            blocks_max: u64::MAX,
            is_wanted: true,
            has_ended: false,
        };
        self.recorder.snapshot_sent(self.now, slot, transfer.to, index);
        self.transfers_begun += 1;
        let id = self.transfers_begun;
        self.transfers.insert(id, transfer);
        self.schedule_block(id);
        Ok(())
    }

    /// Schedules the next block for when the sender has read it and its rate limit permits it.
    fn schedule_block(&mut self, id: u64) {
        let Some(transfer) = self.transfers.get_mut(&id) else { return };
        transfer.steps += 1;
        let mut noise = Stream::new(self.plan.seed, Purpose::Bulk, id, transfer.steps);
        let ready = self.now + noise.long_tail(self.work.block, self.work.block * 16);
        let running = self.members[transfer.from].running.as_mut();
        // The rate limit does not apply once everything is healed.
        let limit = running.and_then(|running| running.rate_limit.as_mut());
        let turn = limit.filter(|_| self.recovery.is_none()).map(|limit| limit.admit(0, ready));
        let at = turn.map_or(ready, |turn| turn.max(ready));
        self.counts.snapshot_blocks_paced += u64::from(at > ready);
        self.queue.push(at, Event::BulkStep(id));
    }

    /// Transfers one block, unless something prevents it.
    pub(super) fn bulk_step(&mut self, id: u64) -> Result<(), Violation> {
        let Some(mut transfer) = self.transfers.remove(&id) else { return Ok(()) };
        if transfer.has_ended {
            self.transfers.insert(id, transfer);
            return Ok(());
        }
        let stalled = [transfer.from, transfer.to]
            .into_iter()
            .find(|slot| self.members[*slot].paused_until > self.now);
        if let Some(slot) = stalled {
            self.wait_for(id, transfer);
            self.members[slot].deferred.push(Event::BulkStep(id));
            return Ok(());
        }
        match self.move_block(id, &mut transfer)? {
            StreamStep::Offered => {
                self.wait_for(id, transfer);
                Ok(())
            }
            StreamStep::Waits => {
                self.transfers.insert(id, transfer);
                self.schedule_block(id);
                Ok(())
            }
            StreamStep::On => {
                let to = transfer.to;
                self.transfers.insert(id, transfer);
                self.schedule_block(id);
                self.reached(to, Step::Staging);
                Ok(())
            }
            StreamStep::Broken => {
                self.break_off(id, transfer);
                Ok(())
            }
            StreamStep::Complete => self.complete(id, transfer),
        }
    }

    /// Keeps a stalled stream until its timeout.
    fn wait_for(&mut self, id: u64, transfer: Transfer) {
        let event = Event::BulkIdle { transfer: id, step: transfer.steps };
        self.queue.push(self.now + IDLE_MAX, event);
        self.transfers.insert(id, transfer);
    }

    /// Handles the decision of a receiver's core about a snapshot.
    pub(super) fn offer_decided(
        &mut self,
        slot: usize,
        id: u64,
        reply: OfferReply,
    ) -> Result<(), Violation> {
        let Some(running) = self.running(slot) else { return Ok(()) };
        let Some(from) = running.offers.remove(&id) else { return Ok(()) };
        let received = match reply {
            OfferReply::GoOn { id } => running.received.remove(&id),
            OfferReply::Begin | OfferReply::Refuse => None,
        };
        let stager = running.stager.clone();
        let transfer = self.transfers.remove(&id);
        let Some(mut transfer) = transfer.filter(|transfer| !transfer.has_ended) else {
            // The stream broke in the meantime.
            if reply != OfferReply::Refuse {
                self.lose(from, slot, received);
            }
            return Ok(());
        };
        transfer.blocks_max = self.blocks_that_fit(id, slot);
        transfer.received = match reply {
            OfferReply::Refuse => None,
            OfferReply::Begin => stager.begin().ok().map(|staged| StreamData {
                view_id: transfer.opened.view_id,
                staged,
                is_whole: false,
                has_overflowed: false,
                is_resumed: false,
                since: None,
            }),
            OfferReply::GoOn { .. } => {
                let part = received.filter(|part| part.view_id == transfer.opened.view_id);
                let Some(part) = part else {
                    let detail = format!("member {} continues with another snapshot", slot + 1);
                    return Err(Violation::new("snapshot-one-picture", detail));
                };
                Some(StreamData { is_resumed: true, since: None, ..part })
            }
        };
        if transfer.received.is_none() {
            self.end_transfer(id, transfer, SnapshotEnd::Broken);
            return Ok(());
        }
        self.transfers.insert(id, transfer);
        self.schedule_block(id);
        Ok(())
    }

    /// Breaks a stream that has not advanced since this step.
    pub(super) fn bulk_idle(&mut self, id: u64, step: u64) {
        let idle = |transfer: &Transfer| transfer.steps == step && !transfer.has_ended;
        if !self.transfers.get(&id).is_some_and(idle) {
            return;
        }
        if let Some(transfer) = self.transfers.remove(&id) {
            self.counts.note(FaultKind::StreamBroken);
            self.break_off(id, transfer);
        }
    }

    fn move_block(&mut self, id: u64, transfer: &mut Transfer) -> Result<StreamStep, Violation> {
        let Transfer { from, to, .. } = *transfer;
        #[cfg(feature = "mutants")]
        crate::mutants::run_as(Some(from));
        let mut noise = Stream::new(self.plan.seed, Purpose::Bulk, id, transfer.steps);
        let noisy = self.recovery.is_none();
        // The first number is used for the delay.
        noise.draw();
        let noise_breaks = noisy && noise.chance(self.plan.network.bulk_broken_ppm);
        let broken = noise_breaks
            || self.links.is_cut(from, to)
            || !(self.reaches(from, to) && self.listens(to, from))
            || self.members[from].incarnation != transfer.from_incarnation
            || self.members[from].running.is_none()
            || transfer
                .to_incarnation
                .is_some_and(|incarnation| incarnation != self.members[to].incarnation);
        if broken {
            self.counts.note(FaultKind::StreamBroken);
            return Ok(StreamStep::Broken);
        }
        let Some(receiver) = &mut self.members[to].running else { return Ok(StreamStep::Broken) };
        if !transfer.is_wanted {
            return Ok(StreamStep::Broken);
        }
        if transfer.to_incarnation.is_none() {
            if receiver.offers.values().any(|other| *other == from) {
                // A newer stream waits until its receiver has finished the older one.
                return Ok(StreamStep::Waits);
            }
            receiver.offers.insert(id, from);
            transfer.to_incarnation = Some(self.members[to].incarnation);
            self.break_older(from, to);
            let from = self.members[from].id;
            let head = transfer.head.clone();
            self.notify(to, Input::SnapshotOffered { id, from, head });
            return Ok(StreamStep::Offered);
        }
        self.carry_block(transfer)
    }

    /// Ends what a receiver still gets from a sender that opens a newer stream, as transports do.
    fn break_older(&mut self, from: usize, to: usize) {
        let is_older = |it: &Transfer| (it.from, it.to) == (from, to) && !it.has_ended;
        let older: Vec<_> = self.transfers.extract_if(.., |_, it| is_older(it)).collect();
        older.into_iter().for_each(|(id, transfer)| self.break_off(id, transfer));
        self.notice_broken(from, to);
    }

    fn carry_block(&mut self, transfer: &mut Transfer) -> Result<StreamStep, Violation> {
        let from = transfer.from;
        let now = self.now;
        let sender = &mut self.members[from];
        if sender.has_damage() {
            sender.engine.corrupt_next_read();
        }
        let block = transfer.opened.source.next_block();
        sender.engine.forget_damage();
        let block = match block {
            Ok(Some(block)) => block,
            Ok(None) => return Ok(StreamStep::Complete),
            Err(error) => {
                self.state_failed(from, &error)?;
                return Ok(StreamStep::Broken);
            }
        };
        let size = block.len() as u64;
        if let Some(limit) = sender.running.as_mut().and_then(|it| it.rate_limit.as_mut()) {
            limit.admit(size, now);
        }
        self.counts.snapshot_blocks_full += u64::from(size >= self.plan.limits.snapshot_block_size);
        let left = transfer.size_left.checked_sub(size + LENGTH_SIZE);
        transfer.size_left = left.ok_or_else(|| {
            let detail = format!("member {} sends more than it announced", from + 1);
            Violation::new("snapshot-size", detail)
        })?;
        let Some(received) = &mut transfer.received else { return Ok(StreamStep::Broken) };
        let Some(receiver) = self.running(transfer.to) else { return Ok(StreamStep::Broken) };
        let is_full = received.staged.part().blocks >= transfer.blocks_max;
        receiver.machine.disk.set_free(if is_full { 0 } else { u64::MAX });
        let pushed = received.staged.push(&block);
        receiver.machine.disk.set_free(u64::MAX);
        received.has_overflowed |= is_full;
        if let Err(error) = pushed {
            // Nothing is kept of a stream with an error in it.
            transfer.received = None;
            self.snapshot_failed(transfer.to, &error)?;
            return Ok(StreamStep::Broken);
        }
        Ok(StreamStep::On)
    }

    fn complete(&mut self, id: u64, mut transfer: Transfer) -> Result<(), Violation> {
        let Some(mut received) = transfer.received.take() else {
            self.end_transfer(id, transfer, SnapshotEnd::Broken);
            return Ok(());
        };
        if received.has_overflowed {
            return self.complete_without_room(id, transfer, received);
        }
        let position = received.staged.finish().map_err(|error| {
            Violation::new("snapshot-complete", format!("a stream without gaps: {:?}", error.0))
        })?;
        let from = transfer.from;
        let to = transfer.to;
        let sender = self.members[from].id;
        if let Some(running) = self.running(to) {
            let received = StreamData { is_whole: true, ..received };
            let id = running.keep_received(Some(received));
            let head = transfer.head.clone();
            self.notify(to, Input::SnapshotStaged { id, from: sender, head, position });
            self.reached(to, Step::Staged);
        }
        // The final confirmation may be lost although everything arrived.
        let mut noise = Stream::new(self.plan.seed, Purpose::Bulk, id, u64::MAX);
        let noisy = self.recovery.is_none();
        let delivered = !(noisy && noise.chance(self.plan.network.bulk_broken_ppm));
        if !delivered {
            self.counts.note(FaultKind::StreamMisreported);
        }
        let end = if delivered { SnapshotEnd::Delivered } else { SnapshotEnd::Broken };
        self.end_transfer(id, transfer, end);
        Ok(())
    }

    /// Ends a stream that did not fit. Its receiver must not use it, and must make room for the
    /// next.
    fn complete_without_room(
        &mut self,
        id: u64,
        transfer: Transfer,
        mut received: StreamData,
    ) -> Result<(), Violation> {
        let to = transfer.to;
        // Otherwise the faults could take the last state, and the stream breaks instead.
        if self.others_have_states(to) {
            let finished = received.staged.finish();
            let Some(reader) = self.running(to).map(|it| it.machine.kv.store().reader()) else {
                return Ok(());
            };
            let is_behind = reader.applied().index < transfer.opened.source.position().index;
            let has_room = reader.is_discarded() || !is_behind || reader.engine().view().is_err();
            let failure = finished.err().filter(|_| has_room).ok_or_else(|| {
                Violation::new(
                    "disk-room",
                    format!("member {} makes no room for a snapshot", to + 1),
                )
            })?;
            self.snapshot_failed(to, &failure)?;
        }
        self.break_off(id, transfer);
        Ok(())
    }

    /// Breaks a stream. Blocks in flight are lost, although its sender has read them.
    fn break_off(&mut self, id: u64, mut transfer: Transfer) {
        let mut noise = Stream::new(self.plan.seed, Purpose::Bulk, id, u64::MAX - 1);
        for _ in 0..noise.below(UNDER_WAY_MAX) {
            let _lost = transfer.opened.source.next_block();
        }
        let from = transfer.from;
        let to = transfer.to;
        let is_collecting = transfer.to_incarnation == Some(self.members[to].incarnation)
            && self.running(to).is_some_and(|running| !running.offers.contains_key(&id));
        if is_collecting {
            let received = transfer.received.take();
            self.lose(from, to, received);
        }
        self.end_transfer(id, transfer, SnapshotEnd::Broken);
    }

    /// Schedules the time when a receiver notices that its stream broke.
    fn lose(&mut self, from: usize, to: usize, received: Option<StreamData>) {
        let incarnation = self.members[to].incarnation;
        let Some(running) = self.running(to) else { return };
        running.lost.insert(from, received);
        self.transfers_begun += 1;
        let mut noise = Stream::new(self.plan.seed, Purpose::Bulk, self.transfers_begun, 0);
        let at = self.now + noise.long_tail(self.plan.network.delay_min, IDLE_MAX);
        self.queue.push(at, Event::BulkLost { member: to, incarnation, from });
    }

    /// Notifies a receiver of a broken stream, unless it knows already.
    pub(super) fn notice_broken(&mut self, from: usize, to: usize) {
        let sender = self.members[from].id;
        let Some(running) = self.running(to) else { return };
        let Some(received) = running.lost.remove(&from) else { return };
        let part = received.as_ref().map(|it| it.staged.part()).unwrap_or_default();
        let id = running.keep_received(received);
        self.notify(to, Input::SnapshotBroken { id, from: sender, part });
    }

    fn end_transfer(&mut self, id: u64, mut transfer: Transfer, end: SnapshotEnd) {
        transfer.has_ended = true;
        let member = transfer.from;
        let incarnation = transfer.from_incarnation;
        self.transfers.insert(id, transfer);
        let at = self.now + self.plan.network.delay_min;
        self.queue.push(at, Event::BulkEnd { member, incarnation, transfer: id, end });
    }

    /// Notifies a sender of the end of its stream. Unless everything arrived, its snapshot stays
    /// open.
    pub(super) fn sent(&mut self, id: u64, end: SnapshotEnd) {
        let Some(transfer) = self.transfers.remove(&id) else { return };
        let slot = transfer.from;
        let to = self.members[transfer.to].id;
        if let Some(running) = self.running(slot).filter(|_| end != SnapshotEnd::Delivered) {
            running.opened.insert(to, SimSnapshot { since: None, ..transfer.opened });
        }
        self.notify(slot, Input::SnapshotSent { to, end });
    }
}

/// Time after which a receiver gives up a stalled stream. It is shorter than the default of the TCP
/// transport, because the sender starts no other stream in the meantime.
const IDLE_MAX: Duration = Duration::from_secs(2);

/// Largest number of blocks in flight.
const UNDER_WAY_MAX: u64 = 4;

/// Size of the length field of a block, in bytes.
const LENGTH_SIZE: u64 = 4;
