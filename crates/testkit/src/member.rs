//! One simulated member: its disk, its clock, and the threads of its present incarnation.

pub(crate) mod disk;
pub(crate) mod enrollment;
pub(crate) mod machine;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_mvcc::StoreError;
use quorate_raft_node::core::{Append, Core, Input, Install, Recovered, Tuning};
use quorate_raft_node::{
    Flusher, LogGroup, Lookahead, RateLimit, RepairOrder, SnapshotSource, Staged, Stager,
    StateMachine, recover_machine,
};
use quorate_storage::memory::{MemoryEngine, MemoryLog};
use quorate_storage::{LogBatch, LogEntry, LogStore};
use quorate_types::{Instant, LogIndex, LogPosition, MemberId};

use crate::member::enrollment::{Addresses, Enrollment};
use crate::member::machine::{SimMachine, new_engine};
use crate::oracle::consensus::LastSeen;
use crate::oracle::flush::FlushOracle;
use crate::oracle::logged::LeaderLog;
use crate::plan::{ClockRate, DiskOperation, Step};
use crate::response::{ClientView, LogReply};
use crate::rng::MILLION;
use crate::world::MaintenanceThread;
use crate::world::queue::Event;

/// Position of a call in the history.
pub(crate) type Ticket = usize;

/// A member through all its incarnations.
pub(crate) struct SimMember {
    pub(crate) id: MemberId,
    pub(crate) clock: ClockRate,
    /// The disk: it survives crashes, except for unsynced data.
    pub(crate) log: MemoryLog,
    pub(crate) engine: MemoryEngine,
    /// Counts the incarnations.
    pub(crate) incarnation: u64,
    pub(crate) last: LastSeen,
    pub(crate) running: Option<SimProcess>,
    /// Time when it last stopped.
    pub(crate) ended_at: Instant,
    pub(crate) paused_until: Instant,
    /// Time until which the disk completes nothing.
    pub(crate) stalled_until: Instant,
    /// Events that are delivered after the pause or the stall.
    pub(crate) deferred: Vec<Event>,
    /// Time since which the clock stands still.
    pub(crate) frozen_since: Option<Instant>,
    /// Total time that the clock stood still before.
    pub(crate) frozen: Duration,
    pub(crate) slow_factor: u32,
    /// Additional delay of the messages that the member receives.
    pub(crate) receive_delay: Duration,
    /// Crashes that follow soon after the next starts: the delay of each, and the downtime after
    /// it.
    pub(crate) crash_loop: VecDeque<(Duration, Duration)>,
    /// Steps at which the member is to crash, with the downtime after each.
    pub(crate) crash_at: Vec<(Step, Duration)>,
    /// Planned disk failures, with the downtime after each.
    pub(crate) disk_failures: Vec<(DiskOperation, Duration)>,
    /// Whether its state is damaged or lost, and was not replaced yet.
    pub(crate) lacks_state: bool,
    /// Whether a fault has ever removed its state. A copy of its disk may be from that time.
    pub(crate) has_lost_state: bool,
    /// Whether it has emptied its engine since it last installed a snapshot or was opened.
    pub(crate) is_discarded: bool,
    /// Number of times that each thread began to work; selects the noise.
    pub(crate) noise: NoiseCounters,
    /// The newest revisions that clients of this member have observed.
    pub(crate) seen: ClientView,
    /// Its part in the cluster.
    pub(crate) enrollment: Enrollment,
}

/// Counters of a member's streams of noise.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NoiseCounters {
    pub(crate) wakes: u64,
    pub(crate) logs: u64,
    pub(crate) applies: u64,
    pub(crate) flushes: u64,
    pub(crate) fetches: u64,
    pub(crate) crashes: u64,
    pub(crate) resumes: u64,
    pub(crate) failures: u64,
}

/// The threads of one incarnation of a member.
pub(crate) struct SimProcess {
    pub(crate) core: Core<Ticket, LogReply>,
    pub(crate) machine: SimMachine,
    pub(crate) chores: MaintenanceThread,
    /// Peers that it can reach, with their addresses.
    pub(crate) peers: Addresses,
    pub(crate) flusher: Arc<dyn Flusher>,
    pub(crate) stager: Arc<dyn Stager>,
    pub(crate) lookahead: Option<Box<dyn Lookahead>>,
    pub(crate) inbox: Vec<Input<Ticket, LogReply>>,
    pub(crate) wake_scheduled: bool,
    /// Next time when the core wants to be polled, in true time.
    pub(crate) deadline: Instant,
    /// The earliest pending timer.
    pub(crate) timer: Instant,
    pub(crate) log_queue: VecDeque<LogTask>,
    /// Data that the log thread is writing.
    pub(crate) writing: Option<WriteGroup>,
    /// Written but unsynced data, for the mirror of what is persisted.
    pub(crate) unsynced: Vec<LogBatch>,
    pub(crate) apply_queue: VecDeque<ApplyTask>,
    /// The next report of the apply thread.
    pub(crate) apply_report: Option<Input<Ticket, LogReply>>,
    /// Snapshots for peers, except those that are being sent.
    pub(crate) opened: BTreeMap<MemberId, SimSnapshot>,
    /// Snapshots received from peers, whole or in part.
    pub(crate) received: BTreeMap<u64, StreamData>,
    pub(crate) received_count: u64,
    /// Snapshots from peers that the core has not decided about, with their senders.
    pub(crate) offers: BTreeMap<u64, usize>,
    /// Parts received from broken streams, by sender, until the member notices.
    pub(crate) lost: BTreeMap<usize, Option<StreamData>>,
    /// Limits the rate of outgoing snapshots, if configured.
    pub(crate) rate_limit: Option<RateLimit>,
    pub(crate) flushes: FlushOracle,
    pub(crate) logged: LeaderLog,
    /// Whether the core holds back its appends, because a snapshot replaces the state.
    pub(crate) replacing: bool,
    pub(crate) repair: SimRepair,
}

/// The repair of a member's state, as its threads see it.
#[derive(Default)]
pub(crate) struct SimRepair {
    /// Whether the apply thread has reported that the state waits for its repair.
    pub(crate) is_damage_known: bool,
    /// The number of inputs in the inbox that precede this report, until the core has it.
    pub(crate) damage_after: Option<usize>,
    /// Reads that wait for the repair.
    pub(crate) held_reads: Vec<Ticket>,
    /// The last log entry at the time when damage was found in the log; 0 if none was.
    pub(crate) damaged_last: u64,
    /// The entries that cannot be read from the log until the member is opened again.
    pub(crate) unreadable: Vec<LogIndex>,
    /// The committed entries that wait, in case no snapshot arrives.
    pub(crate) held_entries: Vec<LogEntry>,
    /// The snapshots that this incarnation could not store.
    pub(crate) failed_snapshots: u32,
}

impl SimRepair {
    pub(crate) fn new(is_damage_known: bool) -> Self {
        Self { is_damage_known, ..Self::default() }
    }
}

/// A snapshot of a member's state that is open for a peer.
pub(crate) struct SimSnapshot {
    /// Unique id of the snapshot in the run.
    pub(crate) view_id: u64,
    pub(crate) source: Box<dyn SnapshotSource>,
    /// Time since which the core has known that no part of it is in flight, by the member's clock.
    pub(crate) since: Option<Instant>,
}

/// Data received from a stream.
pub(crate) struct StreamData {
    /// Id of the snapshot that it belongs to.
    pub(crate) view_id: u64,
    pub(crate) staged: Box<dyn Staged>,
    pub(crate) is_whole: bool,
    /// Whether a block has not fitted on the disk.
    pub(crate) has_overflowed: bool,
    /// Whether it arrived in several streams.
    pub(crate) is_resumed: bool,
    /// Time since which the core has known about it, by the member's clock.
    pub(crate) since: Option<Instant>,
}

/// Work for the log thread.
pub(crate) enum LogTask {
    Append(Append),
    Purge(LogPosition),
}

/// Writes that share a sync, and the purge after them.
pub(crate) struct WriteGroup {
    pub(crate) group: Option<LogGroup>,
    pub(crate) purge: Option<LogPosition>,
}

/// Work for the apply thread.
pub(crate) enum ApplyTask {
    Apply(Vec<LogEntry>),
    Install(Install),
    OpenSnapshot(MemberId),
    CheckDamage,
    Repair(RepairOrder),
}

impl SimMember {
    pub(crate) fn new(id: MemberId, clock: ClockRate) -> Self {
        Self {
            id,
            clock,
            log: MemoryLog::new(),
            engine: new_engine(),
            incarnation: 0,
            last: LastSeen::default(),
            running: None,
            ended_at: Instant::ZERO,
            paused_until: Instant::ZERO,
            stalled_until: Instant::ZERO,
            deferred: Vec::new(),
            frozen_since: None,
            frozen: Duration::ZERO,
            slow_factor: 1,
            receive_delay: Duration::ZERO,
            crash_loop: VecDeque::new(),
            crash_at: Vec::new(),
            disk_failures: Vec::new(),
            lacks_state: false,
            has_lost_state: false,
            is_discarded: false,
            noise: NoiseCounters::default(),
            seen: ClientView::default(),
            enrollment: Enrollment::vacant(usize::try_from(id.get() - 1).unwrap_or(usize::MAX)),
        }
    }

    /// Returns the present duration of a piece of work on this member.
    pub(crate) fn slowed(&self, usual: Duration) -> Duration {
        (usual * self.slow_factor).min(usual.max(SLOWED_MAX))
    }

    /// Returns the process of an incarnation, if that runs.
    pub(crate) fn process(&self, incarnation: u64) -> Option<&SimProcess> {
        self.running.as_ref().filter(|_| self.incarnation == incarnation)
    }

    /// Returns the time that this member's clock shows.
    pub(crate) fn local_time(&self, now: Instant) -> Instant {
        let until = self.frozen_since.map_or(now, |since| since.min(now));
        let passed = u128::from((until - self.frozen).as_nanos());
        let local = passed * u128::from(self.clock.nanos_per_milli) / u128::from(MILLION);
        let local = u64::try_from(local).unwrap_or(u64::MAX);
        Instant::from_nanos(self.clock.origin.as_nanos().saturating_add(local))
    }

    /// Returns the true time when this member's clock will show `local`, if it does not stand
    /// still.
    pub(crate) fn true_time(&self, local: Instant) -> Instant {
        let passed = u128::from(local.as_nanos().saturating_sub(self.clock.origin.as_nanos()));
        let rate = u128::from(self.clock.nanos_per_milli);
        let truly = (passed * u128::from(MILLION)).div_ceil(rate);
        Instant::from_nanos(u64::try_from(truly).unwrap_or(u64::MAX)) + self.frozen
    }

    /// Lets the clock continue if it stood still.
    pub(crate) fn thaw(&mut self, now: Instant) {
        if let Some(since) = self.frozen_since.take() {
            self.frozen += now - since;
        }
    }

    /// Returns whether an event waits, because the member is paused or its disk finishes nothing.
    pub(crate) fn defers(&self, event: &Event, now: Instant) -> bool {
        self.paused_until > now || (self.stalled_until > now && event.is_of_disk())
    }

    /// Cancels all faults that would disturb the member from now on.
    pub(crate) fn heal(&mut self, now: Instant) {
        self.paused_until = Instant::ZERO;
        self.stalled_until = Instant::ZERO;
        self.thaw(now);
        self.slow_factor = 1;
        self.receive_delay = Duration::ZERO;
        self.crash_loop.clear();
        self.crash_at.clear();
        self.disk_failures.clear();
        self.log.forget_failures();
        self.engine.forget_failures();
    }

    /// Takes a planned failure of this operation, if there is one.
    pub(crate) fn take_failure(&mut self, operation: DiskOperation) -> Option<Duration> {
        let slot = self.disk_failures.iter().position(|(ordered, _)| *ordered == operation)?;
        Some(self.disk_failures.remove(slot).1)
    }

    /// Reads the log for a state that is being opened. The state waits for a snapshot if a fault
    /// has removed it, and the log cannot rebuild it.
    pub(crate) fn recover(
        &mut self,
        machine: &SimMachine,
        tuning: &Tuning,
    ) -> Result<Recovered, String> {
        let is_behind = machine.kv.applied().index < self.log.state().start.index;
        self.lacks_state = self.has_lost_state && is_behind;
        if self.lacks_state {
            let cause = StoreError::Corrupt { table: "meta", key: "head".into(), detail: "lost" };
            machine.kv.store().reader().mark_as_lost(&cause);
        }
        recover_machine(&mut self.log.clone(), &machine.kv, tuning).map_err(|e| e.to_string())
    }

    /// Returns whether there is planned corruption of the state that has not been read yet.
    pub(crate) fn has_damage(&self) -> bool {
        self.disk_failures.iter().any(|(ordered, _)| *ordered == DiskOperation::StateDamage)
    }
}

/// Longest duration of a piece of work on a slow member.
const SLOWED_MAX: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_times_are_converted_both_ways() {
        let clock = ClockRate { origin: Instant::from_nanos(77), nanos_per_milli: 1_500_000 };
        let member = SimMember::new(MemberId::new(1), clock);
        assert_eq!(member.local_time(Instant::from_nanos(1_000)).as_nanos(), 1_577);
        for nanos in [0, 1, 999, 123_456_789] {
            let local = Instant::from_nanos(77 + nanos);
            let truly = member.true_time(local);
            assert!(member.local_time(truly) >= local);
        }
    }

    #[test]
    fn a_clock_that_stood_still_is_behind() {
        let clock = ClockRate { origin: Instant::ZERO, nanos_per_milli: 2 * MILLION };
        let mut member = SimMember::new(MemberId::new(1), clock);
        let at = Instant::from_nanos;
        member.frozen_since = Some(at(100));
        assert_eq!(member.local_time(at(150)), at(200));
        member.thaw(at(160));
        assert_eq!(member.local_time(at(160)), at(200));
        assert_eq!(member.local_time(at(170)), at(220));
        assert_eq!(member.true_time(at(220)), at(170));
    }
}
