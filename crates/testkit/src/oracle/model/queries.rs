//! Checks the responses to native queries against the model at the moment that a member had.
//!
//! A member may end a page anywhere. The model takes that end from the response, and expects
//! exactly the items before it.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use quorate_kv_api::{Caller, KeySpan, KvError, Response, TimeMark, ViewQuery};
use quorate_mvcc::{DiffPage, DiffQuery, HistoryPage, HistoryQuery};

use super::native::check_readable;
use super::{Model, Moment, Moments};

/// The model at one moment.
struct ModelView<'a> {
    model: &'a Model,
    moment: Moment,
    head: i64,
    compacted: i64,
}

type QueryVerdict = Result<(), String>;

impl Model {
    /// Returns what is wrong with the result of a query.
    pub(crate) fn check_query(
        &self,
        caller: &Caller,
        query: &ViewQuery,
        moment: Moment,
        result: &Result<Response, KvError>,
    ) -> QueryVerdict {
        let at = Moments { first: moment, last: moment };
        let compacted = self.compacted_during(at).next().map_or(-1, |(_, revision)| revision);
        let view = ModelView { model: self, moment, head: self.head_at(moment), compacted };
        let allowed = self.allows_query(caller, query, moment).map_err(KvError::from);
        let refusal = allowed.and_then(|()| view.refusal(query)).err();
        same(&result.as_ref().err(), &refusal.as_ref())?;
        match (query, result) {
            (_, Err(_)) => Ok(()),
            (ViewQuery::History(query), Ok(Response::History(page))) => {
                view.check_history(query, page)
            }
            (ViewQuery::Diff(query), Ok(Response::Diff(page))) => view.check_diff(query, page),
            (ViewQuery::RevisionAt(time_us), Ok(Response::RevisionAt(found))) => {
                view.check_revision_at(*time_us, *found)
            }
            (ViewQuery::Delivery(key), Ok(Response::Delivery(found))) => {
                let found = found.as_ref().map(|it| (it.position, it.consumer, it.is_displaced));
                same(&found, &self.delivery_at(key, moment))
            }
            (ViewQuery::Usage { prefix, with_nested }, Ok(Response::Usage(all))) => {
                let found = all.iter().map(|it| (&it.prefix, [it.keys, it.bytes], it.limits));
                let limits = self.native.limits.during(at).flat_map(|(_, limits)| limits);
                let is_asked =
                    |it: &Bytes| it == prefix || (*with_nested && it.starts_with(prefix));
                let usage = |it| self.usage(it, view.head, &BTreeMap::new());
                let expected =
                    limits.filter(|it| is_asked(it.0)).map(|it| (it.0, usage(it.0), *it.1));
                same(&found.collect::<Vec<_>>(), &expected.collect())
            }
            _ => Err(format!("found {result:?}, expected a response of the same kind")),
        }
    }
}

impl ModelView<'_> {
    fn refusal(&self, query: &ViewQuery) -> Result<(), KvError> {
        let readable = |revision| check_readable(revision, self.head, self.compacted);
        match query {
            ViewQuery::History(query) if query.last > self.head => readable(query.last),
            ViewQuery::History(query) => match (query.from, query.after) {
                (Some(from), _) if !query.newest_first => readable(from.revision - 1),
                (_, after) => after.map_or(Ok(()), |after| readable(after.max(1))),
            },
            ViewQuery::Diff(query) => readable(query.from).and(readable(query.to)),
            ViewQuery::RevisionAt(time) if self.marks().all(|it| it.time_us > *time) => {
                let oldest = self.marks().next().map(|mark| mark.time());
                let unknown = Err(KvError::UnknownTime { oldest });
                if self.compacted > 1 { readable(self.compacted - 1) } else { unknown }
            }
            _ => Ok(()),
        }
    }

    /// Returns the marks that are not compacted.
    fn marks(&self) -> impl Iterator<Item = TimeMark> {
        let marks = self.model.native.marks.iter().filter(|(since, _)| *since <= self.moment);
        marks.map(|(_, mark)| *mark).filter(|mark| mark.revision >= self.compacted)
    }

    fn check_history(&self, query: &HistoryQuery, page: &HistoryPage) -> QueryVerdict {
        let is_before =
            |one: (i64, i64), other| if query.newest_first { one > other } else { one < other };
        let [from, next] = [query.from, page.next].map(|it| it.map(|it| (it.revision, it.event)));
        same(&(next.is_some() && next == from), &false)?;
        let revisions = query.after.unwrap_or(self.compacted) + 1..=query.last;
        let mut expected = Vec::new();
        for change in self.model.history() {
            let (revision, _) = change.at;
            let is_in_page = from.is_none_or(|from| !is_before(change.at, from))
                && next.is_none_or(|next| is_before(change.at, next));
            if is_in_page && revisions.contains(&revision) && query.span.contains(&change.key) {
                let mark = self.marks().find(|mark| mark.revision >= revision);
                let time = mark.filter(|mark| mark.after < revision).map(|mark| mark.time());
                let user = self.model.native.users.get(&revision);
                expected.push((revision, &change.key, &change.before, &change.now, time, user));
            }
        }
        if query.newest_first {
            expected.reverse();
        }
        let found = page.changes.iter();
        let found = found
            .map(|it| (it.revision, &it.key, &it.before, &it.after, it.time, it.user.as_ref()));
        same(&found.collect::<Vec<_>>(), &expected)
    }

    fn check_diff(&self, query: &DiffQuery, page: &DiffPage) -> QueryVerdict {
        let (key, end) = match &query.span {
            KeySpan::Key(key) => (key, &b""[..]),
            KeySpan::From(key) => (key, &b"\0"[..]),
            KeySpan::Range { start, end } => (start, &end[..]),
        };
        same(&page.next.as_ref().is_some_and(|next| next <= key), &false)?;
        let mut expected = Vec::new();
        for (key, before, after) in self.model.differences(key, end, query.from, query.to) {
            let has_ended = after.as_ref().is_some_and(|kv| !self.model.can_exist(kv, self.moment));
            if page.next.as_ref().is_none_or(|next| key < next) {
                let is_bookkeeping =
                    self.model.is_bookkeeping(&key, [&before, &after], self.moment);
                expected.push((key, before, after, has_ended, is_bookkeeping));
            }
        }
        let found = page.differences.iter().cloned();
        let found =
            found.map(|it| (it.key, it.before, it.after, it.has_lease_ended, it.is_bookkeeping));
        same(&found.collect::<Vec<_>>(), &expected)
    }

    /// The marks of two leaders may be out of order. Any mark up to the time is right then.
    fn check_revision_at(&self, time_us: u64, found: i64) -> QueryVerdict {
        let earlier = self.marks().filter(|mark| mark.time_us <= time_us);
        let earlier: Vec<i64> = earlier.map(|mark| mark.revision).collect();
        if !self.marks().is_sorted_by_key(|mark| mark.time_us) && earlier.contains(&found) {
            return Ok(());
        }
        same(&Some(&found), &earlier.last())
    }
}

fn same<T: PartialEq + Debug>(found: &T, expected: &T) -> QueryVerdict {
    if found == expected { Ok(()) } else { Err(format!("found {found:?}, expected {expected:?}")) }
}
