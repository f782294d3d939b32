//! Range reads: current revisions are read from `live`; see `old_range.rs` for older ones.

use bytes::Bytes;
use quorate_kv_api::{KeySpan, KvError, RangeRequest, RangeResponse, key_after};
use quorate_storage::{Direction, KeyRange};

use crate::budget::Budget;
use crate::keys::index_states::IndexStates;
use crate::keys::old_range::{RecentChanges, collect_at, collect_before, collect_key_at};
use crate::keys::response::{
    FoundKeys, ResponseRoom, beyond, live_range, respond, starting_at, visit_current_in,
};
use crate::keys::source::{Source, ViewSource};
use crate::tables::meta::Head;
use crate::{RequestError, StoreError};

/// Reads a range from `source` at the position `head`. The size of the response is subtracted
/// from `room`.
pub(crate) fn range(
    source: &dyn Source,
    head: &Head,
    request: &RangeRequest,
    room: &mut ResponseRoom,
) -> Result<RangeResponse, RequestError> {
    let mut walk = Walk::new(head, request, FoundKeys::new(request, *room))?;
    walk.step(source, &mut Budget::unlimited())?;
    *room = walk.found.room()?;
    Ok(respond(request, head.revision, walk.found))
}

/// An incremental range read from one consistent view.
pub struct RangeReading {
    source: ViewSource,
    revision: i64,
    request: RangeRequest,
    /// Taken when the response is returned.
    walk: Option<Walk>,
    /// Whether to count only the returned keys.
    is_part: bool,
}

impl RangeReading {
    pub(crate) fn new(
        source: ViewSource,
        head: &Head,
        request: &RangeRequest,
        is_part: bool,
    ) -> Result<Self, RequestError> {
        let found = FoundKeys::new(request, ResponseRoom::new(true));
        let found = if is_part { found.stopping_when_full() } else { found };
        let walk = Some(Walk::new(head, request, found)?);
        Ok(Self { source, revision: head.revision, request: request.clone(), walk, is_part })
    }

    /// Takes the keys from `states` if it has them.
    pub(crate) fn with_states(mut self, states: &IndexStates) -> Result<Self, RequestError> {
        let Some(walk) = &mut self.walk else { return Ok(self) };
        if walk.found.direction() == Direction::Backward {
            return Ok(self);
        }
        let rows = states.read(&self.source, &self.request, walk.revision);
        if let Some(rows) = rows.map_err(StoreError::from)? {
            for (key, record) in rows.iter() {
                if walk.found.goes_on() {
                    walk.found.add_live(key.clone(), record.clone())?;
                }
            }
            walk.span = starting_at(&walk.span, self.request.range_end.clone());
        }
        Ok(self)
    }

    /// Returns the memory of the response so far, in bytes. Not for applications.
    pub fn response_size(&self) -> u64 {
        self.walk.as_ref().map_or(0, Walk::response_size)
    }

    /// Reads about `records_max` records, or fewer if they are large. Returns the response when
    /// finished, and `None` after that.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`KvError::ResponseTooLarge`]; [`RequestError::Failed`].
    pub fn step(&mut self, records_max: usize) -> Result<Option<RangeResponse>, RequestError> {
        let Some(walk) = &mut self.walk else { return Ok(None) };
        if !walk.step(&self.source, &mut Budget::new(records_max))? {
            return Ok(None);
        }
        let Some(Walk { found, .. }) = self.walk.take() else { return Ok(None) };
        found.room()?;
        let mut response = respond(&self.request, self.revision, found);
        if self.is_part {
            response.count = response.kvs.len() as i64;
        }
        Ok(Some(response))
    }
}

/// The progress of a range read.
pub(crate) struct Walk {
    /// The remaining keys.
    span: KeySpan,
    /// The main revision to read at; `None` for the current one.
    at: Option<i64>,
    /// The main revision to read at, even if it is the current one.
    revision: i64,
    /// Present while the changes since an older revision may be the cheaper way to read it.
    shortcut: Option<RecentChanges>,
    found: FoundKeys,
}

impl Walk {
    pub(crate) fn new(
        head: &Head,
        request: &RangeRequest,
        found: FoundKeys,
    ) -> Result<Self, KvError> {
        let at = revision_of(head, request)?;
        Ok(Self::of(head, request.span(), at, found))
    }

    fn of(head: &Head, span: KeySpan, revision: i64, found: FoundKeys) -> Self {
        let at = (revision != head.revision).then_some(revision);
        let shortcut =
            at.filter(|_| !span.is_key()).map(|at| RecentChanges::new(at, head.revision));
        Self { span, at, revision, shortcut, found }
    }

    /// Creates a search for any key that exists at a revision.
    pub(crate) fn to_first_key(head: &Head, at: i64) -> Self {
        let request = RangeRequest { limit: 1, keys_only: true, ..RangeRequest::default() };
        let found = FoundKeys::new(&request, ResponseRoom::new(false)).stopping_when_full();
        Self::of(head, KeySpan::From(Bytes::new()), at, found)
    }

    /// Returns the result of a finished read.
    pub(crate) fn into_found(self) -> FoundKeys {
        self.found
    }

    pub(crate) fn response_size(&self) -> u64 {
        self.found.memory()
    }

    /// Returns whether any key was found so far.
    pub(crate) fn has_found(&self) -> bool {
        self.found.count() > 0
    }

    /// Reads until the budget is spent; returns whether the range is finished.
    pub(crate) fn step(
        &mut self,
        source: &dyn Source,
        budget: &mut Budget,
    ) -> Result<bool, StoreError> {
        if self.span.is_empty() {
            return Ok(true);
        }
        if let (KeySpan::Key(key), Some(at)) = (&self.span, self.at) {
            collect_key_at(source, key, at, &mut self.found, budget)?;
            return Ok(true);
        }
        loop {
            let rest = match self.shortcut.take() {
                Some(shortcut) => self.turn_with(shortcut, source, budget)?,
                None => self.turn(source, budget)?,
            };
            let Some(rest) = rest.filter(|rest| !self.span.is_key() && !rest.is_empty()) else {
                return Ok(true);
            };
            self.span = rest;
            if budget.is_spent() {
                return Ok(false);
            }
        }
    }

    /// Reads or counts some keys. Returns the rest of the span, unless that is finished.
    fn turn(
        &mut self,
        source: &dyn Source,
        budget: &mut Budget,
    ) -> Result<Option<KeySpan>, StoreError> {
        let span = &self.span;
        let found = &mut self.found;
        match self.at {
            _ if found.only_counts() && !span.is_key() => self.count(source, budget),
            None => collect_current(source, span, found, budget),
            Some(at) => collect_at(source, (span, found.direction()), at, found, budget),
        }
    }

    /// Does the same with the help of the later changes, once all of them are read.
    fn turn_with(
        &mut self,
        mut shortcut: RecentChanges,
        source: &dyn Source,
        budget: &mut Budget,
    ) -> Result<Option<KeySpan>, StoreError> {
        shortcut.advance(source, &self.span, budget)?;
        if self.found.only_counts()
            && let Some(surplus) = shortcut.surplus(source, &self.span)
        {
            self.found.correct_count(surplus);
            self.revision = shortcut.current();
            self.at = None;
            return self.count(source, budget);
        }
        let rest = match shortcut.changes() {
            Some(changes) => collect_before(source, &self.span, changes, &mut self.found, budget)?,
            None => shortcut.pay(budget, |budget| self.turn(source, budget))?,
        };
        self.shortcut = Some(shortcut).filter(RecentChanges::is_usable);
        Ok(rest)
    }

    /// Counts some of the remaining keys. Returns the rest of the span, unless that is finished.
    fn count(
        &mut self,
        source: &dyn Source,
        budget: &mut Budget,
    ) -> Result<Option<KeySpan>, StoreError> {
        let next = self.count_first_keys(source, budget)?;
        Ok(next.map(|next| starting_at(&self.span, next)))
    }

    /// Counts forwards, also after a backward scan. Returns the key to continue from.
    fn count_first_keys(
        &mut self,
        source: &dyn Source,
        budget: &mut Budget,
    ) -> Result<Option<Bytes>, StoreError> {
        let KeyRange { start, end } = live_range(&self.span);
        if self.span.is_empty() {
            return Ok(None);
        }
        let known = source.key_counts().look_up(start, end.as_ref(), self.revision);
        self.found.add_unread(known.count);
        budget.spend_keys(known.steps);
        let is_before_end = |next: &Bytes| end.as_ref().is_none_or(|end| next < end);
        if !is_before_end(&known.next) {
            return Ok(None);
        }
        let until = known.until.clone().or(end.clone());
        let stretch = KeyRange { start: known.next.clone(), end: until.clone() };
        if let Some(at) = self.at {
            let stretch = match until.clone() {
                Some(end) => KeySpan::Range { start: stretch.start, end },
                None => KeySpan::From(stretch.start),
            };
            let forwards = (&stretch, Direction::Forward);
            let rest = collect_at(source, forwards, at, &mut self.found, budget)?;
            let next = rest.map(|rest| live_range(&rest).start);
            return Ok(next.or(until).filter(is_before_end));
        }
        let max = source.key_counts().length().min(budget.left()).max(1);
        let counted = match known.is_within || self.found.count() < CACHED_KEYS_MAX {
            true => source.live_count(&stretch, max)?,
            false => source.live_count_once(&stretch, max)?,
        };
        budget.spend_keys(counted.count);
        self.found.add_unread(counted.count);
        let next = counted.last.map(|last| key_after(&last)).or(until);
        if let Some(next) = &next {
            source.key_counts().learn(&known, next, counted.count, self.revision);
        }
        Ok(next.filter(is_before_end))
    }
}

/// Returns the main revision that a request reads at.
fn revision_of(head: &Head, request: &RangeRequest) -> Result<i64, KvError> {
    let at = if request.revision <= 0 { head.revision } else { request.revision };
    if at > head.revision {
        return Err(KvError::FutureRevision { requested: at, current: head.revision });
    }
    if at < head.compact_revision {
        let compact_revision = head.compact_revision;
        return Err(KvError::Compacted { requested: at, compact_revision });
    }
    head.gaps.check(at)?;
    Ok(at)
}

/// Collects current keys. Returns the rest of the span, if the budget was spent before the end
/// or the remaining keys only need to be counted.
fn collect_current(
    source: &dyn Source,
    span: &KeySpan,
    found: &mut FoundKeys,
    budget: &mut Budget,
) -> Result<Option<KeySpan>, StoreError> {
    let direction = found.direction();
    let mut rest = None;
    visit_current_in(source, span, direction, |key, record| {
        budget.spend(record.len());
        found.add_live(key.clone(), record)?;
        if !span.is_key() && (budget.is_spent() || found.only_counts()) {
            rest = Some(beyond(span, &key, direction));
        }
        Ok(found.goes_on() && rest.is_none())
    })?;
    Ok(rest.filter(|_| found.goes_on()))
}

/// Keys beyond this many are counted past the cache of the engine, unless each read counts them.
const CACHED_KEYS_MAX: i64 = 2_000;
