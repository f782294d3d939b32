//! The start, the steps and the end of faults.

use std::io::ErrorKind;
use std::time::Duration;

use quorate_raft_node::core::Input;
use quorate_types::Instant;

use super::World;
use super::usurpation::is_usurpation;
use crate::counts::FaultKind;
use crate::plan::{CutLinks, CutMode, DiskOperation, Fault, Step};
use crate::rng::{MILLION, Purpose, Stream, nanos};
use crate::violation::Violation;
use crate::world::queue::Event;

/// Effect of a fault that is undone at its end.
pub(super) enum FaultEffect {
    /// These links are cut.
    Links(Vec<(usize, usize)>, CutMode),
    /// This member runs slowly.
    Slow(usize),
    /// This member receives messages late.
    SlowReceiver(usize),
    /// These links are cut, which isolates some members that stayed with their leader.
    Usurpation { links: Vec<(usize, usize)>, loyal: Vec<usize> },
    /// This member must be replaced, because its data is lost.
    Disk(usize),
}

impl World<'_> {
    pub(super) fn fault(&mut self, index: usize) -> Result<(), Violation> {
        if self.recovery.is_some() || !self.begins(index) {
            return Ok(());
        }
        let plan = self.plan;
        self.inject(index, &plan.faults[index].fault)
    }

    /// Begins a fault; `index` identifies it until it ends.
    pub(super) fn inject(&mut self, index: usize, fault: &Fault) -> Result<(), Violation> {
        if let Fault::Pause { target, lasting: Fault::BEYOND_LEASES, .. } = fault {
            self.arm_stall(index, *target);
            return Ok(());
        }
        if self.would_end_stall(fault) {
            return Ok(());
        }
        self.trace.line(self.now, || format!("{fault:?}"));
        self.recorder.fault(self.now, index, fault);
        match fault {
            fault if is_usurpation(fault) && self.is_usurped() => {}
            Fault::CrashAll { down } => {
                self.counts.note(FaultKind::CrashOfAll);
                let present = self.present();
                for (slot, down) in present.iter().zip(down) {
                    self.crash(*slot, *down, FaultKind::Crash);
                }
                self.move_all(index, &present);
            }
            Fault::Crash { target, .. }
            | Fault::CrashAt { target, .. }
            | Fault::CrashLoop { target, .. }
            | Fault::Reopen { target, .. }
            | Fault::Pause { target, .. }
            | Fault::SlowReceiver { target, .. }
            | Fault::DiskFailure { target, .. }
            | Fault::Stall { target, .. }
            | Fault::Slow { target, .. } => {
                if let Some(slot) = self.target(*target)
                    && self.members[slot].running.is_some()
                {
                    return self.member_fault(index, fault, slot);
                }
            }
            Fault::Replay { target, within } => {
                if let Some(slot) = self.target(*target) {
                    self.replay(slot, *within);
                }
            }
            Fault::Swizzle { .. } => {
                self.counts.note(FaultKind::Swizzle);
                self.go_on(index, 0);
            }
            Fault::LateOrder { .. } | Fault::LateResponses { .. } => self.go_on(index, 0),
            Fault::Usurpation { witness, wait, .. } => self.usurp(index, *witness, *wait),
            Fault::TransferLeader { asked, to } => {
                self.counts.note(FaultKind::Transfer);
                let to = self.members[self.slot(*to)].id;
                self.notify(self.slot(*asked), Input::TransferLeader { to });
            }
            Fault::ChangeMembers { asked, steps } => return self.begin_changes(asked, steps),
            Fault::LoseDisk { target, copy, down } => {
                if let Some(slot) = self.target(*target) {
                    self.lose_disk(index, slot, *copy, *down);
                }
            }
            _ => self.cut(index, fault),
        }
        Ok(())
    }

    /// Begins a fault of one member, which runs.
    fn member_fault(&mut self, index: usize, fault: &Fault, slot: usize) -> Result<(), Violation> {
        let now = self.now;
        let member = &mut self.members[slot];
        match fault {
            Fault::Crash { down, .. } => self.crash(slot, *down, FaultKind::Crash),
            Fault::CrashAt { step, down, .. } => member.crash_at.push((*step, *down)),
            Fault::CrashLoop { up, down, .. } => {
                member.crash_loop = up.iter().map(|up| (*up, *down)).collect();
                self.crash(slot, *down, FaultKind::CrashInLoop);
            }
            Fault::Reopen { down, .. } => return self.reopen(slot, *down),
            Fault::Pause { lasting, frozen, .. } => {
                member.paused_until = member.paused_until.max(now + *lasting);
                self.recorder.paused(now, slot, member.paused_until);
                if *frozen {
                    member.frozen_since.get_or_insert(now);
                }
                let kind = if *frozen { FaultKind::PauseFrozen } else { FaultKind::Pause };
                self.counts.note(kind);
                self.queue.push(now + *lasting, Event::Resume(slot));
            }
            Fault::Stall { lasting, .. } => {
                member.stalled_until = member.stalled_until.max(now + *lasting);
                self.counts.note(FaultKind::Stall);
                self.queue.push(now + *lasting, Event::Resume(slot));
            }
            Fault::SlowReceiver { delay, lasting, .. } => {
                member.receive_delay = *delay;
                self.recorder.slowed(now, slot, index);
                self.counts.note(FaultKind::SlowReceiver);
                self.last(index, FaultEffect::SlowReceiver(slot), *lasting);
            }
            Fault::Slow { factor, lasting, .. } => {
                member.slow_factor = *factor;
                self.recorder.slowed(now, slot, index);
                self.counts.note(FaultKind::SlowMember);
                self.last(index, FaultEffect::Slow(slot), *lasting);
            }
            Fault::DiskFailure { operation, down, .. } => {
                member.disk_failures.push((*operation, *down));
                self.order_failure(slot, *operation);
                return self.scrub(slot, index, *operation);
            }
            _ => {}
        }
        Ok(())
    }

    /// Delivers copies of recent messages to a member, even if its links are cut by now: they were
    /// in flight.
    fn replay(&mut self, to: usize, within: Duration) {
        let since = Instant::from_nanos(self.now.as_nanos().saturating_sub(nanos(within)));
        let mut at = self.now;
        for (from, bytes) in self.links.recent(to, since) {
            at += REPLAY_GAP;
            self.counts.note(FaultKind::MessageReplayed);
            self.queue.push(at, Event::Message { from, to, bytes });
        }
    }

    /// Schedules the end of a fault.
    fn last(&mut self, index: usize, lasting: FaultEffect, time: Duration) {
        self.lasting.insert(index, lasting);
        self.queue.push(self.now + time, Event::FaultStep { fault: index, step: 0 });
    }

    fn cut(&mut self, index: usize, fault: &Fault) {
        // The plan refers to the present members by position.
        let present = self.present();
        let leader = self.leader().and_then(|it| present.iter().position(|slot| *slot == it));
        let Some(CutLinks { mut links, lasting, mode }) = fault.cut_links(leader, present.len())
        else {
            return;
        };
        links.iter_mut().for_each(|(from, to)| (*from, *to) = (present[*from], present[*to]));
        self.counts.note(match fault {
            Fault::Isolate { target, .. } if target.slot(leader) == leader => {
                FaultKind::LeaderIsolated
            }
            Fault::Isolate { .. } => FaultKind::FollowerIsolated,
            Fault::Split { .. } => FaultKind::Split,
            Fault::Ring { .. } => FaultKind::Ring,
            Fault::Bridge { .. } => FaultKind::Bridge,
            Fault::OneFollower { .. } => FaultKind::OneFollower,
            _ => FaultKind::OneWayCut,
        });
        links.iter().for_each(|(from, to)| self.links.cut(*from, *to, mode));
        self.recorder.cut(self.now, index, &links, mode != CutMode::Drop);
        self.last(index, FaultEffect::Links(links, mode), lasting);
    }

    /// Continues or ends a fault that has a duration.
    pub(super) fn fault_step(&mut self, index: usize, step: usize) -> Result<(), Violation> {
        if self.recovery.is_some() {
            return Ok(());
        }
        if let Some(FaultEffect::Disk(slot)) = self.lasting.get(&index) {
            return self.replace_lost(index, *slot);
        }
        self.go_on(index, step);
        Ok(())
    }

    fn go_on(&mut self, index: usize, step: usize) {
        if let Fault::Swizzle { cuts, mends, gap, mode } = &self.plan.faults[index].fault {
            if let Some((from, to)) = cuts.get(step) {
                self.links.cut(*from, *to, *mode);
                self.recorder.cut(self.now, index, &[(*from, *to)], *mode != CutMode::Drop);
            } else if let Some(slot) = mends.get(step - cuts.len()) {
                let (from, to) = cuts[*slot];
                self.mend(index, from, to, *mode);
            } else {
                self.recorder.fault_end(self.now, index);
                return;
            }
            self.queue.push(self.now + *gap, Event::FaultStep { fault: index, step: step + 1 });
            return;
        }
        match &self.plan.faults[index].fault {
            Fault::Usurpation { witness, lasting, .. } if step == 1 => {
                return self.turn_witness(index, *witness, *lasting);
            }
            Fault::LateOrder { to, lasting } if step < 3 => {
                return self.order_late(index, step, *to, *lasting);
            }
            Fault::LateResponses { lasting } if step < 3 => {
                return self.delay_responses(index, step, *lasting);
            }
            _ => {}
        }
        self.recorder.fault_end(self.now, index);
        match self.lasting.remove(&index) {
            Some(FaultEffect::Slow(slot)) => self.members[slot].slow_factor = 1,
            Some(FaultEffect::SlowReceiver(slot)) => {
                self.members[slot].receive_delay = Duration::ZERO;
            }
            Some(FaultEffect::Links(links, mode)) => {
                links.into_iter().for_each(|(from, to)| self.mend(index, from, to, mode));
            }
            Some(FaultEffect::Usurpation { links, .. }) => {
                links.into_iter().for_each(|(from, to)| self.mend(index, from, to, CutMode::Drop));
            }
            Some(FaultEffect::Disk(_)) | None => {}
        }
    }

    /// Restores a link and sends the messages that were held back.
    pub(super) fn mend(&mut self, fault: usize, from: usize, to: usize, mode: CutMode) {
        self.recorder.mended(self.now, fault, from, to);
        let mut held = self.links.mend(from, to, mode);
        if mode == CutMode::Shuffle && held.len() > 1 {
            self.counts.note(FaultKind::Reconnect);
            let entity = (from * self.members.len() + to) as u64;
            let mut order = Stream::new(self.plan.seed, Purpose::Release, entity, fault as u64);
            for slot in (1..held.len()).rev() {
                held.swap(slot, order.index(slot + 1));
            }
        }
        let receiver = self.members[to].id;
        held.into_iter().for_each(|bytes| self.send(from, receiver, bytes));
    }

    /// Processes the events that were deferred during a pause or a stall, or defers them again.
    pub(super) fn resume(&mut self, slot: usize) {
        let member = &mut self.members[slot];
        if member.paused_until <= self.now {
            member.thaw(self.now);
        }
        member.noise.resumes += 1;
        let counter = member.noise.resumes;
        let mut noise = Stream::new(self.plan.seed, Purpose::Resume, slot as u64, counter);
        // Peers may have closed connections that were idle during the pause.
        let given_up = noise.chance(MILLION / 2);
        for event in std::mem::take(&mut member.deferred) {
            if given_up && matches!(event, Event::Message { .. }) {
                self.counts.note(FaultKind::MessageGivenUp);
                continue;
            }
            self.queue.push(self.now, event);
        }
    }

    fn order_failure(&mut self, slot: usize, operation: DiskOperation) {
        let member = &self.members[slot];
        match operation {
            DiskOperation::LogWrite => member.log.fail_next_write(ErrorKind::StorageFull),
            DiskOperation::LogSync => member.log.fail_next_sync(ErrorKind::Other),
            DiskOperation::LogRead => member.log.fail_next_read(ErrorKind::Other),
            DiskOperation::LogDamage => member.log.corrupt_next_read(),
            DiskOperation::StateWrite => member.engine.fail_next_write(ErrorKind::StorageFull),
            DiskOperation::StateFlush => member.engine.fail_next_flush(ErrorKind::Other),
            // Corruption is injected before the member itself reads next, because the checkers
            // read, too.
            DiskOperation::StateDamage => {}
        }
    }
}

/// Returns the counter for a crash at a step.
pub(super) fn kind_of_step(step: Step) -> FaultKind {
    match step {
        Step::Sent => FaultKind::CrashSent,
        Step::LogWriting => FaultKind::CrashLogWriting,
        Step::LogWritten => FaultKind::CrashLogWritten,
        Step::LogSynced => FaultKind::CrashLogSynced,
        Step::Applied => FaultKind::CrashApplied,
        Step::Flushed => FaultKind::CrashFlushed,
        Step::Purged => FaultKind::CrashPurged,
        Step::Staging => FaultKind::CrashStaging,
        Step::Staged => FaultKind::CrashStaged,
        Step::Installing => FaultKind::CrashInstalling,
        Step::Installed => FaultKind::CrashInstalled,
        Step::Opened => FaultKind::CrashOpened,
    }
}

/// Returns the counter for the failure of an operation; for a sync it depends on whether data was
/// lost.
pub(super) fn kind_of_failure(operation: DiskOperation, lost: bool) -> FaultKind {
    match operation {
        DiskOperation::LogWrite => FaultKind::LogWriteFailed,
        DiskOperation::LogSync if lost => FaultKind::LogSyncLost,
        DiskOperation::LogSync => FaultKind::LogSyncKept,
        DiskOperation::LogRead => FaultKind::LogReadFailed,
        DiskOperation::LogDamage => FaultKind::LogDamaged,
        DiskOperation::StateWrite => FaultKind::StateWriteFailed,
        DiskOperation::StateFlush => FaultKind::StateFlushFailed,
        DiskOperation::StateDamage => FaultKind::StateDamaged,
    }
}

/// Returns the operation that an error refers to; the texts are those of the in-memory stores.
pub(super) fn failed_operation(cause: &str) -> Option<DiskOperation> {
    const TEXTS: [(&str, DiskOperation); 7] = [
        ("cannot write memory-log", DiskOperation::LogWrite),
        ("cannot sync memory-log", DiskOperation::LogSync),
        ("cannot read memory-log", DiskOperation::LogRead),
        ("corrupt data in memory-log", DiskOperation::LogDamage),
        ("cannot write memory-engine", DiskOperation::StateWrite),
        ("cannot sync memory-engine", DiskOperation::StateFlush),
        ("corrupt data in memory-engine", DiskOperation::StateDamage),
    ];
    TEXTS.into_iter().find(|(text, _)| cause.contains(text)).map(|(_, operation)| operation)
}

/// Time between two repeated messages.
const REPLAY_GAP: Duration = Duration::from_micros(20);
