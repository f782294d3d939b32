//! What a delivery stores in the cluster.

use std::time::SystemTime;

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::{Event, KeyValue};

use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;

/// How far a [`Delivery`](super::Delivery) is behind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Lag {
    /// The number of changes that wait, counted up to [`Self::CHANGES_MAX`].
    pub changes: u64,
    /// The [time](crate::history::Change::time) of the oldest of them, if it is known.
    pub oldest: Option<SystemTime>,
    /// The number of revisions since the position, of all keys. They are held from compaction.
    /// It includes those that a cluster has skipped when it continued after a loss.
    pub revisions: i64,
}

impl Lag {
    /// The number of changes after which the counting ends.
    pub const CHANGES_MAX: u64 = 10_000;
}

/// A change that was moved aside, because its handler kept failing.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct FailedChange {
    /// The event.
    pub event: Event,
    /// The last error of the handler, up to 256 bytes.
    pub error: String,
    /// Whether the event was too large to be stored. It then has no values, and at most the first
    /// 256 bytes of its key.
    pub is_truncated: bool,
    pub(super) record_key: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct FailedRecord {
    #[prost(message, required, tag = "1")]
    event: Event,
    #[prost(string, tag = "2")]
    error: String,
    #[prost(bool, tag = "3")]
    is_truncated: bool,
    /// The length of the delivery's prefix in the key. The writer may be in another namespace.
    #[prost(uint64, optional, tag = "4")]
    prefix_size: Option<u64>,
}

impl FailedChange {
    /// Returns the value that stores a failed change, completely or in a few hundred bytes.
    pub(super) fn encode(prefix: &[u8], event: &Event, error: &str, is_truncated: bool) -> Vec<u8> {
        let mut event = event.clone();
        if is_truncated {
            event.kv.key.truncate(TEXT_SIZE_MAX);
            event.kv.value = Bytes::new();
            event.prev_kv = None;
        }
        let error = error[..error.floor_char_boundary(TEXT_SIZE_MAX)].to_owned();
        let prefix_size = Some(prefix.len() as u64);
        FailedRecord { event, error, is_truncated, prefix_size }.encode_to_vec()
    }

    pub(super) fn decode(prefix: &[u8], stored: KeyValue) -> Result<Self, Error> {
        let FailedRecord { mut event, error, is_truncated, prefix_size } =
            FailedRecord::decode(&stored.value[..])
                .map_err(|error| bad_value(&stored, error.to_string()))?;
        for kv in event.prev_kv.iter_mut().chain([&mut event.kv]) {
            if let Some(rest) = prefix_size.and_then(|size| kv.key.get(size as usize..)) {
                kv.key = [prefix, rest].concat().into();
            }
        }
        Ok(Self { event, error, is_truncated, record_key: stored.key })
    }
}

fn bad_value(stored: &KeyValue, reason: String) -> Error {
    let key = String::from_utf8_lossy(&stored.key).into_owned();
    RecipeError::BadValue { key, revision: stored.mod_revision, reason }.into()
}

/// Keeps a truncated record below the smallest limit of a request.
const TEXT_SIZE_MAX: usize = 256;
