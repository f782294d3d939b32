//! The log, apply, flush and fetch threads of a member, as sources of completions.

use std::time::Duration;

use quorate_raft_node::core::{Fetch, Input};
use quorate_raft_node::{LogGroup, StateMachine, committed_entry};
use quorate_storage::{LogBatch, LogEntry, LogStore, StorageError};
use quorate_types::{CommittedEntry, LogIndex, LogPosition};

use super::World;
use crate::member::{ApplyTask, LogTask, Opened, Ticket, Writing};
use crate::oracle::consensus::hash_entry;
use crate::plan::Step;
use crate::response::Answer;
use crate::rng::{MILLION, Purpose, Stream};
use crate::sabotage::Sabotage;
use crate::violation::Violation;
use crate::world::queue::Event;

impl World<'_> {
    // The log thread.

    pub(super) fn log_task(&mut self, place: usize, task: LogTask) {
        if let Some(running) = self.running(place) {
            running.log_queue.push_back(task);
        }
    }

    /// Writes the queued entries, or some of them, as one group; the log is synced when the group
    /// is done.
    pub(super) fn start_log(&mut self, place: usize) -> Result<(), Violation> {
        let steady = self.conditions().map(|conditions| conditions.sync(place));
        let member = &mut self.members[place];
        let Some(running) = &mut member.running else { return Ok(()) };
        if running.writing.is_some() || running.log_queue.is_empty() {
            return Ok(());
        }
        member.noise.logs += 1;
        let counter = member.noise.logs;
        let mut noise = Stream::new(self.plan.seed, Purpose::Log, place as u64, counter);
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
        running.writing = Some(Writing { group, purge });
        if !self.write_log(place, writes)? || self.reached(place, Step::LogWritten) {
            return Ok(());
        }
        let work = &self.work;
        let member = &self.members[place];
        let delay = match (sync, steady) {
            (true, Some(most)) => work.sync + noise.duration(most / 4 * 3, most),
            (true, None) => member.slowed(noise.long_tail(work.sync, work.sync_max)),
            (false, _) => noise.duration(Duration::ZERO, work.sync / 10),
        };
        self.queue.push(self.now + delay, Event::LogDone { member: place, life: member.life });
        Ok(())
    }

    /// Writes a group without a sync; returns `false` if that ended the member.
    fn write_log(&mut self, place: usize, writes: Vec<LogBatch>) -> Result<bool, Violation> {
        for (number, batch) in writes.into_iter().enumerate() {
            if number > 0 && self.reached(place, Step::LogWriting) {
                return Ok(false);
            }
            let member = &mut self.members[place];
            let Some(running) = &mut member.running else { return Ok(false) };
            if let Err(error) = member.log.append(&batch, false) {
                self.store_failed(place, &error)?;
                return Ok(false);
            }
            running.unsynced.push(batch);
        }
        Ok(true)
    }

    /// Syncs the log; returns `false` if that ended the member.
    fn sync_log(&mut self, place: usize) -> Result<bool, Violation> {
        let member = &mut self.members[place];
        if let Err(error) = member.log.append(&LogBatch::default(), true) {
            self.store_failed(place, &error)?;
            return Ok(false);
        }
        let Some(running) = &mut member.running else { return Ok(false) };
        for batch in std::mem::take(&mut running.unsynced) {
            self.durable(place, &batch)?;
        }
        Ok(true)
    }

    pub(super) fn log_done(&mut self, place: usize) -> Result<(), Violation> {
        let Some(running) = self.running(place) else { return Ok(()) };
        let Some(Writing { group, purge }) = running.writing.take() else { return Ok(()) };
        let lies = self.sabotage == Some(Sabotage::SyncLies);
        let synced = group.as_ref().is_some_and(|group| group.sync) && !lies;
        if (synced && !self.sync_log(place)?) || self.reached(place, Step::LogSynced) {
            return Ok(());
        }
        if let Some(group) = group {
            self.send_all(place, group.messages)?;
            if self.sabotage != Some(Sabotage::ReportBeforeSync) {
                self.tell(place, Input::Appended { number: group.number });
            }
        }
        if let Some(through) = purge {
            if let Err(error) = self.members[place].log.purge(through) {
                return self.store_failed(place, &error);
            }
            self.holdings[place].durable.purge(through);
            if self.reached(place, Step::Purged) {
                return Ok(());
            }
        }
        self.start_log(place)
    }

    /// Writes and syncs all queued entries, as the log thread does before it ends.
    pub(super) fn finish_log(&mut self, place: usize) -> Result<(), Violation> {
        let Some(running) = self.running(place) else { return Ok(()) };
        let mut appends = Vec::new();
        for task in std::mem::take(&mut running.log_queue) {
            // A purge need not be executed before the end.
            if let LogTask::Append(append) = task {
                appends.push(append);
            }
        }
        let writes = LogGroup::of(appends).map_or(Vec::new(), |group| group.writes);
        if self.write_log(place, writes)? {
            self.sync_log(place)?;
        }
        Ok(())
    }

    /// Applies all queued entries, as the apply thread does before it ends.
    pub(super) fn finish_applies(&mut self, place: usize) -> Result<(), Violation> {
        let mut noise = Stream::new(self.plan.seed, Purpose::Apply, place as u64, u64::MAX);
        while self.crash_now.is_none()
            && !self.awaits_repair(place)
            && let Some(running) = self.running(place)
            && let Some(ApplyTask::Apply(entries)) = running.apply_queue.pop_front()
        {
            self.apply(place, entries, &mut noise)?;
        }
        Ok(())
    }

    /// Records that a batch was persisted.
    fn durable(&mut self, place: usize, batch: &LogBatch) -> Result<(), Violation> {
        let durable = &mut self.holdings[place].durable;
        self.consensus.appended(place as u64 + 1, batch, durable)?;
        durable.append(batch);
        Ok(())
    }

    fn store_failed(&mut self, place: usize, error: &StorageError) -> Result<(), Violation> {
        self.storage_failed(place, &error.to_string())
    }

    // The apply thread.

    pub(super) fn apply_task(&mut self, place: usize, task: ApplyTask) {
        if let Some(running) = self.running(place) {
            running.apply_queue.push_back(task);
        }
    }

    pub(super) fn start_apply(&mut self, place: usize) -> Result<(), Violation> {
        let member = &mut self.members[place];
        let Some(running) = &mut member.running else { return Ok(()) };
        if running.apply_report.is_some() {
            return Ok(());
        }
        let Some(task) = running.apply_queue.pop_front() else { return Ok(()) };
        member.noise.applies += 1;
        let counter = member.noise.applies;
        let mut noise = Stream::new(self.plan.seed, Purpose::Apply, place as u64, counter);
        let needs_state = !matches!(task, ApplyTask::Install(_) | ApplyTask::Repair(_));
        if running.machine.awaits_repair() && needs_state {
            if let ApplyTask::Apply(entries) = task {
                running.repair.held_entries.extend(entries);
            }
            self.report_damage(place);
            return self.start_apply(place);
        }
        let report = match task {
            ApplyTask::CheckDamage => return self.start_apply(place),
            ApplyTask::Repair(order) => return self.carry_out_repair(place, order),
            ApplyTask::Apply(entries) => self.apply(place, entries, &mut noise)?,
            ApplyTask::Install(install) => self.install(place, install)?,
            ApplyTask::OpenSnapshot(to) => self.open_snapshot(place, to)?,
        };
        let (Some(report), None) = (report, self.crash_now) else { return Ok(()) };
        let busy = self.conditions().map_or(Duration::ZERO, |conditions| conditions.apply);
        let deletions = match &report {
            Input::Applied { responses, .. } => {
                self.time_of_deletions(responses.iter().map(|(_, answer)| answer), &mut noise)
            }
            _ => Duration::ZERO,
        };
        let work = &self.work;
        let member = &mut self.members[place];
        let Some(running) = &mut member.running else { return Ok(()) };
        running.apply_report = Some(report);
        let delay = busy + deletions + member.slowed(noise.long_tail(work.apply, work.apply_max));
        self.queue.push(self.now + delay, Event::ApplyDone { member: place, life: member.life });
        Ok(())
    }

    pub(super) fn apply_done(&mut self, place: usize) -> Result<(), Violation> {
        let Some(running) = self.running(place) else { return Ok(()) };
        if let Some(report) = running.apply_report.take() {
            self.tell(place, report);
        }
        self.start_apply(place)
    }

    /// Applies these entries, with some of those queued behind them, in one change of the state.
    fn apply(
        &mut self,
        place: usize,
        mut entries: Vec<LogEntry>,
        noise: &mut Stream,
    ) -> Result<Option<Input<Ticket, Answer>>, Violation> {
        let takes_all = self.conditions().is_some();
        let member = &mut self.members[place];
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
        let end = entries.iter().position(stop).map_or(entries.len(), |place| place + 1);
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
        let roster = running.machine.news();
        member.engine.forget_damage();
        let answers = match applied {
            Ok(answers) => answers,
            Err(error) => return self.state_failed(place, &error).map(|()| None),
        };
        let run: Vec<_> = committed.into_iter().zip(hashes).collect();
        let id = place as u64 + 1;
        self.applied.applied(id, &run, &answers)?;
        self.note_applied();
        self.check_registered()?;
        self.note_memberships(id, &run)?;
        self.revisions.stands(id, position.index.get(), revision)?;
        self.note_compaction(place);
        if compare {
            self.compare_running(place)?;
        }
        if self.reached(place, Step::Applied) {
            return Ok(None);
        }
        let responses = answers.into_iter().map(|answer| (answer.id, answer)).collect();
        Ok(Some(Input::Applied { position, responses, roster }))
    }

    fn compare_running(&mut self, place: usize) -> Result<(), Violation> {
        let Some(running) = self.members[place].running.take() else { return Ok(()) };
        let compared = self.compare_state(place, &running.machine);
        self.members[place].running = Some(running);
        compared
    }

    fn install(
        &mut self,
        place: usize,
        install: quorate_raft_node::core::Install,
    ) -> Result<Option<Input<Ticket, Answer>>, Violation> {
        if self.reached(place, Step::Installing) {
            return Ok(None);
        }
        let Some(running) = self.running(place) else { return Ok(None) };
        let before = running.machine.kv.applied();
        let is_repair = running.machine.awaits_repair() && before == install.position;
        Violation::unless(before.index < install.position.index || is_repair, "install", || {
            format!("member {} is at {before} and goes back to {install:?}", place + 1)
        })?;
        let Some(received) = running.received.remove(&install.id) else {
            let detail =
                format!("member {} installs a snapshot that it has not received", place + 1);
            return Err(Violation::new("install", detail));
        };
        if let Err(error) = running.machine.kv.install(received.staged) {
            self.storage_failed(place, &error.to_string())?;
            return Ok(None);
        }
        let stands = running.machine.kv.applied();
        let roster = running.machine.news();
        Violation::unless(stands == install.position, "install", || {
            format!("member {} is at {stands} after {install:?}", place + 1)
        })?;
        let kv = &running.machine.kv;
        let applied = install.awaited.into_iter().filter(|id| kv.is_over(*id)).collect();
        running.flushes.installed(stands.index.get());
        running.chores.looks.installed();
        self.counts.snapshots_resumed += u64::from(received.is_resumed);
        self.recorder.installed(self.now, place, stands.index.get());
        let changes = |index: LogIndex| self.consensus.memberships.changes_until(index.get());
        let is_over_change = changes(before.index) < changes(stands.index);
        self.counts.snapshots_over_changes += u64::from(is_over_change);
        let holdings = &mut self.holdings[place];
        holdings.durable_applied = holdings.durable_applied.max(stands.index.get());
        self.compare_running(place)?;
        self.end_repair(place)?;
        if self.reached(place, Step::Installed) {
            return Ok(None);
        }
        Ok(Some(Input::Installed { position: install.position, roster, applied }))
    }

    fn open_snapshot(
        &mut self,
        place: usize,
        to: quorate_types::MemberId,
    ) -> Result<Option<Input<Ticket, Answer>>, Violation> {
        let Some(running) = self.running(place) else { return Ok(None) };
        let source = running.machine.kv.snapshot().map_err(|error| {
            Violation::new("state-readable", format!("member {}: {:?}", place + 1, error.0))
        })?;
        let position = source.position();
        let membership = source.membership();
        let applied = running.machine.kv.applied();
        Violation::unless(position == applied, "snapshot-position", || {
            format!("member {} at {applied} opens a snapshot at {position}", place + 1)
        })?;
        self.pictures_opened += 1;
        let opened = Opened { picture: self.pictures_opened, source, since: None };
        if let Some(running) = self.running(place) {
            running.opened.insert(to, opened);
        }
        Ok(Some(Input::SnapshotOpened { to, position, membership }))
    }

    // The flush thread.

    /// Begins a flush. The flushed position may be determined at its beginning or at its end.
    pub(super) fn flush(&mut self, place: usize, position: LogPosition) -> Result<(), Violation> {
        let member = &mut self.members[place];
        member.noise.flushes += 1;
        let counter = member.noise.flushes;
        let mut noise = Stream::new(self.plan.seed, Purpose::Flush, place as u64, counter);
        let early = noise.chance(MILLION / 2);
        let delay = noise.long_tail(self.work.flush, Duration::from_secs(2));
        let delay = member.slowed(delay);
        let event = Event::FlushDone { member: place, life: member.life, position, early };
        self.queue.push(self.now + delay, event);
        self.counts.flushes += 1;
        if early { self.flush_now(place) } else { Ok(()) }
    }

    fn flush_now(&mut self, place: usize) -> Result<(), Violation> {
        if self.sabotage == Some(Sabotage::FlushLies) {
            return Ok(());
        }
        let Some(running) = self.running(place) else { return Ok(()) };
        let applied = running.machine.kv.applied().index.get();
        if let Err(error) = running.flusher.flush() {
            return self.store_failed(place, &error);
        }
        let holdings = &mut self.holdings[place];
        holdings.durable_applied = holdings.durable_applied.max(applied);
        Ok(())
    }

    pub(super) fn flush_done(
        &mut self,
        place: usize,
        position: LogPosition,
        early: bool,
    ) -> Result<(), Violation> {
        if !early {
            self.flush_now(place)?;
        }
        let size = self.flush_size(place);
        if let Some(running) = self.running(place) {
            running.flushes.done(size);
        }
        if !self.reached(place, Step::Flushed) {
            self.tell(place, Input::FlushSize { size });
            self.tell(place, Input::Flushed { position });
        }
        Ok(())
    }

    /// Returns what the next flush writes at least: everything if the member's engine writes
    /// checkpoints, as that of every second member does.
    fn flush_size(&self, place: usize) -> u64 {
        let writes_checkpoints = (self.plan.seed + place as u64) % 2 == 1;
        let running = self.members[place].running.as_ref().filter(|_| writes_checkpoints);
        running.map_or(0, |running| running.machine.kv.store().reader().size_bytes())
    }

    // The fetch thread.

    pub(super) fn fetch(&mut self, place: usize, fetch: Fetch) {
        let member = &mut self.members[place];
        member.noise.fetches += 1;
        let counter = member.noise.fetches;
        let mut noise = Stream::new(self.plan.seed, Purpose::Fetch, place as u64, counter);
        let delay = noise.long_tail(self.work.fetch, Duration::from_secs(2));
        let delay = member.slowed(delay);
        let event = Event::FetchDone { member: place, life: member.life, fetch };
        self.queue.push(self.now + delay, event);
        self.counts.fetches += 1;
    }

    pub(super) fn fetch_done(&mut self, place: usize, fetch: Fetch) -> Result<(), Violation> {
        let reader = self.members[place].log.reader();
        let Fetch { id, first, end, bytes_max } = fetch;
        let entries = match reader.entries(first, end, bytes_max) {
            Ok(entries) if self.are_unreadable(place, &entries) => {
                self.drop_damaged_log(place);
                return Ok(());
            }
            Ok(entries) => entries,
            Err(StorageError::NoSuchEntry { .. }) => Vec::new(),
            Err(error) if error.corruption().is_some() => return self.log_damaged(place, first),
            Err(error) => return self.store_failed(place, &error),
        };
        self.tell(place, Input::Fetched { id, entries });
        Ok(())
    }
}

/// Number of entries between two comparisons of whole states.
const COMPARE_ENTRIES: u64 = 256;
