//! The net effect of some revisions, read from `history`.
//!
//! `versions` is ordered by key, so a search there also reads the versions of keys that have not
//! changed for long. `history` is ordered by revision, so a search there also reads the changes of
//! other keys. Readers of the history use the one that turns out to be shorter.

use std::collections::{BTreeMap, btree_map};

use bytes::Bytes;
use quorate_kv_api::KeySpan;
use quorate_storage::KeyRange;

use crate::budget::Budget;
use crate::keys::record::{HistoryRecord, KeyChange, Revision, decode_history};
use crate::keys::response::live_range;
use crate::keys::source::Source;
use crate::{HISTORY, StoreError};

/// The keys of a span that some consecutive revisions have changed.
pub(crate) struct NetChanges {
    /// The first record that is not read yet.
    next: Revision,
    /// The first record after the revisions.
    end: Revision,
    keys: BTreeMap<Bytes, NetChange>,
    /// The approximate memory of `keys`.
    size: usize,
}

/// The puts that were current before and after the revisions; `None` if the key did not exist.
#[derive(Clone, Copy)]
pub(crate) struct NetChange {
    pub(crate) before: Option<Revision>,
    pub(crate) after: Option<Revision>,
}

impl NetChanges {
    /// Prepares to read the revisions after `after`, which must not be compacted, up to `last`.
    pub(crate) fn new(after: i64, last: i64) -> Self {
        let first_after = |main: i64| Revision::new(main.max(0) + 1, 0);
        Self { next: first_after(after), end: first_after(last), keys: BTreeMap::new(), size: 0 }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.next >= self.end
    }

    /// Returns whether the keys take too much memory to go on.
    pub(crate) fn is_too_large(&self) -> bool {
        self.size > SIZE_MAX
    }

    /// Returns the number of revisions that are not read completely. Each has a record or more.
    pub(crate) fn revisions_left(&self) -> usize {
        usize::try_from(self.end.main - self.next.main).unwrap_or(usize::MAX)
    }

    /// Reads all changes if they are at most about `records_max`. Returns whether they are.
    pub(crate) fn read_if_few(
        &mut self,
        source: &dyn Source,
        span: &KeySpan,
        records_max: usize,
    ) -> Result<bool, StoreError> {
        let mut left = records_max;
        while !self.is_complete() {
            // One lookup shows that a revision is too long, such as the deletion of a prefix.
            let beyond = Revision::new(self.next.main, self.next.sub.saturating_add(left as i64));
            if self.revisions_left() > left
                || (self.next.sub > 0 && source.history(beyond)?.is_some())
            {
                return Ok(false);
            }
            let turn = left.min(TURN_RECORDS);
            self.read(source, span, &mut Budget::exactly(turn))?;
            left -= turn;
        }
        Ok(true)
    }

    /// Reads until the budget is spent. `span` may lose keys from call to call, but not gain any.
    pub(crate) fn read(
        &mut self,
        source: &dyn Source,
        span: &KeySpan,
        budget: &mut Budget,
    ) -> Result<(), StoreError> {
        for row in source.history_scan(self.next..self.end)? {
            let (key, record) = row?;
            let at = Revision::from_key(&key);
            self.next = at.map_err(|detail| StoreError::corrupt(HISTORY, &key, detail))?;
            if budget.is_spent() {
                return Ok(());
            }
            budget.spend(record.len());
            let record = decode_history(self.next, record)?;
            if span.contains(record.key()) {
                self.add(self.next, &record);
            }
        }
        self.next = self.end;
        Ok(())
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M355))]
    fn add(&mut self, at: Revision, record: &HistoryRecord) {
        let before = Some(record.superseded).filter(|put| *put != Revision::default());
        let after = matches!(record.change, KeyChange::Put(_)).then_some(at);
        if let Some(known) = self.keys.get_mut(record.key()) {
            known.after = after;
            return;
        }
        self.size += KEY_SIZE + record.key().len();
        // Copied, so that the key does not keep the value in memory.
        self.keys.insert(Bytes::copy_from_slice(record.key()), NetChange { before, after });
    }

    /// Returns the changed keys of a span in key order.
    pub(crate) fn of(&self, span: &KeySpan) -> btree_map::Range<'_, Bytes, NetChange> {
        let KeyRange { start, end } = live_range(span);
        match end {
            Some(end) => self.keys.range(start.clone()..end.max(start)),
            None => self.keys.range(start..),
        }
    }
}

/// The most memory of one reader: enough for 50,000 keys.
const SIZE_MAX: usize = 8 << 20;

/// The approximate memory of a key in addition to its bytes.
const KEY_SIZE: usize = 128;

/// The number of records between two checks whether the rest is still short enough.
const TURN_RECORDS: usize = 256;
