//! The consensus thread of a member: it runs the core and passes on its output.

use quorate_raft_node::StateMachine;
use quorate_raft_node::core::{Append, Input, Install, Outbound, Outputs, SnapshotOrder};
use quorate_types::{Instant, LogIndex, LogPosition};

use super::World;
use crate::member::{ApplyTask, LogTask, Ticket};
use crate::oracle::consensus::RaftDisk;
use crate::oracle::invariants::{
    check_append_only, check_bounds, check_open, check_positions, check_purge, check_runs,
};
use crate::plan::Step;
use crate::response::LogReply;
use crate::sabotage::Sabotage;
use crate::violation::Violation;
use crate::world::queue::Event;

impl World<'_> {
    pub(super) fn timer(&mut self, slot: usize) {
        let now = self.now;
        let Some(running) = self.running(slot) else { return };
        running.timer = Instant::MAX;
        if running.wake_scheduled {
            return;
        }
        if running.deadline <= now {
            running.wake_scheduled = true;
            self.schedule_wake(slot);
        } else {
            self.arm_timer(slot);
        }
    }

    fn arm_timer(&mut self, slot: usize) {
        let member = &mut self.members[slot];
        let Some(running) = &mut member.running else { return };
        if running.deadline < running.timer {
            running.timer = running.deadline;
            self.queue.push(
                running.timer,
                Event::Timer { member: slot, incarnation: member.incarnation },
            );
        }
    }

    /// Processes the whole inbox, then polls the core once.
    pub(super) fn wake(&mut self, slot: usize) -> Result<(), Violation> {
        self.note_inbox_read(slot);
        let member = &mut self.members[slot];
        let now = member.local_time(self.now);
        let Some(running) = &mut member.running else { return Ok(()) };
        running.wake_scheduled = false;
        let mut inbox = std::mem::take(&mut running.inbox).into_iter();
        let core = &mut running.core;
        let has_news = |it: &Input<_, _>| {
            matches!(it, Input::Installed { .. } | Input::Applied { target: Some(_), .. })
        };
        if inbox.as_slice().iter().any(has_news)
            && let Some(lineage) = running.machine.kv.store().lineage()
        {
            core.learn_lineage(lineage);
        }
        let mut handled = Ok(());
        if let Some(count) = running.repair.damage_after.take() {
            handled = inbox.by_ref().take(count).try_for_each(|input| core.handle(input, now));
            core.repair_state(now);
            if running.machine.kv.store().reader().is_usable() {
                core.allow_stranding();
            }
        }
        let handled = handled.and_then(|()| inbox.try_for_each(|input| core.handle(input, now)));
        let outputs = match handled.and_then(|()| running.core.poll(now)) {
            Ok(outputs) => outputs,
            Err(error) => return self.core_stopped(slot, &error),
        };
        let deadline = outputs.deadline;
        self.carry_out(slot, outputs)?;
        if self.crash_now.is_some() {
            return Ok(());
        }
        let member = &mut self.members[slot];
        let deadline = deadline.map_or(Instant::MAX, |local| member.true_time(local));
        if let Some(running) = &mut member.running {
            running.deadline = deadline.max(self.now);
        }
        self.arm_timer(slot);
        self.look_ahead(slot)
    }

    fn carry_out(
        &mut self,
        slot: usize,
        outputs: Outputs<Ticket, LogReply>,
    ) -> Result<(), Violation> {
        self.look(slot, &outputs)?;
        if let Some(peers) = outputs.peers {
            self.serve_peers(slot, peers);
        }
        self.send_all(slot, outputs.messages)?;
        for outbound in outputs.contact_requests {
            self.contact(slot, outbound);
        }
        if self.reached(slot, Step::Sent) {
            return Ok(());
        }
        outputs.appends.into_iter().try_for_each(|append| self.append(slot, append))?;
        if let Some(order) = self.running(slot).and_then(|it| it.core.take_repair_order()) {
            self.apply_task(slot, ApplyTask::Repair(order));
        }
        if !outputs.apply.is_empty() {
            self.apply_task(slot, ApplyTask::Apply(outputs.apply));
        }
        if let Some(install) = outputs.install {
            self.apply_task(slot, ApplyTask::Install(install));
        }
        for (offer, reply) in outputs.offers {
            self.offer_decided(slot, offer, reply)?;
        }
        if let Some(running) = self.running(slot) {
            outputs.discard.iter().for_each(|id| drop(running.received.remove(id)));
        }
        outputs.fetches.into_iter().for_each(|fetch| self.fetch(slot, fetch));
        for order in outputs.snapshots {
            self.snapshot_order(slot, order)?;
        }
        self.check_kept(slot)?;
        if let Some(position) = outputs.flush {
            self.flush(slot, position)?;
        }
        if let Some(through) = outputs.purge {
            check_purge(slot as u64 + 1, through, self.holdings[slot].durable_applied)?;
            self.check_followed(slot, through)?;
            self.holdings[slot].issued.purge(through);
            self.log_task(slot, LogTask::Purge(through));
        }
        self.start_log(slot)?;
        self.start_apply(slot)?;
        if self.members[slot].running.is_none() {
            // A write failed at once, so the member has stopped.
            return Ok(());
        }
        for (ticket, result) in outputs.responses {
            check_open(ticket, self.history[ticket].ended.is_some())?;
            self.read_floors.ended(ticket, None)?;
            self.on_response(ticket, result)?;
        }
        for ticket in outputs.readable {
            self.permit_read(slot, ticket)?;
        }
        Ok(())
    }

    /// Serves a linearizable read, and checks that the member's state is new enough for it.
    pub(super) fn permit_read(&mut self, slot: usize, ticket: Ticket) -> Result<(), Violation> {
        check_open(ticket, self.history[ticket].ended.is_some())?;
        let applied = self.running(slot).map(|running| running.machine.kv.applied());
        let applied = applied.map(|position| position.index.get());
        self.read_floors.ended(ticket, applied)?;
        self.serve(slot, ticket)
    }

    fn append(&mut self, slot: usize, mut append: Append) -> Result<(), Violation> {
        if self.sabotage == Some(Sabotage::ReportBeforeSync) {
            self.notify(slot, Input::Appended { number: append.number });
        }
        if self.sabotage == Some(Sabotage::SendBeforeSync) {
            let messages = std::mem::take(&mut append.then_send);
            self.send_all(slot, messages)?;
        }
        self.log_task(slot, LogTask::Append(append));
        Ok(())
    }

    /// Checks the observable state of the member, with the log as it is written now.
    fn look(&mut self, slot: usize, outputs: &Outputs<Ticket, LogReply>) -> Result<(), Violation> {
        self.check_living_quorum(slot, &outputs.appends)?;
        let id = slot as u64 + 1;
        let own = &mut self.holdings[slot];
        let member = &mut self.members[slot];
        let Some(running) = &mut member.running else { return Ok(()) };
        // A snapshot of entries that the log has repairs the state, and leaves the log alone.
        let is_damaged = running.core.is_state_damaged();
        let holds = |at: LogPosition| own.issued.holds(at.index.get(), at.term.get());
        let resets = |install: &&Install| !is_damaged || !holds(install.position);
        if let Some(install) = outputs.install.as_ref().filter(resets) {
            running.replacing = true;
            let reset = quorate_storage::LogBatch {
                reset: Some(install.position),
                ..quorate_storage::LogBatch::default()
            };
            own.issued.append(&reset);
        }
        let mut probe = running.core.probe();
        for append in &outputs.appends {
            running.replacing &= append.batch.reset.is_none();
            check_append_only(id, &probe, &member.last, &own.issued, &append.batch)?;
            self.consensus.authored(id, &probe, &append.batch, own)?;
            running.logged.look(id, &probe, &append.batch)?;
            own.issued.append(&append.batch);
        }
        check_bounds(id, &probe, self.plan.limits.commands_pending_max)?;
        if !running.replacing {
            check_positions(id, &probe, &member.last)?;
            let applied = probe.applied.index.get();
            if !is_damaged {
                self.consensus.memberships.check(id, applied, &probe.membership)?;
            }
        } else {
            // Entries after the snapshot come with the appends that are held back.
            probe.commit = probe.commit.min(LogIndex::new(own.issued.last()));
        }
        if !running.replacing && (!is_damaged || outputs.flush.is_some()) {
            let ordered = outputs.flush;
            let applied = probe.applied.index.get();
            let entries_max = self.plan.limits.flush_after_entries;
            let ordered = ordered.map(|position| position.index.get());
            running.flushes.look(id, ordered, applied, entries_max)?;
        }
        let was_leader = (member.last.leads, member.last.term);
        let seen = self.consensus.look(id, &probe, &mut member.last, &self.holdings);
        if member.last.leads && was_leader != (true, member.last.term) {
            self.counts.elections += 1;
            let is_between = self.consensus.memberships.last().is_joint();
            self.counts.elections_between += u64::from(is_between);
            let term = member.last.term;
            self.trace.line(self.now, || format!("member {id} leads in term {term}"));
        }
        self.recorder.role(self.now, slot, probe.role, probe.term.get());
        self.trace.fold(probe.commit.get() << 16 ^ probe.term.get());
        seen
    }

    /// Sends messages, each of which must match the persisted data.
    pub(super) fn send_all(
        &mut self,
        slot: usize,
        messages: Vec<Outbound>,
    ) -> Result<(), Violation> {
        check_runs(slot as u64 + 1, self.members[slot].running.is_some())?;
        for outbound in messages {
            self.check_message(slot, &outbound)?;
            self.send(slot, outbound.to, outbound.message);
        }
        Ok(())
    }

    fn check_message(&mut self, slot: usize, outbound: &Outbound) -> Result<(), Violation> {
        let Some(peeked) = crate::network::raft_fields::raft_fields(&outbound.message) else {
            return Ok(());
        };
        self.recorder.sent(self.now, slot, &peeked);
        let own: &RaftDisk = &self.holdings[slot];
        self.consensus.sent(slot as u64 + 1, &peeked, own)
    }

    fn snapshot_order(&mut self, slot: usize, order: SnapshotOrder) -> Result<(), Violation> {
        match order {
            SnapshotOrder::Open { to } => self.apply_task(slot, ApplyTask::OpenSnapshot(to)),
            SnapshotOrder::Send { to, head, after } => {
                self.begin_transfer(slot, to, head, after)?;
            }
            SnapshotOrder::Close { to } => self.close_snapshot(slot, to),
        }
        Ok(())
    }
}
