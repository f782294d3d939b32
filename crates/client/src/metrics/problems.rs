//! The table of all problems. Their gauges, their lines in the log, the alerts in
//! `examples/deploy/alerts.yaml` and the page `docs/problems.md` all come from it.

use std::time::Duration;

use super::MetricSet;
use super::metric::MetricKind;

/// How urgently a problem needs a person.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Severity {
    /// The cluster deals with it.
    Notice,
    /// The service works, but a part of its work or of its safety is missing.
    Warning,
    /// Requests fail, or data are at stake.
    Critical,
}

/// A row of the table. Not for applications.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct ProblemRow {
    /// Alerts match it, so it never changes.
    pub name: &'static str,
    pub severity: Severity,
    /// A shorter time is a part of normal work, and is not logged.
    pub after: Duration,
    /// What is wrong, and what follows for the service.
    pub meaning: &'static str,
    /// What a person does: a command or a setting.
    pub remedy: &'static str,
}

/// Defines a kind and its row: name, severity, seconds, meaning and remedy.
macro_rules! problems {
    ($($kind:ident: $name:literal, $severity:ident after $seconds:literal,
        $meaning:literal, $remedy:literal;)*) => {
        /// The key of a row. Not for applications.
        #[doc(hidden)]
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum ProblemKind { $($kind,)* }

        impl ProblemKind {
            /// All kinds, in the order of the table.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// Returns its row.
            pub fn row(self) -> &'static ProblemRow {
                const ROWS: &[ProblemRow] = &[$(ProblemRow {
                    name: $name,
                    severity: Severity::$severity,
                    after: Duration::from_secs($seconds),
                    meaning: $meaning,
                    remedy: $remedy,
                },)*];
                &ROWS[self as usize]
            }
        }
    };
}

problems! {
    // The cluster
    NoLeader: "no_leader", Critical after 10,
        "No leader is known, so writes and linearizable reads wait",
        "start the voters that are down, and check the network between them; `quorate status \
         ADDRESS` names them";
    VoterMissing: "voter_missing", Warning after 15,
        "A voter does not respond, and no other member has taken its vote. A further failure may \
         stop the service",
        "start it again or add a replica, and check its machine and the network; `quorate status \
         ADDRESS` names it";
    VoterReplaced: "voter_replaced", Notice after 0,
        "A voter does not respond, and a learner is about to replace it",
        "start it before that if it should stay";
    OldVersion: "old_version", Critical after 5,
        "The cluster has the version of a release before 0.1.4, so this release takes no writes",
        "if that member does not run, start it, or remove it if it is gone for good; otherwise go \
         back, and update all members to 0.1.4 first, without hold_cluster_version, or stop all \
         members and start all with this release";
    Stopped: "stopped", Critical after 10,
        "The member has stopped, and serves nothing",
        "remove the cause that its log names, and restart the process";
    Behind: "behind", Warning after 120,
        "The member has many log entries to apply, so its local reads are stale",
        "check its disk and its share of the processor";
    ClockDiffers: "clock_differs", Warning after 0,
        "The clock of a member is over 10 s off, which moves schedules and the times of the \
         history",
        "synchronize the clocks of the machines";
    MemberLostData: "member_lost_data", Warning after 0,
        "A member was opened without its data, and takes no part",
        "empty its folder, and let it rejoin";
    MemberCopied: "member_copied", Warning after 0,
        "A copy of the data folder of a member has tried to take part",
        "stop the copy, and run `quorate detach-copy` on its folder before it starts again";
    OtherCluster: "other_cluster", Warning after 90,
        "Another cluster uses an address of this one, and may take writes that are meant for it",
        "if both should be one, empty the folders of one, and let its members join the other";
    HistoryForked: "history_forked", Critical after 0,
        "Members have committed different entries, because a quorum has run on old copies",
        "keep the folders of both sides, and go on with one; `quorate compare` shows where each \
         ends";

    // A replica that is not ready
    NeedsOrder: "needs_order", Critical after 10,
        "The replicas serve nothing until a person accepts a loss of writes, or chooses between \
         two sets of data",
        "read the line `the replica is waiting` in its log, which names the loss and the command; \
         after a crash of all pods, `quorate archive continue URL` does, too";
    CannotReach: "cannot_reach", Warning after 30,
        "A replica finds no others, or they refuse it",
        "read the line `the replica is waiting` in its log; give all replicas the same secret or \
         authority, and check their DNS name and the network";
    CannotStart: "cannot_start", Warning after 30,
        "The folder or the settings of a replica keep it from serving",
        "read the line `the replica is waiting` in its log, and correct what that names";
    AwaitsArchive: "awaits_archive", Warning after 120,
        "A replica cannot start from its archive, or cannot use it",
        "read the line `the replica is waiting` in its log, and correct the URL, the credentials \
         or the key; `quorate archive verify URL` tries them";
    Joining: "joining", Warning after 300,
        "A replica has been fetching the data, or waiting for its turn in an update, for long",
        "check the other new replicas and the network; `quorate status ADDRESS` shows what the \
         leader waits for";

    // Room
    StoreFull: "store_full", Critical after 2,
        "The store is full, and refuses writes that add data",
        "delete keys with `quorate delete ADDRESS --prefix PREFIX`, or give it more memory, disk \
         or `space_quota`, whichever the log names";
    MemoryShort: "memory_short", Warning after 10,
        "The data have three quarters of the memory that they may take",
        "delete keys, give it more memory, or build with the feature rocksdb and set engine to \
         rocksdb, which converts each replica at its next start";
    SpaceShort: "space_short", Warning after 10,
        "The data have three quarters of their quota or of a disk",
        "delete keys, or raise space_quota or enlarge the disk, whichever the log names";
    DiskFull: "disk_full", Critical after 0,
        "The disk of a member is full, so it stores nothing more. Writes that add data are refused \
         unless a quorum has room",
        "free space to resume writes, or enlarge the disk";
    NoRoomForSnapshot: "no_room_for_snapshot", Warning after 0,
        "The data of the others do not fit on the disk of this member, so it cannot take a vote",
        "free space, or enlarge the disk";
    HistoryGrows: "history_grows", Warning after 0,
        "The history may fill the store",
        "compact it, or set compact_when_full or keep_history";
    HistoryShortened: "history_shortened", Warning after 0,
        "History was given up for room, so an undo reaches less far than the settings say",
        "give the store more room, or free a disk that is full, or keep less history; with \
         compact_when_full off, writes are refused instead";
    ChangesReleased: "changes_released", Warning after 0,
        "Deliveries held too much history, and may miss changes",
        "start their consumers, or remove them";
    DataAside: "data_aside", Warning after 0,
        "Data that a replica has put aside fill its disk",
        "move them elsewhere or delete them, after a look at those that writes_aside names";
    EngineNotChanged: "engine_not_changed", Warning after 0,
        "The replica could not convert its state, and goes on with its former engine",
        "remove the cause that the log names, and restart the replica";

    // Disks and copies of the data
    DiskStuck: "disk_stuck", Critical after 0,
        "A write to the disk of the member does not end, so the member acknowledges nothing",
        "check its volume, or replace its machine";
    Damaged: "damaged", Warning after 0,
        "The state of the member is damaged, and its reads may fail",
        "keep the other members running, which repair it, and check its disk";
    Repaired: "repaired", Warning after 0,
        "The member has repaired damage within ten minutes, so its disk may be failing",
        "check the disk, and replace it if this happens again";
    DataDiffer: "data_differ", Critical after 0,
        "The data of a member are damaged or differ from those of the others, so all writes are \
         refused",
        "replace that member by one with an empty folder, and then run `etcdctl alarm disarm`";
    NeedsBackup: "needs_backup", Critical after 0,
        "No running member has an intact state",
        "start a member that has one, or else run `quorate restore` with the newest backup";
    ArchiveBehind: "archive_behind", Warning after 0,
        "The archive lacks writes or is slow, so a stop or a crash of all pods may lose them",
        "keep the replicas running, and correct the bucket, its credentials or its key; the log \
         names the cause";
    ArchiveGrows: "archive_grows", Warning after 0,
        "The archive gets the writes, but its old objects are not deleted",
        "if the log names a missing key, add it below the present one; if that key is lost, delete \
         its backups, which `quorate archive verify` lists when it has the present key; otherwise \
         let the bucket delete old objects";
    BackupOverdue: "backup_overdue", Warning after 0,
        "The regular backups fail or are late, so a loss of the volumes would cost more writes",
        "give their folder room and the permission to write; the log names the cause";
    FolderFailed: "folder_failed", Warning after 10,
        "A replica cannot use its data folder, so it holds no data and has no vote",
        "repair or replace its volume, or remove the cause that the log names; it then goes on by \
         itself";
    WritesAside: "writes_aside", Warning after 0,
        "Data that a replica has put aside may have acknowledged writes that the cluster lacks",
        "`quorate detach-copy FOLDER --yes` and then `quorate dump FOLDER` show them; put back \
         what is needed, and move that folder away";

    // Access
    PlainText: "plain_text", Warning after 0,
        "Every process that reaches the port of the replicas can join them, and use all keys",
        "give all of them --peer-auto-tls with a secret as --initial-cluster-token, or \
         certificates; or choose plain text with --replicas-insecure";
    V2Open: "v2_open", Warning after 0,
        "Authentication is enabled, but clients without a user can use the keys of the v2 API",
        "close it with `curl -u root -X DELETE URL/v2/auth/guests`, or choose that it stays open \
         with PUT";

    // Jobs, schedules, shards, deliveries, caches and indexes
    JobsDead: "jobs_dead", Warning after 0,
        "Jobs have used all their attempts",
        "`quorate jobs list ADDRESS QUEUE` shows their errors; remove the cause, and run `quorate \
         jobs retry` or `quorate jobs cancel`";
    JobFailing: "job_failing", Warning after 0,
        "A job has failed, and is still not done ten minutes after it became due",
        "`quorate jobs list ADDRESS QUEUE` shows its error; remove the cause, or run `quorate \
         jobs cancel`";
    JobsWaiting: "jobs_waiting", Warning after 0,
        "A job has waited ten minutes for a handler",
        "run more handlers, or cancel the job that holds its group up; `quorate jobs list ADDRESS \
         QUEUE` shows it";
    JobsPostponed: "jobs_postponed", Warning after 0,
        "Jobs are postponed again and again, mostly because they cannot be decoded",
        "deploy a version that can handle them, or run `quorate jobs cancel`; `quorate jobs list \
         ADDRESS QUEUE` shows their errors";
    HandlerHangs: "handler_hangs", Warning after 0,
        "The handler of a job has run for an hour, or a task holds the next tick of its schedule \
         up",
        "restart its process or run `quorate jobs cancel`, and give it a timeout";
    ScheduleFailing: "schedule_failing", Warning after 0,
        "The last attempts of a schedule have failed",
        "remove the cause, which the log names";
    ScheduleAhead: "schedule_ahead", Warning after 0,
        "The last tick of a schedule is in the future, and none runs until then",
        "run `quorate delete ADDRESS NAME/last` to start afresh";
    TicksSkipped: "ticks_skipped", Warning after 0,
        "A tick was too late for the setting of its schedule, and has not run",
        "do its work by hand if that is needed, and allow later ticks if this happens again";
    ShardFailing: "shard_failing", Warning after 0,
        "The handler of a singleton or a shard keeps failing, or its task has ended",
        "remove the cause, which the log names; if you spawn the tasks of shards yourself, use \
         `runner`, which starts them again";
    DeliveryBehind: "delivery_behind", Warning after 0,
        "A change has blocked its delivery for a minute, or the delivery is far behind",
        "remove the cause of the failures that the log names, or make the handler faster; `quorate \
         deliveries skip ADDRESS NAME KEY REVISION` moves that change aside";
    ChangesFailed: "changes_failed", Warning after 0,
        "Changes were moved aside, and their delivery has gone on without them",
        "`quorate list ADDRESS NAME/failed/ --internal` shows them; handle them, and remove them \
         with `quorate delete`";
    RunnerEnded: "runner_ended", Critical after 0,
        "A runner, a cache or a task has ended with an error, so this process does no such work",
        "remove the cause that the log names, and restart the process";
    WorkRefused: "work_refused", Warning after 0,
        "The store refuses the claims of a runner, or the entries of an index",
        "give its user the permission, or its prefix more room; the log names the refusal";
    IndexDuplicates: "index_duplicates", Warning after 0,
        "Two values have the same term in a unique index",
        "change or delete one of them with `quorate put` or `quorate delete`; `quorate status \
         ADDRESS` names it";
    IndexDiffers: "index_differs", Warning after 0,
        "An index was built with another function, so its queries and unique checks fail",
        "deploy the index under a new name; or call `reindex` of its collection once all processes \
         have the new function";
    BadValues: "bad_values", Warning after 0,
        "Values cannot be decoded, so reads of them fail, indexes lack them, and caches have older \
         ones",
        "correct or delete them with `quorate put` or `quorate delete`; `quorate status ADDRESS` \
         names one";
}

impl Severity {
    /// Returns the word for it in metrics and alerts.
    pub fn name(self) -> &'static str {
        match self {
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

impl ProblemKind {
    /// Returns the kind with this name; `None` for one of a later release.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.row().name == name)
    }

    /// Returns whether it is about a runner or an index. Its text then names keys.
    pub fn is_of_work(self) -> bool {
        self >= Self::JobsDead
    }

    /// Returns whether a process with this problem refuses writes, or lets them wait.
    pub fn stops_writes(self) -> bool {
        let is_not_ready = (Self::NeedsOrder..=Self::Joining).contains(&self);
        let is_full = matches!(self, Self::StoreFull | Self::DiskFull);
        is_not_ready || is_full || matches!(self, Self::NoLeader | Self::Stopped | Self::DataDiffer)
    }
}

impl MetricSet {
    /// Adds a gauge for each row, which is 1 for the `present` ones. Not for applications.
    #[doc(hidden)]
    pub fn add_problems(&mut self, present: &[ProblemKind]) {
        let help = "1 while the process has this problem";
        let metric = self.add_metric(MetricKind::Gauge, "quorate_problem", help);
        for kind in ProblemKind::ALL {
            let ProblemRow { name, severity, .. } = kind.row();
            let labels = [("problem", *name), ("severity", severity.name())];
            metric.add_sample(&labels, present.contains(kind));
        }
    }
}
