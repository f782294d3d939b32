//! Pages of the changes of some keys, in the order of their revisions.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use quorate_kv_api::{Change, HistoryCursor, HistoryPage, HistoryQuery, KeySpan, KvError};
use quorate_storage::{Direction, KeyRange};

use super::timeline::TimelineReader;
use super::{PAGE_SIZE, check_readable};
use crate::budget::Budget;
use crate::keys::record::{
    self, HistoryRecord, OldVersion, Revision, decode_history, decode_live, key_value,
};
use crate::keys::response::visit_current;
use crate::keys::source::{Source as _, ViewSource};
use crate::keys::versions::all_versions;
use crate::tables::meta::Head;
use crate::watch::key_before;
use crate::{HISTORY, RequestError, StoreError, VERSIONS};

/// Reads one page. It examines about `records_max` records of the history.
pub(crate) fn read_page(
    source: &ViewSource,
    head: &Head,
    query: &HistoryQuery,
    records_max: usize,
) -> Result<HistoryPage, RequestError> {
    let (start, end) = bounds(head, query)?;
    let (revisions, has_many_versions) = list_revisions(source, query, start..end, records_max)?;
    let mut stretches = match revisions {
        Some(revisions) => revisions
            .into_iter()
            .map(|main| (Revision::new(main, 0).max(start), Revision::new(main + 1, 0).min(end)))
            .collect(),
        None => vec![(start, end)],
    };
    stretches.retain(|(start, end)| start < end);
    let direction = if query.newest_first { Direction::Backward } else { Direction::Forward };
    if query.newest_first {
        stretches.reverse();
    }
    let mut lookup = TimelineReader::new(&*source.view);
    let mut budget = Budget::exactly(records_max);
    let mut changes: Vec<Change> = Vec::new();
    let mut size = 0;
    for (start, end) in stretches {
        let key = |at: Revision| Bytes::copy_from_slice(&at.to_key());
        for row in source.view.scan(HISTORY, &KeyRange::new(key(start), key(end)), direction) {
            let (key, record) = row.map_err(StoreError::from)?;
            let at = Revision::from_key(&key);
            let at = at.map_err(|detail| StoreError::corrupt(HISTORY, &key, detail))?;
            if budget.is_spent() || changes.len() == CHANGES_MAX || size >= PAGE_SIZE {
                let distance = changes.first().map_or(0, |first| first.revision.abs_diff(at.main));
                let passed = distance.max(records_max.saturating_sub(budget.left()) as u64);
                let is_dense = passed <= DENSE_PART * changes.len() as u64;
                let Revision { main: revision, sub: event } = at;
                let next = HistoryCursor { revision, event, has_many_versions, is_dense };
                return Ok(HistoryPage { changes, next: Some(next) });
            }
            budget.spend(record.len());
            let record = decode_history(at, record)?;
            if query.span.contains(record.key()) {
                let change = change_of(source, head, &mut lookup, at, &record)?;
                let values = change.before.iter().chain(&change.after);
                size += change.key.len() + values.map(|kv| kv.value.len()).sum::<usize>();
                changes.push(change);
            }
        }
    }
    Ok(HistoryPage { changes, next: None })
}

/// Returns the records that remain to be read; the end is excluded.
fn bounds(head: &Head, query: &HistoryQuery) -> Result<(Revision, Revision), KvError> {
    if query.last > head.revision {
        return Err(KvError::FutureRevision { requested: query.last, current: head.revision });
    }
    let mut end = Revision::new(query.last.max(0) + 1, 0);
    match query.from {
        Some(from) if query.newest_first => {
            end = end.min(Revision::new(from.revision.max(0), from.event.max(0).saturating_add(1)));
        }
        Some(from) => {
            check_readable(head, from.revision.saturating_sub(1))?;
            return Ok((Revision::new(from.revision, from.event.max(0)), end));
        }
        None => {}
    }
    // The first change has revision 2. One at the compact revision has lost its earlier value.
    let after = query.after.unwrap_or(head.compact_revision).max(1);
    check_readable(head, after)?;
    Ok((Revision::new(after + 1, 0), end))
}

/// Lists the revisions of the keys, if that is cheaper than reading all `records`. Also returns
/// whether the keys have too many versions for any page.
fn list_revisions(
    source: &ViewSource,
    query: &HistoryQuery,
    records: Range<Revision>,
    records_max: usize,
) -> Result<(Option<BTreeSet<i64>>, bool), StoreError> {
    let mut rows_max = records_max;
    match query.from {
        Some(from) if from.has_many_versions || from.is_dense => {
            return Ok((None, from.has_many_versions));
        }
        // The page before has passed many changes of other keys.
        Some(_) => {}
        None => {
            let count = usize::try_from(records.end.main - records.start.main).unwrap_or(0);
            rows_max = rows_max.min(count.saturating_add(LISTED_MIN));
        }
    }
    let revisions = revisions_of(source, &query.span, rows_max)?;
    let has_many_versions = revisions.is_none() && rows_max == records_max;
    Ok((revisions, has_many_versions))
}

/// Returns the main revisions at which the keys changed, unless they have too many versions. A few
/// keys in a busy store are then found without reading the changes of all other keys.
pub(crate) fn revisions_of(
    source: &ViewSource,
    span: &KeySpan,
    records_max: usize,
) -> Result<Option<BTreeSet<i64>>, StoreError> {
    let mut budget = Budget::exactly(records_max);
    let mut revisions = BTreeSet::new();
    if span.is_empty() {
        return Ok(Some(revisions));
    }
    visit_current(source, span, |key, record| {
        budget.spend(record.len());
        revisions.insert(decode_live(&key, &record)?.revision.main);
        Ok(!budget.is_spent())
    })?;
    for row in source.versions_scan(&all_versions(span), Direction::Forward)? {
        if budget.is_spent() {
            break;
        }
        budget.spend(0);
        let (key, value) = row?;
        let version = OldVersion::decode(&key, &value);
        let version = version.map_err(|detail| StoreError::corrupt(VERSIONS, &key, detail))?;
        revisions.extend([version.revision.main, version.ended]);
    }
    Ok((!budget.is_spent()).then_some(revisions))
}

fn change_of(
    source: &ViewSource,
    head: &Head,
    lookup: &mut TimelineReader<'_>,
    at: Revision,
    record: &HistoryRecord,
) -> Result<Change, StoreError> {
    let mut change = Change::default();
    change.key = record.shared_key();
    change.revision = at.main;
    change.time = lookup.mark(at.main)?.map(|mark| mark.time());
    change.user = lookup.user(at.main)?;
    change.before = key_before(source, head, at.main, record)?;
    if let record::KeyChange::Put(attributes) = record.change {
        let value = record.value().or_else(|digest| digest.read_value(source, at, &change.key))?;
        change.after = Some(key_value(change.key.clone(), at.main, attributes, value));
    }
    Ok(change)
}

/// The largest number of changes in a page. Each costs up to three lookups.
const CHANGES_MAX: usize = 500;

/// Changes are dense if at least one of so many records is among them.
const DENSE_PART: u64 = 4;

/// So many versions are listed even for a single revision, which may have any number of changes.
const LISTED_MIN: usize = 16;
