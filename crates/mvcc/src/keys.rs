//! Multi-version storage of keys: records, ranges, transactions, hashes and garbage collection.

pub(crate) mod absences;
pub(crate) mod bump;
pub(crate) mod counts;
pub(crate) mod fronts;
pub(crate) mod garbage_index;
pub(crate) mod hash;
pub(crate) mod index_states;
pub(crate) mod indexes;
pub(crate) mod metadata_cache;
pub(crate) mod net_changes;
pub(crate) mod old_range;
pub(crate) mod range;
pub(crate) mod read_only_txn;
pub(crate) mod record;
pub(crate) mod response;
pub(crate) mod rows;
pub(crate) mod single_copy;
pub(crate) mod source;
pub(crate) mod turns;
pub(crate) mod txn;
pub(crate) mod versions;

use std::collections::BTreeMap;

use bytes::Bytes;

/// The writes that follow from those of a command, by the rules of jobs or of indexes: the new
/// value of each key, or `None` for its deletion.
pub(crate) type FollowUp = BTreeMap<Bytes, Option<Bytes>>;
