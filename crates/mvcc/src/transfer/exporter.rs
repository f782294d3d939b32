//! Reads a store as records.

use bytes::Bytes;
use quorate_kv_api::{
    AlarmMember, Event, EventType, KeyValue, Stored, StoredAuth, StoredChange, StoredLease,
    StoredRow,
};
use quorate_storage::{KeyRange, Table};
use quorate_types::{LogPosition, since};

use super::is_plain_row;
use crate::auth::rows::AuthRows;
use crate::budget::Budget;
use crate::history::holds::{HOLD_PREFIX, Hold};
use crate::history::timeline::{TIMELINE_KEY, TimelineHead};
use crate::keys::bump;
use crate::keys::record::{
    HistoryRecord, KeyChange, OldVersion, Revision, encode_version_key, key_value,
};
use crate::keys::source::ViewSource;
use crate::lease::decode_lease;
use crate::members::alarm::{ALARMS_KEY, AlarmSet};
use crate::tables::meta::{self, COLLECTED_KEY, FORMAT_KEY, Head};
use crate::{HISTORY, LEASES, META, NODE_EVENTS, NODE_TTLS, NODES, Reader, StoreError, VERSIONS};

/// Reads one consistent view of a store in steps. The engine keeps the view until this is dropped.
///
/// The records do not depend on the progress of garbage collection.
pub struct Exporter {
    source: ViewSource,
    head: Head,
    /// Whether `history` may contain records that the last compaction has made unreachable.
    has_garbage: bool,
    reads_values: bool,
    exported: &'static [Table],
    /// Those of them that are not read completely.
    tables: &'static [Table],
    /// The next key of the first of them.
    next: Bytes,
    /// The record of a [`bump`], and whether it was returned.
    bump: Option<Revision>,
    is_bump_returned: bool,
}

impl Reader {
    /// Returns an exporter of the current state.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn exporter(&self) -> Result<Exporter, StoreError> {
        let (source, head) = self.consistent_view()?;
        let collected = meta::read_collected(source.view.get(META, COLLECTED_KEY)?, &head)?;
        let has_garbage = collected < head.compact_revision;
        let bump = bump::read(&*source.view)?;
        // Release 0.1.4 refuses a file with rows of `versions`, and must read those of its format.
        let has_old_ttls = self.members().version() >= since::COMPARED_TTLS;
        let exported = if has_old_ttls { EXPORTED } else { &EXPORTED[..EXPORTED.len() - 1] };
        Ok(Exporter {
            source,
            head,
            has_garbage,
            reads_values: true,
            exported,
            tables: exported,
            next: Bytes::new(),
            bump,
            is_bump_returned: false,
        })
    }
}

impl Exporter {
    /// Returns the newest revision.
    pub fn revision(&self) -> i64 {
        self.head.revision
    }

    /// Returns the oldest readable revision; -1 if the store was never compacted.
    pub fn compact_revision(&self) -> i64 {
        self.head.compact_revision
    }

    /// Returns the last applied log entry.
    pub fn applied(&self) -> LogPosition {
        self.head.applied
    }

    /// Returns the format of the tables.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn format(&self) -> Result<u32, StoreError> {
        meta::check_format(self.source.view.get(META, FORMAT_KEY)?)
    }

    /// Returns the raised alarms.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn alarms(&self) -> Result<Vec<AlarmMember>, StoreError> {
        Ok(AlarmSet::load(self.source.view.get(META, ALARMS_KEY)?)?.list())
    }

    /// Returns the users and roles of the v3 API.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn auth(&self) -> Result<StoredAuth, StoreError> {
        Ok(AuthRows::load(&*self.source.view)?.state.stored())
    }

    /// Returns to the first record. Without `reads_values`, zeros of the same size may take the
    /// place of values, which saves a lookup for each.
    pub fn restart(&mut self, reads_values: bool) {
        self.reads_values = reads_values;
        self.tables = self.exported;
        self.is_bump_returned = false;
        self.next = Bytes::new();
    }

    /// Returns the records among the next rows, or `None` after the last row. Changes come first,
    /// by revision; then leases, by their id as an unsigned number; then plain rows.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn step(&mut self) -> Result<Option<Vec<Stored>>, StoreError> {
        let Some((&table, rest)) = self.tables.split_first() else { return Ok(None) };
        let view = self.source.view.clone();
        let mut budget = Budget::new(RECORDS_MAX);
        let mut records = Vec::new();
        for row in view.bulk_scan(table, &KeyRange { start: self.next.clone(), end: None }) {
            let (key, value) = row?;
            if budget.is_spent() {
                self.next = key;
                return Ok(Some(records));
            }
            records.extend(self.bump_if(|bump| bump.to_key()[..] < key[..]));
            let size = value.len();
            let record = self.record(table, key, value)?;
            budget.spend(match &record {
                Some(Stored::Change(change)) => size.max(change.event.kv.value.len()),
                _ => size,
            });
            records.extend(record);
        }
        records.extend(self.bump_if(|_| true));
        self.tables = rest;
        self.next = Bytes::new();
        Ok(Some(records))
    }

    /// Returns the record of a bump once, among the rows of `history`, which is the first table.
    fn bump_if(&mut self, is_due: impl FnOnce(&Revision) -> bool) -> Option<Stored> {
        let bump = self.bump.filter(|bump| !self.is_bump_returned && is_due(bump))?;
        self.is_bump_returned = true;
        Some(Stored::Change(StoredChange::bump(bump.main)))
    }

    fn record(&self, table: Table, key: Bytes, value: Bytes) -> Result<Option<Stored>, StoreError> {
        Ok(match table {
            HISTORY => self.change(&key, value)?.map(Stored::Change),
            LEASES => {
                let (id, lease) = decode_lease(&key, &value)?;
                let remaining_ttl = lease.remaining_seconds().unwrap_or(0);
                Some(Stored::Lease(StoredLease { id, ttl: lease.granted_ttl, remaining_ttl }))
            }
            META if key == TIMELINE_KEY => {
                let value = TimelineHead::load(Some(value))?.export(self.head.revision);
                Some(Stored::Row(StoredRow { table: table.0.to_owned(), key, value }))
            }
            META if key.starts_with(HOLD_PREFIX) => {
                let value = Hold::decode(&key, &value)?.export(self.head.revision).encode().into();
                Some(Stored::Row(StoredRow { table: table.0.to_owned(), key, value }))
            }
            VERSIONS if !self.has_exported_ttl(&key, &value)? => None,
            _ if is_plain_row(table, &key) => {
                Some(Stored::Row(StoredRow { table: table.0.to_owned(), key, value }))
            }
            _ => None,
        })
    }

    /// Returns whether a row of `versions` has the time to live of a version that can be restored.
    /// The other rows follow from the changes.
    fn has_exported_ttl(&self, row: &[u8], value: &[u8]) -> Result<bool, StoreError> {
        let version = OldVersion::decode(row, value);
        let version = version.map_err(|detail| StoreError::corrupt(VERSIONS, row, detail))?;
        Ok(version.ttl.is_some() && version.ended > self.head.compact_revision)
    }

    fn change(&self, row: &[u8], record: Bytes) -> Result<Option<StoredChange>, StoreError> {
        let corrupt = |detail| StoreError::corrupt(HISTORY, row, detail);
        let at = Revision::from_key(row).map_err(corrupt)?;
        let record = HistoryRecord::decode(record).map_err(corrupt)?;
        if self.is_garbage(at, &record)? {
            return Ok(None);
        }
        let key = record.shared_key();
        let (kind, kv) = match record.change {
            KeyChange::Delete => {
                (EventType::Delete, KeyValue { key, mod_revision: at.main, ..KeyValue::default() })
            }
            KeyChange::Put(attributes) => {
                let value = record.value().or_else(|digest| {
                    let zeros = digest.placeholder().filter(|_| !self.reads_values);
                    zeros.map_or_else(|| digest.read_value(&self.source, at, &key), Ok)
                })?;
                (EventType::Put, key_value(key, at.main, attributes, value))
            }
        };
        let event = Event { r#type: kind.into(), kv, prev_kv: None };
        Ok(Some(StoredChange { sub: at.sub, event }))
    }

    fn is_garbage(&self, at: Revision, record: &HistoryRecord) -> Result<bool, StoreError> {
        let compacted = self.head.compact_revision;
        if record.change == KeyChange::Delete {
            return Ok(at.main < compacted);
        }
        if at.main > compacted || !self.has_garbage {
            return Ok(false);
        }
        let key = encode_version_key(record.key(), at);
        let Some(value) = self.source.view.get(VERSIONS, &key)? else { return Ok(false) };
        let version = OldVersion::decode(&key, &value);
        Ok(version.map_err(|detail| StoreError::corrupt(VERSIONS, &key, detail))?.ended
            <= compacted)
    }
}

const EXPORTED: &[Table] = &[HISTORY, LEASES, NODES, NODE_EVENTS, NODE_TTLS, META, VERSIONS];

/// A step reads about as much as a block of a snapshot has.
const RECORDS_MAX: usize = 256;
