//! Random calls on random stores: their cost is bounded by their response and the changes.

use std::collections::BTreeSet;
use std::fmt::Debug;

use quorate_kv_api::{KeySpan, RangeRequest, Response, SortOrder, ViewQuery};
use quorate_mvcc::{DiffQuery, HistoryQuery, WatchQuery};
use quorate_types::SplitMix64;

use super::counting::measure;
use super::subject::{COUNTED_KEYS, KINDS, Kind, Subject, key, prefix};

const PREFIXES: [&str; 3] = ["a/", "b/", "c/"];
const KEYS: u64 = 1_500;

/// A store with a random history, and the source of random calls.
struct Case {
    subject: Subject,
    random: SplitMix64,
    /// The oldest readable revision.
    oldest: i64,
    name: String,
}

impl Case {
    /// Writes much that later calls must not read: old versions, deleted keys and other keys.
    fn new(kind: Kind, seed: u64) -> Self {
        let name = format!("{kind:?}, seed {seed}");
        let random = SplitMix64::new(seed);
        let mut case = Self { subject: Subject::new(kind), random, oldest: 1, name };
        for prefix in PREFIXES {
            for _ in 0..1 + case.random.below(5) {
                case.subject.put((0..KEYS).map(|number| key(prefix, number)));
            }
        }
        case.subject.delete(key("b/", 0), key("b/", KEYS - case.random.below(2) * 100));
        if seed % 2 == 1 {
            case.oldest = case.subject.revision() - case.random.below(30) as i64;
            case.subject.compact(case.oldest);
            case.subject.collect_garbage();
        }
        case.write(300);
        case
    }

    fn write(&mut self, count: u64) {
        for _ in 0..count {
            let prefix = self.pick(&PREFIXES);
            let first = self.random.below(KEYS + 100);
            let len = self.pick(&[1, 1, 1, 1, 1, 1, 2, 5, 40]);
            match self.random.below(100) {
                0 => self.subject.flush(),
                1..30 => self.subject.delete(key(prefix, first), key(prefix, first + len)),
                30..40 => self.subject.put(std::iter::once(key(prefix, 7))),
                _ => self.subject.put((first..first + len).map(|number| key(prefix, number))),
            }
        }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    fn revision(&mut self) -> i64 {
        let distance_max = self.pick(&[2, 5, 30, 300, 600]);
        (self.subject.revision() - self.random.below(distance_max) as i64).max(self.oldest)
    }

    fn keys(&mut self) -> RangeRequest {
        let name = self.pick(&PREFIXES);
        let first = self.random.below(KEYS);
        let from = |first| RangeRequest::key(key(name, first));
        match self.random.below(6) {
            0 => from(self.pick(&[7, first])),
            1 => RangeRequest { range_end: key(name, first + 10), ..from(first) },
            2 => RangeRequest { range_end: "\0".into(), ..from(first) },
            _ => prefix(name),
        }
    }

    /// Checks the rows that a call reads, and those that it skips when it is repeated.
    fn check<T>(&self, what: &impl Debug, rows_max: u64, call: impl Fn() -> T) -> T {
        let name = &self.name;
        let (result, cost) = measure(&call);
        assert!(cost.read <= rows_max, "{name}: {cost:?}, expected {rows_max} for {what:?}");
        assert_eq!(cost.written, 0, "{name}: {what:?}");
        let (_, cost) = measure(call);
        assert!(cost.skipped <= SKIPPED_MAX * cost.read, "{name}: {cost:?} for {what:?}");
        result
    }

    /// Reads a page, and returns the request for the next.
    fn check_page(&self, request: &RangeRequest, is_part: bool) -> Option<RangeRequest> {
        let Self { subject, name, .. } = self;
        let span = request.span();
        let mut expected = subject.keys_at(&span, request.revision);
        let count = expected.len();
        let limit = if request.limit == 0 { count } else { request.limit as usize };
        let is_backward = request.sort_order() == SortOrder::Descend;
        if is_backward {
            expected.reverse();
        }
        expected.truncate(if request.count_only { 0 } else { limit });
        let changes = subject.changes(request.revision, i64::MAX);
        let by_changes = expected.len() as u64 + 5 * changes + 4 * COUNTED_KEYS as u64;
        let by_versions = 4 * subject.changes_of(&span, 0);
        let rows_max = if span.is_key() { 8 } else { by_changes.min(by_versions) + 150 };
        let found = self.check(request, rows_max, || subject.range(request, is_part));
        let keys: Vec<_> = found.kvs.iter().map(|kv| (kv.key.clone(), kv.mod_revision)).collect();
        assert!(keys == expected, "{name}: wrong keys for {request:?}");
        assert!(is_part || found.count == count as i64, "{name}: wrong count for {request:?}");
        let last = found.kvs.last().filter(|_| found.more)?;
        if is_backward {
            return Some(RangeRequest { range_end: last.key.clone(), ..request.clone() });
        }
        Some(RangeRequest { key: [&last.key[..], &[0]].concat().into(), ..request.clone() })
    }

    fn query(&self, query: ViewQuery) -> Response {
        let view = self.subject.store.reader().query_view().expect("the disk works");
        view.read(&query).expect("the revisions are readable")
    }

    /// Returns the number of changes in all pages.
    fn history(&self, query: &HistoryQuery) -> u64 {
        let mut query = query.clone();
        let mut count = 0;
        while let Response::History(page) = self.query(ViewQuery::History(query.clone())) {
            count += page.changes.len() as u64;
            let Some(next) = page.next else { break };
            query.from = Some(next);
        }
        count
    }

    /// Returns the key and both revisions of each difference in all pages.
    fn differences(&self, query: &DiffQuery) -> Vec<(bytes::Bytes, Option<i64>, Option<i64>)> {
        let mut query = query.clone();
        let mut found = Vec::new();
        while let Response::Diff(page) = self.query(ViewQuery::Diff(query.clone())) {
            for it in page.differences {
                let before = it.before.map(|kv| kv.mod_revision);
                found.push((it.key, before, it.after.map(|kv| kv.mod_revision)));
            }
            let Some(next) = page.next else { break };
            query = query.continued(next);
        }
        found
    }

    /// Returns the number of events up to the present.
    fn events(&self, query: &WatchQuery) -> u64 {
        let mut query = query.clone();
        let mut count = 0;
        while query.from.revision <= self.subject.revision() {
            let batch = self.subject.store.reader().watch_part(&query);
            let batch = batch.expect("the revision is readable");
            count += batch.events.len() as u64;
            query.from = batch.next;
        }
        count
    }
}

/// The most deleted rows between two rows: a range with more is copied.
const SKIPPED_MAX: u64 = 200;

/// Calls `check` many times for each seed and engine.
fn for_all(calls: usize, check: impl Fn(&mut Case)) {
    for (kind, seed) in KINDS.into_iter().flat_map(|kind| (0..4).map(move |seed| (kind, seed))) {
        let mut case = Case::new(kind, seed);
        for _ in 0..calls {
            case.write(2);
            check(&mut case);
        }
    }
}

#[test]
fn ranges_and_counts_cost_their_response_and_the_changes_since() {
    for_all(50, |case| {
        // Only the first count of a store looks at every key.
        let all = RangeRequest { range_end: "\0".into(), ..RangeRequest::key("\0") };
        case.subject.range(&RangeRequest { count_only: true, ..all }, false);
        let mut request = Some(RangeRequest {
            revision: case.revision(),
            limit: case.pick(&[0, 1, 10, 500]),
            sort_order: case.pick(&[SortOrder::None, SortOrder::Descend]).into(),
            keys_only: case.pick(&[false, true]),
            count_only: case.pick(&[false, false, false, true]),
            ..case.keys()
        });
        let is_part = case.pick(&[false, true]) && request.iter().all(|it| !it.count_only);
        for _page in 0..3 {
            request = request.and_then(|request| case.check_page(&request, is_part));
        }
    });
}

#[test]
fn watches_and_histories_cost_their_response_and_the_changes_since() {
    for_all(25, |case| {
        let span = case.keys().span();
        let after = case.revision();
        let last = case.subject.revision();
        let changes = case.subject.changes(after, last);
        let expected = case.subject.changes_of(&span, after);
        let watch = WatchQuery { prev_kv: true, ..WatchQuery::new(span.clone(), after + 1) };
        // It may list the revisions of its keys, in vain or with a seek for each.
        let rows_max = changes + changes / 4 + 2 * expected + 30;
        assert_eq!(case.check(&watch, rows_max, || case.events(&watch)), expected);
        let newest_first = case.pick(&[false, true]);
        let query = HistoryQuery { span, after: Some(after), last, newest_first, from: None };
        let rows_max = 3 * changes + 4 * expected + 30;
        assert_eq!(case.check(&query, rows_max, || case.history(&query)), expected);
    });
}

#[test]
fn differences_cost_the_changes_between_their_revisions() {
    for_all(25, |case| {
        let span: KeySpan = case.keys().span();
        let query = DiffQuery { span: span.clone(), from: case.revision(), to: case.revision() };
        let subject = &case.subject;
        let sides = [query.from, query.to].map(|at| subject.keys_at(&span, at));
        let put_of = |side: usize, key| {
            let index = sides[side].binary_search_by_key(&key, |(key, _)| key);
            index.ok().map(|index| sides[side][index].1)
        };
        let keys: BTreeSet<_> = sides.iter().flatten().map(|(key, _)| key).collect();
        let all = keys.into_iter().map(|key| (key.clone(), put_of(0, key), put_of(1, key)));
        let expected: Vec<_> = all.filter(|(_, before, after)| before != after).collect();
        let changes = subject.changes(query.from.min(query.to), query.from.max(query.to));
        // With more changes than a page may read, the keys are compared.
        let by_keys = 6 * subject.changes_of(&span, 0);
        let searched = match query.from.abs_diff(query.to) {
            _ if changes > 3_000 => by_keys + 3_050,
            ..96 if !span.is_key() => changes,
            _ if by_keys <= 200 => by_keys,
            distance => changes + distance.max(300),
        };
        let rows_max = searched + 3 * expected.len() as u64 + 50;
        let found = case.check(&query, rows_max, || case.differences(&query));
        assert!(found == expected, "{}: wrong differences for {query:?}", case.name);
    });
}

#[test]
fn garbage_collection_costs_the_changes_since_the_last_one() {
    for_all(12, |case| {
        let count = case.pick(&[0, 10, 100]);
        case.write(count);
        let revision = case.revision();
        if revision == case.oldest {
            return;
        }
        // The deletions at the last compaction were kept.
        let changes = case.subject.changes(case.oldest - 1, revision);
        case.oldest = revision;
        case.subject.compact(revision);
        let ((), cost) = measure(|| case.subject.collect_garbage());
        let is_bounded = cost.read <= 2 * changes + 20 && cost.written <= 3 * changes + 5;
        assert!(is_bounded, "{}: {cost:?} for {changes} changes", case.name);
    });
}
