//! Members whose log is damaged, or whose state waits for a snapshot from a peer.

use std::sync::PoisonError;
use std::time::Duration;

use quorate_raft_node::{MachineError, RepairOrder, StateMachine};
use quorate_storage::{LogEntry, LogStore, StorageError};
use quorate_types::LogIndex;

use super::World;
use super::memberships::slot_of;
use crate::counts::FaultKind;
use crate::member::ApplyTask;
use crate::member::machine::new_engine;
use crate::oracle::history::CallEnd;
use crate::plan::DiskOperation;
use crate::violation::Violation;

impl World<'_> {
    /// Returns whether a running member serves nothing until its state is replaced.
    pub(super) fn awaits_repair(&self, slot: usize) -> bool {
        self.members[slot].running.as_ref().is_some_and(|it| it.machine.awaits_repair())
    }

    /// Returns whether a running member has a damaged state, even if it uses it.
    pub(super) fn is_damaged(&self, slot: usize) -> bool {
        self.members[slot].running.as_ref().is_some_and(|it| it.machine.is_damaged())
    }

    /// Handles a failure of the state. Damage is repaired while the member runs, or the member
    /// stops and is opened without a state. If no other voter is sure to have a good state, the
    /// damage goes away with a restart instead.
    pub(super) fn state_failed(
        &mut self,
        slot: usize,
        failure: &MachineError,
    ) -> Result<(), Violation> {
        let has_source = !self.members[slot].lacks_state && self.others_have_states(slot);
        let member = &mut self.members[slot];
        let handler = member.running.as_ref().and_then(|it| it.machine.kv.damage_handler());
        let is_repairable = handler.is_some_and(|handler| handler.takes(failure));
        if is_repairable && member.lacks_state {
            // A member that uses its damaged state may have failed to write to it.
            self.apply_task(slot, ApplyTask::CheckDamage);
            return self.start_apply(slot);
        }
        if !is_repairable || !has_source || !member.has_damage() {
            return self.storage_failed(slot, &failure.to_string());
        }
        member.lacks_state = true;
        if member.noise.applies.is_multiple_of(2) {
            self.storage_failed(slot, &failure.to_string())?;
            self.members[slot].engine = new_engine();
            self.members[slot].has_lost_state = true;
            self.holdings[slot].durable_applied = 0;
            self.trace.line(self.now, || format!("member {} lost its state", slot + 1));
            return Ok(());
        }
        member.take_failure(DiskOperation::StateDamage);
        self.counts.note(FaultKind::StateDamaged);
        self.trace.line(self.now, || format!("member {} repairs its state", slot + 1));
        self.apply_task(slot, ApplyTask::CheckDamage);
        self.start_apply(slot)
    }

    /// Lets the scrubber find the damage of every second fault before any other read does.
    pub(super) fn scrub(
        &mut self,
        slot: usize,
        fault: usize,
        operation: DiskOperation,
    ) -> Result<(), Violation> {
        let member = &self.members[slot];
        match operation {
            _ if fault.is_multiple_of(2) => Ok(()),
            DiskOperation::LogDamage => {
                let last = member.log.state().last;
                member.log.forget_damage();
                self.log_damaged(slot, last)
            }
            DiskOperation::StateDamage => {
                let path = "memory-engine/state".into();
                let detail = "scrubbed".into();
                let damage = StorageError::Corrupt { path, offset: 0, detail };
                self.state_failed(slot, &MachineError::new(damage))
            }
            _ => Ok(()),
        }
    }

    /// Handles new damage of a log entry. The member goes on.
    pub(super) fn log_damaged(&mut self, slot: usize, index: LogIndex) -> Result<(), Violation> {
        let ordered = self.members[slot].take_failure(DiskOperation::LogDamage);
        Violation::unless(ordered.is_some(), "storage", || {
            format!("the log of member {} is damaged without an injected fault", slot + 1)
        })?;
        if let Some(running) = self.running(slot) {
            running.repair.unreadable.push(index);
        }
        self.counts.note(FaultKind::LogDamaged);
        self.drop_damaged_log(slot);
        Ok(())
    }

    /// Returns whether a read of these log entries meets earlier damage.
    pub(super) fn are_unreadable(&self, slot: usize, entries: &[LogEntry]) -> bool {
        let Some(running) = &self.members[slot].running else { return false };
        entries.iter().any(|entry| running.repair.unreadable.contains(&entry.position.index))
    }

    /// Notifies consensus that the log is damaged.
    pub(super) fn drop_damaged_log(&mut self, slot: usize) {
        let last = self.holdings[slot].issued.last();
        let Some(running) = self.running(slot) else { return };
        running.core.drop_damaged_log();
        running.repair.damaged_last = running.repair.damaged_last.max(last);
        self.trace.line(self.now, || format!("member {} finds damage in its log", slot + 1));
        self.wake_soon(slot);
    }

    /// Lets the apply thread use a damaged state again, or stop using it.
    pub(super) fn carry_out_repair(
        &mut self,
        slot: usize,
        order: RepairOrder,
    ) -> Result<(), Violation> {
        self.trace.line(self.now, || format!("member {} is damaged: {order:?}", slot + 1));
        let Some(running) = self.running(slot) else { return Ok(()) };
        running.machine.kv.damage_handler().iter().for_each(|handler| handler.carry_out(order));
        if order == RepairOrder::Resume {
            let held = std::mem::take(&mut running.repair.held_entries);
            if !held.is_empty() {
                running.apply_queue.push_front(ApplyTask::Apply(held));
            }
            self.serve_again(slot)?;
        }
        self.report_damage(slot);
        self.start_apply(slot)
    }

    /// Lets the apply thread report damage, after its earlier reports.
    pub(super) fn report_damage(&mut self, slot: usize) {
        let Some(running) = self.running(slot) else { return };
        if running.machine.awaits_repair() && !running.repair.is_damage_known {
            running.repair.is_damage_known = true;
            running.repair.damage_after = Some(running.inbox.len());
            self.wake_soon(slot);
        }
    }

    /// Serves the reads that have waited for the snapshot that was just installed.
    pub(super) fn end_repair(&mut self, slot: usize) -> Result<(), Violation> {
        self.members[slot].is_discarded = false;
        if !std::mem::take(&mut self.members[slot].lacks_state) {
            return Ok(());
        }
        self.serve_again(slot)
    }

    /// Lets the calls time out that wait for the repair of a removed member. It gets no snapshot,
    /// and never learns why if the others have moved. Other members must serve their calls.
    pub(super) fn time_out_unrepaired(&mut self, healed_for: Duration) {
        if healed_for < REPAIR_TIMEOUT {
            return;
        }
        for index in self.applied.model().cluster().removed.clone().into_iter().map(slot_of) {
            let running = self.members.get_mut(index).and_then(|it| it.running.as_mut());
            let Some(running) = running.filter(|it| it.machine.awaits_repair()) else { continue };
            let held = std::mem::take(&mut running.repair.held_reads);
            for ticket in self.parked.tickets_of(index).into_iter().chain(held) {
                self.parked.calls.remove(&ticket);
                self.end_call(ticket, CallEnd::Failed);
            }
        }
    }

    fn serve_again(&mut self, slot: usize) -> Result<(), Violation> {
        let Some(running) = self.running(slot) else { return Ok(()) };
        running.repair.is_damage_known = false;
        running.repair.held_entries.clear();
        let held = std::mem::take(&mut running.repair.held_reads);
        let parked = self.parked.tickets_of(slot);
        self.parked.woken.lock().unwrap_or_else(PoisonError::into_inner).extend(parked);
        held.into_iter().try_for_each(|ticket| self.serve(slot, ticket))
    }
}

/// A real call waits for a repair only until its timeout.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);
