//! The hash of the store's history, used to compare members.

use bytes::Bytes;
use prost::Message;
use quorate_kv_api::{KeyValue, KvError, StoreHash};
use quorate_storage::KeyRange;

use crate::budget::Budget;
use crate::keys::bump;
use crate::keys::range::Walk;
use crate::keys::record::{
    Attributes, HistoryRecord, KeyChange, OldVersion, REVISION_LEN, Revision, decode_live,
    encode_version_key, key_value,
};
use crate::keys::source::ViewSource;
use crate::tables::codec::put_varint;
use crate::tables::meta::Head;
use crate::{HISTORY, LIVE, RequestError, StoreError, VERSIONS};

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
    /// The next key of `live` to read, once `history` has been read.
    next_key: Option<Bytes>,
    /// The sum of the checksums of the current versions in `history`, less those in `live`, which
    /// is what reads return. It ends as zero in an intact store, whose hash thus is etcd's.
    imbalance: u32,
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
        head.gaps.check(revision)?;
        let bump = bump::read(&*source.view)?.filter(|bump| bump.main <= revision);
        // For etcd, that record is a key that exists.
        let search = (bump.is_none() && revision >= 0).then(|| Walk::to_first_key(head, revision));
        let at = revision;
        let next = Revision::default();
        let hash = crc32c::crc32c(b"key");
        Ok(Self {
            source,
            revision,
            compact_revision,
            search,
            at,
            next,
            bump,
            hash,
            next_key: None,
            imbalance: 0,
        })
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
        let has_read_history = self.next_key.is_some() || self.read_history(&mut budget)?;
        if !has_read_history || !self.read_live(&mut budget)? {
            return Ok(None);
        }
        let Self { hash, imbalance, revision, compact_revision, .. } = *self;
        Ok(Some(StoreHash { hash: hash ^ imbalance, revision, compact_revision }))
    }

    /// Continues with `history`. Returns whether it is finished.
    fn read_history(&mut self, budget: &mut Budget) -> Result<bool, StoreError> {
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
                return Ok(false);
            }
            let record = HistoryRecord::decode(record).map_err(corrupt)?;
            let in_live = record.value().err().map_or(0, |digest| digest.size as usize);
            budget.spend(record.encoded().len() + in_live);
            self.add_bump_before(revision);
            let mut counts = revision.main > self.compact_revision;
            if let KeyChange::Put(attributes) = record.change {
                // Of the other changes, garbage collection may already have removed some.
                let old = self.old_version(record.key(), revision)?;
                counts |= old.as_ref().is_none_or(|old| old.was_current_at(self.at));
                if old.is_none() {
                    let head = checksum_of_head(record.key(), revision, attributes);
                    self.imbalance = self.imbalance.wrapping_add(match record.value() {
                        Ok(value) => crc32c::crc32c_append(head, &value),
                        Err(digest) => digest.append_to(head),
                    });
                }
            }
            if counts {
                self.add(revision, &record, &mut value);
            }
        }
        self.add_bump_before(Revision::new(i64::MAX, 0));
        Ok(true)
    }

    /// Continues with `live`. Returns whether it is finished.
    fn read_live(&mut self, budget: &mut Budget) -> Result<bool, StoreError> {
        let range = KeyRange { start: self.next_key.clone().unwrap_or_default(), end: None };
        for row in self.source.view.bulk_scan(LIVE, &range) {
            let (key, record) = row?;
            if budget.is_spent() {
                self.next_key = Some(key);
                return Ok(false);
            }
            budget.spend(record.len());
            let header = decode_live(&key, &record)?;
            if header.revision.main <= self.revision {
                let head = checksum_of_head(&key, header.revision, header.attributes);
                let checksum = crc32c::crc32c_append(head, &header.value(&record));
                self.imbalance = self.imbalance.wrapping_sub(checksum);
            }
        }
        Ok(true)
    }

    fn add_bump_before(&mut self, next: Revision) {
        if let Some(bump) = self.bump.take_if(|bump| *bump < next) {
            self.hash = crc32c::crc32c_append(self.hash, &etcd_key(bump)[..ETCD_KEY_LEN]);
        }
    }

    /// Adds a change to the hash; `value` is a reusable buffer.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M54))]
    fn add(&mut self, revision: Revision, record: &HistoryRecord, value: &mut Vec<u8>) {
        let is_tombstone = matches!(record.change, KeyChange::Delete);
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

    /// Returns the row of a put in `versions`; `None` if it is the key's current version.
    fn old_version(&self, key: &[u8], at: Revision) -> Result<Option<OldVersion>, StoreError> {
        let key = encode_version_key(key, at);
        let Some(value) = self.source.view.get(VERSIONS, &key)? else { return Ok(None) };
        let version = OldVersion::decode(&key, &value);
        version.map(Some).map_err(|detail| StoreError::corrupt(VERSIONS, &key, detail))
    }
}

/// Returns the CRC-32C of a version without its value.
fn checksum_of_head(key: &[u8], at: Revision, attributes: Attributes) -> u32 {
    let Attributes { create_revision, version, lease } = attributes;
    let numbers = [at.main, at.sub, create_revision, version, lease, key.len() as i64];
    crc32c::crc32c_append(crc32c::crc32c(numbers.map(i64::to_be_bytes).as_flattened()), key)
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
        KeyChange::Put(attributes) => key_value(key, revision.main, attributes, value),
        KeyChange::Delete => KeyValue { key, ..KeyValue::default() },
    }
}
