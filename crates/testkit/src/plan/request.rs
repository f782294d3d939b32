//! The requests of clients as plain data: every request of the key-value API with all its options.
//!
//! Values that depend on the run, such as a revision that a client has observed, are symbolic here
//! and become numbers when the call is made.

use serde::{Deserialize, Serialize};

use super::{V2Change, V2Get, V2Next};

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Request {
    /// Sets a key.
    Put(Put),
    /// Deletes keys.
    Delete(Delete),
    /// Reads keys.
    Range(Range),
    /// Evaluates compares, then executes one of two branches; a transaction that only reads does
    /// not use the log.
    Txn(Txn),
    /// Returns the hash over the history up to a revision; 0 for the current one.
    Hash(Revision),
    /// Compacts old revisions.
    Compact(Compact),
    /// Waits until the garbage collection after compactions up to a revision has finished.
    #[serde(rename = "swept")]
    Collected(Revision),
    /// Grants a lease.
    LeaseGrant(LeaseGrant),
    /// Revokes a lease.
    LeaseRevoke(Lease),
    /// Renews a lease.
    LeaseKeepAlive(Lease),
    /// Returns the remaining time of a lease.
    LeaseTimeToLive(LeaseTimeToLive),
    /// Lists the leases.
    Leases,
    /// Raises, clears or lists alarms through the log.
    Alarm(Alarm),
    /// Lists the alarms.
    Alarms,
    /// Changes the v2 store.
    #[serde(rename = "tree_change")]
    V2Change(V2Change),
    /// Reads a node of the v2 store.
    #[serde(rename = "tree_get")]
    V2Get(V2Get),
    /// Waits for the next event of the v2 store.
    #[serde(rename = "tree_next")]
    V2Next(V2Next),
}

/// A range of keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Span {
    /// The first key; an empty one is invalid.
    pub key: String,
    /// Empty: only `key`. `"\0"`: all keys from `key` on. Otherwise the first key after the range.
    #[serde(default, skip_serializing_if = "is_default")]
    pub end: String,
}

/// Sets a key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Put {
    /// The key.
    pub key: String,
    /// The value.
    #[serde(default, skip_serializing_if = "is_default")]
    pub value: Value,
    /// The lease; 0 for none. A missing lease is an error.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lease: i64,
    /// Whether the response contains the previous value.
    #[serde(default, skip_serializing_if = "is_default")]
    pub prev_kv: bool,
    /// Whether the key keeps its value.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignore_value: bool,
    /// Whether the key keeps its lease.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignore_lease: bool,
}

/// The value of a put.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Value {
    /// A value that is unique to the call: its number, with padding.
    Unique {
        /// Size of the padding in bytes.
        padding: usize,
    },
    /// This text.
    Text(String),
}

/// Deletes keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Delete {
    /// The keys.
    pub span: Span,
    /// Whether the response contains the previous values.
    #[serde(default, skip_serializing_if = "is_default")]
    pub prev_kv: bool,
}

/// Reads keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Range {
    /// The keys.
    pub span: Span,
    /// Largest number of keys; 0 or less for all.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limit: i64,
    /// Revision to read at; 0 or less for the current one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub revision: Revision,
    /// The number of a [`quorate_kv_api::SortOrder`]; others are invalid.
    #[serde(default, skip_serializing_if = "is_default")]
    pub order: i32,
    /// The number of a [`quorate_kv_api::SortTarget`]; others are invalid.
    #[serde(default, skip_serializing_if = "is_default")]
    pub target: i32,
    /// Whether the called member may respond from its own, possibly stale, state.
    #[serde(default, skip_serializing_if = "is_default")]
    pub local: bool,
    /// Revision that the called member must have reached before it responds from its own state;
    /// none if not given.
    #[serde(default, skip_serializing_if = "is_default")]
    pub at_least: Option<Revision>,
    /// Whether keys beyond the limit are not even counted, as in a part of a stream.
    #[serde(default, skip_serializing_if = "is_default")]
    pub part: bool,
    /// Whether lease reads are permitted, unless `local`; only in runs with similar clock rates.
    #[serde(default, skip_serializing_if = "is_default")]
    pub by_clock: bool,
    /// Whether values are omitted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keys_only: bool,
    /// Whether everything except the count is omitted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub count_only: bool,
    /// Omits keys with a lower mod revision; 0 for none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub min_mod_revision: Revision,
    /// Omits keys with a higher mod revision; 0 for none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_mod_revision: Revision,
    /// Omits keys with a lower create revision; 0 for none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub min_create_revision: Revision,
    /// Omits keys with a higher create revision; 0 for none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_create_revision: Revision,
}

/// Compacts old revisions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Compact {
    /// The oldest revision that can be read afterwards.
    pub revision: Revision,
    /// Whether the caller requests physical removal, too; members ignore this.
    #[serde(default, skip_serializing_if = "is_default")]
    pub physical: bool,
}

/// Grants a lease.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct LeaseGrant {
    /// Its id; 0 lets the store choose one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub id: i64,
    /// Its time to live in seconds; less than one counts as one.
    pub ttl: i64,
}

/// Refers to a lease.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Lease {
    /// Its id.
    pub id: i64,
}

/// Requests the remaining time of a lease.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct LeaseTimeToLive {
    /// Its id.
    pub id: i64,
    /// Whether the response contains its keys.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keys: bool,
}

/// Raises, clears or lists alarms.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Alarm {
    /// The number of a [`quorate_kv_api::AlarmAction`]; others are invalid.
    #[serde(default, skip_serializing_if = "is_default")]
    pub action: i32,
    /// The member with the alarm.
    #[serde(default, skip_serializing_if = "is_default")]
    pub member: u64,
    /// The number of a [`quorate_kv_api::AlarmType`]; others are invalid.
    #[serde(default, skip_serializing_if = "is_default")]
    pub alarm: i32,
}

/// Evaluates compares, then executes one of two branches.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Txn {
    /// Conditions for the first branch.
    #[serde(default, skip_serializing_if = "is_default")]
    pub compare: Vec<Compare>,
    /// The branch if all compares hold.
    #[serde(default, skip_serializing_if = "is_default")]
    pub success: Vec<Op>,
    /// The branch if a compare fails.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failure: Vec<Op>,
}

/// An operation of a transaction.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Op {
    /// Sets a key.
    Put(Put),
    /// Deletes keys.
    Delete(Delete),
    /// Reads keys.
    Range(Range),
    /// A nested transaction.
    Txn(Txn),
    /// An empty operation, which is invalid.
    Empty,
}

/// A condition of a transaction.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Compare {
    /// The keys that must satisfy it.
    pub span: Span,
    /// The number of a [`quorate_kv_api::CompareTarget`]; others compare as equal.
    pub target: i32,
    /// The number of a [`quorate_kv_api::CompareResult`]; others always hold.
    pub result: i32,
    /// The value to compare with; if its type does not match the target, it counts as 0 or empty.
    pub given: Given,
}

/// The value that a key is compared with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Given {
    /// No value, which counts as 0 or empty.
    Nothing,
    /// A version.
    Version(i64),
    /// A create revision.
    CreateRevision(Revision),
    /// A mod revision.
    ModRevision(Revision),
    /// The mod revision of the first key, as last observed by a client of the same member;
    /// otherwise 0.
    SeenModRevision,
    /// A value.
    Value(String),
    /// A lease.
    Lease(i64),
}

/// A revision of the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Revision {
    /// This number.
    At(i64),
    /// Relative to the last revision that a client of the same member has observed, never below 1.
    /// Negative numbers refer to older revisions.
    Seen(i64),
}

impl Span {
    /// Creates a range of one key.
    pub fn key(key: impl Into<String>) -> Self {
        Self { key: key.into(), end: String::new() }
    }

    /// Creates the range from `key` up to but excluding `end`.
    pub fn between(key: impl Into<String>, end: impl Into<String>) -> Self {
        Self { key: key.into(), end: end.into() }
    }

    /// Creates the range of all keys from one on.
    pub fn from(key: impl Into<String>) -> Self {
        Self::between(key, "\0")
    }
}

impl Put {
    /// Creates a put with a unique value.
    pub fn unique(key: impl Into<String>, padding: usize) -> Self {
        Self { key: key.into(), value: Value::Unique { padding }, ..Self::default() }
    }
}

impl Range {
    /// Creates a read of the current keys.
    pub fn of(span: Span) -> Self {
        Self { span, ..Self::default() }
    }
}

impl Default for Value {
    fn default() -> Self {
        Self::Text(String::new())
    }
}

impl Default for Revision {
    fn default() -> Self {
        Self::At(0)
    }
}

/// Returns whether a plan file can omit a value.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
