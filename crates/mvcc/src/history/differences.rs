//! The keys that differ between two revisions, in key order.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::delivery::{POSITION, is_failed_key};
use quorate_kv_api::{DiffPage, DiffQuery, Difference, KeySpan, KeyValue, bookkeeping, key_after};
use quorate_storage::Direction;
use quorate_types::since;

use super::PAGE_SIZE;
use crate::StoreError;
use crate::budget::Budget;
use crate::expiry::KeyTimer;
use crate::keys::net_changes::NetChanges;
use crate::keys::record::{Revision, decode_live, key_value};
use crate::keys::response::{put_at, visit_current};
use crate::keys::source::Source;
use crate::keys::versions::{OldKey, OldVersions, superseded};

/// What a difference depends on besides the tables of keys.
pub(crate) struct DiffRules<'a> {
    /// Returns whether a key has a hold.
    pub(crate) has_hold: &'a dyn Fn(&[u8]) -> Result<bool, StoreError>,
    /// Returns the timer of a current version.
    pub(crate) timer: &'a dyn Fn(&KeyValue) -> Result<Option<KeyTimer>, StoreError>,
    pub(crate) cluster_version: u32,
}

impl DiffRules<'_> {
    /// Returns whether two versions of a key have different times to live, or only one has any.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M521))]
    pub(crate) fn has_other_expiry(
        &self,
        source: &dyn Source,
        versions: [&Option<KeyValue>; 2],
    ) -> Result<bool, StoreError> {
        let [Some(one), Some(other)] = versions else { return Ok(false) };
        if self.cluster_version < since::COMPARED_EXPIRIES {
            return Ok(false);
        }
        let ttl_ms = |kv| -> Result<Option<u64>, StoreError> {
            let ttl = match superseded(source, kv)? {
                Some(version) => version.ttl,
                None => (self.timer)(kv)?.map(|timer| timer.ttl()),
            };
            Ok(ttl.map(|ttl| ttl.ttl_ms))
        };
        let [one, other] = [ttl_ms(one)?, ttl_ms(other)?];
        if self.cluster_version < since::COMPARED_TTLS {
            return Ok(one.is_some() != other.is_some());
        }
        Ok(one != other)
    }
}

/// Reads one page. Both revisions must be readable.
pub(crate) fn read_page(
    source: &dyn Source,
    rules: &DiffRules<'_>,
    query: &DiffQuery,
    records_max: usize,
) -> Result<DiffPage, StoreError> {
    let VersionPairs { changed, next } = VersionPairs::read(source, query, records_max)?;
    let mut differences = Vec::new();
    let mut size = 0;
    for (key, [before, after]) in changed {
        if size >= PAGE_SIZE {
            return Ok(DiffPage { differences, next: Some(key) });
        }
        let before = before.map(|version| version.load(source, &key)).transpose()?;
        let after = after.map(|version| version.load(source, &key)).transpose()?;
        size += before.iter().chain(&after).map(|kv| key.len() + kv.value.len()).sum::<usize>();
        if before.as_ref().map(content) == after.as_ref().map(content)
            && !rules.has_other_expiry(source, [&before, &after])?
        {
            continue;
        }
        let lease = after.as_ref().map_or(0, |after| after.lease);
        let mut difference = Difference::default();
        difference.has_lease_ended = lease != 0 && !source.has_lease(lease)?;
        difference.key = key;
        difference.before = before;
        difference.after = after;
        difference.is_bookkeeping = is_bookkeeping(&difference, rules)?;
        differences.push(difference);
    }
    Ok(DiffPage { differences, next })
}

#[cfg_attr(feature = "mutants", quorate_types::seeded(M251))]
fn is_bookkeeping(difference: &Difference, rules: &DiffRules<'_>) -> Result<bool, StoreError> {
    let Difference { key, before, after, .. } = difference;
    let is_marked = before.iter().chain(after).any(|kv| bookkeeping::is_marked(&kv.value));
    // Up to cluster version 5, the value of a position has no mark.
    let is_position = key.ends_with(POSITION.as_bytes()) && (rules.has_hold)(key)?;
    Ok(is_marked || is_position || is_failed_key(key))
}

/// Returns whether any key has different versions at the two revisions, even with equal values.
pub(crate) fn has_other_version(
    source: &dyn Source,
    mut query: DiffQuery,
    records_max: usize,
) -> Result<bool, StoreError> {
    loop {
        let VersionPairs { changed, next } = VersionPairs::read(source, &query, records_max)?;
        match next {
            Some(next) if changed.is_empty() => query = query.continued(next),
            _ => return Ok(!changed.is_empty()),
        }
    }
}

#[cfg_attr(feature = "mutants", quorate_types::seeded(M217))]
fn content(kv: &KeyValue) -> (&Bytes, i64) {
    (&kv.value, kv.lease)
}

/// The first keys of a span that have different versions at two revisions.
struct VersionPairs {
    changed: BTreeMap<Bytes, [Option<VersionRef>; 2]>,
    /// The first key that was not examined.
    next: Option<Bytes>,
}

#[derive(Clone)]
struct VersionRef {
    revision: Revision,
    table: VersionTable,
}

/// The table from which a version is loaded.
#[derive(Clone)]
enum VersionTable {
    /// The version is current, and this is its record.
    Live(Bytes),
    /// The version is superseded.
    History,
    /// The version may be current.
    Unknown,
}

impl VersionPairs {
    /// Reads the changes between the revisions if they are few, and else the keys.
    fn read(source: &dyn Source, query: &DiffQuery, max: usize) -> Result<Self, StoreError> {
        let DiffQuery { span, from, to } = query;
        let mut changes = NetChanges::new(*from.min(to), *from.max(to));
        // A few keys in a busy store are cheaper than the changes of all other keys.
        let share = changes.revisions_left() / SCANS;
        if share >= SHARE_MIN || span.is_key() {
            let found = Self::read_keys(source, query, share.min(max))?;
            if found.next.is_none() || share >= max {
                return Ok(found);
            }
        }
        if !changes.read_if_few(source, span, max.saturating_mul(SCANS))? {
            return Self::read_keys(source, query, max);
        }
        let mut changed = BTreeMap::new();
        for (key, change) in changes.of(span).filter(|(_, it)| it.before != it.after) {
            let earlier =
                change.before.map(|revision| VersionRef { revision, table: VersionTable::History });
            let later =
                change.after.map(|revision| VersionRef { revision, table: VersionTable::Unknown });
            let sides = if from < to { [earlier, later] } else { [later, earlier] };
            changed.insert(key.clone(), sides);
        }
        Ok(Self { changed, next: None })
    }

    /// Reads the old versions at each revision, then the current ones. Each of the three scans may
    /// pause, which ends the span for all of them.
    fn read_keys(source: &dyn Source, query: &DiffQuery, max: usize) -> Result<Self, StoreError> {
        let whole = as_range(&query.span);
        let revisions = [query.from, query.to];
        let mut found = Self { changed: BTreeMap::new(), next: None };
        if whole.is_empty() {
            return Ok(found);
        }
        for (side, at) in revisions.into_iter().enumerate() {
            let mut budget = Budget::new(max);
            let span = found.examined(&whole);
            let mut old = OldVersions::new(source, (&span, Direction::Forward), at)?;
            loop {
                let is_spent = budget.is_spent();
                let Some(OldKey { key, version }) = old.next(&mut budget)? else { break };
                if is_spent {
                    found.next = Some(key);
                    break;
                }
                if let Some(revision) = version {
                    budget.spend_keys(key.len() / 1024);
                    let version = VersionRef { revision, table: VersionTable::History };
                    found.changed.entry(key).or_default()[side] = Some(version);
                }
            }
        }
        let mut budget = Budget::new(max);
        visit_current(source, &found.examined(&whole), |key, record| {
            if budget.is_spent() {
                found.next = Some(key);
                return Ok(false);
            }
            budget.spend(key.len() + record.len());
            let revision = decode_live(&key, &record)?.revision;
            let sides = revisions.map(|at| revision.main <= at);
            if let [true, false] | [false, true] = sides {
                let version = VersionRef { revision, table: VersionTable::Live(record) };
                found.changed.entry(key).or_default()[usize::from(sides[1])] = Some(version);
            }
            Ok(true)
        })?;
        let examined = found.examined(&whole);
        let revision = |version: &Option<VersionRef>| version.as_ref().map(|it| it.revision);
        found.changed.retain(|key, [a, b]| examined.contains(key) && revision(a) != revision(b));
        found.next = found.next.filter(|next| whole.contains(next));
        Ok(found)
    }

    /// Returns the part of `span` before the first pause.
    fn examined(&self, span: &KeySpan) -> KeySpan {
        match (span, &self.next) {
            (KeySpan::From(start) | KeySpan::Range { start, .. }, Some(end)) => {
                KeySpan::Range { start: start.clone(), end: end.clone() }
            }
            _ => span.clone(),
        }
    }
}

impl VersionRef {
    fn load(self, source: &dyn Source, key: &Bytes) -> Result<KeyValue, StoreError> {
        // A current value may be missing from `history`.
        let current = match self.table {
            VersionTable::Live(record) => Some(record),
            VersionTable::History => None,
            VersionTable::Unknown => source.live(key)?,
        };
        if let Some(record) = current {
            let header = decode_live(key, &record)?;
            if header.revision == self.revision {
                return Ok(header.key_value(key.clone(), &record));
            }
        }
        let (attributes, value) = put_at(source, self.revision)?;
        Ok(key_value(key.clone(), self.revision.main, attributes, value))
    }
}

/// Turns a single key into a range, so that it can be cut like any other span.
fn as_range(span: &KeySpan) -> KeySpan {
    match span {
        KeySpan::Key(key) => KeySpan::Range { start: key.clone(), end: key_after(key) },
        other => other.clone(),
    }
}

/// The number of scans for a page of keys. The changes may take as many records as all of them.
const SCANS: usize = 3;

/// The keys are tried first if each scan may read so many records. Fewer changes are cheap anyway.
const SHARE_MIN: usize = 32;
