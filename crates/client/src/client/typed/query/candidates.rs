//! Merges the entries, the shared entries and the marked values in the order of a result.

use std::collections::VecDeque;

use super::span::ResultPosition;
use super::window::{EntryLayout, ResultWindow};
use crate::client::base::error::Error;
use crate::client::keys::span::ReadSpan;
use crate::client::typed::index::IndexKeys;
use crate::client::typed::index::building::name_in;
use crate::client::typed::index::coverage::IndexCoverage;
use crate::client::typed::index::state::IndexState;
use crate::client::typed::index::view::PinnedView;

pub(super) struct CandidateMerge<'a> {
    window: &'a ResultWindow,
    sources: Vec<CandidateSource>,
    last: Option<ResultPosition>,
}

struct CandidateSource {
    found: VecDeque<ResultPosition>,
    /// The keys that were not read yet.
    rest: Option<(EntryLayout, ReadSpan)>,
    /// The keys of the next read.
    count: usize,
}

impl<'a> CandidateMerge<'a> {
    pub(super) fn new(
        keys: &IndexKeys,
        (state, coverage): (&IndexState, &IndexCoverage),
        window: &'a ResultWindow,
    ) -> Self {
        let source = |layout: EntryLayout| CandidateSource {
            found: VecDeque::new(),
            rest: Some((layout.clone(), window.keys(&layout))),
            // The last one of the page before, and the first one of the next.
            count: window.limit().min(COUNT_MAX) + 2,
        };
        let mut marked = Vec::new();
        for value in &coverage.values {
            if let Ok(terms) = &value.terms {
                marked.extend(window.position(&value.name, terms));
            }
        }
        marked.sort_by(|one, other| window.order().compare(one, other));
        let marked = CandidateSource { found: marked.into(), rest: None, count: 0 };
        let mut sources = vec![marked, source(EntryLayout::of_entries(keys))];
        if state.is_shared {
            sources.push(source(EntryLayout::of_shared(keys)));
        }
        Self { window, sources, last: None }
    }

    /// Returns the next positions; fewer only at the end.
    pub(super) async fn take(
        &mut self,
        view: &PinnedView,
        count: usize,
    ) -> Result<Vec<ResultPosition>, Error> {
        let order = self.window.order();
        let mut taken = Vec::new();
        while taken.len() < count {
            for source in &mut self.sources {
                source.fill(view, self.window).await?;
            }
            let sources = self.sources.iter_mut().filter(|source| !source.found.is_empty());
            let first = sources.min_by(|one, other| order.compare(&one.found[0], &other.found[0]));
            let Some(next) = first.and_then(|source| source.found.pop_front()) else { break };
            // Several sources may have one position.
            if self.last.as_ref().is_none_or(|last| order.compare(&next, last).is_gt()) {
                taken.push(next.clone());
                self.last = Some(next);
            }
        }
        Ok(taken)
    }
}

impl CandidateSource {
    async fn fill(&mut self, view: &PinnedView, window: &ResultWindow) -> Result<(), Error> {
        while self.found.is_empty()
            && let Some((layout, keys)) = self.rest.take()
        {
            let entries = view.list(keys.range(window.order()), self.count).await?;
            let positions = entries.iter().filter_map(|kv| layout.position(&kv.key, name_in(kv)));
            self.found.extend(positions.filter(|position| window.admits(position)));
            if let Some(last) = entries.get(self.count - 1) {
                self.rest = Some((layout, keys.beyond(&last.key, window.order())));
            }
            self.count = COUNT_MAX.min(self.count * 4);
        }
        Ok(())
    }
}

const COUNT_MAX: usize = 1_000;
