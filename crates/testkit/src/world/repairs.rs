//! Members whose state is damaged or lost, and waits for a snapshot from a peer.

use std::sync::PoisonError;

use quorate_raft_node::{MachineError, StateMachine};

use super::World;
use crate::counts::FaultKind;
use crate::member::ApplyTask;
use crate::member::machine::new_engine;
use crate::plan::DiskOperation;
use crate::violation::Violation;

impl World<'_> {
    /// Returns whether a running member serves nothing until its state is replaced.
    pub(super) fn awaits_repair(&self, place: usize) -> bool {
        self.members[place].running.as_ref().is_some_and(|it| it.machine.awaits_repair())
    }

    /// Handles a failure of the state. Damage is repaired while the member runs, or the member
    /// stops and is opened without a state. If no other voter is sure to have a good state, the
    /// damage goes away with a restart instead.
    pub(super) fn state_failed(
        &mut self,
        place: usize,
        failure: &MachineError,
    ) -> Result<(), Violation> {
        let id = self.members[place].id;
        let has_source = self.members.iter().all(|it| !it.lacks_state && !it.enrollment.is_lost)
            && self.consensus.memberships.last().voters().any(|voter| voter != id);
        let member = &mut self.members[place];
        let handler = member.running.as_ref().and_then(|it| it.machine.kv.damage_handler());
        let is_repairable = handler.is_some_and(|handler| handler.takes(failure));
        if is_repairable && member.lacks_state {
            return Ok(());
        }
        if !is_repairable || !has_source || !member.has_damage() {
            return self.storage_failed(place, &failure.to_string());
        }
        member.lacks_state = true;
        if member.noise.applies.is_multiple_of(2) {
            self.storage_failed(place, &failure.to_string())?;
            self.members[place].engine = new_engine();
            self.members[place].has_lost_state = true;
            self.holdings[place].durable_applied = 0;
            self.trace.line(self.now, || format!("member {} lost its state", place + 1));
            return Ok(());
        }
        member.take_failure(DiskOperation::StateDamage);
        self.counts.note(FaultKind::StateDamaged);
        self.trace.line(self.now, || format!("member {} repairs its state", place + 1));
        self.apply_task(place, ApplyTask::CheckDamage);
        self.start_apply(place)
    }

    /// Lets the apply thread report damage, after its earlier reports.
    pub(super) fn report_damage(&mut self, place: usize) {
        let Some(running) = self.running(place) else { return };
        if running.machine.awaits_repair() && !running.repair.is_damage_known {
            running.repair.is_damage_known = true;
            running.repair.damage_after = Some(running.inbox.len());
            self.wake_soon(place);
        }
    }

    /// Serves the reads that have waited for the snapshot that was just installed.
    pub(super) fn end_repair(&mut self, place: usize) -> Result<(), Violation> {
        if !std::mem::take(&mut self.members[place].lacks_state) {
            return Ok(());
        }
        let Some(running) = self.running(place) else { return Ok(()) };
        running.repair.is_damage_known = false;
        let held = std::mem::take(&mut running.repair.held_reads);
        let parked = self.parked.tickets_of(place);
        self.parked.woken.lock().unwrap_or_else(PoisonError::into_inner).extend(parked);
        held.into_iter().try_for_each(|ticket| self.serve(place, ticket))
    }
}
