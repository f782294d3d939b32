//! Reads at one revision.

use bytes::Bytes;
use quorate_kv_api::{KeyValue, key_after, prefix_end};

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::keys::request::Range;

#[derive(Clone)]
pub(in crate::client::typed) struct PinnedView {
    pub(in crate::client::typed) client: Client,
    pub(in crate::client::typed) revision: i64,
}

impl PinnedView {
    pub(in crate::client::typed) fn pinned(&self, range: Range) -> Range {
        range.revision(self.revision).at_least(self.revision).without_count()
    }

    pub(in crate::client::typed) fn get(&self, key: Bytes) -> Pending<Option<KeyValue>> {
        self.client.get(self.pinned(Range::key(key)))
    }

    pub(in crate::client::typed) fn list(
        &self,
        range: Range,
        limit: usize,
    ) -> Pending<Vec<KeyValue>> {
        self.client.list(self.pinned(range).limit_or_all(limit))
    }

    /// Reads keys, a few at a time, and keeps only what `pick` makes of each.
    pub(in crate::client::typed) async fn map<T>(
        &self,
        keys: Vec<Bytes>,
        pick: impl Fn(KeyValue) -> T,
    ) -> Result<Vec<Option<T>>, Error> {
        let mut found = Vec::with_capacity(keys.len());
        for keys in keys.chunks(READS_AT_ONCE) {
            let reads: Vec<_> = keys.iter().map(|key| self.get(key.clone())).collect();
            for read in reads {
                found.push(read.await?.map(&pick));
            }
        }
        Ok(found)
    }
}

/// Returns the keys of a prefix, or those after one of them.
pub(in crate::client::typed) fn rest_of(prefix: &Bytes, last: Option<&Bytes>) -> Range {
    Range::between(last.map_or(prefix.clone(), |key| key_after(key)), prefix_end(prefix))
}

/// The values that are requested before the first one is awaited.
pub(in crate::client::typed) const READS_AT_ONCE: usize = 16;
