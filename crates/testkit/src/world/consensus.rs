//! The consensus thread of a member: it runs the core and passes on its output.

use quorate_raft_node::StateMachine;
use quorate_raft_node::core::{Append, Input, Install, Outbound, Outputs, SnapshotOrder};
use quorate_types::{Instant, LogIndex, LogPosition};

use super::World;
use crate::member::{ApplyTask, LogTask, Ticket};
use crate::oracle::consensus::Holdings;
use crate::oracle::invariants::{
    check_append_only, check_bounds, check_open, check_positions, check_purge, check_runs,
};
use crate::plan::Step;
use crate::response::Answer;
use crate::sabotage::Sabotage;
use crate::violation::Violation;
use crate::world::queue::Event;

impl World<'_> {
    pub(super) fn timer(&mut self, place: usize) {
        let now = self.now;
        let Some(running) = self.running(place) else { return };
        running.timer = Instant::MAX;
        if running.wake_scheduled {
            return;
        }
        if running.deadline <= now {
            running.wake_scheduled = true;
            self.schedule_wake(place);
        } else {
            self.arm_timer(place);
        }
    }

    fn arm_timer(&mut self, place: usize) {
        let member = &mut self.members[place];
        let Some(running) = &mut member.running else { return };
        if running.deadline < running.timer {
            running.timer = running.deadline;
            self.queue.push(running.timer, Event::Timer { member: place, life: member.life });
        }
    }

    /// Processes the whole inbox, then polls the core once.
    pub(super) fn wake(&mut self, place: usize) -> Result<(), Violation> {
        self.note_told(place);
        let member = &mut self.members[place];
        let now = member.local_time(self.now);
        let Some(running) = &mut member.running else { return Ok(()) };
        running.wake_scheduled = false;
        let mut inbox = std::mem::take(&mut running.inbox).into_iter();
        let core = &mut running.core;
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
            Err(error) => return self.core_stopped(place, &error),
        };
        let deadline = outputs.deadline;
        self.carry_out(place, outputs)?;
        if self.crash_now.is_some() {
            return Ok(());
        }
        let member = &mut self.members[place];
        let deadline = deadline.map_or(Instant::MAX, |local| member.true_time(local));
        if let Some(running) = &mut member.running {
            running.deadline = deadline.max(self.now);
        }
        self.arm_timer(place);
        self.look_ahead(place)
    }

    fn carry_out(
        &mut self,
        place: usize,
        outputs: Outputs<Ticket, Answer>,
    ) -> Result<(), Violation> {
        self.look(place, &outputs)?;
        if let Some(peers) = outputs.peers {
            self.serve_peers(place, peers);
        }
        self.send_all(place, outputs.messages)?;
        for introduction in outputs.introductions {
            self.introduce(place, introduction);
        }
        if self.reached(place, Step::Sent) {
            return Ok(());
        }
        outputs.appends.into_iter().try_for_each(|append| self.append(place, append))?;
        if let Some(order) = self.running(place).and_then(|it| it.core.take_repair_order()) {
            self.apply_task(place, ApplyTask::Repair(order));
        }
        if !outputs.apply.is_empty() {
            self.apply_task(place, ApplyTask::Apply(outputs.apply));
        }
        if let Some(install) = outputs.install {
            self.apply_task(place, ApplyTask::Install(install));
        }
        for (offer, reply) in outputs.offers {
            self.offer_decided(place, offer, reply)?;
        }
        if let Some(running) = self.running(place) {
            outputs.discard.iter().for_each(|id| drop(running.received.remove(id)));
        }
        outputs.fetches.into_iter().for_each(|fetch| self.fetch(place, fetch));
        for order in outputs.snapshots {
            self.snapshot_order(place, order)?;
        }
        self.check_kept(place)?;
        if let Some(position) = outputs.flush {
            self.flush(place, position)?;
        }
        if let Some(through) = outputs.purge {
            check_purge(place as u64 + 1, through, self.holdings[place].durable_applied)?;
            self.check_followed(place, through)?;
            self.holdings[place].issued.purge(through);
            self.log_task(place, LogTask::Purge(through));
        }
        self.start_log(place)?;
        self.start_apply(place)?;
        if self.members[place].running.is_none() {
            // A write failed at once, so the member has stopped.
            return Ok(());
        }
        for (ticket, result) in outputs.answers {
            check_open(ticket, self.history[ticket].ended.is_some())?;
            self.read_floors.ended(ticket, None)?;
            self.answered(ticket, result)?;
        }
        for ticket in outputs.readable {
            self.permit_read(place, ticket)?;
        }
        Ok(())
    }

    /// Serves a linearizable read, and checks that the member's state is new enough for it.
    pub(super) fn permit_read(&mut self, place: usize, ticket: Ticket) -> Result<(), Violation> {
        check_open(ticket, self.history[ticket].ended.is_some())?;
        let applied = self.running(place).map(|running| running.machine.kv.applied());
        let applied = applied.map(|position| position.index.get());
        self.read_floors.ended(ticket, applied)?;
        self.serve(place, ticket)
    }

    fn append(&mut self, place: usize, mut append: Append) -> Result<(), Violation> {
        if self.sabotage == Some(Sabotage::ReportBeforeSync) {
            self.tell(place, Input::Appended { number: append.number });
        }
        if self.sabotage == Some(Sabotage::SendBeforeSync) {
            let messages = std::mem::take(&mut append.then_send);
            self.send_all(place, messages)?;
        }
        self.log_task(place, LogTask::Append(append));
        Ok(())
    }

    /// Checks the observable state of the member, with the log as it is written now.
    fn look(&mut self, place: usize, outputs: &Outputs<Ticket, Answer>) -> Result<(), Violation> {
        self.check_living_quorum(place, &outputs.appends)?;
        let id = place as u64 + 1;
        let own = &mut self.holdings[place];
        let member = &mut self.members[place];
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
        self.recorder.role(self.now, place, probe.role, probe.term.get());
        self.trace.fold(probe.commit.get() << 16 ^ probe.term.get());
        seen
    }

    /// Sends messages, each of which must match the persisted data.
    pub(super) fn send_all(
        &mut self,
        place: usize,
        messages: Vec<Outbound>,
    ) -> Result<(), Violation> {
        check_runs(place as u64 + 1, self.members[place].running.is_some())?;
        for outbound in messages {
            self.check_message(place, &outbound)?;
            self.send(place, outbound.to, outbound.message);
        }
        Ok(())
    }

    fn check_message(&mut self, place: usize, outbound: &Outbound) -> Result<(), Violation> {
        let Some(peeked) = crate::network::raft_fields::raft_fields(&outbound.message) else {
            return Ok(());
        };
        self.recorder.sent(self.now, place, &peeked);
        let own: &Holdings = &self.holdings[place];
        self.consensus.sent(place as u64 + 1, &peeked, own)
    }

    fn snapshot_order(&mut self, place: usize, order: SnapshotOrder) -> Result<(), Violation> {
        match order {
            SnapshotOrder::Open { to } => self.apply_task(place, ApplyTask::OpenSnapshot(to)),
            SnapshotOrder::Send { to, head, after } => {
                self.begin_transfer(place, to, head, after)?;
            }
            SnapshotOrder::Close { to } => self.close_picture(place, to),
        }
        Ok(())
    }
}
