//! The two ways to read a range at an older revision.
//!
//! [`collect_at`] reads the old versions of all keys of the range. [`collect_before`] takes back
//! the changes since the revision, and must first read those of all keys. A read begins with the
//! first way, and spends as much on the changes as on that. So it costs at most about twice as much
//! as the better way.

use bytes::Bytes;
use quorate_kv_api::{KeySpan, key_after};

use crate::StoreError;
use crate::budget::Budget;
use crate::keys::net_changes::NetChanges;
use crate::keys::record::decode_live;
use crate::keys::response::{FoundKeys, live_range, visit_current};
use crate::keys::source::Source;
use crate::keys::versions::{OldItem, OldVersions, old_version};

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

    /// Returns the changes if all are read.
    pub(crate) fn changes(&self) -> Option<&NetChanges> {
        Some(&self.changes).filter(|changes| changes.is_complete())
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

/// Merges the current keys with the versions that `changes` have superseded. Returns the key to
/// continue from, as [`collect_at`] does.
pub(crate) fn collect_before(
    source: &dyn Source,
    span: &KeySpan,
    changes: &NetChanges,
    found: &mut FoundKeys,
    budget: &mut Budget,
) -> Result<Option<Bytes>, StoreError> {
    let mut changed = changes.of(span).peekable();
    let mut current = source.live_scan(&live_range(span))?;
    let mut row = current.next().transpose()?;
    loop {
        let is_next = |(key, _): &(&Bytes, _)| row.as_ref().is_none_or(|(live, _)| *key <= live);
        let key = match (changed.next_if(is_next), &row) {
            (Some((key, change)), _) => {
                budget.spend(0);
                if let Some(revision) = change.before {
                    found.add_old(source, key.clone(), revision)?;
                }
                key
            }
            (None, Some((key, record))) => {
                found.add_live(key.clone(), record.clone())?;
                key
            }
            (None, None) => return Ok(None),
        };
        let passed = row.as_ref().filter(|(live, _)| live == key);
        passed.iter().for_each(|(_, record)| budget.spend(record.len()));
        if !found.goes_on() || found.only_counts() || budget.is_spent() {
            return Ok(found.goes_on().then(|| key_after(key)));
        }
        if passed.is_some() {
            row = current.next().transpose()?;
        }
    }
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

/// Merges the keys that have not changed since `at` with the versions that were current at `at` and
/// are not any more. The two sets are disjoint, because a key has one version at a revision.
/// Returns the key to continue from, if the budget was spent before the end or the remaining keys
/// only need to be counted.
pub(crate) fn collect_at(
    source: &dyn Source,
    span: &KeySpan,
    at: i64,
    found: &mut FoundKeys,
    budget: &mut Budget,
) -> Result<Option<Bytes>, StoreError> {
    if span.is_empty() {
        return Ok(None);
    }
    let reads = !found.only_counts();
    let mut old_versions = OldVersions::new(source, span, at)?;
    let mut old = old_versions.next(budget)?;
    let mut rest = None;
    visit_current(source, span, |key, record| {
        while let OldItem::Found(old_key, _) | OldItem::Reached(old_key) = &old
            && *old_key <= key
            && found.goes_on()
        {
            if let OldItem::Found(_, revision) = &old {
                found.add_old(source, old_key.clone(), *revision)?;
                if reads && found.only_counts() {
                    rest = Some(key_after(old_key));
                    return Ok(false);
                }
            }
            old = old_versions.next(budget)?;
        }
        if let OldItem::Paused(unseen) = &old
            && *unseen <= key
        {
            rest = Some(unseen.clone());
            return Ok(false);
        }
        // Not earlier, or a large value would leave no budget to pass the versions of its key.
        budget.spend(record.len());
        if budget.is_spent() {
            rest = Some(key_after(&key));
        }
        if found.goes_on() && was_there(&key, &record, at)? {
            let next = (reads && found.takes_one_more()).then(|| key_after(&key));
            found.add_live(key, record)?;
            rest = rest.take().or(next);
        }
        Ok(found.goes_on() && rest.is_none())
    })?;
    while rest.is_none() && found.goes_on() {
        match old {
            OldItem::Found(key, revision) => {
                let next = (reads && found.takes_one_more()).then(|| key_after(&key));
                found.add_old(source, key, revision)?;
                if next.is_some() {
                    return Ok(next.filter(|_| found.goes_on()));
                }
            }
            OldItem::Reached(_) => {}
            OldItem::Paused(unseen) => return Ok(Some(unseen)),
            OldItem::End => return Ok(None),
        }
        old = old_versions.next(budget)?;
    }
    Ok(rest.filter(|_| found.goes_on()))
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
