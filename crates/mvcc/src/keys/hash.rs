//! The hash of the store's history, used to compare members.

use bytes::Bytes;
use prost::Message;
use quorate_kv_api::{KeyValue, KvError};
use quorate_storage::KeyRange;

use crate::budget::Budget;
use crate::codec::put_varint;
use crate::keys::bump;
use crate::keys::range::Walk;
use crate::keys::record::{
    Change, HistoryRecord, OldVersion, REVISION_LEN, Revision, encode_version_key, key_value,
};
use crate::keys::source::ViewSource;
use crate::store::meta::Head;
use crate::{HISTORY, RequestError, StoreError, VERSIONS};

/// A hash of the store's history. If two stores have different hashes at the same revision and
/// compact revision, their data differs.
///
/// Of the changes up to the compact revision, only those still current at the hashed revision are
/// included. If no key exists at that revision, those current at the compact revision are included
/// instead, because these are what etcd's table then contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreHash {
    /// CRC-32C over the table name `key` and, for each change in order, the row of etcd's table of
    /// that name: the revision as key and the marshalled `KeyValue` as value.
    pub hash: u32,
    /// The last revision included.
    pub revision: i64,
    /// The compact revision; -1 if the store was never compacted.
    pub compact_revision: i64,
}

/// The incremental computation of a hash from one consistent view.
pub struct Hashing {
    source: ViewSource,
    revision: i64,
    compact_revision: i64,
    /// Searches for a key that exists at the hashed revision; `None` once the search is finished.
    search: Option<Walk>,
    /// The main revision at which a change up to the compact revision must be current to be
    /// included.
    at: i64,
    /// The next record of `history` to read.
    next: Revision,
    /// The record of a [`bump`], until it is included.
    bump: Option<Revision>,
    hash: u32,
}

impl Hashing {
    pub(crate) fn new(
        source: ViewSource,
        head: &Head,
        requested: i64,
    ) -> Result<Self, RequestError> {
        let revision = if requested == 0 { head.revision } else { requested };
        let compact_revision = head.compact_revision;
        // A negative revision includes no changes, so compaction does not matter.
        if revision >= 0 && revision < compact_revision {
            return Err(KvError::Compacted { requested, compact_revision }.into());
        }
        if revision > head.revision {
            return Err(KvError::FutureRevision { requested, current: head.revision }.into());
        }
        let bump = bump::read(&*source.view)?.filter(|bump| bump.main <= revision);
        // For etcd, that record is a key that exists.
        let search = bump.is_none().then(|| Walk::to_first_key(head, revision));
        let at = revision;
        let next = Revision::default();
        let hash = crc32c::crc32c(b"key");
        Ok(Self { source, revision, compact_revision, search, at, next, bump, hash })
    }

    /// Returns the revision reached so far and the one to reach.
    pub fn progress(&self) -> (i64, i64) {
        (self.next.main, self.revision)
    }

    /// Reads about `records_max` records, or fewer if they are large. Returns the hash when
    /// finished.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn step(&mut self, records_max: usize) -> Result<Option<StoreHash>, StoreError> {
        let mut budget = Budget::new(records_max);
        if let Some(search) = &mut self.search {
            if search.step(&self.source, &mut budget)? {
                self.at = if search.has_found() { self.revision } else { self.compact_revision };
                self.search = None;
            }
            return Ok(None);
        }
        // Negative revisions include no changes.
        let end = Revision::new(self.revision.max(0).saturating_add(1), 0).to_key();
        let range = KeyRange::new(self.next.to_key().to_vec(), end.to_vec());
        let view = self.source.view.clone();
        let mut value = Vec::new();
        for row in view.bulk_scan(HISTORY, &range) {
            let (key, record) = row?;
            let corrupt = |detail| StoreError::corrupt(HISTORY, &key, detail);
            let revision = Revision::from_key(&key).map_err(corrupt)?;
            if budget.is_spent() {
                self.next = revision;
                return Ok(None);
            }
            let record = HistoryRecord::decode(record).map_err(corrupt)?;
            let in_live = record.value().err().map_or(0, |digest| digest.size as usize);
            budget.spend(record.encoded().len() + in_live);
            self.add_bump_before(revision);
            if self.counts(revision, &record)? {
                self.add(revision, &record, &mut value);
            }
        }
        self.add_bump_before(Revision::new(i64::MAX, 0));
        let Self { hash, revision, compact_revision, .. } = *self;
        Ok(Some(StoreHash { hash, revision, compact_revision }))
    }

    fn add_bump_before(&mut self, next: Revision) {
        if let Some(bump) = self.bump.take_if(|bump| *bump < next) {
            self.hash = crc32c::crc32c_append(self.hash, &etcd_key(bump)[..ETCD_KEY_LEN]);
        }
    }

    /// Adds a change to the hash; `value` is a reusable buffer.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M54))]
    fn add(&mut self, revision: Revision, record: &HistoryRecord, value: &mut Vec<u8>) {
        let is_tombstone = matches!(record.change, Change::Delete);
        value.clear();
        value.extend_from_slice(&etcd_key(revision)[..ETCD_KEY_LEN + usize::from(is_tombstone)]);
        let mut kv = etcd_value(revision, record);
        if let Err(digest) = record.value() {
            // The lease is the only field after the value.
            let rest = KeyValue { lease: std::mem::take(&mut kv.lease), ..KeyValue::default() };
            std::mem::replace(&mut kv, rest).encode_raw(value);
            value.push(VALUE_TAG);
            put_varint(value, digest.size.into());
            self.hash = digest.append_to(crc32c::crc32c_append(self.hash, value));
            value.clear();
        }
        // A vector grows as needed, so encoding cannot fail.
        kv.encode_raw(value);
        self.hash = crc32c::crc32c_append(self.hash, value);
    }

    /// Returns whether a change is included. Garbage collection may already have removed some of
    /// the changes up to the compact revision that are not included.
    fn counts(&self, revision: Revision, record: &HistoryRecord) -> Result<bool, StoreError> {
        if revision.main > self.compact_revision {
            return Ok(true);
        }
        if matches!(record.change, Change::Delete) {
            return Ok(false);
        }
        let key = encode_version_key(record.key(), revision);
        // Without a row in `versions`, the change is the key's current version.
        let Some(value) = self.source.view.get(VERSIONS, &key)? else { return Ok(true) };
        let version = OldVersion::decode(&key, &value)
            .map_err(|detail| StoreError::corrupt(VERSIONS, &key, detail))?;
        Ok(version.was_current_at(self.at))
    }
}

/// The protobuf key of the field `value` of a `KeyValue`: number 5, with a length.
const VALUE_TAG: u8 = 5 << 3 | 2;

/// The size of a revision in etcd's table.
const ETCD_KEY_LEN: usize = REVISION_LEN + 1;

/// Encodes a revision as in etcd's table. The last byte marks tombstones and is used only for them.
fn etcd_key(revision: Revision) -> [u8; ETCD_KEY_LEN + 1] {
    let mut key = [0; ETCD_KEY_LEN + 1];
    key[..8].copy_from_slice(&revision.main.to_be_bytes());
    key[8] = b'_';
    key[9..ETCD_KEY_LEN].copy_from_slice(&revision.sub.to_be_bytes());
    key[ETCD_KEY_LEN] = b't';
    key
}

/// Returns the row of etcd's table, without the value if that is in `live`.
fn etcd_value(revision: Revision, record: &HistoryRecord) -> KeyValue {
    let key = record.shared_key();
    let value: Bytes = record.value().unwrap_or_default();
    match record.change {
        Change::Put(attributes) => key_value(key, revision.main, attributes, value),
        Change::Delete => KeyValue { key, ..KeyValue::default() },
    }
}
