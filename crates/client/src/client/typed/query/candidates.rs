//! Merges the entries, the shared entries and the marked values in the order of a result.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_kv_api::indexes::joined;
use quorate_kv_api::key_after;

use super::span::{ResultPosition, TermSpan};
use crate::client::base::error::Error;
use crate::client::keys::request::Range;
use crate::client::typed::index::IndexKeys;
use crate::client::typed::index::building::name_in;
use crate::client::typed::index::coverage::IndexCoverage;
use crate::client::typed::index::state::IndexState;
use crate::client::typed::index::view::PinnedView;

pub(super) struct CandidateMerge {
    sources: Vec<CandidateSource>,
    last: Option<ResultPosition>,
}

#[derive(Default)]
struct CandidateSource {
    found: VecDeque<ResultPosition>,
    /// The keys that were not read yet.
    rest: Option<(Bytes, Bytes)>,
    prefix_size: usize,
    /// Whether each key ends with the name.
    has_names: bool,
    /// The keys of the next read.
    count: usize,
}

impl CandidateMerge {
    pub(super) fn new(
        keys: &IndexKeys,
        (state, coverage): (&IndexState, &IndexCoverage),
        span: &TermSpan,
        last: Option<ResultPosition>,
        limit: usize,
    ) -> Self {
        let source = |prefix: &Bytes, has_names: bool| {
            let resumed = last
                .as_ref()
                .map(|it| joined(&it.term, if has_names { &it.name[..] } else { b"" }));
            let start = span.start.clone().max(resumed.unwrap_or_default());
            let rest = Some((joined(prefix, start), joined(prefix, &span.end)));
            // The last one of the page before, and the first one of the next.
            let count = limit.min(COUNT_MAX) + 2;
            CandidateSource {
                found: VecDeque::new(),
                rest,
                prefix_size: prefix.len(),
                has_names,
                count,
            }
        };
        let mut marked = Vec::from_iter(coverage.values.iter().filter_map(|it| {
            Some(ResultPosition {
                term: span.first_of(it.terms.as_ref().ok()?)?,
                name: it.name.clone(),
            })
        }));
        marked.sort();
        let marked = CandidateSource { found: marked.into(), ..CandidateSource::default() };
        let mut sources = vec![marked, source(&keys.layout.entries, !keys.is_unique)];
        sources.extend(state.is_shared.then(|| source(&keys.shared, true)));
        Self { sources, last }
    }

    /// Returns the next positions; fewer only at the end.
    pub(super) async fn take(
        &mut self,
        view: &PinnedView,
        count: usize,
    ) -> Result<Vec<ResultPosition>, Error> {
        let mut taken = Vec::new();
        while taken.len() < count {
            for source in &mut self.sources {
                source.fill(view).await?;
            }
            let sources = self.sources.iter_mut().filter(|it| !it.found.is_empty());
            let Some(first) = sources.min_by(|one, other| one.found[0].cmp(&other.found[0])) else {
                break;
            };
            let next = first.found.pop_front();
            if next > self.last {
                taken.extend(next.clone());
                self.last = next;
            }
        }
        Ok(taken)
    }
}

impl CandidateSource {
    async fn fill(&mut self, view: &PinnedView) -> Result<(), Error> {
        while let Some((start, end)) =
            self.rest.take_if(|(start, end)| self.found.is_empty() && start < end)
        {
            let entries = view.list(Range::between(start, end.clone()), self.count).await?;
            self.rest = entries.get(self.count - 1).map(|last| (key_after(&last.key), end));
            self.count = COUNT_MAX.min(self.count * 4);
            for entry in entries {
                let name = name_in(&entry);
                let rest = &entry.key[self.prefix_size..];
                let term = if self.has_names { rest.strip_suffix(&name[..]) } else { Some(rest) };
                self.found
                    .extend(term.map(|it| ResultPosition { term: entry.key.slice_ref(it), name }));
            }
        }
        Ok(())
    }
}

const COUNT_MAX: usize = 1_000;
