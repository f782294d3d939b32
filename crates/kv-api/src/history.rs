//! The history of keys: changes, differences between revisions, restores and time marks.

use std::time::{Duration, SystemTime};

use bytes::Bytes;

use crate::undo::UndoOptions;
use crate::validate::{check_key, check_name};
use crate::{CommandRequest, KeySpan, KeyValue, KeyVisitor, KvError, Limits};

/// One change of one key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Change {
    /// The key.
    pub key: Bytes,
    /// The revision of the change. All changes of one request have the same one.
    pub revision: i64,
    /// When the leader noted the revision, by its clock. That is up to about a second after the
    /// change, or later if the cluster had no leader in between. It is `None` until then, and for
    /// imported changes.
    pub time: Option<SystemTime>,
    /// The user that made the change; `None` for the application itself, for anonymous clients and
    /// for the expiry of a lease.
    pub user: Option<String>,
    /// The key before the change; `None` if it did not exist.
    pub before: Option<KeyValue>,
    /// The key after the change; `None` if it was deleted.
    pub after: Option<KeyValue>,
}

/// A key whose value or lease differs between two revisions, or that has a time to live at only one
/// of them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Difference {
    /// The key.
    pub key: Bytes,
    /// The key at the first revision; `None` if it did not exist.
    pub before: Option<KeyValue>,
    /// The key at the second revision; `None` if it did not exist.
    pub after: Option<KeyValue>,
    /// Whether the lease of `after` has ended by now. A restore leaves such a key as it is.
    pub has_lease_ended: bool,
    /// Whether a recipe keeps its own state in the key. A restore leaves such a key as it is.
    pub is_bookkeeping: bool,
}

/// What happens to a key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ChangeKind {
    /// The key did not exist before.
    Created,
    /// The key exists before and after.
    Updated,
    /// The key does not exist afterwards.
    Deleted,
}

impl Change {
    /// Returns whether the key was created, updated or deleted.
    pub fn kind(&self) -> ChangeKind {
        match &self.after {
            None => ChangeKind::Deleted,
            Some(after) if after.version == 1 => ChangeKind::Created,
            Some(_) => ChangeKind::Updated,
        }
    }
}

impl Difference {
    /// Returns what turns `before` into `after`.
    pub fn kind(&self) -> ChangeKind {
        match (&self.before, &self.after) {
            (_, None) => ChangeKind::Deleted,
            (None, _) => ChangeKind::Created,
            _ => ChangeKind::Updated,
        }
    }

    /// Returns whether a restore leaves the key as it is, unless it includes leased keys: the key
    /// has a lease at one of the two revisions, or is bookkeeping.
    pub fn is_skipped(&self) -> bool {
        self.is_bookkeeping || self.before.iter().chain(&self.after).any(|kv| kv.lease != 0)
    }
}

/// Gives the keys of a range the values and leases that they had at an earlier revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RestoreRequest {
    /// The first key; must not be empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The end of the range, as in [`RangeRequest`](crate::RangeRequest).
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The revision to go back to.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// If set, the request is refused unless each key still has its version of this revision.
    #[prost(int64, optional, tag = "4")]
    pub unchanged_since: Option<i64>,
}

impl RestoreRequest {
    /// Returns the keys to restore.
    pub fn span(&self) -> KeySpan {
        KeySpan::new(&self.key, &self.range_end)
    }
}

impl CommandRequest for RestoreRequest {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        check_key(&self.key)
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        visit(&mut self.key, Some(&mut self.range_end));
    }
}

/// A restore with the options of cluster version 6.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GuardedRestoreRequest {
    /// The keys and the revision.
    #[prost(message, required, tag = "1")]
    pub restore: RestoreRequest,
    /// Whether keys with a lease are restored, too.
    #[prost(bool, tag = "2")]
    pub includes_leased: bool,
    /// The bytes that are left of the quota of the proposing member; `None` without a quota.
    #[prost(uint64, optional, tag = "3")]
    pub room: Option<u64>,
    /// The bytes of all restores that this member had applied then. Later ones use up the room.
    #[prost(uint64, tag = "4")]
    pub restored_size: u64,
    /// If set, only these revisions are undone, and `restore` only selects the keys.
    #[prost(message, optional, boxed, tag = "5")]
    pub undo: Option<Box<UndoOptions>>,
}

impl CommandRequest for GuardedRestoreRequest {
    fn check(&self, limits: &Limits) -> Result<(), KvError> {
        self.restore.check(limits)?;
        self.undo.as_deref().map_or(Ok(()), UndoOptions::check)
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        self.restore.visit_keys(visit);
        for key in self.undo.iter_mut().flat_map(|undo| &mut undo.overwritten) {
            visit(key, None);
        }
    }
}

/// The result of a restore or an undo.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Restored {
    /// The revision of all its changes; the current one if there were none.
    pub revision: i64,
    /// The number of keys that were put.
    pub put: i64,
    /// The number of keys that were deleted.
    pub deleted: i64,
    /// The number of keys that were left as they are: leased ones, bookkeeping, and conflicts.
    pub skipped: i64,
}

/// The leader's note that the store had reached a revision at some time.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TimeMark {
    /// The revision.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The time, in microseconds since 1970 in UTC.
    #[prost(uint64, tag = "2")]
    pub time_us: u64,
    /// The time also stands for the revisions after this one.
    #[prost(int64, tag = "3")]
    pub after: i64,
    /// The approximate bytes of changes. A command has those since the previous mark, a stored
    /// mark those of all marks up to it.
    #[prost(uint64, tag = "4")]
    pub size: u64,
}

impl TimeMark {
    /// Returns the time of the mark.
    pub fn time(&self) -> SystemTime {
        let since = Duration::from_micros(self.time_us);
        SystemTime::UNIX_EPOCH.checked_add(since).unwrap_or(SystemTime::UNIX_EPOCH)
    }

    /// Converts a time to the unit of [`Self::time_us`]. Times before 1970 become 0.
    pub fn micros(time: SystemTime) -> u64 {
        let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
    }
}

impl CommandRequest for TimeMark {}

/// Keeps compactions behind the position that a key stores, as long as that key exists.
///
/// The value of the key starts with the first revision that its consumer still needs, in decimal
/// digits. If the key does not exist, it is created with the revision of its own creation.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HoldRequest {
    /// The key with the position.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The largest number of revisions to hold. Compactions may pass a position that is older.
    #[prost(uint64, tag = "2")]
    pub revisions_max: u64,
}

impl CommandRequest for HoldRequest {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        if self.revisions_max > Limits::HELD_REVISIONS_MAX {
            return Err(KvError::HoldTooLong { limit: Limits::HELD_REVISIONS_MAX });
        }
        check_key(&self.key).and(check_name(&self.key))
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        visit(&mut self.key, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_holds_are_refused() {
        let check = |key: Vec<u8>, revisions_max| {
            HoldRequest { key: key.into(), revisions_max }.check(&Limits::default())
        };
        assert_eq!(check(Vec::new(), 1), Err(KvError::EmptyKey));
        assert_eq!(check(vec![1; 1025], 1), Err(KvError::KeyTooLarge { size: 1025, limit: 1024 }));
        let too_long = KvError::HoldTooLong { limit: Limits::HELD_REVISIONS_MAX };
        assert_eq!(check(vec![1], u64::MAX), Err(too_long));
    }
}
