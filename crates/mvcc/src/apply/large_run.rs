//! Runs that are too large for memory.
//!
//! The changes of a run are collected in memory and written in one batch, which also moves the
//! head. If they grow too large, because one command changes millions of keys, the changes so far
//! are written in advance, as a part. Readers do not see parts: they keep using a view from before
//! the run, and the head does not move.
//!
//! A crash may leave parts of an incomplete run. They are rolled back when the store is opened, and
//! the log is applied again. Each record of `history` names the version that it superseded, which
//! is enough to undo the change. A command that fails after some of its changes is rolled back in
//! the same way.

use bytes::Bytes;
use quorate_storage::{Direction, KeyRange, StorageError, WriteBatch};
use quorate_types::ByteSize;

use crate::apply::changeset::Changeset;
use crate::keys::record::{
    HistoryRecord, KeyChange, LiveRecord, Revision, decode_history, encode_version_key,
};
use crate::keys::response::put_record_at;
use crate::tables::meta::{UNFINISHED, UNFINISHED_KEY};
use crate::watch::EventSet;
use crate::{HISTORY, META, StoreError};

/// The approximate limit for the changes of a run held in memory. Runs of small commands stay far
/// below it.
pub(crate) const PART_SIZE: ByteSize = ByteSize::mib(32);

/// The limit for the parts after the first. It is lower, because the earlier parts take memory in
/// the engine's write buffer.
pub(crate) const LATER_PART_SIZE: ByteSize = ByteSize::mib(8);

impl Changeset<'_> {
    /// Writes the changes so far as a part if they have reached the limit. Must be called between
    /// two changes, never within one.
    pub(crate) fn relieve(&mut self) -> Result<(), StoreError> {
        if self.is_full() { self.write_part() } else { Ok(()) }
    }

    fn write_part(&mut self) -> Result<(), StoreError> {
        let shared = self.shared;
        shared.tables.conceal()?;
        shared.announcer().announce(self.history());
        // A part that only undoes changes has no revision. The end of the run must reveal it, too.
        let last = self.history().last().map(|(last, _)| last.main);
        self.set_parted(last.or(self.parted()).unwrap_or(0));
        let mut batch = WriteBatch::new();
        batch.put(META, UNFINISHED_KEY, UNFINISHED);
        self.drain(&mut batch);
        self.take_history(|_| ());
        shared.engine().write(&batch)?;
        Ok(())
    }

    /// Returns the events to publish at the end of a run, for revisions without a written part. The
    /// remaining changes of the other revisions are announced now.
    /// Returns `None` if no watch needs them.
    pub(crate) fn moments(&mut self) -> Option<Vec<EventSet>> {
        let announcer = self.shared.announcer();
        let mut rest = 0;
        if let Some(parted) = self.parted() {
            rest = self.history().partition_point(|(at, _)| at.main <= parted);
            announcer.announce(&self.history()[..rest]);
        } else if !self.is_watched {
            return self.take_history(|_| None);
        }
        Some(self.take_history(|changes| EventSet::split(changes.skip(rest))))
    }

    /// Rolls back all changes after the main revision `last`, whether they were written in parts or
    /// not.
    pub(crate) fn take_back(&mut self, last: i64) -> Result<(), StoreError> {
        while let Some((revision, record)) = self.pop_history(last) {
            self.undo(revision, &record)?;
            self.relieve()?;
        }
        // Each scan would otherwise step over the tombstones of all changes that are undone.
        let mut end = None;
        while self.parted().is_some_and(|parted| parted > last) {
            let changes = self.newest(last, end)?;
            let Some((oldest, _)) = changes.last() else { break };
            end = Some(*oldest);
            for (revision, record) in changes {
                self.undo(revision, &record)?;
                self.erase_history(revision);
                self.relieve()?;
            }
            self.write_part()?;
        }
        Ok(())
    }

    /// Returns some of the changes between the main revision `last` and `end`, newest first.
    fn newest(
        &self,
        last: i64,
        end: Option<Revision>,
    ) -> Result<Vec<(Revision, HistoryRecord)>, StoreError> {
        let start = Revision::new(last + 1, 0).to_key().to_vec();
        let range =
            KeyRange { start: start.into(), end: end.map(|it| it.to_key().to_vec().into()) };
        let view = self.shared.engine().view()?;
        let mut changes = Vec::new();
        let mut size = 0;
        for row in view.scan(HISTORY, &range, Direction::Backward) {
            let (key, record) = row?;
            let corrupt = |detail| StoreError::corrupt(HISTORY, &key, detail);
            let revision = Revision::from_key(&key).map_err(corrupt)?;
            size += record.len() as u64;
            changes.push((revision, decode_history(revision, record)?));
            if size >= UNDONE_SIZE || changes.len() == UNDONE_MAX {
                break;
            }
        }
        Ok(changes)
    }

    /// Makes the version that a change superseded current again.
    fn undo(&mut self, at: Revision, change: &HistoryRecord) -> Result<(), StoreError> {
        // Copied, so that the key does not keep the value in memory, which is no longer counted.
        let key = &Bytes::copy_from_slice(change.key());
        let superseded = change.superseded;
        let lease = match change.change {
            KeyChange::Put(attributes) => attributes.lease,
            KeyChange::Delete => 0,
        };
        let is_gone = superseded == Revision::default();
        if is_gone || change.change == KeyChange::Delete {
            self.shared.key_counts.change(key, !is_gone, at.main);
        }
        if is_gone {
            self.attach(key, lease, 0);
            self.set_live(key, None);
            return Ok(());
        }
        let (record, attributes, value) = put_record_at(self, superseded)?;
        self.attach(key, lease, attributes.lease);
        self.remove_version(encode_version_key(key, superseded));
        let mut live = LiveRecord::new(superseded, attributes, value);
        live.header.is_single_copy = record.is_first_put();
        if live.header.is_single_copy {
            self.rewrite(superseded, record);
        }
        self.set_live(key, Some(live));
        Ok(())
    }

    /// Returns whether a crash left parts of a run in the engine.
    pub(crate) fn find_parts(&mut self) -> Result<bool, StorageError> {
        let is_unfinished = self.shared.engine().get(META, UNFINISHED_KEY)?.is_some();
        if is_unfinished {
            self.set_parted(i64::MAX);
        }
        Ok(is_unfinished)
    }
}

/// The largest number of changes undone per scan of the table.
const UNDONE_MAX: usize = 1000;

/// The approximate size of the records undone per scan of the table.
const UNDONE_SIZE: u64 = 4 << 20;
