//! The collections in which this process has met unknown fields. Their plain puts read first.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::client::Client;

/// A checksum of the namespace, the prefix and the type of a collection. If two have the same one,
/// that only costs reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::client::typed) struct CollectionId(u32);

pub(super) struct FieldNotes {
    has_any: AtomicBool,
    collections: Mutex<BTreeSet<CollectionId>>,
    /// The last keys and values that a get could not judge, by a checksum of the key. A get cannot
    /// encode, so the put that follows it does.
    unjudged: Box<[Mutex<Option<UnjudgedValue>>]>,
}

struct UnjudgedValue {
    collection: CollectionId,
    key: Bytes,
    stored: Bytes,
}

impl CollectionId {
    pub(in crate::client::typed) fn new(client: &Client, prefix: &str, type_name: &str) -> Self {
        let namespace = client.namespace.as_deref().unwrap_or_default();
        let parts = [namespace, prefix.as_bytes(), type_name.as_bytes()];
        Self(parts.into_iter().fold(0, crc32c::crc32c_append))
    }
}

impl Default for FieldNotes {
    fn default() -> Self {
        let unjudged = (0..UNJUDGED_COUNT).map(|_| Mutex::default()).collect();
        Self { has_any: AtomicBool::new(false), collections: Mutex::default(), unjudged }
    }
}

impl FieldNotes {
    pub(super) fn of(client: &Client) -> &Self {
        client.local.part()
    }

    pub(super) fn note_unknown(&self, collection: CollectionId) {
        let mut collections = self.collections.lock();
        if collections.len() < COLLECTIONS_MAX {
            collections.insert(collection);
        }
        self.has_any.store(true, Ordering::Release);
    }

    pub(super) fn has_unknown(&self, collection: CollectionId) -> bool {
        if !self.has_any.load(Ordering::Acquire) {
            return false;
        }
        let collections = self.collections.lock();
        collections.len() == COLLECTIONS_MAX || collections.contains(&collection)
    }

    pub(super) fn note_unjudged(&self, collection: CollectionId, key: &Bytes, stored: &Bytes) {
        // Beside the put of so large a value, a read costs little.
        if key.len() + stored.len() > UNJUDGED_SIZE_MAX {
            return self.note_unknown(collection);
        }
        let value = UnjudgedValue { collection, key: key.clone(), stored: stored.clone() };
        let _replaced = self.slot(collection, key).lock().replace(value);
    }

    pub(super) fn take_unjudged(&self, collection: CollectionId, key: &Bytes) -> Option<Bytes> {
        let mut slot = self.slot(collection, key).lock();
        Some(slot.take_if(|it| it.collection == collection && it.key == key)?.stored)
    }

    fn slot(&self, collection: CollectionId, key: &[u8]) -> &Mutex<Option<UnjudgedValue>> {
        &self.unjudged[crc32c::crc32c_append(collection.0, key) as usize % UNJUDGED_COUNT]
    }
}

/// About 1 MiB. With more, the puts of all collections read first.
const COLLECTIONS_MAX: usize = 100_000;

/// Together they keep 4 MiB at most.
const UNJUDGED_COUNT: usize = 128;
const UNJUDGED_SIZE_MAX: usize = 32 << 10;
