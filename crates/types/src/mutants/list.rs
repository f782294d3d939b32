//! The names of all seeded bugs.

mod declare;
mod of_jobs;
mod of_orders;
mod of_reads;
mod of_shipping;
mod of_values;

use self::declare::mutants;
use self::of_jobs::with_bugs_of_jobs;
use self::of_orders::with_bugs_of_orders;
use self::of_reads::with_bugs_of_reads;
use self::of_shipping::with_bugs_of_shipping;
use self::of_values::with_bugs_of_values;

with_bugs_of_shipping! {
    /// The applied position is written before the data that it covers.
    M01,
    /// The applied position is written after the data that it covers.
    M02,
    /// A single member counts entries as durable as soon as they are handed to its disk.
    M03,
    /// Cached key headers are kept when a snapshot is installed.
    M04,
    /// A watch reports that it is complete although there are events left.
    M05,
    /// After a snapshot is installed, watches restart at the compact revision.
    M06,
    /// A watch that continues in memory repeats the last event that it read from the tables.
    M07,
    /// A watch with a compacted start revision continues after it instead of failing.
    M08,
    /// Garbage collection removes the newest record, and the revision falls back to an older one.
    M09,
    /// Garbage collection removes deletions at the compact revision itself.
    M10,
    /// A second snapshot that arrives deletes the first one, which still waits to be installed.
    M11,
    /// A transaction is not validated first, so that an invalid range fails it half-way.
    M12,
    /// A watch on a future revision continues at the next revision instead.
    M14,
    /// The installation of a snapshot moves watches on future revisions to the present.
    M15,
    /// A view of the state contains writes that were made after it was opened.
    M16,
    /// All read rounds have the same context.
    M17a,
    /// Followers forward reads with the crate's own message, which the network may duplicate.
    M17b,
    /// A member may be opened with a commit index below its applied index.
    M18,
    /// Reads are passed to the crate before it can confirm them, and it drops them.
    M19a,
    /// A follower sends its read index request once and never retries.
    M19b,
    /// A follower relies on the order of the responses to its reads.
    M20,
    /// A command is sent again with a new id.
    M21,
    /// The response to a command without a waiting caller causes a panic.
    M22,
    /// The leader serves reads without asking its followers.
    M23,
    /// The leader confirms reads with the crate's own lease.
    M24,
    /// A new leader serves reads before it has committed an entry.
    M25,
    /// Followers apply entries without their content.
    M26,
    /// A log that ends before the state is not reset.
    M27a,
    /// The log is reset before the snapshot is installed.
    M27b,
    /// The members may be changed again before the previous change is applied.
    M28,
    /// A leader uses a new membership before the change is committed.
    M29,
    /// Overwritten entries beyond the new ones stay in the log.
    M30,
    /// The log is never synced.
    M31,
    /// Everything after a damaged entry is cut off, and the member continues.
    M32,
    /// A failed sync is ignored.
    M33,
    /// A log with an uncommitted end is rejected as damaged.
    M34,
    /// A watch starts to wait without a check for events that happened meanwhile.
    M36,
    /// A member that returns without its data keeps its vote.
    M37,
    /// The limit of a range is applied before filters and order.
    M38a,
    /// A range counts only the keys that it returns.
    M38b,
    /// The lower revision bound of a filter is excluded.
    M38c,
    /// A range in descending order is returned in ascending order.
    M38d,
    /// A range ends one key too early.
    M38e,
    /// A range at an older revision misses the keys changed at that revision.
    M38f,
    /// Keys that are requested without their values are returned with them.
    M38g,
    /// Votes are not persisted.
    M39,
    /// Terms are not persisted before an entry has them.
    M40,
    /// The report of one finished append counts for all later ones.
    M41a,
    /// Acknowledgements from earlier terms are counted.
    M41b,
    /// A heartbeat response counts as an acknowledgement of all entries.
    M41c,
    /// Reads are served without confirmation while leadership is being transferred.
    M41d,
    /// After the first flush there is never another.
    M42a,
    /// After a failed snapshot its receiver never gets another.
    M42b,
    /// Entries of earlier terms are committed by counting copies (Raft thesis, figure 3.7).
    M50,
    /// The floor of a session is one command too high.
    M51,
    /// Snapshots lack the sessions.
    M52,
    /// Snapshots contain their sender as the only member.
    M53,
    /// The hash over the history omits deletions.
    M54,
    /// Commands that were sent never time out.
    M55,
    /// A command with an unknown outcome is reported as failed.
    M56,
    /// A follower's read does not wait until its index is applied.
    M57,
    /// The log is purged up to the applied position instead of the flushed one.
    M58,
    /// A flush reports success without doing anything.
    M59,
    /// All incarnations of a member have the same number.
    M60,
    /// Candidates get votes regardless of their logs.
    M61,
    /// The sessions from before an installed snapshot are kept.
    M64,
    /// Readers are not notified of an installed snapshot.
    M65,
    /// A put changes the create revision of an existing key.
    M66,
    /// A deletion skips the last key of its range.
    M67,
    /// A compare with a missing key succeeds.
    M68,
    /// Messages that must wait for a sync are sent at once.
    M69,
    /// Reads wait for one entry too few.
    M71,
    /// Reads in flight are not repeated when leadership changes.
    M72,
    /// A duplicate of a command is applied, too.
    M73,
    /// The response to a command of an earlier incarnation goes to a caller of the current one.
    M74,
    /// Entries are dropped from memory before they are applied.
    M75,
    /// The terms of overwritten entries are kept.
    M76,
    /// Elections continue while a snapshot replaces the log.
    M77,
    /// Deleted keys are cached as present.
    M79,
    /// An append without data counts as durable before those in front of it.
    M80,
    /// Every response to a follower's read request counts for the newest request.
    M81,
    /// A leader counts its entries as durable before they are.
    M82,
    /// An old version is not marked as superseded when its key is put again.
    M83,
    /// A lease expires although it was renewed meanwhile.
    M84,
    /// The last key of a lease is not deleted with it.
    M85,
    /// The leases from before an installed snapshot stay in memory.
    M86,
    /// A new term does not extend the remaining time of leases.
    M87,
    /// A waiter gets a lock although its own lease has ended meanwhile.
    M35,
    /// A waiter for a lock waits only for the one directly before it.
    M88,
    /// An item of a queue is taken although another consumer has taken it.
    M89,
    /// A process that was suspended is told that its lease is alive.
    M90,
    /// The leader lease lasts three election timeouts.
    M91,
    /// A member that knows no leader votes right after it has acknowledged one.
    M92,
    /// A leader serves lease reads while leadership is being transferred.
    M93,
    /// A leader that cannot write does not step down.
    M94,
    /// A command that a follower sends again is logged again.
    M95,
    /// The log is purged although the receiver of a snapshot needs it.
    M96,
    /// Members that do not lead end expired leases, too.
    M97,
    /// A periodic compaction removes revisions within the retention time.
    M98,
    /// A compaction that must keep some revisions keeps none.
    M99,
    /// An observer of an election gets only the last of several proclaimed values.
    M100,
    /// A response goes to the latest caller with an equal command.
    M101,
    /// The remaining time of a lease is reported as if it had just been renewed.
    M102,
    /// A failed renewal of a lease counts as successful.
    M103,
    /// A semaphore has one permit too many.
    M104,
    /// A write lock waits for other writers only.
    M105,
    /// Each page of a large range begins with the last key of the previous one.
    M106,
    /// A lock attempt reports its timeout before its key is deleted.
    M107,
    /// A holder learns late that a clone has closed the session.
    M108,
    /// A release that fails while no member can be reached is not retried.
    M109,
    /// A barrier round begins with a participant that has just left.
    M110,
    /// A participant that leaves when a barrier round begins is counted without knowing it.
    M111,
    /// A restarted member ignores the leader lease that it acknowledged before.
    M112,
    /// A transaction reads local state that has not reached the requested revision.
    M113,
    /// Each page of a large range is read at its own revision.
    M114,
    /// A transaction that reads first does not detect keys added to a range that it has read.
    M115,
    /// With an exhausted quota even commands that free space are rejected.
    M116,
    /// A taken item is not put back if its member is overloaded at that moment.
    M117,
    /// A registration that is abandoned during its creation is deleted before it exists.
    M118,
    /// Parts of snapshots are identified by their senders only, not by the snapshot.
    M119,
    /// The log is purged while a paused snapshot needs it.
    M120,
    /// The part of a snapshot that is never completed is kept forever.
    M121,
    /// A command that was applied by a snapshot gets no response.
    M122,
    /// All callers that wait while a snapshot is installed are told that their response is lost.
    M123,
    /// A read round that one quorum has confirmed counts after a membership change.
    M126,
    /// A restarted member does not know that a membership change was committed.
    M127,
    /// A member that has just died counts as alive when votes change.
    M128,
    /// A rejected peer counts as alive.
    M129,
    /// A member publishes its attributes in its first incarnation only.
    M130,
    /// A replaced member is not removed.
    M131,
    /// The id of a removed member is forgotten.
    M132,
    /// The members are changed although they have changed since the caller read them.
    M133,
    /// A member that was away is not told of new members.
    M134,
    /// A member that was removed while it was away is not notified.
    M135,
    /// A leader that is removed does not transfer its leadership.
    M136,
    /// A v2 node keeps its old expiration after it gets a new one.
    M137,
    /// The removal of a v2 directory leaves the expirations of its nodes.
    M138,
    /// The removal of a v2 directory also removes siblings that begin with its name.
    M139,
    /// Listings in the v2 API show the content of hidden directories.
    M140,
    /// A recursive v2 wait is not woken by changes below its directory.
    M141,
    /// A v2 wait is not woken when a parent directory is removed.
    M142,
    /// After a snapshot the expirations of v2 nodes are not tracked.
    M143,
    /// A v2 wait for events that were cleared does not fail.
    M144,
    /// A v2 wait is woken by a refresh.
    M145,
    /// A member that lost its data is accepted again while it is being removed.
    M146,
    /// The commit index is persisted only if it is reported together with new entries.
    M147,
    /// A membership change in progress is applied again after a snapshot that contains it.
    M148,
    /// A member in its first incarnation stops after a single notice, though its vote is needed.
    M149,
    /// Membership changes are reported as complete before a quorum knows them.
    M150,
    /// A member that lost its data reuses its command ids.
    M161,
    /// Writes are acknowledged before the data folders of a new cluster are registered.
    M162,
    /// A member continues with its data although a majority has lost theirs.
    M163,
    /// A transaction without requests is served from the member's own state.
    M191,
    /// A leader proposes all waiting commands at once, however slow the disk is.
    M192,
    /// The urgent commands of a member's own callers wait behind others.
    M193,
    /// Operations of nested transactions need no permission.
    M200,
    /// A put returns the previous value without the permission to read.
    M201,
    /// A put may attach its key to any lease.
    M202,
    /// A watch from a key on needs only the permission for that key.
    M203,
    /// Members, alarms and leases can be read without a user.
    M204,
    /// Every user can list the keys of a lease.
    M205,
    /// A member keeps its old permissions when it installs a snapshot.
    M206,
    /// A permission from a key on covers nothing.
    M207,
    /// Authentication is disabled after a restart.
    M208,
    /// Any change of users or roles invalidates all tokens.
    M209,
    /// A token stays valid after a new password.
    M210,
    /// A waiting watch outlives its permission.
    M211,
    /// The requests that watches and locks make on their own are refused.
    M212,
    /// Every caller can compact.
    M213,
    /// A flush leaves out the newest layer of the write buffer.
    M214,
    /// The write buffer keeps its rows when a snapshot is installed.
    M215,
    /// The value of a key's first version is not moved to the history when it is superseded.
    M216,
    /// A leader does not send its contact list to silent peers.
    M151,
    /// A leader serves lease reads again after a leadership transfer that failed.
    M152,
    /// The leader lease is counted from when the heartbeats were acknowledged.
    M153,
    /// New members get their votes only in the order in which they joined.
    M154,
    /// A consumer of an empty queue misses items that are added before it starts to wait.
    M155,
    /// The time of a lease is counted from when its renewal was answered.
    M156,
    /// Read locks wait for each other.
    M157,
    /// A queue returns the item that was requested first instead of the one that was added first.
    M158,
    /// The watermark of the log names a record before that record is durable.
    M159,
    /// The watermark of the log does not move when the log is closed.
    M160,
    /// A new file of the log is used before the folder that names it is synced.
    M164,
    /// What a loss of power tore at the end of the log stays there.
    M165,
    /// Records that were written count as synced.
    M166,
    /// A record of the log says that the one before it was synced, whether it was or not.
    M169,
    /// A difference leaves out keys that have only changed their lease.
    M217,
    /// A refused command counts for the usage of its prefix.
    M218,
    /// A compaction drops the revision before the position of a consumer.
    M219,
    /// A delivery resumes after the revision in which it has stopped.
    M220,
    /// A confirmation of a member's state never gets old.
    M221,
    /// A restore changes keys that have or had a lease.
    M250,
    /// A restore changes the bookkeeping of recipes.
    M251,
    /// What a restore writes does not count against the quota.
    M252,
    /// A delivery holds the history although no change waits for it.
    M253,
    /// Holds refuse compactions in a full store.
    M254,
    /// No consumer can start in a full store.
    M255,
    /// A restore attaches keys to a lease without the permission.
    M256,
    /// A change moves the position of a delivery past the changes that wait.
    M257,
    /// A hold is not bounded by bytes.
    M258,
    /// The old versions of a limited prefix may fill the quota.
    M259,
    /// A recipe adopts a key that was created together with another one.
    M260,
    /// A holder does not notice that its key is gone.
    M261,
    /// A user reads the roles of other users.
    M300,
    /// A user reads the permissions of roles that it does not have.
    M301,
    /// Every user may raise and clear alarms.
    M302,
    /// A deletion returns values that its caller may not read.
    M303,
    /// A change of users that was derived from outdated ones is applied.
    M304,
    /// Users of the v3 API may use the v2 store.
    M305,
    /// A watch goes on after its permission was replaced by a weaker one.
    M306,
    /// A leader writes no checkpoints of leases.
    M307,
    /// The compaction by number of revisions runs only once.
    M308,
    /// The compaction by time never runs.
    M309,
    /// A leader begins no comparison of hashes.
    M310,
    /// A member does not report its hash.
    M311,
    /// A member that starts again does not record its incarnation.
    M312,
    /// A store keeps the parts of a run that a crash has interrupted.
    M313,
    /// A log updates its watermark when it is closed, but not when an incarnation begins.
    M314,
    /// A state on RocksDB records its data folder only with its next flush.
    M315,
    /// The net change of a key starts from its last change, and not from its first.
    M355,
    /// A count at an older revision lacks the keys that were deleted since.
    M356,
    /// A follower drops the response to a read request once it has repeated the request.
    M320,
    /// A leader with a slow disk transfers leadership to a member that does no better.
    M321,
    /// The election timeout runs while votes are being written.
    M322,
    /// Renewals wait for a long command.
    M340,
    /// A renewal is answered early although a revocation precedes it.
    M341,
    /// A leader proposes the expiry of a lease whose renewal waits to be applied.
    M342,
    /// Every change of leadership restarts the time of all leases.
    M344,
    /// A member with a damaged log purges entries that are applied, but not flushed.
    M375,
    /// A member accepts small writes for which the disks have no room.
    M365,
    /// A full store is not compacted, although it is set to.
    M366,
    /// A member with a damaged state asks for no snapshot.
    M391,
    /// A member with a damaged state takes no snapshot of entries that its log has.
    M392,
    /// A member that is behind keeps its state, although a snapshot needs the room.
    M393,
    /// A remote client repeats a write without its tag.
    M400,
    /// A remote client takes a write on a failed connection for not applied.
    M401,
    /// A remote client gives up a write whose member does not know the outcome.
    M402,
    /// A remote client does not tell a member which revision it has seen.
    M403,
    /// Empty replicas create a cluster although another replica knows one.
    M410,
    /// A voter stops before another replica has taken over, although the quorum depends on it.
    M411,
    /// A stand-by gets no vote although the voters are not spread over the zones.
    M412,
    /// A voter is replaced although only its link to the leader is cut.
    M413,
    /// Rejected data are put aside although no quorum works without them.
    M414,
    /// A leader waits for ever for a promotion whose member has failed.
    M415,
    /// A leader changes the voters although no quorum of the new ones is alive.
    M416,
    /// A removed replica discards its side of a fork.
    M417,
    /// Old copies elect a leader although they have heard of further entries of their last term.
    M418,
    /// A voter with a slow disk loses its vote although all other disks are as slow.
    M419,
    /// A member takes the messages of the other side of a fork.
    M420,
    /// A member appends to the entries of another leader of the same term.
    M421,
    /// An empty replica joins the cluster of another service.
    M422,
    /// A timer counts from the tick before its put.
    M430,
    /// A refused command leaves its changes of timers.
    M431,
    /// A transaction does not yield to those that have conflicted before it.
    M432,
    /// A request with a known idempotency key is executed again.
    M433,
    /// A worker takes a step of a job that another one has claimed since.
    M434,
    /// A leader counts the expiry clock twice as fast as the time passes.
    M435,
    /// A transaction that its group has skipped counts as committed.
    M436,
    /// A replica runs a tick that another one has completed meanwhile.
    M437,
    /// A replica takes a shard without checking that it is still free.
    M438,
    /// An undo overwrites the keys in conflict that it should skip.
    M439,
    /// A leader takes the read request of any one follower for the confirmation of a quorum.
    M440,
    /// A transaction is applied although one that it has built on was not.
    M450,
    /// A user shares the results of idempotency keys with the application.
    M451,
    /// A caller joins a group whose view is older than its call.
    M452,
    /// A closure reads keys that the log computes for an earlier transaction of its group.
    M453,
    /// All transactions of a group report its last revision.
    M454,
    /// Writes enter the new route of a replica while others are in flight on the former one.
    M455,
    /// A closing member does not record the time that has passed for keys.
    M456,
    /// A cache takes the confirmation of a revision that it has not reached.
    M460,
    /// A follower of keys skips the revision after its read.
    M461,
    /// A new replica without a volume is ready before it has taken a vote.
    M470,
    /// A quorum of the votes moves to replicas that have not proven themselves.
    M471,
    /// The voters do not become fewer when no successor comes.
    M472,
    /// Replicas start by themselves from a backup that is not final.
    M473,
    /// A cluster opens a generation without its claim.
    M474,
    /// Revisions repeat after writes were given up.
    M475,
    /// The last replicas stop before their final backup.
    M476,
    /// All pods of an untried version are ready at once.
    M477,
    /// The next job of a group goes before those of other groups.
    M480,
    /// A renewal of a claim that fails is not repeated in time.
    M482,
    /// A runner that is dropped keeps its claims.
    M483,
    /// A value that is put without its index gets no mark.
    M484,
    /// A find in a transaction does not conflict with a put that lacks its index.
    M485,
    /// A put erases the fields that its type lacks.
    M486,
    /// The filter of a write buffer is used before it has all stored keys.
    M487,
    /// The remembered first keys of a queue miss a new job.
    M488,
    /// A key that was deleted is also missing at the revisions before.
    M489,
    /// A read of the states of indexes misses their last change.
    M490,
    /// A job that waits for its next attempt lets the next job of its ordered group start.
    M491,
    /// A value that is deleted keeps its mark in an index.
    M492,
}
