//! Counters of what happened in a run.

use std::fmt;

/// A kind of fault. It is counted each time that it took effect, not when it was planned.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum FaultKind {
    /// A message was lost on a link that carries others.
    MessageLost,
    /// A message arrived twice.
    MessageDoubled,
    /// The second copy of a message arrived late.
    CopyLate,
    /// A message took longer than most.
    MessageSlow,
    /// A message arrived before one that was sent earlier over the same link.
    MessageOvertaken,
    /// A message waited for others on a link with limited bandwidth.
    MessageQueued,
    /// A message was dropped because the queue of its link was full.
    QueueOverflow,
    /// A frame was damaged, rejected because of its checksum, and its connection closed.
    FrameDamaged,
    /// A message arrived although its sender was notified that it was lost.
    Misreport,
    /// A message from before the last restart of its sender or receiver arrived.
    StaleMessage,
    /// A recent message arrived once more.
    MessageReplayed,
    /// A message was lost on a link that is cut.
    MessageCut,
    /// A message to a paused member was dropped.
    MessageGivenUp,
    /// A message was held back until the end of a cut.
    MessageHeld,
    /// Messages were sent in another order after a cut.
    Reconnect,
    /// A snapshot stream broke.
    StreamBroken,
    /// A snapshot stream arrived, but its sender was notified that it failed.
    StreamMisreported,
    /// A link carried nothing in one direction.
    OneWayCut,
    /// A follower was cut off.
    FollowerIsolated,
    /// The leader was cut off.
    LeaderIsolated,
    /// Members were split into two groups.
    Split,
    /// Each member reached two neighbours only.
    Ring,
    /// Two groups had one member in common.
    Bridge,
    /// The leader reached one follower only.
    OneFollower,
    /// Links were cut one by one and restored in another order.
    Swizzle,
    /// A member restarted beside members that wanted to become leader, while its leader relied on
    /// it.
    Usurpation,
    /// A member was ordered to lead when its leader did not expect that any more.
    LateOrder,
    /// A leader that was cut off received responses that were still on their way.
    LateResponses,
    /// A member received late.
    SlowReceiver,
    /// A member lost power at an arbitrary time.
    Crash,
    /// All members lost power.
    CrashOfAll,
    /// A member lost power again soon after it was opened.
    CrashInLoop,
    /// A member lost power after it sent and before it wrote.
    CrashSent,
    /// A member lost power between two writes to the log.
    CrashLogWriting,
    /// A member lost power between a write to the log and its sync.
    CrashLogWritten,
    /// A member lost power after a sync and before the result was reported.
    CrashLogSynced,
    /// A member lost power after entries were applied.
    CrashApplied,
    /// A member lost power after a flush.
    CrashFlushed,
    /// A member lost power after a purge of the log.
    CrashPurged,
    /// A member lost power after it received a part of a snapshot.
    CrashStaging,
    /// A member lost power after it received a whole snapshot.
    CrashStaged,
    /// A member lost power before a snapshot was installed.
    CrashInstalling,
    /// A member lost power after a snapshot was installed.
    CrashInstalled,
    /// A member lost power just after it was opened.
    CrashOpened,
    /// A member restarted within 100 ms, mostly within the same term.
    RestartQuick,
    /// A member was down for more than 3 s.
    RestartLate,
    /// A member was closed and opened again.
    Reopen,
    /// A member was paused while its clock ran.
    Pause,
    /// A member was paused together with its clock.
    PauseFrozen,
    /// A member ran slowly.
    SlowMember,
    /// A leadership transfer was requested.
    Transfer,
    /// A write to the log failed.
    LogWriteFailed,
    /// A sync of the log failed, and some of the data was gone.
    LogSyncLost,
    /// A sync of the log failed, but the data was persisted all the same.
    LogSyncKept,
    /// A read of the log failed.
    LogReadFailed,
    /// A read of the log found corruption.
    LogDamaged,
    /// A write to the state failed.
    StateWriteFailed,
    /// A flush of the state failed.
    StateFlushFailed,
    /// A read of the state found corruption.
    StateDamaged,
    /// A disk completed no operation for a time.
    Stall,
    /// A crash lost writes to the log.
    LogLost,
    /// A crash lost writes to the state.
    StateLost,
    /// A crash left a partial write in the log.
    LogTorn,
    /// A member had a fast clock.
    ClockFast,
    /// A member had a slow clock.
    ClockSlow,
    /// A run had tiny limits.
    TinyLimits,
    /// A member stayed down while the others had to recover.
    Outsider,
    /// A member restarted with an empty disk.
    DiskLost,
    /// A member restarted with an old copy of its disk.
    DiskSetBack,
    /// An actor stood still while it held a lock.
    ActorStalled,
}

const NAMES: [(FaultKind, &str); 70] = [
    (FaultKind::MessageLost, "messages lost"),
    (FaultKind::MessageDoubled, "messages duplicated"),
    (FaultKind::CopyLate, "late copies"),
    (FaultKind::MessageSlow, "slow messages"),
    (FaultKind::MessageOvertaken, "messages overtaken"),
    (FaultKind::MessageQueued, "messages queued"),
    (FaultKind::QueueOverflow, "queue overflows"),
    (FaultKind::FrameDamaged, "damaged frames"),
    (FaultKind::Misreport, "misreported messages"),
    (FaultKind::StaleMessage, "messages of earlier incarnations"),
    (FaultKind::MessageReplayed, "replayed messages"),
    (FaultKind::MessageCut, "messages on cut links"),
    (FaultKind::MessageGivenUp, "messages to paused members dropped"),
    (FaultKind::MessageHeld, "messages held back"),
    (FaultKind::Reconnect, "reordering reconnects"),
    (FaultKind::StreamBroken, "broken streams"),
    (FaultKind::StreamMisreported, "misreported streams"),
    (FaultKind::OneWayCut, "one-way cuts"),
    (FaultKind::FollowerIsolated, "isolated followers"),
    (FaultKind::LeaderIsolated, "isolated leaders"),
    (FaultKind::Split, "splits"),
    (FaultKind::Ring, "rings"),
    (FaultKind::Bridge, "bridges"),
    (FaultKind::OneFollower, "leaders with one follower"),
    (FaultKind::Swizzle, "swizzles"),
    (FaultKind::Usurpation, "usurpations"),
    (FaultKind::LateOrder, "late orders to lead"),
    (FaultKind::LateResponses, "late answers to leaders cut off"),
    (FaultKind::SlowReceiver, "slow receivers"),
    (FaultKind::Crash, "crashes at any time"),
    (FaultKind::CrashOfAll, "crashes of all"),
    (FaultKind::CrashInLoop, "crashes in loops"),
    (FaultKind::CrashSent, "crashes before log writes"),
    (FaultKind::CrashLogWriting, "crashes between log writes"),
    (FaultKind::CrashLogWritten, "crashes before log syncs"),
    (FaultKind::CrashLogSynced, "crashes after log syncs"),
    (FaultKind::CrashApplied, "crashes after applying"),
    (FaultKind::CrashFlushed, "crashes after flushes"),
    (FaultKind::CrashPurged, "crashes after purges"),
    (FaultKind::CrashStaging, "crashes within snapshots"),
    (FaultKind::CrashStaged, "crashes after snapshots"),
    (FaultKind::CrashInstalling, "crashes before installing"),
    (FaultKind::CrashInstalled, "crashes after installing"),
    (FaultKind::CrashOpened, "crashes after opening"),
    (FaultKind::RestartQuick, "quick restarts"),
    (FaultKind::RestartLate, "late restarts"),
    (FaultKind::Reopen, "clean restarts"),
    (FaultKind::Pause, "pauses"),
    (FaultKind::PauseFrozen, "pauses of clocks"),
    (FaultKind::SlowMember, "slow members"),
    (FaultKind::Transfer, "leader transfers"),
    (FaultKind::LogWriteFailed, "failed log writes"),
    (FaultKind::LogSyncLost, "failed log syncs, data lost"),
    (FaultKind::LogSyncKept, "failed log syncs, data persisted"),
    (FaultKind::LogReadFailed, "failed log reads"),
    (FaultKind::LogDamaged, "corrupt log reads"),
    (FaultKind::StateWriteFailed, "failed state writes"),
    (FaultKind::StateFlushFailed, "failed state flushes"),
    (FaultKind::StateDamaged, "corrupt state reads"),
    (FaultKind::Stall, "disk stalls"),
    (FaultKind::LogLost, "crashes that lost log writes"),
    (FaultKind::StateLost, "crashes that lost state writes"),
    (FaultKind::LogTorn, "torn log writes"),
    (FaultKind::ClockFast, "fast clocks"),
    (FaultKind::ClockSlow, "slow clocks"),
    (FaultKind::TinyLimits, "tiny limits"),
    (FaultKind::Outsider, "members down during the recovery"),
    (FaultKind::DiskLost, "lost disks"),
    (FaultKind::DiskSetBack, "disks set back"),
    (FaultKind::ActorStalled, "stalled actors"),
];

impl FaultKind {
    /// Returns all kinds.
    pub fn all() -> impl Iterator<Item = Self> {
        NAMES.into_iter().map(|(kind, _)| kind)
    }

    /// Returns a short description of what is counted.
    pub fn name(self) -> &'static str {
        NAMES[self as usize].1
    }
}

/// Counters of one run, or of many.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Counts {
    /// Calls of clients.
    pub operations: u64,
    /// Calls that returned a result.
    pub operations_done: u64,
    /// Calls that failed without effect.
    pub operations_failed: u64,
    /// Calls with an unknown outcome.
    pub operations_unknown: u64,
    /// Messages sent.
    pub messages: u64,
    /// Times a member was opened.
    pub starts: u64,
    /// Times a member lost power, for whatever cause.
    pub crashes: u64,
    /// Times a member became leader.
    pub elections: u64,
    /// Flushes of a state.
    pub flushes: u64,
    /// Reads of old log entries for slow followers.
    pub fetches: u64,
    /// Snapshot streams begun.
    pub snapshots_sent: u64,
    /// Installed snapshots.
    pub snapshots_installed: u64,
    /// Installed snapshots with broken and resumed streams.
    pub snapshots_resumed: u64,
    /// States that were discarded to make room for a snapshot.
    pub states_discarded: u64,
    /// Blocks of snapshots that were delayed by a rate limit.
    pub snapshot_blocks_paced: u64,
    /// Callers that were notified that a snapshot replaced the result of their command.
    pub responses_lost: u64,
    /// Times the progress of a peer was found at or below its match index, and repaired.
    pub progress_repaired: u64,
    /// Messages that a core rejected.
    pub messages_refused: u64,
    /// Lease reads: reads that a leader served by its clock.
    pub reads_by_clock: u64,
    /// Appends of which a follower took no entries, because it had too many entries to apply.
    pub appends_postponed: u64,
    /// Times a leader stepped down because its disk did not complete a write.
    pub stalled_leaderships: u64,
    /// Reads of old log entries that a leader postponed because too many were in flight.
    pub fetches_postponed: u64,
    /// Read requests of followers that a leader dropped because too many waited.
    pub read_requests_dropped: u64,
    /// Logs that were too large to be read at once when a member was opened.
    pub logs_read_in_parts: u64,
    /// Blocks of snapshots that were full.
    pub snapshot_blocks_full: u64,
    /// Reads that took more than one step.
    pub reads_in_steps: u64,
    /// Hashes for which the history was read in more than one step.
    pub hashes_in_steps: u64,
    /// Writes that a member refused because its store had reached its quota or filled a disk.
    pub refused_for_space: u64,
    /// Whole states compared.
    pub states_compared: u64,
    /// Responses with events to the watchers of a plan.
    pub watch_batches: u64,
    /// Events in these responses.
    pub watch_events: u64,
    /// Watch responses that reached the limit of revisions.
    pub watch_batches_full: u64,
    /// Watch responses that reached the limit of bytes with fewer revisions.
    pub watch_batches_large: u64,
    /// Scans for a watch that reached the limit of records without a match, with more records to
    /// come.
    pub watch_looks_cut: u64,
    /// Progress responses: no events are left to send.
    pub watch_progress: u64,
    /// Times a watcher resumed at another member, or at the same one after a restart.
    pub watch_resumes: u64,
    /// Membership changes that were applied.
    pub member_changes_done: u64,
    /// Membership changes that were refused, or have an unknown outcome.
    pub member_changes_refused: u64,
    /// Times a joint configuration began.
    pub joint_memberships: u64,
    /// Times a joint configuration was left.
    pub joint_memberships_left: u64,
    /// Memberships in which the current leader has no vote.
    pub leaders_leaving: u64,
    /// Elections won during a joint configuration.
    pub elections_between: u64,
    /// Members that stopped because they were notified of their removal.
    pub removal_notices: u64,
    /// Proposals of leaders to replace a dead voter by a learner.
    pub dead_members_replaced: u64,
    /// Members that stopped because their cluster had recorded other data of them.
    pub lost_disks_refused: u64,
    /// Snapshots that brought a member past a change of the voters.
    pub snapshots_over_changes: u64,
    /// Times a member reached a peer by an address that it learned from others, not from its own
    /// state.
    pub contacts_used: u64,
    /// Times all members restarted at other addresses.
    pub moves_of_all: u64,
    /// Members that published a new address themselves.
    pub moves_published: u64,
    /// Responses to join requests.
    pub contact_responses: u64,
    /// Locks that actors held. Every key of an actor's lease counts, such as a leadership.
    pub locks_held: u64,
    /// Locks whose lease expired while their holder relied on them.
    pub locks_lost: u64,
    /// Longest time, in milliseconds, that a quorum took to elect a leader after its faults had
    /// ended.
    pub elect_ms_max: u64,
    /// Longest time, in milliseconds, that it then took to serve its clients and to catch up.
    pub serve_ms_max: u64,
    /// Longest time, in milliseconds, until all members agreed after all faults had ended.
    pub converge_ms_max: u64,
    faults: FaultCounts,
}

/// One count for each kind of fault.
#[derive(Clone, Copy, PartialEq, Eq)]
struct FaultCounts([u64; NAMES.len()]);

impl Default for FaultCounts {
    fn default() -> Self {
        Self([0; NAMES.len()])
    }
}

/// A counter other than a fault: its name, whether runs are added up or the largest value is kept,
/// and its field.
type CounterField = (&'static str, MergeRule, fn(&mut Counts) -> &mut u64);

#[derive(Clone, Copy)]
enum MergeRule {
    Sum,
    Max,
}

const FIELDS: [CounterField; 55] = [
    ("operations", MergeRule::Sum, |counts| &mut counts.operations),
    ("operations done", MergeRule::Sum, |counts| &mut counts.operations_done),
    ("operations failed", MergeRule::Sum, |counts| &mut counts.operations_failed),
    ("operations unknown", MergeRule::Sum, |counts| &mut counts.operations_unknown),
    ("messages", MergeRule::Sum, |counts| &mut counts.messages),
    ("starts", MergeRule::Sum, |counts| &mut counts.starts),
    ("crashes", MergeRule::Sum, |counts| &mut counts.crashes),
    ("elections", MergeRule::Sum, |counts| &mut counts.elections),
    ("flushes", MergeRule::Sum, |counts| &mut counts.flushes),
    ("fetches", MergeRule::Sum, |counts| &mut counts.fetches),
    ("snapshots sent", MergeRule::Sum, |counts| &mut counts.snapshots_sent),
    ("snapshots installed", MergeRule::Sum, |counts| &mut counts.snapshots_installed),
    ("resumed snapshots installed", MergeRule::Sum, |counts| &mut counts.snapshots_resumed),
    ("states discarded for room", MergeRule::Sum, |counts| &mut counts.states_discarded),
    ("paced snapshot blocks", MergeRule::Sum, |counts| &mut counts.snapshot_blocks_paced),
    ("answers lost in snapshots", MergeRule::Sum, |counts| &mut counts.responses_lost),
    ("progress repaired", MergeRule::Sum, |counts| &mut counts.progress_repaired),
    ("messages refused", MergeRule::Sum, |counts| &mut counts.messages_refused),
    ("lease reads", MergeRule::Sum, |counts| &mut counts.reads_by_clock),
    ("appends postponed", MergeRule::Sum, |counts| &mut counts.appends_postponed),
    ("stalled leaderships", MergeRule::Sum, |counts| &mut counts.stalled_leaderships),
    ("fetches postponed", MergeRule::Sum, |counts| &mut counts.fetches_postponed),
    ("read requests dropped", MergeRule::Sum, |counts| &mut counts.read_requests_dropped),
    ("logs read in parts", MergeRule::Sum, |counts| &mut counts.logs_read_in_parts),
    ("full snapshot blocks", MergeRule::Sum, |counts| &mut counts.snapshot_blocks_full),
    ("reads in steps", MergeRule::Sum, |counts| &mut counts.reads_in_steps),
    ("hashes in steps", MergeRule::Sum, |counts| &mut counts.hashes_in_steps),
    ("writes refused for lack of space", MergeRule::Sum, |counts| &mut counts.refused_for_space),
    ("states compared", MergeRule::Sum, |counts| &mut counts.states_compared),
    ("watch batches", MergeRule::Sum, |counts| &mut counts.watch_batches),
    ("watch events", MergeRule::Sum, |counts| &mut counts.watch_events),
    ("full watch batches", MergeRule::Sum, |counts| &mut counts.watch_batches_full),
    ("large watch batches", MergeRule::Sum, |counts| &mut counts.watch_batches_large),
    ("watch scans cut short", MergeRule::Sum, |counts| &mut counts.watch_looks_cut),
    ("watch progress", MergeRule::Sum, |counts| &mut counts.watch_progress),
    ("watch resumes", MergeRule::Sum, |counts| &mut counts.watch_resumes),
    ("member changes done", MergeRule::Sum, |counts| &mut counts.member_changes_done),
    ("member changes refused", MergeRule::Sum, |counts| &mut counts.member_changes_refused),
    ("joint memberships", MergeRule::Sum, |counts| &mut counts.joint_memberships),
    ("joint memberships left", MergeRule::Sum, |counts| &mut counts.joint_memberships_left),
    ("leaders without a vote", MergeRule::Sum, |counts| &mut counts.leaders_leaving),
    ("elections between memberships", MergeRule::Sum, |counts| &mut counts.elections_between),
    ("members notified of their removal", MergeRule::Sum, |counts| &mut counts.removal_notices),
    ("replacements of dead members", MergeRule::Sum, |counts| &mut counts.dead_members_replaced),
    ("lost disks refused", MergeRule::Sum, |counts| &mut counts.lost_disks_refused),
    ("snapshots past membership changes", MergeRule::Sum, |counts| {
        &mut counts.snapshots_over_changes
    }),
    ("addresses learned from peers", MergeRule::Sum, |counts| &mut counts.contacts_used),
    ("moves of all members", MergeRule::Sum, |counts| &mut counts.moves_of_all),
    ("moves published", MergeRule::Sum, |counts| &mut counts.moves_published),
    ("join requests served", MergeRule::Sum, |counts| &mut counts.contact_responses),
    ("locks held", MergeRule::Sum, |counts| &mut counts.locks_held),
    ("locks lost", MergeRule::Sum, |counts| &mut counts.locks_lost),
    ("ms to elect, at most", MergeRule::Max, |counts| &mut counts.elect_ms_max),
    ("ms to serve, at most", MergeRule::Max, |counts| &mut counts.serve_ms_max),
    ("ms to converge, at most", MergeRule::Max, |counts| &mut counts.converge_ms_max),
];

impl Counts {
    /// Returns how often a kind of fault happened.
    pub fn fault(&self, kind: FaultKind) -> u64 {
        self.faults.0[kind as usize]
    }

    /// Returns the sum of all faults.
    pub fn faults(&self) -> u64 {
        self.faults.0.iter().sum()
    }

    /// Adds the counters of another run.
    pub fn add(&mut self, other: &Self) {
        let mut other = *other;
        for (_, merge, field) in FIELDS {
            let sum = field(self);
            let value = *field(&mut other);
            *sum = match merge {
                MergeRule::Sum => *sum + value,
                MergeRule::Max => (*sum).max(value),
            };
        }
        for (sum, value) in self.faults.0.iter_mut().zip(other.faults.0) {
            *sum += value;
        }
    }

    /// Returns all counts with their names, faults last.
    pub fn fields(&self) -> Vec<(&'static str, u64)> {
        let mut copy = *self;
        let fields = FIELDS.map(|(name, _, field)| (name, *field(&mut copy)));
        let faults = FaultKind::all().map(|kind| (kind.name(), self.fault(kind)));
        fields.into_iter().chain(faults).collect()
    }

    pub(crate) fn note(&mut self, kind: FaultKind) {
        self.faults.0[kind as usize] += 1;
    }
}

impl fmt::Debug for Counts {
    /// Writes all counters that are not zero.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = self.fields();
        f.debug_map().entries(fields.into_iter().filter(|(_, count)| *count > 0)).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_in_the_order_of_the_fault_kinds() {
        for (position, kind) in FaultKind::all().enumerate() {
            assert_eq!(kind as usize, position, "{kind:?}");
        }
        let mut names: Vec<&str> = Counts::default().fields().iter().map(|field| field.0).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count, "two counts have one name");
    }

    #[test]
    fn adding_runs_sums_counts_and_keeps_the_longest_times() {
        let mut sum = Counts { starts: 2, elect_ms_max: 9, ..Counts::default() };
        sum.note(FaultKind::Ring);
        let mut other = Counts { starts: 3, elect_ms_max: 7, ..Counts::default() };
        other.note(FaultKind::Ring);
        other.note(FaultKind::Outsider);
        sum.add(&other);
        assert_eq!((sum.starts, sum.elect_ms_max, sum.faults()), (5, 9, 3));
        assert_eq!(sum.fault(FaultKind::Ring), 2);
        assert!(sum.fields().contains(&("members down during the recovery", 1)));
    }
}
