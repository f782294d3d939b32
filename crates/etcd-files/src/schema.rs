//! The buckets of etcd's database, and the records in them.

use bytes::Bytes;
use prost::Message;
use quorate_kv_api::{AlarmMember, Event, EventType, KeyValue, StoredAuth, StoredChange};

use crate::FileError;

/// The small parts of a database.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Summary {
    /// The oldest readable revision, if the store was ever compacted.
    pub compact_revision: Option<i64>,
    /// The raised alarms.
    pub alarms: Vec<AlarmMember>,
    /// The users and roles.
    pub auth: StoredAuth,
    /// The state of Quorate that the database was exported from, if it was. etcd preserves it.
    pub origin: Option<Origin>,
}

/// The state of Quorate that a database was exported from.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Origin {
    /// The id of the cluster.
    #[prost(fixed64, tag = "1")]
    pub cluster_id: u64,
    /// The term of the last applied log entry.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The index of that entry.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// The time of the export in seconds since 1970.
    #[prost(uint64, tag = "4")]
    pub made_at: u64,
    /// The state format of the rows that only Quorate reads.
    #[prost(uint32, tag = "5")]
    pub format: u32,
}

pub(crate) const KEYS: &str = "key";
pub(crate) const META: &str = "meta";
pub(crate) const LEASES: &str = "lease";
pub(crate) const ALARMS: &str = "alarm";
pub(crate) const AUTH: &str = "auth";
pub(crate) const USERS: &str = "authUsers";
pub(crate) const ROLES: &str = "authRoles";
pub(crate) const MEMBERS: &str = "members";
pub(crate) const REMOVED_MEMBERS: &str = "members_removed";
pub(crate) const CLUSTER: &str = "cluster";
/// Rows that only Quorate reads, by a number.
pub(crate) const OWN_ROWS: &str = "quorate";
/// The [`Origin`], under [`ORIGIN`].
pub(crate) const OWN_META: &str = "quorate_meta";

pub(crate) const CONF_STATE: &[u8] = b"confState";
pub(crate) const APPLIED_INDEX: &[u8] = b"consistent_index";
pub(crate) const FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";
pub(crate) const SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
pub(crate) const STORAGE_VERSION: &[u8] = b"storageVersion";
pub(crate) const APPLIED_TERM: &[u8] = b"term";
pub(crate) const AUTH_ENABLED: &[u8] = b"authEnabled";
pub(crate) const AUTH_REVISION: &[u8] = b"authRevision";
pub(crate) const ORIGIN: &[u8] = b"origin";

/// Encodes a revision: both numbers big-endian, with an underscore between them.
pub(crate) fn encode_revision(main: i64, sub: i64) -> Vec<u8> {
    [&main.to_be_bytes()[..], b"_", &sub.to_be_bytes()].concat()
}

/// Decodes a revision, and returns what follows it.
pub(crate) fn decode_revision(bytes: &[u8]) -> Option<(i64, i64, &[u8])> {
    let (main, rest) = bytes.split_first_chunk()?;
    let (sub, rest) = rest.strip_prefix(b"_")?.split_first_chunk()?;
    let [main, sub] = [*main, *sub].map(i64::from_be_bytes);
    (main >= 0 && sub >= 0).then_some((main, sub, rest))
}

/// Returns the key and value of a change in the bucket [`KEYS`].
pub(crate) fn encode_change(change: &StoredChange) -> (Vec<u8>, Vec<u8>) {
    let kv = &change.event.kv;
    let mut key = encode_revision(kv.mod_revision, change.sub);
    if change.is_bump() {
        return (key, Vec::new());
    }
    if !change.event.is_delete() {
        return (key, kv.encode_to_vec());
    }
    key.extend(TOMBSTONE);
    (key, KeyValue { key: kv.key.clone(), ..KeyValue::default() }.encode_to_vec())
}

pub(crate) fn decode_change(key: &[u8], value: Bytes) -> Result<StoredChange, FileError> {
    let malformed = |detail| FileError::record(KEYS, key, detail);
    let (main, sub, mark) = decode_revision(key).ok_or_else(|| malformed("not a revision"))?;
    if value.is_empty() && sub == 0 && mark.is_empty() {
        return Ok(StoredChange::bump(main));
    }
    let mut kv: KeyValue = decode(KEYS, key, value)?;
    let kind = match mark {
        TOMBSTONE => {
            kv = KeyValue { key: kv.key, mod_revision: main, ..KeyValue::default() };
            EventType::Delete
        }
        [] if kv.mod_revision == main => EventType::Put,
        _ => return Err(malformed("the change belongs to another revision")),
    };
    Ok(StoredChange { sub, event: Event { r#type: kind.into(), kv, prev_kv: None } })
}

pub(crate) fn decode<M: Message + Default>(
    bucket: &'static str,
    key: &[u8],
    record: Bytes,
) -> Result<M, FileError> {
    M::decode(record).map_err(|error| FileError::record(bucket, key, error))
}

/// Follows the revision of a deletion.
const TOMBSTONE: &[u8] = b"t";
