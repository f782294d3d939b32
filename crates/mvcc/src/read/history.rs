//! Reads of time marks and holds.

use bytes::Bytes;
use quorate_kv_api::TimeMark;

use crate::history::holds::{read_all, strictest};
use crate::history::timeline::{TIMELINE_KEY, TimelineHead, first_mark, last_mark_with};
use crate::{META, Reader, StoreError};

impl Reader {
    /// Returns the newest time mark; the default if there is none.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn last_time_mark(&self) -> Result<TimeMark, StoreError> {
        Ok(TimelineHead::load(self.shared.engine().get(META, TIMELINE_KEY)?)?.last_mark)
    }

    /// Returns the bytes of all restores that were counted against a quota.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn restored_size(&self) -> Result<u64, StoreError> {
        Ok(TimelineHead::load(self.shared.engine().get(META, TIMELINE_KEY)?)?.restored_size)
    }

    /// Returns the oldest time mark that is not compacted.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn first_time_mark(&self) -> Result<Option<TimeMark>, StoreError> {
        let (source, head) = self.consistent_view()?;
        first_mark(&*source.view, head.compact_revision.max(0))
    }

    /// Returns the newest time mark that is not compacted and for which `holds` is true. It must be
    /// true for all older marks as well.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn last_time_mark_with(
        &self,
        holds: impl Fn(&TimeMark) -> bool,
    ) -> Result<Option<TimeMark>, StoreError> {
        let (source, head) = self.consistent_view()?;
        last_mark_with(&*source.view, &head, holds)
    }

    /// Returns the key of each hold, and the prefix that its delivery follows if that is known.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn held_prefixes(&self) -> Result<Vec<(Bytes, Option<Bytes>)>, StoreError> {
        let holds = read_all(&*self.consistent_view()?.0.view)?;
        Ok(holds.into_iter().map(|(key, hold)| (key, hold.prefix().cloned())).collect())
    }

    /// Returns the highest revision that the holds of consumers allow to compact; `None` if there
    /// is no hold.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn held_revision(&self) -> Result<Option<i64>, StoreError> {
        let (source, head) = self.consistent_view()?;
        Ok(strictest(&read_all(&*source.view)?, &source, &head)?.map(|(revision, _)| revision))
    }
}
