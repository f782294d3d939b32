//! The keys that a message names, and the events that belong to their history.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::jobs;

use super::{is_id, names_in};
use crate::service::store_events::{StoreEvent, StoreEventKind};
use crate::service::store_texts;

/// How surely a message means a key, from the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Naming {
    /// Its last segment is a word or a short number, which a message may have by chance.
    LastWord,
    /// Its last segment is an id, such as `order-17`.
    LastId,
    /// So many of its last segments.
    Segments(usize),
    Whole,
}

/// Returns the keys that a message names, the surest first. It may begin with one of the
/// `machines`, which names no key there.
pub(super) fn find(store: &[StoreEvent], message: &str, machines: &[String]) -> Vec<Bytes> {
    let own = machines.iter().find_map(|name| message.strip_prefix(&format!("{name} ")));
    let message = own.unwrap_or(message);
    let message = message.strip_prefix("panics: ").unwrap_or(message);
    // A key that was never written may be the point of the message.
    let mut last_events = BTreeMap::new();
    for (position, event) in store.iter().enumerate() {
        for key in keys_of(event) {
            last_events.insert(key, position);
        }
    }
    let mut named = Vec::new();
    for (key, position) in last_events {
        if let Some(naming) = naming(&store_texts::key(key), message) {
            named.push((naming, position, key));
        }
    }
    named.sort_unstable_by(|one, other| other.cmp(one));
    let is_sure = |naming: Naming| naming > Naming::LastWord;
    if named.first().is_some_and(|(naming, ..)| is_sure(*naming)) {
        named.retain(|(naming, ..)| is_sure(*naming));
    }
    named.into_iter().take(KEYS_MAX).map(|(.., key)| key.clone()).collect()
}

fn keys_of(event: &StoreEvent) -> Vec<&Bytes> {
    match &event.kind {
        StoreEventKind::Change { key, .. } => vec![key],
        StoreEventKind::Write { spans, .. } => {
            let keys = spans.iter().filter_map(|span| match span {
                quorate_kv_api::KeySpan::Key(key) => Some(key),
                _ => None,
            });
            keys.collect()
        }
        _ => Vec::new(),
    }
}

fn naming(key: &str, message: &str) -> Option<Naming> {
    if !key.is_empty() && mentions(message, key) {
        return Some(Naming::Whole);
    }
    let segments = Vec::from_iter(key.split(['/', ':']).filter(|segment| !segment.is_empty()));
    for count in (2..=segments.len()).rev() {
        let last = &segments[segments.len() - count..];
        if ["/", ":", " "].iter().any(|separator| mentions(message, &last.join(separator))) {
            return Some(Naming::Segments(count));
        }
    }
    let last = segments.last().filter(|last| mentions(message, last))?;
    Some(if is_id(last) { Naming::LastId } else { Naming::LastWord })
}

/// Returns whether a text has a name that is no part of a longer one, as `s1` is of `s12`.
fn mentions(text: &str, name: &str) -> bool {
    let continues = |letter: char| letter.is_alphanumeric() || "-_".contains(letter);
    text.match_indices(name).any(|(start, _)| {
        !text[..start].ends_with(continues) && !text[start + name.len()..].starts_with(continues)
    })
}

/// Returns whether an event is a write that names a key.
pub(super) fn writes(event: &StoreEvent, key: &[u8]) -> bool {
    matches!(&event.kind, StoreEventKind::Write { spans, .. }
        if spans.iter().any(|span| span.contains(key)))
}

/// Returns the positions of the events that a report shows for these keys.
pub(super) fn events(
    keys: &[Bytes],
    store: &[StoreEvent],
    writers: &BTreeMap<i64, usize>,
    message: &str,
) -> BTreeSet<usize> {
    let ids: BTreeSet<String> = names_in(&message.replace(' ', "/"))
        .into_iter()
        .chain(names_in(message))
        .filter(|name| name.contains(|letter: char| letter.is_ascii_digit()))
        .collect();
    let count = (CHANGES_MAX / keys.len().max(1)).max(CHANGES_MIN);
    let mut shown = BTreeSet::new();
    for key in keys {
        let select = |count: usize, is_meant: &dyn Fn(&StoreEvent) -> bool| {
            let all = (0..store.len()).filter(|position| is_meant(&store[*position]));
            choose(all.collect(), count, store, &ids)
        };
        let changes = select(
            count,
            &|event| matches!(&event.kind, StoreEventKind::Change { key: own, .. } if own == key),
        );
        let mut calls = select(count / 2, &|event| is_without_revision(event, key));
        calls.extend(select(
            count / 2,
            &|event| matches!(&event.kind, StoreEventKind::Watch(span) if span.contains(key)),
        ));
        for change in changes {
            shown.insert(change);
            if let StoreEventKind::Change { revision, .. } = store[change].kind {
                calls.extend(writers.get(&revision));
            }
        }
        for call in calls {
            shown.insert(call);
            shown.extend(read_before(call, key, store));
            shown.extend(outdated_reads(call, store));
        }
        shown.extend(last_reads(key, store));
    }
    for change in changes_of_jobs(&shown, &ids, store) {
        shown.insert(change);
        // A job is named after the revision that has added it.
        if let StoreEventKind::Change { key, revision, .. } = &store[change].kind
            && jobs::split(key, jobs::PAYLOAD).and_then(|(_, id)| jobs::revision_of(id))
                == Some(*revision)
        {
            shown.extend(writers.get(revision));
        }
    }
    shown
}

/// Returns the last reads of just this key. A wrong response often rests on one of them.
fn last_reads(key: &[u8], store: &[StoreEvent]) -> Vec<usize> {
    let reads = |position: &usize| match &store[*position].kind {
        StoreEventKind::Read(spans) => spans.iter().any(|span| span.is_key() && span.contains(key)),
        _ => false,
    };
    (0..store.len()).rev().filter(reads).take(READS_MAX).collect()
}

/// Returns the reads of keys that a call has written, if those had changed since, each with the
/// last such change.
fn outdated_reads(call: usize, store: &[StoreEvent]) -> Vec<usize> {
    let StoreEventKind::Write { revisions, .. } = &store[call].kind else { return Vec::new() };
    let Some(written) = revisions.first() else { return Vec::new() };
    let mut events = Vec::new();
    for key in keys_of(&store[call]) {
        let Some(read) = read_before(call, key, store) else { continue };
        let is_unseen = |event: &StoreEvent| match &event.kind {
            StoreEventKind::Change { key: own, revision, .. } => {
                own == key
                    && revision < written
                    && store[read].end.is_some_and(|end| end < event.line.at)
            }
            _ => false,
        };
        if let Some(change) = store.iter().rposition(is_unseen) {
            events.extend([read, change]);
        }
    }
    events
}

/// Returns the read of a key on which a write or a watch may rest: the last one of its machine,
/// unless that has written the key since.
fn read_before(call: usize, key: &[u8], store: &[StoreEvent]) -> Option<usize> {
    let reads = |event: &StoreEvent| match &event.kind {
        StoreEventKind::Read(spans) => spans.iter().any(|span| span.contains(key)),
        _ => false,
    };
    let own =
        (0..call).rev().filter(|earlier| store[*earlier].line.member == store[call].line.member);
    let mut since_write = own.take_while(|earlier| !writes(&store[*earlier], key));
    since_write.find(|earlier| reads(&store[*earlier]))
}

/// Returns the last changes of the jobs that have changed together with some events, or whose
/// payload has one of the `ids`.
fn changes_of_jobs(
    events: &BTreeSet<usize>,
    ids: &BTreeSet<String>,
    store: &[StoreEvent],
) -> Vec<usize> {
    let revisions = events.iter().filter_map(|event| match store[*event].kind {
        StoreEventKind::Change { revision, .. } => Some(revision),
        _ => None,
    });
    let revisions = BTreeSet::from_iter(revisions);
    let mut jobs = BTreeMap::<String, (bool, Vec<usize>)>::new();
    for (position, event) in store.iter().enumerate() {
        if let StoreEventKind::Change { key, revision, .. } = &event.kind
            && let Some((_, job)) = store_texts::job_of(key)
        {
            let (is_related, changes) = jobs.entry(job).or_default();
            let payload = event.line.text.split_once(" is added: ").map_or("", |(_, rest)| rest);
            let has_id = names_in(payload).intersection(ids).any(|name| is_id(name));
            *is_related |= has_id || revisions.contains(revision);
            changes.push(position);
        }
    }
    let related = jobs.into_values().filter(|(is_related, _)| *is_related).take(JOBS_MAX);
    related.flat_map(|(_, changes)| changes.into_iter().rev().take(CHANGES_MAX)).collect()
}

/// Returns whether an event is a write of just this key that was refused or repeated, or whose
/// outcome is unknown.
fn is_without_revision(event: &StoreEvent, key: &[u8]) -> bool {
    matches!(&event.kind, StoreEventKind::Write { spans, revisions, .. }
        if revisions.is_empty() && spans.iter().any(|span| span.is_key() && span.contains(key)))
}

/// Returns `count` of some events: those that have most of the `ids`, with their neighbours, and
/// else the latest.
fn choose(
    events: Vec<usize>,
    count: usize,
    store: &[StoreEvent],
    ids: &BTreeSet<String>,
) -> Vec<usize> {
    let shared = |event: &usize| names_in(&store[*event].line.text).intersection(ids).count();
    let shared = Vec::from_iter(events.iter().map(shared));
    let mut order = Vec::from_iter(0..events.len());
    order.sort_by_key(|index| {
        let of_next = shared.get(index + 1).copied().unwrap_or(0);
        let of_previous = index.checked_sub(1).map_or(0, |previous| shared[previous]);
        std::cmp::Reverse((shared[*index].max(of_next).max(of_previous), *index))
    });
    order.into_iter().take(count).map(|index| events[index]).collect()
}

/// A message that names more keys lists them, and each of them has the same story.
const KEYS_MAX: usize = 6;
const JOBS_MAX: usize = 2;
const READS_MAX: usize = 2;

/// The changes that all keys share, and those of each key. Its other writes and its watches get
/// half as many lines each.
const CHANGES_MAX: usize = 10;
const CHANGES_MIN: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_named_whole_or_by_its_last_segments() {
        let check = |message, expected| assert_eq!(naming("seats/e4/s3", message), expected);
        check("seats/e4/s3 is open", Some(Naming::Whole));
        check("\"seats/e4/s3\".", Some(Naming::Whole));
        check("the seat e4/s3 is open", Some(Naming::Segments(2)));
        check("the seat e4 s3 is open", Some(Naming::Segments(2)));
        check("s3 is open", Some(Naming::LastWord));
        check("seats/e4/s31 is open", None);
        assert_eq!(naming("orders/order-7", "order-7 is lost"), Some(Naming::LastId));
        assert_eq!(naming("orders/order-7", "order-71 is lost"), None);
    }
}
