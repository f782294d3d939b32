//! The log, apply, flush and fetch threads of a member, as sources of completions.

use std::time::Duration;

use quorate_raft_node::core::{Fetch, Input};
use quorate_raft_node::{LogGroup, StateMachine, committed_entry};
use quorate_storage::{LogBatch, LogEntry, LogStore, StorageError};
use quorate_types::{CommittedEntry, LogIndex, LogPosition};

use super::World;
use crate::member::{ApplyTask, LogTask, SimSnapshot, Ticket, WriteGroup};
use crate::oracle::consensus::hash_entry;
use crate::plan::Step;
use crate::response::LogReply;
use crate::rng::{MILLION, Purpose, Stream};
use crate::sabotage::Sabotage;
use crate::violation::Violation;
use crate::world::queue::Event;

impl World<'_> {
    // The log thread.

    pub(super) fn log_task(&mut self, slot: usize, task: LogTask) {
        if let Some(running) = self.running(slot) {
            running.log_queue.push_back(task);
        }
    }

    /// Writes the queued entries, or some of them, as one group; the log is synced when the group
    /// is done.
    pub(super) fn start_log(&mut self, slot: usize) -> Result<(), Violation> {
        let steady = self.conditions().map(|conditions| conditions.sync(slot));
        let member = &mut self.members[slot];
        let Some(running) = &mut member.running else { return Ok(()) };
        if running.writing.is_some() || running.log_queue.is_empty() {
            return Ok(());
        }
        member.noise.logs += 1;
        let counter = member.noise.logs;
        let mut noise = Stream::new(self.plan.seed, Purpose::Log, slot as u64, counter);
        let queued = running.log_queue.len() as u64;
        // Where times are checked, the thread takes all, as the real one does.
        let count = if steady.is_some() { queued } else { noise.between(1, queued) };
        let mut appends = Vec::new();
        let mut purge = None;
        for _ in 0..count {
            match running.log_queue.pop_front() {
                Some(LogTask::Append(append)) => appends.push(append),
                Some(LogTask::Purge(through)) => {
                    purge = Some(through);
                    break;
                }
                None => break,
            }
        }
        let group = LogGroup::of(appends);
        let sync = group.as_ref().is_some_and(|group| group.sync);
        let writes = group.as_ref().map_or(Vec::new(), |group| group.writes.clone());
        running.writing = Some(WriteGroup { group, purge });
        if !self.write_log(slot, writes)? || self.reached(slot, Step::LogWritten) {
            return Ok(());
        }
        let work = &self.work;
        let member = &self.members[slot];
        let delay = match (sync, steady) {
            (true, Some(most)) => work.sync + noise.duration(most / 4 * 3, most),
            (true, None) => member.slowed(noise.long_tail(work.sync, work.sync_max)),
            (false, _) => noise.duration(Duration::ZERO, work.sync / 10),
        };
        self.queue.push(
            self.now + delay,
            Event::LogDone { member: slot, incarnation: member.incarnation },
        );
        Ok(())
    }

    /// Writes a group without a sync; returns `false` if that ended the member.
    fn write_log(&mut self, slot: usize, writes: Vec<LogBatch>) -> Result<bool, Violation> {
        for (number, batch) in writes.into_iter().enumerate() {
            if number > 0 && self.reached(slot, Step::LogWriting) {
                return Ok(false);
            }
            let member = &mut self.members[slot];
            let Some(running) = &mut member.running else { return Ok(false) };
            if let Err(error) = member.log.append(&batch, false) {
                self.store_failed(slot, &error)?;
                return Ok(false);
            }
            running.unsynced.push(batch);
        }
        Ok(true)
    }

    /// Syncs the log; returns `false` if that ended the member.
    fn sync_log(&mut self, slot: usize) -> Result<bool, Violation> {
        let member = &mut self.members[slot];
        if let Err(error) = member.log.append(&LogBatch::default(), true) {
            self.store_failed(slot, &error)?;
            return Ok(false);
        }
        let Some(running) = &mut member.running else { return Ok(false) };
        for batch in std::mem::take(&mut running.unsynced) {
            self.durable(slot, &batch)?;
        }
        Ok(true)
    }

    pub(super) fn log_done(&mut self, slot: usize) -> Result<(), Violation> {
        let Some(running) = self.running(slot) else { return Ok(()) };
        let Some(WriteGroup { group, purge }) = running.writing.take() else { return Ok(()) };
        let lies = self.sabotage == Some(Sabotage::SyncLies);
        let synced = group.as_ref().is_some_and(|group| group.sync) && !lies;
        if (synced && !self.sync_log(slot)?) || self.reached(slot, Step::LogSynced) {
            return Ok(());
        }
        if let Some(group) = group {
            self.send_all(slot, group.messages)?;
            if self.sabotage != Some(Sabotage::ReportBeforeSync) {
                self.notify(slot, Input::Appended { number: group.number });
            }
        }
        if let Some(through) = purge {
            if let Err(error) = self.members[slot].log.purge(through) {
                return self.store_failed(slot, &error);
            }
            self.holdings[slot].durable.purge(through);
            if self.reached(slot, Step::Purged) {
                return Ok(());
            }
        }
        self.start_log(slot)
    }

    /// Writes and syncs all queued entries, as the log thread does before it ends.
    pub(super) fn finish_log(&mut self, slot: usize) -> Result<(), Violation> {
        let Some(running) = self.running(slot) else { return Ok(()) };
        let mut appends = Vec::new();
        for task in std::mem::take(&mut running.log_queue) {
            // A purge need not be executed before the end.
            if let LogTask::Append(append) = task {
                appends.push(append);
            }
        }
        let writes = LogGroup::of(appends).map_or(Vec::new(), |group| group.writes);
        if self.write_log(slot, writes)? {
            self.sync_log(slot)?;
        }
        Ok(())
    }

    /// Applies all queued entries, as the apply thread does before it ends.
    pub(super) fn finish_applies(&mut self, slot: usize) -> Result<(), Violation> {
        let mut noise = Stream::new(self.plan.seed, Purpose::Apply, slot as u64, u64::MAX);
        while self.crash_now.is_none()
            && !self.awaits_repair(slot)
            && let Some(running) = self.running(slot)
            && let Some(ApplyTask::Apply(entries)) = running.apply_queue.pop_front()
        {
            self.apply(slot, entries, &mut noise)?;
        }
        Ok(())
    }

    /// Records that a batch was persisted.
    fn durable(&mut self, slot: usize, batch: &LogBatch) -> Result<(), Violation> {
        let durable = &mut self.holdings[slot].durable;
        self.consensus.appended(slot as u64 + 1, batch, durable)?;
        durable.append(batch);
        Ok(())
    }

    fn store_failed(&mut self, slot: usize, error: &StorageError) -> Result<(), Violation> {
        self.storage_failed(slot, &error.to_string())
    }

    // The apply thread.

    pub(super) fn apply_task(&mut self, slot: usize, task: ApplyTask) {
        if let Some(running) = self.running(slot) {
            running.apply_queue.push_back(task);
        }
    }

    pub(super) fn start_apply(&mut self, slot: usize) -> Result<(), Violation> {
        let member = &mut self.members[slot];
        let Some(running) = &mut member.running else { return Ok(()) };
        if running.apply_report.is_some() {
            return Ok(());
        }
        let Some(task) = running.apply_queue.pop_front() else { return Ok(()) };
        member.noise.applies += 1;
        let counter = member.noise.applies;
        let mut noise = Stream::new(self.plan.seed, Purpose::Apply, slot as u64, counter);
        let needs_state = !matches!(task, ApplyTask::Install(_) | ApplyTask::Repair(_));
        if running.machine.awaits_repair() && needs_state {
            if let ApplyTask::Apply(entries) = task {
                running.repair.held_entries.extend(entries);
            }
            self.report_damage(slot);
            return self.start_apply(slot);
        }
        let report = match task {
            ApplyTask::CheckDamage => return self.start_apply(slot),
            ApplyTask::Repair(order) => return self.carry_out_repair(slot, order),
            ApplyTask::Apply(entries) => self.apply(slot, entries, &mut noise)?,
            ApplyTask::Install(install) => self.install(slot, install)?,
            ApplyTask::OpenSnapshot(to) => self.open_snapshot(slot, to)?,
        };
        let (Some(report), None) = (report, self.crash_now) else { return Ok(()) };
        let busy = self.conditions().map_or(Duration::ZERO, |conditions| conditions.apply);
        let deletions = match &report {
            Input::Applied { responses, .. } => {
                self.time_of_deletions(responses.iter().map(|(_, reply)| reply), &mut noise)
            }
            _ => Duration::ZERO,
        };
        let work = &self.work;
        let member = &mut self.members[slot];
        let Some(running) = &mut member.running else { return Ok(()) };
        running.apply_report = Some(report);
        let delay = busy + deletions + member.slowed(noise.long_tail(work.apply, work.apply_max));
        self.queue.push(
            self.now + delay,
            Event::ApplyDone { member: slot, incarnation: member.incarnation },
        );
        Ok(())
    }

    pub(super) fn apply_done(&mut self, slot: usize) -> Result<(), Violation> {
        let Some(running) = self.running(slot) else { return Ok(()) };
        if let Some(report) = running.apply_report.take() {
            self.notify(slot, report);
        }
        self.start_apply(slot)
    }

    /// Applies these entries, with some of those queued behind them, in one change of the state.
    fn apply(
        &mut self,
        slot: usize,
        mut entries: Vec<LogEntry>,
        noise: &mut Stream,
    ) -> Result<Option<Input<Ticket, LogReply>>, Violation> {
        let takes_all = self.conditions().is_some();
        let member = &mut self.members[slot];
        let damaged = member.has_damage();
        let Some(running) = &mut member.running else { return Ok(None) };
        while (takes_all || noise.chance(MILLION / 2))
            && let Some(ApplyTask::Apply(more)) =
                running.apply_queue.pop_front_if(|task| matches!(task, ApplyTask::Apply(_)))
        {
            entries.extend(more);
        }
        // States are compared at certain indexes, so the run of entries ends there.
        let stop = |entry: &LogEntry| entry.position.index.get().is_multiple_of(COMPARE_ENTRIES);
        let end = entries.iter().position(stop).map_or(entries.len(), |slot| slot + 1);
        let compare = entries.get(end - 1).is_some_and(stop);
        let rest = entries.split_off(end);
        if !rest.is_empty() {
            running.apply_queue.push_front(ApplyTask::Apply(rest));
        }
        let mut run: Vec<(CommittedEntry, u64)> = Vec::with_capacity(entries.len());
        for entry in entries {
            let hash = hash_entry(&entry);
            let committed = committed_entry(entry)
                .map_err(|detail| Violation::new("entry-readable", detail))?;
            run.push((committed, hash));
        }
        let Some(position) = run.last().map(|(entry, _)| entry.position) else { return Ok(None) };
        let (committed, hashes): (Vec<CommittedEntry>, Vec<u64>) = run.into_iter().unzip();
        if damaged {
            member.engine.corrupt_next_read();
        }
        let applied = running.machine.apply(&committed);
        let revision = running.machine.kv.store().reader().revision();
        let target = running.machine.news();
        member.engine.forget_damage();
        let replies = match applied {
            Ok(replies) => replies,
            Err(error) => return self.state_failed(slot, &error).map(|()| None),
        };
        let run: Vec<_> = committed.into_iter().zip(hashes).collect();
        let id = slot as u64 + 1;
        self.applied.applied(id, &run, &replies)?;
        self.note_applied();
        self.check_registered()?;
        self.note_memberships(id, &run)?;
        self.revisions.stands(id, position.index.get(), revision)?;
        self.note_compaction(slot);
        if compare {
            self.compare_running(slot)?;
        }
        if self.reached(slot, Step::Applied) {
            return Ok(None);
        }
        let responses = replies.into_iter().map(|reply| (reply.id, reply)).collect();
        Ok(Some(Input::Applied { position, responses, target }))
    }

    fn compare_running(&mut self, slot: usize) -> Result<(), Violation> {
        let Some(running) = self.members[slot].running.take() else { return Ok(()) };
        let compared = self.compare_state(slot, &running.machine);
        self.members[slot].running = Some(running);
        compared
    }

    fn install(
        &mut self,
        slot: usize,
        install: quorate_raft_node::core::Install,
    ) -> Result<Option<Input<Ticket, LogReply>>, Violation> {
        if self.reached(slot, Step::Installing) {
            return Ok(None);
        }
        let Some(running) = self.running(slot) else { return Ok(None) };
        let before = running.machine.kv.applied();
        let is_repair = running.machine.awaits_repair() && before == install.position;
        Violation::unless(before.index < install.position.index || is_repair, "install", || {
            format!("member {} is at {before} and goes back to {install:?}", slot + 1)
        })?;
        let Some(received) = running.received.remove(&install.id) else {
            let detail =
                format!("member {} installs a snapshot that it has not received", slot + 1);
            return Err(Violation::new("install", detail));
        };
        if let Err(error) = running.machine.kv.install(received.staged) {
            self.storage_failed(slot, &error.to_string())?;
            return Ok(None);
        }
        let stands = running.machine.kv.applied();
        let target = running.machine.news();
        Violation::unless(stands == install.position, "install", || {
            format!("member {} is at {stands} after {install:?}", slot + 1)
        })?;
        let kv = &running.machine.kv;
        let applied = install.awaited.into_iter().filter(|id| kv.is_over(*id)).collect();
        running.flushes.installed(stands.index.get());
        running.chores.looks.installed();
        self.counts.snapshots_resumed += u64::from(received.is_resumed);
        self.recorder.installed(self.now, slot, stands.index.get());
        let changes = |index: LogIndex| self.consensus.memberships.changes_until(index.get());
        let is_over_change = changes(before.index) < changes(stands.index);
        self.counts.snapshots_over_changes += u64::from(is_over_change);
        let holdings = &mut self.holdings[slot];
        holdings.durable_applied = holdings.durable_applied.max(stands.index.get());
        self.compare_running(slot)?;
        self.end_repair(slot)?;
        if self.reached(slot, Step::Installed) {
            return Ok(None);
        }
        Ok(Some(Input::Installed { position: install.position, target, applied }))
    }

    fn open_snapshot(
        &mut self,
        slot: usize,
        to: quorate_types::MemberId,
    ) -> Result<Option<Input<Ticket, LogReply>>, Violation> {
        let Some(running) = self.running(slot) else { return Ok(None) };
        let source = running.machine.kv.snapshot().map_err(|error| {
            Violation::new("state-readable", format!("member {}: {:?}", slot + 1, error.0))
        })?;
        let position = source.position();
        let membership = source.membership();
        let applied = running.machine.kv.applied();
        Violation::unless(position == applied, "snapshot-position", || {
            format!("member {} at {applied} opens a snapshot at {position}", slot + 1)
        })?;
        self.views_opened += 1;
        let opened = SimSnapshot { view_id: self.views_opened, source, since: None };
        if let Some(running) = self.running(slot) {
            running.opened.insert(to, opened);
        }
        Ok(Some(Input::SnapshotOpened { to, position, membership }))
    }

    // The flush thread.

    /// Begins a flush. The flushed position may be determined at its beginning or at its end.
    pub(super) fn flush(&mut self, slot: usize, position: LogPosition) -> Result<(), Violation> {
        let member = &mut self.members[slot];
        member.noise.flushes += 1;
        let counter = member.noise.flushes;
        let mut noise = Stream::new(self.plan.seed, Purpose::Flush, slot as u64, counter);
        let early = noise.chance(MILLION / 2);
        let delay = noise.long_tail(self.work.flush, Duration::from_secs(2));
        let delay = member.slowed(delay);
        let event =
            Event::FlushDone { member: slot, incarnation: member.incarnation, position, early };
        self.queue.push(self.now + delay, event);
        self.counts.flushes += 1;
        if early { self.flush_now(slot) } else { Ok(()) }
    }

    fn flush_now(&mut self, slot: usize) -> Result<(), Violation> {
        if self.sabotage == Some(Sabotage::FlushLies) {
            return Ok(());
        }
        let Some(running) = self.running(slot) else { return Ok(()) };
        let applied = running.machine.kv.applied().index.get();
        if let Err(error) = running.flusher.flush() {
            return self.store_failed(slot, &error);
        }
        let holdings = &mut self.holdings[slot];
        holdings.durable_applied = holdings.durable_applied.max(applied);
        Ok(())
    }

    pub(super) fn flush_done(
        &mut self,
        slot: usize,
        position: LogPosition,
        early: bool,
    ) -> Result<(), Violation> {
        if !early {
            self.flush_now(slot)?;
        }
        let size = self.flush_size(slot);
        if let Some(running) = self.running(slot) {
            running.flushes.done(size);
        }
        if !self.reached(slot, Step::Flushed) {
            self.notify(slot, Input::FlushSize { size });
            self.notify(slot, Input::Flushed { position });
        }
        Ok(())
    }

    /// Returns what the next flush writes at least: everything if the member's engine writes
    /// checkpoints, as that of every second member does.
    fn flush_size(&self, slot: usize) -> u64 {
        let writes_checkpoints = (self.plan.seed + slot as u64) % 2 == 1;
        let running = self.members[slot].running.as_ref().filter(|_| writes_checkpoints);
        running.map_or(0, |running| running.machine.kv.store().reader().size_bytes())
    }

    // The fetch thread.

    pub(super) fn fetch(&mut self, slot: usize, fetch: Fetch) {
        let member = &mut self.members[slot];
        member.noise.fetches += 1;
        let counter = member.noise.fetches;
        let mut noise = Stream::new(self.plan.seed, Purpose::Fetch, slot as u64, counter);
        let delay = noise.long_tail(self.work.fetch, Duration::from_secs(2));
        let delay = member.slowed(delay);
        let event = Event::FetchDone { member: slot, incarnation: member.incarnation, fetch };
        self.queue.push(self.now + delay, event);
        self.counts.fetches += 1;
    }

    pub(super) fn fetch_done(&mut self, slot: usize, fetch: Fetch) -> Result<(), Violation> {
        let reader = self.members[slot].log.reader();
        let Fetch { id, first, end, bytes_max } = fetch;
        let entries = match reader.entries(first, end, bytes_max) {
            Ok(entries) if self.are_unreadable(slot, &entries) => {
                self.drop_damaged_log(slot);
                return Ok(());
            }
            Ok(entries) => entries,
            Err(StorageError::NoSuchEntry { .. }) => Vec::new(),
            Err(error) if error.corruption().is_some() => return self.log_damaged(slot, first),
            Err(error) => return self.store_failed(slot, &error),
        };
        self.notify(slot, Input::Fetched { id, entries });
        Ok(())
    }
}

/// Number of entries between two comparisons of whole states.
const COMPARE_ENTRIES: u64 = 256;
