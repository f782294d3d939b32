//! Fills the tables from the records of another store.

use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::{
    AlarmMember, KeyValue, Limits, Stored, StoredAuth, StoredChange, StoredLease, StoredRow,
    prefix_end,
};
use quorate_storage::{Direction, Engine, KeyRange, WriteBatch};
use quorate_types::{LogIndex, LogPosition};

use super::is_plain_row;
use crate::auth::stored::replace_stored;
use crate::history::timeline::{TIMELINE_KEY, TimelineHead};
use crate::keys::bump::{self, BUMP_KEY};
use crate::keys::record::{
    Attributes, HistoryRecord, KeyChange, LiveRecord, OldVersion, Revision, decode_live,
    encode_version_key,
};
use crate::keys::rows::{RowContent as _, VersionRow};
use crate::lease::{Lease, attached_key, attachment, attachments, lease_key};
use crate::members::alarm::replace_alarms;
use crate::members::membership::{MEMBERS_KEY, Members};
use crate::snapshot::meta_records::{NATIVE_PREFIXES, check_record};
use crate::tables::meta::{FORMAT, FORMAT_KEY, HEAD_KEY, Head, REVISION_MAX};
use crate::usage::accounts::{LIMIT_PREFIX, without_usage};
use crate::v2::NodeTimer;
use crate::{
    HISTORY, LEASE_KEYS, LEASES, LIVE, META, NODE_EVENTS, NODE_TTLS, NODES, Store, StoreError,
    TABLES, VERSIONS,
};

/// Writes records into an engine with the revisions that they have. No [`Store`] may be open on the
/// engine during a call.
///
/// Each record is one batch, so that a crash leaves a prefix of them. Nothing is durable before the
/// engine is flushed.
pub struct Loader {
    engine: Arc<dyn Engine>,
    head: Head,
    /// The last change in the tables, or the end of the last complete revision if that is later.
    last: Revision,
}

impl Loader {
    /// Begins to fill an empty engine, or continues. The cluster gets the newest version.
    ///
    /// # Errors
    ///
    /// As [`Store::open`].
    pub fn open(engine: Arc<dyn Engine>) -> Result<Self, StoreError> {
        drop(Store::open(engine.clone())?);
        let view = engine.view()?;
        let head = Head::read(|key| view.get(META, key))?;
        let mut last = Revision::new(head.revision, i64::MAX);
        if let Some(row) = view.scan(HISTORY, &KeyRange::all(), Direction::Backward).next() {
            let (key, _) = row?;
            let newest = Revision::from_key(&key);
            last = last.max(newest.map_err(|detail| StoreError::corrupt(HISTORY, &key, detail))?);
        }
        let mut batch = WriteBatch::new();
        batch.put(META, FORMAT_KEY, FORMAT.to_be_bytes());
        Members::load(view.get(META, MEMBERS_KEY)?)?.at_newest_version().write(&mut batch);
        engine.write(&batch)?;
        Ok(Self { engine, head, last })
    }

    /// Checks that this version can read the plain rows of a store with the state format `found`.
    ///
    /// # Errors
    ///
    /// [`StoreError::NewerFormat`].
    pub fn check_format(found: u32) -> Result<(), StoreError> {
        if found > FORMAT {
            return Err(StoreError::NewerFormat { found, supported: FORMAT });
        }
        Ok(())
    }

    /// Checks a record on its own, as [`Self::add`] does.
    ///
    /// # Errors
    ///
    /// [`StoreError::InvalidImport`]; for a plain row also [`StoreError::Corrupt`] and
    /// [`StoreError::NewerVersion`].
    pub fn check(record: &Stored) -> Result<(), StoreError> {
        match record {
            Stored::Change(change) => check_change(change),
            Stored::Lease(lease) if lease.id == 0 => Err(invalid("a lease", "its id is 0")),
            Stored::Lease(_) => Ok(()),
            Stored::Row(row) => add_row(&mut WriteBatch::new(), row),
        }
    }

    /// Returns the last complete revision.
    pub fn revision(&self) -> i64 {
        self.head.revision
    }

    /// Returns the position of [`Self::set_applied`]; index 0 before that call.
    pub fn applied(&self) -> LogPosition {
        self.head.applied
    }

    /// Returns whether the tables have come as far as `change`.
    pub fn has(&self, change: &StoredChange) -> bool {
        Revision::new(change.event.revision(), change.sub) <= self.last
    }

    /// Adds a record. Changes must come in the order of their revisions.
    ///
    /// # Errors
    ///
    /// Those of [`Self::check`]; [`StoreError::Storage`].
    pub fn add(&mut self, record: &Stored) -> Result<(), StoreError> {
        Self::check(record)?;
        let mut batch = WriteBatch::new();
        match record {
            Stored::Change(change) if change.is_bump() => {
                let revision = change.event.revision();
                self.last = self.last.max(Revision::new(revision, 0));
                batch.put(META, BUMP_KEY, bump::encode(revision));
            }
            Stored::Change(change) => self.add_change(&mut batch, change)?,
            Stored::Lease(lease) => add_lease(&mut batch, lease),
            // etcd may have compacted the version since, or an import may leave its key out.
            Stored::Row(row)
                if row.table == VERSIONS.0 && self.engine.get(VERSIONS, &row.key)?.is_none() => {}
            Stored::Row(row) => add_row(&mut batch, row)?,
        }
        Ok(self.engine.write(&batch)?)
    }

    /// Declares all revisions up to `revision` complete, and those before `compact_revision`
    /// compacted. Neither number decreases, and the first is raised to the second.
    ///
    /// # Errors
    ///
    /// [`StoreError::InvalidImport`] for a revision of 2^62 or more; [`StoreError::Storage`].
    pub fn advance(&mut self, revision: i64, compact_revision: i64) -> Result<(), StoreError> {
        let revision = revision.max(compact_revision).max(self.head.revision);
        if revision >= REVISION_MAX {
            return Err(invalid(format!("revision {revision}"), "it is too high"));
        }
        self.head.revision = revision;
        self.head.compact_revision = compact_revision.max(self.head.compact_revision);
        self.last = self.last.max(Revision::new(revision, i64::MAX));
        self.set_applied(self.head.applied)
    }

    /// Sets the position of the last applied log entry.
    ///
    /// # Errors
    ///
    /// [`StoreError::InvalidImport`] for a term or index of 2^62 or more; [`StoreError::Storage`].
    pub fn set_applied(&mut self, applied: LogPosition) -> Result<(), StoreError> {
        if applied.term.get().max(applied.index.get()) >= REVISION_MAX as u64 {
            return Err(invalid("the log position", "it is too high"));
        }
        self.head.applied = applied;
        self.write(|batch| batch.put(META, HEAD_KEY, self.head.encode()))
    }

    /// Removes all keys that do not start with `prefix`, and their history.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn retain_prefix(&mut self, prefix: &[u8]) -> Result<(), StoreError> {
        if prefix.is_empty() {
            return Ok(());
        }
        let view = self.engine.view()?;
        for row in view.bulk_scan(HISTORY, &KeyRange::all()) {
            let (row, record) = row?;
            let corrupt = |detail| StoreError::corrupt(HISTORY, &row, detail);
            let at = Revision::from_key(&row).map_err(corrupt)?;
            let record = HistoryRecord::decode(record).map_err(corrupt)?;
            if record.key().starts_with(prefix) {
                continue;
            }
            self.write(|batch| {
                batch.delete(HISTORY, &row);
                batch.delete(LIVE, record.key());
                batch.delete(VERSIONS, encode_version_key(record.key(), at));
                if let KeyChange::Put(Attributes { lease, .. }) = record.change {
                    batch.delete(LEASE_KEYS, attached_key(lease, record.key()));
                }
            })?;
        }
        Ok(())
    }

    /// Removes the plain rows that later changes outdate: timers, time marks, holds, limits,
    /// tracked indexes and the v2 store.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`].
    pub fn clear_plain_rows(&mut self) -> Result<(), StoreError> {
        self.write(|batch| {
            for table in [NODES, NODE_EVENTS, NODE_TTLS] {
                batch.delete_range(table, KeyRange::all());
            }
            for prefix in NATIVE_PREFIXES {
                batch.delete_range(META, KeyRange::new(prefix.to_vec(), prefix_end(prefix)));
            }
        })
    }

    /// Removes all leases, but not their keys.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`].
    pub fn clear_leases(&mut self) -> Result<(), StoreError> {
        self.write(|batch| batch.delete_range(LEASES, KeyRange::all()))
    }

    /// Adds each lease that keys name but no record has. It gets the longest time to live, because
    /// etcd keeps such keys, too. A store must not run before this call.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn add_missing_leases(&mut self) -> Result<(), StoreError> {
        let view = self.engine.view()?;
        let mut next = Some(Bytes::new());
        while let Some(start) = next {
            let rest = KeyRange { start, end: None };
            let Some(row) = view.scan(LEASE_KEYS, &rest, Direction::Forward).next() else { break };
            let (key, _) = row?;
            let id = key.first_chunk().map(|id| i64::from_be_bytes(*id));
            let id = id.ok_or_else(|| StoreError::corrupt(LEASE_KEYS, &key, "key is truncated"))?;
            if view.get(LEASES, &lease_key(id))?.is_none() {
                let lease = StoredLease { id, ttl: Limits::LEASE_TTL_MAX, remaining_ttl: 0 };
                self.write(|batch| add_lease(batch, &lease))?;
            }
            next = attachments(id).end;
        }
        Ok(())
    }

    /// Replaces the alarms.
    ///
    /// # Errors
    ///
    /// [`StoreError::InvalidImport`] for an unknown kind; [`StoreError::Storage`].
    pub fn set_alarms(&mut self, alarms: &[AlarmMember]) -> Result<(), StoreError> {
        let mut batch = WriteBatch::new();
        replace_alarms(&mut batch, alarms).map_err(|detail| invalid("an alarm", detail))?;
        Ok(self.engine.write(&batch)?)
    }

    /// Replaces the users and roles of the v3 API. Tokens of earlier auth revisions are invalid.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`].
    pub fn set_auth(&mut self, auth: &StoredAuth) -> Result<(), StoreError> {
        self.write(|batch| replace_stored(batch, auth))
    }

    fn write(&self, fill: impl FnOnce(&mut WriteBatch)) -> Result<(), StoreError> {
        let mut batch = WriteBatch::new();
        fill(&mut batch);
        Ok(self.engine.write(&batch)?)
    }

    fn add_change(
        &mut self,
        batch: &mut WriteBatch,
        change: &StoredChange,
    ) -> Result<(), StoreError> {
        if self.has(change) {
            return Err(invalid(describe(change), "it does not follow the change before it"));
        }
        let KeyValue { key, create_revision, mod_revision, version, value, lease } =
            change.event.kv.clone();
        let at = Revision::new(mod_revision, change.sub);
        let superseded = self.supersede(batch, &key, at)?;
        self.last = at;
        if change.event.is_delete() {
            let deletion = HistoryRecord::delete(&key, superseded.unwrap_or_default());
            batch.put(HISTORY, at.to_key(), deletion.encoded());
            batch.delete(LIVE, &key);
            return Ok(());
        }
        let attributes = Attributes { create_revision, version, lease };
        let put = HistoryRecord::put(&key, superseded.unwrap_or_default(), attributes, &value);
        batch.put(HISTORY, at.to_key(), put.encoded());
        let live = LiveRecord::new(at, attributes, value);
        batch.put(LIVE, &key, live.encode());
        if lease != 0 {
            batch.put(LEASE_KEYS, attached_key(lease, &key), attachment());
        }
        Ok(())
    }

    /// Ends the current version of a key at the revision `at`, and returns its revision.
    fn supersede(
        &self,
        batch: &mut WriteBatch,
        key: &[u8],
        at: Revision,
    ) -> Result<Option<Revision>, StoreError> {
        let Some(record) = self.engine.get(LIVE, key)? else { return Ok(None) };
        let old = decode_live(key, &record)?;
        batch.put(
            VERSIONS,
            encode_version_key(key, old.revision),
            VersionRow(at.main, None).encode(),
        );
        if old.is_single_copy {
            let put = HistoryRecord::first_put(key, old.attributes, &old.value(&record));
            batch.put(HISTORY, old.revision.to_key(), put.encoded());
        }
        if old.attributes.lease != 0 {
            batch.delete(LEASE_KEYS, attached_key(old.attributes.lease, key));
        }
        Ok(Some(old.revision))
    }
}

fn check_change(change: &StoredChange) -> Result<(), StoreError> {
    let kv = &change.event.kv;
    if change.is_bump() && (1..REVISION_MAX).contains(&kv.mod_revision) {
        return Ok(());
    }
    let is_put_possible = (1..=kv.mod_revision).contains(&kv.create_revision)
        && (1..REVISION_MAX).contains(&kv.version);
    let detail = if kv.key.is_empty() {
        "its key is empty"
    } else if kv.key.len() + kv.value.len() > CHANGE_SIZE_MAX {
        "its key and value have more than 32 MiB"
    } else if !(2..REVISION_MAX).contains(&kv.mod_revision) || change.sub < 0 {
        "its revision is out of range"
    } else if !change.event.is_delete() && !is_put_possible {
        "its version or create revision is out of range"
    } else {
        return Ok(());
    };
    Err(invalid(describe(change), detail))
}

fn add_lease(batch: &mut WriteBatch, stored: &StoredLease) {
    let granted_ttl = stored.ttl.clamp(1, Limits::LEASE_TTL_MAX);
    let mut lease = Lease { granted_ttl, renewed_at: LogIndex::new(1), remaining_ttl: None };
    lease.remaining_ttl =
        Some(stored.remaining_ttl.max(0)).filter(|seconds| lease.can_remain(*seconds));
    batch.put(LEASES, lease_key(stored.id), lease.encode());
}

fn add_row(batch: &mut WriteBatch, row: &StoredRow) -> Result<(), StoreError> {
    let StoredRow { table, key, value } = row;
    let table = TABLES.iter().copied().find(|it| it.0 == table && is_plain_row(*it, key));
    match table.ok_or_else(|| invalid("a row of Quorate", "it belongs to no known table"))? {
        META if key == MEMBERS_KEY => {
            Members::load(Some(value.clone()))?.at_newest_version().write(batch);
        }
        META if key == TIMELINE_KEY => TimelineHead::load(Some(value.clone()))?.import(batch),
        META if key.starts_with(LIMIT_PREFIX) => batch.put(META, key, without_usage(key, value)?),
        META => {
            check_record(key, value.clone(), None)?;
            batch.put(META, key, value);
        }
        NODE_TTLS => {
            let (_, mut timer) = NodeTimer::decode_row(key, value)?;
            timer.lease.remaining_ttl = None;
            batch.put(NODE_TTLS, key, timer.encode());
        }
        VERSIONS => {
            OldVersion::decode(key, value).map_err(|detail| invalid("an old version", detail))?;
            batch.put(VERSIONS, key, value);
        }
        table => batch.put(table, key, value),
    }
    Ok(())
}

fn describe(change: &StoredChange) -> String {
    format!("change {} of revision {}", change.sub, change.event.revision())
}

fn invalid(what: impl Into<String>, detail: &'static str) -> StoreError {
    StoreError::InvalidImport { what: what.into(), detail }
}

/// The largest request that a member can be configured for. Snapshots rely on this limit.
const CHANGE_SIZE_MAX: usize = 32 << 20;
