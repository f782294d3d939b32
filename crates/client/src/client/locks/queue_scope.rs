//! Which of the keys below its prefix belong to a lock or an election.

use quorate_kv_api::{KeyValue, RangeResponse};

use super::queue_key::QueueKey;
use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::client::keys::request::Range;

/// The keys that a queue counts. Applications must not use it.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueueScope {
    /// All keys below the prefix, as in etcd.
    WholePrefix,
    /// Only those of its own name. So the leader of `planner/eu` does not lead `planner`.
    OwnName,
}

impl QueueScope {
    /// Returns whether a key below `prefix` is in the queue.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M525))]
    pub(super) fn counts(self, prefix: &[u8], kv: &KeyValue) -> bool {
        if self == Self::WholePrefix {
            return true;
        }
        let rest = &kv.key[prefix.len()..];
        match rest.strip_prefix(b"read/").or(rest.strip_prefix(b"write/")) {
            Some(name) => is_entry(name, kv.lease) && !is_of_mutex(name, kv.lease),
            None => is_entry(rest, kv.lease),
        }
    }

    /// Reads the keys of the queue in a range of its whole prefix, up to the limit of that range.
    pub(super) fn read(self, client: &Client, mut range: Range) -> Pending<RangeResponse> {
        let mut read = client.range(range.clone());
        let client = client.clone();
        let limit = range.request.limit;
        Pending::steps(client.runtime(), async move {
            loop {
                let mut found = read.await?;
                found.kvs.retain(|kv| self.counts(&range.request.key, kv));
                if limit > 0 {
                    found.kvs.truncate(limit as usize);
                }
                if !found.more || found.kvs.len() as i64 == limit {
                    return Ok(found);
                }
                range.request.limit = range.request.limit.saturating_mul(LIMIT_FACTOR);
                read = client.range(range.clone());
            }
        })
    }
}

/// Returns whether the last part of a key can name an entry of a queue.
///
/// A plain put takes the lease from the key of a holder, whose fence still holds. So that key must
/// go on counting, and is recognized by the digits of a random lease.
pub(super) fn is_entry(name: &[u8], lease: i64) -> bool {
    let digit_count = name.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
    !name.contains(&b'/') && (lease != 0 || digit_count >= LEASE_DIGITS_MIN)
}

/// Returns whether it is the name of its lease, perhaps with one number. The entries of the other
/// recipes have longer names.
pub(super) fn is_of_mutex(name: &[u8], lease: i64) -> bool {
    let rest = name.strip_prefix(QueueKey::suffix(lease).as_bytes());
    rest.is_some_and(|rest| rest.iter().skip(1).all(u8::is_ascii_digit))
}

/// A random lease has fewer digits once in 100 million cases.
const LEASE_DIGITS_MIN: usize = 10;

/// Each read that has found only keys of other names is followed by one with so many times as many.
const LIMIT_FACTOR: i64 = 16;
