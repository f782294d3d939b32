//! What a query must read besides the entries, so that its result is complete.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::KeyValue;
use quorate_types::Backoff;

use super::state::{IndexState, unless_denied};
use super::view::{PinnedView, rest_of};
use super::{OpenIndex, ValueTerms};
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::Range;
use crate::client::typed::MalformedValue;
use crate::client::typed::query::TermSpan;

/// The values of one step of a build. A query reads a smaller collection instead of waiting.
pub(in crate::client::typed) const BATCH_COUNT: usize = 256;

/// The values that may lack their entries.
#[derive(Default)]
pub(in crate::client::typed) struct IndexCoverage {
    pub(in crate::client::typed) values: Vec<TermedValue>,
    /// Whether these are all values of the collection.
    pub(in crate::client::typed) is_all: bool,
}

/// What an index needs of a value.
pub(in crate::client::typed) struct TermedValue {
    pub(in crate::client::typed) name: Bytes,
    pub(super) revision: i64,
    pub(in crate::client::typed) terms: Result<ValueTerms, MalformedValue>,
}

impl OpenIndex {
    /// Returns `None` if too many values may lack their entries.
    pub(in crate::client::typed) async fn coverage(
        &self,
        view: &PinnedView,
        state: &IndexState,
    ) -> Result<Option<IndexCoverage>, Error> {
        let layout = &self.keys.layout;
        // A caller that may read only the entries has to trust them.
        let is_trusted =
            state.is_hidden && unless_denied(self.is_served(view, state).await)?.unwrap_or(true);
        if !is_trusted && !state.is_built() {
            if state.cursor.as_ref().is_none_or(|cursor| cursor.last.is_none()) {
                let Some(values) = unless_denied(self.next_values(view, None).await)? else {
                    return Ok(Some(IndexCoverage::default()));
                };
                if values.len() < BATCH_COUNT {
                    return Ok(Some(IndexCoverage { values, is_all: true }));
                }
            }
            if !self.is_served(view, state).await? {
                return Ok(None);
            }
        }
        let mut coverage = IndexCoverage::default();
        if state.is_marked {
            let marks =
                view.list(Range::prefix(layout.marks.clone()).keys_only(), MARKS_MAX + 1).await?;
            if marks.len() > MARKS_MAX {
                return Ok(None);
            }
            coverage.values =
                unless_denied(self.marked_values(view, &marks).await)?.unwrap_or_default();
        }
        Ok(Some(coverage))
    }

    /// Returns whether queries use an index before it is built. Only release 0.1.2 leaves entries
    /// without a record.
    pub(super) async fn is_served(
        &self,
        view: &PinnedView,
        state: &IndexState,
    ) -> Result<bool, Error> {
        match state.created {
            _ if state.is_lost => Ok(false),
            0 => Ok(self.keys.shape.is_empty()
                && !state.is_known
                && self.has_entries(view).await?
                && !self.has_twin(view).await?),
            _ => Ok(state.record.is_served),
        }
    }

    pub(super) async fn has_entries(&self, view: &PinnedView) -> Result<bool, Error> {
        Ok(!view.list(Range::prefix(self.keys.layout.entries.clone()), 1).await?.is_empty())
    }

    /// Reads all values with some terms, for a revision at which the index was incomplete.
    pub(in crate::client::typed) async fn scanned(
        &self,
        view: &PinnedView,
        span: &TermSpan,
    ) -> Result<IndexCoverage, Error> {
        let mut coverage = IndexCoverage { values: Vec::new(), is_all: true };
        let mut last = None;
        loop {
            let values = self.next_values(view, last.as_ref()).await?;
            last = values.get(BATCH_COUNT - 1).map(|value| value.name.clone());
            let may_match = |value: &TermedValue| {
                value.terms.as_ref().map_or(true, |terms| span.has_any(terms))
            };
            coverage.values.extend(values.into_iter().filter(may_match));
            if last.is_none() {
                return Ok(coverage);
            }
        }
    }

    /// Waits until the index can serve a query.
    pub(in crate::client::typed) async fn covered(
        &self,
        timeout: Duration,
    ) -> Result<(PinnedView, IndexState, IndexCoverage), Error> {
        let until = self.client.now() + timeout;
        let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
        loop {
            let (view, state) = self.state(0).await?;
            let coverage = self.coverage(&view, &state).await?;
            self.tend(&state);
            if let Some(coverage) = coverage {
                return Ok((view, state, coverage));
            }
            // This process does not turn the marks of such an index into entries.
            if self.differs(&view, &state).await? {
                return Err(self.difference());
            }
            if state.is_hidden {
                // This fails, and names the missing permission.
                view.list(Range::prefix(self.keys.states.clone()), 1).await?;
            }
            let pause = backoff.next_pause();
            if self.client.now() + pause >= until {
                let reason = match state.cursor.filter(|cursor| !cursor.is_tidying) {
                    Some(cursor) => format!("it is being built, and has {} values", cursor.count),
                    None => "it has not caught up with writers that lack it".to_owned(),
                };
                return Err(self.not_ready(self.obstacle().unwrap_or(reason)));
            }
            self.client.after(pause).await?;
        }
    }

    pub(in crate::client::typed) fn not_ready(&self, reason: String) -> Error {
        RecipeError::IndexNotReady { index: self.keys.name.clone(), reason }.into()
    }

    /// Reads the values of one step, from the first one or after a name.
    pub(super) async fn next_values(
        &self,
        view: &PinnedView,
        last: Option<&Bytes>,
    ) -> Result<Vec<TermedValue>, Error> {
        let range =
            rest_of(&self.keys.layout.values, last.map(|name| self.keys.value(name)).as_ref());
        let mut scan = self.client.scan(view.pinned(range).limit(BATCH_COUNT as i64));
        let mut values = Vec::new();
        while let Some(kv) = poll_fn(|context| scan.poll_next(context)).await {
            values.push(self.termed(&kv?));
        }
        Ok(values)
    }

    pub(in crate::client::typed) async fn marked_values(
        &self,
        view: &PinnedView,
        marks: &[KeyValue],
    ) -> Result<Vec<TermedValue>, Error> {
        let names =
            marks.iter().map(|mark| mark.key.slice(self.keys.layout.marks.len()..)).collect();
        self.named_values(view, names).await
    }

    /// Reads values. One that does not exist has no terms.
    pub(super) async fn named_values(
        &self,
        view: &PinnedView,
        names: Vec<Bytes>,
    ) -> Result<Vec<TermedValue>, Error> {
        let keys = names.iter().map(|name| self.keys.value(name)).collect();
        let found = view.map(keys, |kv| self.termed(&kv)).await?;
        let absent = |name| TermedValue { name, revision: 0, terms: Ok(ValueTerms::new()) };
        Ok(found
            .into_iter()
            .zip(names)
            .map(|(value, name)| value.unwrap_or(absent(name)))
            .collect())
    }

    fn termed(&self, kv: &KeyValue) -> TermedValue {
        let name = Bytes::copy_from_slice(&kv.key[self.keys.layout.values.len()..]);
        let terms = str::from_utf8(&name).map_err(Into::into).and_then(|_| (self.terms)(&kv.value));
        let terms = terms.map_err(|cause| MalformedValue::new(&name, kv.mod_revision, &*cause));
        TermedValue { name, revision: kv.mod_revision, terms }
    }
}

/// The most marked values that a query reads.
pub(in crate::client::typed) const MARKS_MAX: usize = 1_000;

const PAUSE_FIRST: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);
