//! The two ways to read a range at an older revision.
//!
//! [`collect_at`] reads the old versions of all keys of the range. [`collect_before`] takes back
//! the changes since the revision, and must first read those of all keys. A read begins with the
//! first way, and spends as much on the changes as on that. So it costs at most about twice as much
//! as the better way.

use bytes::Bytes;
use quorate_kv_api::KeySpan;
use quorate_storage::Direction;

use crate::StoreError;
use crate::budget::Budget;
use crate::keys::net_changes::NetChanges;
use crate::keys::record::decode_live;
use crate::keys::response::{FoundKeys, beyond, live_range, precedes};
use crate::keys::source::Source;
use crate::keys::versions::{OldKey, OldVersions, old_version};

/// The changes since the revision of a read, as far as they are read.
pub(crate) struct RecentChanges {
    changes: NetChanges,
    /// The main revision to read at.
    at: i64,
    /// The main revision of the store.
    current: i64,
    /// The number of records that [`collect_at`] has read.
    spent: usize,
    /// The number of changes that may be read in return.
    credit: usize,
}

impl RecentChanges {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M38f))]
    pub(crate) fn new(at: i64, current: i64) -> Self {
        Self { changes: NetChanges::new(at, current), at, current, spent: 0, credit: FIRST_CREDIT }
    }

    pub(crate) fn current(&self) -> i64 {
        self.current
    }

    /// Returns the changes if all are read, with the revision before them.
    pub(crate) fn changes(&self) -> Option<(&NetChanges, i64)> {
        self.changes.is_complete().then_some((&self.changes, self.at))
    }

    pub(crate) fn is_usable(&self) -> bool {
        self.changes.is_complete() || !self.changes.is_too_large()
    }

    /// Reads further changes, unless the credit is certainly too low for all of them.
    pub(crate) fn advance(
        &mut self,
        source: &dyn Source,
        span: &KeySpan,
        budget: &mut Budget,
    ) -> Result<(), StoreError> {
        if !self.changes.is_complete() && self.changes.revisions_left() <= self.credit {
            let part = Budget::exactly(self.credit.min(budget.left()));
            let (read, spent) = budget.lend(part, |part| self.changes.read(source, span, part));
            self.credit -= spent;
            read?;
        }
        Ok(())
    }

    /// Runs a part of the other way, and adds its cost to the credit. Each part is as long as all
    /// before it, because it has to seek.
    pub(crate) fn pay<T>(&mut self, budget: &mut Budget, work: impl FnOnce(&mut Budget) -> T) -> T {
        let (result, spent) = budget.lend(Budget::new(self.spent.min(budget.left())), work);
        self.spent += spent;
        self.credit += spent;
        result
    }

    /// Returns how many more keys `span` had at the revision than it has now, if that is known.
    pub(crate) fn surplus(&self, source: &dyn Source, span: &KeySpan) -> Option<i64> {
        if self.changes.is_complete() {
            return Some(self.count_before(span));
        }
        let changes_max = (FIRST_CREDIT + self.spent).saturating_mul(COMPARISONS_PER_RECORD);
        let growth = source.key_counts().growth(span, (self.at, self.current), changes_max)?;
        Some(-growth)
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M356))]
    fn count_before(&self, span: &KeySpan) -> i64 {
        let mut count = 0;
        for (_, change) in self.changes.of(span) {
            count += i64::from(change.before.is_some()) - i64::from(change.after.is_some());
        }
        count
    }
}

/// Collects the keys of a range at `at`, with the help of all `changes` since then. Returns the
/// rest of the span, as [`merge`] does.
pub(crate) fn collect_before(
    source: &dyn Source,
    span: &KeySpan,
    (changes, at): (&NetChanges, i64),
    found: &mut FoundKeys,
    budget: &mut Budget,
) -> Result<Option<KeySpan>, StoreError> {
    let direction = found.direction();
    let mut changed = changes.of(span);
    let mut next_old = |budget: &mut Budget| {
        let next = match direction {
            Direction::Forward => changed.next(),
            Direction::Backward => changed.next_back(),
        };
        budget.spend_keys(usize::from(next.is_some()));
        Ok(next.map(|(key, change)| OldKey { key: key.clone(), version: change.before }))
    };
    merge(source, (span, direction), at, &mut next_old, found, budget)
}

/// Collects a single key as it was at `at`.
pub(crate) fn collect_key_at(
    source: &dyn Source,
    key: &Bytes,
    at: i64,
    found: &mut FoundKeys,
    budget: &mut Budget,
) -> Result<(), StoreError> {
    let current = source.live(key)?;
    budget.spend(current.as_ref().map_or(0, Bytes::len));
    if let Some(record) = current
        && was_there(key, &record, at)?
    {
        return found.add_live(key.clone(), record);
    }
    let old = old_version(source, key, at)?;
    old.map_or(Ok(()), |revision| found.add_old(source, key.clone(), revision))
}

/// Collects the keys of a range at `at`, with the help of all their versions. Returns the rest of
/// the span, as [`merge`] does.
pub(crate) fn collect_at(
    source: &dyn Source,
    (span, direction): (&KeySpan, Direction),
    at: i64,
    found: &mut FoundKeys,
    budget: &mut Budget,
) -> Result<Option<KeySpan>, StoreError> {
    if span.is_empty() {
        return Ok(None);
    }
    let mut versions = OldVersions::new(source, (span, direction), at)?;
    merge(source, (span, direction), at, &mut |budget| versions.next(budget), found, budget)
}

/// Returns the next key that may have had another version than its current one.
type NextOldKey<'a> = dyn FnMut(&mut Budget) -> Result<Option<OldKey>, StoreError> + 'a;

/// Merges the keys that have not changed since `at` with the versions that were current at `at` and
/// are not any more. Returns the rest of the span, if the budget was spent before the end or the
/// remaining keys only need to be counted.
fn merge(
    source: &dyn Source,
    (span, direction): (&KeySpan, Direction),
    at: i64,
    next_old: &mut NextOldKey<'_>,
    found: &mut FoundKeys,
    budget: &mut Budget,
) -> Result<Option<KeySpan>, StoreError> {
    let was_counting = found.only_counts();
    let mut current = source.live_scan_in(&live_range(span), direction)?;
    let mut next_row = current.next().transpose()?;
    let mut next_key = next_old(budget)?;
    loop {
        let key = match (&next_row, &next_key) {
            (Some((live, _)), Some(old)) if precedes(&old.key, live, direction) => old.key.clone(),
            (Some((live, _)), _) => live.clone(),
            (None, Some(old)) => old.key.clone(),
            (None, None) => return Ok(None),
        };
        let row = next_row.take_if(|(live, _)| *live == key);
        let old = next_key.take_if(|old| old.key == key);
        if let Some(OldKey { version: Some(revision), .. }) = old {
            found.add_old(source, key.clone(), revision)?;
        }
        if let Some((_, record)) = &row {
            budget.spend(record.len());
            if was_there(&key, record, at)? {
                found.add_live(key.clone(), record.clone())?;
            }
        }
        if !found.goes_on() {
            return Ok(None);
        }
        if budget.is_spent() || found.only_counts() != was_counting {
            return Ok(Some(beyond(span, &key, direction)));
        }
        if row.is_some() {
            next_row = current.next().transpose()?;
        }
        if old.is_some() {
            next_key = next_old(budget)?;
        }
    }
}

/// Returns whether a record of `live` was already current at `at`.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M38f))]
fn was_there(key: &[u8], record: &[u8], at: i64) -> Result<bool, StoreError> {
    let since = decode_live(key, record)?.revision.main;
    Ok(since <= at)
}

/// Reading so many changes takes about as long as a seek.
const FIRST_CREDIT: usize = 16;

/// Reading a record takes about as long as comparing so many keys in memory.
const COMPARISONS_PER_RECORD: usize = 32;
