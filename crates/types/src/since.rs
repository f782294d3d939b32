//! The rules of each cluster version. A constant is the first version that follows its rule.
//!
//! A member applies an entry by the rules of the version that the cluster had at that entry, also
//! when it replays the log of an old release. So no rule is ever deleted. The commands that a
//! version adds are in the table of `quorate-kv-api`, which has the version in each row.
//!
//! | cluster version | 2 | 5 | 6 | 7 | 8 | 9 |
//! |---|---|---|---|---|---|---|
//! | release | 0.1.0 | 0.1.1 | 0.1.2 | 0.1.3 | 0.1.4 | 0.2.0 |

// Version 1.

/// The state records the members, and commands can change them.
pub const MEMBERSHIP: u32 = 1;

// Version 2.

/// There is the v2 store.
pub const V2_STORE: u32 = 2;
/// The record of a removed member names its data folder and its incarnation.
pub const REMOVED_FOLDERS: u32 = 2;

// Version 3.

/// There are users and roles, and the state machine checks the caller of each command.
pub const USERS: u32 = 3;

// Version 4.

/// All members can read a value that is stored only once, as release 0.1.1 wrote first values.
pub const SINGLE_COPY_VALUES: u32 = 4;

// Version 5.

/// There are restores, time marks, limits by prefix and holds. The state machine validates these
/// commands and all later ones again.
pub const HISTORY_COMMANDS: u32 = 5;
/// The state records the user of each revision.
pub const REVISION_USERS: u32 = 5;

// Version 6.

/// A restore respects leases, the keys of recipes and the quota.
pub const GUARDED_RESTORES: u32 = 6;
/// A delivery keeps its state in its hold, and a full store may compact past a hold.
pub const DELIVERY_HOLDS: u32 = 6;
/// The usage of a prefix includes the old versions of its keys.
pub const OLD_VERSION_USAGE: u32 = 6;
/// A majority decides a comparison of hashes, and the members that differ repair themselves.
pub const HASH_MAJORITY: u32 = 6;
/// The state remembers only a limited number of removed members.
pub const REMOVED_LIMIT: u32 = 6;
/// The state keeps the result of a tagged write, so that a remote client can repeat it.
pub const RECEIPTS: u32 = 6;
/// A member understands the leader's early response to a renewal.
pub const EARLY_RESPONSES: u32 = 6;

// Version 7.

/// Kept results are protobuf instead of positional, and belong to their users.
pub const OWNED_RESULTS: u32 = 7;
/// The state machine tracks indexes, and marks the values that lack their entries.
pub const INDEX_MARKS: u32 = 7;
/// Jobs have labels and kept errors. Claims are renewed without a revision, and get a grace.
pub const JOB_CLAIMS: u32 = 7;
/// The checkpoint of a lease may have milliseconds.
pub const CHECKPOINT_MILLISECONDS: u32 = 7;
/// The state keeps eras, by which histories are compared.
pub const ERAS: u32 = 7;

// Version 8.

/// A key that keeps its value but gets another expiry counts as changed: for a put that skips
/// equal values, and for differences, restores and undos.
pub const COMPARED_EXPIRIES: u32 = 8;
/// New timers are stored in the order of their revisions.
pub const APPENDED_TIMERS: u32 = 8;
/// A restricted caller has only a share of the tracked indexes, the marks of a put count for the
/// limits of prefixes, and an index notes entries that have lost their expiry.
pub const INDEX_GUARDS: u32 = 8;
/// Jobs have steps, claimants, marks of states, seats in groups and series of ids. A restore
/// brings back whole jobs.
pub const JOB_STEPS: u32 = 8;
/// The state machine stamps the items of a queue, and finds the first one.
pub const QUEUE_TAKES: u32 = 8;
/// A full store judges a command by what it frees, too, and has a reserve.
pub const RESERVE: u32 = 8;
/// The keys that a range reads and drops take no room in the response.
pub const DROPPED_KEYS: u32 = 8;
/// A waiter whose keys exceed the queue of turns has them merged into ranges.
pub const MERGED_TURNS: u32 = 8;
/// The log goes to the archive in segments. Generations have a lease and the phase *forked*, and
/// revisions may have gaps.
pub const SEGMENTS: u32 = 8;

// Version 9.

/// A put can ask to be refused if its key has a lease or a time to live, and members report the
/// time to live of a key.
pub const GUARDED_EXPIRIES: u32 = 9;
/// A key that keeps its value but gets a time to live of another length counts as changed: for
/// differences, restores and undos. Exports have the times to live of old versions.
pub const COMPARED_TTLS: u32 = 9;
/// The expiry clock records times of day, and a tick can add the time in which no member ran.
pub const DOWNTIME: u32 = 9;
/// The deletion of a user deletes the results of its idempotency keys, so that a new user of that
/// name cannot read them.
pub const DELETED_RESULTS: u32 = 9;
/// After a loss, the first leader lets the revision jump by its time of day.
pub const TIMED_JUMPS: u32 = 9;
/// A lease records its owner. Other restricted callers reach it only through its keys.
pub const LEASE_OWNERS: u32 = 9;
/// Enabling authentication closes the v2 API to guests, and only a root manages its users then.
pub const CLOSED_V2: u32 = 9;
/// Replicas without credentials mark their connections, so a member can refuse all others.
pub const MARKED_REPLICAS: u32 = 9;
