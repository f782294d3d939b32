# Alerts for a service with Quorate, for `rule_files` of Prometheus or the `spec` of a PrometheusRule.
# The alert of a problem has the labels `problem` and `severity`, and those of its pod.
groups:
  - name: quorate
    rules:
      - alert: QuorateNotScraped
        expr: absent(quorate_problem)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No process reports its problems, so no other alert can fire."
          description: "Start the pods, and let Prometheus scrape all of them, also those that are not ready. Delete this rule if the service scales to zero."
      - alert: QuorateNothingReady
        expr: max by (job, namespace) (quorate_ready) == 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "No process is ready, so the service takes no requests."
          description: "Follow the other alerts of these pods, or read the line `the replica is waiting` in their logs."
      - alert: QuorateNoLeader
        expr: quorate_problem{problem="no_leader"} == 1
        for: 1m
        annotations:
          summary: "No leader is known, so writes and linearizable reads wait."
          description: "Start the voters that are down, and check the network between them; `quorate status ADDRESS` names them."
      - alert: QuorateVoterMissing
        expr: quorate_problem{problem="voter_missing"} == 1
        for: 1m
        annotations:
          summary: "A voter does not respond, and no other member has taken its vote. A further failure may stop the service."
          description: "Start it again or add a replica, and check its machine and the network; `quorate status ADDRESS` names it."
      - alert: QuorateOldVersion
        expr: quorate_problem{problem="old_version"} == 1
        for: 1m
        annotations:
          summary: "The cluster has the version of a release before 0.1.4, so this release takes no writes."
          description: "If that member does not run, start it, or remove it if it is gone for good; otherwise go back, and update all members to 0.1.4 first, without hold_cluster_version, or stop all members and start all with this release."
      - alert: QuorateStopped
        expr: quorate_problem{problem="stopped"} == 1
        for: 1m
        annotations:
          summary: "The member has stopped, and serves nothing."
          description: "Remove the cause that its log names, and restart the process."
      - alert: QuorateBehind
        expr: quorate_problem{problem="behind"} == 1
        for: 2m
        annotations:
          summary: "The member has many log entries to apply, so its local reads are stale."
          description: "Check its disk and its share of the processor."
      - alert: QuorateClockDiffers
        expr: quorate_problem{problem="clock_differs"} == 1
        for: 1m
        annotations:
          summary: "The clock of a member is over 10 s off, which moves schedules and the times of the history."
          description: "Synchronize the clocks of the machines."
      - alert: QuorateMemberLostData
        expr: quorate_problem{problem="member_lost_data"} == 1
        for: 1m
        annotations:
          summary: "A member was opened without its data, and takes no part."
          description: "Empty its folder, and let it rejoin."
      - alert: QuorateMemberCopied
        expr: quorate_problem{problem="member_copied"} == 1
        for: 1m
        annotations:
          summary: "A copy of the data folder of a member has tried to take part."
          description: "Stop the copy, and run `quorate detach-copy` on its folder before it starts again."
      - alert: QuorateOtherCluster
        expr: quorate_problem{problem="other_cluster"} == 1
        for: 2m
        annotations:
          summary: "Another cluster uses an address of this one, and may take writes that are meant for it."
          description: "If both should be one, empty the folders of one, and let its members join the other."
      - alert: QuorateHistoryForked
        expr: quorate_problem{problem="history_forked"} == 1
        for: 1m
        annotations:
          summary: "Members have committed different entries, because a quorum has run on old copies."
          description: "Keep the folders of both sides, and go on with one; `quorate compare` shows where each ends."
      - alert: QuorateNeedsOrder
        expr: quorate_problem{problem="needs_order"} == 1
        for: 1m
        annotations:
          summary: "The replicas serve nothing until a person accepts a loss of writes, or chooses between two sets of data."
          description: "Read the line `the replica is waiting` in its log, which names the loss and the command; after a crash of all pods, `quorate archive continue URL` does, too."
      - alert: QuorateCannotReach
        expr: quorate_problem{problem="cannot_reach"} == 1
        for: 1m
        annotations:
          summary: "A replica finds no others, or they refuse it."
          description: "Read the line `the replica is waiting` in its log; give all replicas the same secret or authority, and check their DNS name and the network."
      - alert: QuorateCannotStart
        expr: quorate_problem{problem="cannot_start"} == 1
        for: 1m
        annotations:
          summary: "The folder or the settings of a replica keep it from serving."
          description: "Read the line `the replica is waiting` in its log, and correct what that names."
      - alert: QuorateAwaitsArchive
        expr: quorate_problem{problem="awaits_archive"} == 1
        for: 2m
        annotations:
          summary: "A replica cannot start from its archive, or cannot use it."
          description: "Read the line `the replica is waiting` in its log, and correct the URL, the credentials or the key; `quorate archive verify URL` tries them."
      - alert: QuorateJoining
        expr: quorate_problem{problem="joining"} == 1
        for: 5m
        annotations:
          summary: "A replica has been fetching the data, or waiting for its turn in an update, for long."
          description: "Check the other new replicas and the network; `quorate status ADDRESS` shows what the leader waits for."
      - alert: QuorateStoreFull
        expr: quorate_problem{problem="store_full"} == 1
        for: 1m
        annotations:
          summary: "The store is full, and refuses writes that add data."
          description: "Delete keys with `quorate delete ADDRESS --prefix PREFIX`, or give it more memory, disk or `space_quota`, whichever the log names."
      - alert: QuorateMemoryShort
        expr: quorate_problem{problem="memory_short"} == 1
        for: 1m
        annotations:
          summary: "The data have three quarters of the memory that they may take."
          description: "Delete keys, give it more memory, or build with the feature rocksdb and set engine to rocksdb, which converts each replica at its next start."
      - alert: QuorateSpaceShort
        expr: quorate_problem{problem="space_short"} == 1
        for: 1m
        annotations:
          summary: "The data have three quarters of their quota or of a disk."
          description: "Delete keys, or raise space_quota or enlarge the disk, whichever the log names."
      - alert: QuorateDiskFull
        expr: quorate_problem{problem="disk_full"} == 1
        for: 1m
        annotations:
          summary: "The disk of a member is full, so it stores nothing more. Writes that add data are refused unless a quorum has room."
          description: "Free space to resume writes, or enlarge the disk."
      - alert: QuorateNoRoomForSnapshot
        expr: quorate_problem{problem="no_room_for_snapshot"} == 1
        for: 1m
        annotations:
          summary: "The data of the others do not fit on the disk of this member, so it cannot take a vote."
          description: "Free space, or enlarge the disk."
      - alert: QuorateHistoryGrows
        expr: quorate_problem{problem="history_grows"} == 1
        for: 1m
        annotations:
          summary: "The history may fill the store."
          description: "Compact it, or set compact_when_full or keep_history."
      - alert: QuorateHistoryShortened
        expr: quorate_problem{problem="history_shortened"} == 1
        for: 1m
        annotations:
          summary: "History was given up for room, so an undo reaches less far than the settings say."
          description: "Give the store more room, or free a disk that is full, or keep less history; with compact_when_full off, writes are refused instead."
      - alert: QuorateChangesReleased
        expr: quorate_problem{problem="changes_released"} == 1
        for: 1m
        annotations:
          summary: "Deliveries held too much history, and may miss changes."
          description: "Start their consumers, or remove them."
      - alert: QuorateDataAside
        expr: quorate_problem{problem="data_aside"} == 1
        for: 1m
        annotations:
          summary: "Data that a replica has put aside fill its disk."
          description: "Move them elsewhere or delete them, after a look at those that writes_aside names."
      - alert: QuorateEngineNotChanged
        expr: quorate_problem{problem="engine_not_changed"} == 1
        for: 1m
        annotations:
          summary: "The replica could not convert its state, and goes on with its former engine."
          description: "Remove the cause that the log names, and restart the replica."
      - alert: QuorateDiskStuck
        expr: quorate_problem{problem="disk_stuck"} == 1
        for: 1m
        annotations:
          summary: "A write to the disk of the member does not end, so the member acknowledges nothing."
          description: "Check its volume, or replace its machine."
      - alert: QuorateDamaged
        expr: quorate_problem{problem="damaged"} == 1
        for: 1m
        annotations:
          summary: "The state of the member is damaged, and its reads may fail."
          description: "Keep the other members running, which repair it, and check its disk."
      - alert: QuorateRepaired
        expr: quorate_problem{problem="repaired"} == 1
        for: 1m
        annotations:
          summary: "The member has repaired damage within ten minutes, so its disk may be failing."
          description: "Check the disk, and replace it if this happens again."
      - alert: QuorateDataDiffer
        expr: quorate_problem{problem="data_differ"} == 1
        for: 1m
        annotations:
          summary: "The data of a member are damaged or differ from those of the others, so all writes are refused."
          description: "Replace that member by one with an empty folder, and then run `etcdctl alarm disarm`."
      - alert: QuorateNeedsBackup
        expr: quorate_problem{problem="needs_backup"} == 1
        for: 1m
        annotations:
          summary: "No running member has an intact state."
          description: "Start a member that has one, or else run `quorate restore` with the newest backup."
      - alert: QuorateArchiveBehind
        expr: quorate_problem{problem="archive_behind"} == 1
        for: 1m
        annotations:
          summary: "The archive lacks writes or is slow, so a stop or a crash of all pods may lose them."
          description: "Keep the replicas running, and correct the bucket, its credentials or its key; the log names the cause."
      - alert: QuorateArchiveGrows
        expr: quorate_problem{problem="archive_grows"} == 1
        for: 1m
        annotations:
          summary: "The archive gets the writes, but its old objects are not deleted."
          description: "If the log names a missing key, add it below the present one; if that key is lost, delete its backups, which `quorate archive verify` lists when it has the present key; otherwise let the bucket delete old objects."
      - alert: QuorateBackupOverdue
        expr: quorate_problem{problem="backup_overdue"} == 1
        for: 1m
        annotations:
          summary: "The regular backups fail or are late, so a loss of the volumes would cost more writes."
          description: "Give their folder room and the permission to write; the log names the cause."
      - alert: QuorateFolderFailed
        expr: quorate_problem{problem="folder_failed"} == 1
        for: 1m
        annotations:
          summary: "A replica cannot use its data folder, so it holds no data and has no vote."
          description: "Repair or replace its volume, or remove the cause that the log names; it then goes on by itself."
      - alert: QuorateWritesAside
        expr: quorate_problem{problem="writes_aside"} == 1
        for: 1m
        annotations:
          summary: "Data that a replica has put aside may have acknowledged writes that the cluster lacks."
          description: "`quorate detach-copy FOLDER --yes` and then `quorate dump FOLDER` show them; put back what is needed, and move that folder away."
      - alert: QuoratePlainText
        expr: quorate_problem{problem="plain_text"} == 1
        for: 1m
        annotations:
          summary: "Every process that reaches the port of the replicas can join them, and use all keys."
          description: "Give all of them --peer-auto-tls with a secret as --initial-cluster-token, or certificates; or choose plain text with --replicas-insecure."
      - alert: QuorateV2Open
        expr: quorate_problem{problem="v2_open"} == 1
        for: 1m
        annotations:
          summary: "Authentication is enabled, but clients without a user can use the keys of the v2 API."
          description: "Close it with `curl -u root -X DELETE URL/v2/auth/guests`, or choose that it stays open with PUT."
      - alert: QuorateJobsDead
        expr: quorate_problem{problem="jobs_dead"} == 1
        for: 1m
        annotations:
          summary: "Jobs have used all their attempts."
          description: "`quorate jobs list ADDRESS QUEUE` shows their errors; remove the cause, and run `quorate jobs retry` or `quorate jobs cancel`."
      - alert: QuorateJobFailing
        expr: quorate_problem{problem="job_failing"} == 1
        for: 1m
        annotations:
          summary: "A job has failed, and is still not done ten minutes after it became due."
          description: "`quorate jobs list ADDRESS QUEUE` shows its error; remove the cause, or run `quorate jobs cancel`."
      - alert: QuorateJobsWaiting
        expr: quorate_problem{problem="jobs_waiting"} == 1
        for: 1m
        annotations:
          summary: "A job has waited ten minutes for a handler."
          description: "Run more handlers, or cancel the job that holds its group up; `quorate jobs list ADDRESS QUEUE` shows it."
      - alert: QuorateJobsPostponed
        expr: quorate_problem{problem="jobs_postponed"} == 1
        for: 1m
        annotations:
          summary: "Jobs are postponed again and again, mostly because they cannot be decoded."
          description: "Deploy a version that can handle them, or run `quorate jobs cancel`; `quorate jobs list ADDRESS QUEUE` shows their errors."
      - alert: QuorateHandlerHangs
        expr: quorate_problem{problem="handler_hangs"} == 1
        for: 1m
        annotations:
          summary: "The handler of a job has run for an hour, or a task holds the next tick of its schedule up."
          description: "Restart its process or run `quorate jobs cancel`, and give it a timeout."
      - alert: QuorateScheduleFailing
        expr: quorate_problem{problem="schedule_failing"} == 1
        for: 1m
        annotations:
          summary: "The last attempts of a schedule have failed."
          description: "Remove the cause, which the log names."
      - alert: QuorateScheduleAhead
        expr: quorate_problem{problem="schedule_ahead"} == 1
        for: 1m
        annotations:
          summary: "The last tick of a schedule is in the future, and none runs until then."
          description: "Run `quorate delete ADDRESS NAME/last` to start afresh."
      - alert: QuorateTicksSkipped
        expr: quorate_problem{problem="ticks_skipped"} == 1
        for: 1m
        annotations:
          summary: "A tick was too late for the setting of its schedule, and has not run."
          description: "Do its work by hand if that is needed, and allow later ticks if this happens again."
      - alert: QuorateShardFailing
        expr: quorate_problem{problem="shard_failing"} == 1
        for: 1m
        annotations:
          summary: "The handler of a singleton or a shard keeps failing, or its task has ended."
          description: "Remove the cause, which the log names; if you spawn the tasks of shards yourself, use `runner`, which starts them again."
      - alert: QuorateDeliveryBehind
        expr: quorate_problem{problem="delivery_behind"} == 1
        for: 1m
        annotations:
          summary: "A change has blocked its delivery for a minute, or the delivery is far behind."
          description: "Remove the cause of the failures that the log names, or make the handler faster; `quorate deliveries skip ADDRESS NAME KEY REVISION` moves that change aside."
      - alert: QuorateChangesFailed
        expr: quorate_problem{problem="changes_failed"} == 1
        for: 1m
        annotations:
          summary: "Changes were moved aside, and their delivery has gone on without them."
          description: "`quorate list ADDRESS NAME/failed/ --internal` shows them; handle them, and remove them with `quorate delete`."
      - alert: QuorateRunnerEnded
        expr: quorate_problem{problem="runner_ended"} == 1
        for: 1m
        annotations:
          summary: "A runner, a cache or a task has ended with an error, so this process does no such work."
          description: "Remove the cause that the log names, and restart the process."
      - alert: QuorateWorkRefused
        expr: quorate_problem{problem="work_refused"} == 1
        for: 1m
        annotations:
          summary: "The store refuses the claims of a runner, or the entries of an index."
          description: "Give its user the permission, or its prefix more room; the log names the refusal."
      - alert: QuorateIndexDuplicates
        expr: quorate_problem{problem="index_duplicates"} == 1
        for: 1m
        annotations:
          summary: "Two values have the same term in a unique index."
          description: "Change or delete one of them with `quorate put` or `quorate delete`; `quorate status ADDRESS` names it."
      - alert: QuorateIndexDiffers
        expr: quorate_problem{problem="index_differs"} == 1
        for: 1m
        annotations:
          summary: "An index was built with another function, so its queries and unique checks fail."
          description: "Deploy the index under a new name; or call `reindex` of its collection once all processes have the new function."
      - alert: QuorateBadValues
        expr: quorate_problem{problem="bad_values"} == 1
        for: 1m
        annotations:
          summary: "Values cannot be decoded, so reads of them fail, indexes lack them, and caches have older ones."
          description: "Correct or delete them with `quorate put` or `quorate delete`; `quorate status ADDRESS` names one."
