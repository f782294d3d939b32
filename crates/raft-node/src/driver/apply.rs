//! Applies log entries to the state machine, and makes its state durable.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_runtime::clock::Deadline;
use quorate_storage::LogEntry;
use quorate_types::{CommittedEntry, LogPosition, MemberId};

use super::actor::{Actor, ActorWork};
use super::completion::Completer;
use super::damage::DamageReporter;
use super::mailbox::{CoreEvent, Mailbox};
use super::monitor::Monitor;
use super::snapshot::SnapshotExchange;
use super::stop::StopCause;
use super::sync::channel::Receiver;
use crate::core::{Core, Input, Install};
use crate::machine::{Flusher, MachineError, RepairOrder, StateMachine};
use crate::membership::target::TargetMembership;
use crate::recovery::committed_entry;

/// A job for the state machine.
pub(super) enum ApplyJob {
    Apply(Vec<LogEntry>),
    Install(Install),
    OpenSnapshot(MemberId),
    /// Another thread has found damage.
    CheckDamage,
    Repair(RepairOrder),
    End,
}

/// The actor that runs the state machine.
pub(super) type ApplyActor = Actor<dyn ActorWork<ApplyJob> + Send, ApplyJob>;

/// Owns the state machine.
pub(super) struct Applier<M: StateMachine> {
    machine: M,
    snapshots: Arc<SnapshotExchange<M::Response>>,
    reports: Mailbox<M::Response>,
    monitor: Monitor,
    /// Entries that will be applied together.
    run: Vec<CommittedEntry>,
    run_size_max: usize,
    /// The members that were last reported to consensus.
    reported: Option<Arc<TargetMembership>>,
    damage: DamageReporter<M::Response>,
    /// Whether consensus knows that the state waits for its repair.
    is_damaged: bool,
}

impl<M: StateMachine> ActorWork<ApplyJob> for Applier<M> {
    /// Applies the queued entries in as few changes of the state as their size allows.
    fn work(&mut self, jobs: &mut VecDeque<ApplyJob>) -> Result<Option<Deadline>, StopCause> {
        let _relayed = self.monitor.relay.take_over();
        let mut size = 0;
        for job in jobs.drain(..) {
            match job {
                ApplyJob::Apply(entries) => {
                    // After a restart, one job has all entries since the last flush.
                    for entry in entries {
                        size += entry.data.len();
                        let entry = committed_entry(entry);
                        self.run.push(entry.map_err(|detail| StopCause::CorruptEntry { detail })?);
                        if size >= self.run_size_max {
                            self.apply()?;
                            size = 0;
                        }
                    }
                    continue;
                }
                ApplyJob::Install(install) => self.install(install)?,
                ApplyJob::OpenSnapshot(to) => self.open_snapshot(to)?,
                ApplyJob::CheckDamage => {
                    self.apply()?;
                    self.report_damage();
                }
                ApplyJob::Repair(order) => {
                    self.damage.carry_out(order);
                    self.is_damaged &= order != RepairOrder::Resume;
                    self.report_damage();
                }
                ApplyJob::End => {
                    self.apply()?;
                    return Ok(None);
                }
            }
            size = 0;
        }
        self.apply()?;
        Ok(Some(Deadline::NEVER))
    }
}

impl<M: StateMachine> Applier<M> {
    pub(super) fn new<T>(
        machine: M,
        snapshots: Arc<SnapshotExchange<M::Response>>,
        reports: Mailbox<M::Response>,
        monitor: Monitor,
        core: &Core<T, M::Response>,
    ) -> Self {
        let is_damaged = core.is_state_damaged();
        let run_size_max = (core.unapplied_size_max() / 4).min(RUN_SIZE_MAX) as usize;
        let reported = machine.target_membership();
        let damage = DamageReporter::of(&machine, &reports);
        Self {
            machine,
            snapshots,
            reports,
            monitor,
            run: Vec::new(),
            run_size_max,
            reported,
            damage,
            is_damaged,
        }
    }

    /// Notifies consensus if the state waits for its repair. Only this thread does, so that the
    /// report is in order with those of applied entries and installed snapshots.
    fn report_damage(&mut self) {
        if !self.is_damaged && self.damage.awaits_repair() {
            self.is_damaged = true;
            self.reports.send(CoreEvent::StateDamaged { is_usable: self.damage.is_usable() });
        }
    }

    /// Begins the repair after a failure, or returns the cause for which the member stops.
    fn fail(&mut self, failure: MachineError) -> Result<(), StopCause> {
        self.damage.check(failure).map_err(StopCause::Machine)?;
        self.report_damage();
        Ok(())
    }

    /// Applies the entries in `run`. With a damaged state they wait, in case no snapshot arrives.
    fn apply(&mut self) -> Result<(), StopCause> {
        if self.is_damaged {
            return Ok(());
        }
        let Some(position) = self.run.last().map(|entry| entry.position) else { return Ok(()) };
        let before = self.machine.applied();
        let first = self.run[0].position;
        assert!(first.index == before.index.next(), "{first} is applied after {before}");
        let mut responses = Vec::new();
        let begun = self.monitor.clock.now();
        if let Err(failure) = self.machine.apply(&self.run, &mut responses) {
            return self.fail(failure);
        }
        self.monitor.applied(begun, self.run.len());
        self.run.clear();
        let are_few = responses.len() <= INLINE_RESPONSES_MAX;
        let applied = CoreEvent::Input(Input::Applied { position, responses, target: self.news() });
        if are_few {
            self.reports.hand_over(applied);
        } else {
            self.reports.send(applied);
        }
        Ok(())
    }

    fn install(&mut self, install: Install) -> Result<(), StopCause> {
        self.apply()?;
        let Install { id, position, awaited } = install;
        let staged = self.snapshots.take_staged(id);
        self.machine.install(staged).map_err(StopCause::Machine)?;
        self.is_damaged = false;
        self.run.clear();
        assert_eq!(self.machine.applied(), position, "the installed state has another position");
        let applied = awaited.into_iter().filter(|id| self.machine.is_over(*id)).collect();
        let target = self.news();
        self.reports.report(Input::Installed { position, target, applied });
        Ok(())
    }

    fn open_snapshot(&mut self, to: MemberId) -> Result<(), StopCause> {
        self.apply()?;
        if self.is_damaged {
            return Ok(());
        }
        let source = match self.machine.snapshot() {
            Ok(source) => source,
            Err(failure) => return self.fail(failure),
        };
        let position = source.position();
        let membership = source.membership();
        self.snapshots.open(to, source);
        self.reports.report(Input::SnapshotOpened { to, position, membership });
        Ok(())
    }

    /// Returns the recorded members if they have changed since the last report. The lineage goes
    /// ahead of them.
    fn news(&mut self) -> Option<Arc<TargetMembership>> {
        let target = self.machine.target_membership()?;
        if self.reported.as_ref().is_some_and(|reported| Arc::ptr_eq(reported, &target)) {
            return None;
        }
        self.reported = Some(target.clone());
        if let Some(lineage) = self.machine.lineage() {
            self.reports.send(CoreEvent::Lineage(lineage));
        }
        Some(target)
    }
}

/// Returns whether applying the entries takes less time than a write of the log.
pub(super) fn is_short(entries: &[LogEntry], is_quick: fn(&[u8]) -> bool) -> bool {
    let size: usize = entries.iter().map(|entry| entry.data.len()).sum();
    let mut count = 0;
    size <= SHORT_SIZE_MAX
        && entries.iter().cloned().flat_map(committed_entry).all(|entry| {
            count += entry.commands.len();
            count <= SHORT_COMMANDS_MAX && entry.commands.iter().all(|it| is_quick(&it.payload))
        })
}

/// The reason for a flush.
pub(super) enum FlushJob {
    /// The log is to be purged: the state must be durable up to this position.
    Ordered(LogPosition),
    /// A caller waits for it.
    Asked(Completer<()>),
}

/// Runs flush jobs until the consensus thread has ended. Those that it has taken and not finished
/// are in `waiting`.
pub(super) fn run_flush<R>(
    flusher: &dyn Flusher,
    jobs: &Receiver<FlushJob>,
    waiting: &mut Vec<FlushJob>,
    reports: &Mailbox<R>,
    damage: &DamageReporter<R>,
) -> Result<(), StopCause> {
    let mut reported = 0;
    let mut report_size = || {
        let size = flusher.flush_size();
        if size != reported {
            reports.report(Input::FlushSize { size });
            reported = size;
        }
    };
    report_size();
    while let Ok(job) = jobs.recv() {
        waiting.push(job);
        if !flusher.has_room() {
            continue;
        }
        if let Err(failure) = flusher.flush() {
            let damaged = MachineError::new(failure.clone());
            damage.check(damaged).map_err(|_| StopCause::Flush(failure))?;
            // The log must not be purged. Callers do not wait for a state that is discarded.
            waiting.retain(|job| matches!(job, FlushJob::Asked(_)));
        }
        report_size();
        for job in waiting.drain(..) {
            match job {
                FlushJob::Ordered(position) => reports.report(Input::Flushed { position }),
                FlushJob::Asked(done) => done.complete(()),
            }
        }
    }
    Ok(())
}

/// The name of the thread that owns the state machine.
pub(super) const THREAD: &str = "quorate-apply";

/// Payload bytes applied in one change. Limits its memory and how long callers of its first command
/// wait.
const RUN_SIZE_MAX: u64 = 4 << 20;
/// The most callers that the state machine's thread notifies itself. More of them would delay the
/// next change.
const INLINE_RESPONSES_MAX: usize = 4;

/// The most bytes and commands that the log thread applies itself after writing them.
const SHORT_SIZE_MAX: usize = 16 << 10;
const SHORT_COMMANDS_MAX: usize = 16;
